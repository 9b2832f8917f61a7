//! Decides which of a plugin's requests share a pace, and keeps the plugin's paces. A *pace* is the
//! gap between requests, which grows while the target refuses them, for example with a 429.
//!
//! A target's quota may apply to a whole *account*, which is a server and a credential, or only to
//! one tenant's path or key. A refusal doesn't say which. So each combination of path and message
//! key, an *exact destination*, starts with its own pace. Once an account has many of them, only
//! the frequent ones keep their own, and the rare ones share the pace of the account.
//!
//! A request's *destination* is the one whose pace it follows: its exact destination or its
//! account. Both are identified by a [`Dependency`], which is a hash. The type [`Destination`]
//! holds both candidates, and [`Paces::choose`] picks one.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::pace::{NextSend, Pace, Request};
use super::{REMEMBERED_FOR, Reply};
use crate::failure::Dependency;

/// An account has at most about this many paces.
const PACES_PER_ACCOUNT: u32 = 16;
/// An exact destination with fewer recent requests than this is never frequent.
const FREQUENT_REQUESTS_MIN: u32 = 16;
/// An account's request counts are halved when their total reaches this. That keeps them recent,
/// and bounds their memory.
const REQUESTS_COUNTED: u32 = 1024;

/// Where a request goes, at three levels of detail. [`Paces::choose`] picks the level that paces
/// it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destination {
    /// The HTTP origin, broker or customer endpoint. The limit on concurrent calls applies at this
    /// level.
    pub server: Dependency,
    /// The server together with the credential. Rare exact destinations share a pace at this level.
    account: Dependency,
    /// The account together with the path and the message's key.
    exact: Dependency,
}

impl Destination {
    pub fn new(
        server: Dependency,
        credential: Option<Dependency>,
        path: &str,
        key: Option<&str>,
    ) -> Destination {
        let account = credential.map_or(server, |credential| server.with(credential));
        Destination { server, account, exact: account.part(path).part(key.unwrap_or_default()) }
    }

    /// Describes a customer's endpoint, which always has its own pace.
    pub fn endpoint(endpoint: Dependency) -> Destination {
        Destination { server: endpoint, account: endpoint, exact: endpoint }
    }
}

/// A waiting line for one destination. Each destination has two: one for first attempts, and one
/// for retries. Each line has its own pace, so refused retries slow only retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Line {
    /// The exact destination or the account that [`Paces::choose`] returned.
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
    accounts: HashMap<Dependency, AccountCounts>,
    next_cleanup: Option<Instant>,
}

/// A destination that has had a request recently.
#[derive(Debug)]
struct DestinationState {
    first_attempts: Pace,
    retries: Pace,
    used_at: Instant,
    accepted_at: Option<Instant>,
}

impl DestinationState {
    fn new(now: Instant) -> DestinationState {
        DestinationState {
            first_attempts: Pace::new(now),
            retries: Pace::new(now),
            used_at: now,
            accepted_at: None,
        }
    }

    fn pace_of(&mut self, line: Line) -> &mut Pace {
        if line.is_retry { &mut self.retries } else { &mut self.first_attempts }
    }

    fn is_paced(&self, now: Instant) -> bool {
        self.first_attempts.was_refused_recently(now) || self.retries.was_refused_recently(now)
    }

    fn has_accepted_recently(&self, now: Instant) -> bool {
        self.accepted_at.is_some_and(|at| now < at + REMEMBERED_FOR)
    }

    fn has_requests_in_flight(&self) -> bool {
        self.first_attempts.has_requests_in_flight() || self.retries.has_requests_in_flight()
    }
}

/// The recent requests to each exact destination of an account.
#[derive(Debug, Default)]
struct AccountCounts {
    requests: HashMap<Dependency, u32>,
    total: u32,
    was_used_since_cleanup: bool,
}

impl Paces {
    /// Returns when the next request of a line may start, or `None` if the line is not slowed. A
    /// retry must also keep to the pace of the first attempts, since both use the same quota.
    pub fn next_send(&self, line: Line, now: Instant) -> Option<NextSend> {
        let state = self.destinations.get(&line.destination)?;
        let next_first_attempt = state.first_attempts.next_send(now);
        if !line.is_retry {
            return next_first_attempt;
        }
        // The later of the two, or the one that is set.
        next_first_attempt.max(state.retries.next_send(now))
    }

    /// Returns how many destinations have refused a request recently.
    pub fn active(&self, now: Instant) -> usize {
        self.destinations.values().filter(|state| state.is_paced(now)).count()
    }

    /// Returns whether a destination's first attempts are sent at full speed only to test whether
    /// their gap is needed.
    pub fn is_in_test(&self, destination: Dependency, now: Instant) -> bool {
        self.destinations
            .get(&destination)
            .is_some_and(|state| state.first_attempts.is_in_test(now))
    }

    /// Returns whether a destination has refused a request recently.
    pub fn refuses_some(&self, destination: Dependency, now: Instant) -> bool {
        self.destinations.get(&destination).is_some_and(|state| state.is_paced(now))
    }

    /// Returns whether a destination has refused requests recently, and accepted none.
    pub fn refuses_all(&self, destination: Dependency, now: Instant) -> bool {
        self.destinations
            .get(&destination)
            .is_some_and(|state| state.is_paced(now) && !state.has_accepted_recently(now))
    }

    /// Counts a request that a call wants to send, and returns the destination whose pace it must
    /// follow: either its exact destination or its account.
    pub fn choose(&mut self, to: Destination, now: Instant) -> Dependency {
        self.clean_up(now);
        let is_endpoint = to.exact == to.account;
        if is_endpoint {
            return to.exact;
        }
        let account = self.accounts.entry(to.account).or_default();
        let count = account.count(to.exact);
        let has_room_for_all = account.requests.len() < PACES_PER_ACCOUNT as usize;
        if has_room_for_all {
            return to.exact;
        }
        // At most `PACES_PER_ACCOUNT` exact destinations can have such a large share of the
        // requests.
        let has_large_share = count * PACES_PER_ACCOUNT >= account.total;
        let is_frequent = count >= FREQUENT_REQUESTS_MIN && has_large_share;
        if !is_frequent {
            return to.account;
        }
        // Its earlier requests followed the account's pace, so their acceptance was recorded there.
        // Inherit that, or its first refusal would look as if it accepted nothing.
        if let Some(accepted_at) =
            self.destinations.get(&to.account).and_then(|shared| shared.accepted_at)
        {
            let own =
                self.destinations.entry(to.exact).or_insert_with(|| DestinationState::new(now));
            own.accepted_at.get_or_insert(accepted_at);
        }
        to.exact
    }

    /// Reserves the send time of a request that starts after `wait`, and counts the request as in
    /// flight. `slots` is the plugin's concurrency.
    pub fn start(&mut self, line: Line, slots: usize, wait: Duration, now: Instant) -> Ticket {
        let state =
            self.destinations.entry(line.destination).or_insert_with(|| DestinationState::new(now));
        state.used_at = now;
        // A retry uses the same quota as first attempts, so it also takes up a send time of theirs.
        if line.is_retry
            && let Some(next) = state.first_attempts.next_send(now)
        {
            state.first_attempts.reserve_send(next.at);
        }
        Ticket { line, request: state.pace_of(line).start(slots, now + wait, now) }
    }

    /// Like [`Paces::start`], for a first attempt whose response must not change the pace.
    pub fn start_uncounted(&mut self, line: Line, wait: Duration, now: Instant) -> Ticket {
        let state =
            self.destinations.entry(line.destination).or_insert_with(|| DestinationState::new(now));
        Ticket { line, request: state.pace_of(line).start_uncounted(now + wait) }
    }

    /// Records the response to a request, which slows its line if it is a refusal.
    pub fn end(&mut self, Ticket { line, request }: Ticket, reply: Reply, now: Instant) {
        let Some(state) = self.destinations.get_mut(&line.destination) else { return };
        state.used_at = now;
        if matches!(reply, Reply::Accepted | Reply::PartlyThrottled) {
            state.accepted_at = state.accepted_at.max(Some(now));
        }
        // A target that reports being busy may really be down, and an outage must not delay first
        // attempts. So for those, `Busy` doesn't count as a refusal.
        let reply = if reply == Reply::Busy && !line.is_retry { Reply::Other } else { reply };
        state.pace_of(line).end(request, reply, now);
    }

    /// Slows the pace of a request that has ended, as if it had been throttled.
    pub fn slow_down(&mut self, Ticket { line, request }: Ticket, now: Instant) {
        if let Some(state) = self.destinations.get_mut(&line.destination) {
            state.pace_of(line).slow_down(request, Reply::Throttled, now);
        }
    }

    /// Returns whether the destination has accepted another request recently, or has one in flight.
    /// If so, a refusal shows that it is throttling, and not that it refuses everything.
    pub fn accepts_others(&self, ticket: Ticket, to: Destination, now: Instant) -> bool {
        let accepts = |id: &Dependency| {
            self.destinations.get(id).is_some_and(|state| {
                state.has_accepted_recently(now) || state.has_requests_in_flight()
            })
        };
        if accepts(&ticket.line.destination) {
            return true;
        }
        // An exact destination with few requests says little by itself, so the rest of its account
        // counts too.
        let Some(account) = self.accounts.get(&to.account) else { return false };
        let has_few_requests =
            account.requests.get(&to.exact).is_none_or(|count| *count < FREQUENT_REQUESTS_MIN);
        has_few_requests && (accepts(&to.account) || account.requests.keys().any(accepts))
    }

    /// From time to time, forgets the destinations and accounts that are no longer used.
    fn clean_up(&mut self, now: Instant) {
        if self.next_cleanup.is_some_and(|at| now < at) {
            return;
        }
        self.next_cleanup = Some(now + REMEMBERED_FOR);
        self.destinations.retain(|_, state| {
            state.has_requests_in_flight() || now < state.used_at + REMEMBERED_FOR
        });
        self.accounts.retain(|_, account| std::mem::take(&mut account.was_used_since_cleanup));
    }
}

impl AccountCounts {
    /// Counts a request, and returns how many recent requests its exact destination has had.
    fn count(&mut self, exact: Dependency) -> u32 {
        if self.total >= REQUESTS_COUNTED {
            self.requests.values_mut().for_each(|count| *count /= 2);
            self.requests.retain(|_, count| *count > 0);
            self.total /= 2;
        }
        self.was_used_since_cleanup = true;
        self.total += 1;
        let count = self.requests.entry(exact).or_default();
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

            assert_eq!(
                [0, 7].map(|number| paces.choose(key(number), test_start())),
                [key(0).exact, key(7).account]
            );
            assert!(paces.accounts[&key(0).account].requests.len() <= REQUESTS_COUNTED as usize);
        }
    }

    #[test]
    fn an_accepted_request_starts_a_due_test_even_if_it_is_uncounted() {
        let mut paces = Paces::default();
        let at = |second| test_start() + Duration::from_secs(second);
        let line = Line { destination: paces.choose(key(0), at(0)), is_retry: false };
        for now in [0, 9].map(at) {
            let ticket = paces.start(line, 16, Duration::ZERO, now);
            paces.end(ticket, Reply::Throttled, now);
        }

        let ticket = paces.start_uncounted(line, Duration::ZERO, at(11));
        paces.end(ticket, Reply::Accepted, at(11));

        assert!(paces.is_in_test(line.destination, at(11)));
    }

    #[test]
    fn simultaneous_refusals_have_a_bounded_effect_and_are_forgotten() {
        let mut paces = Paces::default();
        let now = test_start();
        let line = Line { destination: paces.choose(key(0), now), is_retry: false };
        let tickets = Vec::from_iter((0..500).map(|_| paces.start(line, 16, Duration::ZERO, now)));

        tickets.into_iter().for_each(|ticket| paces.end(ticket, Reply::Throttled, now));

        assert_eq!((paces.next_send(line, now).unwrap().at - now).as_millis(), 4);
        assert_eq!(
            [10, 11].map(|seconds| paces.active(now + Duration::from_secs(seconds))),
            [1, 0]
        );
    }
}
