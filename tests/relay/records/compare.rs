//! `plugin try NEW --against OLD`.

use fastrand::Rng;
use outboxd_core::transcript::checksum;
use outboxd_test_support::receiver::Answer;
use outboxd_test_support::sql::dump;
use serde_json::json;

use super::secrets::random_value;
use super::*;

const OLD: &str = "const noise = [Date.now(), Math.random(), o.uuid()];
    const { id } = o.post(url, { total: data, noise }, { 'idempotency-key': message.id }).json();
    o.publish('billed', { id });";
const MANIFEST: &str = "subscribe = ['orders']\ngrants.publish = ['billed']\n";

/// Delivers three orders with the old version.
fn deliver_orders(response: Value) -> (Stage, Receiver) {
    deliver_orders_with(OLD, response)
}

fn deliver_orders_with(old: &str, response: Value) -> (Stage, Receiver) {
    let stage = Stage::any();
    let target = Receiver::start();
    target
        .answer(move |_| Answer::status(201).header("x-next", "page2").body(response.to_string()));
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
    let (stage, target) = deliver_orders(json!({ "id": 7 }));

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
fn every_value_of_a_repeated_form_field_is_compared() {
    let old = "const headers = { 'content-type': 'application/x-www-form-urlencoded' };
        await fetch(url, { method: 'POST', headers, body: 'item=a&item=z&total=1' });";
    let (stage, _target) = deliver_orders_with(old, json!({}));
    let new = old.replace("item=a", "item=b").replace("total=1", "total=2");

    assert_contains(
        &compare(&stage, &new, 1),
        &["`body.item` differs in 3 of 3", "`body.total` differs in 3 of 3"],
    );
}

#[test]
fn a_truncated_response_is_never_reported_as_the_same() {
    let (stage, _target) = deliver_orders(json!({ "id": 7, "note": "x".repeat(300) }));

    assert_contains(
        &compare(&stage, OLD, 1),
        &["3 not compared: a response was not recorded whole", "0 same"],
    );
}

#[test]
fn a_body_that_varies_is_compared_even_if_two_of_its_checksums_are_equal() {
    let recorded_checksum = |body: &str| checksum(body.as_bytes()) as u16;
    assert_eq!(recorded_checksum(r#"{"n":953}"#), recorded_checksum(r#"{"n":1600}"#));
    let (stage, _target) = deliver_orders_with("o.post(url, { n: 0 });", json!({}));
    let varying = "o.post(url, { n: [953, 1600, 7][message.attempt - 1] });";
    handler(&stage, "plugins/billing", varying);

    assert_contains(&compare(&stage, varying, 0), &["3 same"]);
}

#[test]
fn two_different_redacted_values_are_reported_as_a_difference() {
    let old = "o.post(url + '/use', {}, { 'x-user': o.post(url, {}).json().access_token });";
    let (stage, _target) = deliver_orders_with(
        old,
        json!({ "access_token": "first-value-1", "refresh_token": "other-value-2" }),
    );

    compare(&stage, old, 0);
    assert_contains(
        &compare(&stage, &old.replace("access_", "refresh_"), 1),
        &["header.x-user` differs in 3 of 3"],
    );
}

#[test]
fn the_steps_before_a_dead_letters_checkpoint_are_compared() {
    let old = "if (!o.saved()) { o.post(url, { total: data }); o.save(1); } o.post(url, {}); throw o.cancel('no');";
    let (stage, _target) = deliver_orders_with(old, json!({}));

    assert_contains(
        &compare(&stage, &old.replace("data }", "data + 1 }"), 1),
        &["`body.total` differs in 3 of 3"],
    );
}

#[test]
fn a_summary_has_the_headers_that_a_later_request_depends_on() {
    let old = "const next = (await fetch(url, { method: 'POST' })).headers.get('x-next');
        if (next === 'page2') o.post(url, { total: data }, { 'if-match': next ?? '*' });";
    let (stage, _target) = deliver_orders_with(old, json!({}));

    compare(&stage, old, 0);
    assert_contains(&compare(&stage, &old.replace("total", "sum"), 1), &["0 same, 3 different"]);
    let other_header = old.replace("next ??", "null ??");
    assert_contains(
        &compare(&stage, &other_header, 1),
        &["header.if-match` differs in 3 of 3", "page2"],
    );
}

#[test]
fn a_summary_keeps_no_header_with_a_query() {
    let stage = Stage::any();
    let target = Receiver::start();
    target.answer(|_| Answer::status(201).header("location", "/jobs/1?ticket=opensesame"));
    manifest(&stage, "plugins/billing", &target, MANIFEST);
    handler(&stage, "plugins/billing", "o.post(url, {}); o.post(url + '/next', {});");
    stage.publish("orders", "{}");

    run(&stage, "run --once");

    assert_eq!(target.count(), 2);
    assert!(!dump(&stage.database).contains("opensesame"));
}

#[test]
fn dropped_headers_prevent_a_comparison_but_do_not_mark_the_body_as_truncated() {
    let stage = Stage::any();
    let target = Receiver::start();
    target.answer(|_| Answer::status(201).header("location", "/jobs?id=1").body("{}"));
    let old = "o.post(url, {}); o.post(url + '/next', {});";
    manifest(&stage, "plugins/billing", &target, "topics = ['orders']");
    manifest(&stage, "new", &target, "topics = ['orders']");
    handler(&stage, "plugins/billing", old);
    let id = stage.publish("orders", "{}");

    run(&stage, "run --once");

    let first = &exchanges(&stage, &id)[0];
    assert_eq!(json!([first["response"], first["response_cut"]]), json!(["{}", false]));
    assert_contains(&compare(&stage, old, 1), &["1 not compared: a response was not recorded"]);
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

/// Logs in, reads an order, and bills it. With `CHANGED`, it changes the one thing that the payload
/// names.
const BILLING: &str = "const is = (change) => CHANGED && data.change === change;
    const now = Date.now(), headers = { 'x-region': is('header') ? 'us' : 'eu' };
    if (data.logs_in) {
        const login = o.post(url + '/login', {}).json();
        if (!is('no login')) headers.authorization = 'Bearer ' + (is('other token') ? login.refresh : login.session);
    }
    if (data.signs) {
        const key = { secret: is('signing key') ? 'NEW_KEY' : 'OLD_KEY', algorithm: 'HS256' };
        headers['x-assertion'] = o.signJwt({ iat: Math.floor(now / 1000), jti: o.uuid() }, key);
        headers['x-timestamp'] = `${now}`;
    }
    const order = o.get(`${url}/orders/${data.order}`).json();
    const vip = order.customer === data.customer;
    const body = { order: is('id') ? data.customer : data.order, total: vip && is('amount') ? 20 : 180, note: 'a '.repeat(99) };
    if (data.signs) body.at = new Date(now).toISOString();
    if (is('type')) body.total = '180';
    if (is('new field')) body.paid = false;
    if (is('lost field')) delete body.total;
    if (is('long text')) body.note += '!';
    if (is('new header')) headers['x-test'] = '1';
    const path = `/invoices/${is('path') ? data.customer : data.order}?notify=${is('query') ? 'no' : 'yes'}`;
    const send = () => fetch(url + path, { method: is('method') ? 'PUT' : 'POST', headers, body: JSON.stringify(body) });
    if (!is('no request')) await send();
    if (is('two requests')) await send();";

const CHANGES: [&str; 16] = [
    "header",
    "no login",
    "other token",
    "signing key",
    "id",
    "amount",
    "type",
    "new field",
    "lost field",
    "long text",
    "new header",
    "path",
    "query",
    "method",
    "no request",
    "two requests",
];

#[test]
fn every_changed_request_is_reported_and_no_unchanged_one() {
    let mut rng = Rng::with_seed(1);
    let stage = Stage::any();
    let target = Receiver::start();
    for name in ["OLD_KEY", "NEW_KEY"] {
        write(&stage, name, &name.to_lowercase().repeat(8));
    }
    let secrets = ["OLD_KEY", "NEW_KEY"]
        .map(|name| format!("{name} = {{ file = {:?} }}", stage.path().join(name)));
    stage.configure(&format!("[secrets]\n{}", secrets.join("\n")));
    let payloads = Vec::from_iter(CHANGES.iter().cycle().take(3 * CHANGES.len()).map(|change| {
        let logs_in = rng.bool() || ["no login", "other token"].contains(change);
        let signs = rng.bool() || *change == "signing key";
        let [order, customer] = [(); 2].map(|()| random_value(&mut rng));
        json!({ "change": change, "logs_in": logs_in, "signs": signs, "order": order, "customer": customer })
    }));
    let orders = payloads.clone();
    let rng = std::sync::Mutex::new(rng);
    target.answer(move |request| {
        let [session, refresh] = [(); 2].map(|()| random_value(&mut rng.lock().unwrap()));
        let order =
            orders.iter().find(|order| request.path.ends_with(order["order"].as_str().unwrap()));
        let response = match order {
            Some(order) => json!({ "customer": order["customer"] }),
            None => json!({ "session": session, "refresh": refresh }),
        };
        Answer::status(200).body(response.to_string())
    });
    let grants =
        format!("topics = ['orders']\n{FULL}grants.secrets = {{ OLD_KEY = [], NEW_KEY = [] }}");
    manifest(&stage, "plugins/billing", &target, &grants);
    manifest(&stage, "new", &target, &grants);
    handler(&stage, "plugins/billing", &BILLING.replace("CHANGED", "false"));
    stage.publish_lines("orders", &Vec::from_iter(payloads.iter().map(Value::to_string)));
    run(&stage, "run --once");
    assert_eq!(list(&stage, &["--state", "delivered", "--limit", "100"]).len(), payloads.len());

    let unchanged = compare(&stage, &BILLING.replace("CHANGED", "!true"), 0);
    let changed = compare(&stage, &BILLING.replace("CHANGED", "true"), 1);

    assert_eq!(unchanged, "48 same, 0 different, 0 not compared; nothing was sent\n");
    assert!(
        changed.ends_with("0 same, 48 different, 0 not compared; nothing was sent\n"),
        "{changed}"
    );
}

#[test]
fn a_timestamp_does_not_hide_that_the_old_version_has_lost_a_masked_id() {
    let old = "const id = 'acct_1MtwBwLkdIwHu7ixQ2', fee = o.get(`${url}/${id}`).json().account === id ? 20 : 0;
        o.post(url, { total: 200 - fee, at: Date.now() });";
    let (stage, _target) =
        deliver_orders_with(old, json!({ "account": "acct_1MtwBwLkdIwHu7ixQ2" }));

    assert_contains(
        &compare(&stage, &old.replace("? 20", "? 180"), 1),
        &["0 same", "3 not compared: an ID is masked"],
    );
}

#[test]
fn durations_and_times_in_the_path_are_not_reported_as_differences() {
    let old = "const start = Date.now(); await new Promise((resolve) => setTimeout(resolve, 5));
        o.post(`${url}/${start}.json`, { took: Date.now() - start });";
    let (stage, _target) = deliver_orders_with(old, json!({}));

    compare(&stage, old, 0);
}
