//! Tracks the folder's subscribers from scan to scan, and decides when a subscription ends. It does no I/O.
//!
//! An event is copied only once, so a subscriber that disappears during a deploy would miss events permanently. A missing
//! manifest therefore opens a *gap*, in which the subscriber still gets copies. Only an edit or `_NAME.toml` shows the
//! intent to unsubscribe.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::manifests::{Destination, Flaw, Identity, ManifestFile};
use crate::serving::{Declared, FormerName};
use crate::sightings::{GAP_MAX, Roster};

/// How long a file must be missing or shortened for that to count. Editors and rsync delete files and recreate them.
pub(super) const GRACE: Duration = Duration::from_secs(2);

/// The manifests that count for fan-out, by plugin name.
#[derive(Default)]
pub(super) struct Subscriptions {
    members: BTreeMap<String, Member>,
    /// Each `_NAME.toml`, by `NAME`.
    disabled: BTreeSet<String>,
    /// The plugins whose change is not accepted yet. They must be neither loaded, replaced nor unloaded.
    pub(super) deferred: BTreeSet<String>,
}

/// What a scan has seen.
pub(super) struct Listing<'a> {
    pub(super) manifests: &'a [ManifestFile],
    /// Each `_NAME.toml`, by `NAME`.
    pub(super) disabled: &'a BTreeMap<String, Identity>,
    /// The SHA-256 of each plugin's code.
    pub(super) code: BTreeMap<&'a str, [u8; 32]>,
}

pub(super) enum Event {
    GapOpened {
        name: String,
    },
    /// The subscriber has not returned, so the copies that it got `since` then are surplus.
    Abandoned {
        declared: Declared,
        since: Instant,
    },
    Renamed {
        from: String,
        to: String,
    },
}

#[derive(Clone)]
struct Member {
    declared: Declared,
    identity: Option<Identity>,
    destination: Option<Destination>,
    code: Option<[u8; 32]>,
    /// A `_NAME.toml` existed beside the manifest, so it is a backup and shows no intent.
    has_backup: bool,
    presence: Presence,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    Present,
    /// Its manifest was disabled, or has lost a subscription.
    Ending {
        since: Instant,
    },
    Missing {
        since: Instant,
    },
}

/// How sure it is that a newcomer is a missing subscriber's rename. A wrong guess would send that subscriber's events to
/// another handler, so equal settings count only if there are any.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Likeness {
    /// Its code decides, and has not arrived yet.
    Undecided,
    SameDestination,
    SameCode,
    SameFile,
}

impl Subscriptions {
    /// Applies the result of one scan.
    pub(super) fn update(&mut self, listing: &Listing, now: Instant) -> Vec<Event> {
        let mut before = std::mem::take(&mut self.members);
        before.retain(|_, old| old.declared.may_subscribe());
        self.deferred.clear();
        self.disabled = listing.disabled.keys().cloned().collect();
        self.add_present(listing, &before);
        let mut events = self.find_renames(&mut before, now);
        for (name, old) in before {
            if self.members.contains_key(&name) {
                self.keep_edited(name, old, now);
            } else {
                let disabled = listing.disabled.get(&name);
                let is_disabled = disabled.is_some_and(|file| !old.has_backup || Some(*file) == old.identity);
                events.extend(self.keep_absent(name, old, is_disabled, now));
            }
        }
        // A plugin that takes up another's former name gets that name's copies.
        let names = BTreeSet::from_iter(self.members.keys().cloned());
        for (own, member) in &mut self.members {
            member.declared.former_names.retain(|former| former.name == *own || !names.contains(&former.name));
        }
        events
    }

    /// Ends the gaps that have lasted for [`GAP_MAX`].
    pub(super) fn expire(&mut self, now: Instant) -> Vec<Event> {
        let mut events = vec![];
        self.members.retain(|_, member| match member.presence {
            Presence::Missing { since } if now >= since + GAP_MAX => {
                events.push(Event::Abandoned { declared: member.declared.clone(), since });
                false
            }
            _ => true,
        });
        events
    }

    pub(super) fn declared(&self) -> Vec<Declared> {
        self.members.values().map(|member| member.declared.clone()).collect()
    }

    pub(super) fn roster(&self) -> Roster {
        let mut roster = Roster { decided: self.disabled.clone(), ..Roster::default() };
        for (name, Member { declared, presence, .. }) in &self.members {
            roster.decided.remove(name);
            if !matches!(presence, Presence::Missing { .. }) {
                roster.present.extend(declared.subscribers());
                roster.decided.extend(declared.is_valid.then(|| name.clone()));
                roster.decided.extend(declared.former_names.iter().map(|former| former.name.clone()));
            }
        }
        roster
    }

    /// Code without a manifest owns the topic of its name. Returns whether a missing subscriber's code would thereby take a
    /// topic from its subscribers.
    pub(super) fn would_take_its_own_topic(&self, name: &str) -> bool {
        self.members.get(name).is_some_and(|member| matches!(member.presence, Presence::Missing { .. }))
            && self.members.values().any(|member| member.declared.subscribes_to(name))
    }

    fn add_present(&mut self, listing: &Listing, before: &BTreeMap<String, Member>) {
        for ManifestFile { declared, identity, flaw, destination, .. } in listing.manifests {
            let name = &declared.name;
            let is_foreign = *flaw == Some(Flaw::Foreign) && !has_subscribed(before, name);
            // Kubernetes leaves the link of a renamed file dangling for a moment.
            let is_leftover = identity.is_none() && before.values().any(|old| old.declared.was_named(name));
            // A file with an invalid name may have been given the name of a real plugin.
            if is_foreign || is_leftover || (!declared.is_valid && self.members.contains_key(name)) {
                continue;
            }
            let member = Member {
                declared: declared.clone(),
                identity: *identity,
                destination: destination.clone(),
                code: listing.code.get(name.as_str()).copied(),
                has_backup: identity.is_some() && listing.disabled.contains_key(name),
                presence: Presence::Present,
            };
            self.members.insert(name.clone(), member);
        }
    }

    /// Passes the copies of absent subscribers on to the newcomers that are like them, and removes them from `before`.
    fn find_renames(&mut self, before: &mut BTreeMap<String, Member>, now: Instant) -> Vec<Event> {
        let is_absent = |name: &String| self.members.get(name).is_none_or(|new| new.identity.is_none());
        let mut pairs = vec![];
        for (from, old) in before.iter().filter(|(name, _)| is_absent(name) && has_subscribed(before, name)) {
            let newcomers = self.members.iter().filter(|(name, _)| !has_subscribed(before, name));
            pairs.extend(newcomers.filter_map(|(to, new)| Some((new.likeness(old)?, from.clone(), to.clone()))));
        }
        pairs.sort();
        let mut events = vec![];
        for (likeness, from, to) in pairs.into_iter().rev() {
            let new = self.members.get_mut(&to).filter(|new| new.declared.former_names.is_empty());
            let (Some(old), Some(new)) = (before.get(&from), new) else { continue };
            if likeness == Likeness::Undecided {
                // It starts when its code arrives, so that no event is copied under both names.
                self.members.remove(&to);
            } else {
                new.declared.former_names.clone_from(&old.declared.former_names);
                new.declared.former_names.push(FormerName { name: from.clone(), until: now });
                self.members.remove(&from);
                before.remove(&from);
                events.push(Event::Renamed { from, to: to.clone() });
            }
            before.remove(&to);
        }
        events
    }

    /// Carries over what a manifest that still exists does not say, or may only seem to have lost.
    fn keep_edited(&mut self, name: String, mut old: Member, now: Instant) {
        let Some(new) = self.members.get_mut(&name) else { return };
        new.declared.former_names.clone_from(&old.declared.former_names);
        new.code = new.code.or(old.code);
        if !new.declared.is_valid {
            new.declared.inherit(&old.declared);
            new.destination.clone_from(&old.destination);
        }
        let is_ending = match new.declared.is_valid {
            true => !new.declared.keeps_subscriptions_of(&old.declared),
            false => new.identity.is_none() && old.identity.is_some(),
        };
        if is_ending {
            // Subscriptions that the same edit adds start at once.
            old.declared.add_subscriptions_of(&new.declared);
            self.keep_for_grace(name, old, now);
        }
    }

    fn keep_absent(&mut self, name: String, mut old: Member, is_disabled: bool, now: Instant) -> Option<Event> {
        let (since, event) = match old.presence {
            Presence::Missing { since } if is_disabled => {
                return Some(Event::Abandoned { declared: old.declared, since });
            }
            Presence::Missing { since } => (since, None),
            _ if is_disabled || old.declared.subscriptions.is_empty() => {
                self.keep_for_grace(name, old, now);
                return None;
            }
            _ => (now, Some(Event::GapOpened { name: name.clone() })),
        };
        if now < since + GRACE {
            self.deferred.insert(name.clone());
        }
        // It gets what it subscribed to, and none of the surplus copies of a broken manifest.
        old.declared.is_valid = true;
        old.declared.topics.clear();
        self.members.insert(name, Member { presence: Presence::Missing { since }, ..old });
        event
    }

    fn keep_for_grace(&mut self, name: String, old: Member, now: Instant) {
        let since = if let Presence::Ending { since } = old.presence { since } else { now };
        if now < since + GRACE {
            self.members.insert(name.clone(), Member { presence: Presence::Ending { since }, ..old });
            self.deferred.insert(name);
        }
    }
}

fn has_subscribed(members: &BTreeMap<String, Member>, name: &str) -> bool {
    members.get(name).is_some_and(|member| !member.declared.subscriptions.is_empty())
}

impl Member {
    fn likeness(&self, old: &Member) -> Option<Likeness> {
        let destination = self.destination.as_ref()?;
        let has_same_subscriptions =
            self.declared.keeps_subscriptions_of(&old.declared) && old.declared.keeps_subscriptions_of(&self.declared);
        if !has_same_subscriptions || old.destination.as_ref().is_some_and(|old| old.settings != destination.settings) {
            return None;
        }
        // The inode of a deleted file is soon reused.
        if old.presence == Presence::Present && self.identity == old.identity {
            return Some(Likeness::SameFile);
        }
        let has_same_destination = old.destination.as_ref()? == destination && !destination.settings.is_empty();
        match self.code {
            Some(_) if self.code == old.code => Some(Likeness::SameCode),
            _ if has_same_destination => Some(Likeness::SameDestination),
            None if old.code.is_some() => Some(Likeness::Undecided),
            _ => None,
        }
    }
}
