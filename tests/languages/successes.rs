//! A handler's success is final after an accepted write. Without one, a failed request overrules
//! it.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::time::Duration;

use outboxd_test_support::receiver::Answer;
use outboxd_test_support::stage::PATIENCE;
use outboxd_test_support::{http, wait_for};

use crate::source::Source;

const READS_THE_STATUS: &str = "o.log((await send('/')).status);";
const OPT_OUT: &str = "[warnings]\nunhandled_failure = false";

#[test]
fn an_only_write_that_has_failed_fails_the_attempt_unless_it_is_optional() {
    let source = Source::new();
    for (status, is_retried) in
        [(408, true), (429, true), (503, true), (301, true), (401, true), (422, false)]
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
fn a_failed_optional_write_is_stored_listed_and_replayed_on_request() {
    let source = Source::new();
    source.stage.replace_setting("admin = \"off\"", "admin = \"127.0.0.1:0\"");
    source.target.answer(|request| Answer::status(if request.path == "/down" { 503 } else { 200 }));
    source.write("o.post(`${api}/charges`, {}); o.post(api + payload, {});");
    let ids = source
        .stage
        .publish_lines("orders", &["\"/down\"", "\"/down\"", "\"/up\""].map(String::from));
    let relay = source.stage.relay();
    source.stage.wait_until_delivered(3);

    let shown = source.stage.show(&ids[0]);
    assert_eq!(shown["reason"], "partial");
    let error = "delivered although a write failed: HTTP 503 from 127.0.0.1";
    assert!(shown["last_error"].as_str().unwrap().starts_with(error), "{shown}");
    assert_eq!(relay.log().matches(error).count(), 1);
    let listed = source.stage.outboxd(&["messages", "ls", "--reason", "partial", "--json"]).ok();
    assert!(listed.contains(&ids[1]) && !listed.contains(&ids[2]), "{listed}");
    assert_eq!(source.stage.outboxd(&["messages", "ls", "--failed", "--json"]).ok().trim(), "[]");
    let page = |path: &str| http::get(&relay.admin(), path);
    assert!(page(&format!("/messages/{}", ids[0])).contains(error));
    assert!(page("/api/problems").contains(r#""kind":"unread-failure","severity":"ticket""#));

    source.target.answer(|_| Answer::status(200));
    source.stage.outboxd(&["replay", "--reason", "partial"]).ok();
    source.stage.wait_until_delivered(3);
    assert_eq!(source.paths().iter().filter(|path| *path == "/charges").count(), 5);
    assert!(source.stage.show(&ids[0])["reason"].is_null());
}

#[test]
fn a_refusal_after_an_accepted_write_is_a_dead_letter_at_once() {
    let source = Source::new();
    let refusals = [
        "o.post('http://127.0.0.2', {})",
        "o.publish('next', 1)",
        "o.post(api, JSON.stringify({ id: 1 }))",
        "o.retry('never thrown')",
    ];
    for (number, refusal) in refusals.into_iter().enumerate() {
        source.write(&format!("o.post(`${{api}}/charges`, {{}}).ok;\n{refusal};"));
        let id = source.stage.publish("orders", "{}");

        source.stage.outboxd(&["run", "--once"]).ok();

        let message = source.stage.show(&id);
        assert!(message["state"] == "dead" && message["attempts"] == 1, "{refusal}: {message}");
        assert_eq!(source.target.count(), number + 1);
    }
}

#[test]
fn a_refusal_after_the_write_of_a_batch_with_one_message_is_a_dead_letter_too() {
    let source = Source::new();
    source.manifest("[batch]\ncount = 3");
    let handler = "import { post, setting } from 'outboxd';
        export function handleBatch() { post(setting('api'), {}); post('http://127.0.0.2', {}); }";
    std::fs::write(source.stage.plugins().join("orders.js"), handler).unwrap();
    let id = source.stage.publish("orders", "{}");

    let _relay = source.stage.relay();

    assert_eq!(source.stage.wait_until(&id, "dead")["attempts"], 1);
    assert_eq!(source.target.count(), 1);
}

#[test]
fn an_equal_write_under_another_key_does_not_get_the_lost_one() {
    let source = Source::new();
    let keys = ["1b4e28ba-2fa1-41d2-883f-0016d3cca427", "2c5f39cb-3fb2-42e3-994a-1127e4ddb538"];
    let lost = || Answer::status(200).after(Duration::from_secs(600));
    source.target.script([Answer::status(200), lost(), lost(), Answer::status(200)]);
    source.write(&format!(
        "for (const key of {keys:?})
          await send('/', {{ headers: {{ 'idempotency-key': key }}, signal: AbortSignal.timeout(2000) }}).catch(o.log);
        if (message.attempt < 2) throw o.retry('again');"
    ));
    let id = source.stage.publish("orders", "{}");

    let _relay = source.stage.relay();
    source.stage.wait_until(&id, "delivered");

    let received = source.target.received();
    let sent = Vec::from_iter(received.iter().filter_map(|it| it.header("idempotency-key")));
    assert_eq!(sent, [keys, keys].concat());
}

#[test]
fn a_refusal_is_retried_if_that_repeats_no_write() {
    let source = Source::new();
    let denied = "o.post('http://127.0.0.2', {})";
    for handler in [
        denied.to_owned(),
        format!("o.post(api, {{}}); o.save(1); {denied}"),
        format!("o.post(api, {{}}); try {{ {denied} }} catch {{}} throw o.retry('not ready')"),
    ] {
        let result = source.call(&handler, "{}");

        assert!(result.starts_with("retry: "), "{handler}: {result}");
    }
}

/// Returns the keys that the target gets if its first response is lost, and the next are
/// `statuses`.
fn keys_after_lost_response(key: &str, body: &str, statuses: &[u16]) -> Vec<String> {
    let source = Source::new();
    source.manifest("[retry]\nmax_attempts = 1");
    let lost = Answer::status(200).after(Duration::from_secs(600));
    source.target.script([lost].into_iter().chain(statuses.iter().map(|it| Answer::status(*it))));
    source.write(&format!(
        "const signal = AbortSignal.timeout(2000);
        await send('/', {{ headers: {{ 'idempotency-key': {key} }}, body: {body}, signal }});
        throw o.retry('again');"
    ));
    let id = source.stage.publish("orders", "{}");
    for _ in 0..=statuses.len() {
        source.stage.outboxd(&["run", "--once"]).ok();
        source.stage.outboxd(&["redrive", &id]).ok();
    }
    let received = source.target.received();
    received.iter().map(|request| request.header("idempotency-key").unwrap().into()).collect()
}

#[test]
fn a_random_key_is_kept_until_a_response_says_what_became_of_its_write() {
    let keys = keys_after_lost_response("`sdk-${o.uuid()}`", "'1'", &[503, 402, 200]);

    assert!(keys[0] == keys[1] && keys[1] == keys[2] && keys[2] != keys[3], "{keys:?}");
}

#[test]
fn a_random_key_is_kept_if_the_relays_own_resend_finds_the_write_still_running() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    // The first connection is closed after it has received the write.
    let server = std::thread::spawn(move || {
        let mut keys = Vec::new();
        for statuses in [&[Some(200), None][..], &[Some(409), Some(200), Some(200)]] {
            let (mut stream, _) = listener.accept().unwrap();
            let mut lines = BufReader::new(stream.try_clone().unwrap()).lines().map(Result::unwrap);
            for status in statuses {
                let head = Vec::from_iter(lines.by_ref().take_while(|line| !line.is_empty()));
                keys.extend(
                    head.into_iter().filter(|line| line.starts_with("idempotency-key: sdk")),
                );
                if let Some(status) = status {
                    write!(stream, "HTTP/1.1 {status} X\r\ncontent-length: 0\r\n\r\n").unwrap();
                }
            }
        }
        keys
    });
    let source = Source::new();
    source.write(&format!(
        "o.get('http://{address}');
        if (!o.request('POST', 'http://{address}', {{ 'idempotency-key': `sdk-${{o.uuid()}}` }}).ok) throw o.retry('busy');"
    ));
    let id = source.stage.publish("orders", "{}");

    let _relay = source.stage.relay();
    source.stage.wait_until(&id, "delivered");

    let keys = server.join().unwrap();
    assert!(keys.len() == 3 && keys.iter().all(|key| *key == keys[0]), "{keys:?}");
}

#[test]
fn no_other_key_is_changed_after_a_lost_response() {
    for (key, body) in [
        ("o.uuid()", "o.uuid()"),
        ("`${message.id}-${Date.now()}`", "'1'"),
        ("o.idempotencyKey(o.uuid())", "'1'"),
    ] {
        let keys = keys_after_lost_response(key, body, &[200]);

        assert!(keys.len() == 2 && keys[0] != keys[1], "{keys:?}");
    }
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
fn a_canary_that_ignores_failures_or_is_refused_after_a_write_is_rolled_back() {
    for canary in ["o.post(`${api}/v2`, {});", "o.post(api, {}); o.post('http://127.0.0.2', {});"] {
        let source = Source::new();
        source.manifest("[rollout]\ncanary = 0.9");
        source.target.answer(|request| Answer::status(if request.path == "/" { 200 } else { 401 }));
        source.write(READS_THE_STATUS);
        let relay = source.stage.relay();
        source.stage.wait_until(&source.stage.publish("orders", "{}"), "delivered");

        source.write(canary);

        let is_rolled_back = || {
            source.stage.publish("orders", "{}");
            relay.log().contains("rolled back")
        };
        assert!(wait_for(PATIENCE, is_rolled_back), "{}", relay.log());
    }
}

#[test]
fn a_second_body_under_an_accepted_key_is_not_sent() {
    let source = Source::new();
    let requests_of = |handler: &str| {
        let before = source.target.count();
        let result = source.call(handler, "{}");
        (
            source.target.count() - before,
            result.contains("different bodies under one idempotency key"),
        )
    };
    let in_turn = |headers: &str| {
        format!(
            "for (const sku of [1, 2]) o.log(o.post(api, {{ sku }}, {{ 'idempotency-key': 'k', {headers} }}).status);"
        )
    };
    let at_once = "await Promise.all(['1', '2'].map((body) => send('/', { body, headers: { 'idempotency-key': 'k' } })));";

    assert_eq!(requests_of(&in_turn("")), (1, true));
    assert_eq!(requests_of(&in_turn("'x-signature': `${sku}`")), (1, true));
    assert_eq!(requests_of(at_once), (1, true));
    assert_eq!(requests_of(&in_turn("'stripe-account': `${sku}`")), (2, false));
    assert_eq!(requests_of(&in_turn("'x-candidate': `${sku}`")), (2, false));
    source.target.script([Answer::status(422)]);
    assert_eq!(requests_of(&in_turn("")), (2, false));
    source.manifest("[warnings]\nidempotency_key = false");
    assert_eq!(requests_of(&in_turn("")), (2, false));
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
