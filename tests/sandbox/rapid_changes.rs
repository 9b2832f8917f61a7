//! Files that change faster than they can be compiled, and while they are compiled.

use std::time::Duration;

use outboxd_core::Outcome;

use crate::folder::{
    WatchedFolder, cancels, deliver, entry, options_with_compiler, start_with, wait_until_serving,
    watch_folder_with,
};
use crate::guest::build;

#[tokio::test]
async fn a_burst_of_versions_is_debounced_and_compiled_one_at_a_time() {
    let dir = tempfile::tempdir().unwrap();
    let state_dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("orders.wasm");
    std::fs::write(&file, build(&cancels("calm"))).unwrap();
    let log = state_dir.path().join("log");
    let script =
        format!("echo begin >> {log:?}; COMPILE; code=$?; echo end >> {log:?}; exit $code");
    let WatchedFolder { host, _end } =
        watch_folder_with(options_with_compiler(dir.path(), state_dir.path(), &script));
    wait_until_serving(&host, "calm").await;

    // Two hundred versions, a hundred a second, each beside another plugin's.
    let [order, bill] = ["version 200", "bill"].map(|text| build(&cancels(text)));
    let earlier = build(&cancels("an earlier version"));
    for n in 1..=200 {
        for (name, component) in
            [("orders", if n < 200 { &earlier } else { &order }), ("bills", &bill)]
        {
            let aside = dir.path().join("_new");
            std::fs::write(&aside, outboxd_test_support::guests::marked(component, &n.to_string()))
                .unwrap();
            std::fs::rename(&aside, dir.path().join(format!("{name}.wasm"))).unwrap();
        }
        assert!(
            matches!(deliver(&host, "orders").await, Some(Outcome::Cancel { .. })),
            "something serves always"
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    wait_until_serving(&host, "version 200").await;
    // The other plugin may still be loading.
    host.scan_once().await;

    let said = std::fs::read_to_string(&log).unwrap();
    let compiled = said.matches("begin").count();
    println!("of 400 versions {compiled} were compiled");
    assert!(compiled <= 40, "{compiled} compilations of 400 versions");
    assert_eq!(said, "begin\nend\n".repeat(compiled), "two compilers at a time");
}

#[tokio::test]
async fn the_hashed_bytes_are_compiled_though_the_file_has_changed_by_then() {
    let dir = tempfile::tempdir().unwrap();
    let state_dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("orders.wasm");
    let second = state_dir.path().join("second");
    std::fs::write(&file, build(&cancels("first"))).unwrap();
    std::fs::write(&second, build(&cancels("second"))).unwrap();
    let script = format!("/bin/cp {second:?} {file:?}; COMPILE");
    let host = start_with(options_with_compiler(dir.path(), state_dir.path(), &script));

    host.scan_once().await;
    let first = entry(&host, "orders").digest;
    assert_eq!(deliver(&host, "orders").await, Some(Outcome::Cancel { error: "first".into() }));

    host.scan_once().await;
    assert_ne!(entry(&host, "orders").digest, first);
    assert_eq!(deliver(&host, "orders").await, Some(Outcome::Cancel { error: "second".into() }));
}
