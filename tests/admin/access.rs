//! Access to the admin UI and the API: the read-only token, forms behind a proxy, and the path
//! prefix.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{Request, StatusCode};
use outboxd_admin::{Admin, Prefix, router};
use outboxd_fakes::MemoryStore;
use outboxd_store::TopicStats;
use tower::ServiceExt as _;

use crate::router::{TestResponse, admin, send, with_nonce};

/// "ada:s3cret" and "bob:look".
const ADA: &str = "Basic YWRhOnMzY3JldA==";
const BOB: &str = "Basic Ym9iOmxvb2s=";
const FORM: &str = "application/x-www-form-urlencoded";

fn with_tokens() -> Admin {
    let orders = TopicStats { topic: "orders".into(), ..TopicStats::default() };
    let admin = admin(Arc::new(MemoryStore::default()), vec![orders], vec![]);
    admin.token.store(Some(Arc::new("s3cret".into())));
    admin.read_only_token.store(Some(Arc::new("look".into())));
    admin
}

async fn get(admin: &Admin, login: &str, path: &str) -> TestResponse {
    let request =
        Request::get(path).header("host", "127.0.0.1:8787").header("authorization", login);
    send(admin, request.body(Body::empty()).expect("a request")).await
}

async fn post(admin: &Admin, path: &str, headers: [&str; 3], body: &str) -> TestResponse {
    let named = ["authorization", "origin", "content-type"].into_iter().zip(headers);
    let request =
        named.fold(Request::post(path), |request, (name, value)| request.header(name, value));
    send(
        admin,
        request.header("host", "127.0.0.1:8787").body(body.to_owned().into()).expect("a request"),
    )
    .await
}

async fn changes(admin: &Admin) -> usize {
    admin.store.interventions(10).await.expect("in memory").len()
}

#[tokio::test]
async fn the_read_only_token_reads_everything_and_changes_nothing() {
    let admin = with_tokens();
    let own = "http://127.0.0.1:8787";
    for path in ["/", "/messages", "/failures", "/keys", "/changes", "/api/stats", "/api/messages"]
    {
        assert_eq!(get(&admin, BOB, path).await.status, StatusCode::OK, "{path}");
    }
    assert_eq!(get(&admin, BOB, "/").await.texts("body.read-only .top .tag"), ["Read-only"]);
    assert!(get(&admin, ADA, "/").await.texts(".read-only").is_empty());

    for path in ["/do/topics/pause", "/do/messages/discard", "/do/keys/skip", "/try"] {
        let refused = post(&admin, path, [BOB, own, FORM], "topic=orders").await;
        assert!(
            refused.status == StatusCode::FORBIDDEN && refused.text.contains("read-only"),
            "{path}"
        );
    }
    let pause = async |login| {
        post(
            &admin,
            "/api/topics/actions/pause",
            [login, own, "application/json"],
            r#"{"topic": "orders"}"#,
        )
        .await
    };
    let refused = pause("Bearer look").await;

    assert_eq!(refused.status, StatusCode::FORBIDDEN);
    assert_eq!(refused.json()["error"], "this token is read-only; changes require the admin_token");
    assert_eq!(changes(&admin).await, 0);
    assert_eq!(pause("Bearer s3cret").await.status, StatusCode::OK);
}

#[tokio::test]
async fn a_form_behind_a_plain_http_proxy_needs_the_csrf_token_of_its_page() {
    let admin = with_tokens();
    let page = get(&admin, ADA, "/").await.text;
    let (_, token) = page.split_once(r#"name="csrf" value=""#).expect("a CSRF token");
    let form =
        with_nonce(&format!("csrf={}&topic=orders", token.split('"').next().expect("its end")));
    let pause = async |login, body| {
        post(&admin, "/do/topics/pause", [login, "http://outbox.example", FORM], body).await
    };

    for (login, body) in [
        (ADA, "topic=orders"),
        (ADA, "csrf=&topic=orders"),
        (ADA, "csrf=a"),
        ("Bearer s3cret", &form),
    ] {
        let refused = pause(login, body).await;
        assert!(
            refused.status == StatusCode::FORBIDDEN && refused.text.contains("Host"),
            "{login} {body}"
        );
    }

    assert_eq!(changes(&admin).await, 0);
    assert!(!get(&admin, BOB, "/").await.text.contains("csrf"));
    assert_eq!(pause(ADA, &form).await.status, StatusCode::SEE_OTHER);
    assert_eq!(changes(&admin).await, 1);
}

#[tokio::test]
async fn routes_are_served_with_and_without_the_prefix() {
    let prefix: Prefix = "/tools/outbox".parse().expect("a prefix");
    let mounted = prefix.mount(router(admin(Arc::new(MemoryStore::default()), vec![], vec![])));

    for (path, status, location) in [
        ("/tools/outbox/", 200, None),
        ("/tools/outbox/api/messages?state=dead", 200, None),
        ("/tools/outbox/api/messages?state=none", 400, None),
        ("/tools/outbox/healthz", 200, None),
        ("/healthz", 200, None),
        ("//keys", 200, None),
        ("/tools/outbox?period=day", 308, Some("./outbox/?period=day")),
        ("/tools/outboxkeys", 404, None),
    ] {
        let request = Request::get(path)
            .header("host", "localhost:9999")
            .body(Body::empty())
            .expect("a request");
        let response = mounted.clone().oneshot(request).await.expect("infallible");

        assert_eq!(response.status(), status, "{path}");
        assert_eq!(
            response.headers().get("location").and_then(|to| to.to_str().ok()),
            location,
            "{path}"
        );
    }
}
