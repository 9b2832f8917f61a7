//! Runs the examples in the guides to fan-out and follow-ups.

use std::path::Path;
use std::process::Command;

use outboxd_test_support::receiver::Receiver;

use outboxd_test_support::stage::{Stage, cache};

/// Runs the first block of a guide, and returns the paths that the target received.
fn paths_of(guide: &str) -> Vec<String> {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    let commands = guide.split("```").nth(1).unwrap().strip_prefix("sh").unwrap();
    let programs = Path::new(env!("CARGO_BIN_EXE_outboxd")).parent().unwrap().display();

    let mut shell = Command::new("sh");
    shell
        .args(["-euc", &commands.replace("http://127.0.0.1:9000", &receiver.url(""))])
        .current_dir(stage.path());
    shell.env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap()));
    let output = shell.env("OUTBOXD_CACHE", cache()).output().unwrap();

    assert!(output.status.success(), "{output:?}");
    receiver.received().into_iter().map(|sent| sent.path).collect()
}

#[test]
fn one_event_reaches_three_services() {
    let mut paths = paths_of(include_str!("../../../docs/guides/fan-out.md"));

    paths.sort();
    assert_eq!(paths, ["/crm", "/lake", "/warehouse"]);
}

#[test]
fn an_order_is_charged_booked_and_mailed() {
    assert_eq!(
        paths_of(include_str!("../../../docs/guides/follow-ups.md")),
        ["/charges", "/bookings", "/mail"]
    );
}
