//! Helpers that send requests to the admin router without a socket, and read its responses.

use std::sync::Arc;

use arc_swap::ArcSwap;
use axum::body::{Body, to_bytes};
use axum::http::{Request, Response, StatusCode};
use metrics_exporter_prometheus::PrometheusBuilder;
use outboxd_admin::{Admin, RelayInfo, router};
use outboxd_plugin::PluginInfo;
use outboxd_relay::metrics::{Recent, Snapshot};
use outboxd_store::{OutboxAdmin, TopicStats};
use tower::ServiceExt as _;

pub struct TestResponse {
    pub status: StatusCode,
    pub location: String,
    pub policy: String,
    /// The name and value of the cookie that it sets.
    pub cookie: String,
    pub text: String,
}

impl TestResponse {
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.text).unwrap_or_else(|error| panic!("{error}: {}", self.text))
    }

    /// The texts of the elements that `css` selects.
    pub fn texts(&self, css: &str) -> Vec<String> {
        self.each(css, |element| element.text().collect())
    }

    /// The target of the first link that `css` selects, without its fragment.
    pub fn link(&self, css: &str) -> String {
        let links = self.each(css, |element| element.attr("href").expect("a link").into());
        links
            .first()
            .and_then(|link| link.split('#').next())
            .unwrap_or_else(|| panic!("no {css}: {}", self.text))
            .into()
    }

    /// The path and the fields of the form that `css` selects, as a browser would send them after
    /// `typed` was entered. It has no ticks but those in `typed`.
    pub fn form(&self, css: &str, typed: &[(&str, &str)]) -> (String, String) {
        let page = scraper::Html::parse_document(&self.text);
        let select = |css| scraper::Selector::parse(css).expect("a selector");
        let form = page.select(&select(css)).next();
        let form = form.unwrap_or_else(|| panic!("no {css}: {}", self.text));
        let controls = select("input[name]:not([type=checkbox]), textarea");
        let untouched = form.select(&controls).map(|control| {
            let value = control.attr("value").or(control.text().next()).unwrap_or_default();
            (control.attr("name").expect("a name"), value)
        });
        let untouched = untouched.filter(|(name, _)| typed.iter().all(|(own, _)| own != name));
        let fields = crate::selection::encode(untouched.chain(typed.iter().copied()));
        (form.attr("action").expect("an action").into(), fields)
    }

    fn each(&self, css: &str, read: impl Fn(scraper::ElementRef) -> String) -> Vec<String> {
        let selector = scraper::Selector::parse(css).expect("a selector");
        scraper::Html::parse_document(&self.text).select(&selector).map(read).collect()
    }
}

pub fn admin(
    store: Arc<dyn OutboxAdmin>,
    topics: Vec<TopicStats>,
    plugins: Vec<PluginInfo>,
) -> Admin {
    let now = Some(tokio::time::Instant::now());
    Admin {
        outbox: None,
        token: Arc::default(),
        read_only_token: Arc::default(),
        relay: RelayInfo {
            version: "0",
            database: "memory".into(),
            table: "outbox".into(),
            environment: Some("staging".into()),
        },
        candidates: Arc::default(),
        metrics: PrometheusBuilder::new().build_recorder().handle(),
        snapshot: Arc::new(ArcSwap::from_pointee(Snapshot {
            answered_at: now,
            counted_at: now,
            topics,
            ..Snapshot::default()
        })),
        recent: Arc::new(Recent::default()),
        store,
        handlers: outboxd_fakes::plugins(Arc::new(outboxd_fakes::NoPlugins)),
        plugins: Arc::new(move || plugins.clone()),
        brokers: Default::default(),
    }
}

pub async fn get(admin: &Admin, path: &str) -> TestResponse {
    let request =
        Request::get(path).header("host", "127.0.0.1:8787").body(Body::empty()).expect("a request");
    send(admin, request).await
}

/// Adds a new nonce to the fields of a form, unless they have one.
pub fn with_nonce(fields: &str) -> String {
    if fields.contains("nonce=") {
        return fields.into();
    }
    format!("{fields}&nonce={}", uuid::Uuid::now_v7())
}

/// Follows a redirect as the browser that got it.
pub async fn follow(admin: &Admin, redirect: &TestResponse) -> TestResponse {
    assert_eq!(redirect.status, StatusCode::SEE_OTHER, "{}", redirect.text);
    let request = Request::get(&redirect.location)
        .header("host", "127.0.0.1:8787")
        .header("cookie", &redirect.cookie);
    send(admin, request.body(Body::empty()).expect("a request")).await
}

/// Fills in the only form of a confirmation page, and posts it.
pub async fn fill_in(admin: &Admin, page: &TestResponse, typed: &[(&str, &str)]) -> TestResponse {
    let (path, fields) = page.form("main form[method=post]", typed);
    submit(admin, &path, &fields).await
}

/// Posts a form with the headers that a browser sends from the admin UI itself.
pub async fn submit(admin: &Admin, path: &str, fields: &str) -> TestResponse {
    let request = Request::post(path)
        .header("host", "127.0.0.1:8787")
        .header("origin", "http://127.0.0.1:8787")
        .header("sec-fetch-site", "same-origin")
        .header("content-type", "application/x-www-form-urlencoded");
    send(admin, request.body(with_nonce(fields).into()).expect("a request")).await
}

pub async fn post_json(admin: &Admin, path: &str, body: serde_json::Value) -> TestResponse {
    let request = Request::post(path)
        .header("host", "127.0.0.1:8787")
        .header("content-type", "application/json");
    send(admin, request.body(body.to_string().into()).expect("a request")).await
}

pub async fn send(admin: &Admin, request: Request<Body>) -> TestResponse {
    send_to(router(admin.clone()), request).await
}

pub async fn send_to(router: axum::Router, request: Request<Body>) -> TestResponse {
    // Links and redirects are relative. Tests compare them as paths from the root.
    let root = match request.uri().path().matches('/').count() {
        0 | 1 => "./".to_owned(),
        slashes => "../".repeat(slashes - 1),
    };
    let response: Response<Body> = router.oneshot(request).await.expect("infallible");
    let header = |name: &str| {
        response.headers().get(name).map(|value| value.to_str().expect("text").to_owned())
    };
    let status = response.status();
    let location = header("location");
    let policy = header("content-security-policy");
    let cookie = header("set-cookie").unwrap_or_default();
    let body = to_bytes(response.into_body(), 16 << 20).await.expect("a body");
    TestResponse {
        status,
        location: location
            .map(|location| format!("/{}", location.strip_prefix(&root).expect("relative")))
            .unwrap_or_default(),
        cookie: cookie.split(';').next().unwrap_or_default().into(),
        policy: policy.unwrap_or_default(),
        text: String::from_utf8(body.to_vec())
            .expect("UTF-8")
            .replace(&format!("=\"{root}"), "=\"/"),
    }
}
