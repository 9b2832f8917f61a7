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
        former_names: vec![],
    };
    let target_config = Some(TargetConfig { settings: BTreeMap::new(), hosts: vec![] });
    ManifestFile {
        path: name.into(),
        flaw: None,
        declaration,
        // The device, inode, size, and time in seconds and nanoseconds.
        identity: Some((1, inode, 0, 0, 0)),
        target_config,
    }
}

fn webhook(name: &str, inode: u64, url: &str) -> ManifestFile {
    let target_config =
        Some(TargetConfig { settings: [("url".into(), url.into())].into(), hosts: vec![] });
    ManifestFile { target_config, ..file(name, inode, &["orders"]) }
}

fn invalid(name: &str, inode: u64) -> ManifestFile {
    let mut file = ManifestFile { target_config: None, ..file(name, inode, &[]) };
    file.declaration.is_valid = false;
    file
}

/// A broken symbolic link in place of a manifest.
fn dangling(name: &str) -> ManifestFile {
    ManifestFile { identity: None, ..invalid(name, 0) }
}

fn crm() -> ManifestFile {
    webhook("crm", 1, "/crm")
}

/// The subscriber `crm` under a new name.
fn sales() -> ManifestFile {
    webhook("sales", 2, "/crm")
}

struct Scans {
    subscriptions: Subscriptions,
    now: Instant,
}

impl Scans {
    fn new() -> Scans {
        Scans { subscriptions: Subscriptions::default(), now: Instant::now() }
    }

    /// Scans a second later, and returns the subscribers. A renamed one is shown as `FORMER>NAME`.
    /// `code` lists the plugins whose code has arrived, each with a number that stands for its
    /// hash.
    fn next(&mut self, files: Vec<ManifestFile>, code: &[(&str, u8)]) -> String {
        let (disabled, manifests): (Vec<_>, Vec<_>) =
            files.into_iter().partition(|file| file.name().starts_with('_'));
        let disabled =
            disabled.iter().map(|file| (file.name()[1..].into(), file.identity.unwrap())).collect();
        let code = code.iter().map(|(name, byte)| (*name, [*byte; 32])).collect();
        self.now += Duration::from_secs(1);
        self.subscriptions.update(
            &Listing { manifests: &manifests, disabled: &disabled, code_hashes: code },
            self.now,
        );
        self.subscriptions.expire(self.now);
        let subscribers =
            self.subscriptions.declarations().into_iter().filter(Declaration::may_subscribe);
        let names = subscribers.map(|subscriber| {
            String::from_iter(subscriber.former_names.into_iter().map(|former| former.name + ">"))
                + &subscriber.name
        });
        Vec::from_iter(names).join(" ")
    }
}

/// Starts with `crm`, and returns the subscribers after each further scan.
fn subscribers<const N: usize>(folders: [Vec<ManifestFile>; N]) -> [String; N] {
    let mut scans = Scans::new();
    scans.next(vec![crm()], &[]);
    folders.map(|files| scans.next(files, &[]))
}

#[test]
fn a_disabled_or_removed_subscription_ends_after_the_grace_period() {
    assert_eq!(subscribers([(); 3].map(|()| vec![file("_crm", 1, &[])])), ["crm", "crm", ""]);
    assert_eq!(subscribers([(); 3].map(|()| vec![file("crm", 1, &[])])), ["crm", "crm", ""]);
}

#[test]
fn a_missing_subscriber_gets_copies_for_ten_minutes_or_until_it_is_disabled() {
    // The first scan finds it missing, and the 601st comes ten minutes later.
    assert_eq!(subscribers([(); 601].map(|()| vec![]))[599..], ["crm", ""]);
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
    scans.next(vec![crm()], &[]);

    let patterns = [(); 3].map(|()| {
        scans.next(vec![file("crm", 1, &["orders.*"])], &[]);
        Vec::from_iter(
            scans.subscriptions.declarations()[0].subscriptions.iter().map(ToString::to_string),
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
fn a_new_subscriber_with_the_same_subscriptions_and_settings_is_a_rename() {
    let folders =
        [vec![], vec![sales()], vec![sales()], vec![webhook("leads", 3, "/crm")], vec![crm()]];

    assert_eq!(
        subscribers(folders),
        ["crm", "crm>sales", "crm>sales", "crm>sales>leads", "crm>sales>leads>crm"]
    );
}

#[test]
fn a_rename_in_a_config_map_is_one_swap() {
    // Kubernetes swaps a ConfigMap's files at once, but leaves a broken link under the former name
    // for a moment.
    let folders = [vec![dangling("crm"), sales()], vec![dangling("crm"), sales()], vec![sales()]];

    assert_eq!(subscribers(folders), ["crm>sales"; 3]);
}

#[test]
fn another_subscriber_neither_waits_for_a_missing_one_nor_replaces_it() {
    assert_eq!(subscribers([vec![webhook("lake", 2, "/lake")]]), ["crm lake"]);
    assert_eq!(subscribers([vec![crm(), sales()], vec![], vec![sales()]]), ["crm sales"; 3]);
}

#[test]
fn without_settings_the_code_tells_a_rename_from_another_subscriber() {
    for (code, expected) in [(1, "crm>sales"), (2, "crm sales")] {
        let mut scans = Scans::new();
        scans.next(vec![file("crm", 1, &["orders"])], &[("crm", 1)]);

        assert_eq!(scans.next(vec![file("sales", 2, &["orders"])], &[]), "crm");
        assert_eq!(scans.next(vec![file("sales", 2, &["orders"])], &[("sales", code)]), expected);
    }
}
