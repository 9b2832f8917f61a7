//! An endpoint's filter and format.

use outboxd_client::Outbox;
use outboxd_store::EndpointChange;
use serde_json::{Value, json};

use super::{By, add, lines, literal, target, with_client};
use crate::backend::{TestStore, on_every_database};

on_every_database! {
    the_routine_accepts_and_rejects_what_the_store_does
    a_config_commits_with_the_transaction_of_its_own_tenant
}

pub fn configure(config: &str) -> EndpointChange {
    EndpointChange::Update { url: None, topics: None, headers: None, config: Some(config.into()) }
}

/// Calls the routine directly, since the Rust client would check first. Returns its error.
async fn configure_in_sql(store: &TestStore, id: &str, config: &str) -> Option<String> {
    let arguments = format!("'acme', '{id}', {}", literal(store, config));
    let call = match store.options.url.split(':').next() {
        Some("sqlite") => format!(
            "insert into outbox_endpoint_call (action, tenant, id, config) values ('configure', {arguments})"
        ),
        Some("postgres") => format!("select outbox_endpoint_configure({arguments})"),
        _ => format!("begin; call outbox_endpoint_configure({arguments}); commit"),
    };
    let error = lines(&store.options.url, &call).await.err()?;
    Some(error.as_database_error().unwrap().message().to_owned())
}

/// Each config, and what its error calls invalid. That is empty for a valid one.
fn cases() -> Vec<(Value, &'static str)> {
    let fields = |count| Value::from_iter((0..count).map(|n| (format!("payload.f{n}"), n)));
    let named = |name: &str| json!({ "filter": { name: 1 } });
    let with = |condition: Value| json!({ "filter": { "payload.a": condition } });
    let values = |count: usize| json!({ "filter": { "payload.a": vec![1; count], "payload.b": { "min": 1, "max": 2 } } });
    let mut cases = vec![
        (json!({}), ""),
        (json!({ "filter": null, "format": null }), ""),
        (json!({ "filter": {}, "format": "Teams_v2.1-b" }), ""),
        (json!({ "format": "x".repeat(64) }), ""),
        (json!({ "filter": fields(10) }), ""),
        (named("payload.a-b.0.C_d"), ""),
        (named(&format!("payload.{}", "x".repeat(247))), ""),
        (with(json!(["", "o'neil \\ \"ü\" \\u0000 😀", -1.5, true, u64::MAX])), ""),
        (with(json!({ "max": -0.25 })), ""),
        (values(99), ""),
        (values(100), "filter"),
        (json!({ "filter": fields(11) }), "filter"),
        (with(json!("x".repeat(33_000))), "config"),
    ];
    let configs =
        json!([null, [], 1, "a", { "filters": {} }, { "Filter": {} }, { "format ": "a" }]);
    let formats = json!(["", "a b", "a\n", "é", "x".repeat(65), 1, true, ["a"], {}]);
    let filters = json!([[], "payload.a", 1, false]);
    let conditions = json!([
        null, [], [null], [[1]], [{}], [1, {"min": 1}], {}, { "min": "1" }, { "min": null },
        { "min": true }, { "min": [1] }, { "min": 1, "above": 2 }, { "MIN": 1 },
    ]);
    let names =
        ["a", "header.a", "Payload.a", "payload.", "payload..a", "payload.a.", "payload.a b"];
    let more_names = ["payload.é", "payload.a\n", "payload.\"", "payload.*", "payloadxa"];
    let too_long = format!("payload.{}", "x".repeat(248));
    let each = |list: Value| serde_json::from_value::<Vec<Value>>(list).unwrap().into_iter();
    cases.extend(each(configs).map(|config| (config, "config")));
    cases.extend(each(formats).map(|format| (json!({ "format": format }), "format")));
    cases.extend(each(filters).map(|filter| (json!({ "filter": filter }), "filter")));
    cases.extend(each(conditions).map(|condition| (with(condition), "filter")));
    let names = names.into_iter().chain(more_names).chain([&*too_long]);
    cases.extend(names.map(|name| (named(name), "filter")));
    cases
}

async fn the_routine_accepts_and_rejects_what_the_store_does(store: TestStore) {
    let [by_store, by_routine] = [add(&store, "acme").await, add(&store, "acme").await];
    let mut texts = Vec::from_iter(cases().into_iter().map(|(json, it)| (json.to_string(), it)));
    // PostgreSQL's type rules these out.
    if !store.is_postgres() {
        texts.extend([("{".into(), "config"), (String::new(), "config")]);
    }
    for (text, invalid) in texts {
        let error = By::Operator.change(&store, "acme", &by_store, &configure(&text)).await.err();

        assert_eq!(configure_in_sql(&store, &by_routine, &text).await, error, "{text}");
        if let Some(error) = error {
            assert!(error.starts_with(&format!("invalid endpoint {invalid}: ")), "{text}: {error}");
            continue;
        }
        assert_eq!(invalid, "", "{text}");
        for id in [&by_store, &by_routine] {
            let stored = target(&store, id).await.endpoint.config;
            assert_eq!(stored.parse::<Value>().unwrap(), text.parse::<Value>().unwrap());
        }
    }
}

async fn a_config_commits_with_the_transaction_of_its_own_tenant(store: TestStore) {
    let id = add(&store, "acme").await;
    let outbox = Outbox::of(store.options.table.clone());
    let acme = outbox.endpoints("acme");
    let config = json!({ "filter": { "payload.id": [9_007_199_254_740_993_u64, "Köln"] } });
    let stored = async || {
        with_client!(store, false, |open| acme.get(open, &id).await).unwrap().unwrap().config
    };

    with_client!(store, false, |open| acme.configure(open, &id, &config).await).unwrap();
    let foreign =
        By::Application.change(&store, "ACME", &id, &configure(&config.to_string())).await;
    assert_eq!((foreign, stored().await), (Ok(false), json!({})));

    with_client!(store, true, |open| acme.configure(open, &id, &config).await).unwrap();
    assert_eq!(stored().await, config);
}
