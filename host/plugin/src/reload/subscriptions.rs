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

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::manifests::{Destination, Flaw, FileIdentity, ManifestFile};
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
    pub(super) code: BTreeMap<&'a str, [u8; 32]>,
}

/// A change that `gaps.rs` acts on.
pub(super) enum Event {
    /// A subscriber's manifest has disappeared.
    GapOpened {
        name: String,
    },
    /// The subscriber has not returned, so the copies that it got after `since` are not needed.
    Abandoned {
        declaration: Declaration,
        since: Instant,
    },
    /// A new subscriber takes over the copies of one that has disappeared.
    Renamed {
        from: String,
        to: String,
    },
}

/// A manifest that is in the folder, or was until recently.
#[derive(Clone)]
struct TrackedManifest {
    declaration: Declaration,
    identity: Option<FileIdentity>,
    destination: Option<Destination>,
    code: Option<[u8; 32]>,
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
/// A wrong guess would send the missing subscriber's events to another handler, so two manifests
/// without any settings don't count as having the same destination.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RenameEvidence {
    /// Only the new subscriber's code can tell, and that file has not arrived yet.
    Undecided,
    SameDestination,
    SameCode,
    SameFile,
}

impl Subscriptions {
    /// Applies the result of one scan.
    pub(super) fn update(&mut self, listing: &Listing, now: Instant) -> Vec<Event> {
        let mut before = std::mem::take(&mut self.tracked);
        before.retain(|_, old| old.declaration.may_subscribe());
        self.deferred.clear();
        self.disabled = listing.disabled.keys().cloned().collect();
        self.add_present(listing, &before);
        let mut events = self.find_renames(&mut before, now);
        for (name, old) in before {
            if self.tracked.contains_key(&name) {
                self.handle_edited(name, old, now);
            } else {
                let disabled = listing.disabled.get(&name);
                let is_disabled = disabled.is_some_and(|file| !old.has_backup || Some(*file) == old.identity);
                events.extend(self.handle_absent(name, old, is_disabled, now));
            }
        }
        // If a plugin now has another one's former name, it gets the copies under that name itself.
        let names = BTreeSet::from_iter(self.tracked.keys().cloned());
        for (own_name, manifest) in &mut self.tracked {
            manifest.declaration.former_names.retain(|former| former.name == *own_name || !names.contains(&former.name));
        }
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

    /// Returns the subscriptions to record in the database for other relays.
    pub(super) fn roster(&self) -> Roster {
        let mut roster = Roster { fully_known: self.disabled.clone(), ..Roster::default() };
        for (name, TrackedManifest { declaration, presence, .. }) in &self.tracked {
            roster.fully_known.remove(name);
            if !matches!(presence, Presence::Missing { .. }) {
                roster.present.extend(declaration.subscribers());
                roster.fully_known.extend(declaration.is_valid.then(|| name.clone()));
                roster.fully_known.extend(declaration.former_names.iter().map(|former| former.name.clone()));
            }
        }
        roster
    }

    /// Returns whether loading a missing subscriber's code would take a topic from its subscribers.
    /// That can happen because code without a manifest owns the topic that has the plugin's name.
    pub(super) fn would_take_its_own_topic(&self, name: &str) -> bool {
        self.tracked.get(name).is_some_and(|manifest| matches!(manifest.presence, Presence::Missing { .. }))
            && self.tracked.values().any(|manifest| manifest.declaration.subscribes_to(name))
    }

    /// Starts tracking the manifests that are in the folder now.
    fn add_present(&mut self, listing: &Listing, before: &BTreeMap<String, TrackedManifest>) {
        for ManifestFile { declaration, identity, flaw, destination, .. } in listing.manifests {
            let name = &declaration.name;
            let is_foreign = *flaw == Some(Flaw::Foreign) && !has_subscribed(before, name);
            // Kubernetes leaves the link of a renamed file dangling for a moment.
            let is_leftover = identity.is_none() && before.values().any(|old| old.declaration.was_named(name));
            // A file with an invalid name may have been given the name of a real plugin.
            if is_foreign || is_leftover || (!declaration.is_valid && self.tracked.contains_key(name)) {
                continue;
            }
            let manifest = TrackedManifest {
                declaration: declaration.clone(),
                identity: *identity,
                destination: destination.clone(),
                code: listing.code.get(name.as_str()).copied(),
                has_backup: identity.is_some() && listing.disabled.contains_key(name),
                presence: Presence::Present,
            };
            self.tracked.insert(name.clone(), manifest);
        }
    }

    /// Matches missing subscribers with new ones, strongest evidence first. Each match becomes a
    /// rename, and is removed from `before`.
    fn find_renames(&mut self, before: &mut BTreeMap<String, TrackedManifest>, now: Instant) -> Vec<Event> {
        let is_absent = |name: &String| self.tracked.get(name).is_none_or(|new| new.identity.is_none());
        let mut pairs = vec![];
        for (from, old) in before.iter().filter(|(name, _)| is_absent(name) && has_subscribed(before, name)) {
            let newcomers = self.tracked.iter().filter(|(name, _)| !has_subscribed(before, name));
            pairs.extend(newcomers.filter_map(|(to, new)| Some((new.rename_evidence(old)?, from.clone(), to.clone()))));
        }
        pairs.sort();
        let mut events = vec![];
        for (rename_evidence, from, to) in pairs.into_iter().rev() {
            let new = self.tracked.get_mut(&to).filter(|new| new.declaration.former_names.is_empty());
            let (Some(old), Some(new)) = (before.get(&from), new) else { continue };
            if rename_evidence == RenameEvidence::Undecided {
                // Ignore the new subscriber until its code arrives, so that no event is copied
                // under both names.
                self.tracked.remove(&to);
            } else {
                new.declaration.former_names.clone_from(&old.declaration.former_names);
                new.declaration.former_names.push(FormerName { name: from.clone(), until: now });
                self.tracked.remove(&from);
                before.remove(&from);
                events.push(Event::Renamed { from, to: to.clone() });
            }
            before.remove(&to);
        }
        events
    }

    /// Handles a manifest that still exists. If it is invalid now, its earlier content fills in
    /// what is unknown. If it has lost a subscription, that continues for the grace period, since
    /// the file may be only half saved.
    fn handle_edited(&mut self, name: String, mut old: TrackedManifest, now: Instant) {
        let Some(new) = self.tracked.get_mut(&name) else { return };
        new.declaration.former_names.clone_from(&old.declaration.former_names);
        new.code = new.code.or(old.code);
        if !new.declaration.is_valid {
            new.declaration.inherit(&old.declaration);
            new.destination.clone_from(&old.destination);
        }
        let is_ending = if new.declaration.is_valid {
            !new.declaration.keeps_subscriptions_of(&old.declaration)
        } else {
            // The file has become a broken symbolic link.
            new.identity.is_none() && old.identity.is_some()
        };
        if is_ending {
            // Subscriptions that the same edit adds start at once.
            old.declaration.add_subscriptions_of(&new.declaration);
            self.keep_during_grace_period(name, old, now);
        }
    }

    /// Handles a manifest that is no longer in the folder. If it was disabled, its subscriptions
    /// end after the grace period. Otherwise a gap opens or continues.
    fn handle_absent(&mut self, name: String, mut old: TrackedManifest, is_disabled: bool, now: Instant) -> Option<Event> {
        let (since, event) = match old.presence {
            Presence::Missing { since } if is_disabled => {
                return Some(Event::Abandoned { declaration: old.declaration, since });
            }
            Presence::Missing { since } => (since, None),
            _ if is_disabled || old.declaration.subscriptions.is_empty() => {
                self.keep_during_grace_period(name, old, now);
                return None;
            }
            _ => (now, Some(Event::GapOpened { name: name.clone() })),
        };
        if now < since + GRACE_PERIOD {
            self.deferred.insert(name.clone());
        }
        // During the gap it gets only what it subscribed to. An invalid manifest would get a copy
        // of everything, so mark it as valid.
        old.declaration.is_valid = true;
        old.declaration.topics.clear();
        self.tracked.insert(name, TrackedManifest { presence: Presence::Missing { since }, ..old });
        event
    }

    /// Keeps the earlier manifest in effect, unless its grace period is over.
    fn keep_during_grace_period(&mut self, name: String, old: TrackedManifest, now: Instant) {
        let since = if let Presence::Ending { since } = old.presence { since } else { now };
        if now < since + GRACE_PERIOD {
            self.tracked.insert(name.clone(), TrackedManifest { presence: Presence::Ending { since }, ..old });
            self.deferred.insert(name);
        }
    }
}

fn has_subscribed(tracked: &BTreeMap<String, TrackedManifest>, name: &str) -> bool {
    tracked.get(name).is_some_and(|manifest| !manifest.declaration.subscriptions.is_empty())
}

impl TrackedManifest {
    /// Returns the evidence that this manifest is `old` under a new name, or `None` if it isn't.
    fn rename_evidence(&self, old: &TrackedManifest) -> Option<RenameEvidence> {
        let destination = self.destination.as_ref()?;
        let has_same_subscriptions =
            self.declaration.keeps_subscriptions_of(&old.declaration) && old.declaration.keeps_subscriptions_of(&self.declaration);
        if !has_same_subscriptions || old.destination.as_ref().is_some_and(|old| old.settings != destination.settings) {
            return None;
        }
        // The inode of a deleted file is soon reused, so trust it only if the previous scan still
        // saw the old file.
        if old.presence == Presence::Present && self.identity == old.identity {
            return Some(RenameEvidence::SameFile);
        }
        let has_same_destination = old.destination.as_ref()? == destination && !destination.settings.is_empty();
        match self.code {
            Some(_) if self.code == old.code => Some(RenameEvidence::SameCode),
            _ if has_same_destination => Some(RenameEvidence::SameDestination),
            None if old.code.is_some() => Some(RenameEvidence::Undecided),
            _ => None,
        }
    }
}
