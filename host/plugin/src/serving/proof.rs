//! Records in the database that a plugin version has delivered a message. That record is its
//! *proof*.
//!
//! A version that fails before it has ever succeeded looks like a bad deploy, so its faults use no
//! attempts. Without a proof, every restart would make a working version look new again. A message
//! with a bad payload would then never use up its attempts.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use crate::outboxes::{AttachedOutbox, Outboxes};

/// The shortest interval between two attempts to store a proof.
const STORE_INTERVAL_MIN: Duration = Duration::from_secs(60);

/// The ID of a version's proof, and whether the database is known to have it.
pub(crate) struct Proof {
    id: String,
    is_stored: AtomicBool,
    tried_at: Mutex<Option<Instant>>,
}

impl Proof {
    /// The ID covers the plugin's overrides, because a wrong setting in outboxd.toml is a bad
    /// deploy too.
    pub(crate) fn of(plugin: &str, digest: &str, overrides: &str) -> Proof {
        let id = hex::encode(Sha256::digest([plugin, digest, overrides].join("\0")));
        Proof { id, is_stored: AtomicBool::new(false), tried_at: Mutex::default() }
    }

    pub(super) fn is_stored(&self) -> bool {
        self.is_stored.load(Relaxed)
    }

    /// Checks whether this or another relay has stored the proof.
    pub(super) async fn look_up(&self, outboxes: &Outboxes, outbox: &AttachedOutbox) {
        self.is_stored.fetch_or(outboxes.has_proof(&self.id, outbox).await, Relaxed);
    }

    /// Stores the proof. Call it after a delivery and before its result is written. Otherwise a
    /// restart between the two could leave a delivered message without a proof.
    pub(super) async fn store(&self, plugin: &str, outbox: &AttachedOutbox) {
        {
            let mut tried_at = self.tried_at.lock();
            if self.is_stored() || tried_at.is_some_and(|at| at.elapsed() < STORE_INTERVAL_MIN) {
                return;
            }
            *tried_at = Some(Instant::now());
        }
        let name = plugin.to_owned();
        let id = self.id.clone();
        match outbox.run(|store| async move { store.add_proof(&name, &id).await }).await {
            Ok(()) => self.is_stored.store(true, Relaxed),
            Err(error) => {
                tracing::info!(%plugin, "cannot record that plugin {plugin} has delivered: {error}")
            }
        }
    }
}
