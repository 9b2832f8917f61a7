//! A folder is written `NAME=FINGERPRINT …`. A name that ends with `?` has just gone missing, and
//! one with `!` is missing. `_NAME` is disabled.

use super::*;
use crate::ManifestRules;

fn manifests(folder: &str) -> Manifests {
    let manifest = ManifestRules::default().parse("any", "subscribe = ['orders']").unwrap();
    let (disabled, files): (Vec<_>, Vec<_>) =
        folder.split_whitespace().partition(|file| file.starts_with('_'));
    let declaration = |file: &str| {
        let (name, fingerprint) = file.split_once('=').unwrap();
        Declaration {
            fingerprint: Some(fingerprint.to_owned()).filter(|it| !it.is_empty()),
            state: match name.chars().last() {
                Some('?') => ManifestState::JustMissing,
                Some('!') => ManifestState::Missing,
                _ => ManifestState::Present,
            },
            ..Declaration::of(name.trim_end_matches(['?', '!']), &manifest)
        }
    };
    Manifests {
        declarations: files.into_iter().map(declaration).collect(),
        disabled: disabled.into_iter().map(|file| file[1..].into()).collect(),
    }
}

/// Deploys the folders in turn, and returns who gets copies in the end, as `NAME` or `NAME<FORMER`.
/// Like a relay, it records the present subscribers and forgets those that are left out.
fn subscribers(delivered: &str, folders: &[&str]) -> String {
    let delivered = delivered.split_whitespace().map(Into::into).collect();
    let mut records = Records { delivered, ..Records::default() };
    let mut resolved = Resolved::default();
    for folder in folders.iter().flat_map(|folder| [folder; 2]) {
        resolved = resolve(&manifests(folder), &records);
        let roster = crate::sightings::Roster::of(&resolved, &manifests(folder).disabled);
        records.subscribers.retain(|it| !roster.fully_known.contains(&it.name));
        records.subscribers.extend(roster.present);
    }
    let describe = |it: &Declaration| match &it.renamed_from {
        Some(former) => format!("{}<{former}", it.name),
        None => it.name.clone(),
    };
    Vec::from_iter(resolved.declarations.iter().map(describe)).join(" ")
}

#[test]
fn a_copy_is_refused_until_it_differs() {
    assert_eq!(subscribers("", &["crm=a", "copy=a crm=a"]), "crm");
    assert_eq!(subscribers("crm", &["copy=a crm=a"]), "crm");
    assert_eq!(subscribers("", &["crm=a", "copy=a crm=a", "copy=b crm=a"]), "copy crm");
}

#[test]
fn a_copy_stays_refused_while_the_original_is_broken_or_briefly_missing() {
    assert_eq!(subscribers("", &["crm=a", "copy=a crm=", "copy=a crm?=a", "copy=a crm=a"]), "crm");
}

#[test]
fn a_copy_whose_code_arrives_late_is_refused() {
    assert_eq!(subscribers("", &["crm=a", "copy= crm=a", "copy=a crm=a"]), "crm");
}

#[test]
fn equal_subscribers_keep_working_if_they_have_delivered_or_started_together() {
    assert_eq!(subscribers("crm lake", &["crm=a lake=a"]), "crm lake");
    assert_eq!(subscribers("", &["crm=a lake=a", "crm=a lake=a"]), "crm lake");
    assert_eq!(subscribers("crm lake", &["crm=a _lake", "crm=a lake=a"]), "crm lake");
    assert_eq!(subscribers("", &["crm=a lake=a", "crm!=a lake=a"]), "crm lake");
}

#[test]
fn a_backup_is_refused_by_its_name_unless_it_has_delivered() {
    for backup in ["crm.bak", "crm.orig", "crm_BASE_4711", "crm_REMOTE_9"] {
        let folder = format!("crm=a {backup}=b");

        assert_eq!(subscribers("", &[&folder]), "crm");
        assert_eq!(subscribers(backup, &[&folder]), format!("crm {backup}"));
    }
    assert_eq!(subscribers("", &["crm=a", "crm!=a crm.bak=a"]), "crm");
    assert_eq!(subscribers("", &["crm.bak=a crm_BASE_x=b lake=c"]), "crm.bak crm_BASE_x lake");
}

#[test]
fn a_twin_takes_the_place_of_a_missing_subscriber_also_after_a_restart() {
    assert_eq!(subscribers("", &["crm=a", "crm?=a sales=a"]), "crm");
    assert_eq!(subscribers("", &["crm=a", "crm?=a sales=a", "crm!=a sales=a"]), "sales<crm");
    assert_eq!(subscribers("", &["crm=a", "sales=a", "sales=b"]), "sales<crm");
    assert_eq!(subscribers("", &["crm=a", "one=a two=a"]), "one<crm");
    assert_eq!(subscribers("", &["crm=a", "crm!=a sales=b"]), "crm sales");
    assert_eq!(subscribers("", &["crm=a", "_crm sales=a"]), "sales");
}

#[test]
fn a_rename_can_be_rolled_back_and_never_leaves_two_subscribers() {
    let after_rename = |folder| subscribers("crm sales", &["crm=a", "sales=a", folder]);

    assert_eq!(after_rename("crm=a"), "crm<sales");
    assert_eq!(after_rename("crm=a sales=a"), "sales<crm");
}

#[test]
fn a_former_name_is_free_once_it_is_disabled_or_used_for_another_subscriber() {
    assert_eq!(subscribers("", &["crm=a", "sales=a", "_crm sales=a", "sales=a"]), "sales");
    assert_eq!(subscribers("", &["crm=a", "sales=a", "crm=b sales=a"]), "crm sales");
}
