//! The switch from grelmicro in `docs/guides/own-outbox.md`, with the real package.

use std::fs;
use std::process::Command;

use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::stage::Stage;
use outboxd_test_support::tools::tool;
use outboxd_test_support::{docs, repository, sql};

#[test]
#[ignore = "needs another language; tests/all clients runs it"]
fn its_messages_are_delivered_and_its_dedup_keys_still_end_at_delivery() {
    let stage = Stage::postgres();
    let receiver = Receiver::start();
    stage.install_webhook(&receiver.url("/"));
    let application = |input: &str| {
        let output = Command::new(tool("grelmicro").join("bin/python"))
            .arg(repository().join("tests/store/drivers/run_grelmicro.py"))
            .arg(TestPostgres::shared().socket_folder())
            .args([sql::database_name(&stage.database), input])
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let publish = || {
        application(r#"[{"topic": "orders", "payload": {}, "dedup_key": "d"}]"#).contains("true")
    };
    application("create");
    assert!(publish());

    let settings = docs::block(include_str!("../../docs/guides/own-outbox.md"), "grelmicro");
    fs::write(stage.config(), settings.to_owned() + &fs::read_to_string(stage.config()).unwrap())
        .unwrap();
    stage.outboxd(&["migrate", "--adopt"]).ok();

    assert!(!publish());
    stage.outboxd(&["run", "--once"]).ok();
    assert!(publish());
    stage.outboxd(&["run", "--once"]).ok();
    assert_eq!(receiver.count(), 2);
}
