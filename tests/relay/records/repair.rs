//! Correcting a dead letter's payload.

use outboxd_test_support::http::post;
use outboxd_test_support::receiver::Answer;
use outboxd_test_support::sql::execute;
use serde_json::json;

use super::*;

crate::on_every_database! {
    a_repaired_message_keeps_its_id_and_its_place,
}

fn a_repaired_message_keeps_its_id_and_its_place(stage: Stage) {
    const FIXED: &str = r#"{"currency":"€😀", "id":25000000000000000001}"#;
    let target = Receiver::start();
    target.script([Answer::status(422)]);
    manifest(
        &stage,
        "plugins/orders",
        &target,
        &format!("{WEBHOOK}{FULL}ordered = true\nretry.max_attempts = 1"),
    );
    let ids = stage.publish_lines_of_key("orders", "ann", &[r#""EURO""#.into(), "2".into()]);
    run(&stage, "run --once");
    let repair =
        |id: &str, payload: &str| stage.outboxd(&["messages", "repair", id, "--payload", payload]);

    assert_contains(&repair(&ids[0], "{").fails(2), &["not JSON"]);
    assert_contains(&repair(&ids[1], "3").fails(2), &["not a dead letter"]);
    assert_contains(&repair(&ids[0], FIXED).stderr, &["deduplicates may ignore"]);
    run(&stage, "run --once");

    let got = Vec::from_iter(
        target
            .received()
            .iter()
            .map(|request| json!([request.id(), str::from_utf8(&request.body).unwrap()])),
    );
    assert_eq!(json!(got[1..]), json!([[ids[0], FIXED], [ids[1], "2"]]));
    let records = &stage.show(&ids[0])["records"];
    assert_eq!(
        json!([0, 1].map(|at| &records[at]["exchanges"][0]["content"]["body"])),
        json!([null, FIXED])
    );
    let log = run(&stage, "changes --json");
    assert!(
        log.contains("repair")
            && log.contains(&ids[0])
            && !log.contains("currency")
            && !log.contains("EURO"),
        "{log}"
    );
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_payload_of_an_adopted_table_can_be_found_and_repaired() {
    let stage = Stage::postgres();
    let id = stage.publish("orders", "{}");
    for (number, column) in ["jsonb", "text", "bytea"].into_iter().enumerate() {
        execute(
            &stage.database,
            &format!(
                "drop view if exists outbox_endpoint_deliveries; alter table outbox alter payload type {column} using payload::text::{column}"
            ),
        );
        run(&stage, &format!("messages discard {id}"));

        run(&stage, &format!(r#"messages repair {id} --payload {{"n":"é\\{number}"}}"#));

        assert_eq!(
            list(&stage, &["--text", &format!(r"payload.n=é\{number}")])[0]["state"],
            "pending"
        );
    }
}

#[test]
fn the_api_repairs_a_binary_message() {
    let stage = Stage::any();
    let id = stage.publish_binary("files", b"\x01", "image/png");
    run(&stage, &format!("messages discard {id}"));
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let repair =
        || post(&relay.admin(), "/api/repair", &json!({ "id": id, "payload_base64": "AP8=" }));

    assert_contains(&repair(), &["200 OK", "deduplicates"]);
    assert_contains(&repair(), &["400 Bad", "not a dead letter"]);
    assert_eq!(stage.show(&id)["payload_base64"], "AP8=");
}

#[test]
fn publishing_a_duplicate_says_so() {
    let stage = Stage::any();
    let publish =
        || stage.outboxd(&["publish", "orders", "--dedup-key", "7", "--payload", "{}"]).stderr;

    assert_eq!(publish(), "");
    assert_contains(&publish(), &["skipped 1 duplicate", "messages repair"]);
}
