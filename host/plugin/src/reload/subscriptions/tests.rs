//! Tests of when a subscription ends, and of what counts as a rename.
//!
//! A test lists the folder's manifests for each scan, and expects the subscribers after each.
//! `[(); 3].map(|()| files)` is three scans of the same files. Scans are one second apart, so the
//! grace period of two seconds ends at the third scan that sees a change.

use outboxd_core::{Order, Subscription, TopicPattern};

use super::*;

/// A manifest without settings. `_NAME` is a disabled one. Manifests with the same `inode` are the
/// same file, which may have been renamed.
fn file(name: &str, inode: u64, subscribe: &[&str]) -> ManifestFile {
    let subscriptions =
        subscribe.iter().map(|topic| Subscription(TopicPattern::parse(topic).unwrap())).collect();
    let declaration = Declaration {
        event_types: None,
        name: name.into(),
        is_valid: true,
        subscriptions,
        topics: vec![],
        order: Order::None,
        dead_letter_topic: None,
        renamed_from: None,
        is_twin: false,
        fingerprint: None,
        state: ManifestState::Present,
    };
    ManifestFile {
        path: name.into(),
        flaw: None,
        has_no_keys: false,
        declaration,
        // The device, inode, size, and time in seconds and nanoseconds.
        identity: Some((1, inode, 0, 0, 0)),
        settings: None,
    }
}

fn invalid(name: &str, inode: u64) -> ManifestFile {
    let mut file = file(name, inode, &[]);
    file.declaration.is_valid = false;
    file
}

/// A broken symbolic link in place of a manifest.
fn dangling(name: &str) -> ManifestFile {
    ManifestFile { identity: None, ..invalid(name, 0) }
}

fn crm() -> ManifestFile {
    file("crm", 1, &["orders"])
}

/// The subscriber `crm` under a new name.
fn sales() -> ManifestFile {
    let mut sales = file("sales", 2, &["orders"]);
    sales.declaration.renamed_from = Some("crm".into());
    sales
}

struct Scans {
    subscriptions: Subscriptions,
    now: Instant,
}

impl Scans {
    fn new() -> Scans {
        Scans { subscriptions: Subscriptions::default(), now: Instant::now() }
    }

    /// Scans a second later, and returns the subscribers.
    fn next(&mut self, files: Vec<ManifestFile>) -> String {
        let (disabled, manifests): (Vec<_>, Vec<_>) =
            files.into_iter().partition(|file| file.name().starts_with('_'));
        let disabled =
            disabled.iter().map(|file| (file.name()[1..].into(), file.identity.unwrap())).collect();
        self.now += Duration::from_secs(1);
        let listing = Listing {
            manifests: &manifests,
            disabled: &disabled,
            fingerprints: &BTreeMap::new(),
            left_out: &BTreeSet::new(),
        };
        self.subscriptions.update(&listing, self.now);
        let subscribers = self
            .subscriptions
            .manifests()
            .declarations
            .into_iter()
            .filter(Declaration::may_subscribe);
        Vec::from_iter(subscribers.map(|subscriber| subscriber.name)).join(" ")
    }
}

/// Starts with `crm`, and returns the subscribers after each further scan.
fn subscribers<const N: usize>(folders: [Vec<ManifestFile>; N]) -> [String; N] {
    let mut scans = Scans::new();
    scans.next(vec![crm()]);
    folders.map(|files| scans.next(files))
}

#[test]
fn a_disabled_or_removed_subscription_ends_after_the_grace_period() {
    assert_eq!(subscribers([(); 3].map(|()| vec![file("_crm", 1, &[])])), ["crm", "crm", ""]);
    assert_eq!(subscribers([(); 3].map(|()| vec![file("crm", 1, &[])])), ["crm", "crm", ""]);
}

#[test]
fn a_missing_subscriber_gets_copies_until_it_is_disabled() {
    assert_eq!(subscribers([(); 700].map(|()| vec![])), ["crm"; 700]);
    // A subscriber that is already missing gets no grace period when it is disabled.
    assert_eq!(subscribers([vec![], vec![file("_crm", 2, &[])]]), ["crm", ""]);
}

#[test]
fn a_backup_does_not_turn_a_deploy_into_an_unsubscribe() {
    // An operator keeps a backup `_crm.toml` beside `crm.toml`. A deploy deletes both, and restores
    // the backup first. That must not look as if `crm.toml` had been renamed to disable it.
    let backup = || file("_crm", 2, &[]);

    assert_eq!(
        subscribers([
            vec![crm(), backup()],
            vec![],
            vec![backup()],
            vec![backup()],
            vec![backup()]
        ]),
        ["crm"; 5]
    );
}

#[test]
fn a_replaced_subscription_overlaps_with_its_successor() {
    let mut scans = Scans::new();
    scans.next(vec![crm()]);

    let patterns = [(); 3].map(|()| {
        scans.next(vec![file("crm", 1, &["orders.*"])]);
        Vec::from_iter(
            scans.subscriptions.manifests().declarations[0]
                .subscriptions
                .iter()
                .map(ToString::to_string),
        )
        .join(" ")
    });

    assert_eq!(patterns, ["orders orders.*", "orders orders.*", "orders.*"]);
}

#[test]
fn an_invalid_manifest_never_ends_a_subscription() {
    assert_eq!(subscribers([(); 700].map(|()| vec![invalid("crm", 1)])), ["crm"; 700]);
    assert_eq!(subscribers([(); 700].map(|()| vec![dangling("crm")])), ["crm"; 700]);
}

#[test]
fn a_slow_save_whose_first_lines_are_valid_keeps_the_subscription() {
    let saves =
        [invalid("crm", 1), file("crm", 1, &[]), file("crm", 1, &[]), crm(), file("crm", 1, &[])];

    assert_eq!(subscribers(saves.map(|file| vec![file])), ["crm"; 5]);
}

#[test]
fn a_declared_rename_replaces_the_subscriber_and_so_does_its_rollback() {
    let folders = [vec![], vec![sales()], vec![sales()], vec![crm()], vec![crm()]];

    assert_eq!(subscribers(folders), ["crm", "sales", "sales", "crm", "crm"]);
}

#[test]
fn a_rename_in_a_config_map_is_one_swap() {
    // Kubernetes swaps a ConfigMap's files at once, but leaves a broken link under the former name
    // for a moment.
    let folders = [vec![dangling("crm"), sales()], vec![dangling("crm"), sales()], vec![sales()]];

    assert_eq!(subscribers(folders), ["sales"; 3]);
}

#[test]
fn another_subscriber_replaces_neither_a_missing_one_nor_one_that_is_still_there() {
    assert_eq!(subscribers([vec![file("lake", 1, &["orders"])]]), ["crm lake"]);
    assert_eq!(subscribers([vec![crm(), sales()]]), ["crm sales"]);
}
