//! The forms that add, edit and rotate an endpoint, and the page that shows its secret.

use std::time::Duration;

use outboxd_store::{EndpointTarget, OutboxEndpoints as _, OutboxSubmissions as _};
use serde_json::json;

use crate::fan_out::FanOutFixture;
use crate::router::{TestResponse, admin, fill_in, follow, get, submit};

async fn stored(outbox: &FanOutFixture, id: &str) -> EndpointTarget {
    outbox.store.endpoint_targets(&[id.to_owned()]).await.unwrap().remove(0)
}

/// Adds an endpoint with two headers, and returns its ID.
async fn with_headers(outbox: &FanOutFixture) -> String {
    let headers = json!({ "Authorization": "Bearer a", "x-team": "b" });
    let new = json!({ "tenant": "acme", "url": "https://a.example/", "headers": headers });
    outbox.post("endpoints", new).await["id"].as_str().unwrap().into()
}

async fn open(outbox: &FanOutFixture, form: &str, id: &str) -> TestResponse {
    get(&outbox.admin, &format!("/confirm/endpoints/{form}?id={id}")).await
}

async fn headers(outbox: &FanOutFixture, id: &str) -> serde_json::Value {
    json!(stored(outbox, id).await.headers)
}

#[tokio::test]
async fn a_new_secret_is_shown_only_to_its_browser_for_a_minute_and_is_not_stored() {
    let outbox = FanOutFixture::new();
    let other_relay = admin(outbox.store.clone(), vec![], vec![]);
    let typed = [("tenant", "acme "), ("url", " https://a.example/"), ("topics", "a.* \r\nb\r\n")];
    let (path, fields) = get(&outbox.admin, "/endpoints").await.form("[method=post]", &typed);
    submit(&outbox.admin, &path, &fields).await;

    let mut added = submit(&other_relay, &path, &fields).await;

    let page = follow(&other_relay, &added).await;
    let target = stored(&outbox, &page.link(".question a").replace("/endpoints/", "")).await;
    assert_eq!(page.texts("#secret"), target.secrets);
    assert_eq!(target.endpoint.tenant, "acme");
    assert_eq!(target.endpoint.topics, ["a.*", "b"]);
    let [id] = outbox.store.submissions().await.unwrap()[..] else { panic!("one submission") };
    let submission = format!("{:?}", outbox.store.submission(id).await.unwrap());
    assert!(!(submission + &added.location + &added.cookie).contains(&target.secrets[0][6..]));

    assert!(get(&outbox.admin, &added.location).await.texts("#secret").is_empty());
    added.cookie.push('x');
    assert!(follow(&outbox.admin, &added).await.texts("#secret").is_empty());
    added.cookie.pop();
    outbox.store.advance(Duration::from_secs(61));
    assert!(follow(&outbox.admin, &added).await.texts("#secret").is_empty());
}

#[tokio::test]
async fn a_receipt_does_not_show_a_later_secret() {
    let outbox = FanOutFixture::new();
    let id = outbox.add_endpoint("acme").await;
    let rotated = fill_in(&outbox.admin, &open(&outbox, "rotate", &id).await, &[]).await;
    assert_eq!(follow(&outbox.admin, &rotated).await.texts("#secret").len(), 1);
    outbox.store.advance(Duration::from_secs(1));

    outbox.post(&format!("endpoints/{id}/rotate"), json!({ "force": true })).await;

    assert!(follow(&outbox.admin, &rotated).await.texts("#secret").is_empty());
}

#[tokio::test]
async fn a_rotation_to_the_same_secret_says_so_and_only_a_tick_ends_earlier_secrets() {
    let outbox = FanOutFixture::new();
    let id = outbox.add_endpoint("acme").await;
    let first = stored(&outbox, &id).await.secrets.remove(0);
    let rotate = async |typed: &[(&str, &str)]| {
        fill_in(&outbox.admin, &open(&outbox, "rotate", &id).await, typed).await
    };

    let same = rotate(&[("secret", &first)]).await;
    rotate(&[]).await;
    rotate(&[]).await;

    assert!(same.texts("[name=secret] + .mistake")[0].starts_with("Nothing was changed"));
    assert_eq!(stored(&outbox, &id).await.secrets[2], first);
    rotate(&[("force", "true")]).await;
    assert_eq!(stored(&outbox, &id).await.secrets.len(), 2);
}

#[tokio::test]
async fn each_header_is_added_replaced_or_removed_without_the_others() {
    let outbox = FanOutFixture::new();
    let id = with_headers(&outbox).await;

    for (typed, expected) in [
        (
            &[("header_name", "x-new"), ("header_value", "c=d")][..],
            json!({ "Authorization": "Bearer a", "x-team": "b", "x-new": "c=d" }),
        ),
        (
            &[("replace.x-team", "e")],
            json!({ "Authorization": "Bearer a", "x-team": "e", "x-new": "c=d" }),
        ),
        (&[("remove.x-new", "true")], json!({ "Authorization": "Bearer a", "x-team": "e" })),
        (
            &[("header_name", "authorization"), ("header_value", "f")],
            json!({ "Authorization": "Bearer a", "x-team": "e" }),
        ),
    ] {
        fill_in(&outbox.admin, &open(&outbox, "update", &id).await, typed).await;

        assert_eq!(headers(&outbox, &id).await, expected, "{typed:?}");
    }
}

#[tokio::test]
async fn a_url_on_another_server_needs_every_header_again() {
    let outbox = FanOutFixture::new();
    let id = with_headers(&outbox).await;
    let typed = [("url", "https://b.example/"), ("replace.x-team", "c")];

    let refused = fill_in(&outbox.admin, &open(&outbox, "update", &id).await, &typed).await;

    assert!(refused.texts("[name=url] + .mistake")[0].ends_with("remove them: Authorization."));
    fill_in(&outbox.admin, &refused, &[("remove.Authorization", "true")]).await;
    assert_eq!(stored(&outbox, &id).await.endpoint.url, "https://b.example/");
    assert_eq!(headers(&outbox, &id).await, json!({ "x-team": "c" }));
}

#[tokio::test]
async fn an_edit_keeps_what_someone_else_has_changed_meanwhile() {
    let outbox = FanOutFixture::new();
    let id = with_headers(&outbox).await;
    let page = open(&outbox, "update", &id).await;
    outbox.post(&format!("endpoints/{id}/update"), json!({ "topics": ["theirs"] })).await;

    let conflict = fill_in(&outbox.admin, &page, &[("topics", "ours")]).await;
    let mistyped = fill_in(&outbox.admin, &page, &[("url", "a.example/new")]).await;
    fill_in(&outbox.admin, &mistyped, &[("url", "https://a.example/new")]).await;

    assert_eq!(conflict.status, 409);
    assert_eq!(conflict.texts("textarea"), ["ours"]);
    assert!(conflict.texts("textarea + .mistake")[0].contains("the topics are now theirs"));
    let endpoint = stored(&outbox, &id).await.endpoint;
    assert_eq!(endpoint.url, "https://a.example/new");
    assert_eq!(endpoint.topics, ["theirs"]);
}

#[tokio::test]
async fn an_edit_does_not_overwrite_a_hidden_value_that_has_changed_meanwhile() {
    let outbox = FanOutFixture::new();
    let id = with_headers(&outbox).await;
    let page = open(&outbox, "update", &id).await;
    let theirs = json!({ "Authorization": "theirs", "x-team": "b" });
    outbox.post(&format!("endpoints/{id}/update"), json!({ "headers": theirs })).await;

    let conflict = fill_in(&outbox.admin, &page, &[("replace.Authorization", "ours")]).await;
    fill_in(&outbox.admin, &page, &[("replace.x-team", "c")]).await;

    assert_eq!(conflict.status, 409);
    assert_eq!(headers(&outbox, &id).await, json!({ "Authorization": "theirs", "x-team": "c" }));
}

#[tokio::test]
async fn an_endpoint_that_was_disabled_again_is_not_enabled_from_the_earlier_page() {
    let outbox = FanOutFixture::new();
    let id = with_headers(&outbox).await;
    let change = async |action| outbox.post(&format!("endpoints/{id}/{action}"), json!({})).await;
    change("disable").await;
    let (_, fields) =
        get(&outbox.admin, &format!("/endpoints/{id}")).await.form("form.actions", &[]);
    outbox.store.advance(Duration::from_secs(1));
    change("enable").await;
    change("disable").await;

    submit(&outbox.admin, "/do/endpoints/enable", &fields).await;

    assert_eq!(stored(&outbox, &id).await.endpoint.state, outboxd_store::EndpointState::Disabled);
}

#[tokio::test]
async fn an_endpoints_page_says_that_no_plugin_would_send_its_test_event() {
    let outbox = FanOutFixture::new();
    let path = format!("/endpoints/{}", outbox.add_endpoint("acme").await);
    let without_plugins = admin(outbox.store.clone(), vec![], vec![]);

    assert!(
        get(&without_plugins, &path).await.texts(".caveat")[0].ends_with("This relay has none.")
    );
    assert!(get(&outbox.admin, &path).await.texts(".caveat").is_empty());
}
