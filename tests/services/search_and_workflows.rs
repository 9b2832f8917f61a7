//! Runs `docs/guides/caches-and-search.md` with the real servers.

use std::fs;

use outboxd_test_support::daemon::Daemon;
use outboxd_test_support::docs::{block, blocks};
use outboxd_test_support::http::{get, wait_until};
use outboxd_test_support::port::reserve_port;
use outboxd_test_support::sql::execute;
use outboxd_test_support::stage::Stage;
use outboxd_test_support::tools::tool;

use crate::opensearch::OpenSearch;

const PAGE: &str =
    concat!(include_str!("../../docs/guides/caches-and-search.md"), include_str!("examples.md"));

#[test]
#[ignore = "needs OpenSearch: tests/long servers"]
fn the_index_has_the_latest_version_of_each_key() {
    let server = OpenSearch::start();
    let stage = Stage::postgres();
    let manifest = block(PAGE, "Keep a search index current")
        .replace("https://search.example.com", &server.url());
    fs::write(stage.plugins().join("search.toml"), manifest).unwrap();
    fs::write(
        stage.plugins().join("search.js"),
        include_str!("../../plugins/examples/search/search.js"),
    )
    .unwrap();
    execute(&stage.database, "create table products as select 42 as id, 5 as price, 2 as version");
    execute(&stage.database, blocks(PAGE, "sql")[0]);
    let messages = [
        ("42", "2", r#"{"price": 5}"#, "delivered"),
        ("large", "1", "{\n\"price\": 9007199254740993}", "delivered"),
        ("deleted", "1", "{}", "delivered"),
        ("deleted", "3", "null", "delivered"),
        ("deleted", "2", "{}", "delivered"),
        ("unknown", "1", "null", "delivered"),
        ("unmapped", "1", r#"{"price": "free"}"#, "dead"),
        ("unmapped", "2", "null", "delivered"),
        ("deleted at its last version", "1", "{}", "delivered"),
        ("deleted at its last version", "1", "null", "delivered"),
        ("mixed types", "1", r#"{"sizes": [1, 1.5]}"#, "dead"),
        (&"long".repeat(130), "1", "{}", "dead"),
        ("unversioned", "1.5", "{}", "dead"),
    ]
    .map(|(key, version, payload, state)| {
        let id = stage
            .outboxd(&[
                "publish",
                "products",
                "--key",
                key,
                "--header",
                &format!("version={version}"),
                "--payload",
                payload,
            ])
            .ok();
        (id, state)
    });
    server.request(
        "PUT",
        "/products",
        Some(serde_json::json!({ "mappings": { "properties": { "price": { "type": "long" } } } })),
    );

    let _relay = stage.relay();

    for (id, state) in messages {
        stage.wait_until(id.trim(), state);
    }
    server.request("POST", "/products/_refresh", None);
    let found = server.request("GET", "/products/_search?sort=price", None);
    let prices = found["hits"]["hits"]
        .as_array()
        .unwrap()
        .iter()
        .map(|hit| hit["_source"]["price"].as_u64());
    assert_eq!(Vec::from_iter(prices), [Some(7), Some(9_007_199_254_740_993)]);
}

/// Starts a server, and installs the guide's handler for it.
fn start(name: &str, arguments: &str, heading: &str) -> (Daemon, String, Stage) {
    let server =
        Daemon::new(tool(name).canonicalize().unwrap().join("bin").join(name), arguments).started();
    let address = format!("127.0.0.1:{}", server.port);
    let stage = Stage::sqlite();
    let manifest = format!(
        "ordered = true\nretry.max_attempts = 100\ngrants.hosts = ['http://{address}']\nsettings.url = 'http://{address}'"
    );
    fs::write(stage.plugins().join("products.toml"), manifest).unwrap();
    fs::write(stage.plugins().join("products.js"), block(PAGE, heading)).unwrap();
    (server, address, stage)
}

#[test]
#[ignore = "needs Meilisearch: tests/long servers"]
fn a_task_that_meilisearch_accepts_and_then_fails_is_a_dead_letter() {
    let (_server, address, stage) =
        start("meilisearch", "--no-analytics --http-addr 127.0.0.1:{port}", "Meilisearch");
    let _relay = stage.relay();

    for (key, payload, state) in [
        ("7", r#"{"price": 5}"#, "delivered"),
        ("7", r#"{"price": 7}"#, "delivered"),
        ("8", "{}", "delivered"),
        ("8", "null", "delivered"),
        ("not an ID", "{}", "dead"),
    ] {
        stage.wait_until(&stage.publish_lines_of_key("products", key, &[payload.into()])[0], state);
    }

    let documents = get(&address, "/indexes/products/documents");
    assert!(
        documents.contains(r#""price":7"#) && documents.contains(r#""total":1"#),
        "{documents}"
    );
}

#[test]
#[ignore = "needs Temporal: tests/long servers"]
fn a_message_that_is_sent_twice_starts_one_workflow() {
    let arguments = format!(
        "server start-dev --headless --ip 127.0.0.1 --port {} --http-port {{port}}",
        reserve_port()
    );
    let (_server, address, stage) = start("temporal", &arguments, "Start a Temporal workflow");
    let id = stage.publish("products", "{}");
    let _relay = stage.relay();

    stage.wait_until(&id, "delivered");
    stage.outboxd(&["replay", &id]).ok();
    stage.wait_until(&id, "delivered");

    wait_until(&address, "/api/v1/namespaces/default/workflow-count", r#""1""#);
}
