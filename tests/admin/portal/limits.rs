//! The limits on rates and sizes, and on the portal's use of the database.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use async_trait::async_trait;
use axum::Router;
use axum::body::{Body, Bytes};
use outboxd_fakes::MemoryStore;
use outboxd_store::OutboxError;
use outboxd_test_support::portal::{from_now, install, token};
use outboxd_test_support::stage::Stage;
use serde_json::{Value, json};

use super::fixture::{SETTINGS, Session, URL, api_request, portal_of, send, writer};
use crate::intercepted::{Intercepted, Interceptor};

/// Makes each statement take a moment of virtual time, and counts them.
#[derive(Default)]
struct Counts {
    total: AtomicU32,
    running: AtomicU32,
    running_max: AtomicU32,
    is_broken: bool,
}

#[async_trait]
impl Interceptor for Counts {
    async fn before(&self, _: &str) -> Result<(), OutboxError> {
        self.total.fetch_add(1, SeqCst);
        self.running_max.fetch_max(self.running.fetch_add(1, SeqCst) + 1, SeqCst);
        tokio::time::sleep(Duration::from_millis(1)).await;
        self.running.fetch_sub(1, SeqCst);
        if self.is_broken { Err(OutboxError::broken("canary")) } else { Ok(()) }
    }

    async fn after(&self, _: &str, _: &MemoryStore) -> Option<Box<dyn Any + Send>> {
        None
    }
}

fn portal_on(store: Arc<dyn outboxd_store::OutboxAdmin>) -> Router {
    // A stage blocks on a runtime of its own.
    let stage = std::thread::spawn(Stage::sqlite).join().unwrap();
    install(&stage, SETTINGS);
    portal_of(&stage, store)
}

fn counted() -> (Router, Arc<Intercepted<Counts>>) {
    let store =
        Arc::new(Intercepted { memory: MemoryStore::default(), interceptor: Counts::default() });
    (portal_on(store.clone()), store)
}

async fn status(portal: &Router, tenant: &str, path: &str, body: Option<Value>) -> u16 {
    send(portal.clone(), api_request(&writer(tenant), path, body)).await.status.as_u16()
}

#[tokio::test(start_paused = true)]
async fn each_tenant_has_its_own_rates() {
    let (portal, _) = counted();
    let new = json!({ "url": "https://a.example/", "event_types": ["orders.paid"] });
    let added =
        send(portal.clone(), api_request(&writer("acme"), "/api/endpoints", Some(new))).await;
    let endpoint = format!("/api/endpoints/{}", added.json()["id"].as_str().unwrap());

    for (path, body, per_minute) in [
        ("/test", Some(json!({ "event_type": "orders.paid" })), 10),
        ("/resend", Some(json!({ "since_ms": 0 })), 10),
        ("/update", Some(json!({})), 30),
        ("", None, 600),
    ] {
        tokio::time::advance(Duration::from_secs(60)).await;
        let path = format!("{endpoint}{path}");
        for _ in 0..per_minute {
            assert_eq!(status(&portal, "acme", &path, body.clone()).await, 200, "{path}");
        }

        assert_eq!(status(&portal, "acme", &path, body).await, 429, "{path}");
        assert_eq!(status(&portal, "globex", "/api/endpoints", None).await, 200);
    }
}

#[tokio::test(start_paused = true)]
async fn a_flood_runs_one_statement_at_a_time() {
    let (portal, store) = counted();
    let tenants = Vec::from_iter((0..20).map(|number| format!("tenant-{number}")));
    let requests = tenants.iter().flat_map(|tenant| [tenant; 10]);

    let statuses =
        futures::future::join_all(requests.map(|it| status(&portal, it, "/api/endpoints", None)))
            .await;

    let count = |wanted: u16| statuses.iter().filter(|status| **status == wanted).count();
    assert_eq!([count(200), count(429)], [20 * 8, 20 * 2]);
    assert_eq!(store.interceptor.running_max.load(SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_refused_at_once_costs_no_query() {
    let (portal, store) = counted();
    let expired = token(URL, "acme", json!({ "exp": from_now(-1) }));
    let reader = token(URL, "acme", json!({ "scope": "read" }));
    let large = json!({ "url": "a".repeat(64 << 10) });
    let endless = Body::from_stream(futures::stream::pending::<std::io::Result<Bytes>>());

    for (request, expected) in [
        (api_request("", "/api/endpoints", None), 401),
        (api_request(&expired, "/api/endpoints", Some(json!({}))), 401),
        (Session::of("forged").request("/endpoints/new", Some("")), 401),
        (api_request(&reader, "/api/endpoints", Some(json!({}))), 403),
        (api_request(&reader, "/session", Some(json!({}))), 200),
        (api_request(&reader, "/api/messages", None), 404),
        (api_request(&reader, "/metrics", None), 404),
        (api_request(&writer("acme"), "/api/endpoints", Some(large)), 413),
        (api_request(&writer("acme"), "/api/endpoints", Some(json!({}))).map(|_| endless), 408),
    ] {
        assert_eq!(send(portal.clone(), request).await.status, expected);
    }

    assert_eq!(store.interceptor.total.load(SeqCst), 0);
}

#[tokio::test]
async fn a_databases_error_is_not_shown() {
    let interceptor = Counts { is_broken: true, ..Counts::default() };
    let portal = portal_on(Arc::new(Intercepted { memory: MemoryStore::default(), interceptor }));
    let token = writer("acme");
    let new = json!({ "url": "https://a.example/", "event_types": ["orders.paid"] });

    for request in [
        api_request(&token, "/api/endpoints", Some(new)),
        api_request(&token, "/api/endpoints/a", None),
        Session::of(&token).request("/endpoints", None),
        Session::of(&token).request("/endpoints/new", Some("")),
    ] {
        let response = send(portal.clone(), request).await;

        assert_eq!(response.status, 503);
        assert!(!response.text.contains("canary"), "{}", response.text);
    }
}
