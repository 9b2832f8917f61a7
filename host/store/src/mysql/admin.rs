//! Implements the operator actions for MySQL and MariaDB.

use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{MessageId, State};
use uuid::Uuid;

use super::MySql;
use super::literal::{Sql, fill, list};
use super::sample::{COUNTED_MAX, sample};
use super::session::answer;
use super::turns::{FirstWaiting, Locked, hex, unhex, update_keys};
use crate::admin::PAYLOAD_SHOWN_BYTES_MAX;
use crate::admin::purge::past_refused;
use crate::key_updates::KeyUpdate;
use crate::row::{DetailRow, KeyRow, SpacedRow, StatsRow, SummaryRow, milliseconds};
use crate::text::Text;
use crate::{
    Changed, EndpointCounts, Finished, KEY_DEPTH_MAX, KeyFilter, KeyState, KeySummary, KeyWait, MessageDetail,
    MessageFilter, MessageSummary, Operation, OutboxAdmin, Schema, Selection, SnapshotHolder, SpacedTopic, StoreError,
    TopicStats, TopicWaits,
};

/// The server's error for a missing global privilege, such as PROCESS.
pub(super) const PRIVILEGE_LACKING: u16 = 1227;

#[async_trait]
impl OutboxAdmin for MySql {
    async fn list(
        &self,
        MessageFilter { state, topic, reason }: &MessageFilter,
        after: Option<MessageId>,
        limit: u32,
    ) -> Result<Vec<MessageSummary>, StoreError> {
        let (index, phases) = match state {
            Some(State::Pending | State::Processing) => ("ended", list(["live"])),
            Some(state @ (State::Held | State::Dead)) => ("ended", list([state.as_str()])),
            // Delivered messages have no reason.
            None if reason.is_some() => ("ended", list(["live", "held", "dead"])),
            Some(State::Delivered) | None => ("primary", list(["live", "held", "dead", "delivered"])),
        };
        let (state, after) = (state.map(State::as_str), after.map(|id| id.0));
        let page =
            fill!(self.sql.list, fill!(self.sql.summary), fill!(index), phases, state, topic, reason, after, limit);
        Ok(self.people.rows::<SummaryRow>(page).await?.into_iter().map(MessageSummary::from).collect())
    }

    async fn show(&self, id: MessageId) -> Result<Option<MessageDetail>, StoreError> {
        let show = fill!(self.sql.show, fill!(self.sql.summary), id.0, PAYLOAD_SHOWN_BYTES_MAX);
        Ok(self.people.rows::<DetailRow>(show).await?.pop().map(|row| row.detail(PAYLOAD_SHOWN_BYTES_MAX as u64)))
    }

    async fn stats(&self) -> Result<Vec<TopicStats>, StoreError> {
        let (sampled, step) = match self.people.rows(fill!(self.sql.span, COUNTED_MAX)).await?[..] {
            [(COUNTED_MAX, first, last)] => sample(first, last),
            _ => (fill!("false"), 1),
        };
        let rows: Vec<StatsRow> = self.people.rows(fill!(self.sql.stats, COUNTED_MAX, sampled, step)).await?;
        Ok(rows.into_iter().map(TopicStats::from).collect())
    }

    async fn waits(&self) -> Result<Vec<TopicWaits>, StoreError> {
        self.people.rows(fill!(self.sql.waits)).await.map(TopicWaits::from_rows)
    }

    async fn key_wait(&self, topic: &str, key: &str) -> Result<KeyWait, StoreError> {
        self.people.rows(fill!(self.sql.key_wait, topic, key)).await.map(KeyWait::from_rows)
    }

    async fn endpoint_counts(&self, within: Duration) -> Result<EndpointCounts, StoreError> {
        self.people.rows(fill!(self.sql.endpoint_counts, milliseconds(within))).await.map(EndpointCounts::from_rows)
    }

    async fn redrive(
        &self,
        selection: &Selection,
        limit: u32,
        first_after: Duration,
        spacing: Duration,
    ) -> Result<u64, StoreError> {
        let (ids, _) = selection.resolve(self, Operation::Redrive).await?;
        let ids = self.choose(&ids, fill!("phase = 'dead'"), "ended_at, id", limit).await?;
        self.wake_after(fill!(self.sql.redrive, ids, milliseconds(first_after), milliseconds(spacing))).await
    }

    async fn discard(&self, selection: &Selection, limit: u32) -> Result<u64, StoreError> {
        let (ids, states) = selection.resolve(self, Operation::Discard).await?;
        let states = list(states.iter().map(|state| state.as_str()));
        let applies = fill!("state in (?1) and not (state = 'dead' and reason <=> 'discarded')", states);
        let ids = self.choose(&ids, applies, "id", limit).await?;
        let discarded = self.people.transact(move |session| {
            Box::pin(async move {
                let locked: Vec<Locked> = session.rows(fill!(session.sql.lock, ids, states, fill!(""))).await?;
                session.queue(fill!(session.sql.discard, list(locked.iter().map(|one| one.id))));
                update_keys(session, &[], &locked, |one| Some(KeyUpdate::discarded(hex(one.id)))).await?;
                Ok(locked.len() as u64)
            })
        });
        discarded.await.inspect(|_| self.signal.raise())
    }

    async fn retry_now(&self, selection: &Selection, limit: u32) -> Result<u64, StoreError> {
        let (ids, _) = selection.resolve(self, Operation::RetryNow).await?;
        let ids = self.choose(&ids, fill!("state = 'pending'"), "id", limit).await?;
        self.wake_after(fill!(self.sql.retry_now, ids)).await
    }

    async fn purge(&self, finished: Finished, older_than: Duration, limit: u32) -> Result<u64, StoreError> {
        let state = if finished == Finished::Dead { "dead" } else { "delivered" };
        let purge = |limit: i64, leave: i64| {
            self.people.transact(move |session| {
                Box::pin(async move {
                    let (sql, age_ms) = (session.sql, milliseconds(older_than));
                    let ids: Vec<Uuid> = session.column(fill!(sql.finished, state, age_ms, limit, leave)).await?;
                    let ids: Vec<Uuid> =
                        session.column(fill!(sql.lock, list(ids), state, fill!("skip locked"))).await?;
                    session.change(fill!(sql.purge, list(ids))).await
                })
            })
        };
        past_refused(finished, limit, &self.left, &self.refusals, purge).await
    }

    fn replays(&self) -> Result<&dyn crate::OutboxReplay, StoreError> {
        Ok(self)
    }

    async fn pause(&self, topic: &str) -> Result<Changed, StoreError> {
        // The statement ignores errors, and would cut the topic.
        if topic.len() > 1000 {
            return Err(StoreError::Refused(format!("the topic has {} bytes; MySQL takes 1000", topic.len())));
        }
        self.people.change(fill!(self.sql.pause, topic)).await.map(Changed::from_rows)
    }

    async fn resume(&self, topic: &str) -> Result<Changed, StoreError> {
        self.wake_after(fill!(self.sql.resume, topic)).await.map(Changed::from_rows)
    }

    async fn keys(&self, filter: &KeyFilter, limit: u32) -> Result<Vec<KeySummary>, StoreError> {
        let keys = fill!(self.sql.keys, filter.topic, filter.state.map(KeyState::as_str), limit);
        let keys = self.people.run(move |session| {
            Box::pin(async move {
                let keys: Vec<KeySummary> = session.rows::<KeyRow>(keys).await?.into_iter().map(From::from).collect();
                for one in &keys {
                    let head = one.head.as_deref().and_then(unhex);
                    session.queue(fill!(session.sql.depth, one.topic, one.key, head, KEY_DEPTH_MAX));
                }
                let depths: Vec<(i64,)> = session.send().await?;
                Ok(keys
                    .into_iter()
                    .zip(depths)
                    .map(|(key, (depth,))| KeySummary { depth: depth as u64, ..key })
                    .collect())
            })
        });
        keys.await
    }

    async fn skip_key(&self, topic: &str, key: &str) -> Result<Changed, StoreError> {
        self.wake_after(fill!(self.sql.skip_key, topic, key)).await.map(Changed::from_rows)
    }

    async fn resume_key(&self, topic: &str, key: &str) -> Result<Changed, StoreError> {
        self.wake_after(fill!(self.sql.resume_key, topic, key)).await.map(Changed::from_rows)
    }

    async fn kept(&self) -> Result<Option<crate::Kept>, StoreError> {
        self.people.rows(fill!(self.sql.kept)).await.map(crate::Kept::from_rows)
    }

    async fn spaced(&self) -> Result<Vec<SpacedTopic>, StoreError> {
        Ok(self.people.rows::<SpacedRow>(fill!(self.sql.spaced)).await?.into_iter().map(SpacedTopic::from).collect())
    }

    async fn ordered_topics(&self) -> Result<Vec<String>, StoreError> {
        let topics: Vec<(Text,)> = self.people.rows(fill!(self.sql.ordered_topics)).await?;
        Ok(topics.into_iter().map(|(topic,)| topic.0).collect())
    }

    async fn unorder(&self, topic: &str, limit: u32) -> Result<u64, StoreError> {
        let topic = topic.to_owned();
        let changed = self.people.transact(move |session| {
            Box::pin(async move {
                let sql = session.sql;
                let held: Vec<Uuid> = session.column(fill!(sql.unorder, topic, limit)).await?;
                let freed = session.change(fill!(sql.let_go, list(held))).await?;
                // The keys are forgotten only when all held messages were found.
                if freed == u64::from(limit) {
                    return Ok(freed);
                }
                let keys: Vec<Vec<u8>> = session.column(fill!(sql.unorder_keys, topic, limit)).await?;
                let keys: Vec<FirstWaiting> = session.rows(fill!(sql.first_waiting, topic, list(keys))).await?;
                let over = list(keys.iter().filter(|(_, _, held)| held.is_none()).map(|(key, ..)| key));
                Ok(freed + session.change(fill!(sql.forget_keys, topic, over)).await?)
            })
        });
        changed.await
    }

    async fn complete_cancellations(&self, limit: u32) -> Result<u64, StoreError> {
        crate::cancellations::complete(self, limit).await
    }

    async fn purge_replacements(&self, older_than: Duration, limit: u32) -> Result<u64, StoreError> {
        self.purge_old_replacements(older_than, limit).await
    }

    async fn schema(&self) -> Result<Schema, StoreError> {
        Ok(Schema::of(self.people.rows(fill!(self.sql.applied)).await?.pop()))
    }

    async fn ping(&self) -> Result<(), StoreError> {
        self.people.change(fill!("do 1")).await.map(drop)
    }

    async fn oldest_snapshot(&self) -> Result<Option<SnapshotHolder>, StoreError> {
        let holder = self.people.run(|session| {
            Box::pin(async move {
                match session.rows(fill!(session.sql.oldest_snapshot)).await {
                    Err(error) if answer(&error).is_some_and(|answer| answer.number() == PRIVILEGE_LACKING) => Ok(None),
                    holders => Ok(holders?.pop()),
                }
            })
        });
        holder.await
    }
}

impl MySql {
    /// Lists the ids of the selected messages that meet a command's condition.
    async fn choose(
        &self,
        ids: &[MessageId],
        condition: Sql,
        order: &'static str,
        limit: u32,
    ) -> Result<Sql, StoreError> {
        let ids = list(ids.iter().map(|id| id.0));
        let choose = fill!(self.sql.choose, ids, condition, fill!(order), limit);
        Ok(list(self.people.rows::<(Uuid,)>(choose).await?.into_iter().map(|(id,)| id)))
    }

    /// Runs a statement that may make messages due, and answers how many rows it matched.
    async fn wake_after(&self, statement: Sql) -> Result<u64, StoreError> {
        self.people.change(statement).await.inspect(|_| self.signal.raise())
    }
}
