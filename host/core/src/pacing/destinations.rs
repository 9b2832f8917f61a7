//! Decides which of a plugin's requests share a pace.
//!
//! A quota may belong to an account or to one tenant's path or key, and a refusal doesn't say which. So a destination with a
//! large share of the traffic has its own pace, and the many rare ones share that of their origin.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::pace::{Pace, Request};
use super::{REMEMBERED_FOR, Reply};
use crate::failure::Dependency;

/// An origin has at most about this many paces. A destination needs this many requests for one, and one in this many of all.
const PACES_PER_ORIGIN: u32 = 16;
/// The counts are halved when they reach this total, which also bounds their memory.
const REQUESTS_COUNTED: u32 = 1024;

/// Where a request goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destination {
    /// The origin or broker, with the credential.
    origin: Dependency,
    /// The same with the path and the message's key.
    exact: Dependency,
}

impl Destination {
    pub fn new(target: Dependency, credential: Option<Dependency>, path: &str, key: Option<&str>) -> Destination {
        let origin = credential.map_or(target, |credential| target.with(credential));
        Destination { origin, exact: origin.part(path).part(key.unwrap_or_default()) }
    }

    /// A customer's endpoint, which shares no pace.
    pub fn endpoint(endpoint: Dependency) -> Destination {
        Destination { origin: endpoint, exact: endpoint }
    }
}

/// A request that counts as in flight until it is passed to [`Paces::end`].
#[derive(Clone, Copy, Debug)]
pub struct Ticket {
    pub pace: Dependency,
    request: Request,
}

/// The paces of one plugin.
#[derive(Debug, Default)]
pub struct Paces {
    paces: HashMap<Dependency, Pace>,
    origins: HashMap<Dependency, Origin>,
    next_cleanup: Option<Instant>,
}

/// The recent requests to each destination of an origin.
#[derive(Debug, Default)]
struct Origin {
    requests: HashMap<Dependency, u32>,
    total: u32,
    /// Whether it had many destinations before the counts were last halved.
    had_many: bool,
    is_used: bool,
}

impl Paces {
    pub fn get(&self, pace: Dependency) -> Option<&Pace> {
        self.paces.get(&pace)
    }

    /// Returns how many destinations have refused a request lately.
    pub fn active(&self, now: Instant) -> usize {
        self.paces.values().filter(|pace| pace.is_active(now)).count()
    }

    /// Counts a request that is asked for, and returns its pace.
    pub fn choose(&mut self, to: Destination, now: Instant) -> Dependency {
        self.clean_up(now);
        if to.exact == to.origin {
            return to.exact;
        }
        let origin = self.origins.entry(to.origin).or_default();
        let count = origin.count(to.exact);
        let has_many = origin.had_many || origin.requests.len() >= PACES_PER_ORIGIN as usize;
        let is_paced = || self.paces.get(&to.exact).is_some_and(|pace| pace.is_active(now));
        let is_frequent = count >= PACES_PER_ORIGIN && (count * PACES_PER_ORIGIN >= origin.total || is_paced());
        if has_many && !is_frequent {
            return to.origin;
        }
        if has_many && let Some(accepted_at) = self.paces.get(&to.origin).and_then(|shared| shared.accepted_at) {
            // Its earlier requests were counted there.
            self.paces.entry(to.exact).or_insert_with(|| Pace::new(now)).accepted_at.get_or_insert(accepted_at);
        }
        to.exact
    }

    /// Takes a turn for a request that starts after `wait`. `slots` is the plugin's concurrency.
    pub fn start(&mut self, pace: Dependency, slots: usize, wait: Duration, now: Instant) -> Ticket {
        Ticket { pace, request: self.paces.entry(pace).or_insert_with(|| Pace::new(now)).start(slots, wait, now) }
    }

    pub fn end(&mut self, ticket: Ticket, reply: Reply, now: Instant) {
        if let Some(pace) = self.paces.get_mut(&ticket.pace) {
            pace.end(ticket.request, reply, now);
        }
    }

    /// Slows the pace of a request that has ended, as if it had been throttled.
    pub fn slow_down(&mut self, ticket: Ticket, now: Instant) {
        if let Some(pace) = self.paces.get_mut(&ticket.pace) {
            pace.slow_down(ticket.request, Reply::Throttled, now);
        }
    }

    /// Returns whether the destination has accepted another request lately, or is working on one. Rare ones count as one.
    pub fn accepts_others(&self, ticket: Ticket, to: Destination, now: Instant) -> bool {
        let accepts = |id: &Dependency| {
            self.paces.get(id).is_some_and(|pace| pace.has_accepted(now) || pace.in_flight.count() > 0)
        };
        let is_rare = |origin: &&Origin| origin.requests.get(&to.exact).is_none_or(|count| *count < PACES_PER_ORIGIN);
        let origin = self.origins.get(&to.origin).filter(is_rare);
        accepts(&ticket.pace) || origin.is_some_and(|origin| accepts(&to.origin) || origin.requests.keys().any(accepts))
    }

    fn clean_up(&mut self, now: Instant) {
        if self.next_cleanup.is_some_and(|at| now < at) {
            return;
        }
        self.next_cleanup = Some(now + REMEMBERED_FOR);
        let last_use = |pace: &Pace| pace.accepted_at.unwrap_or(pace.started_at).max(pace.started_at);
        self.paces.retain(|_, pace| pace.in_flight.count() > 0 || now < last_use(pace) + REMEMBERED_FOR);
        self.origins.retain(|_, origin| std::mem::take(&mut origin.is_used));
    }
}

impl Origin {
    /// Counts a request, and returns how many its destination has had.
    fn count(&mut self, destination: Dependency) -> u32 {
        if self.total >= REQUESTS_COUNTED {
            self.had_many = self.requests.len() >= PACES_PER_ORIGIN as usize;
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
        let pace = paces.choose(key(0), now);
        let tickets = Vec::from_iter((0..500).map(|_| paces.start(pace, 16, Duration::ZERO, now)));

        tickets.into_iter().for_each(|ticket| paces.end(ticket, Reply::Throttled, now));

        assert_eq!((paces.get(pace).unwrap().turn(now) - now).as_millis(), 4);
        assert_eq!([10, 11].map(|seconds| paces.active(now + Duration::from_secs(seconds))), [1, 0]);
    }
}
