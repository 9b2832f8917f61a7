//! The plugin `elasticsearch` with OpenSearch.

use std::process::Command;

use outboxd_test_support::daemon::Daemon;
use outboxd_test_support::sql::execute;
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::tools::{program, tool};
use outboxd_test_support::{guests, wait_for};
use serde_json::{Value, json};

const SETTINGS: &str = "discovery.type: single-node
network.host: 127.0.0.1
http.port: {port}
transport.port: 0
path.data: {folder}/data
path.logs: {folder}/logs
cluster.routing.allocation.disk.threshold_enabled: false
";
const JVM: &str = "-Xmx512m\n-XX:TieredStopAtLevel=1\n-Djava.io.tmpdir={folder}\n-javaagent:agent/opensearch-agent.jar";
const LOG: &str =
    "appender.out.type = Console\nappender.out.name = out\nrootLogger.appenderRef.out.ref = out";

pub struct OpenSearch(Daemon);

impl OpenSearch {
    pub fn start() -> OpenSearch {
        let prefix = tool("opensearch").canonicalize().expect("its folder");
        let home = prefix.join("libexec/opensearch");
        // The package lacks this folder, and the server's user can't create it.
        std::fs::create_dir_all(home.join("plugins")).expect("a folder");
        let server = Daemon::new(home.join("bin/opensearch"), "")
            .file("opensearch.yml", SETTINGS)
            .file("jvm.options", JVM)
            .file("log4j2.properties", LOG)
            .variable("OPENSEARCH_JAVA_HOME", prefix.join("lib/jvm").display())
            .variable("OPENSEARCH_PATH_CONF", "{folder}")
            .variable("OPENSEARCH_TMPDIR", "{folder}");
        OpenSearch(server.started())
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.0.port)
    }

    pub fn request(&self, method: &str, path: &str, body: Option<Value>) -> Value {
        let mut curl = Command::new(program("curl", "curl"));
        curl.args(["--silent", "--fail-with-body", "--noproxy", "*", "--request", method])
            .arg(self.url() + path);
        if let Some(body) = body {
            curl.args(["--json", &body.to_string()]);
        }
        let output = curl.output().expect("curl runs");
        assert!(output.status.success(), "{path}: {output:?}");
        serde_json::from_slice(&output.stdout).expect("JSON")
    }

    fn only_document(&self, index: &str) -> Value {
        self.request("POST", &format!("/{index}/_refresh"), None);
        let found = self.request("GET", &format!("/{index}/_search"), None);
        assert_eq!(found["hits"]["total"]["value"], 1, "{found}");
        found["hits"]["hits"][0].clone()
    }
}

/// The server is slow to start, so the behaviors share one.
#[test]
#[ignore = "needs OpenSearch: tests/long servers"]
fn the_plugin_reads_a_real_servers_responses() {
    let server = OpenSearch::start();
    let stage = Stage::sqlite();
    let url = server.url();
    let manifest = format!(
        "topics = ['*']\ngrants.hosts = ['{url}']\nretry.max_attempts = 10000\nsettings.url = '{url}'"
    );
    stage.install("search", &guests::example("elasticsearch"), &manifest);
    let _relay = stage.relay();

    a_redelivery_adds_no_document(&server, &stage);
    a_document_that_does_not_fit_is_dead(&server, &stage);
    a_data_stream_gets_its_timestamp(&server, &stage);
    a_blocked_index_is_retried(&server, &stage);
}

fn a_redelivery_adds_no_document(server: &OpenSearch, stage: &Stage) {
    let payload = json!({"name": "Zoë 😀", "id": 9_007_199_254_740_993_u64});
    let id = stage.publish("Orders", &payload.to_string());
    stage.wait_until(&id, "delivered");

    execute(
        &stage.database,
        "update outbox set state = 'pending', available_at = created_at, delivered_at = null",
    );

    let message = stage.wait_until(&id, "delivered");
    assert!(message["history"].to_string().contains("\"http_status\":409"), "{message:#}");
    let document = server.only_document("orders");
    assert_eq!((&document["_id"], &document["_source"]), (&json!(id), &payload));
}

fn a_document_that_does_not_fit_is_dead(server: &OpenSearch, stage: &Stage) {
    let fields = json!({"n": {"type": "integer"}, "word": {"type": "keyword"}});
    server.request(
        "PUT",
        "/strict",
        Some(json!({"mappings": {"dynamic": "strict", "properties": fields}})),
    );

    for payload in [
        json!({"n": "many"}),
        json!({"other": 1}),
        json!({"_id": "1"}),
        json!({"word": "x".repeat(40_000)}),
    ] {
        let message = stage.wait_until(&stage.publish("strict", &payload.to_string()), "dead");

        assert!(
            message["last_error"].to_string().contains("responded with 400"),
            "{}",
            message["last_error"]
        );
    }
}

fn a_data_stream_gets_its_timestamp(server: &OpenSearch, stage: &Stage) {
    for (name, field) in [("logs", "@timestamp"), ("visits", "seen_at")] {
        let template =
            json!({"index_patterns": [name], "data_stream": {"timestamp_field": {"name": field}}});
        server.request("PUT", &format!("/_index_template/{name}"), Some(template));

        stage.wait_until(&stage.publish(name, r#"{"n": 1}"#), "delivered");

        assert!(server.only_document(name)["_source"][field].is_string());
    }
}

fn a_blocked_index_is_retried(server: &OpenSearch, stage: &Stage) {
    server.request("PUT", "/blocked", Some(json!({"settings": {"index.blocks.write": true}})));
    let id = stage.publish("blocked", "{}");
    assert!(wait_for(PATIENCE, || stage.show(&id)["last_error"]
        .to_string()
        .contains("cluster_block_exception")));

    server.request("PUT", "/blocked/_settings", Some(json!({"index.blocks.write": false})));

    stage.wait_until(&id, "delivered");
    assert_eq!(server.only_document("blocked")["_id"], id);
}
