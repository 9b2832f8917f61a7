//! Writes a batch of results that met a locked row or was rejected. It splits the batch into
//! smaller and smaller parts, until only the result that causes the problem is left.
//!
//! A result that waits for a lock keeps its lease for as long as the lock lasts, since its message
//! would otherwise be delivered again. These leases are renewed here, between two tries, because a
//! try locks the message's row itself.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use outboxd_core::{Held, LeaseStatus, Settlement};
use outboxd_store::StoreError;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::locked::LockedBacklog;
use super::result_batch::{CountedIn, PARTS, ResultBatch};
use super::writer::Writer;

/// After a dead letter has waited for a lock this long, it is tried without its dead-letter event.
/// Inserting the event may be what is blocked.
const EVENT_WAIT_MAX: Duration = Duration::from_secs(10);
const RENEWALS_PER_LEASE: u32 = 6;

pub struct Isolator {
    writer: Writer,
    backlog: Arc<LockedBacklog>,
    lease: Duration,
    /// Ends the renewals at shutdown.
    end: CancellationToken,
    next_renewal: Instant,
    /// The parts that may still contain results that can be written. They are tried before
    /// `locked`.
    splitting: VecDeque<ResultBatch>,
    /// The single results that have met a lock, and since when they have waited.
    locked: VecDeque<(ResultBatch, Instant)>,
}

impl Isolator {
    pub fn new(writer: Writer, backlog: Arc<LockedBacklog>, lease: Duration, end: CancellationToken) -> Isolator {
        let (splitting, locked) = Default::default();
        Isolator { writer, backlog, lease, end, next_renewal: Instant::now(), splitting, locked }
    }

    /// Runs until the channel is closed and every result is written or abandoned.
    pub async fn run(mut self, mut batches: mpsc::UnboundedReceiver<ResultBatch>) {
        loop {
            if self.splitting.is_empty() && self.locked.is_empty() {
                let Some(batch) = batches.recv().await else { return };
                self.next_renewal = Instant::now() + self.lease / RENEWALS_PER_LEASE;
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
    fn add(&mut self, mut batch: ResultBatch) {
        for (settlement, resources) in batch.settlements.iter().zip(&mut batch.resources) {
            let bytes = resources.publishing.as_ref().map_or(0, |publishing| publishing.bytes());
            let Some(entry) = self.backlog.add(&settlement.topic, bytes) else { break };
            resources.counted_in = CountedIn::LockedBacklog { _entry: entry };
            resources.publishing.iter_mut().for_each(|publishing| publishing.buffer_space = None);
        }
        batch.split().into_iter().rev().for_each(|part| self.splitting.push_front(part));
    }

    /// Tries to write a part once, and queues whatever has to be tried again. `since` is when the
    /// part started to wait for a lock.
    async fn write(&mut self, mut part: ResultBatch, since: Instant) {
        match self.writer.try_once(&part).await {
            Ok(()) => {}
            Err(StoreError::Refused(error)) if part.settlements.len() == 1 => {
                let replacement = replace_rejected(part, &error);
                if replacement.is_none() {
                    self.writer.outage.note(&error);
                }
                self.splitting.extend(replacement);
            }
            Err(StoreError::Refused(_)) => self.splitting.extend(part.split()),
            // No backoff is needed: the statement has already waited for the lock.
            Err(error @ StoreError::Locked(_)) => {
                self.writer.outage.note(&error);
                if since.elapsed() >= EVENT_WAIT_MAX && self.write_without_event(&mut part, &error).await {
                    return;
                }
                let part = part.without_expired(Instant::now());
                match part.settlements.len() {
                    1 => self.locked.push_back((part, since)),
                    _ => self.splitting.extend(part.split()),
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

    /// Tries to write a single result without its dead-letter events, and returns whether that
    /// worked. If not, the result keeps them.
    async fn write_without_event(&mut self, result: &mut ResultBatch, error: &StoreError) -> bool {
        if !result.notes.values().any(|note| !note.events.is_empty()) {
            return false;
        }
        let notes = result.notes.clone();
        result.notes.values_mut().for_each(|note| note.events.clear());
        let is_written = self.writer.try_once(result).await.is_ok();
        if is_written {
            report_dropped_event(&result.settlements[0], &error.to_string());
        } else {
            result.notes = notes;
        }
        is_written
    }

    /// Renews the leases of all waiting results. That fails if some of the messages' own rows are
    /// locked, and it then tries once more in parts. A locked row needs no renewal, because nobody
    /// can claim it.
    async fn renew(&mut self) {
        let parts = self.splitting.iter().chain(self.locked.iter().map(|(part, _)| part));
        let mut leases: Vec<Held> = parts.flat_map(ResultBatch::leases).collect();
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
            for (_, resources) in leases.iter().zip(&mut part.resources).filter(|(held, _)| renewed.contains(held)) {
                // The new lease, plus a grace period of the same length.
                resources.give_up_at = requested_at + 2 * self.lease;
            }
        }
        self.next_renewal = Instant::now() + self.lease / RENEWALS_PER_LEASE;
    }
}

/// Takes a single result that the database rejected, and returns what to write instead. Each
/// rejection removes one more thing that may be the cause:
///
/// 1. Its follow-ups, which turns the result into a failed attempt.
/// 2. Its dead-letter events.
/// 3. Its note, if that has a record of what the attempt sent.
///
/// If none of these is left, the result is dropped, since another try would be rejected too.
fn replace_rejected(mut result: ResultBatch, error: &str) -> Option<ResultBatch> {
    let (settlement, resources) = (result.settlements.first_mut()?, result.resources.first_mut()?);
    let id = settlement.id;
    if let Some(publishing) = resources.publishing.take() {
        result.notes.entry(id).or_default().events = publishing.fail_attempt(settlement, error);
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
