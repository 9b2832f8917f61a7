//! Publishes the subscriptions, ends gaps on time, and discards the copies of subscribers that have not returned.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::{Instrument as _, info, warn};

use super::loader::{Folder, Loader};
use super::scan::Scan;
use super::subscriptions::{Event, GRACE, Listing};
use crate::outboxes::AttachedOutbox;
use crate::serving::{Declared, LAST_COPY_WITHIN, Registry};
use crate::sightings::GAP_MAX;

/// The delay after a failure to discard.
const RETRY_DELAY: Duration = Duration::from_secs(30);

impl Loader {
    pub(super) fn update_subscriptions(self: &Arc<Self>, folder: &mut Folder, scan: &Scan) {
        let code = scan.found.iter().filter_map(|(name, found)| match &found.content {
            Some(content) => Some((name.as_str(), content.component_sha256)),
            None => Some((name.as_str(), folder.plugins.get(name)?.code_sha256)),
        });
        let listing = Listing { manifests: &scan.manifests, disabled: &scan.disabled, code: code.collect() };
        let events = folder.subscriptions.update(&listing, Instant::now());
        self.publish_subscriptions(folder, events);
    }

    fn publish_subscriptions(self: &Arc<Self>, folder: &Folder, events: Vec<Event>) {
        self.registry.declared.store(Arc::new(folder.subscriptions.declared()));
        let roster = folder.subscriptions.roster();
        if **self.registry.outboxes.roster.borrow() != roster {
            self.registry.outboxes.roster.send_replace(Arc::new(roster));
        }
        for event in events {
            match event {
                Event::GapOpened { name } => {
                    let minutes = GAP_MAX.as_secs() / 60;
                    info!(plugin = %name, "the manifest of subscriber {name} is missing, so its copies wait for up to {minutes} minutes; to unsubscribe now, create _{name}.toml");
                    self.expire_later();
                }
                Event::Renamed { from, to } => {
                    info!(plugin = %to, "subscriber {from} was renamed to {to}, which takes over its copies while this relay runs");
                }
                Event::Abandoned { declared, since } => {
                    info!(plugin = %declared.name, "subscriber {} has not returned, and gets no more copies", declared.name);
                    for outbox in self.registry.outboxes.all() {
                        let discard =
                            discard(Arc::downgrade(&self.registry), Arc::downgrade(&outbox), declared.clone(), since);
                        tokio::spawn(discard.instrument(outbox.span.clone()));
                    }
                }
            }
        }
    }

    /// A gap has its own timer, since nothing scans the folder if watching is off.
    fn expire_later(self: &Arc<Self>) {
        let loader = Arc::downgrade(self);
        let gap = sleep(GAP_MAX);
        tokio::spawn(async move {
            gap.await;
            let Some(loader) = loader.upgrade() else { return };
            let mut folder = loader.folder.lock().await;
            let events = folder.subscriptions.expire(Instant::now());
            loader.publish_subscriptions(&folder, events);
        });
    }
}

/// Discards the copies that `gone` got `since` then, unless a manifest wants them by now, here or on another relay. A second pass
/// finds those that were still being written.
async fn discard(registry: Weak<Registry>, outbox: Weak<AttachedOutbox>, gone: Declared, since: Instant) {
    for mut delay in [GRACE, LAST_COPY_WITHIN] {
        loop {
            sleep(delay).await;
            let (Some(registry), Some(outbox)) = (registry.upgrade(), outbox.upgrade()) else { return };
            let is_surplus = |topic: &str| {
                gone.has_copies_in(topic)
                    && !registry.declared.load().iter().any(|other| other.name == gone.name || other.claims(topic))
            };
            let discarded = async {
                let synced = registry.outboxes.sync(&outbox, Duration::ZERO).await?;
                if synced.seen_at.get(&gone.name).is_some_and(|seen_at| *seen_at > since + GRACE) {
                    return Ok(());
                }
                outbox.store.discard_untried(&is_surplus, since).await
            };
            let Err(error) = discarded.await else { break };
            if delay != RETRY_DELAY {
                warn!("cannot discard the copies of subscriber {}: {error}; retrying", gone.name);
            }
            delay = RETRY_DELAY;
        }
    }
}
