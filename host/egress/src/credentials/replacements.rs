//! Limits how often 401s replace a token. Token endpoints have quotas, and a new token does not help a request that the
//! client may not make at all. It does no I/O.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::time::Duration;

use tokio::time::Instant;

/// The time between two replacements doubles between these bounds, until one of them helps.
pub(super) const INTERVAL_MIN: Duration = Duration::from_secs(5);
const INTERVAL_MAX: Duration = Duration::from_secs(30 * 60);
/// Enough to reach [`INTERVAL_MAX`].
const DOUBLINGS_MAX: u64 = 9;
/// All resources are forgotten when there are more.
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

/// Resources that have accepted a token have a limit of their own. Otherwise one that always responds 401 would delay
/// the replacement of a token that was really revoked.
#[derive(Default)]
pub(super) struct Replacements {
    accepting: HashSet<Resource>,
    of_accepting: Limit,
    of_others: Limit,
}

#[derive(Default)]
struct Limit {
    last: Option<Instant>,
    doublings: u64,
}

impl Replacements {
    /// Returns whether a 401 from `resource` may cause a fetch, and counts it if so.
    pub(super) fn admit(&mut self, resource: Resource, now: Instant) -> bool {
        let limit = self.limit(resource);
        if let Some(last) = limit.last {
            let since = now.saturating_duration_since(last);
            if since < (INTERVAL_MIN * (1 << limit.doublings)).min(INTERVAL_MAX) {
                return false;
            }
            let forgiven = since.as_secs() / INTERVAL_MAX.as_secs();
            limit.doublings = (limit.doublings + 1).saturating_sub(forgiven).min(DOUBLINGS_MAX);
        }
        limit.last = Some(now);
        true
    }

    pub(super) fn note_success(&mut self, resource: Resource) {
        if self.accepting.len() >= RESOURCES_MAX {
            self.accepting.clear();
        }
        self.accepting.insert(resource);
    }

    /// Records that a request which got a 401 succeeded with the next token.
    pub(super) fn note_help(&mut self, resource: Resource) {
        self.limit(resource).doublings = 0;
        self.note_success(resource);
    }

    fn limit(&mut self, resource: Resource) -> &mut Limit {
        if self.accepting.contains(&resource) { &mut self.of_accepting } else { &mut self.of_others }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_S: u64 = 24 * 3600;

    /// Counts the fetches that a day of 401s causes, one each second.
    fn fetches(replacements: &mut Replacements, resource: Resource, start: Instant) -> usize {
        (0..DAY_S).filter(|second| replacements.admit(resource, start + Duration::from_secs(*second))).count()
    }

    #[test]
    fn a_resource_that_rejects_every_token_causes_few_fetches_and_delays_no_other() {
        let (mut replacements, start) = (Replacements::default(), Instant::now());
        let [orders, reports] = ["/orders", "/reports"].map(|path| Resource::of(&"api", path));
        replacements.note_success(orders);

        assert!((48..70).contains(&fetches(&mut replacements, reports, start)));
        assert!(replacements.admit(orders, start + Duration::from_secs(DAY_S)));
    }

    #[test]
    fn tokens_that_expire_early_are_replaced_each_time() {
        let (mut replacements, start) = (Replacements::default(), Instant::now());

        for number in 0..20 {
            let order = Resource::of(&"api", &format!("/orders/{number}"));
            assert!(replacements.admit(order, start + INTERVAL_MIN * number));
            replacements.note_help(order);
        }
    }
}
