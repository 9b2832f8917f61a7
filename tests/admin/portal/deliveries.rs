//! What a customer sees of deliveries, and which ones they can resend.

use outboxd_test_support::portal::MANIFEST;
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::sql::execute;
use serde_json::{Value, json};

use super::fixture::{Fixture, Session, writer};

fn statuses(portal: &Fixture, endpoint: &str) -> Vec<Value> {
    portal.deliveries("acme", endpoint).iter().rev().map(|it| it["status"].clone()).collect()
}

/// Delivers one order after another, so that their deliveries have the same order.
fn deliver_orders(portal: &Fixture, orders: &[u32]) {
    for order in orders {
        portal.publish("acme", json!({ "order": order }));
        portal.deliver();
    }
}

#[test]
fn only_an_endpoints_own_webhooks_can_be_seen_or_resent() {
    let portal = Fixture::new();
    let first = portal.add("acme");
    let event = portal.publish("acme", json!({}));
    portal.deliver();
    let second = portal.add("acme");
    let of_first = portal.deliveries("acme", &first)[0]["id"].as_str().unwrap().to_owned();
    let of_subscriber = portal.stage.show(&event)["copies"][0]["id"].as_str().unwrap().to_owned();

    for (endpoint, id) in [(&first, &event), (&first, &of_subscriber), (&second, &of_first)] {
        let path = format!("{endpoint}/deliveries/{id}");
        assert_eq!(portal.get("acme", &path).status, 404, "another message is served");
        assert_eq!(portal.post("acme", &format!("{path}/resend"), json!({})).status, 404);
    }
    // It gets no event from before it existed.
    let all = json!({ "since_ms": 0, "include_delivered": true });
    assert_eq!(portal.post("acme", &format!("{second}/resend"), all).json()["resent"], 0);
    assert_eq!(portal.get("acme", &format!("{first}/deliveries?text=a")).status, 400);
}

#[test]
fn a_resend_since_a_time_takes_the_failed_ones_and_no_withdrawn_one() {
    let portal = Fixture::new();
    let endpoint = portal.add("acme");
    portal
        .receiver
        .answer(|request| Answer::status(if request.json()["order"] == 2 { 200 } else { 500 }));
    deliver_orders(&portal, &[1, 2, 3, 4, 5]);
    let listed = portal.deliveries("acme", &endpoint);
    let [discarded, expired, _, second, _] = &listed[..] else { panic!("{listed:?}") };
    let id = |delivery: &Value| delivery["id"].as_str().unwrap().to_owned();
    let withdraw = format!(
        "update outbox set reason = 'discarded' where id = '{}'; update outbox set expires_at = 1 where id = '{}'",
        id(discarded),
        id(expired)
    );
    execute(&portal.stage.database, &withdraw);
    let resend = |body: Value| {
        portal.post("acme", &format!("{endpoint}/resend"), body).json()["resent"].clone()
    };

    assert_eq!(resend(json!({ "since_ms": second["created_at_ms"] })), 1);
    assert_eq!(
        statuses(&portal, &endpoint),
        ["failed", "delivered", "pending", "failed", "skipped"]
    );
    assert_eq!(resend(json!({ "since_ms": 0, "include_delivered": true })), 2);
    for withdrawn in [discarded, expired] {
        let path = format!("{endpoint}/deliveries/{}/resend", id(withdrawn));
        assert_eq!(portal.post("acme", &path, json!({})).json()["resent"], 0);
    }
}

#[test]
fn the_list_has_pages_and_finds_the_failed_ones() {
    let portal = Fixture::new();
    let endpoint = portal.add("acme");
    portal.receiver.script([500, 200, 500].map(Answer::status));
    deliver_orders(&portal, &[1, 2, 3]);
    let walk = |query: &str| {
        let mut found = Vec::new();
        let mut after = String::new();
        loop {
            let page =
                portal.get("acme", &format!("{endpoint}/deliveries?limit=1{query}{after}")).json();
            found.extend(
                page["deliveries"].as_array().unwrap().iter().map(|it| it["http_status"].clone()),
            );
            let Some(next) = page["next"].as_str() else { return found };
            after = format!("&after={next}");
        }
    };

    assert_eq!(walk(""), [500, 200, 500]);
    assert_eq!(walk("&failed=true"), [500, 500]);
}

#[test]
fn a_disabled_endpoint_says_why_and_gets_what_it_missed_once_it_is_enabled() {
    let portal = Fixture::new();
    let endpoint = portal.add("acme");
    portal.receiver.script([Answer::status(410)]);
    deliver_orders(&portal, &[1, 2]);
    let resend = || portal.post("acme", &format!("{endpoint}/resend"), json!({ "since_ms": 0 }));

    let page = portal.page(&Session::of(&writer("acme")), &endpoint);

    assert!(
        page.texts(".alert")[0].contains("because it responded with 410 Gone"),
        "{}",
        page.text
    );
    assert_eq!(page.texts(".alert a"), ["410 Gone"]);
    assert!(page.texts(".deliveries li")[0].contains("Not sent: the endpoint is disabled"));
    assert_eq!(resend().status, 409);
    portal.post("acme", &format!("{endpoint}/enable"), json!({}));
    assert_eq!(resend().json()["resent"], 2);
}

#[test]
fn a_handlers_payload_error_log_and_other_requests_stay_hidden() {
    let portal = Fixture::new();
    let internal = Receiver::start();
    internal.answer(|_| Answer::status(200).body("response-canary"));
    portal.receiver.answer(|_| Answer::status(422).body("unknown order"));
    let handler = format!(
        "import {{ jsonOf, post, retry, setting }} from 'outboxd';
        export function handle(message) {{
          console.log('log-canary');
          post('{url}', {{ before: 'canary' }});
          post(setting('url'), {{ order: jsonOf(message).order }});
          post('{url}', {{ after: 'canary' }});
          throw retry('error-canary');
        }}",
        url = internal.url("/canary")
    );
    portal.write("hooks.js", &handler);
    let own = "record = 'full'\ngrants.hosts = ['http://127.0.0.1:*']";
    portal.write("hooks.toml", &MANIFEST.replace("component = 'builtin:webhook'", own));
    let endpoint = portal.add("acme");
    portal.publish("acme", json!({ "order": 7, "margin": "payload-canary" }));
    portal.deliver();
    let delivery = portal.newest("acme", &endpoint);
    let id = endpoint.trim_start_matches("/endpoints/");
    portal.stage.outboxd(&["endpoints", "disable", id, "--reason", "reason-canary"]).ok();

    let request = &portal.get("acme", &delivery).json()["requests"][0];

    assert_eq!(internal.count(), 2);
    assert_eq!(
        [&request["request_body"], &request["response"]],
        [r#"{"order":7}"#, "unknown order"]
    );
    let session = Session::of(&writer("acme"));
    for path in ["/endpoints", &endpoint, &delivery] {
        let shown = portal.get("acme", path).text + &portal.page(&session, path).text;
        assert!(!shown.contains("canary"), "{shown}");
    }
    assert!(!portal.get("acme", &format!("{endpoint}/deliveries")).text.contains("canary"));
}

#[test]
fn a_webhook_that_a_handler_drops_is_shown_as_skipped() {
    let portal = Fixture::new();
    portal.write("hooks.js", "export function handle() {}");
    portal.write("hooks.toml", &MANIFEST.replace("component = 'builtin:webhook'", ""));
    let endpoint = portal.add("acme");
    portal.publish("acme", json!({ "order": 7 }));
    portal.deliver();

    let delivery = portal.get("acme", &portal.newest("acme", &endpoint)).json();

    assert_eq!(delivery["status"], "skipped");
    assert_eq!(delivery["explanation"], "We didn't send this event to this endpoint.");
}

#[test]
fn customers_text_and_their_servers_responses_stay_text() {
    let portal = Fixture::new();
    let hostile = r#""'><canary x=y></pre></textarea><script>alert(1)</script>"#;
    portal.receiver.answer(move |_| Answer::status(500).body(hostile));
    let url = portal.receiver.url("/?a='><canary>");
    let settings = json!({ "url": portal.receiver.url("/"), "event_types": ["orders.paid"], "filter": { "payload.region": hostile } });
    let endpoint = format!(
        "/endpoints/{}",
        portal.post("acme", "/endpoints", settings).json()["id"].as_str().unwrap()
    );
    portal.publish("acme", json!({ "region": hostile }));
    portal.deliver();
    let session = Session::of(&writer("acme"));
    let delivery = portal.newest("acme", &endpoint);
    let names =
        ["url", "event_types", "field.0", "value.0", "format", "header_name.0", "header_value.0"];
    let fields = crate::selection::encode(names.map(|name| (name, hostile)));
    let hostile_query = crate::selection::encode([("done", hostile), ("after", hostile)]);

    let mut pages = vec![
        portal.page(&session, &endpoint),
        portal.page(&session, &delivery),
        portal.page(&session, &format!("{endpoint}/edit")),
        portal.page(&session, &format!("{endpoint}?{hostile_query}")),
        portal.send(session.request("/endpoints/new", Some(&fields))),
        portal.send(session.request(
            &format!("{endpoint}/test"),
            Some(&fields.replace("event_types", "event_type")),
        )),
    ];
    portal.post(
        "acme",
        &format!("{endpoint}/update"),
        json!({ "url": url.replace(['<', '>'], "") + "canary" }),
    );
    pages.push(portal.page(&session, "/endpoints"));

    assert_eq!(pages[1].texts("[aria-label='Response body']"), [hostile]);
    for page in pages {
        assert!(page.text.contains("canary"), "{}", page.text);
        assert!(page.texts("canary, body script, [x]").is_empty(), "{}", page.text);
    }
}

#[test]
fn a_long_list_is_searched_and_resent_in_parts() {
    let portal = Fixture::new();
    let endpoint = portal.add("acme");
    let id = endpoint.trim_start_matches("/endpoints/");
    // The oldest 10,002 have failed, and the newest 5,000 were delivered.
    let fill = format!(
        "with recursive numbers (n) as (select 1 union all select n + 1 from numbers where n < 15002)
         insert into outbox (id, topic, key, payload, headers, state, attempts, created_at)
         select printf('01900000-0000-7000-8000-%012d', n), 'hooks/@endpoints', '{id}', '{{}}',
             json_object('outboxd-tenant', 'acme', 'outboxd-topic', 'orders.paid', 'outboxd-original', printf('01800000-0000-7000-8000-%012d', n)),
             iif(n <= 10002, 'dead', 'delivered'), 1, n
         from numbers"
    );
    execute(&portal.stage.database, &fill);
    let session = Session::of(&writer("acme"));
    let resend = |since_ms: &Value| {
        portal.post("acme", &format!("{endpoint}/resend"), json!({ "since_ms": since_ms })).json()
    };

    let newest = portal.page(&session, &format!("{endpoint}?failed=true"));
    let older = portal.page(&session, &newest.link("[rel=next]"));
    let first = resend(&json!(0));

    assert!(newest.texts(".empty")[0].starts_with("No failed deliveries back to"));
    assert_eq!(older.texts(".deliveries .tag.bad").len(), 25);
    assert_eq!(first, json!({ "resent": 10_000, "continue_since_ms": 10_001 }));
    assert_eq!(
        resend(&first["continue_since_ms"]),
        json!({ "resent": 2, "continue_since_ms": null })
    );
}
