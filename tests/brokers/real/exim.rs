//! `builtin:smtp` with Exim.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use outboxd_test_support::daemon::Daemon;
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::tools::tool;
use outboxd_test_support::wait_for;
use serde_json::json;

use crate::broker_stage::BrokerStage as _;

const MANIFEST: &str = "component = 'builtin:smtp'\ntopics = ['email']\ngrants.brokers.events = ['orders@shop.test']\n\
    retry.max_attempts = 10000\nsettings = { broker = 'events', from = 'orders@shop.test' }";

fn start(keys: &str) -> (Daemon, Stage) {
    // The copy isn't setuid, so it ends with the test.
    let exim = Daemon::new(tool("exim").join("exim4"), "-C {folder}/exim.conf -bdf").copied();
    let owner = exim.folder().metadata().expect("its folder");
    let macros = format!("USER = {}\nGROUP = {}\n", owner.uid(), owner.gid());
    let exim = exim.file("exim.conf", &(macros + include_str!("../mail/exim.conf"))).started();
    let stage = Stage::sending_to(
        &format!("smtp://127.0.0.1:{}", exim.port),
        &format!("tls = false\n{keys}"),
    );
    stage.manifest(MANIFEST);
    (exim, stage)
}

fn wait_for_emails(exim: &Daemon, count: usize) -> Vec<String> {
    let files = || fs::read_dir(exim.folder().join("mail/new")).into_iter().flatten().flatten();
    let log =
        || fs::read_to_string(exim.folder().join("mainlog")).unwrap_or_default() + &exim.output();
    assert!(wait_for(PATIENCE, || files().count() == count), "{}", log());
    files().map(|file| fs::read_to_string(file.path()).expect("an email")).collect()
}

fn email(to: &[&str]) -> String {
    json!({"to": to, "subject": "Your order", "text": "It has shipped."}).to_string()
}

#[test]
#[ignore = "needs Exim: tests/long servers"]
fn no_email_waits_for_a_queue_run() {
    let (exim, stage) = start("connections = 1");
    let ids = stage.publish_lines("email", &vec![email(&["user@shop.test"]); 35]);

    let _relay = stage.relay();

    let emails = wait_for_emails(&exim, ids.len()).concat();
    assert!(
        ids.iter().all(|id| emails.contains(&format!("Message-ID: <{id}@shop.test>"))),
        "{emails}"
    );
}

#[test]
#[ignore = "needs Exim: tests/long servers"]
fn partial_delivery_skips_an_unknown_mailbox_but_not_a_refusal_to_relay() {
    let (exim, stage) = start("partial_delivery = true");
    let relay = stage.relay();

    let remote = stage.publish("email", &email(&["user@shop.test", "customer@elsewhere.test"]));
    let unknown = stage.publish("email", &email(&["gone@shop.test", "user@shop.test"]));

    stage.wait_for_retry(&remote, &["relay not permitted"]);
    relay.wait_for_log("without some recipients: the server rejected the recipient gone@shop.test");
    assert!(wait_for_emails(&exim, 1)[0].contains(&unknown));
}
