//! The admin UI in a real browser: every action, hostile text, and cross-site requests.

mod captured_email;
mod events;
mod every_form;
mod live_pages;
mod load_balancer;
mod log_and_overview;
mod message_details;
mod on_call;
mod portal;
mod proxies;

use outboxd_test_support::browser::Browser;
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::{guests, wait_for};
use serde_json::json;

use outboxd_test_support::stage::{PATIENCE, RelayProcess, Stage};

const XSS: &str = include_str!("../admin/xss_corpus.txt");

/// Starts a relay with the admin UI, and returns the UI's port. It needs no login, unless the stage
/// has a token.
fn relay(stage: &Stage) -> (RelayProcess, String) {
    let config = std::fs::read_to_string(stage.config()).expect("the configuration");
    if !config.contains("admin_token") {
        std::fs::write(stage.config(), format!("admin_token = 'none'\n{config}")).expect("written");
    }
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let port = relay.admin().replace("127.0.0.1:", "");
    (relay, port)
}

/// Opens `url` again and again until the page shows `text`, since the relay counts only every few
/// seconds.
fn open_until(browser: &mut Browser, url: &str, text: &str) {
    let said = wait_for(PATIENCE, || {
        browser.open(url);
        browser.text().contains(text)
    });
    assert!(said, "{url} never said {text:?}:\n{}", browser.text());
}

fn each_action_works(stage: &Stage, scripts: bool) {
    let mut browser = Browser::start();
    browser.call("Emulation.setScriptExecutionDisabled", json!({ "value": !scripts }));
    stage.install_verbs("");
    let cancel = |reason: &str| json!({ "do": "cancel", "reason": reason }).to_string();
    let dead =
        [stage.publish("verbs", &cancel("gone")), stage.publish("verbs", &cancel("gone too"))];
    let waiting: Vec<String> = (0..3).map(|n| stage.publish("unrouted", &n.to_string())).collect();
    let (_relay, port) = relay(stage);
    let site = format!("http://127.0.0.1:{port}");
    for id in &dead {
        stage.wait_until(id, "dead");
    }

    open_until(&mut browser, &site, "verbs has 2 dead letters.");
    assert!(
        browser.text().contains("Unrouted: no plugin of this relay handles this topic."),
        "{}",
        browser.text()
    );
    open_until(&mut browser, &site, "2 failed attempts");
    assert!(browser.text().contains("cancelled: gone too"), "{}", browser.text());
    assert!(browser.text().contains("Attempts on all relays."), "{}", browser.text());
    browser.press("[action$='/do/topics/pause'] button");
    assert!(browser.text().contains("The topic is paused on every relay."), "{}", browser.text());

    browser.open(&format!("{site}/messages/{}", dead[0]));
    assert!(browser.text().contains("Attempt 1"), "{}", browser.text());
    browser.press("[formaction$='/do/messages/redrive']");
    assert!(browser.text().contains("Redriven: 1."), "{}", browser.text());

    browser.open(&format!("{site}/messages?topic=unrouted"));
    browser.evaluate(&format!("document.querySelector(\"[value='{}']\").click()", waiting[0]));
    browser.press("form [formaction$='/do/messages/retry-now']");
    assert!(browser.text().contains("Due now: 1."), "{}", browser.text());
    browser.evaluate(&format!("document.querySelector(\"[value='{}']\").click()", waiting[0]));
    browser.press("form [formaction$='/confirm/discard']");
    browser.press(".question button");
    assert!(browser.text().contains("Discarded: 1."), "{}", browser.text());
    browser.press("[href*='/confirm/discard']");
    browser.press(".question button");
    assert!(browser.text().contains("Discarded: 2."), "{}", browser.text());
    for id in &waiting {
        assert_eq!(stage.show(id)["reason"], "discarded");
    }

    browser.open(&format!("{site}/messages?state=dead&reason=discarded"));
    browser.press("[href*='/confirm/redrive']");
    browser.press(".question button");
    assert!(browser.text().contains("Redriven: 3."), "{}", browser.text());

    stage.outboxd(&["pause", "unrouted"]);
    open_until(&mut browser, &site, "Paused: ");
    browser.press("[action$='/do/topics/resume'] button");
    assert!(browser.text().contains("The topic is resumed."), "{}", browser.text());
    assert_eq!(browser.errors(), Vec::<String>::new());
}

#[test]
fn each_action_works_in_a_browser_on_sqlite() {
    each_action_works(&Stage::sqlite(), true);
}

#[test]
fn each_action_works_without_script_on_postgres() {
    each_action_works(&Stage::postgres(), false);
}

#[test]
fn hostile_text_runs_no_script_in_a_browser() {
    let mut browser = Browser::start();
    let stage = Stage::sqlite();
    stage.install_verbs("");
    let mut last = String::new();
    for text in XSS.lines() {
        // The text is topic, key, header and payload of a message, then a plugin's error.
        let payload = json!(text).to_string();
        let header = format!("x-hostile={text}");
        stage
            .outboxd(&["publish", text, "--key", text, "--header", &header, "--payload", &payload])
            .ok();
        last = stage.publish("verbs", &json!({ "do": "cancel", "reason": text }).to_string());
    }
    let (_relay, port) = relay(&stage);
    let site = format!("http://127.0.0.1:{port}");
    stage.wait_until(&last, "dead");

    open_until(&mut browser, &site, "javascript:alert(1)");
    let ids: Vec<String> = serde_json::from_str::<Vec<serde_json::Value>>(
        &stage.outboxd(&["messages", "list", "--limit", "120", "--json"]).ok(),
    )
    .expect("JSON")
    .iter()
    .map(|message| message["id"].as_str().expect("an id").to_owned())
    .collect();
    assert_eq!(ids.len(), 120);
    for path in
        ["messages".to_owned()].into_iter().chain(ids.iter().map(|id| format!("messages/{id}")))
    {
        browser.open(&format!("{site}/{path}"));
    }

    assert_eq!(browser.errors(), Vec::<String>::new());
}

#[test]
fn another_site_in_the_same_browser_changes_nothing() {
    let mut browser = Browser::start();
    let stage = Stage::sqlite();
    let id = stage.publish("unrouted", "{}");
    let receiver = Receiver::start();
    receiver.answer(|_| Answer::status(200).header("content-type", "text/html"));
    let (_relay, port) = relay(&stage);
    let elsewhere = receiver.url("/").replace("127.0.0.1", "evil.example");
    let nonce = uuid::Uuid::now_v7();
    let discard = format!(
        "{{ const form = document.createElement('form'); form.method = 'post'; \
         form.action = 'http://127.0.0.1:{port}/do/messages/discard'; \
         form.innerHTML = '<input name=id value={id}><input name=nonce value={nonce}>'; document.documentElement.append(form); form.submit(); }}"
    );

    browser.open(&elsewhere);
    browser.navigate_by(|browser| {
        browser.evaluate(&discard);
    });
    assert!(
        browser.text().contains("requests of other sites are not served"),
        "{}",
        browser.text()
    );
    // The other site has made its name point to this server.
    browser.open(&format!("http://evil.example:{port}/"));
    assert!(
        browser.text().contains("the Host of this request is not served here"),
        "{}",
        browser.text()
    );
    assert_eq!(stage.show(&id)["state"], "pending");

    // The same form works on the page itself, so the refusals had the right reason.
    browser.open(&format!("http://127.0.0.1:{port}/"));
    browser.navigate_by(|browser| {
        browser.evaluate(&discard);
    });
    assert_eq!(stage.show(&id)["state"], "dead");
}

#[test]
fn the_admin_ui_works_on_a_small_screen_and_by_keyboard_alone() {
    let mut browser = Browser::start();
    let stage = Stage::sqlite();
    let long = "a-topic-with-a-name-that-has-no-place-to-break-and-is-longer-than-any-small-screen-is-wide";
    let id = stage.publish(long, &json!({ "text": "x".repeat(500) }).to_string());
    let (_relay, port) = relay(&stage);
    let site = format!("http://127.0.0.1:{port}");
    browser.resize(360, 740);

    open_until(&mut browser, &site, long);
    for path in ["", "messages", &format!("messages/{id}")] {
        browser.open(&format!("{site}/{path}"));
        assert_eq!(
            browser.evaluate("document.documentElement.scrollWidth"),
            360,
            "/{path} scrolls sideways"
        );
    }

    let background = "getComputedStyle(document.body).backgroundColor";
    assert_eq!(browser.evaluate(background), "rgb(245, 246, 249)");
    let dark = json!({ "features": [{ "name": "prefers-color-scheme", "value": "dark" }] });
    browser.call("Emulation.setEmulatedMedia", dark);
    assert_eq!(browser.evaluate(background), "rgb(18, 22, 28)", "dark where the system is");

    browser.open(&site);
    browser.key("Tab", 9, "");
    assert_eq!(browser.evaluate("document.activeElement.textContent"), "Skip to content");
    let on_pause = "document.activeElement.form?.getAttribute('action') === './do/topics/pause'";
    let presses = (0..100).take_while(|_| {
        browser.key("Tab", 9, "");
        browser.evaluate(on_pause) != true
    });
    let presses = presses.count();
    assert!(presses < 100, "the keyboard never reached the button");
    assert_ne!(browser.evaluate("getComputedStyle(document.activeElement).outlineStyle"), "none");
    browser.navigate_by(|browser| browser.key("Enter", 13, "\r"));
    assert!(browser.text().contains("The topic is paused on every relay."), "{}", browser.text());
}

#[test]
fn the_overview_refreshes_itself() {
    let mut browser = Browser::start();
    let stage = Stage::sqlite();
    let (_relay, port) = relay(&stage);
    browser.open(&format!("http://127.0.0.1:{port}"));
    assert!(!browser.text().contains("published-later"), "{}", browser.text());

    stage.publish("published-later", "{}");

    assert!(
        wait_for(PATIENCE, || browser.text().contains("published-later")),
        "{}",
        browser.text()
    );
}

#[test]
fn the_documented_request_redrives() {
    let stage = Stage::sqlite();
    stage.install("orders", &guests::guest("verbs"), "topics = [\"orders.created\"]");
    let id = stage.publish("orders.created", r#"{"do":"cancel"}"#);
    stage.outboxd(&["run", "--once"]).ok();
    // Without its plugin the message cannot die again at once.
    std::fs::remove_file(stage.plugins().join("orders.wasm")).expect("removed");
    let (_relay, port) = relay(&stage);
    let docs = include_str!("../../docs/reference/admin-api.md");
    let (_, block) = docs.split_once("```sh\n").expect("a block of commands");
    let (command, _) = block.split_once("```").expect("its end");

    let mut shell = std::process::Command::new("sh");
    let output = shell
        .args(["-euc", &command.replace(":8787", &format!(":{port}"))])
        .output()
        .expect("sh runs");

    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        r#"{"changed":1,"more":false}"#,
        "{output:?}"
    );
    assert_eq!(stage.show(&id)["state"], "pending");
}
