//! Customers' endpoints in the API and the admin UI.

use std::collections::BTreeSet;

use axum::body::Body;
use axum::http::Request;
use outboxd_admin::Admin;
use outboxd_core::{Reason, Transition};
use outboxd_store::{OutboxAdmin as _, Selection};
use serde_json::{Value, json};

use crate::fan_out::{FanOutFixture, dead};
use crate::router::{get, post_json, send, submit};
use crate::xss::{CORPUS, all_urls_are_local, shape};

const TOKEN: &str = "canaryCANARY0123456789";

/// Adds an endpoint, and returns a successful request for each route.
pub async fn requests(admin: &Admin) -> Vec<(String, Option<Value>)> {
    let new = json!({ "tenant": "acme", "url": "https://a.example/", "topics": ["*"], "headers": { "a": "b" } });
    let id = post_json(admin, "/api/endpoints", new.clone()).await.json()["id"]
        .as_str()
        .unwrap()
        .to_owned();
    let own = |rest: &str, body| (format!("/api/endpoints/{id}{rest}"), body);
    vec![
        ("/api/endpoints".into(), Some(new)),
        ("/api/endpoints?limit=1".into(), None),
        ("/api/catalog".into(), None),
        (
            "/api/replay".into(),
            Some(json!({ "topic": "orders", "dry_run": true, "with_selection": true })),
        ),
        own(
            "/update",
            Some(
                json!({ "url": "https://b.example/", "headers": {}, "config": { "format": "slack" } }),
            ),
        ),
        own("/rotate", Some(json!({ "grace": "1h" }))),
        own("/disable", Some(json!({ "reason": "unpaid" }))),
        own("?tenant=acme", None),
        own("/enable", Some(json!({ "resend": true }))),
        own("/test", Some(json!({}))),
        own("/test", Some(json!({ "type": "orders.created" }))),
        own("/deliveries?failed=true", None),
        own("/delete", Some(json!({}))),
    ]
}

#[tokio::test]
async fn every_change_is_audited_and_no_later_response_has_a_secret() {
    let outbox = FanOutFixture::new();
    let url = format!("https://a.example/{TOKEN}?api_key={TOKEN}");
    let added = outbox
        .post("endpoints", json!({ "tenant": "acme", "url": url, "headers": { "x-key": TOKEN } }))
        .await;
    let id = added["id"].as_str().unwrap();
    let act =
        async |action: &str, body| outbox.post(&format!("endpoints/{id}/{action}"), body).await;
    let rotated = act("rotate", json!({})).await;
    let secrets =
        [&added, &rotated].map(|response| response["secret"].as_str().unwrap().to_owned());
    let target = outbox.admin.store.endpoint_targets(&[id.to_owned()]).await.unwrap().remove(0);
    assert_eq!(target.secrets, [secrets[1].clone(), secrets[0].clone()]);

    let mut seen = String::new();
    for (action, body) in [
        ("update", json!({ "url": url })),
        ("test", json!({})),
        ("disable", json!({})),
        ("enable", json!({})),
    ] {
        seen += &act(action, body).await.to_string();
    }
    for path in ["/endpoints", &format!("/endpoints/{id}"), "/changes", "/messages"] {
        for prefix in ["", "/api"] {
            let response = get(&outbox.admin, &format!("{prefix}{path}")).await;
            assert_eq!(response.status, 200, "{prefix}{path}");
            seen += &response.text;
        }
    }
    act("delete", json!({})).await;

    assert!(seen.contains("x-key") && seen.contains("https://a.example/"));
    assert!(!seen.contains(TOKEN) && secrets.iter().all(|secret| !seen.contains(&secret[6..])));
    let log = outbox.audit_log().await;
    assert!(log.iter().all(|entry| entry.contains(id) && entry.ends_with("Some(1)")), "{log:?}");
    let actions: Vec<&str> = log.iter().filter_map(|entry| entry.split('-').next()).collect();
    assert_eq!(actions, ["add", "rotate", "update", "test", "disable", "enable", "delete"]);
    assert_eq!(get(&outbox.admin, &format!("/api/endpoints/{id}")).await.status, 404);
}

#[tokio::test]
async fn neither_the_read_only_token_nor_another_tenant_changes_an_endpoint() {
    let outbox = FanOutFixture::new();
    let id = outbox.add_endpoint("acme").await;
    let paths = ["update", "rotate", "disable", "enable", "delete", "test"]
        .map(|action| format!("/api/endpoints/{id}/{action}"));
    for path in &paths {
        assert_eq!(
            post_json(&outbox.admin, &format!("{path}?tenant=globex"), json!({})).await.status,
            404,
            "{path}"
        );
    }
    assert_eq!(
        get(&outbox.admin, &format!("/api/endpoints/{id}/deliveries?tenant=")).await.status,
        400
    );
    outbox.admin.token.store(Some(std::sync::Arc::new("s3cret".into())));
    outbox.admin.read_only_token.store(Some(std::sync::Arc::new("look".into())));

    for path in paths.iter().map(String::as_str).chain([
        "/api/endpoints",
        "/api/replay",
        "/do/endpoints/rotate",
    ]) {
        let request = Request::post(path)
            .header("host", "127.0.0.1:8787")
            .header("authorization", "Bearer look");
        let request =
            request.header("content-type", "application/json").body(Body::from("{}")).unwrap();
        assert_eq!(send(&outbox.admin, request).await.status, 403, "{path}");
    }
    assert_eq!(outbox.audit_log().await.len(), 1);
}

#[tokio::test]
async fn invalid_input_is_refused_without_quoting_it_and_leaves_no_audit_entry() {
    let outbox = FanOutFixture::new();
    let id = outbox.add_endpoint("acme").await;
    let own = |action: &str| format!("/api/endpoints/{id}/{action}");
    for (path, body, words) in [
        ("/api/endpoints".into(), json!({ "tenant": "", "url": "https://a.example/" }), "tenant"),
        ("/api/endpoints".into(), json!({ "tenant": "a", "url": format!("ftp://{TOKEN}") }), "URL"),
        (own("update"), json!({}), "nothing to update"),
        (own("update"), json!({ "url": "https://a.example/[secret]" }), "pass the full value"),
        (own("update"), json!({ "topics": [] }), "topics"),
        (own("update"), json!({ "config": { "filter": { TOKEN: 1 } } }), "invalid endpoint filter"),
        (own("update"), json!({ "config": { "format": TOKEN } }), "use one of slack"),
        (own("test"), json!({ "type": "orders.lost" }), "the catalog has no event type"),
        (own("update"), json!({ "headers": { "Webhook-Signature": TOKEN } }), "headers"),
        (own("rotate"), json!({ "secret": format!("{TOKEN}\n") }), "8 to 255"),
        (own("rotate"), json!({ "grace": "99d" }), "30 days"),
        (own("disable"), json!({ "reason": "a\0" }), "control characters"),
        (own("enable"), json!({ "resend": true, "rate": "0" }), "20/s"),
    ] {
        let response = post_json(&outbox.admin, &path, body).await;
        assert!(
            response.status == 400 && response.text.contains(words),
            "{path}: {}",
            response.text
        );
        assert!(!response.text.contains(TOKEN), "{}", response.text);
    }
    assert_eq!(outbox.audit_log().await.len(), 1);
}

#[tokio::test]
async fn a_config_is_added_with_the_endpoint_and_names_the_catalogs_fields() {
    let outbox = FanOutFixture::new();
    let catalog = get(&outbox.admin, "/api/catalog").await.json();
    let field = catalog["event_types"][0]["fields"][0].as_str().unwrap();
    let config = json!({ "filter": { field: u64::MAX }, "format": catalog["formats"][0] });

    let new = json!({ "tenant": "acme", "url": "https://a.example/", "config": config });
    let path = format!("endpoints/{}", outbox.post("endpoints", new).await["id"].as_str().unwrap());

    assert_eq!(field, "payload.total");
    let update = async |body| outbox.post(&format!("{path}/update"), body).await["config"].clone();
    assert_eq!(update(json!({ "topics": ["orders.*"] })).await, config);
    assert_eq!(update(json!({ "config": {} })).await, json!({}));
}

#[tokio::test]
async fn pages_of_the_list_cover_each_match_once() {
    let outbox = FanOutFixture::new();
    let mut ours = BTreeSet::new();
    for _ in 0..6 {
        ours.insert(outbox.add_endpoint("acme").await);
        outbox.add_endpoint("globex").await;
    }
    let disabled = ours.pop_first().unwrap();
    outbox.post(&format!("endpoints/{disabled}/disable"), json!({})).await;

    let mut listed = Vec::new();
    let mut after = Some(String::new());
    while let Some(more) = after {
        let page =
            get(&outbox.admin, &format!("/api/endpoints?tenant=acme&state=enabled&limit=2{more}"))
                .await
                .json();
        listed.extend(
            page["endpoints"]
                .as_array()
                .unwrap()
                .iter()
                .map(|one| one["id"].as_str().unwrap().to_owned()),
        );
        after = page["next"].as_str().map(|next| format!("&after={next}"));
    }

    assert_eq!(listed, Vec::from_iter(ours));
    assert_eq!(
        get(&outbox.admin, "/endpoints?state=disabled").await.texts(".rows .title code"),
        [disabled]
    );
}

#[tokio::test]
async fn enabling_resends_only_that_endpoints_dead_letters() {
    let outbox = FanOutFixture::new();
    let id = outbox.add_endpoint("acme").await;
    let other = outbox.add_endpoint("acme").await;
    let order = outbox.order("acme").await;
    let gone = dead(Reason::Cancelled);
    outbox.endpoint_copy(&id, "acme", order, Transition::Delivered).await;
    outbox.endpoint_copy(&other, "acme", order, gone.clone()).await;
    let missed = outbox.endpoint_copy(&id, "acme", outbox.order("acme").await, gone.clone()).await;
    let discarded = outbox.endpoint_copy(&id, "acme", outbox.order("acme").await, gone).await;
    outbox.store.discard(&Selection::Ids(vec![discarded]), 1).await.unwrap();
    outbox.order("acme").await;
    outbox.post(&format!("endpoints/{id}/disable"), json!({})).await;

    let done =
        submit(&outbox.admin, "/do/endpoints/resend", &format!("id={id}&back=%2Fendpoints%2F{id}"))
            .await;

    let page = get(&outbox.admin, &done.location).await;
    assert_eq!(page.texts(".notice"), ["The endpoint is enabled. Messages to resend: 1."]);
    assert_eq!(page.texts("#live-deliveries summary .tag"), ["dead", "pending", "delivered"]);
    assert_eq!(outbox.pending().await, [missed]);
    let again = outbox.post(&format!("endpoints/{id}/enable"), json!({ "resend": true })).await;
    assert_eq!((&again["state"], &again["resent"]), (&json!("enabled"), &json!(0)));
}

#[tokio::test]
async fn a_repeated_request_of_the_api_rotates_once() {
    let outbox = FanOutFixture::new();
    let id = outbox.add_endpoint("acme").await;
    let path = format!("/api/endpoints/{id}/rotate");
    let rotate = async |body| post_json(&outbox.admin, &path, body).await.status.as_u16();
    let own = json!({ "secret": "our-own-secret" });

    assert_eq!([rotate(own.clone()).await, rotate(own).await], [200, 200]);

    assert_eq!(outbox.audit_log().await.len(), 2, "one addition and one rotation");
}

/// Renders the pages of an endpoint whose tenant, URL, topics, reason and last error contain
/// `text`.
async fn pages(text: &str) -> Vec<String> {
    let outbox = FanOutFixture::new();
    let only =
        |keeps: fn(&char) -> bool| -> String { text.chars().filter(keeps).take(60).collect() };
    let name = format!("a{}", only(|char| !char.is_control() && *char != '*'));
    let url = format!("https://a.example/{}", only(|char| char.is_ascii_graphic() && *char != '#'));
    let added = outbox
        .post("endpoints", json!({ "tenant": name, "url": url, "topics": [name, "orders.*"] }))
        .await;
    let id = added["id"].as_str().unwrap();
    let failed = Transition::Dead { reason: Reason::Cancelled, error: text.into() };
    outbox.endpoint_copy(id, &name, outbox.order(&name).await, failed).await;
    let mut pages = vec![get(&outbox.admin, &format!("/confirm/replay?endpoint={id}")).await];
    outbox.post(&format!("endpoints/{id}/disable"), json!({ "reason": name })).await;
    let forms =
        ["update", "rotate", "delete"].map(|form| format!("/confirm/endpoints/{form}?id={id}"));
    for path in
        ["/endpoints", &format!("/endpoints/{id}"), "/changes", &forms[0], &forms[1], &forms[2]]
    {
        pages.push(get(&outbox.admin, path).await);
    }
    assert!(pages.iter().all(|page| page.status == 200), "{text}");
    pages.into_iter().map(|page| page.text).collect()
}

#[tokio::test]
async fn a_customers_text_adds_no_element_attribute_or_link() {
    let expected: Vec<Vec<String>> =
        pages("harmless").await.iter().map(|page| shape(page)).collect();
    for text in CORPUS.lines() {
        for (page, expected) in pages(text).await.iter().zip(&expected) {
            assert!(shape(page) == *expected && all_urls_are_local(page), "{text}: {page}");
        }
    }
}
