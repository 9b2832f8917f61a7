//! What the plugin host needs from the outboxes that it delivers for. The relay attaches each one when it opens it.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use async_trait::async_trait;
use outboxd_core::{KeyBacklog, MessageId};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tracing::{Instrument as _, Span, debug};

use crate::sightings::{Roster, Subscriber, Synced};

/// The longest that an attempt waits for one of these statements.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// The shortest interval between two reads of an outbox's proofs or sightings.
pub(crate) const READ_EVERY: Duration = Duration::from_secs(5);

/// The errors are one line each.
#[async_trait]
pub trait PluginStore: Send + Sync {
    /// Returns the IDs of the versions that have delivered a message.
    async fn proofs(&self) -> Result<Vec<String>, String>;

    async fn add_proof(&self, plugin: &str, id: &str) -> Result<(), String>;

    /// Returns the database's time in milliseconds, and the records of [`crate::sightings`].
    async fn sightings(&self) -> Result<(i64, Vec<String>), String>;

    async fn change_sightings(&self, add: &[String], remove: &[String]) -> Result<(), String>;

    async fn key_backlog(&self, topic: &str, key: &str, before: MessageId) -> Result<KeyBacklog, String>;

    /// Discards the messages that were added to some topics `since` then, and have had no attempt.
    async fn discard_untried(
        &self,
        topics: &(dyn for<'a> Fn(&'a str) -> bool + Sync),
        since: Instant,
    ) -> Result<(), String>;
}

#[derive(Default)]
pub(crate) struct Outboxes {
    /// By name. The only outbox of a relay has none.
    attached: Mutex<HashMap<Option<Arc<str>>, Weak<AttachedOutbox>>>,
    /// The proofs of all outboxes, since they share the plugins.
    proofs: Arc<Mutex<HashSet<String>>>,
    pub(crate) roster: watch::Sender<Arc<Roster>>,
    /// The subscribers that any outbox remembers. A topic's order is the same in all of them.
    pub(crate) remembered: ArcSwap<BTreeSet<Subscriber>>,
}

/// Dropping it detaches the outbox.
pub struct AttachedOutbox {
    pub(crate) store: Arc<dyn PluginStore>,
    pub(crate) span: Span,
    /// The relay's runtime, which owns the connections.
    threads: Handle,
    /// Locked during a read.
    proofs_read_at: Arc<tokio::sync::Mutex<Option<Instant>>>,
    /// When each topic of a subscriber's former name was last seen empty.
    pub(crate) empty_at: Mutex<HashMap<String, Instant>>,
    synced: Mutex<Option<Arc<Synced>>>,
    syncing: tokio::sync::Mutex<()>,
}

impl Outboxes {
    pub(crate) fn attach(&self, name: Option<Arc<str>>, store: Arc<dyn PluginStore>) -> Arc<AttachedOutbox> {
        let outbox = Arc::new(AttachedOutbox {
            store,
            span: Span::current(),
            threads: Handle::current(),
            proofs_read_at: Arc::default(),
            empty_at: Mutex::default(),
            synced: Mutex::default(),
            syncing: Default::default(),
        });
        let mut attached = self.attached.lock();
        attached.retain(|_, outbox| outbox.strong_count() > 0);
        attached.insert(name, Arc::downgrade(&outbox));
        self.start_reading_proofs(&outbox);
        outbox
    }

    pub(crate) fn get(&self, name: &Option<Arc<str>>) -> Option<Arc<AttachedOutbox>> {
        self.attached.lock().get(name)?.upgrade()
    }

    pub(crate) fn all(&self) -> Vec<Arc<AttachedOutbox>> {
        self.attached.lock().values().filter_map(Weak::upgrade).collect()
    }

    /// Compares the outbox's sightings with the folder, unless that was done within `age_max` and the folder hasn't changed.
    pub(crate) async fn sync(&self, outbox: &AttachedOutbox, age_max: Duration) -> Result<Arc<Synced>, String> {
        let _one_at_a_time = outbox.syncing.lock().await;
        let roster = self.roster.borrow().clone();
        let last = outbox.synced.lock().clone();
        if let Some(last) = last.clone().filter(|last| last.is_current(&roster, age_max)) {
            return Ok(last);
        }
        let synced = Arc::new(Synced::run(&*outbox.store, roster, last.as_deref()).await?);
        *outbox.synced.lock() = Some(synced.clone());
        if last.map_or(!synced.remembered.is_empty(), |last| last.remembered != synced.remembered) {
            // The lock keeps an older union from replacing a newer one.
            let attached = self.attached.lock();
            let all = attached.values().filter_map(Weak::upgrade).filter_map(|outbox| outbox.synced.lock().clone());
            self.remembered.store(Arc::new(all.flat_map(|synced| synced.remembered.clone()).collect()));
        }
        Ok(synced)
    }

    /// Returns whether any outbox has the proof. `outbox` is read again, since another relay may have added it.
    pub(crate) async fn has_proof(&self, id: &str, outbox: &AttachedOutbox) -> bool {
        if !self.proofs.lock().contains(id) {
            self.start_reading_proofs(outbox);
            timeout(WAIT_MAX, outbox.proofs_read_at.lock()).await.ok();
        }
        self.proofs.lock().contains(id)
    }

    fn start_reading_proofs(&self, outbox: &AttachedOutbox) {
        let Ok(mut read_at) = outbox.proofs_read_at.clone().try_lock_owned() else { return };
        if read_at.is_some_and(|at| at.elapsed() < READ_EVERY) {
            return;
        }
        let store = outbox.store.clone();
        let proofs = self.proofs.clone();
        outbox.threads.spawn(async move {
            match store.proofs().await {
                Ok(read) => proofs.lock().extend(read),
                // The delivery loop reports an outage, and an unproven version only spares more attempts.
                Err(error) => debug!("cannot read which plugin versions have delivered: {error}"),
            }
            *read_at = Some(Instant::now());
        });
    }
}

impl AttachedOutbox {
    /// Runs statements for an attempt. Only the wait times out: they run to their end.
    pub(crate) async fn run<T, F>(&self, statements: impl FnOnce(Arc<dyn PluginStore>) -> F) -> Result<T, String>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, String>> + Send + 'static,
    {
        let task = self.threads.spawn(statements(self.store.clone()).instrument(self.span.clone()));
        let joined = timeout(WAIT_MAX, task).await.map_err(|_| "the database is slow to respond")?;
        joined.map_err(|error| error.to_string())?
    }
}
