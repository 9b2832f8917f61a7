//! Traces: an attempt continues the producer's trace, its requests carry it on, and a collector
//! gets the spans.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;

use outboxd_test_support::http::wait_until;
use outboxd_test_support::receiver::{Answer, Received, Receiver};
use outboxd_test_support::tools::tool;
use outboxd_test_support::wait_for;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

use outboxd_test_support::stage::{PATIENCE, RelayProcess, Stage};

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const PRODUCER: &str = "00f067aa0ba902b7";

/// Values of `OTEL_BSP_SCHEDULE_DELAY`: how often spans are exported, in milliseconds.
const SOON: &str = "50";
const LATER: &str = "3600000";

/// Starts a relay that delivers `orders` to `target` and sends its spans to `collector` at short
/// intervals.
fn relay(stage: &Stage, target: &Receiver, collector: &str, each_ms: &str) -> RelayProcess {
    configure(stage, collector);
    stage.install_webhook(&target.url("/orders"));
    let resource = ("OTEL_RESOURCE_ATTRIBUTES", "host.name=here,service.name=another");
    stage.start(&["--admin", "127.0.0.1:0"], &[("OTEL_BSP_SCHEDULE_DELAY", each_ms), resource])
}

fn configure(stage: &Stage, collector: &str) {
    stage.configure("");
    let config = std::fs::read_to_string(stage.config()).expect("the configuration");
    std::fs::write(stage.config(), format!("traces = {collector:?}\n{config}")).expect("written");
}

/// Returns the bodies of the requests that a collector has received.
fn requests(collector: &Receiver) -> Vec<Value> {
    let read = |received: &Received| {
        assert_eq!((received.method.as_str(), received.path.as_str()), ("POST", "/v1/traces"));
        assert_eq!(received.header("content-type"), Some("application/json"));
        received.json()
    };
    collector.received().iter().map(read).collect()
}

fn spans(collector: &Receiver) -> Vec<Value> {
    let list = |value: &Value| value.as_array().expect("a list").clone();
    let resources: Vec<_> =
        requests(collector).iter().flat_map(|request| list(&request["resourceSpans"])).collect();
    for resource in &resources {
        assert_eq!(attribute(&resource["resource"], "service.name"), "outboxd");
        assert_eq!(attribute(&resource["resource"], "host.name"), "here");
    }
    let scopes = resources.iter().flat_map(|resource| list(&resource["scopeSpans"]));
    scopes.flat_map(|scope| list(&scope["spans"])).collect()
}

/// Reads a value of any type.
fn attribute(of: &Value, key: &str) -> String {
    let attributes = of["attributes"].as_array().expect("attributes");
    let found = attributes.iter().find(|attribute| attribute["key"] == key);
    let value =
        found.and_then(|attribute| attribute["value"].as_object()?.values().next()?.as_str());
    value.unwrap_or_else(|| panic!("{key} is not among {attributes:#?}")).to_owned()
}

/// Returns the `traceparent` header that names this span as the parent.
fn traceparent_of(span: &Value) -> String {
    let id = |name: &str| span[name].as_str().expect("text").to_owned();
    format!("00-{}-{}-01", id("traceId"), id("spanId"))
}

#[test]
fn each_attempt_is_a_child_of_the_producers_span_and_the_parent_of_the_targets() {
    let target = Receiver::start();
    let collector = Receiver::start();
    target.script([Answer::status(503)]);
    let stage = Stage::sqlite();
    let relay = relay(&stage, &target, &collector.url(""), SOON);
    let header = format!("traceparent=00-{TRACE}-{PRODUCER}-01");
    let id = stage
        .outboxd(&["publish", "orders", "--payload", "{}", "--header", &header])
        .ok()
        .trim()
        .to_owned();
    stage.wait_until(&id, "delivered");
    assert!(wait_for(PATIENCE, || spans(&collector).len() == 2), "{}", relay.log());

    let spans = spans(&collector);
    let requests = target.received();

    for (span, request) in spans.iter().zip(&requests) {
        assert_eq!((&span["traceId"], &span["parentSpanId"]), (&TRACE.into(), &PRODUCER.into()));
        assert_eq!(
            request.header("traceparent"),
            Some(traceparent_of(span).as_str()),
            "the target's stands below the attempt's"
        );
        assert_eq!(
            (&span["name"], attribute(span, "messaging.message.id")),
            (&"deliver orders".into(), id.clone())
        );
    }
    let summary = |span| {
        ["outboxd.attempt", "outboxd.outcome", "http.response.status_code"]
            .map(|key| attribute(span, key))
    };
    assert_eq!(
        spans.iter().map(summary).collect::<Vec<_>>(),
        [["1", "retry", "503"], ["2", "success", "200"]]
    );
    let history = &stage.show(&id)["history"];
    assert_eq!((history[0]["trace_id"].as_str(), history[1].get("trace_id")), (Some(TRACE), None));
}

#[test]
fn exported_spans_parse_with_the_otlp_schema() {
    let otlp = tool("otlp");
    let target = Receiver::start();
    let collector = Receiver::start();
    target.script([Answer::status(503)]);
    let stage = Stage::sqlite();
    let relay = relay(&stage, &target, &collector.url(""), SOON);
    stage.publish("orders", "{}");
    assert!(wait_for(PATIENCE, || spans(&collector).len() == 2), "{}", relay.log());

    let mut python = Command::new(otlp.join("bin/python"));
    python.arg(outboxd_test_support::repository().join("tests/services/otlp.py"));
    let mut reader =
        python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("Python runs");
    for request in requests(&collector) {
        writeln!(reader.stdin.as_mut().expect("a pipe"), "{request}").expect("written");
    }
    let output = reader.wait_with_output().expect("it ends");

    let said = String::from_utf8_lossy(&output.stdout);
    let each = ["STATUS_CODE_ERROR", "STATUS_CODE_UNSET"]
        .map(|code| format!("deliver orders, SPAN_KIND_CONSUMER, {code}"));
    assert_eq!(said.lines().collect::<Vec<_>>(), each);
}

#[test]
fn a_shutdown_flushes_spans_and_a_message_without_a_trace_starts_one() {
    let target = Receiver::start();
    let collector = Receiver::start();
    let stage = Stage::sqlite();
    let relay = relay(&stage, &target, &collector.url("/"), LATER);
    let id = stage.publish("orders", "{}");
    stage.wait_until(&id, "delivered");

    relay.terminate();

    let spans = spans(&collector);
    assert_eq!(spans.len(), 1);
    assert_eq!(spans[0]["parentSpanId"], "");
    assert_eq!(
        target.received()[0].header("traceparent"),
        Some(traceparent_of(&spans[0]).as_str())
    );
}

#[test]
fn an_unsampled_trace_is_passed_to_the_target_but_not_exported() {
    let target = Receiver::start();
    let collector = Receiver::start();
    let stage = Stage::sqlite();
    let relay = relay(&stage, &target, &collector.url("/"), LATER);
    for flags in ["00", "01"] {
        let header = format!("traceparent=00-{TRACE}-{PRODUCER}-{flags}");
        let id = stage
            .outboxd(&["publish", "orders", "--payload", "{}", "--header", &header])
            .ok()
            .trim()
            .to_owned();
        stage.wait_until(&id, "delivered");
    }

    relay.terminate();

    assert_eq!(spans(&collector).len(), 1);
    let carried = target.received()[0].header("traceparent").expect("it goes on").to_owned();
    assert!(carried.starts_with(&format!("00-{TRACE}-")) && carried.ends_with("-00"), "{carried}");
}

#[test]
fn an_unavailable_collector_is_logged_once_and_stops_no_delivery() {
    let target = Receiver::start();
    let stage = Stage::sqlite();
    let relay = relay(&stage, &target, "http://127.0.0.1:9", SOON);
    for _ in 0..3 {
        let id = stage.publish("orders", "{}");
        stage.wait_until(&id, "delivered");
    }

    relay.wait_for_log("sending spans to the collector fails");

    assert_eq!(relay.log().matches("sending spans to the collector fails").count(), 1);
    wait_until(&relay.admin(), "/api/problems", r#""kind":"traces""#);
    wait_until(&relay.admin(), "/metrics", r#"outboxd_problems{kind="traces"} 1"#);
    relay.terminate();
}

#[test]
fn an_invalid_collector_address_is_rejected() {
    let stage = Stage::sqlite();

    for wrong in [
        "127.0.0.1:4318",
        "grpc://collector.example",
        "http://",
        "http://user:hunter2@collector.example",
    ] {
        configure(&stage, wrong);

        let said = stage.outboxd(&["run", "--check"]).fails(2);
        assert!(said.contains("traces: ") && !said.contains("hunter2"), "{wrong}: {said}");
    }
}

fn tls_file(name: &str) -> PathBuf {
    outboxd_test_support::repository().join("tests/sandbox/tls").join(name)
}

/// Puts TLS in front of `collector`, with a self-signed certificate. Returns the URL, and the
/// runtime that serves it.
#[expect(
    deprecated,
    reason = "it lacks post-quantum keys, and the other provider compiles C for minutes"
)]
fn behind_tls(collector: &Receiver) -> (String, Runtime) {
    let chain = vec![CertificateDer::from_pem_file(tls_file("loopback.pem")).unwrap()];
    let key = PrivateKeyDer::from_pem_file(tls_file("loopback.key")).unwrap();
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(
        rustls::crypto::ring::default_provider(),
    ));
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let acceptor =
        tokio_rustls::TlsAcceptor::from(Arc::new(config.with_single_cert(chain, key).unwrap()));
    let runtime = Runtime::new().unwrap();
    let collector = collector.address();
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    runtime.spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            let tls = acceptor.accept(tcp);
            tokio::spawn(async move {
                tokio::io::copy_bidirectional(
                    &mut tls.await?,
                    &mut TcpStream::connect(collector).await?,
                )
                .await
            });
        }
    });
    (url, runtime)
}

#[test]
fn a_hosted_collector_gets_spans_over_tls_with_headers_that_stay_secret() {
    let target = Receiver::start();
    let collector = Receiver::start();
    target.script([Answer::status(503).body("echo: canary-7f3a9c==")]);
    collector.script([Answer::status(401)]);
    let (url, _serving) = behind_tls(&collector);
    let stage = Stage::sqlite();
    configure(&stage, &format!("{url}/v1/traces"));
    let config = std::fs::read_to_string(stage.config()).unwrap();
    std::fs::write(stage.config(), format!("{config}extra_ca = [{:?}]", tls_file("loopback.pem")))
        .unwrap();
    stage.install_webhook(&target.url("/orders"));
    let headers = "Authorization=Basic%20canary-7f3a9c==, x-team=shop,Bearer canary-without-name";
    let relay = stage.relay_in(&[
        ("OTEL_EXPORTER_OTLP_HEADERS", headers),
        // Meant for other processes, and without effect.
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"),
        ("OTEL_BSP_SCHEDULE_DELAY", SOON),
    ]);

    let id = stage.publish("orders", "{}");
    relay.wait_for_log(
        "it responded 401 Unauthorized (check the credentials in OTEL_EXPORTER_OTLP_HEADERS)",
    );
    stage.publish("orders", "{}");
    relay.wait_for_log("sending spans to the collector works again");

    for request in collector.received() {
        assert_eq!(request.header("authorization"), Some("Basic canary-7f3a9c=="));
        assert_eq!(request.header("x-team"), Some("shop"));
    }
    let history = stage.wait_until(&id, "delivered").to_string();
    let shown = format!("{history} {:?} {}", requests(&collector), relay.log());
    assert!(history.contains("[secret]") && !shown.contains("canary-"), "{shown}");
    assert!(shown.contains("entry 3 of OTEL_EXPORTER_OTLP_HEADERS is ignored"), "{shown}");
}

#[test]
fn a_collector_with_an_untrusted_certificate_gets_nothing() {
    let target = Receiver::start();
    let collector = Receiver::start();
    let (url, _serving) = behind_tls(&collector);
    let stage = Stage::sqlite();
    let relay = relay(&stage, &target, &url, SOON);

    stage.wait_until(&stage.publish("orders", "{}"), "delivered");

    relay.wait_for_log("add it to extra_ca");
    assert_eq!(collector.count(), 0);
}

#[test]
fn variables_name_the_service_and_the_collector_and_every_lost_span_is_counted() {
    let target = Receiver::start();
    let collector = Receiver::start();
    collector.answer(|_| Answer::status(400).after(std::time::Duration::from_millis(500)));
    let stage = Stage::sqlite();
    stage.replace_setting("admin = \"off\"", "admin = \"127.0.0.1:0\"\ntraces = true");
    stage.install_webhook(&target.url("/orders"));
    stage.publish_lines("orders", &vec!["{}".into(); 30]);

    let relay = stage.relay_in(&[
        ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", &collector.url("/spans")),
        ("OTEL_SERVICE_NAME", "shop-relay"),
        ("OTEL_BSP_SCHEDULE_DELAY", SOON),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "2"),
    ]);

    let dropped = || -> u32 {
        let metrics = outboxd_test_support::http::get(&relay.admin(), "/metrics");
        let series = metrics.lines().filter(|line| line.starts_with("outboxd_spans_dropped_total"));
        series.map(|line| line.rsplit(' ').next().unwrap().parse::<u32>().unwrap()).sum()
    };
    assert!(wait_for(PATIENCE, || dropped() == 30), "{}", dropped());
    let request = collector.received().remove(0);
    assert_eq!(request.path, "/spans");
    assert_eq!(
        attribute(&request.json()["resourceSpans"][0]["resource"], "service.name"),
        "shop-relay"
    );
}
