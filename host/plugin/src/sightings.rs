//! Records subscribers in the database, so that a relay also makes copies for subscribers that are
//! not in its own plugin folder. That matters if the relay has started in the middle of a deploy,
//! or if another relay has different plugins.
//!
//! A *sighting* is a heartbeat for one subscription: a record that says when a relay last saw it.
//! Each relay renews the sightings for its *roster*, which is the list of subscriptions in its own
//! folder. A subscriber gets copies until a folder ends its subscription. The time of its sighting
//! only tells whether another relay disagrees, as during a rolling deploy.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use outboxd_core::{OnDead, Order, Subscription, TopicPattern};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::declaration::{Declaration, ManifestState};
use crate::store::PluginStore;
use crate::twins::Resolved;

/// A sighting is renewed at this age.
const RENEW_AFTER: Duration = Duration::from_secs(20);

/// Every running relay has renewed its sightings within this time.
const RENEWED_WITHIN: Duration = Duration::from_secs(240);

/// One subscription of a plugin.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Subscriber {
    pub(crate) name: String,
    /// The subscription's topic pattern, such as `orders.*`.
    topics: String,
    order: StoredOrder,
    /// The plugin's name before a rename, which relays with the older folder still use.
    pub(crate) former_name: Option<String>,
    /// Whether it has taken the former name's place as a twin, without `renamed_from`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_twin: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) fingerprint: Option<String>,
}

/// A subscriber's order as it is stored. `Block` and `Skip` are both ordered by key, and say
/// whether a dead letter blocks its key. A per-key concurrency limit is stored as `None`, since
/// only a strict order has to be kept while copies are made.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "lowercase")]
enum StoredOrder {
    None,
    Block,
    Skip,
}

/// The record that is stored, as JSON.
#[derive(Deserialize, Serialize)]
struct Sighting {
    subscriber: Subscriber,
    seen_ms: i64,
}

/// What this relay's folder says about subscribers.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Roster {
    /// The subscriptions whose sightings this relay renews.
    pub(crate) present: BTreeSet<Subscriber>,
    /// The plugin names whose subscriptions this folder knows completely, because their manifest is
    /// valid, disabled or renamed. Any subscription of theirs that is not in `present` has ended.
    pub(crate) fully_known: BTreeSet<String>,
}

/// The result of comparing an outbox's sightings with the roster.
pub(crate) struct SightingsSync {
    roster: Arc<Roster>,
    at: Instant,
    /// The subscribers that some relay has seen, and that nobody has unsubscribed.
    pub(crate) remembered: BTreeSet<Subscriber>,
    /// Why this relay's own sightings were not written.
    pub(crate) error: Option<String>,
}

impl Subscriber {
    fn new(plugin: &Declaration, subscription: &Subscription) -> Self {
        let order = match plugin.order {
            Order::ByKey { on_dead: OnDead::Block } => StoredOrder::Block,
            Order::ByKey { on_dead: OnDead::Skip } => StoredOrder::Skip,
            Order::None | Order::Limited { .. } => StoredOrder::None,
        };
        Subscriber {
            name: plugin.name.clone(),
            topics: subscription.to_string(),
            order,
            former_name: plugin.renamed_from.clone(),
            is_twin: plugin.is_twin,
            fingerprint: plugin.fingerprint.clone(),
        }
    }

    /// Returns the order of this subscriber's copies of `topic`, or `None` if it gets no copies.
    pub(crate) fn order_of_copies(&self, topic: &str) -> Option<Order> {
        if !Subscription(TopicPattern::parse(&self.topics).ok()?).matches(topic) {
            return None;
        }
        Some(match self.order {
            StoredOrder::None => Order::None,
            StoredOrder::Block => Order::ByKey { on_dead: OnDead::Block },
            StoredOrder::Skip => Order::ByKey { on_dead: OnDead::Skip },
        })
    }
}

impl Roster {
    /// `disabled` has the names with a `_NAME.toml`.
    pub(crate) fn of(resolved: &Resolved, disabled: &BTreeSet<String>) -> Roster {
        let Resolved { declarations, left_out, .. } = resolved;
        let is_declared = |name: &String| declarations.iter().any(|it| it.name == *name);
        // These have no subscriptions left, unless they have a manifest. A `_NAME.toml` beside one
        // may only be a backup.
        let former_names = declarations.iter().filter_map(|it| it.renamed_from.as_ref());
        let ended = disabled.iter().chain(left_out).chain(former_names);
        let fully_known = ended.filter(|name| !is_declared(name)).cloned().collect();
        let mut roster = Roster { fully_known, present: BTreeSet::new() };
        for plugin in declarations.iter().filter(|it| it.state == ManifestState::Present) {
            roster
                .present
                .extend(plugin.subscriptions.iter().map(|it| Subscriber::new(plugin, it)));
            if plugin.is_valid {
                roster.fully_known.insert(plugin.name.clone());
            }
        }
        roster
    }
}

/// An outbox's sightings, as they were read.
pub(crate) struct Sightings {
    /// The database's time.
    now_ms: i64,
    records: Vec<String>,
}

impl Sightings {
    pub(crate) async fn read(store: &dyn PluginStore) -> Result<Sightings, String> {
        let (now_ms, records) = store.sightings().await?;
        Ok(Sightings { now_ms, records })
    }

    pub(crate) fn subscribers(&self) -> BTreeSet<Subscriber> {
        let sightings = self.records.iter().filter_map(|it| serde_json::from_str(it).ok());
        sightings.map(|Sighting { subscriber, .. }| subscriber).collect()
    }
}

impl SightingsSync {
    /// Returns whether this sync was made for `roster`, less than `age_max` ago.
    pub(crate) fn is_current(&self, roster: &Arc<Roster>, age_max: Duration) -> bool {
        Arc::ptr_eq(&self.roster, roster) && self.at.elapsed() < age_max
    }

    /// Renews the sightings of the roster, and removes those that have ended. A failure is
    /// reported in the field `error`.
    pub(crate) async fn run(
        store: &dyn PluginStore,
        Sightings { now_ms, records }: Sightings,
        roster: Arc<Roster>,
        last: Option<&SightingsSync>,
    ) -> SightingsSync {
        // After a failed write the roster still counts as new, so that its removals are repeated.
        let is_roster_new =
            last.is_none_or(|last| !Arc::ptr_eq(&last.roster, &roster) || last.error.is_some());
        let Plan { add, remove, remembered } = plan(records, &roster, is_roster_new, now_ms);
        let error = store.change_sightings(&add, &remove).await.err();
        SightingsSync { roster, at: Instant::now(), remembered, error }
    }
}

/// The records that a sync adds and removes, and the subscribers that remain.
#[derive(Default)]
struct Plan {
    add: Vec<String>,
    remove: Vec<String>,
    remembered: BTreeSet<Subscriber>,
}

/// Decides which sightings to add and remove. A sighting is renewed by replacing its record.
///
/// A subscription that has ended in this folder is removed in the first sync after the roster has
/// changed. If its sighting comes back, it stays for as long as another relay renews it.
fn plan(records: Vec<String>, roster: &Roster, is_roster_new: bool, now_ms: i64) -> Plan {
    let mut plan = Plan::default();
    for record in records {
        // Ignore a record that doesn't parse, since a newer relay may have written it.
        let Ok(Sighting { subscriber, seen_ms }) = serde_json::from_str(&record) else { continue };
        let age = Duration::from_millis(now_ms.abs_diff(seen_ms));
        let is_removed = if roster.present.contains(&subscriber) {
            // The loop below adds a new record in its place.
            age >= RENEW_AFTER
        } else {
            roster.fully_known.contains(&subscriber.name)
                && (is_roster_new || age >= RENEWED_WITHIN)
        };
        if is_removed {
            plan.remove.push(record);
        } else {
            plan.remembered.insert(subscriber);
        }
    }
    // Add a record for each subscription of the roster that has none left.
    for subscriber in roster.present.difference(&plan.remembered) {
        let sighting = Sighting { subscriber: subscriber.clone(), seen_ms: now_ms };
        plan.add
            .push(serde_json::to_string(&sighting).expect("strings and numbers are valid JSON"));
    }
    plan.remembered.extend(roster.present.iter().cloned());
    plan
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: i64 = 60_000;

    fn roster_with_crm() -> Roster {
        let crm = Subscriber {
            name: "crm".into(),
            topics: "orders".into(),
            order: StoredOrder::Block,
            former_name: None,
            is_twin: false,
            fingerprint: None,
        };
        Roster { present: [crm].into(), fully_known: ["crm".into()].into() }
    }

    fn sightings_at_time_zero() -> Vec<String> {
        plan(vec![], &roster_with_crm(), true, 0).add
    }

    #[test]
    fn a_missing_subscriber_is_remembered_without_a_limit() {
        let later = plan(sightings_at_time_zero(), &Roster::default(), true, 1_000_000 * MINUTE_MS);

        assert!(later.remembered == roster_with_crm().present && later.remove.is_empty());
    }

    #[test]
    fn a_sighting_is_replaced_only_when_it_is_old() {
        let fresh = plan(sightings_at_time_zero(), &roster_with_crm(), true, 1000);
        let old = plan(sightings_at_time_zero(), &roster_with_crm(), false, MINUTE_MS);

        assert!(fresh.add.is_empty() && fresh.remove.is_empty());
        assert!(old.add.len() == 1 && old.remove == sightings_at_time_zero());
    }

    #[test]
    fn a_disabled_subscriber_is_removed_unless_another_relay_keeps_renewing_it() {
        let disabled = Roster { present: BTreeSet::new(), ..roster_with_crm() };

        assert_eq!(
            plan(sightings_at_time_zero(), &disabled, true, 0).remove,
            sightings_at_time_zero()
        );
        assert_eq!(
            plan(sightings_at_time_zero(), &disabled, false, 0).remembered,
            roster_with_crm().present
        );
        assert!(
            plan(sightings_at_time_zero(), &disabled, false, 5 * MINUTE_MS).remembered.is_empty()
        );
    }
}
