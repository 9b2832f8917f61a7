//! Reads what the IDs of copies and ticks are derived from.
//!
//! A copy or a tick that a failover repeats must get the same ID again, so that its target can
//! recognize the duplicate. So such *stable* IDs are hashes, instead of being random.
//!
//! The seed for ticks is stored as a *marker*: a row of the control table whose key is a fixed
//! prefix, followed by any data.

use std::collections::{BTreeSet, HashMap};

use outboxd_core::{CopyTopic, Lineage, MessageId};
use serde_json::json;
use uuid::Uuid;

use super::deploys::read_markers;
use super::{Database, Reader, query};
use crate::effects::Effects;
use crate::row::parse_headers;
use crate::stable_ids::{CopySource, id_of_tick};
use crate::text::Text;
use crate::{OutboxAdmin, OutboxError, Tick};

/// The prefix of the marker that stores the outbox's seed: a random string, in JSON, that the IDs
/// of ticks are derived from.
const TICK_SEED: &str = "the IDs of ticks are derived from: ";

/// Derives a tick's ID. `outbox` is the outbox's name.
pub(super) async fn tick_id(
    database: &impl Database,
    outbox: &str,
    tick: &Tick,
) -> Result<MessageId, OutboxError> {
    let seed = tick_seed(database).await?;
    // A restored outbox must derive the same IDs, but a clone must not. A clone has the same seed,
    // so the outbox's name, table and environment are hashed too.
    let quoted_table = database.sql().publish_tick.name("{table}");
    let table = quoted_table.replace(['"', '`'], "");
    let environment =
        OutboxAdmin::environments(database).await?.into_iter().min().unwrap_or_default();
    Ok(id_of_tick(&[&seed, outbox, &table, &environment], &tick.schedule, tick.at_ms))
}

/// Returns the outbox's seed, and stores one if there is none.
///
/// A migration doesn't create the seed, because its database may be a template for others. If
/// relays race, they store several seeds, and from then on all use the smallest.
pub(super) async fn tick_seed(database: &impl Database) -> Result<String, OutboxError> {
    if let Some(seed) = read_markers::<String>(database, TICK_SEED).await?.into_iter().min() {
        return Ok(seed);
    }
    let seed = Uuid::now_v7().to_string();
    match database
        .execute(query!(database.sql().add_marker, format!("{TICK_SEED}{}", json!(seed))))
        .await
    {
        // A role that may not write the control table still publishes ticks, with random IDs.
        Err(error) if !error.is_missing_privilege() => Err(error),
        _ => Ok(seed),
    }
}

/// The messages that subscribers' copies are made from, by their rows' IDs.
pub(super) struct CopySources(HashMap<MessageId, CopySource>);

impl CopySources {
    /// Reads the sources of `copies`, each of which is an original's ID and the topic of its copy.
    /// Copies for endpoints are skipped, because an endpoint sees the original's ID.
    pub(super) async fn read(
        database: &impl Database,
        reader: Reader,
        copies: Vec<(MessageId, &str)>,
    ) -> Result<Self, OutboxError> {
        let for_subscribers =
            copies.into_iter().filter(|(_, topic)| !CopyTopic::is_for_endpoints(topic));
        let ids = Vec::from_iter(BTreeSet::from_iter(for_subscribers.map(|(id, _)| id)));
        if ids.is_empty() {
            return Ok(CopySources(HashMap::new()));
        }
        let rows =
            database.rows_for(reader, query!(database.sql().stable_id_sources, &ids[..])).await?;
        let source =
            |(id, created_at_ms, topic, stored_headers): (Text, Option<i64>, Text, Text)| {
                let id = MessageId(id.0.parse().ok()?);
                Some((
                    id,
                    CopySource::new(
                        id,
                        created_at_ms.unwrap_or(0),
                        &topic.0,
                        &parse_headers(&stored_headers.0),
                    ),
                ))
            };
        Ok(CopySources(rows.into_iter().filter_map(source).collect()))
    }

    /// Returns the header that holds a copy's stable ID, if it gets one.
    pub(super) fn header(&self, original: MessageId, topic: &str) -> Option<(String, String)> {
        if CopyTopic::is_for_endpoints(topic) {
            return None;
        }
        let source = self.0.get(&original)?;
        Some(Lineage::header_of_stable_id(source.id_of_copy(topic)))
    }
}

impl Effects {
    /// Adds the header with its stable ID to each copy that gets one.
    pub(crate) async fn with_stable_ids(
        mut self,
        database: &impl Database,
    ) -> Result<Effects, OutboxError> {
        let copies =
            self.copies.iter().map(|(original, copy)| (original.id, copy.topic.as_str())).collect();
        let sources = CopySources::read(database, Reader::Settle, copies).await?;
        for (original, copy) in &mut self.copies {
            copy.headers.extend(sources.header(original.id, &copy.topic));
        }
        Ok(self)
    }
}
