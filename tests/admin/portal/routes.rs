//! Every route, with another tenant's IDs, a read-only token, an expired one and none.

use std::collections::BTreeSet;

use axum::body::Body;
use axum::http::Request;
use outboxd_test_support::portal::{from_now, token};
use outboxd_test_support::sql::dump;
use outboxd_test_support::stage::Stage;
use serde_json::{Value, json};

use super::fixture::{Fixture, Session, URL, api_request, portal_of, writer};
use crate::openapi::{assert_committed, assert_valid};
use crate::router::TestResponse;
use crate::selection::encode;

#[derive(Clone, Copy, PartialEq)]
enum Needs {
    Nothing,
    Read,
    Write,
}
use Needs::*;

const NEW: &str = r#"{"url": "https://a.example/", "event_types": ["orders.paid"]}"#;
const NEW_FORM: &str = "url=https://a.example/&event_types=orders.paid";

/// Each route, what it needs, and a valid body if it is a POST.
const ROUTES: &[(&str, Needs, Option<&str>)] = &[
    ("/", Nothing, None),
    ("/session", Nothing, Some("")),
    ("/healthz", Nothing, None),
    ("/assets/portal.css", Nothing, None),
    ("/assets/portal.js", Nothing, None),
    ("/api/openapi.json", Nothing, None),
    ("/api/catalog", Read, None),
    ("/api/endpoints", Read, None),
    ("/api/endpoints", Write, Some(NEW)),
    ("/api/endpoints/{id}", Read, None),
    ("/api/endpoints/{id}/deliveries", Read, None),
    ("/api/endpoints/{id}/deliveries/{delivery}", Read, None),
    ("/api/endpoints/{id}/deliveries/{delivery}/resend", Write, Some("{}")),
    ("/api/endpoints/{id}/resend", Write, Some(r#"{"since_ms": 0, "include_delivered": true}"#)),
    ("/api/endpoints/{id}/test", Write, Some(r#"{"event_type": "orders.paid"}"#)),
    ("/api/endpoints/{id}/update", Write, Some(NEW)),
    ("/api/endpoints/{id}/rotate", Write, Some("{}")),
    ("/api/endpoints/{id}/disable", Write, Some("{}")),
    ("/api/endpoints/{id}/enable", Write, Some("{}")),
    ("/api/endpoints/{id}/delete", Write, Some("{}")),
    ("/s/{session}/events", Read, None),
    ("/s/{session}/signatures", Read, None),
    ("/s/{session}/endpoints", Read, None),
    ("/s/{session}/endpoints/new", Write, None),
    ("/s/{session}/endpoints/new", Write, Some(NEW_FORM)),
    ("/s/{session}/endpoints/{id}", Read, None),
    ("/s/{session}/endpoints/{id}/deliveries/{delivery}", Read, None),
    ("/s/{session}/endpoints/{id}/deliveries/{delivery}/resend", Write, Some("")),
    ("/s/{session}/endpoints/{id}/resend", Write, None),
    ("/s/{session}/endpoints/{id}/resend", Write, Some("since=2020-01-01T00:00&delivered=true")),
    ("/s/{session}/endpoints/{id}/test", Write, Some("event_type=orders.paid")),
    ("/s/{session}/endpoints/{id}/edit", Write, None),
    ("/s/{session}/endpoints/{id}/edit", Write, Some(NEW_FORM)),
    ("/s/{session}/endpoints/{id}/secret", Write, None),
    ("/s/{session}/endpoints/{id}/rotate", Write, None),
    ("/s/{session}/endpoints/{id}/rotate", Write, Some("")),
    ("/s/{session}/endpoints/{id}/disable", Write, Some("")),
    ("/s/{session}/endpoints/{id}/enable", Write, Some("")),
    ("/s/{session}/endpoints/{id}/delete", Write, None),
    ("/s/{session}/endpoints/{id}/delete", Write, Some("")),
];

/// The IDs of an endpoint and of its delivery.
#[derive(Clone, Copy)]
struct Ids<'a>(&'a str, &'a str);

fn request(route: &str, body: Option<&str>, token: &str, Ids(id, delivery): Ids) -> Request<Body> {
    let path = route.replace("{id}", id).replace("{delivery}", delivery);
    match path.strip_prefix("/s/{session}") {
        Some(page) => Session::of(token).request(page, body),
        None => {
            api_request(token, &path, body.map(|it| serde_json::from_str(it).unwrap_or_default()))
        }
    }
}

/// Adds an endpoint that has a delivery, and returns their IDs.
fn with_delivery(portal: &Fixture, tenant: &str) -> [String; 2] {
    let endpoint = portal.add(tenant);
    portal.publish(tenant, json!({ "order": 7 }));
    portal.deliver();
    let path = portal.newest(tenant, &endpoint);
    [2, 4].map(|index| path.split('/').nth(index).unwrap().into())
}

fn no_route_serves_the_wrong_caller(stage: Stage) {
    let portal = Fixture::on(stage);
    let [id, delivery] = &with_delivery(&portal, "acme");
    let [other_id, other_delivery] = &with_delivery(&portal, "globex");
    let own = Ids(id, delivery);
    let unknown = Ids("ep_0", "01900000-0000-7000-8000-000000000000");
    let acme = writer("acme");
    let reader = token(URL, "acme", json!({ "scope": null }));
    let expired = token(URL, "acme", json!({ "exp": from_now(-1) }));
    let before = dump(&portal.stage.database);

    for &(route, needs, body) in ROUTES.iter().filter(|(_, needs, _)| *needs != Nothing) {
        let call = |token: &str, ids| portal.send(request(route, body, token, ids));
        let mut anonymous = request(route, body, &acme, own);
        anonymous.headers_mut().remove("cookie");
        anonymous.headers_mut().remove("authorization");
        assert_eq!(portal.send(anonymous).status, 401, "{route}");
        assert_eq!(call(&expired, own).status, 401, "{route}");
        assert_eq!(call(&reader, own).status, if needs == Write { 403 } else { 200 }, "{route}");

        let assert_same_404 = |foreign: TestResponse, unknown: TestResponse| {
            assert_eq!(foreign.status, 404, "{route} serves another tenant");
            assert_eq!(foreign.text, unknown.text, "{route}");
        };
        if route.contains("{id}") {
            assert_same_404(call(&acme, Ids(other_id, other_delivery)), call(&acme, unknown));
            // Some collations ignore the case, or spaces at the end.
            for similar in ["ACME", "acme "] {
                assert_eq!(call(&writer(similar), own).status, 404, "{route}");
            }
        }
        if route.contains("{delivery}") {
            assert_same_404(call(&acme, Ids(id, other_delivery)), call(&acme, Ids(id, unknown.1)));
        }

        let in_query = portal.send(request(&format!("{route}?tenant=acme"), body, &acme, own));
        assert_eq!(in_query.status, 400, "{route}");
        if let Some(body) = body {
            let with_tenant = match serde_json::from_str::<Value>(body) {
                Ok(mut json) => {
                    json["tenant"] = "acme".into();
                    json.to_string()
                }
                Err(_) => format!("{body}&tenant=acme"),
            };
            assert_eq!(
                portal.send(request(route, Some(&with_tenant), &acme, own)).status,
                400,
                "{route}"
            );
        }
        for (name, value) in
            [("origin", "https://app.example.com"), ("sec-fetch-site", "same-site")]
        {
            if body.is_some() && route.starts_with("/s/") {
                let mut foreign = request(route, body, &acme, own);
                foreign.headers_mut().insert(name, value.parse().unwrap());
                assert_eq!(portal.send(foreign).status, 403, "{route}");
            }
        }
    }

    assert_eq!(dump(&portal.stage.database), before, "a refused request has changed something");
    for tenant in ["globex", "ACME", "acme "] {
        assert!(!portal.get(tenant, "/endpoints").text.contains(id), "{tenant} sees it");
    }
    call_each_as(&portal, "acme", "/api/", own);
    let [id, delivery] = &with_delivery(&portal, "initech");
    let changes = portal.stage.outboxd(&["changes", "--json"]).ok();
    assert!(changes.contains("ann@acme.example") && changes.contains("\"portal\""), "{changes}");
    call_each_as(&portal, "initech", "/s/", Ids(id, delivery));
}

/// Shows that the refused requests were valid otherwise. Returns the exchanges.
fn call_each_as(portal: &Fixture, tenant: &str, prefix: &str, ids: Ids) -> Vec<Value> {
    let token = token(URL, tenant, json!({ "user": "ann@acme.example" }));
    let mut exchanges = Vec::new();
    for &(route, _, body) in ROUTES.iter().filter(|(route, ..)| route.starts_with(prefix)) {
        let is_form = prefix == "/s/" && body.is_some();
        let form = is_form.then(|| {
            let version =
                portal.get(tenant, &format!("/endpoints/{}", ids.0)).json()["updated_at_ms"]
                    .to_string();
            format!("{}&{}", body.unwrap(), encode([("shown_version", &*version)]))
        });
        let request = request(route, form.as_deref().or(body), &token, ids);
        let method = request.method().as_str().to_lowercase();
        let url = request.uri().to_string();

        let response = portal.send(request);

        assert_eq!(response.status, if is_form { 303 } else { 200 }, "{route}: {}", response.text);
        assert!(!response.location.contains("stale"), "{route}");
        let words = response.text.to_lowercase();
        for ours in ["relay", "plugin", "dead letter", "outbox", "tenant", "topic"] {
            assert!(!words.contains(ours), "{route} says {ours:?}: {words}");
        }
        let sent = body.and_then(|it| serde_json::from_str::<Value>(it).ok());
        exchanges.push(json!({ "method": method, "url": url, "request": sent, "status": 200, "type": "application/json", "body": response.text }));
    }
    assert_eq!(portal.get(tenant, &format!("/endpoints/{}", ids.0)).status, 404, "it is deleted");
    exchanges
}

#[test]
fn no_route_serves_the_wrong_caller_on_sqlite() {
    no_route_serves_the_wrong_caller(Stage::sqlite());
}

#[test]
#[ignore = "needs PostgreSQL"]
fn no_route_serves_the_wrong_caller_on_postgres() {
    no_route_serves_the_wrong_caller(Stage::postgres());
}

#[test]
#[ignore = "needs MariaDB"]
fn no_route_serves_the_wrong_caller_on_mysql() {
    no_route_serves_the_wrong_caller(Stage::mysql());
}

#[test]
fn the_table_has_every_route_and_method() {
    let portal = Fixture::new();
    // A router lists its paths only in its debug output.
    let router = format!("{:?}", portal_of(&portal.stage, portal.store.clone()));
    let strings = router.split('"').filter(|text| text.starts_with('/'));
    let paths = BTreeSet::from_iter(strings.filter(|path| !path.contains("__private__axum")));

    assert_eq!(paths, ROUTES.iter().map(|(path, ..)| *path).collect());
    for path in paths {
        for method in ["GET", "POST", "PUT", "PATCH", "DELETE"] {
            let mut request = request(path, None, &writer("acme"), Ids("a", "b"));
            *request.method_mut() = method.parse().unwrap();
            let is_listed = ROUTES.iter().any(|(route, _, body)| {
                *route == path && method == if body.is_some() { "POST" } else { "GET" }
            });
            assert_eq!(portal.send(request).status != 405, is_listed, "{method} {path}");
        }
    }
}

#[test]
fn the_committed_document_is_current() {
    let served = Fixture::new().get("acme", "/openapi.json").json();

    assert_committed("docs/reference/portal-openapi.json", &served);
}

#[test]
#[ignore = "needs another language; tests/all clients runs it"]
fn real_responses_of_every_route_validate() {
    let portal = Fixture::new();
    let [id, delivery] = &with_delivery(&portal, "acme");

    let exchanges = call_each_as(&portal, "acme", "/api/", Ids(id, delivery));

    assert_valid(portal.get("acme", "/openapi.json").json(), exchanges);
}
