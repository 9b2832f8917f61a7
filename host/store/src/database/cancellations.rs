//! Implements [`Cancellations`].

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use outboxd_core::{Ancestors, Lineage, MessageId};
use serde_json::json;

use super::{Database, Reader, query};
use crate::StoreError;
use crate::cancellations::{Cancellation, Cancellations, Descendant, Fate, Kind, Spared, Step};
use crate::row::headers;
use crate::text::Text;

/// Topic, key, whether the message is undelivered, when it was delivered, and whether a plugin did that.
type CancellationRow = (Text, Text, bool, Option<i64>, bool);

#[async_trait]
impl<D: Database> Cancellations for D {
    async fn cancellations(&self, limit: u32) -> Result<Vec<(Cancellation, Fate)>, StoreError> {
        let rows = self.rows_for(Reader::Maintenance, query!(self.sql().list_cancellations, limit)).await?;
        let parse = |(topic, key, is_undelivered, delivered_at_ms, was_handled): CancellationRow| {
            let fate = match delivered_at_ms {
                _ if is_undelivered => Fate::Undelivered,
                Some(_) if was_handled => Fate::Handled,
                Some(at_ms) => Fate::Copied { at_ms },
                None => Fate::Gone,
            };
            Some((Cancellation::parse(topic.0, &key.0)?, fate))
        };
        Ok(rows.into_iter().filter_map(parse).collect())
    }

    async fn descendants(
        &self,
        of: &[Cancellation],
        dead_since_ms: Option<i64>,
    ) -> Result<Vec<Descendant>, StoreError> {
        let ids = Vec::from_iter(of.iter().map(|one| one.id.to_string()));
        let series_key =
            |one: &Cancellation| if let Kind::Series { key } = &one.kind { Some(key.clone()) } else { None };
        let keys = Vec::from_iter(BTreeSet::from_iter(of.iter().filter_map(series_key)));
        let search = query!(self.sql().cancelled_descendants, topics(of), ids, keys, dead_since_ms.map(|ms| ms.max(0)));
        let parse = |(topic, id, is_dead, stored): (Text, Text, bool, Text)| {
            let stored = headers(&stored.0);
            let ancestors = Ancestors::decode(&topic.0, None, |name| header(&stored, name));
            Some(Descendant { id: MessageId(id.0.parse().ok()?), is_dead, ancestors, topic: topic.0 })
        };
        Ok(self.rows_for(Reader::Maintenance, search).await?.into_iter().filter_map(parse).collect())
    }

    async fn spared(&self, like: &[Cancellation]) -> Result<Vec<Spared>, StoreError> {
        let parse = |(topic, id, key, stored): (Text, Text, Option<Text>, Text)| {
            let (key, stored) = (key.map(|key| key.0), headers(&stored.0));
            let original = Lineage::decode(&topic.0, key.as_deref(), |name| header(&stored, name)).original()?;
            let original_key = original.key.map(str::to_owned);
            Some(Spared { id: MessageId(id.0.parse().ok()?), topic: topic.0, key, original_key })
        };
        let rows = self.rows_for(Reader::Maintenance, query!(self.sql().replaced_past_max_wait, topics(like))).await?;
        Ok(rows.into_iter().filter_map(parse).collect())
    }

    async fn perform(&self, step: Step, cancellations: &[Cancellation]) -> Result<u64, StoreError> {
        let (sql, ids) = (self.sql(), Vec::from_iter(cancellations.iter().map(|one| one.id)));
        match step {
            Step::Remove => self.remove_cancelled(&ids).await,
            Step::FreeKeys => {
                let freed = self.execute(query!(sql.free_cancelled_keys, topics(cancellations), &ids[..])).await?;
                Ok(if freed > 0 { self.waking(freed) } else { 0 })
            }
            Step::Expire => self.change_messages(query!(sql.expire_cancelled, &ids[..])).await,
            Step::Record | Step::Forget => {
                let (mut keys, mut changed) = (BTreeMap::<&str, Vec<String>>::new(), 0);
                cancellations.iter().for_each(|one| keys.entry(&one.topic).or_default().push(one.key()));
                for (topic, keys) in keys {
                    changed += match step {
                        Step::Record => {
                            self.execute(query!(sql.record_cancellations, topic, json!(keys).to_string())).await?
                        }
                        // Most of the messages were deleted by their producers, and count as dead rows too.
                        _ => self.change_messages(query!(sql.delete_cancellations, topic, keys)).await?,
                    };
                }
                Ok(changed)
            }
        }
    }
}

/// Implements [`crate::delivery::DeliveryStore::cancelled`].
pub(crate) async fn cancelled(database: &impl Database, ids: &[MessageId]) -> Result<Vec<MessageId>, StoreError> {
    let rows: Vec<(Text,)> = database.rows_for(Reader::Attempt, query!(database.sql().cancelled_ids, ids)).await?;
    Ok(rows.into_iter().filter_map(|(id,)| id.0.parse().ok().map(MessageId)).collect())
}

fn topics(cancellations: &[Cancellation]) -> Vec<String> {
    Vec::from_iter(BTreeSet::from_iter(cancellations.iter().map(|one| one.topic.clone())))
}

fn header<'a>(headers: &'a [(String, String)], name: &str) -> Option<&'a str> {
    headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
}
