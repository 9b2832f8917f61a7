//! Tracks the folder's subscribers from scan to scan, and decides when a subscription ends. It does
//! no I/O.
//!
//! An event is copied only once, so a subscriber that disappears during a deploy would miss events
//! permanently. The rules therefore keep a subscription unless the operator clearly means to end
//! it:
//!
//! - If a manifest is edited to drop a subscription, or is disabled by renaming it to `_NAME.toml`,
//!   the subscription ends after [`GRACE_PERIOD`].
//! - If a manifest is just missing, the subscriber still gets copies, which wait for it.
//! - If another manifest names it in `renamed_from`, that plugin takes its place.
//! - A manifest that was emptied keeps its subscriptions.
//! - An invalid manifest may be meant to subscribe to anything, so it gets a copy of every event
//!   that has subscribers.
//!
//! In each update, `before` holds the manifests of the previous scan. `tracked` starts with those
//! of the new scan, and then gets back the earlier ones that still count.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::manifests::{FileIdentity, Flaw, ManifestFile};
use crate::declaration::{Declaration, ManifestState};
use crate::twins::Manifests;

/// How long a file must stay missing or shortened before the change counts. Editors and rsync
/// delete files and recreate them.
pub(super) const GRACE_PERIOD: Duration = Duration::from_secs(2);

/// The manifests that count for fan-out, by plugin name.
#[derive(Default)]
pub(super) struct Subscriptions {
    tracked: BTreeMap<String, TrackedManifest>,
    /// The names of the plugins that have a `_NAME.toml`.
    disabled: BTreeSet<String>,
    /// The plugins whose change is still within the grace period. They must not be loaded, replaced
    /// or unloaded yet.
    pub(super) deferred: BTreeSet<String>,
}

/// What a scan has seen.
pub(super) struct Listing<'a> {
    pub(super) manifests: &'a [ManifestFile],
    /// Each `_NAME.toml`, by `NAME`.
    pub(super) disabled: &'a BTreeMap<String, FileIdentity>,
    pub(super) fingerprints: &'a BTreeMap<String, String>,
    /// The plugins that were refused or replaced as twins. They don't outlast their manifests.
    pub(super) left_out: &'a BTreeSet<String>,
}

/// A manifest that is in the folder, or was while this relay ran.
#[derive(Clone)]
struct TrackedManifest {
    /// The plugin's name, topics and subscriptions.
    declaration: Declaration,
    /// The file's inode, size and time, which a rename keeps. `None` for a broken symbolic link.
    identity: Option<FileIdentity>,
    /// A `_NAME.toml` existed beside the manifest. That file is a backup, and doesn't mean that the
    /// operator wants to unsubscribe.
    has_backup: bool,
    presence: Presence,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    Present,
    /// The manifest was disabled or has lost a subscription, and the grace period is running.
    Ending {
        since: Instant,
    },
    /// The manifest has disappeared.
    Missing {
        since: Instant,
    },
}

impl Subscriptions {
    /// Applies the result of one scan. Returns the subscribers that have just gone missing.
    pub(super) fn update(&mut self, listing: &Listing, now: Instant) -> Vec<String> {
        let mut before = std::mem::take(&mut self.tracked);
        self.deferred.clear();
        self.disabled = listing.disabled.keys().cloned().collect();
        self.add_present(listing, &before);
        // Only subscriptions outlast their manifest, so the other manifests can be forgotten.
        before.retain(|name, old| {
            old.declaration.may_subscribe() && !listing.left_out.contains(name)
        });
        let present = self.manifests().declarations;
        let mut missing = vec![];
        for (name, old) in before {
            if self.tracked.contains_key(&name) {
                self.handle_still_present(name, old, now);
            } else if !present.iter().any(|new| new.is_other_name_of(&old.declaration)) {
                let is_disabled =
                    listing.disabled.get(&name).is_some_and(|file| old.is_disabled_by(*file));
                missing.extend(self.handle_absent(name, old, is_disabled, now));
            }
        }
        missing
    }

    pub(super) fn manifests(&self) -> Manifests {
        let declarations = self.tracked.values().map(|manifest| manifest.declaration.clone());
        Manifests { declarations: declarations.collect(), disabled: self.disabled.clone() }
    }

    /// Returns whether the code of the plugin `name` must not be loaded while its manifest is
    /// missing. Without a manifest, `orders.js` owns the topic `orders`. If that topic has
    /// subscribers, the code would take their messages.
    pub(super) fn would_take_topic_from_subscribers(&self, name: &str) -> bool {
        let is_missing = self
            .tracked
            .get(name)
            .is_some_and(|manifest| matches!(manifest.presence, Presence::Missing { .. }));
        is_missing && self.tracked.values().any(|manifest| manifest.declaration.subscribes_to(name))
    }

    /// Starts tracking the manifests that are in the folder now.
    fn add_present(&mut self, listing: &Listing, before: &BTreeMap<String, TrackedManifest>) {
        for file in listing.manifests {
            let ManifestFile { declaration, identity, flaw, has_no_keys, .. } = file;
            let name = &declaration.name;
            let is_broken_link = identity.is_none();
            // A file that looks like another program's is ignored, unless it used to subscribe.
            let is_foreign = *flaw == Some(Flaw::Foreign) && !was_subscriber(before, name);
            // After a rename, Kubernetes leaves a broken link under the former name for a moment.
            let is_leftover = is_broken_link
                && listing.manifests.iter().any(|other| other.declaration.was_named(name));
            // An invalid file name is mapped to the closest valid one, such as `a b` to `a-b`. That
            // file must not replace the manifest of a real plugin `a-b`.
            let is_name_clash = !declaration.is_valid && self.tracked.contains_key(name);
            if is_foreign || is_leftover || is_name_clash || file.is_file_managers_copy() {
                continue;
            }
            let earlier = before.get(name).map(|old| &old.declaration).filter(|_| *has_no_keys);
            let manifest = TrackedManifest {
                declaration: Declaration {
                    fingerprint: listing.fingerprints.get(name).cloned(),
                    state: ManifestState::Present,
                    ..earlier.unwrap_or(declaration).clone()
                },
                identity: *identity,
                has_backup: !is_broken_link && listing.disabled.contains_key(name),
                presence: Presence::Present,
            };
            self.tracked.insert(name.clone(), manifest);
        }
    }

    /// Handles a manifest that still exists. If it is invalid now, its earlier content fills in
    /// what is unknown. If it has lost a subscription, that continues for the grace period, since
    /// the file may be only half saved.
    fn handle_still_present(&mut self, name: String, mut old: TrackedManifest, now: Instant) {
        let Some(new) = self.tracked.get_mut(&name) else { return };
        if !new.declaration.is_valid {
            new.declaration.inherit(&old.declaration);
        }
        let needs_grace_period = if new.declaration.is_valid {
            !new.declaration.keeps_subscriptions_of(&old.declaration)
        } else {
            // A link that has just broken may be part of a deploy that is still in progress.
            new.is_broken_link() && !old.is_broken_link()
        };
        if needs_grace_period {
            // Subscriptions that the same edit adds start at once.
            old.declaration.add_subscriptions_of(&new.declaration);
            self.keep_during_grace_period(name, old, now);
        }
    }

    /// Handles a manifest that is no longer in the folder. If it was disabled, its subscriptions
    /// end after the grace period. Otherwise they continue. Returns the name if it has just gone.
    fn handle_absent(
        &mut self,
        name: String,
        mut old: TrackedManifest,
        is_disabled: bool,
        now: Instant,
    ) -> Option<String> {
        let (since, newly_missing) = match old.presence {
            Presence::Missing { .. } if is_disabled => return None,
            Presence::Missing { since } => (since, None),
            // An invalid manifest that showed no subscription is forgotten too.
            _ if is_disabled || old.declaration.subscriptions.is_empty() => {
                self.keep_during_grace_period(name, old, now);
                return None;
            }
            _ => (now, Some(name.clone())),
        };
        old.declaration.state = ManifestState::Missing;
        if now < since + GRACE_PERIOD {
            old.declaration.state = ManifestState::JustMissing;
            self.deferred.insert(name.clone());
        }
        // It must get copies only of what it subscribed to. It would also get them
        // for the topics that it wanted to own, and for every topic if it counted as invalid.
        old.declaration.topics.clear();
        old.declaration.is_valid = true;
        self.tracked.insert(name, TrackedManifest { presence: Presence::Missing { since }, ..old });
        newly_missing
    }

    /// Keeps the earlier manifest in effect, unless its grace period is over.
    fn keep_during_grace_period(&mut self, name: String, old: TrackedManifest, now: Instant) {
        let since = if let Presence::Ending { since } = old.presence { since } else { now };
        if now < since + GRACE_PERIOD {
            self.tracked.insert(
                name.clone(),
                TrackedManifest { presence: Presence::Ending { since }, ..old },
            );
            self.deferred.insert(name);
        }
    }
}

/// Returns whether the plugin had a subscription in the previous scan.
fn was_subscriber(before: &BTreeMap<String, TrackedManifest>, name: &str) -> bool {
    before.get(name).is_some_and(|manifest| !manifest.declaration.subscriptions.is_empty())
}

impl TrackedManifest {
    fn is_broken_link(&self) -> bool {
        self.identity.is_none()
    }

    /// Returns whether `file`, a `_NAME.toml`, means that this manifest was disabled. If there was
    /// such a backup all along, it counts only if the manifest itself was renamed to replace it.
    fn is_disabled_by(&self, file: FileIdentity) -> bool {
        !self.has_backup || self.identity == Some(file)
    }
}
