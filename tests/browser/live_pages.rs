//! An open page follows the outbox, and keeps what the operator has ticked, typed and focused.

use outboxd_test_support::browser::Browser;
use outboxd_test_support::receiver::Answer;
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::wait_for;
use serde_json::{Value, json};

use super::every_form::{World, has};
use super::on_call::assert_accessible;
use super::{open_until, relay};

fn wait_for_element(browser: &mut Browser, css: &str) {
    assert!(wait_for(PATIENCE, || has(browser, css)), "no {css}: {}", browser.text());
}

fn wait_for_text(browser: &mut Browser, text: &str) {
    assert!(wait_for(PATIENCE, || browser.text().contains(text)), "no {text}: {}", browser.text());
}

fn tick(browser: &mut Browser, id: &str) {
    browser.evaluate(&format!(
        "{{ const box = document.querySelector(\"[value='{id}']\"); box.click(); box.focus(); }}"
    ));
}

fn ticks(browser: &mut Browser) -> Value {
    browser.evaluate("[...document.querySelectorAll('.rows :checked')].map((box) => box.value)")
}

#[test]
fn a_list_follows_its_messages_and_a_tick_stays_with_its_own() {
    let mut browser = Browser::start();
    let stage = Stage::sqlite();
    let ids = stage.publish_lines("unrouted", &["1", "2", "3"].map(String::from));
    let (_relay, port) = relay(&stage);
    browser.open(&format!("http://127.0.0.1:{port}/messages?state=pending"));
    browser.evaluate("document.querySelector('.filter [name=text]').value = 'typed'");
    tick(&mut browser, &ids[0]);
    tick(&mut browser, &ids[1]);
    browser.key("Enter", 13, "\r");

    stage.outboxd(&["messages", "discard", &ids[0], &ids[2]]).ok();
    let new = stage.publish("unrouted", "4");

    wait_for_element(&mut browser, &format!("[value='{new}']"));
    assert_eq!(browser.evaluate("location.search"), "?state=pending", "Enter sent the form");
    assert_eq!(ticks(&mut browser), json!([ids[1], ids[0]]));
    assert!(has(&mut browser, &format!(".gone [value='{}']", ids[0])));
    assert!(!has(&mut browser, &format!("[value='{}']", ids[2])));
    assert_eq!(browser.evaluate("document.activeElement.value"), ids[1]);
    assert_eq!(browser.evaluate("document.querySelector('.filter [name=text]').value"), "typed");

    browser.press("[formaction$='/confirm/discard']");
    assert_accessible(&mut browser);
    stage.publish("unrouted", "5");
    browser.back();
    let after_back = ticks(&mut browser);
    assert!(after_back == json!([]) || after_back == json!([ids[1], ids[0]]), "{after_back}");
    assert_eq!(browser.errors(), Vec::<String>::new());
}

#[test]
fn the_buttons_and_tags_of_a_message_an_endpoint_and_a_plugin_follow_their_state() {
    let mut browser = Browser::start();
    let world = World::new(Stage::sqlite());
    let manifest = world.stage.plugins().join("late.toml");
    std::fs::write(&manifest, "component = 'builtin:none'").unwrap();
    let (_relay, port) = relay(&world.stage);
    let site = format!("http://127.0.0.1:{port}");

    let id = world.run(&["publish", "verbs", "--delay", "1h", "--payload", r#"{"do": "cancel"}"#]);
    browser.open(&format!("{site}/messages/{id}"));
    browser.evaluate("document.querySelector('[formaction$=retry-now]').focus()");
    world.run(&["messages", "retry-now", &id]);
    wait_for_element(&mut browser, "[formaction$='/do/messages/redrive']");
    assert_eq!(browser.evaluate("document.activeElement.tagName"), "BODY", "Redrive got the focus");

    let endpoint = world.endpoint("acme");
    browser.open(&format!("{site}/endpoints/{endpoint}"));
    world.target.answer(|_| Answer::status(503).header("retry-after", "3600"));
    world.publish_order("acme");
    wait_for_text(&mut browser, "because its target sent Retry-After");
    world.run(&["endpoints", "disable", &endpoint]);
    wait_for_element(&mut browser, "[formaction$='/do/endpoints/enable']");
    for form in ["update", "rotate", "delete"] {
        browser.open(&format!("{site}/confirm/endpoints/{form}?id={endpoint}"));
        assert_accessible(&mut browser);
    }

    open_until(&mut browser, &format!("{site}/plugins/late"), "No version delivers");
    assert!(has(&mut browser, "h1 .tag.bad"));
    let fixed = format!(
        "component = 'builtin:webhook'\ntopics = ['late']\ngrants.hosts = ['http://127.0.0.1:*']\nsettings.url = '{}'",
        world.target.url("/late")
    );
    std::fs::write(&manifest, fixed).unwrap();
    wait_for_element(&mut browser, "[action$='/do/plugins/pause']");
    assert!(!has(&mut browser, "h1 .tag.bad"));
    assert!(!browser.text().contains("No version delivers"));
    assert_eq!(browser.errors(), Vec::<String>::new());
}
