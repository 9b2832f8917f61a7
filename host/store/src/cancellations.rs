//! Completes the cancellations that producers record when they cancel or replace a message.
//!
//! A producer deletes a waiting message itself, but it cannot do the rest of the work. It may not
//! write the keys table, and it must not lock a message in flight, because a whole batch of settles
//! would wait for that lock. So it inserts a *record* into the control table, which every relay's
//! role can already read and write. The record is a row with the message's topic, and with a key in
//! one of the formats that [`Kind`] lists.
//!
//! A relay later calls [`complete`], which deletes the message, frees its key, and cancels its
//! copies. Each step is idempotent and the record is deleted last, so any number of relays can do
//! this at once, without a transaction.
//!
//! - To *free a key* is to take the key's slot from the cancelled message, so that the next message
//!   with that key can be claimed.
//! - A *series* is a chain of follow-ups with the same topic and key, such as a reminder that
//!   schedules the next one. A cancel by that key ends the series.
//! - A *maximum wait* limits how long replacing can postpone a delivery. A message that has reached
//!   it still gets one attempt if it is replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{Ancestors, MessageId};

use crate::OutboxError;

/// The search for a message's dead copies starts this long before it was fanned out, because the
/// database's clock may have been set back in between.
const CLOCK_SKEW_MS: i64 = 60_000;

/// The length of a message ID as text. [`IS_CANCELLATION`] has the same number.
const ID_BYTES: usize = 36;

/// The SQL condition that row `c` of the control table is a cancellation record.
pub(crate) const IS_CANCELLATION: &str = "(length(c.key) = 36 or c.key like '% deleted' or c.key like '% spared' \
    or c.key like '% copied' or c.key like '% series')";

/// A cancellation record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cancellation {
    pub id: MessageId,
    pub kind: Kind,
    pub topic: String,
}

/// What the record means. Each comment starts with the format of the row's key, where `ID` is the
/// ID of the cancelled message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// `ID`: the message was in flight or already delivered. Claims skip it and its copies
    /// (`not_cancelled.sql`).
    Started,
    /// `ID deleted`: the producer has deleted the message, but its key may still have to be freed.
    /// A new message with the same ID is not affected.
    Deleted,
    /// `ID spared`: the message was replaced after it had reached its maximum wait, so it still
    /// gets one attempt. So does each of its copies, unless an older copy of this kind is still
    /// waiting for the same recipient.
    PastMaxWait,
    /// `ID copied`: the producer has cancelled the message's copies, so a replay must not make new
    /// ones.
    CopiesCancelled,
    /// `ID KEY series`: the message started a series of follow-ups with this key, and one of them
    /// was in flight. Claims skip the later messages of the series.
    Series { key: String },
}

impl Cancellation {
    /// The key of its row in the control table.
    pub fn key(&self) -> String {
        let id = self.id;
        match &self.kind {
            Kind::Started => id.to_string(),
            Kind::Deleted => format!("{id} deleted"),
            Kind::PastMaxWait => format!("{id} spared"),
            Kind::CopiesCancelled => format!("{id} copied"),
            Kind::Series { key } => format!("{id} {key} series"),
        }
    }

    /// Returns `None` for a row that somebody else put into the control table.
    pub fn parse(topic: String, key: &str) -> Option<Cancellation> {
        let (id, suffix) = key.split_at_checked(ID_BYTES)?;
        let kind = match suffix {
            "" => Kind::Started,
            " deleted" => Kind::Deleted,
            " spared" => Kind::PastMaxWait,
            " copied" => Kind::CopiesCancelled,
            _ => Kind::Series { key: suffix.strip_prefix(' ')?.strip_suffix(" series")?.into() },
        };
        let parsed = Cancellation { id: MessageId(id.parse().ok()?), kind, topic };
        // Reject other spellings of the ID, such as upper case, which outboxd never writes.
        (parsed.key() == key).then_some(parsed)
    }

    fn is_series(&self) -> bool {
        matches!(self.kind, Kind::Series { .. })
    }

    /// Returns the cancellation that this one implies for a copy or a follow-up, if any.
    fn implied_for(&self, descendant: &Descendant) -> Option<Cancellation> {
        let Ancestors { original, via, series } = descendant.ancestors;
        // In a copy for an endpoint, `via` is the subscriber's copy that it was made from.
        let is_copy = original == Some(self.id) || via == Some(self.id);
        // `series` is the ID of the series' first message. A copy of that first message has the ID
        // in `original` instead.
        let is_in_series = series.or(original) == Some(self.id);
        let kind = match self.kind {
            Kind::Started | Kind::PastMaxWait if is_copy => self.kind.clone(),
            Kind::Series { .. } if is_in_series && !descendant.is_dead => Kind::Started,
            _ => return None,
        };
        Some(Cancellation { id: descendant.id, kind, topic: descendant.topic.clone() })
    }
}

/// What has happened to a cancelled message that is no longer in flight.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// It is waiting or dead.
    Undelivered,
    /// A plugin delivered it, so it has no copies.
    DeliveredByPlugin,
    /// It was delivered by fan-out, so its copies have to be cancelled too.
    FannedOut { at_ms: i64 },
    /// Its row no longer exists.
    Gone,
}

/// A copy or a follow-up, which the cancellation of one of its ancestors may affect.
pub struct Descendant {
    pub topic: String,
    pub id: MessageId,
    pub is_dead: bool,
    pub ancestors: Ancestors,
}

/// A copy with a [`Kind::PastMaxWait`] record that is still waiting for its one attempt.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct PastMaxWait {
    pub id: MessageId,
    pub topic: String,
    pub key: Option<String>,
    /// The key of the copy's original. It differs from `key` only in a copy for an endpoint.
    pub original_key: Option<String>,
}

/// A write that [`complete`] applies to a list of cancellations.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Deletes the messages, unless they are locked.
    DeleteMessages,
    /// Frees each key that has one of the messages at the head of its queue. If a key has several
    /// slots and a message holds another one, that is freed when the slots are next assigned.
    FreeKeys,
    /// Marks the delivered messages as expired. A replay then skips them unless it is given their
    /// IDs.
    Expire,
    WriteRecords,
    DeleteRecords,
}

/// The operations that [`complete`] needs from a database.
#[async_trait]
pub trait CancellationOperations: Sync {
    /// Lists the records that can be completed now. That excludes those whose message is in flight,
    /// and those of [`Kind::PastMaxWait`] whose message is still waiting for its attempt.
    async fn cancellations(&self, limit: u32) -> Result<Vec<(Cancellation, Fate)>, OutboxError>;

    /// Finds the unfinished copies and series members of these messages, and the copies that were
    /// dead-lettered since `dead_since_ms`. It may return unrelated messages too. It reads one
    /// snapshot, so it cannot miss a message that changes its state meanwhile.
    async fn descendants(
        &self,
        parents: &[Cancellation],
        dead_since_ms: Option<i64>,
    ) -> Result<Vec<Descendant>, OutboxError>;

    /// Lists the [`PastMaxWait`] copies in the topics of these cancellations.
    async fn replaced_past_max_wait(
        &self,
        cancellations: &[Cancellation],
    ) -> Result<Vec<PastMaxWait>, OutboxError>;

    /// Returns how many rows it changed.
    async fn perform(&self, step: Step, cancellations: &[Cancellation])
    -> Result<u64, OutboxError>;
}

/// Completes at most `limit` cancellations, and returns how many. If it completes none, it returns
/// the number of records that it wrote and of series members that it deleted, so that 0 always
/// means that it made no progress.
pub async fn complete(store: &impl CancellationOperations, limit: u32) -> Result<u64, OutboxError> {
    // 1. Delete the cancelled messages that still exist, and then read their new state.
    let needs_deletion = |record: &Cancellation, fate| {
        fate == Fate::Undelivered && matches!(record.kind, Kind::Started | Kind::PastMaxWait)
    };
    let mut records = store.cancellations(limit).await?;
    let to_delete = select(&records, needs_deletion);
    if perform(store, Step::DeleteMessages, &to_delete).await? > 0 {
        records = store.cancellations(limit).await?;
    }
    // A message that is still there, for example because it was locked, is left to a later call.
    // The others are deleted or delivered, so they can no longer get a slot or a new copy.
    records.retain(|(record, fate)| !needs_deletion(record, *fate));
    let mut completed = select(&records, |_, _| true);

    // 2. Free their keys, and keep replays from sending the delivered ones again.
    perform(store, Step::FreeKeys, &completed).await?;
    let is_delivered = |fate| matches!(fate, Fate::DeliveredByPlugin | Fate::FannedOut { .. });
    let to_expire = select(&records, |record, fate| is_delivered(fate) && !record.is_series());
    perform(store, Step::Expire, &to_expire).await?;

    // 3. Find their copies and series members, which are cancelled too. A copy can't have died
    // before it was made, so the earliest fan-out limits the search among the dead letters.
    let fanned_out_at = |record: &Cancellation, fate| earliest_fan_out_ms(record, fate, &to_delete);
    let parents = select(&records, |record, fate| {
        fanned_out_at(record, fate).is_some() || record.is_series()
    });
    let first_fan_out_ms =
        records.iter().filter_map(|(record, fate)| fanned_out_at(record, *fate)).min();
    let dead_since_ms = first_fan_out_ms.map(|ms| ms - CLOCK_SKEW_MS);
    let descendants = if parents.is_empty() {
        Vec::new()
    } else {
        store.descendants(&parents, dead_since_ms).await?
    };
    let mut implied = Vec::new();
    let mut series_members = Vec::new();
    for (parent, cancellation) in implied_cancellations(&parents, &descendants) {
        // A message of the series that is in flight may still publish the next one, so the
        // series' record has to stay.
        if parent.is_series() {
            completed.retain(|record| record != parent);
            series_members.push(cancellation.clone());
        }
        implied.push(cancellation);
    }

    // 4. Write records for them, which a later call completes.
    implied.sort();
    let records_written = perform(store, Step::WriteRecords, &implied).await?;
    // Delete the series members right away. Otherwise, if series records alone filled `limit`, the
    // members' own records might never be read, and no series would end.
    let members_deleted = perform(store, Step::DeleteMessages, &series_members).await?;

    // 5. Of a recipient's copies that are past their maximum wait, only the oldest gets its
    //    attempt.
    implied.retain(|record| record.kind == Kind::PastMaxWait);
    if !implied.is_empty() {
        let waiting_copies = store.replaced_past_max_wait(&implied).await?;
        perform(store, Step::WriteRecords, &cancel_all_but_oldest(waiting_copies)).await?;
    }

    // 6. Forget the cancellations that are complete.
    perform(store, Step::DeleteRecords, &completed).await?;
    Ok(if completed.is_empty() {
        records_written + members_deleted
    } else {
        completed.len() as u64
    })
}

/// Returns the earliest time at which the record's message can have been fanned out, or `None` if
/// it has no copies to cancel. `just_deleted` must be sorted.
fn earliest_fan_out_ms(
    record: &Cancellation,
    fate: Fate,
    just_deleted: &[Cancellation],
) -> Option<i64> {
    if !matches!(record.kind, Kind::Started | Kind::PastMaxWait) {
        return None;
    }
    match fate {
        Fate::FannedOut { at_ms } => Some(at_ms),
        // A message that this call has deleted was undelivered. Any other missing message may have
        // been fanned out at any time since it was created.
        Fate::Gone if just_deleted.binary_search(record).is_err() => Some(created_at_ms(record.id)),
        _ => None,
    }
}

/// Returns pairs of a parent and a cancellation that it implies for one of `descendants`.
fn implied_cancellations<'a>(
    parents: &'a [Cancellation],
    descendants: &[Descendant],
) -> Vec<(&'a Cancellation, Cancellation)> {
    let mut parents_by_id: BTreeMap<MessageId, Vec<&'a Cancellation>> = BTreeMap::new();
    for parent in parents {
        parents_by_id.entry(parent.id).or_default().push(parent);
    }
    let mut implied = Vec::new();
    for descendant in descendants {
        let Ancestors { original, via, series } = descendant.ancestors;
        let ancestor_ids = [original, via, series].into_iter().flatten();
        for &parent in ancestor_ids.filter_map(|id| parents_by_id.get(&id)).flatten() {
            if let Some(cancellation) = parent.implied_for(descendant) {
                implied.push((parent, cancellation));
            }
        }
    }
    implied
}

/// Returns cancellations for all but the oldest copy of each recipient and key. A replace does the
/// same for a topic's owner. Otherwise a slow recipient would accumulate one version of the message
/// for each maximum wait that passes.
fn cancel_all_but_oldest(mut copies: Vec<PastMaxWait>) -> Vec<Cancellation> {
    // This sorts by ID, which puts the oldest first.
    copies.sort();
    let mut seen = BTreeSet::new();
    let later =
        copies.iter().filter(|copy| !seen.insert((&copy.topic, &copy.key, &copy.original_key)));
    later
        .map(|copy| Cancellation { id: copy.id, kind: Kind::Started, topic: copy.topic.clone() })
        .collect()
}

/// Returns the cancellations that meet a condition, sorted.
fn select(
    records: &[(Cancellation, Fate)],
    applies: impl Fn(&Cancellation, Fate) -> bool,
) -> Vec<Cancellation> {
    let mut selected = Vec::from_iter(
        records
            .iter()
            .filter(|(record, fate)| applies(record, *fate))
            .map(|(record, _)| record.clone()),
    );
    selected.sort();
    selected
}

/// Performs a step, without a statement if the list is empty.
async fn perform(
    store: &impl CancellationOperations,
    step: Step,
    cancellations: &[Cancellation],
) -> Result<u64, OutboxError> {
    if cancellations.is_empty() { Ok(0) } else { store.perform(step, cancellations).await }
}

/// Returns the creation time, which is the first 48 bits of a version 7 UUID, or 0 for any other
/// ID.
fn created_at_ms(id: MessageId) -> i64 {
    if id.0.get_version_num() == 7 { (id.0.as_u128() >> 80) as i64 } else { 0 }
}

/// The longest lease that producers expect by default. On PostgreSQL and SQLite, a cancel by key
/// only looks for messages in flight whose lease ends within this time.
const LEASE_ASSUMED_MAX: Duration = Duration::from_secs(5 * 60);

/// Whether this relay has recorded in the database that its leases are longer than
/// [`LEASE_ASSUMED_MAX`].
#[derive(Default)]
pub(crate) struct LongLease(AtomicBool);

impl LongLease {
    /// Before the first claim with a long lease, awaits `write`, which tells producers to look
    /// further.
    pub(crate) async fn announce(
        &self,
        lease: Duration,
        write: impl Future<Output = Result<u64, OutboxError>>,
    ) -> Result<(), OutboxError> {
        if lease > LEASE_ASSUMED_MAX && !self.0.load(Relaxed) {
            write.await?;
            self.0.store(true, Relaxed);
        }
        Ok(())
    }
}
