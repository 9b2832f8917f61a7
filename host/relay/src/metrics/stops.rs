//! Decides which topics have stopped, from the facts that all relays have stored. Nothing here
//! reads a clock or the database, so every relay gives the same answer.
//!
//! Only messages that began to fail after their topic's last delivery count. Earlier ones may be
//! bad messages or departed customers, which also fail on a quiet night.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use outboxd_core::MessageId;

/// Fewer messages than this may just be bad ones.
const MESSAGES_MIN: usize = 5;
/// Delivery has stopped once they have failed for this long.
pub(super) const STOPPED_AFTER: Duration = Duration::from_secs(300);
/// A sample of the failures is enough. It has more than a stop needs, because an operator may
/// discard some, and it has room for several customers.
pub(super) const SAMPLE_PER_CUSTOMER: usize = 2 * MESSAGES_MIN;
pub(super) const SAMPLE_PER_TOPIC: usize = 10 * SAMPLE_PER_CUSTOMER;

/// A message that has failed, and that no operator has dealt with.
pub(super) struct Failure {
    pub id: MessageId,
    pub topic: String,
    pub failing_for: Duration,
    /// Whether enough messages for a stop are held behind it.
    pub has_queue: bool,
    /// Set if it is for a customer's endpoint.
    pub customer: Option<Customer>,
}

pub(super) struct Customer {
    pub tenant: String,
    /// How long the endpoint has been failing.
    pub failing_for: Duration,
}

/// How long ago each topic last delivered a message.
pub(super) type LastDeliveries = HashMap<String, Duration>;

impl Failure {
    fn began_after(&self, delivery_age: Duration) -> bool {
        let of_endpoint = self.customer.as_ref().map(|customer| customer.failing_for);
        self.failing_for.max(of_endpoint.unwrap_or_default()) < delivery_age
    }

    fn tenant(&self) -> Option<&str> {
        self.customer.as_ref().map(|customer| &*customer.tenant)
    }
}

fn last_delivery(deliveries: &LastDeliveries, topic: &str) -> Duration {
    deliveries.get(topic).copied().unwrap_or(outboxd_store::Fact::AGE_MAX)
}

/// Returns the oldest of the failures that count. The others can be forgotten.
pub(super) fn sample(mut failures: Vec<Failure>, deliveries: &LastDeliveries) -> Vec<Failure> {
    failures.sort_by_key(|failure| (std::cmp::Reverse(failure.failing_for), failure.id));
    let mut topics = HashMap::<String, Vec<Option<String>>>::new();
    failures.retain(|failure| {
        let tenants = topics.entry(failure.topic.clone()).or_default();
        let same = tenants.iter().filter(|tenant| tenant.as_deref() == failure.tenant());
        let is_kept = failure.began_after(last_delivery(deliveries, &failure.topic))
            && same.count() < SAMPLE_PER_CUSTOMER
            && tenants.len() < SAMPLE_PER_TOPIC;
        tenants.extend(is_kept.then(|| failure.tenant().map(Into::into)));
        is_kept
    });
    failures
}

/// Returns the topics that have stopped. A plugin's topics also count together, since each may have
/// few messages. `plugin_of` is `None` for a topic that isn't expected to deliver.
pub(super) fn stopped_topics(
    sample: &[Failure],
    deliveries: &LastDeliveries,
    plugin_of: impl Fn(&str) -> Option<Arc<str>>,
) -> HashSet<String> {
    let mut of_plugins = HashMap::new();
    for (topic, age) in deliveries {
        let last = of_plugins.entry(plugin_of(topic)).or_insert(*age);
        *last = (*age).min(*last);
    }
    let mut topics = HashMap::<_, Vec<&Failure>>::new();
    let mut plugins = HashMap::<_, Vec<&Failure>>::new();
    for failure in sample.iter().filter(|failure| failure.failing_for >= STOPPED_AFTER) {
        let plugin @ Some(_) = plugin_of(&failure.topic) else { continue };
        topics.entry(&failure.topic).or_default().push(failure);
        if of_plugins.get(&plugin).is_none_or(|age| failure.began_after(*age)) {
            plugins.entry(plugin).or_default().push(failure);
        }
    }
    let groups = topics.into_values().chain(plugins.into_values());
    groups.filter(|group| is_stop(group)).flatten().map(|failure| failure.topic.clone()).collect()
}

/// One customer's failures are no stop, however many they are.
fn is_stop(failures: &[&Failure]) -> bool {
    let tenants = HashSet::<_>::from_iter(failures.iter().map(|failure| failure.tenant()));
    (tenants.len() > 1 || tenants.contains(&None))
        && (failures.len() >= MESSAGES_MIN || failures.iter().any(|failure| failure.has_queue))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    /// Each failure is a topic, a tenant, and the minutes since it began. All topics have one
    /// plugin.
    fn stopped(failures: &[(&str, Option<&str>, u32)], deliveries: &[(&str, u32)]) -> Vec<String> {
        let failures = failures.iter().map(|(topic, tenant, minutes)| Failure {
            id: MessageId(uuid::Uuid::new_v4()),
            topic: (*topic).into(),
            failing_for: *minutes * MINUTE,
            has_queue: false,
            customer: tenant.map(|name| Customer { tenant: name.into(), failing_for: MINUTE }),
        });
        let deliveries =
            deliveries.iter().map(|(topic, minutes)| ((*topic).into(), *minutes * MINUTE));
        let deliveries = LastDeliveries::from_iter(deliveries);
        let sample = sample(failures.collect(), &deliveries);
        let mut topics = Vec::from_iter(stopped_topics(&sample, &deliveries, |_| Some("p".into())));
        topics.sort();
        topics
    }

    #[test]
    fn five_messages_must_have_failed_for_five_minutes_since_the_last_delivery() {
        assert_eq!(stopped(&[("a", None, 5); 5], &[("a", 6), ("b", 1)]), ["a"]);
        assert!(stopped(&[("a", None, 5); 4], &[("a", 6)]).is_empty());
        assert!(stopped(&[("a", None, 4); 5], &[("a", 6)]).is_empty());
        assert!(stopped(&[("a", None, 7); 5], &[("a", 6)]).is_empty());
    }

    #[test]
    fn a_plugins_topics_count_together_until_one_of_them_delivers() {
        let failures = [[("a", None, 6); 3], [("b", None, 6); 3]].concat();

        assert_eq!(stopped(&failures, &[("c", 7)]), ["a", "b"]);
        assert!(stopped(&failures, &[("c", 5)]).is_empty());
    }

    #[test]
    fn one_customers_failures_are_no_stop_and_hide_no_other_customers() {
        let mut failures = vec![("a", Some("acme"), 9); 500];
        assert!(stopped(&failures, &[]).is_empty());

        failures.push(("a", Some("globex"), 6));

        assert_eq!(stopped(&failures, &[]), ["a"]);
    }
}
