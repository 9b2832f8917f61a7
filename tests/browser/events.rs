//! In a browser: from a customer's key to their failed webhook, and on to its repair.

use outboxd_test_support::browser::Browser;
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::stage::Stage;

use super::message_details::assert_shows;
use super::on_call::assert_accessible;
use super::{open_until, relay};

const HOOKS: &str =
    "component = 'builtin:webhook'\nsubscribe = ['orders.*']\nendpoints.tenant = '{key}'\nrecord = 'full'
grants.hosts = ['http://127.0.0.1:*']\nretry.max_attempts = 1";

/// Checks the page, and saves it into the folder `OUTBOXD_SCREENSHOTS` if that is set.
fn check_page(browser: &mut Browser, name: &str, parts: &[&str]) {
    if let Ok(folder) = std::env::var("OUTBOXD_SCREENSHOTS") {
        browser.resize(1200, 1300);
        std::fs::write(format!("{folder}/{name}.png"), browser.screenshot()).unwrap();
    }
    assert_shows(browser, parts);
    assert_accessible(browser);
}

#[test]
fn two_clicks_lead_from_a_key_to_the_failed_request_which_can_be_repaired() {
    let mut browser = Browser::start();
    let stage = Stage::sqlite();
    let target = Receiver::start();
    target.answer(|request| match request.path == "/erp" && request.json()["currency"] == "EURO" {
        true => Answer::status(422).body(r#"{"error":"currency must have three letters"}"#),
        false => Answer::status(204),
    });
    std::fs::write(stage.plugins().join("hooks.toml"), HOOKS).unwrap();
    for path in ["/chat", "/erp", "/crm"] {
        stage.outboxd(&["endpoints", "add", "acme", &target.url(path)]).ok();
    }
    for key in ["acme", "globex"] {
        stage.publish_lines_of_key(
            "orders.paid",
            key,
            &[r#"{"order":7,"currency":"EURO"}"#.into()],
        );
    }
    stage.outboxd(&["run", "--once"]).ok();
    let (_relay, port) = relay(&stage);
    let list = format!("http://127.0.0.1:{port}/messages");
    browser.open(&list);
    check_page(&mut browser, "events", &["2 of 3 delivered, 1 dead", "no recipients"]);

    browser.evaluate("document.querySelector('.filter [name=text]').value = 'acme'");
    browser.press(".filter .primary");
    assert_eq!(browser.evaluate("document.querySelectorAll('form .rows > li').length"), 1);
    browser.press("form .rows .title");

    check_page(
        &mut browser,
        "event",
        &[
            &format!("POST {} 422", target.url("/erp")),
            "webhook-id: ",
            "body\n{\n  \"order\": 7",
            "\"error\": \"currency must have three letters\"",
        ],
    );

    browser.press("[aria-label=Recipients] .title");
    check_page(&mut browser, "dead-letter", &["Discard"]);
    browser.press("[href*='/confirm/repair']");
    browser.evaluate("document.querySelector('textarea').value = '</textarea>{'");
    browser.press(".question button");
    check_page(&mut browser, "repair", &["not JSON", "deduplicates may ignore"]);
    assert_eq!(browser.evaluate("document.querySelector('textarea').value"), "</textarea>{");
    browser.evaluate(r#"document.querySelector('textarea').value = '{"currency":\n"EUR"}'"#);
    browser.press(".question button");

    open_until(&mut browser, &list, "3 of 3 delivered");
    assert_eq!(target.received().last().unwrap().body, "{\"currency\":\n\"EUR\"}");
}
