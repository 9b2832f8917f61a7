//! A portal's router on an outbox that the real binary delivers from.

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use outboxd_admin::portal::{Portal, router};
use outboxd_config::{Environment, Overrides, Purpose};
use outboxd_store::{OutboxAdmin, Store, StoreOptions};
use outboxd_test_support::portal::{install, session_path, token};
use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::stage::Stage;
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tower::ServiceExt as _;

use crate::router::{TestResponse, with_nonce};

pub const URL: &str = "https://webhooks.example.com";
pub const SETTINGS: &str =
    "url = 'https://webhooks.example.com'\nreturn_url = 'https://app.example.com/hooks'\n";

pub struct Fixture {
    pub store: Arc<dyn OutboxAdmin>,
    runtime: Runtime,
    pub stage: Stage,
    pub receiver: Receiver,
}

pub fn writer(tenant: &str) -> String {
    token(URL, tenant, json!({}))
}

/// Builds the portal that the stage's files describe, on `store`.
pub fn portal_of(stage: &Stage, store: Arc<dyn OutboxAdmin>) -> Router {
    let read = |path| std::fs::read_to_string(path).unwrap();
    let path = stage.config();
    let text = read(path.clone());
    let file = Some((&*path, &*text));
    let config = outboxd_config::resolve(
        file,
        Overrides::default(),
        &Environment::default(),
        Purpose::Plugins,
    )
    .unwrap();
    let manifest =
        config.manifest_rules().parse("hooks", &read(stage.plugins().join("hooks.toml")));
    let catalog = read(stage.plugins().join("events.json"));
    let manifest = manifest.unwrap().with_catalog(Some(&catalog)).unwrap();
    let portal = Portal::new(config.portal.unwrap(), false);
    portal.set_plugins(move || vec![("hooks".into(), manifest.clone())]);
    portal.add_outbox(None, store, Arc::default());
    router(portal)
}

/// Returns a request to the API, which is a POST if it has a body.
pub fn api_request(token: &str, path: &str, body: Option<Value>) -> Request<Body> {
    let request = if body.is_some() { Request::post(path) } else { Request::get(path) };
    let request = request.header("authorization", format!("Bearer {token}"));
    let body = body.map_or(Body::empty(), |body| body.to_string().into());
    request.header("content-type", "application/json").body(body).unwrap()
}

pub async fn send(portal: Router, request: Request<Body>) -> TestResponse {
    let (head, body) = portal.oneshot(request).await.unwrap().into_parts();
    let header =
        |name: &str| head.headers.get(name).map_or("", |it| it.to_str().unwrap()).to_owned();
    TestResponse {
        status: head.status,
        location: header("location"),
        policy: header("content-security-policy"),
        cookie: header("set-cookie"),
        text: String::from_utf8(to_bytes(body, usize::MAX).await.unwrap().into()).unwrap(),
    }
}

/// A browser's session.
pub struct Session {
    /// The start of its paths.
    pub path: String,
    pub cookie: String,
}

impl Session {
    /// Returns the session that a token has, or would have if it were valid.
    pub fn of(token: &str) -> Session {
        Session { path: session_path(token), cookie: format!("portal={token}") }
    }

    /// Returns a request for a page, or with `fields` the post of a form.
    pub fn request(&self, page: &str, fields: Option<&str>) -> Request<Body> {
        let path = format!("{}{}", self.path, page.trim_start_matches(&self.path));
        let request = if fields.is_some() { Request::post(path) } else { Request::get(path) };
        request
            .header("cookie", &self.cookie)
            .header("origin", URL)
            .header("content-type", "application/x-www-form-urlencoded")
            .body(fields.map_or(Body::empty(), |fields| with_nonce(fields).into()))
            .unwrap()
    }
}

impl Fixture {
    pub fn new() -> Fixture {
        Fixture::on(Stage::sqlite())
    }

    pub fn on(stage: Stage) -> Fixture {
        install(&stage, SETTINGS);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let store = connect(&runtime, &stage);
        Fixture { store, runtime, stage, receiver: Receiver::start() }
    }

    /// Closes the store's connections.
    pub fn reconnect(&mut self) {
        let new = connect(&self.runtime, &self.stage);
        let _entered = self.runtime.enter();
        self.store = new;
    }

    /// Sends a request to a new portal, so that no rate limit applies.
    pub fn send(&self, request: Request<Body>) -> TestResponse {
        self.runtime.block_on(send(portal_of(&self.stage, self.store.clone()), request))
    }

    pub fn get(&self, tenant: &str, path: &str) -> TestResponse {
        self.send(api_request(&writer(tenant), &format!("/api{path}"), None))
    }

    pub fn post(&self, tenant: &str, path: &str, body: Value) -> TestResponse {
        self.send(api_request(&writer(tenant), &format!("/api{path}"), Some(body)))
    }

    pub fn page(&self, session: &Session, page: &str) -> TestResponse {
        self.send(session.request(page, None))
    }

    /// Adds an endpoint for paid orders at the receiver, and returns its path.
    pub fn add(&self, tenant: &str) -> String {
        let settings =
            json!({ "url": self.receiver.url("/hooks"), "event_types": ["orders.paid"] });
        let added = self.post(tenant, "/endpoints", settings);
        format!("/endpoints/{}", added.json()["id"].as_str().expect(&added.text))
    }

    /// Publishes a paid order, and returns its ID.
    pub fn publish(&self, tenant: &str, payload: Value) -> String {
        self.stage.publish_lines_of_key("orders.paid", tenant, &[payload.to_string()]).remove(0)
    }

    pub fn deliver(&self) {
        self.stage.outboxd(&["run", "--once"]).ok();
    }

    /// Lists an endpoint's deliveries, newest first.
    pub fn deliveries(&self, tenant: &str, endpoint: &str) -> Vec<Value> {
        let page = self.get(tenant, &format!("{endpoint}/deliveries"));
        page.json()["deliveries"].as_array().expect(&page.text).clone()
    }

    /// Returns the path of an endpoint's newest delivery.
    pub fn newest(&self, tenant: &str, endpoint: &str) -> String {
        format!(
            "{endpoint}/deliveries/{}",
            self.deliveries(tenant, endpoint)[0]["id"].as_str().unwrap()
        )
    }

    pub fn write(&self, file: &str, text: &str) {
        std::fs::write(self.stage.plugins().join(file), text).unwrap();
    }
}

fn connect(runtime: &Runtime, stage: &Stage) -> Arc<dyn OutboxAdmin> {
    let notify = outboxd_store::Notify::PollOnly;
    let options = StoreOptions { url: stage.database.clone(), notify, ..StoreOptions::default() };
    runtime.block_on(Store::connect(&options)).unwrap().admin
}
