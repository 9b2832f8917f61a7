//! `plugin try NEW --against OLD`.

use outboxd_test_support::receiver::Answer;
use serde_json::json;

use super::*;

const OLD: &str = "const noise = [Date.now(), Math.random(), o.uuid()];
    const { id } = o.post(url, { total: data, noise }, { 'idempotency-key': message.id }).json();
    o.publish('billed', { id });";
const MANIFEST: &str = "subscribe = ['orders']\ngrants.publish = ['billed']\n";

/// Delivers three orders with the old version.
fn past(response: Value) -> (Stage, Receiver) {
    past_of(OLD, response)
}

fn past_of(old: &str, response: Value) -> (Stage, Receiver) {
    let stage = Stage::any();
    let target = Receiver::start();
    target.answer(move |_| Answer::status(201).header("x-next", "page2").body(response.to_string()));
    manifest(&stage, "plugins/billing", &target, MANIFEST);
    manifest(&stage, "new", &target, MANIFEST);
    handler(&stage, "plugins/billing", old);
    stage.publish_lines("orders", &["0", "1", "2"].map(String::from));
    run(&stage, "run --once");
    (stage, target)
}

fn compare(stage: &Stage, new: &str, exit_code: i32) -> String {
    handler(stage, "new", new);
    let finished = stage.outboxd(&["plugin", "try", "new.js", "--against", "plugins/billing.js"]);
    assert_eq!(finished.status.code(), Some(exit_code), "{}{}", finished.stdout, finished.stderr);
    finished.stdout
}

#[test]
fn differences_are_grouped_and_an_idempotency_key_comes_first() {
    let (stage, target) = past(json!({ "id": 7 }));

    let same = compare(&stage, &OLD.replace("total: data, noise", "noise, total: data"), 0);
    let changed = OLD
        .replace("total: data", "total: data * 100")
        .replace("message.id", "data ? message.id : 'zero'")
        .replace("{ id });", "{ id: `${id}` });");
    let changed = compare(&stage, &changed, 1);
    let moved = compare(&stage, &OLD.replace("(url,", "(url + '/v2',"), 1);

    assert_eq!(same, "3 same, 0 different, 0 not compared; nothing was sent\n");
    assert!(changed.starts_with("`header.idempotency-key` differs in 1 of 3"), "{changed}");
    assert_contains(
        &changed,
        &[
            "`body.total` differs in 2 of 3",
            "`follow-up 1 body.id` differs in 3 of 3",
            "old      7\n    new      \"7\"",
        ],
    );
    assert!(moved.starts_with("`url` differs in 3 of 3") && !moved.contains("outcome"), "{moved}");
    assert_eq!(target.count(), 3);
}

#[test]
fn a_truncated_response_is_never_the_same() {
    let (stage, _target) = past(json!({ "id": 7, "note": "x".repeat(300) }));

    assert_contains(&compare(&stage, OLD, 1), &["3 not compared: a response was not recorded whole", "0 same"]);
}

#[test]
fn two_redacted_values_are_not_the_same() {
    let old = "o.post(url + '/use', {}, { 'x-user': o.post(url, {}).json().access_token });";
    let (stage, _target) = past_of(old, json!({ "access_token": "first-value-1", "refresh_token": "other-value-2" }));

    compare(&stage, old, 0);
    assert_contains(&compare(&stage, &old.replace("access_", "refresh_"), 1), &["header.x-user` differs in 3 of 3"]);
}

#[test]
fn the_steps_before_a_dead_letters_checkpoint_are_compared() {
    let old = "if (!o.saved()) { o.post(url, { total: data }); o.save(1); } o.post(url, {}); throw o.cancel('no');";
    let (stage, _target) = past_of(old, json!({}));

    assert_contains(&compare(&stage, &old.replace("data }", "data + 1 }"), 1), &["`body.total` differs in 3 of 3"]);
}

#[test]
fn a_request_that_depends_on_an_unrecorded_header_is_never_the_same() {
    let old = "if ((await fetch(url, { method: 'POST' })).headers.get('x-next')) o.post(url, { total: data });";
    let (stage, _target) = past_of(old, json!({}));

    assert_contains(&compare(&stage, &old.replace("total", "sum"), 1), &["3 not compared: neither version makes all"]);
}

#[test]
fn an_endpoints_delivery_is_compared_without_its_routing() {
    let stage = Stage::any();
    let target = Receiver::start();
    super::events::hooks(&stage, &target, &["/a"], "");
    run(&stage, "publish orders --header tenant=acme --payload {}");
    run(&stage, "run --once");

    assert_contains(
        &run(&stage, "plugin try plugins/hooks.toml --against plugins/hooks.toml"),
        &["1 same, 0 different, 0 not compared"],
    );
}
