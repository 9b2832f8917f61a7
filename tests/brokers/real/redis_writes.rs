//! Write commands for Redis, from handlers and from `builtin:cache`.

use std::fs;

use outboxd_test_support::docs::{block, blocks};
use outboxd_test_support::stage::Stage;
use serde_json::{Value, json};

use crate::servers::programs::{self, PASSWORD, redis_cli};

const REFERENCE: &str = include_str!("../../../docs/reference/redis.md");
const GUIDE: &str = include_str!("../../../docs/guides/caches-and-search.md");

fn stage(url: &str, more: &str) -> Stage {
    let stage = Stage::sqlite();
    stage.configure(&format!("[brokers.cache]\nurl = '{url}'\n{more}"));
    stage
}

/// Returns the outcome and the error of one call.
fn call(stage: &Stage, manifest: &str, code: &str) -> String {
    fs::write(stage.path().join("a.toml"), manifest).unwrap();
    fs::write(
        stage.path().join("a.js"),
        format!("import * as o from 'outboxd'; export function handle() {{ {code} }}"),
    )
    .unwrap();
    let finished = stage.outboxd(&["plugin", "invoke", "a.js", "--payload", "{}", "--json"]);
    let result: Value = serde_json::from_str(&finished.stdout).expect(&finished.stderr);
    format!("{} {}", result["outcome"], result["error"])
}

#[test]
fn a_replayed_message_writes_again_and_its_record_has_the_commands() {
    let server = programs::redis("");
    let sentinel = programs::sentinel(&server, "");
    redis_cli(server.port, "ACL SETUSER shop +type +hset +lpush");
    let stage =
        stage(&format!("redis://shop:{PASSWORD}@127.0.0.1:{}", sentinel.port), "sentinel = 'shop'");
    fs::write(stage.plugins().join("orders.js"), blocks(REFERENCE, "js")[0]).unwrap();
    fs::write(
        stage.plugins().join("orders.toml"),
        format!("record = 'full'\n{}", blocks(REFERENCE, "toml")[0]),
    )
    .unwrap();
    let id = stage.publish("orders", r#"{"id": 7, "total": 1.5}"#);

    stage.outboxd(&["run", "--once"]).ok();
    stage.outboxd(&["replay", &id]).ok();
    stage.outboxd(&["run", "--once"]).ok();

    assert_eq!(redis_cli(server.port, "LRANGE orders:recent 0 -1"), "7\n7");
    assert_eq!(redis_cli(server.port, "HGET orders:7 total"), "1.5");
    assert!(stage.wait_until(&id, "delivered")["records"][1].to_string().contains("LPUSH"));
}

#[test]
fn a_retry_repeats_only_the_writes_that_its_delete_undoes_also_in_a_replay() {
    let server = programs::redis("");
    let stage = stage(&format!("redis://127.0.0.1:{}", server.port), "");
    let handler = "import * as o from 'outboxd';
        export function handle(message) {
          o.writeToRedis('cache', [['RPUSH', 'log', 'rebuilt']]);
          o.writeToRedis('cache', [['DEL', 'cart']]);
          o.writeToRedis('cache', [['RPUSH', 'cart', 'tea']]);
          if (message.attempt < 3) throw o.retry('later');
        }";
    fs::write(stage.plugins().join("orders.js"), handler).unwrap();
    fs::write(stage.plugins().join("orders.toml"), "grants.redis.cache = ['*']").unwrap();
    let id = stage.publish("orders", "{}");
    let _relay = stage.relay();
    let lengths = || {
        stage.wait_until(&id, "delivered");
        ["log", "cart"].map(|key| redis_cli(server.port, &format!("LLEN {key}")))
    };

    assert_eq!(lengths(), ["1", "1"]);
    stage.outboxd(&["replay", &id]).ok();
    assert_eq!(lengths(), ["2", "1"]);
}

#[test]
fn no_send_of_a_drawn_handler_is_lost_or_stored_twice() {
    let server = programs::redis("");
    let stage = stage(&format!("redis://127.0.0.1:{}", server.port), "");
    // Each attempt sends to its own recipients in its own order, with a random header.
    let handler = "import * as o from 'outboxd';
        export function handle(message) {
          const { order, attempts, field } = o.jsonOf(message);
          for (const to of attempts[message.attempt - 1]) {
            const [body, key] = field === 'key' ? ['same', `${to}`] : [`${to}`, undefined];
            o.sendToBroker('cache', `s${order}`, body, { key, headers: { nonce: o.uuid() } });
          }
          if (message.attempt < attempts.length) throw o.retry('later');
        }";
    fs::write(stage.plugins().join("orders.js"), handler).unwrap();
    fs::write(stage.plugins().join("orders.toml"), "grants.brokers.cache = ['*']").unwrap();
    let mut random = fastrand::Rng::with_seed(1);
    let drawn = Vec::from_iter((0..40).map(|_| {
        [(); 3].map(|()| {
            let mut recipients = [0, 1, 2, 3, 4, 5];
            random.shuffle(&mut recipients);
            recipients[..random.usize(..=6)].to_vec()
        })
    }));
    let payloads = drawn.iter().enumerate().map(|(order, attempts)| {
        json!({ "order": order, "attempts": attempts, "field": (["key", "body"][order % 2]) })
            .to_string()
    });
    stage.publish_lines("orders", &Vec::from_iter(payloads));

    let _relay = stage.relay();
    stage.wait_until_delivered(drawn.len());

    for (order, attempts) in drawn.iter().enumerate() {
        let recipients = std::collections::BTreeSet::from_iter(attempts.concat());
        assert_eq!(
            redis_cli(server.port, &format!("XLEN s{order}")),
            recipients.len().to_string(),
            "{attempts:?}"
        );
    }
}

#[test]
fn a_write_that_may_not_finish_writes_nothing() {
    let server = programs::redis("");
    redis_cli(server.port, "HSET a:hash paused 1");
    redis_cli(server.port, "ACL SETUSER default -rpush");
    let stage = stage(
        &format!("redis://127.0.0.1:{}", server.port),
        "remember = '0s'\ndestinations = ['a:*', 'b']",
    );
    let keys = "grants.redis.cache = ['a:*', 'c']";
    for (manifest, rest, error) in [
        ("grants.brokers.cache = ['*']", "]", "[grants.redis]"),
        (keys, "['DEL', 'a:hash', 'b']]", "[grants.redis]"),
        (keys, "], { unless: ['b', 'f'] }", "[grants.redis]"),
        (keys, "['DEL', 'c']]", "brokers.cache.destinations"),
        (keys, "['RENAME', 'a:hash', 'b']]", "is not allowed"),
        (keys, "['LPUSH', 'a:hash', 1]]", "is a hash, not a list"),
        (keys, "['RPUSH', 'a:list', 1]]", "may not run RPUSH"),
        (keys, "], { unless: ['a:hash', 'paused'] }", "has the field paused"),
    ] {
        let result = call(
            &stage,
            manifest,
            &format!("o.writeToRedis('cache', [['SET', 'a:new', 1], {rest})"),
        );

        assert!(result.contains(error), "{rest}: {result}");
    }
    let with_marker = r"o.sendToBroker('cache', 'a:s', { commands: [['DEL', 'a:hash']] }, { headers: { '\0commands': '' } })";
    assert!(
        call(&stage, "grants.brokers.cache = ['*']", with_marker).contains("control character")
    );
    assert_eq!(redis_cli(server.port, "KEYS *"), "a:hash");
}

#[test]
fn on_a_cluster_a_write_needs_one_slot_but_the_keys_of_a_cache_do_not() {
    let nodes = super::redis::cluster("");
    let port = nodes[0].port;
    let stage = stage(&format!("redis://127.0.0.1:{port}"), "");
    fs::write(stage.plugins().join("cache.toml"), block(GUIDE, "Invalidate a cache")).unwrap();
    for key in ["product:7", "product:8", "product:9", "category:hats"] {
        redis_cli(port, &format!("SET {key} old"));
    }
    stage.publish_lines_of_key("products", "7", &[json!({ "category": "hats" }).to_string()]);
    stage.publish_lines_of_key("products", "9", &["null".into()]);

    stage.outboxd(&["run", "--once"]).ok();

    assert_eq!(
        String::from_iter(nodes.iter().map(|node| redis_cli(node.port, "KEYS *"))),
        "product:8"
    );
    let write = |a: &str, b: &str| {
        call(
            &stage,
            "grants.redis.cache = ['*']",
            &format!("o.writeToRedis('cache', [['SET', '{a}', 1], ['SET', '{b}', 2]])"),
        )
    };
    assert!(write("a", "b").contains("one hash tag"));
    assert!(write("{a}1", "{a}2").contains("success"));
    assert_eq!(redis_cli(port, "GET {a}2"), "2");
}
