//! An in-memory outbox, used in simulations and as the reference for the databases' statements.

mod admin;
mod cancel;
mod contents;
mod deploys;
mod effects;
mod endpoints;
mod keys;
mod operator_changes;
mod outbox;
mod records;
mod replay;
mod schedules;
mod shared_limits;
mod submissions;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outboxd_core::failure::{Carryover, Wait};
use outboxd_core::{Checkpoint, LeaseId, MessageId, PAYLOAD_BYTES_MAX_DEFAULT, State};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use uuid::Uuid;

pub use self::cancel::MemoryCancelled;
use outboxd_store::claiming::ClaimState;
use outboxd_store::retries::{NOT_CALLED_REASONS, has_only_waited};
use outboxd_store::row::milliseconds;
use outboxd_store::wake::Signal;
use outboxd_store::{HistoryEntry, Intervention, OnDelivered, StoredSchedule, TallySheet};

/// The time at which the memory store's clock starts, 2026-01-01. Milliseconds since the epoch.
const EPOCH_MS: i64 = 1_767_225_600_000;

/// An outbox that is not persisted. It is deterministic, and uses Tokio's clock so that tests can
/// control time.
pub struct MemoryStore {
    table: Mutex<Table>,
    payload_max: u64,
    on_delivered: OnDelivered,
    /// Wakes a relay that waits for work.
    signal: Signal,
    claim_state: ClaimState,
}

/// All tables of the outbox.
pub(crate) struct Table {
    pub(crate) rows: BTreeMap<MessageId, Row>,
    /// The paused topics.
    paused: BTreeSet<String>,
    keys: keys::StoredKeys,
    /// The records of producers' cancellations. Each maps a message ID and a kind to the topic.
    cancellations: BTreeMap<(MessageId, outboxd_store::cancellations::Kind), String>,
    /// By topic and replace key.
    replacements: BTreeMap<(String, String), cancel::Replacement>,
    environment: Option<String>,
    deploys: deploys::Deploys,
    audit_log: Vec<Intervention>,
    submissions: BTreeMap<uuid::Uuid, outboxd_store::Submission>,
    /// The aggregated counts for the charts.
    rollups: TallySheet,
    /// The time of each topic's last delivery, and of its failures.
    facts: std::collections::BTreeMap<(String, outboxd_store::Event), i64>,
    schedules: BTreeMap<String, StoredSchedule>,
    /// The revision and the state of each shared limit.
    limits: BTreeMap<String, (i64, String)>,
    endpoints: BTreeMap<String, endpoints::StoredEndpoint>,
    started: Instant,
    /// The time that [`MemoryStore::advance`] has added to the clock.
    clock_offset: Duration,
    /// Counters from which message, endpoint and lease IDs are generated.
    id_counter: u64,
    lease_counter: u64,
}

#[derive(Clone)]
pub(crate) struct Row {
    /// The message's position in publish order.
    seq: u64,
    topic: String,
    key: Option<String>,
    payload: Vec<u8>,
    headers: BTreeMap<String, String>,
    dedup_key: Option<String>,
    pub(crate) state: State,
    pub(crate) attempts: u32,
    available_at: i64,
    pub(crate) lease_id: Option<LeaseId>,
    lapses: u32,
    last_error: Option<String>,
    reason: Option<String>,
    expires_at: Option<i64>,
    created_at: i64,
    delivered_at: Option<i64>,
    dead_at: Option<i64>,
    history: Vec<HistoryEntry>,
    /// `wait` says why a retry waits, and `carryover` is what one attempt passes to the next. The
    /// databases store both in the last entry of `history`.
    wait: Option<Wait>,
    carryover: Carryover,
    checkpoint: Option<Checkpoint>,
}

/// A message for [`MemoryStore::put`].
#[derive(Clone, Debug, Default)]
pub struct MemoryMessage {
    /// The message's ID. The default is a new ID that is greater than all earlier ones.
    pub id: Option<MessageId>,
    pub topic: String,
    pub key: Option<String>,
    pub payload: Vec<u8>,
    pub headers: BTreeMap<String, String>,
    pub dedup_key: Option<String>,
    pub delay: Duration,
    pub expires: Option<Duration>,
}

impl Default for MemoryStore {
    fn default() -> Self {
        Self::new(PAYLOAD_BYTES_MAX_DEFAULT, OnDelivered::Keep)
    }
}

impl MemoryStore {
    /// Creates an empty outbox. `payload_max` is in bytes.
    pub fn new(payload_max: u64, on_delivered: OnDelivered) -> Self {
        let table = Table {
            rows: BTreeMap::new(),
            paused: BTreeSet::new(),
            keys: BTreeMap::new(),
            cancellations: BTreeMap::new(),
            replacements: BTreeMap::new(),
            environment: None,
            deploys: deploys::Deploys::default(),
            audit_log: Vec::new(),
            submissions: BTreeMap::new(),
            rollups: TallySheet::default(),
            facts: Default::default(),
            schedules: BTreeMap::new(),
            limits: BTreeMap::new(),
            endpoints: BTreeMap::new(),
            started: Instant::now(),
            clock_offset: Duration::ZERO,
            id_counter: 0,
            lease_counter: 0,
        };
        MemoryStore {
            table: Mutex::new(table),
            payload_max,
            on_delivered,
            signal: Signal::default(),
            claim_state: Default::default(),
        }
    }

    /// Publishes a message and wakes a waiting relay. If a message with the same topic and dedup
    /// key exists, this only returns its ID.
    pub fn put(&self, message: MemoryMessage) -> MessageId {
        let mut table = self.table();
        if message.dedup_key.is_some() {
            let same_topic = |row: &Row| row.topic == message.topic;
            let same = |row: &Row| same_topic(row) && row.dedup_key == message.dedup_key;
            if let Some((id, _)) = table.rows.iter().find(|(_, row)| same(row)) {
                return *id;
            }
        }
        let id = table.insert(message);
        drop(table);
        self.signal.announce_publish();
        id
    }

    /// Deletes everything except the audit log, the rollups and the shared limits.
    pub fn clear(&self) {
        let mut table = self.table();
        table.rows.clear();
        table.paused.clear();
        table.keys.clear();
        table.cancellations.clear();
        table.replacements.clear();
        table.schedules.clear();
        table.endpoints.clear();
    }

    /// Advances only this store's clock, to simulate a jump of the database's clock.
    pub fn advance(&self, by: Duration) {
        self.table().clock_offset += by;
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }
}

impl Table {
    /// The database's clock. Milliseconds since the epoch.
    fn now(&self) -> i64 {
        EPOCH_MS + milliseconds(self.started.elapsed() + self.clock_offset)
    }

    fn insert(&mut self, message: MemoryMessage) -> MessageId {
        let now = self.now();
        self.id_counter += 1;
        let id = message.id.unwrap_or(MessageId(Uuid::from_u128(u128::from(self.id_counter))));
        let row = Row {
            seq: self.id_counter,
            topic: message.topic,
            key: message.key,
            payload: message.payload,
            headers: message.headers,
            dedup_key: message.dedup_key,
            state: State::Pending,
            attempts: 0,
            available_at: now + milliseconds(message.delay),
            lease_id: None,
            lapses: 0,
            last_error: None,
            reason: None,
            expires_at: message.expires.map(|expires| now + milliseconds(expires)),
            created_at: now,
            delivered_at: None,
            dead_at: None,
            history: Vec::new(),
            wait: None,
            carryover: Carryover::default(),
            checkpoint: None,
        };
        self.rows.insert(id, row);
        id
    }

    /// Returns a new lease ID. The sequence of IDs is the same in every run.
    fn next_lease(&mut self) -> LeaseId {
        self.lease_counter += 1;
        // The low half is an arbitrary constant: "outboxd!" in ASCII.
        LeaseId(Uuid::from_u128((u128::from(self.lease_counter) << 64) | 0x6f75_7462_6f78_6421))
    }

    /// Returns the row if it is currently leased with `lease_id`.
    fn leased_row(&mut self, id: MessageId, lease_id: LeaseId) -> Option<&mut Row> {
        self.rows
            .get_mut(&id)
            .filter(|row| row.state == State::Processing && row.lease_id == Some(lease_id))
    }

    fn is_due_and_not_paused(&self, row: &Row, now: i64) -> bool {
        is_live(row.state) && row.available_at <= now && !self.paused.contains(&row.topic)
    }
}

impl Row {
    /// Whether no plugin was called with the message before its current attempt. This matches the
    /// SQL slot `{is_first_attempt}`.
    fn is_first_attempt(&self) -> bool {
        // A claim counts its attempt at once, so a message in flight already has one.
        let current_attempts = u32::from(self.state == State::Processing);
        // A released attempt isn't counted, but it leaves a reason, which shows whether it made a
        // call.
        let implies_no_call =
            |reason: &String| NOT_CALLED_REASONS.iter().any(|known| known.as_str() == reason);
        self.attempts <= current_attempts && self.reason.as_ref().is_none_or(implies_no_call)
    }

    fn has_only_waited(&self) -> bool {
        let finished_attempts =
            self.attempts.saturating_sub((self.state == State::Processing).into());
        !matches!(self.state, State::Delivered | State::Dead)
            && has_only_waited(
                finished_attempts,
                self.reason.as_deref(),
                self.last_error.as_deref(),
            )
    }

    /// This matches the SQL slot `{is_held_back}`.
    fn is_held_back(&self) -> bool {
        let has_error = self.last_error.as_deref() == Some(outboxd_core::failure::HELD_BACK);
        self.state == State::Pending && self.attempts == 0 && has_error
    }

    /// Returns for how long the message has been failing, or waiting if it has only waited.
    fn failing_for_ms(&self, now: i64) -> Option<i64> {
        let last =
            self.history.last().filter(|last| matches!(&*last.result, "retry" | "released"))?;
        // The history keeps few entries, so the row stores how long it had been failing.
        Some(now - last.at_ms + self.wait.map_or(0, |wait| wait.failing_ms as i64))
    }

    /// Returns the last history entry as JSON, as the databases do.
    fn last_entry(&self) -> Option<String> {
        let mut entry = serde_json::json!(self.history.last()?);
        entry["wait"] = serde_json::json!(self.wait);
        entry["carryover"] = serde_json::json!(self.carryover);
        Some(entry.to_string())
    }
}

/// Whether a claim considers messages in this state. A `processing` message is due again when its
/// lease expires.
fn is_live(state: State) -> bool {
    matches!(state, State::Pending | State::Processing)
}
