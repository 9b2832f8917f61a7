//! The plugin `redis` with a real Redis server.

use std::io::{self, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use outboxd_test_support::redis::Redis;
use outboxd_test_support::{guests, wait_for};

use outboxd_test_support::stage::{PATIENCE, Stage};

mod cluster;

/// Installs the plugin of `plugins/` with another address and more settings.
fn stage_for(redis: &Redis, settings: &str) -> Stage {
    stage_at(&redis.address(), settings)
}

fn stage_at(address: &str, settings: &str) -> Stage {
    let stage = Stage::sqlite();
    stage.configure(&format!("tcp = [\"{address}\"]"));
    let manifest = include_str!("redis/direct.toml").replace("redis.internal:6379", address);
    stage.install("redis", &guests::plugin("redis"), &format!("{manifest}{settings}\n"));
    stage
}

/// Installs the manifest of `plugins/`, with which the relay holds the connection.
fn stage_with_a_broker(redis: &Redis, settings: &str) -> Stage {
    let stage = Stage::sqlite();
    stage.configure(&format!("[brokers]\nstreams = {{ url = \"redis://{}\" }}", redis.address()));
    let manifest = include_str!("../../plugins/builtin/redis/redis.toml");
    std::fs::write(stage.plugins().join("redis.toml"), format!("{manifest}{settings}\n"))
        .expect("written");
    stage
}

#[test]
fn each_message_becomes_one_entry_also_when_redis_is_restarted() {
    let redis = Redis::start();
    let stage = stage_for(&redis, "");
    let payloads: Vec<String> = (0..200).map(|n| format!("{{\"order\": {n}}}")).collect();
    let ids = stage.publish_lines("events.order", &payloads);
    let _relay = stage.relay();

    let mut entries = vec![];
    let arrived = wait_for(PATIENCE, || {
        entries = redis.entries("events.order");
        entries.len() == ids.len()
    });
    assert!(arrived, "{} of {} entries", entries.len(), ids.len());
    // Wait for the settles before the restart, or Redis would get these messages again.
    stage.wait_until_delivered(ids.len());
    redis.restart();
    let last = stage.publish("events.order", r#"{"order": 200}"#);
    stage.wait_until(&last, "delivered");

    let value = |entry: &[String], name: &str| {
        entry
            .chunks(2)
            .find(|field| field[0] == name)
            .map(|field| field[1].clone())
            .expect("a field")
    };
    let mut stored: Vec<(String, String)> =
        entries.iter().map(|entry| (value(entry, "id"), value(entry, "payload"))).collect();
    stored.sort();
    let mut published: Vec<(String, String)> = ids.into_iter().zip(payloads).collect();
    published.sort();
    assert_eq!(stored, published);
    assert_eq!(value(&redis.entries("events.order")[0], "id"), last);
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
fn a_broker_and_a_direct_connection_write_the_same_entry_and_deduplication_key() {
    let redis = Redis::start();
    for (stage, stream) in [
        (stage_for(&redis, ""), "events.direct"),
        (stage_with_a_broker(&redis, ""), "events.relayed"),
    ] {
        let id = &stage.publish_lines_of_key(stream, "c-7", &[r#"{"total": 1.50}"#.into()])[0];
        let _relay = stage.relay();

        stage.wait_until(id, "delivered");

        let entries = redis.entries(stream);
        let created = entries[0][7].parse::<u64>().expect("milliseconds").to_string();
        let entry = [
            "id",
            id,
            "topic",
            stream,
            "key",
            "c-7",
            "created_at_ms",
            &created,
            "payload",
            r#"{"total": 1.50}"#,
        ];
        assert_eq!(entries, [entry]);
        assert_eq!(redis.ask(&["EXISTS", &format!("{{{stream}}}:outboxd:{id}")]), "1");
    }
}

#[test]
fn a_setting_that_a_broker_would_ignore_is_named() {
    let redis = Redis::start();
    let stage = stage_with_a_broker(&redis, "length = \"10\"");

    let said = stage.outboxd(&["plugin", "invoke", "plugins/redis.toml", "--payload", "{}"]).stderr;

    assert!(said.contains("setting `length` has no effect with `broker`"), "{said}");
}

#[test]
fn the_error_contains_the_reply_of_redis() {
    let redis = Redis::start();
    let stage = stage_for(&redis, "");
    redis.ask(&["SET", "events.order", "no stream"]);
    let id = stage.publish("events.order", "{}");
    let _relay = stage.relay();

    let message = stage.wait_until(&id, "dead");

    let error = message["last_error"].as_str().expect("an error");
    assert!(error.starts_with("Redis responded: WRONGTYPE"), "{error}");
}

#[test]
fn the_plugin_authenticates_with_its_user_and_password() {
    let redis = Redis::start();
    let user = "outboxd on >tell-me ~events.* ~{events.*}:outboxd:* +eval +set +xadd";
    redis.ask(&[&["ACL", "SETUSER"], user.split(' ').collect::<Vec<_>>().as_slice()].concat());
    let delivers = |password: &str| {
        let stage = stage_for(&redis, &format!("user = \"outboxd\"\npassword = \"{password}\""));
        let id = stage.publish("events.order", "{}");
        let _relay = stage.relay();
        stage.wait_until(&id, if password == "tell-me" { "delivered" } else { "dead" })
    };

    let refused = delivers("tell-me-not");
    delivers("tell-me");

    let error = refused["last_error"].as_str().expect("an error");
    assert!(error.starts_with("Redis does not let outboxd in: WRONGPASS"), "{error}");
    assert_eq!(redis.ask(&["XLEN", "events.order"]), "1");
}

/// Delivers one message, and returns what `plugin invoke` prints.
fn invoke(stage: &Stage) -> String {
    stage
        .outboxd(&[
            "plugin",
            "invoke",
            "plugins/redis.wasm",
            "--topic",
            "events.order",
            "--payload",
            "{}",
        ])
        .stdout
}

#[test]
fn a_rejected_entry_is_not_remembered_as_added() {
    let redis = Redis::start();
    redis.ask(&["ACL", "SETUSER", "outboxd", "on", ">tell-me", "~*", "+eval", "+set", "+xadd"]);
    redis.ask(&["SET", "events.order", "no stream"]);

    let said = invoke(&stage_for(&redis, "user = \"outboxd\"\npassword = \"tell-me\""));

    assert!(said.contains("retry: Redis responded: WRONGTYPE"), "{said}");
    assert_eq!(redis.ask(&["DBSIZE"]), "1");
}

#[test]
fn a_writable_replica_and_a_length_of_zero_take_no_entry() {
    let redis = Redis::start();
    let nobody = TcpListener::bind("127.0.0.1:0").expect("a port");

    let trimmed = invoke(&stage_for(&redis, "length = \"0\""));
    redis.ask(&["CONFIG", "SET", "replica-read-only", "no"]);
    redis.ask(&[
        "REPLICAOF",
        "127.0.0.1",
        &nobody.local_addr().expect("its address").port().to_string(),
    ]);
    let replica = invoke(&stage_for(&redis, ""));

    assert!(trimmed.contains("retry: setting `length` is"), "{trimmed}");
    assert!(replica.contains("is a replica"), "{replica}");
    assert_eq!(redis.ask(&["DBSIZE"]), "0");
}

#[test]
fn a_reply_without_an_entry_id_is_retried() {
    for reply in ["+OK\r\n", "+QUEUED\r\n", "$-1\r\n"] {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let stage = stage_at(&listener.local_addr().expect("its address").to_string(), "");
        thread::spawn(move || {
            let (mut client, _) = listener.accept()?;
            client.write_all(reply.repeat(2).as_bytes())?;
            io::copy(&mut client, &mut io::sink())
        });

        let said = invoke(&stage);

        assert!(said.contains("retry: ") && said.contains("not the ID of an entry"), "{said}");
    }
}

/// Acts like a DNS name of the primary: it forwards new connections to the current one, and open
/// connections stay with the old one.
struct Forwarder {
    leads_to: Arc<Mutex<String>>,
    address: SocketAddr,
}

impl Forwarder {
    fn of(redis: &Redis) -> Forwarder {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("its address");
        let leads_to = Arc::new(Mutex::new(redis.address()));
        let target = leads_to.clone();
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let Ok(server) = TcpStream::connect(&*target.lock().expect("not poisoned")) else {
                    return;
                };
                for (from, to) in [(&client, &server), (&server, &client)] {
                    let mut from = from.try_clone().expect("a handle");
                    let mut to = to.try_clone().expect("a handle");
                    thread::spawn(move || {
                        let _ = io::copy(&mut from, &mut to);
                        let _ = to.shutdown(Shutdown::Both);
                    });
                }
            }
        });
        Forwarder { leads_to, address }
    }
}

#[test]
fn a_connection_to_a_primary_that_has_become_a_replica_is_replaced() {
    let old = Redis::start();
    let new = Redis::start();
    let name = Forwarder::of(&old);
    let stage = stage_at(&name.address.to_string(), "");
    let _relay = stage.relay();
    stage.wait_until(&stage.publish("events.order", "{}"), "delivered");

    old.ask(&["REPLICAOF", "127.0.0.1", &new.port().to_string()]);
    *name.leads_to.lock().expect("not poisoned") = new.address();
    let id = stage.publish("events.order", "{}");
    let message = stage.wait_until(&id, "delivered");

    assert!(
        message["history"][0]["error"].as_str().is_some_and(|error| error.contains("READONLY")),
        "{message:#}"
    );
    assert_eq!(message["attempts"], 2, "{message:#}");
    assert_eq!(new.entries("events.order").len(), 1);
}

#[test]
fn a_binary_payload_becomes_an_entry_with_its_content_type() {
    let redis = Redis::start();
    let is_stored = r"local entry = redis.call('xrevrange', KEYS[1], '+', '-')[1][2]
        return table.concat(entry, ' ', 7) == 'content_type image/png payload \137PNG\r\n\0\255' and entry[2] or 'differs'";
    for stage in [stage_for(&redis, ""), stage_with_a_broker(&redis, "")] {
        let id = stage.publish_binary("events.image", b"\x89PNG\r\n\0\xff", "image/png");

        stage.outboxd(&["run", "--once"]).ok();

        assert_eq!(redis.ask(&["EVAL", is_stored, "1", "events.image"]), id);
    }
}
