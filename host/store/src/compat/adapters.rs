//! Adapters between the released traits and [`DeliveryStore`], in both directions.
//!
//! Every `DeliveryStore` implements [`OutboxStore`] and [`OutboxRetries`], so that existing callers
//! keep working. [`ExternalStore`] does the reverse, so that a relay can run on another program's
//! implementation of the released traits.
//!
//! `Claimed`, `Note` and `Notes` are the released types here, and their counterparts are written
//! with `delivery::`. In the released names, a *sleeper* is a message that waits for a retry.
//!
//! The *released traits* are those of published versions of this crate, which can't change. That is
//! unrelated to the method `release` and its `released` messages.
//!
//! The released traits know only a claimed message's `Past`, which describes its earlier attempts.
//! `DeliveryStore` wraps that in `Previous`, with the `Carryover` that one attempt passes to the
//! next.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::failure::{Carryover, DelayedMessage, Past, Pick, Position, Previous};
use outboxd_core::{Checkpoint, Claim, Held, Lane, LeaseStatus, MessageId, Settlement};

use super::{Claimed, Note, Notes, OutboxRetries, OutboxStore};
use crate::delivery::{
    self, DeliveryStore, Scan, Settled, Successors, Waiting, WaitingPage, WakeCause,
};
use crate::{ClaimTerms, Due, OutboxEndpoints, OutboxError, SleeperPage, StoreError, Wake};

/// Returns a [`DeliveryStore`] for any implementation of the released trait.
pub fn adapt(store: Arc<dyn OutboxStore>) -> Arc<dyn DeliveryStore> {
    store.clone().as_delivery_store().unwrap_or_else(|| Arc::new(ExternalStore(store)))
}

#[async_trait]
impl<S: DeliveryStore + 'static> OutboxStore for S {
    fn as_delivery_store(self: Arc<Self>) -> Option<Arc<dyn DeliveryStore>> {
        Some(self)
    }

    fn retries(&self) -> Option<&dyn OutboxRetries> {
        self.can_wake().then_some(self)
    }

    async fn claim(
        &self,
        lanes: &[Lane],
        lease: Duration,
        lapses_max: u32,
    ) -> Result<Claimed, StoreError> {
        let (claimed, _pasts) =
            self.claim_with(lanes, ClaimTerms { lease, lapses_max, pick: Pick::OLDEST }).await?;
        Ok(claimed)
    }

    async fn settle(&self, settlements: &[Settlement]) -> Result<Vec<LeaseStatus>, StoreError> {
        self.settle_with(settlements, &Notes::new()).await
    }

    async fn release(&self, released: &[Settlement]) -> Result<Vec<LeaseStatus>, StoreError> {
        self.release_with(released, &Notes::new()).await
    }

    async fn due_topics(&self) -> Result<Due, StoreError> {
        Ok(DeliveryStore::due_topics(self).await?)
    }

    async fn renew(&self, held: &[Held], lease: Duration) -> Result<Vec<LeaseStatus>, StoreError> {
        Ok(DeliveryStore::renew(self, held, lease).await?)
    }

    async fn save(&self, held: Held, checkpoint: &Checkpoint) -> Result<LeaseStatus, StoreError> {
        Ok(DeliveryStore::save(self, held, checkpoint).await?)
    }

    async fn saved(&self, held: Held) -> Result<(LeaseStatus, Option<Checkpoint>), StoreError> {
        Ok(DeliveryStore::saved(self, held).await?)
    }

    async fn missing_insert(&self) -> Result<Option<String>, StoreError> {
        Ok(DeliveryStore::missing_insert(self).await?)
    }

    async fn cancelled(&self, ids: &[MessageId]) -> Result<Vec<MessageId>, StoreError> {
        Ok(DeliveryStore::cancelled(self, ids).await?)
    }

    async fn wait_for_work(&self, at_most: Duration) -> Wake {
        match DeliveryStore::wait_for_work(self, at_most).await {
            WakeCause::Publish | WakeCause::Write => Wake::Notify,
            WakeCause::Poll => Wake::Poll,
        }
    }

    fn endpoints(&self) -> Option<&dyn OutboxEndpoints> {
        DeliveryStore::endpoints(self)
    }

    fn watches(&self) -> bool {
        DeliveryStore::watches(self)
    }
}

#[async_trait]
impl<S: DeliveryStore> OutboxRetries for S {
    async fn claim_with(
        &self,
        lanes: &[Lane],
        terms: ClaimTerms,
    ) -> Result<(Claimed, Vec<Past>), StoreError> {
        let delivery::Claimed { claims, more, .. } =
            DeliveryStore::claim(self, lanes, terms).await?;
        let (claims, pasts) =
            claims.into_iter().map(|(claim, previous)| (claim, previous.past)).unzip();
        Ok((Claimed { claims, more }, pasts))
    }

    async fn settle_with(
        &self,
        settlements: &[Settlement],
        notes: &Notes,
    ) -> Result<Vec<LeaseStatus>, StoreError> {
        let successors = None;
        Ok(DeliveryStore::settle(self, settlements, &from_compat_notes(notes), successors)
            .await?
            .statuses)
    }

    async fn release_with(
        &self,
        released: &[Settlement],
        notes: &Notes,
    ) -> Result<Vec<LeaseStatus>, StoreError> {
        Ok(DeliveryStore::release(self, released, &from_compat_notes(notes)).await?)
    }

    /// Callers of the released trait take a short page to be the last one. So this keeps reading
    /// until the page is full or nothing is left.
    async fn sleepers(&self, mut page: SleeperPage<'_>) -> Result<Vec<DelayedMessage>, StoreError> {
        let mut all = Vec::new();
        loop {
            let WaitingPage { messages, next } = self.waiting(Waiting::Failed, page).await?;
            page.limit = page.limit.saturating_sub(messages.len() as u32);
            page.after = next;
            all.extend(messages);
            if page.limit == 0 || next.is_none() {
                return Ok(all);
            }
        }
    }

    async fn live_topics(&self) -> Result<Vec<(i64, String)>, StoreError> {
        Ok(DeliveryStore::live_topics(self, Scan::Full).await?)
    }

    async fn wake(&self, topic: &str, messages: &[Position]) -> Result<u64, StoreError> {
        Ok(DeliveryStore::wake(self, topic, messages, Duration::ZERO).await?)
    }
}

fn from_compat_notes(notes: &Notes) -> delivery::Notes {
    let convert = |Note { wait, events, log }| delivery::Note {
        wait,
        events,
        log,
        ..delivery::Note::default()
    };
    notes.iter().map(|(id, note)| (*id, convert(note.clone()))).collect()
}

fn to_compat_notes(notes: &delivery::Notes) -> Notes {
    let convert = |delivery::Note { wait, events, log, .. }| Note { wait, events, log };
    notes.iter().map(|(id, note)| (*id, convert(note.clone()))).collect()
}

/// A store that implements only the released traits. [`OutboxRetries`] is optional, so each method
/// that uses it has a fallback.
struct ExternalStore(Arc<dyn OutboxStore>);

#[async_trait]
impl DeliveryStore for ExternalStore {
    async fn claim(
        &self,
        lanes: &[Lane],
        terms: ClaimTerms,
    ) -> Result<delivery::Claimed, OutboxError> {
        let (Claimed { claims, more }, pasts) = match self.0.retries() {
            Some(store) => store.claim_with(lanes, terms).await?,
            None => {
                let claimed = self.0.claim(lanes, terms.lease, terms.lapses_max).await?;
                // Of a message's earlier attempts, only their number is known.
                let past =
                    |claim: &Claim| Past { is_retry: claim.attempt.0 > 1, ..Past::default() };
                let pasts = claimed.claims.iter().map(past).collect();
                (claimed, pasts)
            }
        };
        // A throttled call is normally repeated a few times without using an attempt. An external
        // store cannot count those repeats, so report them as used up.
        let carryover = Carryover { throttled: u8::MAX, ..Carryover::default() };
        // It doesn't say whether messages wait for a key either, so assume that they do.
        let previous = |past| Previous {
            past,
            carryover: carryover.clone(),
            blocks_key: true,
            ..Previous::default()
        };
        Ok(delivery::Claimed {
            claims: claims.into_iter().zip(pasts.into_iter().map(previous)).collect(),
            more,
            searched_topics: Vec::new(),
        })
    }

    async fn settle(
        &self,
        settlements: &[Settlement],
        notes: &delivery::Notes,
        _: Option<&Successors>,
    ) -> Result<Settled, OutboxError> {
        let statuses = match self.0.retries() {
            Some(store) => store.settle_with(settlements, &to_compat_notes(notes)).await,
            None => self.0.settle(settlements).await,
        };
        Ok(statuses?.into())
    }

    /// An external store never claims successors.
    async fn release_successors(&self, _: &Successors) -> Result<u64, OutboxError> {
        Ok(0)
    }

    async fn release(
        &self,
        released: &[Settlement],
        notes: &delivery::Notes,
    ) -> Result<Vec<LeaseStatus>, OutboxError> {
        match self.0.retries() {
            Some(store) => Ok(store.release_with(released, &to_compat_notes(notes)).await?),
            None => Ok(self.0.release(released).await?),
        }
    }

    async fn live_topics(&self, _: Scan) -> Result<Vec<(i64, String)>, OutboxError> {
        if let Some(store) = self.0.retries() {
            return Ok(store.live_topics().await?);
        }
        let due = self.0.due_topics().await?;
        Ok(due
            .topics
            .into_iter()
            .map(|due| (crate::row::milliseconds(due.oldest_due), due.topic))
            .collect())
    }

    async fn waiting(
        &self,
        kind: Waiting,
        page: SleeperPage<'_>,
    ) -> Result<WaitingPage, OutboxError> {
        // The released trait can list only failed messages.
        let (Some(store), Waiting::Failed) = (self.0.retries(), kind) else {
            return Ok(WaitingPage::default());
        };
        let messages = store.sleepers(page).await?;
        let is_last_page = messages.len() < page.limit as usize;
        let next = if is_last_page { None } else { messages.last().map(|last| last.position) };
        Ok(WaitingPage { messages, next })
    }

    async fn wake(
        &self,
        topic: &str,
        messages: &[Position],
        _overdue_by: Duration,
    ) -> Result<u64, OutboxError> {
        let Some(store) = self.0.retries() else { return Ok(0) };
        Ok(store.wake(topic, messages).await?)
    }

    fn can_wake(&self) -> bool {
        self.0.retries().is_some()
    }

    async fn due_topics(&self) -> Result<Due, OutboxError> {
        Ok(self.0.due_topics().await?)
    }

    async fn renew(&self, held: &[Held], lease: Duration) -> Result<Vec<LeaseStatus>, OutboxError> {
        Ok(self.0.renew(held, lease).await?)
    }

    async fn save(&self, held: Held, checkpoint: &Checkpoint) -> Result<LeaseStatus, OutboxError> {
        Ok(self.0.save(held, checkpoint).await?)
    }

    async fn saved(&self, held: Held) -> Result<(LeaseStatus, Option<Checkpoint>), OutboxError> {
        Ok(self.0.saved(held).await?)
    }

    async fn missing_insert(&self) -> Result<Option<String>, OutboxError> {
        Ok(self.0.missing_insert().await?)
    }

    async fn cancelled(&self, ids: &[MessageId]) -> Result<Vec<MessageId>, OutboxError> {
        Ok(self.0.cancelled(ids).await?)
    }

    async fn wait_for_work(&self, at_most: Duration) -> WakeCause {
        match self.0.wait_for_work(at_most).await {
            Wake::Notify => WakeCause::Write,
            Wake::Poll => WakeCause::Poll,
        }
    }

    /// The released trait can't pass this on. Its producers keep notifying, one at a time.
    fn pause_notifications(&self) {}

    fn endpoints(&self) -> Option<&dyn OutboxEndpoints> {
        self.0.endpoints()
    }

    fn watches(&self) -> bool {
        self.0.watches()
    }
}
