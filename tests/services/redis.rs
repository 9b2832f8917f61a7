//! `builtin:redis` with a real Redis server. `tests/brokers/real/redis.rs` tests the connection.

use outboxd_test_support::redis::Redis;
use outboxd_test_support::stage::Stage;

/// Installs the manifest of `plugins/` with more settings.
fn stage_for(redis: &Redis, settings: &str) -> Stage {
    let stage = Stage::sqlite();
    stage.configure(&format!("[brokers]\nstreams = {{ url = \"redis://{}\" }}", redis.address()));
    let manifest = include_str!("../../plugins/builtin/redis/redis.toml");
    std::fs::write(stage.plugins().join("redis.toml"), format!("{manifest}{settings}\n"))
        .expect("written");
    stage
}

#[test]
fn a_message_becomes_an_entry_and_its_id_is_remembered() {
    let redis = Redis::start();
    let stage = stage_for(&redis, "");
    let payload = r#"{"total": 1.50}"#;
    let id = &stage.publish_lines_of_key("events.order", "c-7", &[payload.into()])[0];

    stage.outboxd(&["run", "--once"]).ok();

    let entries = redis.entries("events.order");
    let created = entries[0][7].parse::<u64>().expect("milliseconds").to_string();
    let entry = [
        "id",
        id,
        "topic",
        "events.order",
        "key",
        "c-7",
        "created_at_ms",
        &created,
        "payload",
        payload,
    ];
    assert_eq!(entries, [entry]);
    assert_eq!(redis.ask(&["EXISTS", &format!("{{events.order}}:outboxd:{id}")]), "1");
}

#[test]
fn a_redelivery_adds_no_entry() {
    let redis = Redis::start();
    let stage = stage_for(&redis, "");
    let id = stage.publish("events.order", "{}");
    // This is the state after a relay died before it could settle the message.
    redis.ask(&["SET", &format!("{{events.order}}:outboxd:{id}"), ""]);
    let _relay = stage.relay();

    stage.wait_until(&id, "delivered");

    assert_eq!(redis.ask(&["EXISTS", "events.order"]), "0");
}

#[test]
fn a_setting_of_the_broker_is_refused() {
    let stage = stage_for(&Redis::start(), "address = \"redis.internal:6379\"");

    let checked = stage.outboxd(&["plugin", "check", "plugins"]);

    assert!(checked.stdout.contains("remove the setting `address`"), "{}", checked.stdout);
    checked.fails(1);
}

#[test]
fn a_rejected_entry_has_the_reply_of_redis_and_is_not_remembered() {
    let redis = Redis::start();
    redis.ask(&["SET", "events.order", "no stream"]);
    let stage = stage_for(&redis, "");
    let id = stage.publish("events.order", "{}");

    stage.outboxd(&["run", "--once"]);

    let message = stage.show(&id);
    assert!(
        message["last_error"].as_str().is_some_and(|it| it.contains("WRONGTYPE")),
        "{message:#}"
    );
    assert_eq!(redis.ask(&["DBSIZE"]), "1");
}

#[test]
fn a_binary_payload_becomes_an_entry_with_its_content_type() {
    let redis = Redis::start();
    let is_stored = r"local entry = redis.call('xrevrange', KEYS[1], '+', '-')[1][2]
        return table.concat(entry, ' ', 7) == 'content_type image/png payload \137PNG\r\n\0\255' and entry[2] or 'differs'";
    let stage = stage_for(&redis, "");
    let id = stage.publish_binary("events.image", b"\x89PNG\r\n\0\xff", "image/png");

    stage.outboxd(&["run", "--once"]).ok();

    assert_eq!(redis.ask(&["EVAL", is_stored, "1", "events.image"]), id);
}
