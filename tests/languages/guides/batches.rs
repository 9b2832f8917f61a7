//! Checks the batch handler of a language's page.

use outboxd_test_support::receiver::{Answer, Receiver};
use serde_json::{Map, Value, json};

use outboxd_test_support::stage::Stage;

pub fn only_the_wrong_messages_of_a_batch_fail(stage: &Stage, receiver: &Receiver) {
    // The test cases and the grant for follow-ups are for the other handler.
    std::fs::remove_dir_all(stage.plugins().join("orders.tests")).expect("removed");
    let api = receiver.url("");
    let manifest = format!(
        "[grants]\nhosts = [{api:?}]\n[settings]\napi = {api:?}\n[instances]\nreuse = 100\n[batch]\ncount = 8\nwait = \"5s\"\n"
    );
    std::fs::write(stage.plugins().join("orders.toml"), manifest).expect("written");
    receiver.answer(|request| {
        let rows = request.json().as_array().cloned().unwrap_or_default();
        let negative = rows.iter().filter(|row| row["data"] == -1);
        let errors: Map<String, Value> = negative
            .map(|row| (row["id"].as_str().unwrap_or_default().into(), "it is negative".into()))
            .collect();
        Answer::status(200).body(json!({ "errors": errors }).to_string())
    });
    let before = receiver.count();
    let mut ids =
        stage.publish_lines("orders", &["1", "-1", "2", "3", "4", "5", "6"].map(String::from));
    let negative = ids.remove(1);
    let binary = stage.publish_binary("orders", b"\xff", "image/png");

    let _relay = stage.relay_in(&[("BILLING_KEY", "key-7")]);

    for id in &ids {
        assert_eq!(stage.wait_until(id, "delivered")["attempts"], 1);
    }
    for (id, reason) in [(negative, "it is negative"), (binary, "the payload is ")] {
        let message = stage.wait_until(&id, "dead");
        assert!(
            message["reason"] == "cancelled" && message["last_error"].to_string().contains(reason),
            "{message:#}"
        );
    }
    let sizes = receiver
        .received()
        .into_iter()
        .skip(before)
        .map(|request| request.json().as_array().map(Vec::len));
    let sizes: Vec<usize> = sizes.flatten().collect();
    assert!(sizes.iter().sum::<usize>() == 7 && sizes.len() < 7, "{sizes:?}");
}
