//! The customer portal in a browser: from the link to a verified webhook and a resend.

use outboxd_test_support::browser::Browser;
use outboxd_test_support::nginx::Nginx;
use outboxd_test_support::port::reserve_port;
use outboxd_test_support::portal::{from_now, install, session_path, token, wait_slowly};
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::stage::{PATIENCE, RelayProcess, Stage};
use outboxd_test_support::wait_for;
use serde_json::{Value, json};

use super::message_details::assert_shows;
use super::on_call::assert_accessible;

/// Starts a relay whose portal has the address `url`, and listens on `port`.
fn start(stage: &Stage, url: &str, port: u16, more: &str) -> RelayProcess {
    install(
        stage,
        &format!("url = '{url}'\nlisten = '127.0.0.1:{port}'\ntitle = 'Tea Shop'\n{more}"),
    );
    let relay = stage.relay();
    relay.wait_for_log("delivering from");
    let token = token(url, "acme", json!({}));
    let request = format!(
        "GET /api/catalog HTTP/1.1\r\nconnection: close\r\nauthorization: Bearer {token}\r\n\r\n"
    );
    let has_plugin = || {
        outboxd_test_support::http::send(&format!("127.0.0.1:{port}"), &request).contains("200 OK")
    };
    assert!(wait_slowly(has_plugin), "{}", relay.log());
    relay
}

/// Opens `url`, and waits for the page whose URL contains `part`.
fn follow(browser: &mut Browser, url: &str, part: &str) -> Value {
    browser.arrive_at(part, |browser| {
        browser.call("Page.navigate", json!({ "url": url }));
    })
}

fn open_until(browser: &mut Browser, url: &str, text: &str) {
    let has_text = wait_slowly(|| {
        browser.open(url);
        browser.text().contains(text)
    });
    assert!(has_text, "{url} never said {text:?}:\n{}", browser.text());
}

fn location(browser: &mut Browser) -> String {
    browser.evaluate("location.origin + location.pathname").as_str().unwrap().into()
}

fn enter(browser: &mut Browser, name: &str, value: &str) {
    browser.evaluate(&format!(
        "document.getElementsByName({})[0].value = {}",
        json!(name),
        json!(value)
    ));
}

/// Checks the page, and saves it into the folder `OUTBOXD_SCREENSHOTS` if that is set.
fn check_page(browser: &mut Browser, name: &str, parts: &[&str]) {
    assert_shows(browser, parts);
    if let Ok(folder) = std::env::var("OUTBOXD_SCREENSHOTS") {
        for (scheme, width) in [("dark", 390), ("light", 1100)] {
            browser.resize(width, 900);
            let media =
                json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
            browser.call("Emulation.setEmulatedMedia", media);
            std::fs::write(format!("{folder}/portal-{name}-{scheme}.png"), browser.screenshot())
                .unwrap();
        }
    }
    assert_accessible(browser);
}

fn a_customer_gets_from_the_link_to_a_verified_webhook_and_a_resend(stage: &Stage) {
    let mut browser = Browser::start();
    browser.call("Emulation.setTimezoneOverride", json!({ "timezoneId": "Asia/Tokyo" }));
    let server = Receiver::start();
    let port = reserve_port();
    let url = format!("http://127.0.0.1:{port}");
    let _relay = start(stage, &url, port, "");
    let publish = |payload: Value| {
        stage.publish_lines_of_key("orders.paid", "acme", &[payload.to_string()]).remove(0)
    };

    follow(&mut browser, &format!("{url}/#{}", token(&url, "acme", json!({}))), "/endpoints");
    check_page(&mut browser, "empty", &["No endpoints yet"]);
    assert_eq!(browser.evaluate("location.hash + document.cookie"), "");
    browser.press("main .primary");
    enter(&mut browser, "url", &server.url("/hooks"));
    browser.evaluate(
        "document.querySelectorAll('[value=\"orders.paid\"], .more').forEach((it) => it.click())",
    );
    for (name, value) in [
        ("field.0", "payload.region"),
        ("value.0", "eu, uk"),
        ("field.1", "payload.total"),
        ("comparison.1", "min"),
        ("value.1", "100"),
        ("format", "standard"),
        ("header_name.1", "x-api-key"),
        ("header_value.1", "s3cret-of-acme"),
    ] {
        enter(&mut browser, name, value);
    }
    check_page(&mut browser, "add", &["A buyer has paid an order."]);
    browser.press("main .primary");
    check_page(&mut browser, "secret", &["whsec_"]);
    let secret = browser.evaluate("document.getElementById('secret').textContent");
    browser.press("main .primary");
    let endpoint = location(&mut browser);
    check_page(
        &mut browser,
        "new",
        &["region is eu, uk", "total is at least 100", "No deliveries yet"],
    );

    browser.press("[action$='/test'] button");
    open_until(&mut browser, &endpoint, "Delivered");
    let test = &server.received()[0];
    test.verify(secret.as_str().unwrap()).unwrap();
    assert_eq!(test.header("x-api-key"), Some("s3cret-of-acme"));
    assert_eq!(test.json()["type"], "orders.paid");

    server.script([Answer::status(503).body("<script>alert('down for maintenance')</script>")]);
    publish(json!({ "order": 8, "region": "us", "total": 500 }));
    let id = publish(json!({ "order": 9, "region": "uk", "total": 500 }));
    open_until(&mut browser, &endpoint, "Last failure: 503 Service Unavailable");
    open_until(&mut browser, &endpoint, "Failed\norders.paid");
    check_page(&mut browser, "failing", &["has been failing since"]);
    browser.press(".back");
    check_page(&mut browser, "list", &["Failing"]);
    browser.press(".rows .title");
    browser.press("[href*='failed=true']");
    browser.press(".deliveries .title");
    let delivery = location(&mut browser);
    check_page(&mut browser, "delivery", &[&id, "\"order\": 9", "POST http://", "<script>alert("]);
    browser.press("[action$='/resend'] button");
    open_until(&mut browser, &delivery, "Delivered");
    let resent = &server.received()[2];
    resent.verify(secret.as_str().unwrap()).unwrap();
    assert_eq!(resent.id(), id);

    browser.open(&endpoint);
    browser.press("[action$='/disable'] button");
    let missed = publish(json!({ "order": 10, "region": "eu", "total": 100 }));
    open_until(&mut browser, &endpoint, "Not sent: the endpoint is disabled");
    check_page(&mut browser, "disabled", &["This endpoint is disabled"]);
    browser.press("[action$='/enable'] button");
    check_page(&mut browser, "resend", &["The endpoint is enabled."]);
    browser.press("main .primary");
    assert_shows(&mut browser, &["1 event queued"]);
    assert!(wait_for(PATIENCE, || server.received().iter().any(|it| it.id() == missed)));

    for (tab, text) in [("events", "\"carrier\": \"DHL\""), ("signatures", "standardwebhooks")] {
        browser.press(&format!("nav [href$='/{tab}']"));
        check_page(&mut browser, tab, &[text]);
    }
    assert_eq!(browser.errors(), Vec::<String>::new());
}

#[test]
fn a_customer_helps_themselves_on_sqlite() {
    a_customer_gets_from_the_link_to_a_verified_webhook_and_a_resend(&Stage::sqlite());
}

#[test]
fn a_customer_helps_themselves_on_postgres() {
    a_customer_gets_from_the_link_to_a_verified_webhook_and_a_resend(&Stage::postgres());
}

#[test]
fn two_links_do_not_mix_and_an_expired_one_leads_to_a_new_one() {
    let mut browser = Browser::start();
    let stage = Stage::sqlite();
    let application = Receiver::start();
    let port = reserve_port();
    let url = format!("http://127.0.0.1:{port}");
    let link = |tenant: &str, changes: Value| format!("{url}/#{}", token(&url, tenant, changes));
    for tenant in ["acme", "globex"] {
        stage.outboxd(&["endpoints", "add", tenant, &format!("https://{tenant}.example/")]).ok();
    }
    // The application is another site.
    let return_url = application.url("/webhooks").replace("127.0.0.1", "outbox.example");
    let _relay = start(&stage, &url, port, &format!("return_url = '{return_url}'"));
    let new_token = token(&url, "globex", json!({}));
    let new_link = format!("{url}/#{new_token}");
    application.answer(move |_| Answer::status(302).header("location", &new_link));

    follow(&mut browser, &link("acme", json!({ "scope": "read" })), "/endpoints");
    let acme = location(&mut browser);
    follow(
        &mut browser,
        &link("globex", json!({ "exp": from_now(-1) })),
        &session_path(&new_token),
    );
    assert_shows(&mut browser, &["globex.example", "Add endpoint"]);
    browser.open(&acme);
    assert_shows(&mut browser, &["acme.example", "Read-only access"]);

    // A link that the application has made wrongly must not lead back to it without end.
    browser.open(&link("acme", json!({ "aud": "https://other.example" })));
    assert!(wait_for(PATIENCE, || browser.text().contains("This link doesn't work")));
}

#[test]
fn it_works_by_keyboard_in_the_applications_frame_behind_a_proxy_for_two_relays() {
    let mut browser = Browser::start();
    let stage = Stage::sqlite();
    let application = Receiver::start();
    let [first, second] = [reserve_port(), reserve_port()];
    // Forms go to one relay, and the pages that follow them to the other.
    let locations = format!(
        "location / {{ proxy_pass http://127.0.0.1:{first}; }} location ~ /(new|session)$ {{ proxy_pass http://127.0.0.1:{second}; }}"
    );
    let nginx = Nginx::start(&stage, &locations);
    let url = format!("http://webhooks.shop.localhost:{}", nginx.port);
    let page = application.url("/").replace("127.0.0.1", "app.shop.localhost");
    let _relays =
        [first, second].map(|port| start(&stage, &url, port, &format!("return_url = '{page}'")));
    let html = format!(
        "<iframe width=900 height=900 src='{url}/#{}'></iframe>",
        token(&url, "acme", json!({}))
    );
    application.answer(move |_| {
        Answer::status(200).header("content-type", "text/html").body(html.clone())
    });
    let frame = follow(&mut browser, &page, "/endpoints");
    let in_frame = |browser: &mut Browser, expression: &str| {
        let world = browser.call("Page.createIsolatedWorld", json!({ "frameId": frame }));
        let parameters =
            json!({ "expression": expression, "contextId": world["executionContextId"] });
        browser.call("Runtime.evaluate", parameters)["result"]["value"].clone()
    };
    let tab_to = |browser: &mut Browser, css: &str| {
        let is_there = format!("document.activeElement.matches({})", json!(css));
        let has_arrived = (0..30).any(|_| {
            browser.key("Tab", 9, "");
            in_frame(browser, &is_there) == true
        });
        assert!(has_arrived, "the keyboard never reached {css}");
    };

    tab_to(&mut browser, "main .primary");
    browser.arrive_at("/new", |browser| browser.key("Enter", 13, "\r"));
    tab_to(&mut browser, "[name=url]");
    browser.call("Input.insertText", json!({ "text": "https://acme.example/" }));
    tab_to(&mut browser, "[type=checkbox]");
    browser.key(" ", 32, " ");
    tab_to(&mut browser, "main .primary");
    browser.arrive_at("/secret", |browser| browser.key("Enter", 13, "\r"));

    let text = in_frame(&mut browser, "document.body.innerText");
    assert!(text.as_str().unwrap().contains("whsec_"), "{text}");
    browser.open(&page.replace("app.shop", "blog.shop"));
    assert!(wait_for(PATIENCE, || browser
        .errors()
        .iter()
        .any(|it| it.contains("frame-ancestors"))));
}
