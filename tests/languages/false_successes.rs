//! A handler's success doesn't count as a delivery if the relay can tell that it is wrong.

use outboxd_test_support::receiver::Answer;
use outboxd_test_support::stage::PATIENCE;
use outboxd_test_support::wait_for;

use crate::source::Source;

const READS_THE_STATUS: &str = "o.log((await send('/')).status);";
const OPT_OUT: &str = "[warnings]\nunhandled_failure = false";

#[test]
fn a_last_write_that_a_retry_could_clear_fails_the_attempt_unless_it_is_optional() {
    let source = Source::new();
    for (status, is_retried) in [(408, true), (429, true), (503, true), (301, false), (422, false)]
    {
        source.target.answer(move |_| Answer::status(status));
        source.manifest("");

        let result = source.call(READS_THE_STATUS, "{}");

        let retried = format!("retry: the handler returned after HTTP {status} from 127.0.0.1");
        assert!(result.starts_with(if is_retried { &retried } else { "success" }), "{result}");
    }
    source.target.answer(|_| Answer::status(503));
    source.manifest(OPT_OUT);
    assert_eq!(source.call(READS_THE_STATUS, "{}"), "success: ");
}

#[test]
fn a_status_that_a_built_handler_has_read_is_its_decision_too() {
    let source = Source::new();
    source.target.answer(|_| Answer::status(422));
    source.write(READS_THE_STATUS);
    let plugins = source.stage.plugins();
    std::fs::rename(plugins.join("orders.js"), source.stage.path().join("orders.js")).unwrap();
    source.stage.outboxd(&["plugin", "build", "orders.js", "-o", "plugins/orders.wasm"]).ok();

    source.stage.outboxd(&["plugin", "invoke", "plugins/orders.wasm", "--payload", "{}"]).ok();

    assert_eq!(source.paths(), ["/"]);
}

#[test]
fn a_message_arrives_although_its_handler_ignores_a_failure_and_its_follow_up_is_published_once() {
    let source = Source::new();
    source.manifest(&format!("publish = ['next']\n{OPT_OUT}"));
    source.target.script([Answer::status(503)]);
    source.write("o.post(`${api}/order`, {}); o.post(`${api}/audit`, {}); o.publish('next', 1);");
    let id = source.stage.publish("orders", "{}");

    let _relay = source.stage.relay();
    source.stage.wait_until(&id, "delivered");

    assert_eq!(source.paths(), ["/order", "/audit", "/order", "/audit"]);
    let listed = source.stage.outboxd(&["messages", "ls", "--topic", "next", "--json"]).ok();
    assert_eq!(listed.matches("\"next\"").count(), 1, "{listed}");
}

#[test]
fn every_message_of_a_batch_is_retried_if_its_handler_reports_no_failure() {
    let source = Source::new();
    source.manifest("[batch]\ncount = 3\nwait = '10s'");
    source.target.script([Answer::status(503)]);
    let handler = "import { log, post, setting } from 'outboxd';
        export function handleBatch(messages) { log(post(setting('api'), messages.map(({ id }) => id)).status); }";
    std::fs::write(source.stage.plugins().join("orders.js"), handler).unwrap();
    source.stage.publish_lines("orders", &["1", "2", "3"].map(String::from));

    let _relay = source.stage.relay();
    source.stage.wait_until_delivered(3);

    let bodies = Vec::from_iter(source.target.received().iter().map(|request| request.json()));
    assert!(bodies.len() == 2 && bodies[0] == bodies[1], "{bodies:?}");
}

#[test]
fn a_canary_that_ignores_failures_is_rolled_back() {
    let source = Source::new();
    source.manifest("[rollout]\ncanary = 0.9");
    source.target.answer(|request| Answer::status(if request.path == "/" { 200 } else { 401 }));
    source.write(READS_THE_STATUS);
    let relay = source.stage.relay();
    source.stage.wait_until(&source.stage.publish("orders", "{}"), "delivered");

    source.write("o.post(`${api}/v2`, {});");

    let is_rolled_back = || {
        source.stage.publish("orders", "{}");
        relay.log().contains("rolled back")
    };
    assert!(wait_for(PATIENCE, is_rolled_back), "{}", relay.log());
}

#[test]
fn different_bodies_under_one_key_fail_the_attempt_if_both_are_accepted() {
    let source = Source::new();
    let handler = "for (const sku of [1, 2]) o.log(o.post(api, { sku }, { 'idempotency-key': message.id }).status);";

    let result = source.call(handler, "{}");

    assert!(result.starts_with("retry: ") && result.contains("with different bodies"), "{result}");
    source.target.script([Answer::status(422)]);
    assert_eq!(source.call(handler, "{}"), "success: ");
    source.manifest("[warnings]\nidempotency_key = false");
    assert_eq!(source.call(handler, "{}"), "success: ");
}

#[test]
fn a_write_that_differs_only_in_a_header_keeps_its_key_in_a_redrive() {
    let source = Source::new();
    let id = source.stage.publish("orders", "{}");
    for accounts in ["['ann', 'bea']", "['bea']"] {
        source.write(&format!(
            "for (const name of {accounts}) o.post(api, {{}}, {{ 'x-account': name, 'x-key': o.secret('KEY') }});
            throw o.cancel('later');"
        ));
        source.stage.outboxd(&["run", "--once"]).ok();
        source.stage.outboxd(&["redrive", &id]).ok();
    }

    let received = source.target.received();
    let keys = Vec::from_iter(received.iter().map(|request| request.header("idempotency-key")));
    assert!(keys.len() == 3 && keys[0] != keys[1] && keys[1] == keys[2], "{keys:?}");
}
