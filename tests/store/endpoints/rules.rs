//! Validation of endpoints. The database's routines must accept and reject the same input as the
//! store.

use std::collections::BTreeSet;
use std::time::Duration;

use outboxd_core::{binary, endpoint_rules as rules};
use outboxd_store::EndpointChange;
use serde_json::{Value, json};

use super::{By, PAGE, URL, add, block_after, lines, literal, new_endpoint, target};
use crate::backend::{TestStore, on_every_database};

on_every_database! {
    the_routines_accept_and_reject_what_the_store_does
    json_of_the_wrong_shape_is_rejected
    the_documented_example_generates_a_new_secret_each_time
    a_change_is_checked_too
}

fn secret(bytes: u8) -> String {
    format!("whsec_{}", binary::to_base64(&Vec::from_iter((0..bytes).map(|n| 255 - n))))
}

fn headers(count: usize) -> Value {
    (0..count).map(|n| (format!("h{n}"), "v")).collect()
}

/// Each argument of `add`, in their order, with valid and with invalid values.
fn cases() -> [(&'static str, Value, Value); 5] {
    let long_url = |length: usize| format!("https://a.example/{}", "x".repeat(length - 18));
    [
        (
            "tenant",
            json!(["Äcme ☃", "o'neil\\ ", "x".repeat(255)]),
            json!(["", "a\n", "a\u{7f}", "é".repeat(128)]),
        ),
        (
            "URL",
            json!([
                "http://a_b.example:65535/x?y=[1]&z={secret.a}",
                "https://a.example?x=a:b@c/d",
                "https://[::1]:8/",
                "https://[2001:db8::1]",
                "https://a.example/'\\",
                long_url(2048),
            ]),
            json!([
                "",
                "a.example",
                "ftp://a.example",
                "HTTPS://a.example",
                "https://",
                "https:///a",
                "https://:80/",
                "https://a.example:/",
                "https://a.example:0",
                "https://a.example:65536",
                "https://a.example:+80",
                "https://a.example:80:80",
                "https://u:p@a.example/",
                "https://a.example\\@b.example",
                "https://a.example/a b",
                "https://a.example/\n",
                "https://a.example/#x",
                "https://ä.example",
                "https://[]",
                "https://[::1",
                "https://[::1]x",
                "https://<::1>",
                "https://{secret.a}/",
                " https://a.example",
                long_url(2049),
            ]),
        ),
        (
            "topics",
            json!([["orders.*", "ü \"a\", {b}\\u0000"], ["x".repeat(255)], vec!["t"; 100]]),
            json!([[], [""], ["a*b"], ["**"], ["a\tb"], ["é".repeat(128)], vec!["t"; 101]]),
        ),
        (
            "headers",
            json!([{}, { "Authorization": "Bearer {secret.a} \"x\" \\", "x_y": "" }, { "a": "x".repeat(16_383) }, headers(20)]),
            json!([
                { "": "v" }, { "a b": "v" }, { "a\n": "v" }, { "a\"": "v" }, { "a": "v\r\nb: c" }, { "a": "é" },
                { "a": "x".repeat(8192), "b": "x".repeat(8191) }, { "x".repeat(101): "v" }, headers(21), { "Webhook-Signature": "v" }, { "HOST": "v" },
                { "Webhook-Token": "v" }, { "Proxy-Key": "v" }, { "Idempotency-Key": "v" },
            ]),
        ),
        (
            "secret",
            json!([
                secret(16),
                secret(32),
                secret(128),
                "whsec_not-base64",
                "8 bytes!",
                "It's \\ \"plain\"",
                "WHSEC_a.b",
                "x".repeat(255)
            ]),
            json!([
                "",
                "whsec_",
                "whsec_not base64!",
                format!("whsec_{}", secret(24)),
                "7 bytes",
                "x".repeat(256),
                " leading space",
                "trailing space ",
                "not ASCII: é",
                format!("{}\n", secret(24)),
            ]),
        ),
    ]
}

/// Calls the routine directly, since the Rust client would check first. Returns its error.
async fn add_in_sql(store: &TestStore, at: usize, value: &Value) -> Option<String> {
    let mut arguments = [Some("acme".to_owned()), Some(URL.to_owned()), None, None, None];
    arguments[at] = Some(value.as_str().map_or_else(|| value.to_string(), str::to_owned));
    let mut arguments =
        arguments.map(|text| text.map_or("null".into(), |text| literal(store, &text)));
    let call = match store.options.url.split(':').next() {
        Some("sqlite") => {
            "insert into outbox_endpoint_call (action, tenant, url, topics, headers, secret) values ('add', "
        }
        Some("postgres") => {
            if at == 2 {
                arguments[2] = format!("array(select jsonb_array_elements_text({}))", arguments[2]);
            }
            "select outbox_endpoint_add("
        }
        _ => "begin; call outbox_endpoint_add(",
    };
    let error = store.execute(&format!("{call}{})", arguments.join(", "))).await.err();
    if store.is_mysql() {
        store.execute("commit").await.unwrap();
    }
    error.map(|error| error.as_database_error().unwrap().message().to_owned())
}

async fn the_routines_accept_and_reject_what_the_store_does(store: TestStore) {
    for (at, (name, valid, invalid)) in cases().into_iter().enumerate() {
        for (values, is_valid) in [(valid, true), (invalid, false)] {
            for value in values.as_array().unwrap() {
                let mut new = new_endpoint("acme");
                let given = value.clone();
                match name {
                    "tenant" => new.tenant = serde_json::from_value(given).unwrap(),
                    "URL" => new.url = serde_json::from_value(given).unwrap(),
                    "topics" => new.topics = serde_json::from_value(given).unwrap(),
                    "headers" => new.headers = serde_json::from_value(given).unwrap(),
                    _ => new.secret = serde_json::from_value(given).unwrap(),
                }

                let error = By::Operator.add(&store, &new).await.err();

                assert_eq!(error.is_none(), is_valid, "{value}: {error:?}");
                assert!(
                    error
                        .iter()
                        .all(|error| error.starts_with(&format!("invalid endpoint {name}: "))),
                    "{error:?}"
                );
                assert_eq!(add_in_sql(&store, at, value).await, error, "{value}");
            }
        }
    }
}

async fn json_of_the_wrong_shape_is_rejected(store: TestStore) {
    let mut cases =
        vec![(2, json!([null])), (3, json!([])), (3, json!({ "a": 1 })), (3, json!({ "a": null }))];
    // PostgreSQL's types rule these out.
    if !store.options.url.starts_with("postgres") {
        cases.extend([
            (2, json!([1])),
            (2, json!({})),
            (2, json!("orders.*")),
            (2, json!(["a\0b"])),
            (3, json!("{")),
        ]);
    }
    for (at, value) in cases {
        let error = add_in_sql(&store, at, &value).await.unwrap_or_default();

        assert!(
            error.starts_with(if at == 2 {
                "invalid endpoint topics"
            } else {
                "invalid endpoint headers"
            }),
            "{value}: {error}"
        );
    }
}

async fn the_documented_example_generates_a_new_secret_each_time(store: TestStore) {
    let heading = match store.options.url.split(':').next() {
        Some("sqlite") => "\n## SQLite",
        Some("postgres") => "\n## PostgreSQL",
        _ => "\n## MySQL",
    };
    let mut secrets = BTreeSet::new();
    for _ in 0..3 {
        let line = lines(&store.options.url, block_after(heading)).await.unwrap().remove(0);

        let (id, secret) = line.split_once('|').unwrap();
        let found = target(&store, id).await;
        assert_eq!(
            (found.secrets, found.endpoint.topics),
            (vec![secret.to_owned()], vec!["orders.*".to_owned()])
        );
        assert_eq!(rules::check_secret(secret), Ok(()));
        assert!(secrets.insert(secret.to_owned()));
    }
}

async fn a_change_is_checked_too(store: TestStore) {
    let id = add(&store, "acme").await;
    let (update, rotate) = match store.options.url.split(':').next() {
        Some("sqlite") => (
            "insert into outbox_endpoint_call (action, tenant, id, url) values ('update', 'acme', 'ID', 'x')",
            "insert into outbox_endpoint_call (action, tenant, id, grace_ms) values ('rotate', 'acme', 'ID', 2592000001)",
        ),
        Some("postgres") => (
            "select outbox_endpoint_update('acme', 'ID', url => 'x')",
            "select outbox_endpoint_rotate('acme', 'ID', '31 days')",
        ),
        _ => (
            "begin; call outbox_endpoint_update('acme', 'ID', 'x', null, null)",
            "begin; call outbox_endpoint_rotate('acme', 'ID', 2592000001, null)",
        ),
    };
    for (sql, change) in [
        (
            update,
            EndpointChange::Update {
                url: Some("x".into()),
                topics: None,
                headers: None,
                config: None,
            },
        ),
        (
            rotate,
            EndpointChange::Rotate {
                force: false,
                secret: secret(24),
                grace: Duration::from_secs(31 * 24 * 3600),
            },
        ),
    ] {
        let expected = By::Operator.change(&store, "acme", &id, &change).await.unwrap_err();

        let error = store.execute(&sql.replace("ID", &id)).await.unwrap_err();

        assert_eq!(error.as_database_error().unwrap().message(), expected);
    }
}

#[test]
fn the_reference_names_every_reserved_header() {
    assert!(rules::RESERVED_HEADERS.iter().all(|name| PAGE.contains(&format!("`{name}`"))));
}
