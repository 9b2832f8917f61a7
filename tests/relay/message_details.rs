//! `messages show` prints a message's details: redrives, due time, checkpoint, plugin and related
//! messages.

use outboxd_test_support::incidents::set_up_plugin_chain;
use outboxd_test_support::receiver::Receiver;
use serde_json::{Value, json};

use outboxd_test_support::stage::Stage;

fn text(stage: &Stage, id: &Value) -> String {
    stage.outboxd(&["messages", "show", id.as_str().expect("an ID")]).ok()
}

fn linked(stage: &Stage, message: &Value) -> Value {
    stage.show(message["id"].as_str().expect("an ID"))
}

fn states(messages: &Value) -> Vec<String> {
    let state =
        |message: &Value| format!("{} {}", message["topic"], message["state"]).replace('"', "");
    let mut states: Vec<String> = messages.as_array().expect("a list").iter().map(state).collect();
    states.sort();
    states
}

#[test]
fn a_message_shows_its_checkpoint_redrive_and_follow_up() {
    let stage = Stage::any();
    let target = Receiver::start();
    let id = set_up_plugin_chain(&stage, &target);
    stage.outboxd(&["run", "--once"]).ok();
    let dead = stage.show(&id);
    assert_eq!(
        json!([dead["plugin"], dead["checkpoint"], dead["redrives"]]),
        json!(["verbs", { "step": 1, "text": "charged" }, 0])
    );

    stage.outboxd(&["redrive", &id]).ok();
    stage.outboxd(&["run", "--once"]).ok();

    let first = stage.show(&id);
    // The copies of the follow-up carry its cause too, but they are not follow-ups.
    assert_eq!(
        (states(&first["follow_ups"]), &first["redrives"]),
        (vec!["next delivered".into()], &json!(1))
    );
    let shown = text(&stage, &first["id"]);
    for part in [
        "delivered after 1 redrive",
        "\nredriven\n",
        "  \"total\": 25000000000000000001\n",
        "follow-up ",
    ] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
    let follow_up = linked(&stage, &first["follow_ups"][0]);
    assert_eq!(follow_up["cause"]["message"]["id"], id);
    assert_eq!(states(&follow_up["copies"]), ["crm/next dead", "lake/next delivered"]);
    assert!(text(&stage, &follow_up["id"]).contains("state      1 of 2 delivered, 1 dead"));
    let copy = linked(&stage, &follow_up["copies"][0]);
    assert_eq!(json!([copy["original"]["id"], copy["cause"]]), json!([follow_up["id"], null]));
    assert_eq!(format!("{}/next", copy["plugin"].as_str().expect("a name")), copy["topic"]);
}

#[test]
fn a_delayed_message_is_scheduled_and_shows_its_due_time() {
    let stage = Stage::any();
    stage.publish("orders", "{}");
    let id = stage.outboxd(&["publish", "orders", "--payload", "{}", "--delay", "30d"]).ok();

    let message = stage.show(id.trim());
    let stats: Value =
        serde_json::from_str(&stage.outboxd(&["stats", "--json"]).ok()).expect("JSON");

    let days = message["due_at_ms"]
        .as_f64()
        .zip(message["created_at_ms"].as_f64())
        .map(|(due, at)| (due - at) / 864e5);
    assert_eq!(days.map(f64::round), Some(30.0));
    assert!(text(&stage, &message["id"]).contains("\ndue "));
    assert_eq!(json!([stats[0]["pending"], stats[0]["scheduled"]]), json!([2, 1]));
}

#[test]
fn a_deleted_original_still_leads_to_its_dead_copy() {
    let stage = Stage::sqlite();
    let target = Receiver::start();
    stage.configure("[retention]\ndelivered = \"0s\"");
    set_up_plugin_chain(&stage, &target);
    stage.outboxd(&["run", "--once"]).ok();
    let id = stage.publish("next", "{}");
    stage.outboxd(&["run", "--once"]).ok();

    let error = stage.outboxd(&["messages", "show", &id]).fails(1);

    assert!(error.contains("crm/next (dead") && !error.contains("lake"), "{error}");
}
