//! Recognizes subscribers that were copied or renamed, which would get every event twice. It does
//! no I/O.
//!
//! Two subscribers are *twins* if they have the same fingerprint: equal code, subscriptions,
//! settings and grants. A new twin takes the other's place if that one's manifest is missing, and
//! is refused otherwise. A backup of a manifest is recognized by its name, since the original is
//! usually edited next.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use crate::declaration::{Declaration, ManifestState};
use crate::sightings::Subscriber;

/// What the folder's manifests say.
#[derive(Default)]
pub(crate) struct Manifests {
    pub(crate) declarations: Vec<Declaration>,
    /// The names that have a `_NAME.toml`.
    pub(crate) disabled: BTreeSet<String>,
}

/// What the outboxes have recorded.
#[derive(Default)]
pub(crate) struct Records {
    /// The subscribers that get copies.
    pub(crate) subscribers: BTreeSet<Subscriber>,
    /// The plugins that have delivered a message. They are only read if they matter.
    pub(crate) delivered: BTreeSet<String>,
}

/// The manifests that count.
#[derive(Default)]
pub(crate) struct Resolved {
    pub(crate) declarations: Vec<Declaration>,
    pub(crate) refused: BTreeMap<String, Refusal>,
    /// The names that get no copies: the refused ones, and those whose place a twin has taken.
    pub(crate) left_out: BTreeSet<String>,
    /// Whether the result depends on which plugins have delivered.
    pub(crate) needs_proofs: bool,
}

/// Why a plugin gets no messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    BackupOf(String),
    CopyOf(String),
    /// Its twin's manifest has only just disappeared, and may return.
    MayBeRenamed,
}

impl Refusal {
    pub(crate) fn error(&self, name: &str) -> Option<String> {
        Some(match self {
            Refusal::BackupOf(original) => format!(
                "it is named like a backup of {original}.toml, and would send each message again; move {name}.toml out of the folder"
            ),
            Refusal::CopyOf(original) => format!(
                "it has the code, subscriptions and settings of {original}, and would send each event again; change its settings, or remove {name}.toml"
            ),
            Refusal::MayBeRenamed => return None,
        })
    }
}

pub(crate) fn resolve(manifests: &Manifests, records: &Records) -> Resolved {
    let mut judge =
        Judge { manifests, records, refused: BTreeMap::new(), formers: BTreeMap::new() };
    let present = || manifests.declarations.iter().filter(|it| it.state == ManifestState::Present);
    for declaration in present() {
        judge.refused.extend(judge.backup_refusal(declaration).map(|it| (&*declaration.name, it)));
    }
    for declaration in present() {
        if judge.refused.contains_key(&*declaration.name) {
            continue;
        }
        match judge.twin_refusal(declaration) {
            Some(refusal) => drop(judge.refused.insert(&declaration.name, refusal)),
            None => judge
                .formers
                .extend(judge.missing_twin(declaration).map(|it| (&*declaration.name, it))),
        }
    }
    for declaration in present() {
        judge.formers.extend(judge.recorded_former(declaration).map(|it| (&*declaration.name, it)));
    }

    let Judge { refused, formers, .. } = &judge;
    let left_out =
        BTreeSet::from_iter(refused.keys().chain(formers.values()).map(|it| it.to_string()));
    let counted = manifests.declarations.iter().filter(|it| !left_out.contains(&it.name));
    let completed = |declaration: &Declaration| {
        let former = formers.get(&*declaration.name).map(|it| it.to_string());
        Declaration {
            is_twin: former.is_some(),
            renamed_from: former.or_else(|| declaration.renamed_from.clone()),
            fingerprint: judge.fingerprint(&declaration.name).map(Into::into),
            ..declaration.clone()
        }
    };
    Resolved {
        declarations: counted.map(completed).collect(),
        needs_proofs: !refused.is_empty() || warnings(&manifests.declarations).next().is_some(),
        refused: refused
            .iter()
            .map(|(name, refusal)| (name.to_string(), refusal.clone()))
            .collect(),
        left_out,
    }
}

/// Warns about equal subscribers. Without the records, it can't tell whether a relay refuses one.
pub(crate) fn warnings(declarations: &[Declaration]) -> impl Iterator<Item = String> {
    declarations.iter().enumerate().filter_map(|(index, second)| {
        let first = declarations[..index].iter().find(|first| first.is_twin_of(second))?;
        Some(format!(
            "the subscribers {} and {} are equal, so each event is sent twice; if only one of them is new, a relay refuses it",
            first.name, second.name
        ))
    })
}

/// The decisions so far.
struct Judge<'a> {
    manifests: &'a Manifests,
    records: &'a Records,
    refused: BTreeMap<&'a str, Refusal>,
    /// The name whose place each twin has taken.
    formers: BTreeMap<&'a str, &'a str>,
}

impl<'a> Judge<'a> {
    fn backup_refusal(&self, plugin: &Declaration) -> Option<Refusal> {
        let original = original_of_backup(&plugin.name)?;
        let has_original =
            self.declaration(original).is_some() || self.records_of(original).next().is_some();
        let is_refused = has_original && !self.records.delivered.contains(&plugin.name);
        is_refused.then(|| Refusal::BackupOf(original.into()))
    }

    /// Refuses a new subscriber beside its twin.
    fn twin_refusal(&self, plugin: &Declaration) -> Option<Refusal> {
        let is_unrecorded = self.records_of(&plugin.name).next().is_none();
        let mut twins = self.manifests.declarations.iter().filter(|other| {
            other.name != plugin.name
                && !self.refused.contains_key(&*other.name)
                && plugin.fingerprint.is_some()
                && self.fingerprint(&other.name) == plugin.fingerprint.as_deref()
                && self.is_established(other)
        });
        twins.find_map(|twin| {
            // After a rename, the two names are one subscriber, although both have delivered.
            let was_replaced = is_unrecorded && self.replaced_by(&twin.name) == Some(&plugin.name);
            match twin.state {
                ManifestState::Present if was_replaced || !self.is_established(plugin) => {
                    Some(Refusal::CopyOf(twin.name.clone()))
                }
                ManifestState::JustMissing if is_unrecorded => Some(Refusal::MayBeRenamed),
                _ => None,
            }
        })
    }

    /// Returns the subscriber whose place a new one takes. One that has had copies of its own
    /// takes none, since it would send those events twice.
    fn missing_twin(&self, plugin: &Declaration) -> Option<&'a str> {
        let fingerprint = plugin.fingerprint.as_deref()?;
        if plugin.renamed_from.is_some() || self.records_of(&plugin.name).next().is_some() {
            return None;
        }
        let is_missing = |name: &str| match self.declaration(name) {
            Some(declaration) => declaration.state == ManifestState::Missing,
            None => !self.manifests.disabled.contains(name),
        };
        self.records.subscribers.iter().map(|it| it.name.as_str()).find(|name| {
            is_missing(name)
                && self.fingerprint(name) == Some(fingerprint)
                && !self.formers.values().any(|former| former == name)
        })
    }

    /// Returns the name whose place a twin took earlier, until that name is disabled or used again.
    fn recorded_former(&self, plugin: &Declaration) -> Option<&'a str> {
        let former = self.replaced_by(&plugin.name)?;
        let is_used = self.declaration(former).is_some_and(|it| it.state != ManifestState::Missing)
            && !self.refused.contains_key(former);
        let has_ended = is_used || self.manifests.disabled.contains(former);
        (!has_ended && plugin.renamed_from.is_none()).then_some(former)
    }

    /// Whether a subscriber has delivered, or already gets copies as it is now.
    fn is_established(&self, plugin: &Declaration) -> bool {
        let fingerprint = self.fingerprint(&plugin.name);
        self.records.delivered.contains(&plugin.name)
            || self.formers.contains_key(&*plugin.name)
            || self.records_of(&plugin.name).any(|it| it.fingerprint.as_deref() == fingerprint)
    }

    /// A subscriber whose files are missing or broken has the fingerprint that was recorded.
    fn fingerprint(&self, name: &str) -> Option<&'a str> {
        let declared = self.declaration(name).and_then(|it| it.fingerprint.as_deref());
        declared.or_else(|| self.records_of(name).find_map(|it| it.fingerprint.as_deref()))
    }

    /// Returns the name that the records say `twin` has replaced.
    fn replaced_by(&self, twin: &str) -> Option<&'a str> {
        self.records_of(twin).filter(|it| it.is_twin).find_map(|it| it.former_name.as_deref())
    }

    fn declaration(&self, name: &str) -> Option<&'a Declaration> {
        self.manifests.declarations.iter().find(|it| it.name == name)
    }

    fn records_of<'n>(&self, name: &'n str) -> impl Iterator<Item = &'a Subscriber> + use<'a, 'n> {
        self.records.subscribers.iter().filter(move |it| it.name == name)
    }
}

/// Returns `crm` for `crm.bak` and the like, and for the files of `git mergetool`, such as
/// `crm_LOCAL_4711`.
fn original_of_backup(name: &str) -> Option<&str> {
    let of_merge_tool = || {
        let (rest, process) = name.rsplit_once('_')?;
        let (original, side) = rest.rsplit_once('_')?;
        let is_side = ["BACKUP", "BASE", "LOCAL", "REMOTE"].contains(&side);
        (is_side && process.parse::<u32>().is_ok()).then_some(original)
    };
    let suffixes = [".bak", ".backup", ".old", ".orig"];
    suffixes.into_iter().find_map(|suffix| name.strip_suffix(suffix)).or_else(of_merge_tool)
}
