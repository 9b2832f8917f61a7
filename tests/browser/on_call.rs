//! An on-call engineer's path through the admin UI. Every page is checked for phones, dark mode and
//! screen readers.

use outboxd_test_support::browser::Browser;
use outboxd_test_support::receiver::Receiver;
use serde_json::json;

use super::{open_until, relay};
use outboxd_test_support::incidents::{set_up_moved_target, write_fixed_plugin};
use outboxd_test_support::stage::Stage;

pub fn assert_accessible(browser: &mut Browser) {
    let page = browser.evaluate("location.href");
    for (scheme, width) in [("dark", 360), ("light", 1100)] {
        browser.resize(width, 800);
        browser.call(
            "Emulation.setEmulatedMedia",
            json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] }),
        );
        assert_eq!(
            browser.evaluate("document.documentElement.scrollWidth"),
            width,
            "{page} scrolls sideways"
        );
        assert_eq!(
            browser.evaluate(include_str!("faint.js")),
            json!([]),
            "{page} is hard to read in {scheme}"
        );
    }
    assert_eq!(browser.evaluate("document.querySelectorAll('main h1').length"), 1, "{page}");
    let tree = browser.call("Accessibility.getFullAXTree", json!({}));
    let named =
        ["link", "button", "checkbox", "textbox", "searchbox", "combobox", "image", "heading"];
    let nodes = tree["nodes"].as_array().expect("nodes").iter();
    let controls: Vec<_> =
        nodes.filter(|node| named.iter().any(|role| node["role"]["value"] == *role)).collect();
    assert!(controls.len() > 5, "{page}");
    for control in controls {
        assert_ne!(
            control["name"]["value"].as_str().unwrap_or_default().trim(),
            "",
            "{page}: {control}"
        );
    }
}

#[test]
fn a_few_clicks_lead_from_the_overview_through_a_dry_run_to_a_delivered_message() {
    let mut browser = Browser::start();
    let stage = Stage::sqlite();
    let target = Receiver::start();
    let ids = set_up_moved_target(&stage, &target);
    let candidate = write_fixed_plugin(&stage, &target);
    let (relay, port) = relay(&stage);
    let site = format!("http://127.0.0.1:{port}");
    let click = |browser: &mut Browser, css: &str, then: &str| {
        assert_accessible(browser);
        browser.press(css);
        assert!(browser.text().contains(then), "{css}: {}", browser.text());
    };
    open_until(&mut browser, &site, "orders has 3 dead letters.");
    assert_accessible(&mut browser);

    click(&mut browser, ".verdict.degraded a", "410 from 127.0.0.1");
    click(&mut browser, ".group [href*='/try']", "410 from 127.0.0.1");
    click(&mut browser, "main button", "3 of 3 messages would be delivered");
    assert!(browser.text().contains("This version is not deployed yet.") && target.count() == 3);
    let digest = "fetch('/api/plugins').then((answer) => answer.json()).then((plugins) => plugins[0].digest)";
    let before = browser.evaluate(digest);
    std::fs::rename(candidate, stage.plugins().join("hook.toml")).expect("the candidate goes live");
    assert!(outboxd_test_support::wait_for(outboxd_test_support::stage::PATIENCE, || browser
        .evaluate(digest)
        != before));
    click(&mut browser, "[href*='/confirm/redrive']", "Redrive 3 dead letters?");
    click(&mut browser, ".question button", "Redriven: 3.");
    stage.wait_until_delivered(ids.len());
    click(&mut browser, ".rows .title", "Delivered");

    assert_accessible(&mut browser);
    assert!(browser.text().contains("/old?token=***"), "{}", browser.text());
    relay.wait_for_log("by somebody from 127.0.0.1 (page): 3 changed");
    browser.key("/", 191, "/");
    browser.call("Input.insertText", json!({ "text": "No-1042" }));
    browser.navigate_by(|browser| browser.key("Enter", 13, "\r"));
    assert_eq!(
        browser.evaluate("[...document.querySelectorAll('.rows input')].map((box) => box.value)"),
        json!([ids[1]])
    );
    assert_eq!(browser.errors(), Vec::<String>::new());
    let outside = "fetch('/try', { method: 'POST', body: new URLSearchParams({ file: '../plugins/hook.toml' }) }).then((answer) => answer.text())";
    assert!(browser.evaluate(outside).to_string().contains("it is not in the plugins folder"));
}
