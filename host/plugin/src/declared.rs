//! Holds the manifests that count, which depend on both the folder and the outboxes' records.

use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::{info, warn};

use crate::sightings::Roster;
use crate::twins::{Manifests, Records, Resolved, resolve};

#[derive(Default)]
pub(crate) struct Declared {
    inputs: Mutex<(Manifests, Records)>,
    resolved: ArcSwap<Resolved>,
    /// The subscribers that this relay records in its outboxes.
    pub(crate) roster: watch::Sender<Arc<Roster>>,
    /// What the log has reported.
    logged: Mutex<Arc<Resolved>>,
}

impl Declared {
    pub(crate) fn current(&self) -> Arc<Resolved> {
        self.resolved.load_full()
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut Manifests, &mut Records)) {
        let (manifests, records) = &mut *self.inputs.lock();
        change(manifests, records);
        let resolved = resolve(manifests, records);
        let roster = Roster::of(&resolved, &manifests.disabled);
        // The roster goes first. Whoever sees a new subscriber then reads the records again, before
        // it makes a copy. Replacing it starts a write, so do that only if it has changed.
        if **self.roster.borrow() != roster {
            self.roster.send_replace(Arc::new(roster));
        }
        self.resolved.store(Arc::new(resolved));
    }

    /// Logs the twins that are new. Call it once the records are known.
    pub(crate) fn log_twins(&self) {
        let now = self.current();
        let before = std::mem::replace(&mut *self.logged.lock(), now.clone());
        for (name, refusal) in &now.refused {
            if before.refused.get(name) != Some(refusal)
                && let Some(error) = refusal.error(name)
            {
                warn!(plugin = %name, "plugin {name} is refused: {error}");
            }
        }
        for twin in now.declarations.iter().filter(|it| it.is_twin) {
            let name = &twin.name;
            if let Some(former) =
                twin.renamed_from.as_ref().filter(|it| !before.left_out.contains(*it))
            {
                info!(plugin = %name, "plugin {name} takes the place of the missing subscriber {former}; once nothing waits under {former}/, create an empty _{former}.toml");
            }
        }
    }
}
