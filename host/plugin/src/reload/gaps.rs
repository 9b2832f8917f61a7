//! Tells the registry, which routes messages, who the current subscribers are. It also acts when
//! [`super::subscriptions`] finds that one has disappeared or was renamed.
//!
//! A *gap* is the time in which a subscriber's manifest is missing from the folder, but it still
//! gets copies. This module sets the timer that ends a gap. If the subscriber has not returned by
//! then, it discards the copies that were made during the gap.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::{Instrument as _, info, warn};

use super::loader::{Folder, Loader};
use super::scan::Scan;
use super::subscriptions::{Event, GRACE_PERIOD, Listing};
use crate::outboxes::AttachedOutbox;
use crate::serving::{Declaration, LAST_COPY_WITHIN, Registry};
use crate::sightings::GAP_MAX;

/// The delay after a failure to discard.
const RETRY_DELAY: Duration = Duration::from_secs(30);

impl Loader {
    /// Updates the subscribers from a scan of the folder.
    pub(super) fn update_subscriptions(self: &Arc<Self>, folder: &mut Folder, scan: &Scan) {
        // The hashes help to recognize a subscriber that was renamed.
        let code_hashes = scan.found.iter().filter_map(|(name, found)| match &found.content {
            Some(content) => Some((name.as_str(), content.component_sha256)),
            // The scan didn't read the files, because they are unchanged.
            None => Some((name.as_str(), folder.plugins.get(name)?.code_sha256)),
        });
        let listing = Listing {
            manifests: &scan.manifests,
            disabled: &scan.disabled,
            code_hashes: code_hashes.collect(),
        };
        let events = folder.subscriptions.update(&listing, Instant::now());
        self.publish_subscriptions(folder, events);
    }

    /// Gives the registry the current subscribers, and handles the events.
    fn publish_subscriptions(self: &Arc<Self>, folder: &Folder, events: Vec<Event>) {
        self.registry.declarations.store(Arc::new(folder.subscriptions.declarations()));
        // The roster lists the subscribers that this relay records in the database, for other
        // relays to see. Replacing it starts that write, so do it only if the roster has changed.
        let roster = folder.subscriptions.roster();
        if **self.registry.outboxes.roster.borrow() != roster {
            self.registry.outboxes.roster.send_replace(Arc::new(roster));
        }
        for event in events {
            match event {
                Event::GapOpened { name } => {
                    let minutes = GAP_MAX.as_secs() / 60;
                    info!(plugin = %name, "the manifest of subscriber {name} is missing, so its copies wait for up to {minutes} minutes; to unsubscribe now, create _{name}.toml");
                    self.start_gap_timer();
                }
                Event::Renamed { from, to } => {
                    info!(plugin = %to, "subscriber {from} was renamed to {to}, which takes over its copies while this relay runs");
                }
                Event::Abandoned { declaration, since } => {
                    info!(plugin = %declaration.name, "subscriber {} has not returned, and gets no more copies", declaration.name);
                    for outbox in self.registry.outboxes.all() {
                        let discard = discard_copies(
                            Arc::downgrade(&self.registry),
                            Arc::downgrade(&outbox),
                            declaration.clone(),
                            since,
                        );
                        tokio::spawn(discard.instrument(outbox.span.clone()));
                    }
                }
            }
        }
    }

    /// Starts the timer that ends a new gap. A later scan can't do that, since there may be none if
    /// watching is off.
    fn start_gap_timer(self: &Arc<Self>) {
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

/// Discards the copies that a removed subscriber got after `since`, unless a manifest on this or
/// another relay wants them by now.
///
/// The first pass waits for [`GRACE_PERIOD`], in which a file that was only being replaced comes
/// back. A second pass finds the copies that were still being written during the first.
async fn discard_copies(
    registry: Weak<Registry>,
    outbox: Weak<AttachedOutbox>,
    removed: Declaration,
    since: Instant,
) {
    for delay_before_pass in [GRACE_PERIOD, LAST_COPY_WITHIN] {
        let mut is_retry = false;
        loop {
            sleep(if is_retry { RETRY_DELAY } else { delay_before_pass }).await;
            let (Some(registry), Some(outbox)) = (registry.upgrade(), outbox.upgrade()) else {
                return;
            };
            // Keep the copies if the subscriber is back, or if another plugin lists their topic.
            let is_unwanted = |topic: &str| {
                removed.has_copies_in(topic)
                    && !registry
                        .declarations
                        .load()
                        .iter()
                        .any(|other| other.name == removed.name || other.wants_to_own(topic))
            };
            let discarded = async {
                // Read from the database when any relay last saw each subscriber in its folder.
                let cache_age_max = Duration::ZERO;
                let synced = registry.outboxes.sync_sightings(&outbox, cache_age_max).await?;
                // If that was after it disappeared from this folder, another relay still has it.
                if synced
                    .seen_at
                    .get(&removed.name)
                    .is_some_and(|seen_at| *seen_at > since + GRACE_PERIOD)
                {
                    return Ok(());
                }
                outbox.store.discard_untried(&is_unwanted, since).await
            };
            let Err(error) = discarded.await else { break };
            if !is_retry {
                warn!(
                    "cannot discard the copies of subscriber {}: {error}; retrying",
                    removed.name
                );
            }
            is_retry = true;
        }
    }
}
