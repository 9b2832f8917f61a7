//! The admin UI of `outboxd run --capture` shows an email, which can run and fetch nothing.

use std::net::TcpListener;

use outboxd_test_support::browser::Browser;
use outboxd_test_support::stage::Stage;
use serde_json::json;

const HTML: &str = r#"<LINK rel=preconnect href=TRACKER><link rel=stylesheet href=TRACKER>
    <meta http-equiv=refresh content="0;url=TRACKER"><style>@import "TRACKER"; h1 { color: red }</style>
    <h1>Grüße, Ada</h1><img id=logo src="cid:logo"><img src=TRACKER onerror="document.body.remove()">
    <script>document.body.remove()</script><iframe src=TRACKER></iframe>"#;
const ONE_PIXEL: &str = "R0lGODlhAQABAIAAAAAAAP///yH5BAEAAAAALAAAAAABAAEAAAIBRAA7";

#[test]
fn an_email_is_shown_as_its_reader_would_see_it() {
    let stage = Stage::sqlite();
    let tracker = TcpListener::bind("127.0.0.1:0").unwrap();
    stage.replace_setting("[relay]", "environment = 'test'\n[relay]");
    stage.outboxd(&["environment", "stamp"]).ok();
    let manifest = "component = 'builtin:smtp'\ngrants.brokers.mail = ['*']\nsettings = { broker = 'mail', from = 'shop@example.com' }";
    std::fs::write(stage.plugins().join("email.toml"), manifest).unwrap();
    let html = " ".repeat(50_000)
        + &HTML.replace("TRACKER", &format!("http://{}", tracker.local_addr().unwrap()));
    let logo = json!({ "filename": "logo.gif", "content": ONE_PIXEL, "content_id": "logo" });
    let email = json!({ "to": "ada@example.com", "subject": "Your order", "html": html, "attachments": [logo] });
    let id = stage.publish("email", &email.to_string());
    let relay = stage.relay_with(&["--capture", "--admin", "127.0.0.1:0"]);
    stage.wait_until(&id, "delivered");
    let mut browser = Browser::start();
    browser.open(stage.outboxd(&["ui", "--admin", &relay.admin()]).ok().trim());

    browser.open(&format!("http://{}/messages/{id}", relay.admin()));

    let page = browser.text();
    assert!(page.contains("Capturing.") && page.contains("confirmed (captured)"), "{page}");
    assert!(!browser.errors().iter().any(|error| error.to_lowercase().contains("frame-")));
    let frame = browser.evaluate("document.querySelector('iframe[sandbox]').src");
    browser.open(frame.as_str().unwrap());
    assert_eq!(browser.text().trim(), "Grüße, Ada");
    let seen = browser.evaluate(
        "[getComputedStyle(document.querySelector('h1')).color, logo.naturalWidth, origin]",
    );
    assert_eq!(seen, json!(["rgb(255, 0, 0)", 1, "null"]));
    tracker.set_nonblocking(true).unwrap();
    assert!(tracker.accept().is_err());
}
