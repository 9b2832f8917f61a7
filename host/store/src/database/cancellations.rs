//! Implements [`CancellationOperations`] for all databases.
//!
//! A producer that cancels or replaces a message leaves a *record* (a [`Cancellation`]) in the
//! control table. A relay later deletes the message, frees its key, and cancels its copies. This
//! file runs the statements for those steps, and `../cancellations.rs` decides their order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{Ancestors, Lineage, MessageId, Order, REPLACE_KEY_HEADER};
use serde_json::json;

use super::{Database, Reader, query};
use crate::OutboxError;
use crate::cancellations::{
    Cancellation, CancellationOperations, Descendant, Fate, Kind, PastMaxWait, Step,
};
use crate::delivery::Claimed;
use crate::row::parse_headers;
use crate::text::Text;

/// A row of `list_cancellations.sql`: the record's topic and key, whether the message is
/// undelivered, when it was delivered, and whether a plugin delivered it.
type CancellationRow = (Text, Text, bool, Option<i64>, bool);

#[async_trait]
impl<D: Database> CancellationOperations for D {
    async fn cancellations(&self, limit: u32) -> Result<Vec<(Cancellation, Fate)>, OutboxError> {
        let rows = self
            .rows_for(Reader::Maintenance, query!(self.sql().list_cancellations, limit))
            .await?;
        let parse =
            |(topic, key, is_undelivered, delivered_at_ms, is_by_plugin): CancellationRow| {
                let fate = match delivered_at_ms {
                    _ if is_undelivered => Fate::Undelivered,
                    Some(_) if is_by_plugin => Fate::DeliveredByPlugin,
                    Some(at_ms) => Fate::FannedOut { at_ms },
                    None => Fate::Gone,
                };
                Some((Cancellation::parse(topic.0, &key.0)?, fate))
            };
        Ok(rows.into_iter().filter_map(parse).collect())
    }

    /// Finds the copies of the cancelled `parents`, and the later messages of any cancelled
    /// *series*, which is a chain of follow-ups with one key. Dead letters are included only if
    /// they are copies that were dead-lettered since `dead_since_ms`.
    async fn descendants(
        &self,
        parents: &[Cancellation],
        dead_since_ms: Option<i64>,
    ) -> Result<Vec<Descendant>, OutboxError> {
        let ids = Vec::from_iter(parents.iter().map(|record| record.id.to_string()));
        let series_key = |record: &Cancellation| {
            if let Kind::Series { key } = &record.kind { Some(key.clone()) } else { None }
        };
        let series_keys =
            Vec::from_iter(BTreeSet::from_iter(parents.iter().filter_map(series_key)));
        let dead_since_ms = dead_since_ms.map(|ms| ms.max(0));
        let search = query!(
            self.sql().cancelled_descendants,
            topics(parents),
            ids,
            series_keys,
            dead_since_ms
        );
        let parse = |(topic, id, is_dead, stored_headers): (Text, Text, bool, Text)| {
            let stored_headers = parse_headers(&stored_headers.0);
            let ancestors = Ancestors::decode(&topic.0, None, |name| header(&stored_headers, name));
            Some(Descendant {
                id: MessageId(id.0.parse().ok()?),
                is_dead,
                ancestors,
                topic: topic.0,
            })
        };
        Ok(self
            .rows_for(Reader::Maintenance, search)
            .await?
            .into_iter()
            .filter_map(parse)
            .collect())
    }

    /// Lists the waiting copies that were replaced only after they had reached their maximum wait.
    /// They still get one attempt.
    async fn replaced_past_max_wait(
        &self,
        cancellations: &[Cancellation],
    ) -> Result<Vec<PastMaxWait>, OutboxError> {
        let parse = |(topic, id, key, stored_headers): (Text, Text, Option<Text>, Text)| {
            let key = key.map(|key| key.0);
            let stored_headers = parse_headers(&stored_headers.0);
            let original =
                Lineage::decode(&topic.0, key.as_deref(), |name| header(&stored_headers, name))
                    .original()?;
            let original_key = original.key.map(str::to_owned);
            Some(PastMaxWait {
                id: MessageId(id.0.parse().ok()?),
                topic: topic.0,
                key,
                original_key,
            })
        };
        let rows = self
            .rows_for(
                Reader::Maintenance,
                query!(self.sql().replaced_past_max_wait, topics(cancellations)),
            )
            .await?;
        Ok(rows.into_iter().filter_map(parse).collect())
    }

    async fn perform(
        &self,
        step: Step,
        cancellations: &[Cancellation],
    ) -> Result<u64, OutboxError> {
        let sql = self.sql();
        let ids = Vec::from_iter(cancellations.iter().map(|record| record.id));
        match step {
            Step::DeleteMessages => self.delete_cancelled(&ids).await,
            Step::FreeKeys => {
                let freed = self
                    .execute(query!(sql.free_cancelled_keys, topics(cancellations), &ids[..]))
                    .await?;
                if freed > 0 {
                    self.wake_relay();
                }
                Ok(freed)
            }
            // Marks the delivered messages as expired, so that a replay skips them.
            Step::Expire => self.change_messages(query!(sql.expire_cancelled, &ids[..])).await,
            Step::WriteRecords => {
                let mut written = 0;
                for (topic, keys) in record_keys_by_topic(cancellations) {
                    written += self
                        .execute(query!(sql.record_cancellations, topic, json!(keys).to_string()))
                        .await?;
                }
                Ok(written)
            }
            Step::DeleteRecords => {
                let mut deleted = 0;
                for (topic, keys) in record_keys_by_topic(cancellations) {
                    // Unlike `execute`, `change_messages` adds the deleted rows to the count that
                    // leads to a vacuum. Most records stand for a message that a producer has
                    // deleted, which would otherwise not be counted.
                    deleted +=
                        self.change_messages(query!(sql.delete_cancellations, topic, keys)).await?;
                }
                Ok(deleted)
            }
        }
    }
}

/// Returns the cancelled messages among `ids`, for [`crate::delivery::DeliveryStore::cancelled`].
pub(crate) async fn cancelled(
    database: &impl Database,
    ids: &[MessageId],
) -> Result<Vec<MessageId>, OutboxError> {
    let rows: Vec<(Text,)> =
        database.rows_for(Reader::Attempt, query!(database.sql().cancelled_ids, ids)).await?;
    Ok(rows.into_iter().filter_map(|(id,)| id.0.parse().ok().map(MessageId)).collect())
}

/// Marks the replacements among new claims that would overtake an earlier version in flight. Other
/// claims cost no statement. If it fails, the replacements wait too, since they are already leased.
pub(crate) async fn hold_replacements(
    database: &impl Database,
    mut claimed: Claimed,
    lease: Duration,
) -> Claimed {
    let mut replacements = Vec::from_iter(claimed.claims.iter_mut().filter(|(claim, _)| {
        !matches!(claim.order, Order::ByKey { .. })
            && claim.message.header(REPLACE_KEY_HEADER).is_some()
    }));
    let topics =
        BTreeSet::from_iter(replacements.iter().map(|(claim, _)| claim.message.topic.to_string()));
    if !topics.is_empty() {
        // Another relay may have a longer lease.
        let horizon = (2 * lease).max(Duration::from_secs(300));
        let later = query!(database.sql().later_versions, Vec::from_iter(topics), horizon);
        let later: Result<Vec<(Text,)>, _> = database.rows_for(Reader::Attempt, later).await;
        let later = later.ok().map(|ids| {
            BTreeSet::from_iter(ids.iter().filter_map(|(id,)| id.0.parse().ok().map(MessageId)))
        });
        for (claim, previous) in &mut replacements {
            previous.awaits_predecessor =
                later.as_ref().is_none_or(|ids| ids.contains(&claim.message.id));
        }
    }
    claimed
}

/// Returns the keys of these records in the control table. They are not the keys of messages.
fn record_keys_by_topic(cancellations: &[Cancellation]) -> BTreeMap<&str, Vec<String>> {
    let mut keys = BTreeMap::<&str, Vec<String>>::new();
    for record in cancellations {
        keys.entry(&record.topic).or_default().push(record.key());
    }
    keys
}

/// Returns the distinct topics of these records.
fn topics(cancellations: &[Cancellation]) -> Vec<String> {
    Vec::from_iter(BTreeSet::from_iter(cancellations.iter().map(|record| record.topic.clone())))
}

fn header<'a>(headers: &'a [(String, String)], name: &str) -> Option<&'a str> {
    headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
}
