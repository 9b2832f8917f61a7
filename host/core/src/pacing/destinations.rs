//! Decides which of a plugin's requests share a pace, and keeps the plugin's paces.
//!
//! A target's quota may apply to the whole account, or only to one tenant's path or key, and a
//! refusal doesn't say which. So each combination of path and message key starts with its own pace.
//! Once an origin has many of them, only the frequent ones keep their own, and the rare ones share
//! the pace of the origin.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::pace::{NextSend, Pace, Request};
use super::{REMEMBERED_FOR, Reply};
use crate::failure::Dependency;

/// An origin has at most about this many paces. Once it has this many destinations, a destination
/// only has its own pace if it has had this many requests, and at least a sixteenth of all.
const PACES_PER_ORIGIN: u32 = 16;
/// An origin's request counts are halved when their total reaches this. That keeps them recent, and
/// bounds their memory.
const REQUESTS_COUNTED: u32 = 1024;
/// The index of the first attempts' pace in [`DestinationState::paces`].
const FIRST_ATTEMPTS: usize = 0;

/// Where a request goes, at three levels of detail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destination {
    /// The HTTP origin, broker or customer endpoint. The limit on concurrent calls applies at this
    /// level.
    pub server: Dependency,
    /// The server together with the credential. Rare destinations share a pace at this level.
    origin: Dependency,
    /// The `origin` together with the path and the message's key.
    exact: Dependency,
}

impl Destination {
    pub fn new(target: Dependency, credential: Option<Dependency>, path: &str, key: Option<&str>) -> Destination {
        let origin = credential.map_or(target, |credential| target.with(credential));
        Destination { server: target, origin, exact: origin.part(path).part(key.unwrap_or_default()) }
    }

    /// Describes a customer's endpoint, which always has its own pace.
    pub fn endpoint(endpoint: Dependency) -> Destination {
        Destination { server: endpoint, origin: endpoint, exact: endpoint }
    }
}

/// A waiting line for one destination. Each destination has two: one for first attempts, and one
/// for retries. Each line has its own pace, so refused retries slow only retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Line {
    pub destination: Dependency,
    pub is_retry: bool,
}

impl Line {
    /// Returns the ID of this line that is stored with a held-back message, as the cause of its
    /// wait.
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
    destinations: HashMap<Dependency, DestinationState>,
    origins: HashMap<Dependency, OriginCounts>,
    next_cleanup: Option<Instant>,
}

/// A destination that has had a request recently.
#[derive(Debug)]
struct DestinationState {
    /// The pace of first attempts and the pace of retries, indexed by `is_retry`.
    paces: [Pace; 2],
    used_at: Instant,
    accepted_at: Option<Instant>,
}

impl DestinationState {
    fn new(now: Instant) -> DestinationState {
        DestinationState { paces: [Pace::new(now), Pace::new(now)], used_at: now, accepted_at: None }
    }

    fn is_paced(&self, now: Instant) -> bool {
        self.paces.iter().any(|pace| pace.was_refused_recently(now))
    }

    fn has_accepted_recently(&self, now: Instant) -> bool {
        self.accepted_at.is_some_and(|at| now < at + REMEMBERED_FOR)
    }

    fn has_requests_in_flight(&self) -> bool {
        self.paces.iter().any(Pace::has_requests_in_flight)
    }
}

/// The recent requests to each destination of an origin.
#[derive(Debug, Default)]
struct OriginCounts {
    requests: HashMap<Dependency, u32>,
    total: u32,
    was_used_since_cleanup: bool,
}

impl Paces {
    /// Returns when the next request of a line may start, or `None` if the line is not slowed. A
    /// retry must also keep to the pace of the first attempts, since both use the same quota.
    pub fn next_send(&self, line: Line, now: Instant) -> Option<NextSend> {
        let [first_attempts, retries] = &self.destinations.get(&line.destination)?.paces;
        first_attempts.next_send(now).max(retries.next_send(now).filter(|_| line.is_retry))
    }

    /// Returns how many destinations have refused a request recently.
    pub fn active(&self, now: Instant) -> usize {
        self.destinations.values().filter(|state| state.is_paced(now)).count()
    }

    /// Returns whether a destination has refused requests recently, and accepted none.
    pub fn refuses_all(&self, destination: Dependency, now: Instant) -> bool {
        self.destinations
            .get(&destination)
            .is_some_and(|state| state.is_paced(now) && !state.has_accepted_recently(now))
    }

    /// Counts a request that a call wants to send, and returns the destination whose pace it must
    /// follow: either its exact destination or its origin.
    pub fn choose(&mut self, to: Destination, now: Instant) -> Dependency {
        self.clean_up(now);
        if to.exact == to.origin {
            return to.exact;
        }
        let origin = self.origins.entry(to.origin).or_default();
        let count = origin.count(to.exact);
        let has_many_destinations = origin.requests.len() >= PACES_PER_ORIGIN as usize;
        let is_frequent = count >= PACES_PER_ORIGIN && count * PACES_PER_ORIGIN >= origin.total;
        if has_many_destinations && !is_frequent {
            return to.origin;
        }
        if has_many_destinations
            && let Some(accepted_at) = self.destinations.get(&to.origin).and_then(|shared| shared.accepted_at)
        {
            // The destination's earlier requests used the origin's pace, so it inherits their last
            // acceptance.
            self.destinations
                .entry(to.exact)
                .or_insert_with(|| DestinationState::new(now))
                .accepted_at
                .get_or_insert(accepted_at);
        }
        to.exact
    }

    /// Reserves the send time of a request that starts after `wait`, and counts the request as in
    /// flight. `slots` is the plugin's concurrency.
    pub fn start(&mut self, line: Line, slots: usize, wait: Duration, now: Instant) -> Ticket {
        let state = self.destinations.entry(line.destination).or_insert_with(|| DestinationState::new(now));
        state.used_at = now;
        if let Some(next) = state.paces[FIRST_ATTEMPTS].next_send(now).filter(|_| line.is_retry) {
            state.paces[FIRST_ATTEMPTS].reserve_send(next.at);
        }
        Ticket { line, request: state.paces[usize::from(line.is_retry)].start(slots, now + wait, now) }
    }

    /// Records the response to a request, which slows its line if it is a refusal.
    pub fn end(&mut self, Ticket { line, request }: Ticket, reply: Reply, now: Instant) {
        let Some(state) = self.destinations.get_mut(&line.destination) else { return };
        state.used_at = now;
        if matches!(reply, Reply::Accepted | Reply::PartlyThrottled) {
            state.accepted_at = state.accepted_at.max(Some(now));
        }
        // A target that reports being busy may really be down, and an outage must not delay first
        // attempts.
        let reply = if reply == Reply::Busy && !line.is_retry { Reply::Other } else { reply };
        state.paces[usize::from(line.is_retry)].end(request, reply, now);
    }

    /// Slows the pace of a request that has ended, as if it had been throttled.
    pub fn slow_down(&mut self, Ticket { line, request }: Ticket, now: Instant) {
        if let Some(state) = self.destinations.get_mut(&line.destination) {
            state.paces[usize::from(line.is_retry)].slow_down(request, Reply::Throttled, now);
        }
    }

    /// Returns whether the destination has accepted another request recently, or has one in flight.
    /// For a rare destination, the other destinations of its origin count too.
    pub fn accepts_others(&self, ticket: Ticket, to: Destination, now: Instant) -> bool {
        let accepts = |id: &Dependency| {
            self.destinations
                .get(id)
                .is_some_and(|state| state.has_accepted_recently(now) || state.has_requests_in_flight())
        };
        let is_rare =
            |origin: &&OriginCounts| origin.requests.get(&to.exact).is_none_or(|count| *count < PACES_PER_ORIGIN);
        let origin = self.origins.get(&to.origin).filter(is_rare);
        accepts(&ticket.line.destination)
            || origin.is_some_and(|origin| accepts(&to.origin) || origin.requests.keys().any(accepts))
    }

    fn clean_up(&mut self, now: Instant) {
        if self.next_cleanup.is_some_and(|at| now < at) {
            return;
        }
        self.next_cleanup = Some(now + REMEMBERED_FOR);
        self.destinations.retain(|_, state| state.has_requests_in_flight() || now < state.used_at + REMEMBERED_FOR);
        self.origins.retain(|_, origin| std::mem::take(&mut origin.was_used_since_cleanup));
    }
}

impl OriginCounts {
    /// Counts a request, and returns how many recent requests its destination has had.
    fn count(&mut self, destination: Dependency) -> u32 {
        if self.total >= REQUESTS_COUNTED {
            self.requests.values_mut().for_each(|count| *count /= 2);
            self.requests.retain(|_, count| *count > 0);
            self.total /= 2;
        }
        self.was_used_since_cleanup = true;
        self.total += 1;
        let count = self.requests.entry(destination).or_default();
        *count += 1;
        *count
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::test_start;

    fn key(number: u32) -> Destination {
        Destination::new(Dependency::origin(&"api"), None, "/send", Some(&number.to_string()))
    }

    #[test]
    fn many_keys_share_a_pace_in_bounded_memory_but_a_busy_one_has_its_own() {
        for keys in [100, 100_000] {
            let mut paces = Paces::default();
            for number in 0..20_000 {
                paces.choose(key(if number % 5 == 0 { 0 } else { number % keys }), test_start());
            }

            assert_eq!([0, 7].map(|number| paces.choose(key(number), test_start())), [key(0).exact, key(7).origin]);
            assert!(paces.origins[&key(0).origin].requests.len() <= REQUESTS_COUNTED as usize);
        }
    }

    #[test]
    fn simultaneous_refusals_have_a_bounded_effect_and_are_forgotten() {
        let mut paces = Paces::default();
        let now = test_start();
        let line = Line { destination: paces.choose(key(0), now), is_retry: false };
        let tickets = Vec::from_iter((0..500).map(|_| paces.start(line, 16, Duration::ZERO, now)));

        tickets.into_iter().for_each(|ticket| paces.end(ticket, Reply::Throttled, now));

        assert_eq!((paces.next_send(line, now).unwrap().at - now).as_millis(), 4);
        assert_eq!([10, 11].map(|seconds| paces.active(now + Duration::from_secs(seconds))), [1, 0]);
    }
}
