//! Gives the plugin host access to the databases of the outboxes that it delivers for.
//!
//! This crate runs no SQL. The daemon implements [`PluginStore`] and attaches each outbox when it
//! opens it. The plugin host keeps two kinds of records there:
//!
//! - A *proof* says that a plugin version has delivered a message, so that it doesn't look like a
//!   bad deploy if it fails after a restart (see `serving/proof.rs`). Its ID is a hash of the
//!   plugin's name, version and overrides.
//! - A *sighting* says that a relay has seen a subscriber, so that relays which don't have that
//!   plugin make copies for it too (see `sightings.rs`).

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};
use tracing::{Instrument as _, Span, debug};

use crate::declared::Declared;
use crate::sightings::{Sightings, SightingsSync, Subscriber};
use crate::store::PluginStore;

/// The longest time that a delivery attempt waits for a [`PluginStore`].
const WAIT_MAX: Duration = Duration::from_secs(1);
/// The shortest interval between two reads of an outbox's proofs or sightings.
pub(crate) const READ_INTERVAL_MIN: Duration = Duration::from_secs(5);

/// The attached outboxes, and what the plugin host has read from them.
#[derive(Default)]
pub(crate) struct Outboxes {
    /// The outboxes by name. The name is `None` if the relay has only one outbox.
    attached: Mutex<HashMap<Option<Arc<str>>, Weak<AttachedOutbox>>>,
    /// The proofs of all outboxes, since they share the plugins.
    proofs: Arc<Mutex<HashSet<String>>>,
    /// The manifests in this relay's plugin folder.
    pub(crate) declared: Declared,
    /// The subscribers that have a sighting in any outbox. They are combined because a topic's
    /// order is the same in all outboxes.
    pub(crate) remembered: ArcSwap<BTreeSet<Subscriber>>,
}

/// An outbox that the plugin host can use. Dropping it detaches the outbox.
pub struct AttachedOutbox {
    pub(crate) store: Arc<dyn PluginStore>,
    pub(crate) span: Span,
    /// The relay's runtime, which owns the connections.
    runtime: Handle,
    /// When the proofs were last read. It is locked during a read, so callers can wait for one.
    proofs_read_at: Arc<tokio::sync::Mutex<Option<Instant>>>,
    last_sync: Mutex<Option<Arc<SightingsSync>>>,
    /// The subscribers that have a sighting here.
    subscribers: Mutex<BTreeSet<Subscriber>>,
    /// Locked during [`Outboxes::sync_sightings`].
    syncing: tokio::sync::Mutex<()>,
}

impl Outboxes {
    pub(crate) fn attach(
        &self,
        name: Option<Arc<str>>,
        store: Arc<dyn PluginStore>,
    ) -> Arc<AttachedOutbox> {
        let outbox = Arc::new(AttachedOutbox {
            store,
            span: Span::current(),
            runtime: Handle::current(),
            proofs_read_at: Arc::default(),
            last_sync: Mutex::default(),
            subscribers: Mutex::default(),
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

    /// Reads and renews the outbox's sightings. Returns the last result instead if that is younger
    /// than `age_max` and the roster hasn't changed since.
    pub(crate) async fn sync_sightings(
        &self,
        outbox: &AttachedOutbox,
        age_max: Duration,
    ) -> Result<Arc<SightingsSync>, String> {
        let _one_at_a_time = outbox.syncing.lock().await;
        let roster = || self.declared.roster.borrow().clone();
        let last = outbox.last_sync.lock().clone();
        if let Some(last) = last.clone().filter(|last| last.is_current(&roster(), age_max)) {
            return Ok(last);
        }
        // The records decide which of the folder's subscribers are twins, and so change the roster.
        let sightings = Sightings::read(&*outbox.store).await?;
        self.remember(outbox, sightings.subscribers());
        if self.declared.current().needs_proofs {
            let plugins = outbox.store.proofs().await?.into_iter().map(|(plugin, _)| plugin);
            self.declared.update(|_, records| records.delivered.extend(plugins));
        }
        self.declared.log_twins();
        let synced = SightingsSync::run(&*outbox.store, sightings, roster(), last.as_deref()).await;
        self.remember(outbox, synced.remembered.clone());
        Ok(outbox.last_sync.lock().insert(Arc::new(synced)).clone())
    }

    /// Notes an outbox's subscribers, and combines them with those of the others.
    fn remember(&self, outbox: &AttachedOutbox, subscribers: BTreeSet<Subscriber>) {
        // Holding the lock keeps a concurrent sync from overwriting this result with an older one.
        let attached = self.attached.lock();
        if std::mem::replace(&mut *outbox.subscribers.lock(), subscribers.clone()) == subscribers {
            return;
        }
        let outboxes = attached.values().filter_map(Weak::upgrade);
        let all =
            BTreeSet::from_iter(outboxes.flat_map(|outbox| outbox.subscribers.lock().clone()));
        self.remembered.store(Arc::new(all.clone()));
        self.declared.update(|_, records| records.subscribers = all);
    }

    /// Returns whether any outbox has the proof. If none is known to, `outbox` is read again, since
    /// another relay may have added it.
    pub(crate) async fn has_proof(&self, id: &str, outbox: &AttachedOutbox) -> bool {
        if !self.proofs.lock().contains(id) {
            self.start_reading_proofs(outbox);
            // The read holds this lock, so getting the lock means that the read has finished.
            timeout(WAIT_MAX, outbox.proofs_read_at.lock()).await.ok();
        }
        self.proofs.lock().contains(id)
    }

    /// Reads the outbox's proofs in the background, unless a read is in progress or was done
    /// recently.
    fn start_reading_proofs(&self, outbox: &AttachedOutbox) {
        let Ok(mut read_at) = outbox.proofs_read_at.clone().try_lock_owned() else { return };
        if read_at.is_some_and(|at| at.elapsed() < READ_INTERVAL_MIN) {
            return;
        }
        let store = outbox.store.clone();
        let proofs = self.proofs.clone();
        outbox.runtime.spawn(async move {
            match store.proofs().await {
                Ok(read) => proofs.lock().extend(read.into_iter().map(|(_, id)| id)),
                // The delivery loop already reports an outage. A missing proof is harmless: a
                // version without one is more readily blamed for a fault, which saves the message's
                // attempt.
                Err(error) => debug!("cannot read which plugin versions have delivered: {error}"),
            }
            *read_at = Some(Instant::now());
        });
    }
}

impl AttachedOutbox {
    /// Runs statements for a delivery attempt, and waits for at most [`WAIT_MAX`]. After a timeout
    /// they still run to completion in their own task.
    pub(crate) async fn run<T, F>(
        &self,
        statements: impl FnOnce(Arc<dyn PluginStore>) -> F,
    ) -> Result<T, String>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, String>> + Send + 'static,
    {
        let task = self.runtime.spawn(statements(self.store.clone()).instrument(self.span.clone()));
        let joined =
            timeout(WAIT_MAX, task).await.map_err(|_| "the database is slow to respond")?;
        joined.map_err(|error| error.to_string())?
    }
}
