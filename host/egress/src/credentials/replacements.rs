//! Limits how often a 401 response causes a new token to be fetched. It does no I/O.
//!
//! A 401 may mean that the token was revoked, and then a replacement helps. It may also mean that
//! the client isn't allowed to use this *resource* (an origin and a path) at all, and then no token
//! helps. Token endpoints have quotas, so replacements back off exponentially until one helps.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::time::Duration;

use tokio::time::Instant;

/// The time between two replacements doubles between these bounds. It is reset when a replacement
/// helps.
pub(super) const INTERVAL_MIN: Duration = Duration::from_secs(5);
const INTERVAL_MAX: Duration = Duration::from_secs(30 * 60);
/// Enough to reach [`INTERVAL_MAX`].
const DOUBLINGS_MAX: u64 = 9;
/// The most resources that are remembered. At this limit, all of them are forgotten.
const RESOURCES_MAX: usize = 1024;

/// The hash of a request's origin and path.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Resource(u64);

impl Resource {
    pub(crate) fn of(origin: &impl Hash, path: &str) -> Resource {
        let mut hasher = DefaultHasher::new();
        (origin, path).hash(&mut hasher);
        Resource(hasher.finish())
    }
}

/// Resources that have accepted a token before have a separate backoff from all others. Otherwise a
/// resource that always responds 401 would delay the replacement of a token that was really
/// revoked.
#[derive(Default)]
pub(super) struct Replacements {
    /// The resources that have accepted a token.
    accepting: HashSet<Resource>,
    accepting_backoff: Backoff,
    other_backoff: Backoff,
}

#[derive(Default)]
struct Backoff {
    /// The time of the last replacement.
    last: Option<Instant>,
    /// How often the interval has doubled.
    doublings: u64,
}

impl Replacements {
    /// Returns whether a 401 from `resource` may cause a fetch, and counts it if so.
    pub(super) fn admit(&mut self, resource: Resource, now: Instant) -> bool {
        let backoff = self.backoff(resource);
        if let Some(last) = backoff.last {
            let elapsed = now.saturating_duration_since(last);
            let interval = (INTERVAL_MIN * (1 << backoff.doublings)).min(INTERVAL_MAX);
            if elapsed < interval {
                return false;
            }
            // Each `INTERVAL_MAX` without a replacement undoes one doubling.
            let quiet_periods = elapsed.as_secs() / INTERVAL_MAX.as_secs();
            backoff.doublings =
                (backoff.doublings + 1).saturating_sub(quiet_periods).min(DOUBLINGS_MAX);
        }
        backoff.last = Some(now);
        true
    }

    pub(super) fn note_success(&mut self, resource: Resource) {
        if self.accepting.len() >= RESOURCES_MAX {
            self.accepting.clear();
        }
        self.accepting.insert(resource);
    }

    /// Records that a request which got a 401 succeeded with the next token.
    pub(super) fn note_replacement_helped(&mut self, resource: Resource) {
        self.backoff(resource).doublings = 0;
        self.note_success(resource);
    }

    fn backoff(&mut self, resource: Resource) -> &mut Backoff {
        if self.accepting.contains(&resource) {
            &mut self.accepting_backoff
        } else {
            &mut self.other_backoff
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_S: u64 = 24 * 3600;

    /// Counts the fetches that a day of 401s causes, one each second.
    fn fetches(replacements: &mut Replacements, resource: Resource, start: Instant) -> usize {
        (0..DAY_S)
            .filter(|second| replacements.admit(resource, start + Duration::from_secs(*second)))
            .count()
    }

    #[test]
    fn a_resource_that_rejects_every_token_causes_few_fetches_and_delays_no_other() {
        let mut replacements = Replacements::default();
        let start = Instant::now();
        let [orders, reports] = ["/orders", "/reports"].map(|path| Resource::of(&"api", path));
        replacements.note_success(orders);

        assert!((48..70).contains(&fetches(&mut replacements, reports, start)));
        assert!(replacements.admit(orders, start + Duration::from_secs(DAY_S)));
    }

    #[test]
    fn tokens_that_expire_early_are_replaced_each_time() {
        let mut replacements = Replacements::default();
        let start = Instant::now();

        for number in 0..20 {
            let order = Resource::of(&"api", &format!("/orders/{number}"));
            assert!(replacements.admit(order, start + INTERVAL_MIN * number));
            replacements.note_replacement_helped(order);
        }
    }
}
