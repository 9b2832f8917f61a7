//! Tracks the folder's subscribers from scan to scan, and decides when a subscription ends. It does
//! no I/O.
//!
//! An event is copied only once, so a subscriber that disappears during a deploy would miss events
//! permanently. The rules therefore keep a subscription unless the operator clearly means to end
//! it:
//!
//! - If a manifest is edited to drop a subscription, or is disabled by renaming it to `_NAME.toml`,
//!   the subscription ends after [`GRACE_PERIOD`].
//! - If a manifest is just missing, a *gap* opens. The subscriber still gets copies until it
//!   returns, or for at most [`GAP_MAX`].
//! - If a new subscriber looks like a missing one, it is taken for a rename, and takes over the
//!   copies.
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

use super::manifests::{FileIdentity, Flaw, ManifestFile, TargetConfig};
use crate::serving::{Declaration, FormerName};
use crate::sightings::{GAP_MAX, Roster};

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
    /// The SHA-256 of each plugin's code.
    pub(super) code_hashes: BTreeMap<&'a str, [u8; 32]>,
}

/// A change that `gaps.rs` acts on.
pub(super) enum Event {
    /// A subscriber's manifest has disappeared.
    GapOpened { name: String },
    /// The subscriber has not returned, so the copies that it got after `since` are not needed.
    Abandoned { declaration: Declaration, since: Instant },
    /// A new subscriber takes over the copies of one that has disappeared.
    Renamed { from: String, to: String },
}

/// A manifest that is in the folder, or was until recently.
#[derive(Clone)]
struct TrackedManifest {
    /// The plugin's name, topics and subscriptions.
    declaration: Declaration,
    /// The file's inode, size and time, which a rename keeps. `None` for a broken symbolic link.
    identity: Option<FileIdentity>,
    /// Its settings and granted hosts. `None` if the manifest has never been valid.
    target_config: Option<TargetConfig>,
    /// The SHA-256 of the plugin's code. `None` if that file has not arrived.
    code_hash: Option<[u8; 32]>,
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
    /// The manifest has disappeared, so the subscriber is in a gap.
    Missing {
        since: Instant,
    },
}

/// The evidence that a new subscriber is a missing one under a new name, from weakest to strongest.
/// Each kind also needs the same subscriptions. A wrong guess would send the missing subscriber's
/// events to another handler.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RenameEvidence {
    /// Only the new subscriber's code can tell, and that file has not arrived yet.
    Undecided,
    /// They have the same settings and hosts. It is not enough that both have no settings.
    SameTargetConfig,
    SameCode,
    /// The manifest's file itself was renamed.
    SameFile,
}

impl Subscriptions {
    /// Applies the result of one scan.
    pub(super) fn update(&mut self, listing: &Listing, now: Instant) -> Vec<Event> {
        let mut before = std::mem::take(&mut self.tracked);
        // Only subscriptions outlast their manifest, so the other manifests can be forgotten.
        before.retain(|_, old| old.declaration.may_subscribe());
        self.deferred.clear();
        self.disabled = listing.disabled.keys().cloned().collect();
        self.add_present(listing, &before);
        let mut events = self.apply_renames(&mut before, now);
        for (name, old) in before {
            if self.tracked.contains_key(&name) {
                self.handle_still_present(name, old, now);
            } else {
                let is_disabled =
                    listing.disabled.get(&name).is_some_and(|file| old.is_disabled_by(*file));
                events.extend(self.handle_absent(name, old, is_disabled, now));
            }
        }
        self.release_reused_names();
        events
    }

    /// Ends the gaps that have lasted for [`GAP_MAX`].
    pub(super) fn expire(&mut self, now: Instant) -> Vec<Event> {
        let mut events = vec![];
        self.tracked.retain(|_, manifest| match manifest.presence {
            Presence::Missing { since } if now >= since + GAP_MAX => {
                events.push(Event::Abandoned { declaration: manifest.declaration.clone(), since });
                false
            }
            _ => true,
        });
        events
    }

    pub(super) fn declarations(&self) -> Vec<Declaration> {
        self.tracked.values().map(|manifest| manifest.declaration.clone()).collect()
    }

    /// Returns the subscriptions to record in the database for other relays, and the names that are
    /// *fully known*. Any other subscription that is recorded under such a name has ended.
    pub(super) fn roster(&self) -> Roster {
        // A disabled plugin is known to have no subscriptions.
        let mut roster = Roster { fully_known: self.disabled.clone(), ..Roster::default() };
        for (name, TrackedManifest { declaration, presence, .. }) in &self.tracked {
            // A tracked manifest overrules a `_NAME.toml`, which may only be a backup.
            roster.fully_known.remove(name);
            if matches!(presence, Presence::Missing { .. }) {
                continue;
            }
            roster.present.extend(declaration.subscribers());
            if declaration.is_valid {
                roster.fully_known.insert(name.clone());
            }
            // A former name has no subscriptions left either.
            roster
                .fully_known
                .extend(declaration.former_names.iter().map(|former| former.name.clone()));
        }
        roster
    }

    /// Returns whether the code of the plugin `name` must not be loaded while its manifest is
    /// missing. Without a manifest, `orders.js` owns the topic `orders`. If that topic has
    /// subscribers, the code would take their messages.
    pub(super) fn would_take_topic_from_subscribers(&self, name: &str) -> bool {
        let is_in_gap = self
            .tracked
            .get(name)
            .is_some_and(|manifest| matches!(manifest.presence, Presence::Missing { .. }));
        is_in_gap && self.tracked.values().any(|manifest| manifest.declaration.subscribes_to(name))
    }

    /// Starts tracking the manifests that are in the folder now.
    fn add_present(&mut self, listing: &Listing, before: &BTreeMap<String, TrackedManifest>) {
        for ManifestFile { declaration, identity, flaw, target_config, .. } in listing.manifests {
            let name = &declaration.name;
            let is_broken_link = identity.is_none();
            // A file that looks like another program's is ignored, unless it used to subscribe.
            let is_foreign = *flaw == Some(Flaw::Foreign) && !was_subscriber(before, name);
            // After a rename, Kubernetes leaves a broken link under the former name for a moment.
            let is_leftover =
                is_broken_link && before.values().any(|old| old.declaration.was_named(name));
            // An invalid file name is mapped to the closest valid one, such as `a b` to `a-b`. That
            // file must not replace the manifest of a real plugin `a-b`.
            let is_name_clash = !declaration.is_valid && self.tracked.contains_key(name);
            if is_foreign || is_leftover || is_name_clash {
                continue;
            }
            let manifest = TrackedManifest {
                declaration: declaration.clone(),
                identity: *identity,
                target_config: target_config.clone(),
                code_hash: listing.code_hashes.get(name.as_str()).copied(),
                has_backup: !is_broken_link && listing.disabled.contains_key(name),
                presence: Presence::Present,
            };
            self.tracked.insert(name.clone(), manifest);
        }
    }

    /// Lets each new subscriber that is a missing one under a new name take over its copies. The
    /// names that this settles are removed from `before`, so that `update` doesn't handle them
    /// again.
    fn apply_renames(
        &mut self,
        before: &mut BTreeMap<String, TrackedManifest>,
        now: Instant,
    ) -> Vec<Event> {
        let mut events = vec![];
        for (evidence, from, to) in self.possible_renames(before) {
            // Skip the pair if a stronger one has already used either name.
            let Some(old) = before.get(&from) else { continue };
            let Some(new) = self.tracked.get_mut(&to) else { continue };
            let has_taken_over_another = !new.declaration.former_names.is_empty();
            if has_taken_over_another {
                continue;
            }
            if evidence == RenameEvidence::Undecided {
                // Ignore the new subscriber until its code arrives, so that no event is copied
                // under both names.
                self.tracked.remove(&to);
            } else {
                new.declaration.former_names.clone_from(&old.declaration.former_names);
                new.declaration.former_names.push(FormerName { name: from.clone(), until: now });
                // The old name may still be tracked as a broken link.
                self.tracked.remove(&from);
                before.remove(&from);
                events.push(Event::Renamed { from, to: to.clone() });
            }
            // The previous scan may have seen the new file half written, and so as invalid.
            before.remove(&to);
        }
        events
    }

    /// Pairs each subscriber that is gone with each new one that resembles it. Returns the
    /// evidence, the old name and the new name, with the strongest evidence first.
    fn possible_renames(
        &self,
        before: &BTreeMap<String, TrackedManifest>,
    ) -> Vec<(RenameEvidence, String, String)> {
        let mut pairs = vec![];
        for (from, old) in before {
            let is_gone = self.tracked.get(from).is_none_or(TrackedManifest::is_broken_link);
            if !is_gone || !was_subscriber(before, from) {
                continue;
            }
            for (to, new) in self.tracked.iter().filter(|(name, _)| !was_subscriber(before, name)) {
                if let Some(evidence) = new.rename_evidence(old) {
                    pairs.push((evidence, from.clone(), to.clone()));
                }
            }
        }
        pairs.sort();
        pairs.reverse();
        pairs
    }

    /// Makes a renamed subscriber give up each former name that another plugin has now. If `crm`
    /// became `sales` and a new `crm` appears, the copies for `crm` belong to the new plugin.
    fn release_reused_names(&mut self) {
        let names = BTreeSet::from_iter(self.tracked.keys().cloned());
        for (own_name, manifest) in &mut self.tracked {
            manifest
                .declaration
                .former_names
                .retain(|former| former.name == *own_name || !names.contains(&former.name));
        }
    }

    /// Handles a manifest that still exists. If it is invalid now, its earlier content fills in
    /// what is unknown. If it has lost a subscription, that continues for the grace period, since
    /// the file may be only half saved.
    fn handle_still_present(&mut self, name: String, mut old: TrackedManifest, now: Instant) {
        let Some(new) = self.tracked.get_mut(&name) else { return };
        new.declaration.former_names.clone_from(&old.declaration.former_names);
        new.code_hash = new.code_hash.or(old.code_hash);
        if !new.declaration.is_valid {
            new.declaration.inherit(&old.declaration);
            new.target_config.clone_from(&old.target_config);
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
    /// end after the grace period. Otherwise a gap opens or continues.
    fn handle_absent(
        &mut self,
        name: String,
        mut old: TrackedManifest,
        is_disabled: bool,
        now: Instant,
    ) -> Option<Event> {
        let (since, event) = match old.presence {
            // Disabling a missing subscriber ends its gap early.
            Presence::Missing { since } if is_disabled => {
                return Some(Event::Abandoned { declaration: old.declaration, since });
            }
            Presence::Missing { since } => (since, None),
            // An invalid manifest that showed no subscription gets no gap either.
            _ if is_disabled || old.declaration.subscriptions.is_empty() => {
                self.keep_during_grace_period(name, old, now);
                return None;
            }
            _ => (now, Some(Event::GapOpened { name: name.clone() })),
        };
        if now < since + GRACE_PERIOD {
            self.deferred.insert(name.clone());
        }
        // During the gap it must get copies only of what it subscribed to. It would also get them
        // for the topics that it wanted to own, and for every topic if it counted as invalid.
        old.declaration.topics.clear();
        old.declaration.is_valid = true;
        self.tracked.insert(name, TrackedManifest { presence: Presence::Missing { since }, ..old });
        event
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

    /// Returns the evidence that this manifest is `old` under a new name, or `None` if it isn't.
    fn rename_evidence(&self, old: &TrackedManifest) -> Option<RenameEvidence> {
        let target_config = self.target_config.as_ref()?;
        let has_same_subscriptions = self.declaration.keeps_subscriptions_of(&old.declaration)
            && old.declaration.keeps_subscriptions_of(&self.declaration);
        let has_other_settings =
            old.target_config.as_ref().is_some_and(|old| old.settings != target_config.settings);
        if !has_same_subscriptions || has_other_settings {
            return None;
        }
        // The inode of a deleted file is soon reused, so trust it only if the previous scan still
        // saw the old file.
        if old.presence == Presence::Present && self.identity == old.identity {
            return Some(RenameEvidence::SameFile);
        }
        let old_target_config = old.target_config.as_ref()?;
        if self.code_hash.is_some() && self.code_hash == old.code_hash {
            Some(RenameEvidence::SameCode)
        } else if old_target_config == target_config && !target_config.settings.is_empty() {
            Some(RenameEvidence::SameTargetConfig)
        } else if self.code_hash.is_none() && old.code_hash.is_some() {
            Some(RenameEvidence::Undecided)
        } else {
            None
        }
    }
}
