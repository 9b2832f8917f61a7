//! Completes the cancellations that producers record when they cancel or replace a message.
//!
//! A producer deletes a waiting message itself. It may not write the keys table, and must not lock a message in flight,
//! because a whole batch of settles would wait for it. So it leaves the rest to the relays, as a row of the control table,
//! which every relay's role can already read and write. The row has the message's topic, and a key that [`Kind`] explains.
//!
//! Each step can be repeated, and the record is deleted last, so any number of relays can do this without a transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{Ancestors, MessageId};

use crate::StoreError;

/// How much earlier than its original's delivery a copy may seem to have died, after a change of the database's clock.
const CLOCK_SKEW_MS: i64 = 60_000;

/// The condition that a row of the control table is a cancellation. Released relays ignore the kinds that they don't know.
pub(crate) const IS_CANCELLATION: &str = "(length(c.key) = 36 or c.key like '% deleted' or c.key like '% spared' \
    or c.key like '% copied' or c.key like '% series')";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Cancellation {
    pub(crate) id: MessageId,
    pub(crate) kind: Kind,
    pub(crate) topic: String,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// `ID`: the message was in flight or delivered. Claims skip it and its copies (`not_cancelled.sql`).
    Started,
    /// `ID deleted`: only its key may have to be freed. A new message with that ID is not affected.
    Deleted,
    /// `ID spared`: it is replaced, but has reached its maximum wait. It gets one attempt, and so does each of its copies
    /// unless its recipient still waits for an older spared one.
    Spared,
    /// `ID copied`: the producer has cancelled its copies, so a replay must not make new ones.
    Copied,
    /// `ID KEY series`: it began a series of follow-ups with this key, one of which was in flight. Claims skip the others.
    Series { key: String },
}

impl Cancellation {
    /// The key of its row in the control table.
    pub(crate) fn key(&self) -> String {
        let id = self.id;
        match &self.kind {
            Kind::Started => id.to_string(),
            Kind::Deleted => format!("{id} deleted"),
            Kind::Spared => format!("{id} spared"),
            Kind::Copied => format!("{id} copied"),
            Kind::Series { key } => format!("{id} {key} series"),
        }
    }

    /// Returns `None` for a row that somebody else put into the control table.
    pub(crate) fn parse(topic: String, key: &str) -> Option<Cancellation> {
        let (id, rest) = key.split_at_checked(36)?;
        let kind = match rest {
            "" => Kind::Started,
            " deleted" => Kind::Deleted,
            " spared" => Kind::Spared,
            " copied" => Kind::Copied,
            _ => Kind::Series { key: rest.strip_prefix(' ')?.strip_suffix(" series")?.into() },
        };
        Some(Cancellation { id: MessageId(id.parse().ok()?), kind, topic }).filter(|parsed| parsed.key() == key)
    }

    /// Returns the cancellation that this one implies for another message.
    fn pass_on(&self, other: &Descendant) -> Option<Cancellation> {
        let Ancestors { original, via, series } = other.ancestors;
        let is_copy = original == Some(self.id) || via == Some(self.id);
        let kind = match self.kind {
            Kind::Started | Kind::Spared if is_copy => self.kind.clone(),
            Kind::Series { .. } if !other.is_dead && series.or(original) == Some(self.id) => Kind::Started,
            _ => return None,
        };
        Some(Cancellation { id: other.id, kind, topic: other.topic.clone() })
    }
}

/// What became of a cancelled message that is not in flight.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    /// It is waiting or dead.
    Undelivered,
    /// A plugin delivered it, so it has no copies.
    Handled,
    /// The host delivered it by making copies.
    Copied {
        at_ms: i64,
    },
    Gone,
}

/// A message that may be affected by another one's cancellation.
pub(crate) struct Descendant {
    pub(crate) topic: String,
    pub(crate) id: MessageId,
    pub(crate) is_dead: bool,
    pub(crate) ancestors: Ancestors,
}

/// A spared message that waits for its attempt.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Spared {
    pub(crate) id: MessageId,
    pub(crate) topic: String,
    pub(crate) key: Option<String>,
    /// It differs from `key` in an endpoint's copy.
    pub(crate) original_key: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Deletes the messages, unless they are locked.
    Remove,
    /// Frees the keys whose head they were. A limited key drops their other slots when it is next arranged.
    FreeKeys,
    /// Lets those expire that were delivered. A replay then skips them unless it names them, also that of an older binary.
    Expire,
    /// Writes the records.
    Record,
    /// Deletes the records.
    Forget,
}

/// The operations that [`complete`] needs from a database.
#[async_trait]
pub(crate) trait Cancellations: Sync {
    /// Leaves out messages in flight, and spared ones that wait for their attempt.
    async fn cancellations(&self, limit: u32) -> Result<Vec<(Cancellation, Fate)>, StoreError>;

    /// Finds at least the unfinished copies and series of these messages, and the copies that have died since a time. It
    /// reads one snapshot, so it misses no message that moves meanwhile.
    async fn descendants(&self, of: &[Cancellation], dead_since_ms: Option<i64>)
    -> Result<Vec<Descendant>, StoreError>;

    /// Finds those in the topics of these cancellations.
    async fn spared(&self, like: &[Cancellation]) -> Result<Vec<Spared>, StoreError>;

    /// Returns how many rows it changed.
    async fn perform(&self, step: Step, cancellations: &[Cancellation]) -> Result<u64, StoreError>;
}

/// Completes at most `limit` cancellations, and returns how many. If it completes none, it counts its other changes.
pub(crate) async fn complete(store: &impl Cancellations, limit: u32) -> Result<u64, StoreError> {
    let remains =
        |one: &Cancellation, fate| fate == Fate::Undelivered && matches!(one.kind, Kind::Started | Kind::Spared);
    let mut found = store.cancellations(limit).await?;
    let removed = select(&found, remains);
    if perform(store, Step::Remove, &removed).await? > 0 {
        found = store.cancellations(limit).await?;
    }
    // These are deleted or delivered, so they get no slot and no copy any more.
    found.retain(|(one, fate)| !remains(one, *fate));
    let mut finished = select(&found, |_, _| true);
    perform(store, Step::FreeKeys, &finished).await?;
    let is_delivered = |fate| matches!(fate, Fate::Handled | Fate::Copied { .. });
    let expires = |one: &Cancellation, fate| is_delivered(fate) && !matches!(one.kind, Kind::Series { .. });
    perform(store, Step::Expire, &select(&found, expires)).await?;

    let copied_at = |one: &Cancellation, fate| match (&one.kind, fate) {
        (Kind::Started | Kind::Spared, Fate::Copied { at_ms }) => Some(at_ms),
        (Kind::Started | Kind::Spared, Fate::Gone) if removed.binary_search(one).is_err() => {
            Some(created_at_ms(one.id))
        }
        _ => None,
    };
    let parents = select(&found, |one, fate| copied_at(one, fate).is_some() || matches!(one.kind, Kind::Series { .. }));
    let dead_since_ms = found.iter().filter_map(|(one, fate)| copied_at(one, *fate)).min().map(|ms| ms - CLOCK_SKEW_MS);
    let (mut implied, mut members) = (Vec::new(), Vec::new());
    if !parents.is_empty() {
        let mut by_id: BTreeMap<MessageId, Vec<&Cancellation>> = BTreeMap::new();
        parents.iter().for_each(|parent| by_id.entry(parent.id).or_default().push(parent));
        for other in store.descendants(&parents, dead_since_ms).await? {
            let Ancestors { original, via, series } = other.ancestors;
            for parent in [original, via, series].into_iter().filter_map(|id| by_id.get(&id?)).flatten() {
                let Some(passed) = parent.pass_on(&other) else { continue };
                // A member that is in flight may still publish the next one, so the series' record stays.
                if matches!(parent.kind, Kind::Series { .. }) {
                    finished.retain(|one| one != *parent);
                    members.push(passed.clone());
                }
                implied.push(passed);
            }
        }
    }
    implied.sort();
    // Deleting the members now lets their series end even if such records alone fill the limit.
    let changed = perform(store, Step::Record, &implied).await? + perform(store, Step::Remove, &members).await?;
    implied.retain(|one| one.kind == Kind::Spared);
    if !implied.is_empty() {
        perform(store, Step::Record, &surplus(store.spared(&implied).await?)).await?;
    }
    perform(store, Step::Forget, &finished).await?;
    Ok(if finished.is_empty() { changed } else { finished.len() as u64 })
}

/// Cancels all but the oldest spared copy of each recipient and key, as a replace does for an owner. Otherwise a recipient that
/// lags would collect one version for each maximum wait.
fn surplus(mut copies: Vec<Spared>) -> Vec<Cancellation> {
    copies.sort();
    let mut seen = BTreeSet::new();
    let later = copies.iter().filter(|one| !seen.insert((&one.topic, &one.key, &one.original_key)));
    later.map(|one| Cancellation { id: one.id, kind: Kind::Started, topic: one.topic.clone() }).collect()
}

/// The result is sorted.
fn select(found: &[(Cancellation, Fate)], applies: impl Fn(&Cancellation, Fate) -> bool) -> Vec<Cancellation> {
    let mut some = Vec::from_iter(found.iter().filter(|(one, fate)| applies(one, *fate)).map(|(one, _)| one.clone()));
    some.sort();
    some
}

async fn perform(store: &impl Cancellations, step: Step, cancellations: &[Cancellation]) -> Result<u64, StoreError> {
    if cancellations.is_empty() { Ok(0) } else { store.perform(step, cancellations).await }
}

/// Returns 0 for an ID that contains no time.
fn created_at_ms(id: MessageId) -> i64 {
    if id.0.get_version_num() == 7 { (id.0.as_u128() >> 80) as i64 } else { 0 }
}

/// On PostgreSQL and SQLite, a cancel by key looks this far ahead for the leases of messages in flight.
const LEASE_ASSUMED_MAX: Duration = Duration::from_secs(5 * 60);

/// Whether this relay has told producers that its leases are longer than they assume.
#[derive(Default)]
pub(crate) struct LongLease(AtomicBool);

impl LongLease {
    /// Awaits `record` before the first claim with a long lease.
    pub(crate) async fn announce(
        &self,
        lease: Duration,
        record: impl Future<Output = Result<u64, StoreError>>,
    ) -> Result<(), StoreError> {
        if lease > LEASE_ASSUMED_MAX && !self.0.load(Relaxed) {
            record.await?;
            self.0.store(true, Relaxed);
        }
        Ok(())
    }
}
