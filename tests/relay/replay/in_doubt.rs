//! Operators can find messages in doubt, and no bulk action sends one unless they ask for it.

use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::stage::Stage;
use outboxd_test_support::{http, sql};
use serde_json::json;

use super::{ORDERS, api, bodies, install, json, run};
use crate::on_every_database;

const SKIPPING: &str = "kipping 1 message in doubt";

on_every_database! {
    a_bulk_redrive_skips_messages_in_doubt_until_they_are_asked_for,
}

/// The plugin `crm` with two dead copies: that of the payload 1 is in doubt, and that of 2 was
/// refused.
struct Failed {
    receiver: Receiver,
    /// The ID of the event whose copy is in doubt.
    event: String,
    copy: String,
}

impl Failed {
    fn of_subscriber(stage: &Stage) -> Failed {
        let receiver = Receiver::start();
        install(stage, "crm", &head(), Some(receiver.url("/")));
        Failed::after_publishing(stage, receiver)
    }

    /// Also returns the ID of the endpoint. `more` is added to the manifest.
    fn of_endpoint(stage: &Stage, more: &str) -> (Failed, String) {
        let receiver = Receiver::start();
        install(stage, "crm", &format!("{}\n{more}", head()), None);
        let added = json(stage, &format!("endpoints add acme {}", receiver.url("/")));
        (Failed::after_publishing(stage, receiver), added["id"].as_str().unwrap().into())
    }

    fn after_publishing(stage: &Stage, receiver: Receiver) -> Failed {
        receiver.answer(|sent| Answer::status(if sent.json() == 1 { 500 } else { 400 }));
        let event =
            run(stage, "publish orders.paid --header tenant=acme --payload 1").trim().into();
        run(stage, "publish orders.paid --header tenant=acme --payload 2");
        receiver.answer(|_| Answer::status(200));
        let listed = json(stage, "messages list --in-doubt");
        let [copy] = &listed.as_array().unwrap()[..] else { panic!("{listed}") };
        Failed { receiver, event, copy: copy["id"].as_str().unwrap().into() }
    }

    fn sent(&self) -> String {
        bodies(&self.receiver, "/").join(" ")
    }
}

fn head() -> String {
    format!("{ORDERS}\nretry.at_most_once = true\nretry.max_attempts = 1")
}

/// Runs a command that must say that it skips one message in doubt, and delivers what it has made
/// due.
fn run_skipping(stage: &Stage, command: &str) -> String {
    let finished = stage.outboxd(&Vec::from_iter(command.split(' ')));
    assert!(
        finished.stderr.contains(SKIPPING) && finished.stderr.contains("--in-doubt"),
        "{command}: {}",
        finished.stderr
    );
    stage.outboxd(&["run", "--once"]).ok();
    finished.ok()
}

fn a_bulk_redrive_skips_messages_in_doubt_until_they_are_asked_for(stage: Stage) {
    let failed = Failed::of_subscriber(&stage);
    let event = &failed.event;

    assert!(
        run_skipping(&stage, "redrive --all --dry-run").starts_with("would redrive 1 dead letter;")
    );
    assert_eq!(
        run_skipping(&stage, "redrive --topic orders.paid"),
        "1 dead letter will be retried\n"
    );
    for selection in ["--reason exhausted", event, &format!("--id {event}")] {
        assert_eq!(
            run_skipping(&stage, &format!("redrive {selection}")),
            "no dead letter matches\n"
        );
    }
    assert_eq!(failed.sent(), "1 2 2");

    assert!(
        run(&stage, &format!("redrive {} --dry-run", failed.copy))
            .starts_with("would redrive 1 dead letter;")
    );
    assert_eq!(
        run(&stage, &format!("redrive --id {event} --in-doubt")),
        "1 dead letter will be retried\n"
    );
    assert_eq!(failed.sent(), "1 2 2 1");
}

#[test]
fn a_replay_skips_messages_in_doubt_until_they_are_asked_for() {
    let stage = Stage::any();
    let failed = Failed::of_subscriber(&stage);

    assert!(
        run_skipping(&stage, "replay --subscriber crm --all --dry-run")
            .starts_with("would replay 1 message ")
    );
    assert!(
        run_skipping(&stage, "replay --subscriber crm --missed")
            .starts_with("replaying 1 message ")
    );
    assert_eq!(
        run_skipping(&stage, &format!("replay {} --subscriber crm", failed.event)),
        "no messages to replay\n"
    );
    assert_eq!(failed.sent(), "1 2 2");

    for selection in [&failed.copy, &format!("--id {} --in-doubt", failed.event)] {
        let output = run(&stage, &format!("replay {selection} --subscriber crm --dry-run"));
        assert!(output.starts_with("would replay 1 message "), "{output}");
    }
    run(&stage, "replay --subscriber crm --in-doubt");
    assert_eq!(failed.sent(), "1 2 2 1");
}

#[test]
fn a_replay_puts_a_message_in_doubt_whose_lease_expiry_no_relay_has_handled() {
    let stage = Stage::sqlite();
    let failed = Failed::of_subscriber(&stage);
    let released = "state = 'pending', lapses = 1, reason = 'interrupted', dead_at = null, available_at = created_at";
    sql::execute(
        &stage.database,
        &format!("update outbox set {released} where reason = 'exhausted'"),
    );

    assert!(run(&stage, "replay --subscriber crm --missed").starts_with("replaying 1 message "));

    assert_eq!(failed.sent(), "1 2 2");
    assert_eq!(json(&stage, "messages list --in-doubt")[0]["id"], *failed.copy);
}

#[test]
fn a_resend_leaves_an_ordered_endpoint_blocked_by_a_message_in_doubt() {
    let stage = Stage::any();
    let (failed, endpoint) = Failed::of_endpoint(&stage, "ordered = true\non_dead = \"block\"");

    assert!(
        run_skipping(&stage, &format!("endpoints enable {endpoint} --resend"))
            .contains("resending 0 messages")
    );

    assert_eq!(failed.sent(), "1");
    let shown = json(&stage, &format!("endpoints show {endpoint}"));
    assert_eq!(
        shown["deliveries"][1]["error"],
        "in doubt: it may have arrived, so it is not retried"
    );
    assert!(!shown.to_string().contains("redrive"), "{shown}");
    run(&stage, &format!("redrive --in-doubt --endpoint {endpoint}"));
    assert_eq!(failed.sent(), "1 1 2");
}

#[test]
fn the_commands_say_in_doubt_instead_of_out_of_attempts() {
    let stage = Stage::sqlite();
    let failed = Failed::of_subscriber(&stage);

    let shown = run(&stage, &format!("messages show {}", failed.copy));
    let failures = run(&stage, "failures");

    assert!(
        shown.contains("dead (in doubt)") && shown.contains("\nend        in doubt"),
        "{shown}"
    );
    for output in [&shown, &failures, &run(&stage, "messages list --in-doubt")] {
        assert!(output.contains("in doubt"), "{output}");
        assert!(
            !["exhausted", "gave up", "no attempts left"]
                .iter()
                .any(|words| output.contains(words)),
            "{output}"
        );
    }
    let cause = failures.lines().find_map(|line| Some(&line[line.find("in doubt")?..])).unwrap();
    assert!(stage.outboxd(&["redrive", "--cause", cause]).stderr.contains(SKIPPING));
    assert_eq!(run(&stage, "messages discard --in-doubt"), "discarded: 1\n");
    assert_eq!(stage.show(&failed.copy)["reason"], "discarded");
}

#[test]
fn the_api_and_the_admin_ui_skip_messages_in_doubt_and_say_so() {
    const REDRIVE: &str = "/api/messages/actions/redrive";
    let stage = Stage::sqlite();
    let (failed, endpoint) = Failed::of_endpoint(&stage, "");
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let admin = relay.admin();

    let listed = http::get(&admin, "/api/messages?in_doubt=true");
    assert!(listed.contains(&failed.copy) && listed.matches("\"state\":").count() == 1, "{listed}");
    assert!(http::get(&admin, "/api/messages?in_doubt=false").contains("use in_doubt=true"));
    for path in ["/messages?in_doubt=true", &format!("/messages/{}", failed.copy), "/failures"] {
        let page = http::get(&admin, path);
        assert!(
            page.contains("in doubt: ")
                && !page.contains("no attempts left")
                && !page.contains("gave up"),
            "{page}"
        );
    }
    for path in ["/confirm/redrive?tenant=acme", &format!("/confirm/replay?endpoint={endpoint}")] {
        let page = http::get(&admin, path);
        assert!(page.contains(SKIPPING) && page.contains("in_doubt=true"), "{page}");
        let page = http::get(&admin, &format!("{path}&in_doubt=true"));
        assert!(
            !page.contains(SKIPPING)
                && (page.contains("Redrive 1 dead") || page.contains("Replay 1 message")),
            "{page}"
        );
    }
    for (path, request, field, count) in [
        (REDRIVE, json!({ "all": true, "dry_run": true }), "count", 1),
        (REDRIVE, json!({ "ids": [failed.event] }), "changed", 0),
        (
            "/api/replay",
            json!({ "endpoint": endpoint, "missed": true, "dry_run": true }),
            "count",
            1,
        ),
        (&format!("/api/endpoints/{endpoint}/enable"), json!({ "resend": true }), "resent", 1),
    ] {
        let result = api(&admin, path, request);
        assert!(result[field] == count && result["in_doubt_skipped"] == 1, "{path}: {result}");
    }
    assert_eq!(stage.show(&failed.copy)["state"], "dead");
    let notice = http::get(&admin, "/messages?done=redrive&changed=0&in_doubt_skipped=1");
    assert!(
        notice.contains("Nothing was redriven. Skipped because they are in doubt: 1."),
        "{notice}"
    );

    let result = api(&admin, REDRIVE, json!({ "where": { "in_doubt": true } }));

    assert_eq!(result, json!({ "changed": 1, "more": false }));
    stage.wait_until(&failed.copy, "delivered");
}
