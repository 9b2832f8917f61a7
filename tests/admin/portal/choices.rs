//! What a customer may choose for an endpoint, in the API and in the form.

use outboxd_test_support::portal::{CATALOG, MANIFEST};
use serde_json::{Value, json};

use super::fixture::{Fixture, Session, writer};
use crate::router::TestResponse;

fn error(response: TestResponse) -> String {
    assert_eq!(response.status, 400, "{}", response.text);
    response.json()["error"].as_str().unwrap().into()
}

/// Adds an endpoint as the application can, and returns its path.
fn added_by_application(portal: &Fixture, args: &[&str]) -> String {
    portal
        .stage
        .outboxd(&[&["endpoints", "add", "acme", "https://a.example/"], args].concat())
        .ok();
    format!(
        "/endpoints/{}",
        portal.get("acme", "/endpoints").json()["endpoints"][0]["id"].as_str().unwrap()
    )
}

#[test]
fn a_choice_outside_the_grants_or_the_catalog_is_refused() {
    let portal = Fixture::new();
    let endpoint = portal.add("acme");
    let before = portal.get("acme", "/endpoints").text;
    let both = ["orders.paid", "orders.shipped"];

    for (changes, expected) in [
        (json!({ "url": "http://a.example/" }), "can't be sent to http://a.example"),
        (json!({ "url": "https://10.0.0.7/" }), "can't be sent"),
        (json!({ "url": "https://[::ffff:10.0.0.7]/" }), "can't be sent"),
        (json!({ "url": "https://user:password@a.example/" }), "enter a URL"),
        (json!({ "event_types": [] }), "at least one"),
        (json!({ "event_types": ["*"] }), "not one of the event types"),
        (json!({ "event_types": ["orders.*"] }), "not one of the event types"),
        (json!({ "event_types": ["orders.flagged"] }), "not one of the event types"),
        (json!({ "filter": { "payload.margin": { "min": 1 } } }), "orders.paid has no margin"),
        (
            json!({ "event_types": both, "filter": { "payload.total": 1 } }),
            "orders.shipped has no total",
        ),
        (json!({ "filter": { "payload.total": { "over": 1 } } }), "invalid endpoint filter"),
        (json!({ "filter": { "payload.total": { "min": 5, "max": 1 } } }), "above its maximum"),
        (json!({ "headers": { "a": "1", "A": "2" } }), "listed twice"),
        (json!({ "filter": [] }), "invalid endpoint filter"),
        (json!({ "format": "payload" }), "use one of slack, standard"),
        (json!({ "headers": { "webhook-id": "a" } }), "reserved"),
        (json!({ "headers": { "x-key": "a\r\nb" } }), "invalid endpoint headers"),
        (json!({ "secret": "my-own-secret" }), "unknown field"),
    ] {
        let mut new = json!({ "url": "https://a.example/", "event_types": ["orders.paid"] });
        new.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        for (path, body) in [("/endpoints".into(), new), (format!("{endpoint}/update"), changes)] {
            let error = error(portal.post("acme", &path, body));
            assert!(error.contains(expected), "{path}: {error}");
        }
    }
    for body in [
        json!({ "event_type": "orders.flagged" }),
        json!({ "event_type": "orders.paid", "payload": 1 }),
    ] {
        error(portal.post("acme", &format!("{endpoint}/test"), body));
    }
    assert_eq!(portal.get("acme", "/endpoints").text, before);
}

#[test]
fn a_type_that_is_named_like_its_topic_is_refused_because_it_matches_all_of_its_types() {
    let portal = Fixture::new();
    let manifest = MANIFEST.replace("['orders.*']", "['orders']\nevent_type = '{header.type}'");
    portal.write("hooks.toml", &manifest);
    portal.write("events.json", &CATALOG.replace("orders.shipped", "orders"));

    let new = json!({ "url": "https://a.example/", "event_types": ["orders"] });

    assert!(error(portal.post("acme", "/endpoints", new)).contains("not one of the event types"));
}

#[test]
fn the_applications_pattern_may_stay_but_gets_no_filter() {
    let portal = Fixture::new();
    let update = added_by_application(&portal, &[]) + "/update";

    let kept = portal.post("acme", &update, json!({ "event_types": ["*"], "format": "slack" }));
    let filtered = portal.post("acme", &update, json!({ "filter": { "payload.order": 7 } }));

    assert_eq!(kept.json()["format"], "slack");
    assert!(error(filtered).contains("* has no order"));
}

#[test]
fn a_header_is_never_shown_and_does_not_follow_to_another_server() {
    let portal = Fixture::new();
    let endpoint = portal.add("acme");
    let update = |body: Value| portal.post("acme", &format!("{endpoint}/update"), body);
    update(json!({ "headers": { "X-Key": "old-canary", "x-team": "team-canary" } }));

    let replaced = update(json!({ "headers": { "x-key": "new-canary" } }));
    let moved = update(json!({ "url": "https://b.example/", "headers": { "x-team": null } }));

    assert_eq!(replaced.json()["header_names"], json!(["x-key", "x-team"]));
    assert!(error(moved).ends_with("remove them: x-key"));
    let form = portal.page(&Session::of(&writer("acme")), &format!("{endpoint}/edit"));
    assert!(!(replaced.text + &form.text).contains("canary"));
    portal.publish("acme", json!({}));
    portal.deliver();
    let request = &portal.receiver.received()[0];
    assert_eq!(
        [request.header("x-key"), request.header("x-team")],
        [Some("new-canary"), Some("team-canary")]
    );
}

#[test]
fn the_form_writes_a_filter_and_shows_it_as_it_was_typed() {
    let portal = Fixture::new();
    let endpoint = portal.add("acme");
    let session = Session::of(&writer("acme"));
    let edit = format!("{endpoint}/edit");
    let fill_in = |comparison: &str, value: &str| {
        let typed = [
            ("event_types", "orders.paid"),
            ("field.0", "payload.region"),
            ("comparison.0", comparison),
            ("value.0", value),
        ];
        portal.page(&session, &edit).form("main form", &typed).1
    };
    let save = |fields: &str| portal.send(session.request(&edit, Some(fields)));
    let stale = fill_in("one_of", "us");

    for (comparison, typed, stored) in [
        ("one_of", "eu, 007, 12345678901234567890.5", r#"["eu","007",12345678901234567890.5]"#),
        ("one_of", r#""a, b", "c""#, r#"["a, b","c"]"#),
        ("one_of", "true", "[true]"),
        ("min", "0.10", r#"{"min":0.10}"#),
    ] {
        assert_eq!(save(&fill_in(comparison, typed)).status, 303);

        let shown = portal.get("acme", &endpoint).text;
        assert!(shown.contains(&format!(r#""filter":{{"payload.region":{stored}}}"#)), "{shown}");
        assert_eq!(portal.page(&session, &endpoint).texts(".facts b"), [typed]);
    }
    assert_eq!(save(&fill_in("max", "many")).texts(".mistake"), ["Compare region with a number."]);
    assert_eq!(save(&stale).status, 409);
}

#[test]
fn a_form_takes_effect_once_and_only_its_browser_sees_the_secret() {
    let portal = Fixture::new();
    let session = Session::of(&writer("acme"));
    let typed = [("url", "https://a.example/"), ("event_types", "orders.paid")];
    let (path, fields) = portal.page(&session, "/endpoints/new").form("main form", &typed);

    portal.send(session.request(&path, Some(&fields)));
    let added = portal.send(session.request(&path, Some(&fields)));

    assert_eq!(portal.page(&session, "/endpoints").texts(".rows > li").len(), 1);
    assert!(portal.page(&session, &added.location).texts("#secret").is_empty());
    let cookie = format!("{}; {}", session.cookie, added.cookie.split(';').next().unwrap());
    let page = portal.page(&Session { cookie, ..session }, &added.location);
    assert!(page.texts("#secret")[0].starts_with("whsec_"));
}

#[test]
fn a_second_rotation_ends_the_old_secrets_only_if_it_says_so() {
    let portal = Fixture::new();
    let rotate = portal.add("acme") + "/rotate";
    portal.post("acme", &rotate, json!({}));

    for (body, signatures) in [(json!({}), 3), (json!({ "expire_now": true }), 1)] {
        let rotated = portal.post("acme", &rotate, body);
        portal.publish("acme", json!({}));
        portal.deliver();

        let request = portal.receiver.received().pop().unwrap();
        request.verify(rotated.json()["secret"].as_str().unwrap()).unwrap();
        assert_eq!(request.header("webhook-signature").unwrap().split(' ').count(), signatures);
    }
}
