//! Correct handlers with several requests: their default keys, limits, warnings and records.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use outboxd_test_support::docs::block;
use outboxd_test_support::receiver::{Answer, Received};
use outboxd_test_support::stage::PATIENCE;
use outboxd_test_support::wait_for;
use serde_json::{Value, json};

use crate::source::Source;

/// The payload says how this handler logs in, looks up, skips, loops, repeats and saves. Each
/// attempt acts like a new version, which may make its writes in another order.
const DRAWN_HANDLER: &str = "
    const { order, groups, cachesLogin, continues, changes, randomHeader, namesInHeader } = payload;
    const call = async (tries, path, options) => {
      for (; tries > 0; tries -= 1) {
        const response = await send(`/${order}${path}`, {
          ...options, headers: { ...options.headers, ...(randomHeader && { 'x-request-id': crypto.randomUUID() }) },
        });
        if (response.ok) return response.json();
      }
      throw o.retry('down');
    };
    const done = o.saved() ?? [];
    if (!cachesLogin || message.attempt % 2) await call(2, '/login', { body: '0' });
    for (const [at, { items, tries, looksUp, isConcurrent, saves }] of groups.entries()) {
      if (done.includes(at)) continue;
      const existing = looksUp ? await call(tries, '', { method: 'GET' }) : [];
      const missing = items.filter((item) => !existing.includes(item));
      if (changes && message.attempt % 2) missing.reverse();
      const write = (item) => call(tries, '', namesInHeader ? { body: String(at), headers: { 'x-item': item } } : { body: String(item) });
      try {
        if (isConcurrent) await Promise.all(missing.map(write));
        else for (const item of missing) await write(item);
      } catch (error) {
        if (continues) continue;
        throw error;
      }
      done.push(at);
      if (saves) o.save(done);
    }
    if (done.length < groups.length) throw o.retry('some are left');";

/// Ignores a key that it knows, and fails at random before or after acting.
struct Target {
    random: fastrand::Rng,
    /// The order and the item of each key that took effect.
    writes: BTreeMap<String, (String, Value)>,
}

impl Target {
    fn items(&self, order: &str) -> Vec<u64> {
        let writes = self.writes.values().filter(|(path, _)| path == order);
        let mut items = Vec::from_iter(writes.map(|(_, item)| item.as_u64().unwrap()));
        items.sort_unstable();
        items
    }

    fn respond(&mut self, request: &Received) -> Answer {
        let luck = self.random.u8(..14);
        if luck > 0 && request.method == "POST" {
            let key = request.header("idempotency-key").unwrap().into();
            let item = request
                .header("x-item")
                .map_or_else(|| request.json(), |item| item.parse().unwrap());
            self.writes.entry(key).or_insert((request.path.clone(), item));
        }
        Answer::status(if luck < 2 { 500 } else { 200 })
            .body(json!(self.items(&request.path)).to_string())
    }
}

#[test]
fn no_write_of_a_drawn_handler_is_lost_and_one_that_keeps_its_step_takes_effect_once() {
    let source = Source::new();
    source.manifest("[retry]\nmax_attempts = 200\nbase = '5ms'\nmax = '10ms'");
    source.write(DRAWN_HANDLER);
    let mut random = fastrand::Rng::with_seed(1);
    let target = Arc::new(Mutex::new(Target { random: random.fork(), writes: BTreeMap::new() }));
    let shared = target.clone();
    source.target.answer(move |request| shared.lock().unwrap().respond(request));
    let mut for_orders = random.fork();
    let mut draw_group = |first: u64, names_in_header: bool| {
        let is_concurrent = random.bool();
        // A write that was never sent can't be told from an earlier one with a random header.
        let looks_up = random.bool() && (is_concurrent || !names_in_header);
        json!({
            "items": [first, first + 1, first + 2], "tries": random.u8(1..3),
            "looksUp": looks_up, "isConcurrent": is_concurrent, "saves": random.bool(),
        })
    };
    let orders = Vec::from_iter((0..60).map(|order| {
        // Only headers that aren't random tell writes apart, and only in the same order.
        let names_in_header = order % 3 == 1;
        let drawn = json!({
            "namesInHeader": names_in_header, "randomHeader": !names_in_header && for_orders.bool(),
            "order": order, "groups": ([0, 3, 6].map(|first| draw_group(first, names_in_header))),
            "cachesLogin": for_orders.bool(), "continues": order % 3 == 0, "changes": !names_in_header && for_orders.bool(),
        });
        drawn.to_string()
    }));
    source.stage.publish_lines("orders", &orders);

    let _relay = source.stage.relay();
    source.stage.wait_until_delivered(orders.len());

    for (order, handler) in orders.iter().enumerate() {
        let mut items = target.lock().unwrap().items(&format!("/{order}"));
        // A handler that continues after a failure may retry a write in a later step.
        if order % 3 == 0 {
            items.dedup();
        }
        assert_eq!(items, Vec::from_iter(0..9), "{handler}");
    }
}

/// Returns the log of one call.
fn log_of(source: &Source, body: &str) -> String {
    source.write(body);
    source.stage.outboxd(&["plugin", "invoke", "plugins/orders.js", "--payload", "{}"]).stderr
}

#[test]
fn a_limit_is_named_although_the_handler_catches_its_error() {
    let source = Source::new();
    source.target.answer(|request| match &*request.path {
        "/slow" => Answer::status(200).after(PATIENCE),
        _ => Answer::status(200).body("x".repeat(2000)),
    });
    for (name, value, code) in [
        ("upload", "'1KiB'", "o.post(api, ['x'.repeat(2000)])"),
        ("download", "'1KiB'", "o.get(api)"),
        ("deadline", "'1s'", "await send('/slow')"),
        ("memory", "'32MiB'", "new ArrayBuffer(64 << 20)"),
        ("publishes", "1", "o.publish('next', 1); o.publish('next', 2)"),
    ] {
        source.manifest(&format!("publish = ['next']\n[limits]\n{name} = {value}"));

        let log = log_of(&source, &format!("try {{ {code} }} catch {{}}"));

        assert!(log.contains(&format!("ran into limits.{name};")), "{name}: {log}");
    }
}

#[test]
fn a_record_has_the_ids_in_an_authenticated_path_but_no_token() {
    let source = Source::new();
    let values = json!({ "id": "pi_3QkX7bLm2Rt9Vw4Z1cHn8YdA", "token": "canaryJf5uT0eWq6PzK3xGb9", "hook": "canaryHx81LpQz40MvRt77Ab" });
    source.target.script([Answer::status(200).body(values.to_string())]);
    source.write(
        "const { id, token, hook } = o.get(api).json();
        await send(`/${id}/${token}`, { headers: { authorization: o.setting('auth') } });
        await send(`/${hook}`);",
    );
    let id = source.stage.publish("orders", "{}");

    source.stage.outboxd(&["run", "--once"]).ok();

    let shown = source.stage.show(&id).to_string();
    assert!(
        shown.contains("/pi_3QkX7bLm2Rt9Vw4Z1cHn8YdA/") && !shown.contains("canary"),
        "{shown}"
    );
}

#[test]
fn the_guide_sends_a_follow_up_to_each_recipient() {
    let source = Source::new();
    let handler = block(include_str!("../../docs/guides/handlers.md"), "Send to many recipients");
    let api = source.target.url("");
    let manifest = format!(
        "topics = ['alerts', 'alerts.sms']\ngrants.publish = ['alerts.sms']\ngrants.hosts = ['{api}']\nsettings.api = '{api}'"
    );
    std::fs::write(source.stage.plugins().join("orders.toml"), manifest).unwrap();
    std::fs::write(source.stage.plugins().join("orders.js"), handler).unwrap();
    source.stage.publish("alerts", &json!({ "recipients": Vec::from_iter(0..150) }).to_string());

    let relay = source.stage.relay();

    assert!(wait_for(PATIENCE, || source.target.count() == 150), "{}", relay.log());
}
