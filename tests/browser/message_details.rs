//! In a browser: a message's page with its related messages, and a dry run with another message's
//! response.

use outboxd_test_support::browser::Browser;
use outboxd_test_support::receiver::Receiver;

use super::on_call::assert_accessible;
use super::{open_until, relay};
use outboxd_test_support::incidents::set_up_plugin_chain;
use outboxd_test_support::incidents::set_up_two_charges;
use outboxd_test_support::stage::Stage;

pub fn assert_shows(browser: &mut Browser, parts: &[&str]) {
    let text = browser.text();
    for part in parts {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
fn links_lead_from_a_redriven_message_to_a_dead_copy_which_a_filter_discards() {
    let mut browser = Browser::start();
    let stage = Stage::sqlite();
    let target = Receiver::start();
    let id = set_up_plugin_chain(&stage, &target);
    let delayed = stage.outboxd(&["publish", "verbs", "--payload", "{}", "--delay", "30d"]).ok();
    let (_relay, port) = relay(&stage);
    let site = format!("http://127.0.0.1:{port}");
    stage.wait_until(&id, "dead");

    browser.open(&format!("{site}/messages/{id}"));
    assert_shows(
        &mut browser,
        &["Checkpoint step 1\ncharged", "plugin\nverbs", "\n  \"total\": 25000000000000000001\n"],
    );
    browser.press("[formaction$='/do/messages/redrive']");
    open_until(&mut browser, &format!("{site}/messages?state=dead"), "next to crm");
    browser.open(&format!("{site}/messages/{id}"));
    assert_shows(&mut browser, &["Delivered after 1 redrive.", "\nRedriven\nAttempt 1 dead"]);
    assert_accessible(&mut browser);
    let api = format!("fetch('/api/messages/{id}').then((response) => response.json())");
    let story = browser.evaluate(&api);
    assert!(story["plugin"] == "verbs" && story["follow_ups"][0]["topic"] == "next", "{story}");
    browser.press("[aria-label=Follow-ups] a");
    assert_shows(&mut browser, &["1 of 2 delivered, 1 dead", "Caused by\nverbs", "lake delivered"]);
    browser.press("[aria-label=Recipients] li:has(.bad) a");
    assert_shows(&mut browser, &["Event\nnext", "plugin\ncrm"]);

    browser.open(&format!("{site}/messages?state=dead&topic=crm/next"));
    browser.press("[href*='/confirm/discard']");
    assert_shows(&mut browser, &["Discard 1 dead letter"]);
    browser.press(".question button");
    assert_shows(&mut browser, &["Discarded: 1."]);
    let discarded = stage.outboxd(&["ls", "--reason", "discarded"]).ok();
    assert!(discarded.contains("crm") && !discarded.contains("verbs"), "{discarded}");

    browser.open(&format!("{site}/messages/{}", delayed.trim()));
    assert_shows(&mut browser, &["Scheduled, due in 29days"]);
    open_until(&mut browser, &format!("{site}/plugins/verbs"), "1 scheduled for later");
    assert_eq!(browser.errors(), Vec::<String>::new());
}

#[test]
fn a_dry_run_offers_a_delivered_response_and_accepts_a_custom_one() {
    let mut browser = Browser::start();
    let stage = Stage::sqlite();
    let target = Receiver::start();
    set_up_two_charges(&stage, &target, r#"{"id": "ch_1"}"#);
    let (_relay, port) = relay(&stage);
    let page = format!("http://127.0.0.1:{port}/try");

    browser.open(&page);
    browser.evaluate("document.querySelector('[name=accepts]').value = 'all'");
    browser.press("#dry-run button");
    assert_shows(&mut browser, &["0 of 1 message would be delivered", r#"got 201 {"id": "ch_1"}"#]);
    assert_accessible(&mut browser);
    browser.press("[name=offered]");
    assert_shows(&mut browser, &["1 of 1 message would be delivered", "201 Created (assumed)"]);

    browser.open(&page);
    browser
        .evaluate(r#"document.querySelector('[name=response_body]').value = '{\n"id": "ch_2"}'"#);
    browser.press("#dry-run button");
    assert_shows(&mut browser, &["1 of 1 message would be delivered", "200 OK (assumed)"]);
    assert_accessible(&mut browser);
    assert_eq!(target.count(), 2);
}
