//! Decides which of a plugin's requests share a pace.
//!
//! A quota may belong to an account or to one tenant's path or key, and a refusal doesn't say which. So a destination with a
//! large share of the traffic has its own pace, and the many rare ones share that of their origin.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::pace::{NextTurn, Pace, Request};
use super::{REMEMBERED_FOR, Reply};
use crate::failure::Dependency;

/// An origin has at most about this many paces. A destination needs this many requests for one, and one in this many of all.
const PACES_PER_ORIGIN: u32 = 16;
/// The counts are halved when they reach this total, which also bounds their memory.
const REQUESTS_COUNTED: u32 = 1024;

/// Where a request goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destination {
    /// The origin, broker or customer endpoint, which has one limit on its calls in flight.
    pub server: Dependency,
    /// The same with the credential.
    origin: Dependency,
    /// The same with the path and the message's key.
    exact: Dependency,
}

impl Destination {
    pub fn new(target: Dependency, credential: Option<Dependency>, path: &str, key: Option<&str>) -> Destination {
        let origin = credential.map_or(target, |credential| target.with(credential));
        Destination { server: target, origin, exact: origin.part(path).part(key.unwrap_or_default()) }
    }

    /// A customer's endpoint, which shares no pace.
    pub fn endpoint(endpoint: Dependency) -> Destination {
        Destination { server: endpoint, origin: endpoint, exact: endpoint }
    }
}

/// The first attempts or the retries of one destination. Each has its own pace, so refused retries slow only retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Line {
    pub destination: Dependency,
    pub is_retry: bool,
}

impl Line {
    /// Returns the cause that is stored with a message that waits in this line.
    pub fn cause(self) -> Dependency {
        if self.is_retry { self.destination.part("retries") } else { self.destination }
    }
}

/// A request that counts as in flight until it is passed to [`Paces::end`].
#[derive(Clone, Copy, Debug)]
pub struct Ticket {
    pub line: Line,
    request: Request,
}

/// The paces of one plugin.
#[derive(Debug, Default)]
pub struct Paces {
    destinations: HashMap<Dependency, Used>,
    origins: HashMap<Dependency, Origin>,
    next_cleanup: Option<Instant>,
}

/// A destination that had a request lately.
#[derive(Debug)]
struct Used {
    /// Of first attempts, and of retries.
    paces: [Pace; 2],
    used_at: Instant,
    accepted_at: Option<Instant>,
}

impl Used {
    fn new(now: Instant) -> Used {
        Used { paces: [Pace::new(now), Pace::new(now)], used_at: now, accepted_at: None }
    }

    fn is_paced(&self, now: Instant) -> bool {
        self.paces.iter().any(|pace| pace.is_active(now))
    }

    fn has_accepted(&self, now: Instant) -> bool {
        self.accepted_at.is_some_and(|at| now < at + REMEMBERED_FOR)
    }

    fn has_requests(&self) -> bool {
        self.paces.iter().any(Pace::has_requests)
    }
}

/// The recent requests to each destination of an origin.
#[derive(Debug, Default)]
struct Origin {
    requests: HashMap<Dependency, u32>,
    total: u32,
    is_used: bool,
}

impl Paces {
    /// Returns the next turn of a line, if it is slowed. A retry also needs a turn of the first attempts, which share its quota.
    pub fn next_turn(&self, line: Line, now: Instant) -> Option<NextTurn> {
        let [first_attempts, retries] = &self.destinations.get(&line.destination)?.paces;
        first_attempts.next_turn(now).max(retries.next_turn(now).filter(|_| line.is_retry))
    }

    /// Returns how many destinations have refused a request lately.
    pub fn active(&self, now: Instant) -> usize {
        self.destinations.values().filter(|used| used.is_paced(now)).count()
    }

    /// Returns whether a destination has refused requests lately, and accepted none.
    pub fn refuses_all(&self, destination: Dependency, now: Instant) -> bool {
        self.destinations.get(&destination).is_some_and(|used| used.is_paced(now) && !used.has_accepted(now))
    }

    /// Counts a request that is asked for, and returns the destination whose pace it follows.
    pub fn choose(&mut self, to: Destination, now: Instant) -> Dependency {
        self.clean_up(now);
        if to.exact == to.origin {
            return to.exact;
        }
        let origin = self.origins.entry(to.origin).or_default();
        let count = origin.count(to.exact);
        let has_many = origin.requests.len() >= PACES_PER_ORIGIN as usize;
        let is_frequent = count >= PACES_PER_ORIGIN && count * PACES_PER_ORIGIN >= origin.total;
        if has_many && !is_frequent {
            return to.origin;
        }
        if has_many && let Some(accepted_at) = self.destinations.get(&to.origin).and_then(|shared| shared.accepted_at) {
            // Its earlier requests were counted there.
            self.destinations.entry(to.exact).or_insert_with(|| Used::new(now)).accepted_at.get_or_insert(accepted_at);
        }
        to.exact
    }

    /// Takes a turn for a request that starts after `wait`. `slots` is the plugin's concurrency.
    pub fn start(&mut self, line: Line, slots: usize, wait: Duration, now: Instant) -> Ticket {
        let used = self.destinations.entry(line.destination).or_insert_with(|| Used::new(now));
        used.used_at = now;
        if let Some(turn) = used.paces[0].next_turn(now).filter(|_| line.is_retry) {
            used.paces[0].use_turn(turn.at);
        }
        Ticket { line, request: used.paces[usize::from(line.is_retry)].start(slots, now + wait, now) }
    }

    pub fn end(&mut self, Ticket { line, request }: Ticket, reply: Reply, now: Instant) {
        let Some(used) = self.destinations.get_mut(&line.destination) else { return };
        used.used_at = now;
        used.accepted_at =
            used.accepted_at.max(matches!(reply, Reply::Accepted | Reply::PartlyThrottled).then_some(now));
        // A target that is only busy may be down, and that must not delay first attempts.
        let reply = if reply == Reply::Busy && !line.is_retry { Reply::Other } else { reply };
        used.paces[usize::from(line.is_retry)].end(request, reply, now);
    }

    /// Slows the pace of a request that has ended, as if it had been throttled.
    pub fn slow_down(&mut self, Ticket { line, request }: Ticket, now: Instant) {
        if let Some(used) = self.destinations.get_mut(&line.destination) {
            used.paces[usize::from(line.is_retry)].slow_down(request, Reply::Throttled, now);
        }
    }

    /// Returns whether the destination has accepted another request lately, or is working on one. Rare ones count as one.
    pub fn accepts_others(&self, ticket: Ticket, to: Destination, now: Instant) -> bool {
        let accepts = |id: &Dependency| {
            self.destinations.get(id).is_some_and(|used| used.has_accepted(now) || used.has_requests())
        };
        let is_rare = |origin: &&Origin| origin.requests.get(&to.exact).is_none_or(|count| *count < PACES_PER_ORIGIN);
        let origin = self.origins.get(&to.origin).filter(is_rare);
        accepts(&ticket.line.destination)
            || origin.is_some_and(|origin| accepts(&to.origin) || origin.requests.keys().any(accepts))
    }

    fn clean_up(&mut self, now: Instant) {
        if self.next_cleanup.is_some_and(|at| now < at) {
            return;
        }
        self.next_cleanup = Some(now + REMEMBERED_FOR);
        self.destinations.retain(|_, used| used.has_requests() || now < used.used_at + REMEMBERED_FOR);
        self.origins.retain(|_, origin| std::mem::take(&mut origin.is_used));
    }
}

impl Origin {
    /// Counts a request, and returns how many its destination has had.
    fn count(&mut self, destination: Dependency) -> u32 {
        if self.total >= REQUESTS_COUNTED {
            self.requests.values_mut().for_each(|count| *count /= 2);
            self.requests.retain(|_, count| *count > 0);
            self.total /= 2;
        }
        self.is_used = true;
        self.total += 1;
        let count = self.requests.entry(destination).or_default();
        *count += 1;
        *count
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::moment;

    fn key(number: u32) -> Destination {
        Destination::new(Dependency::origin(&"api"), None, "/send", Some(&number.to_string()))
    }

    #[test]
    fn many_keys_share_a_pace_in_bounded_memory_but_a_busy_one_has_its_own() {
        for keys in [100, 100_000] {
            let mut paces = Paces::default();
            for number in 0..20_000 {
                paces.choose(key(if number % 5 == 0 { 0 } else { number % keys }), moment());
            }

            assert_eq!([0, 7].map(|number| paces.choose(key(number), moment())), [key(0).exact, key(7).origin]);
            assert!(paces.origins[&key(0).origin].requests.len() <= REQUESTS_COUNTED as usize);
        }
    }

    #[test]
    fn simultaneous_refusals_have_a_bounded_effect_and_are_forgotten() {
        let mut paces = Paces::default();
        let now = moment();
        let line = Line { destination: paces.choose(key(0), now), is_retry: false };
        let tickets = Vec::from_iter((0..500).map(|_| paces.start(line, 16, Duration::ZERO, now)));

        tickets.into_iter().for_each(|ticket| paces.end(ticket, Reply::Throttled, now));

        assert_eq!((paces.next_turn(line, now).unwrap().at - now).as_millis(), 4);
        assert_eq!([10, 11].map(|seconds| paces.active(now + Duration::from_secs(seconds))), [1, 0]);
    }
}
