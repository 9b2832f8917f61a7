//! Writes the batches that met a locked row or were rejected, in smaller and smaller parts.
//!
//! A result that waits for a lock keeps its lease for as long as the lock lasts, since its message would otherwise be
//! delivered again. These leases are renewed here, between two tries, because a try locks the message's row itself.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use outboxd_core::{Held, LeaseStatus, Settlement};
use outboxd_store::StoreError;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::batch::{Batch, PARTS, Slot};
use super::locked::LockedBacklog;
use super::writer::Writer;

/// A dead letter that has waited for a lock this long is tried without its event, which may be what waits.
const EVENT_WAIT_MAX: Duration = Duration::from_secs(10);

pub struct Isolator {
    writer: Writer,
    backlog: Arc<LockedBacklog>,
    lease: Duration,
    /// Ends the renewals at shutdown.
    end: CancellationToken,
    next_renewal: Instant,
    /// The parts that may contain results which can be written. They come first.
    splitting: VecDeque<Batch>,
    /// The results that have met a lock alone, and since when.
    locked: VecDeque<(Batch, Instant)>,
}

impl Isolator {
    pub fn new(writer: Writer, backlog: Arc<LockedBacklog>, lease: Duration, end: CancellationToken) -> Isolator {
        let (splitting, locked) = Default::default();
        Isolator { writer, backlog, lease, end, next_renewal: Instant::now(), splitting, locked }
    }

    /// Runs until the channel is closed and every result is written or abandoned.
    pub async fn run(mut self, mut batches: mpsc::UnboundedReceiver<Batch>) {
        loop {
            if self.splitting.is_empty() && self.locked.is_empty() {
                let Some(batch) = batches.recv().await else { return };
                self.next_renewal = Instant::now() + self.lease / 6;
                self.add(batch);
            }
            while let Ok(batch) = batches.try_recv() {
                self.add(batch);
            }
            if Instant::now() >= self.next_renewal && !self.end.is_cancelled() {
                self.renew().await;
            }
            let next = self.splitting.pop_front().map(|part| (part, Instant::now()));
            if let Some((part, since)) = next.or_else(|| self.locked.pop_front()) {
                self.write(part, since).await;
            }
        }
    }

    /// Moves a batch from the result buffer to the backlog. Its parts go first, so that an older batch's many locked
    /// rows don't delay it.
    fn add(&mut self, mut batch: Batch) {
        for (settlement, holds) in batch.settlements.iter().zip(&mut batch.holds) {
            let bytes = holds.publishing.as_ref().map_or(0, |publishing| publishing.bytes());
            let Some(entry) = self.backlog.add(&settlement.topic, bytes) else { break };
            holds.slot = Slot::Locked { _entry: entry };
            holds.publishing.iter_mut().for_each(|publishing| publishing.room = None);
        }
        batch.parts().into_iter().rev().for_each(|part| self.splitting.push_front(part));
    }

    async fn write(&mut self, mut part: Batch, since: Instant) {
        match self.writer.try_once(&part).await {
            Ok(()) => {}
            Err(StoreError::Refused(error)) if part.settlements.len() == 1 => {
                let instead = refused(part, &error);
                if instead.is_none() {
                    self.writer.outage.note(&error);
                }
                self.splitting.extend(instead);
            }
            Err(StoreError::Refused(_)) => self.splitting.extend(part.parts()),
            // No backoff is needed: the statement has already waited for the lock.
            Err(error @ StoreError::Locked(_)) => {
                self.writer.outage.note(&error);
                if since.elapsed() >= EVENT_WAIT_MAX && self.write_without_event(&mut part, &error).await {
                    return;
                }
                let part = part.without_expired(Instant::now());
                match part.settlements.len() {
                    1 => self.locked.push_back((part, since)),
                    _ => self.splitting.extend(part.parts()),
                }
            }
            Err(error) => {
                sleep(self.writer.outage.note(&error)).await;
                part.may_be_written = true;
                let part = part.without_expired(Instant::now());
                if !part.settlements.is_empty() {
                    self.splitting.push_front(part);
                }
            }
        }
    }

    /// Returns whether the result has an event and could be written without it. Otherwise it keeps the event.
    async fn write_without_event(&mut self, result: &mut Batch, error: &StoreError) -> bool {
        if !result.notes.values().any(|note| !note.events.is_empty()) {
            return false;
        }
        let notes = result.notes.clone();
        result.notes.values_mut().for_each(|note| note.events.clear());
        let is_written = self.writer.try_once(result).await.is_ok();
        match is_written {
            true => report_dropped_event(&result.settlements[0], &error.to_string()),
            false => result.notes = notes,
        }
        is_written
    }

    /// Renews all leases. If the lock is on some of the messages' own rows, nobody can claim those, and it tries the
    /// others in parts.
    async fn renew(&mut self) {
        let parts = self.splitting.iter().chain(self.locked.iter().map(|(part, _)| part));
        let mut leases: Vec<Held> = parts.flat_map(Batch::leases).collect();
        // A statement takes each message once.
        let mut seen = HashSet::new();
        leases.retain(|held| seen.insert(held.id));
        let (requested_at, mut renewed) = (Instant::now(), HashSet::new());
        let mut groups = VecDeque::from([&leases[..]]);
        while let Some(group) = groups.pop_front() {
            match self.writer.store.renew(group, self.lease).await {
                Ok(statuses) => {
                    let held = group.iter().zip(statuses).filter(|(_, status)| *status == LeaseStatus::Held);
                    renewed.extend(held.map(|(held, _)| *held));
                }
                Err(StoreError::Locked(_)) if group.len() == leases.len() && group.len() > 1 => {
                    groups.extend(group.chunks(group.len().div_ceil(PARTS)));
                }
                Err(_) => {}
            }
        }
        for part in self.splitting.iter_mut().chain(self.locked.iter_mut().map(|(part, _)| part)) {
            let leases: Vec<Held> = part.leases().collect();
            for (_, holds) in leases.iter().zip(&mut part.holds).filter(|(held, _)| renewed.contains(held)) {
                // The lease, and as long again for grace.
                holds.give_up_at = requested_at + 2 * self.lease;
            }
        }
        self.next_renewal = Instant::now() + self.lease / 6;
    }
}

/// Handles a single result that the database rejected, and returns what to write instead. Rejected follow-ups make it a
/// failed attempt, and a rejected event or record is dropped. Otherwise the result is dropped, since a
/// retry would be rejected too.
fn refused(mut result: Batch, error: &str) -> Option<Batch> {
    let (settlement, holds) = (result.settlements.first_mut()?, result.holds.first_mut()?);
    let id = settlement.id;
    if let Some(publishing) = holds.publishing.take() {
        result.notes.entry(id).or_default().events = publishing.refused(settlement, error);
        return Some(result);
    }
    if result.notes.get_mut(&id).is_some_and(|note| !std::mem::take(&mut note.events).is_empty()) {
        report_dropped_event(settlement, error);
        return Some(result);
    }
    if result.notes.remove(&id).is_some_and(|note| !note.transcript.is_empty()) {
        warn!(message.id = %id, "the database rejected the result of message {id}, so its record is left out: {error}");
        return Some(result);
    }
    metrics::counter!("outboxd_settles_unknown_total").increment(1);
    warn!(message.id = %id, "the database rejected the result of message {id}, so its lease will expire: {error}");
    None
}

fn report_dropped_event(Settlement { id, .. }: &Settlement, error: &str) {
    metrics::counter!("outboxd_dead_letter_events_dropped_total").increment(1);
    warn!(message.id = %id, "message {id} is dead, but its dead-letter event cannot be published: {error}");
}
