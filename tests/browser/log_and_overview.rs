//! In a browser: a customer's webhook log, and the overview of a system with ten plugins.

use outboxd_test_support::browser::Browser;
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::stage::Stage;
use serde_json::json;

use super::message_details::assert_shows;
use super::on_call::assert_accessible;
use super::{open_until, relay};

const SUBSCRIBER: &str =
    "component = 'builtin:webhook'\nsubscribe = ['orders.*']\ngrants.hosts = ['http://127.0.0.1:*']
retry.max_attempts = 1\nrecord = 'full'";

/// The height of a laptop's browser window. Pixels.
const SCREEN: u32 = 800;

#[test]
fn four_clicks_lead_from_a_customers_name_to_a_resent_webhook() {
    let mut browser = Browser::start();
    let stage = Stage::sqlite();
    let target = Receiver::start();
    let hooks = format!(
        "{SUBSCRIBER}\nendpoints.tenant = '{{header.tenant}}'\nsettings.format = 'standard'"
    );
    std::fs::write(stage.plugins().join("hooks.toml"), hooks).unwrap();
    stage.outboxd(&["endpoints", "add", "acme", &target.url("/erp")]).ok();
    target
        .script([Answer::status(204), Answer::status(422).body(r#"{"error":"unknown currency"}"#)]);
    for topic in ["orders.created", "orders.paid"] {
        stage
            .outboxd(&[
                "publish",
                topic,
                "--key",
                "o-7",
                "--header",
                "tenant=acme",
                "--payload",
                r#"{"order":7}"#,
            ])
            .ok();
        stage.outboxd(&["run", "--once"]).ok();
    }
    let (_relay, port) = relay(&stage);
    browser.open(&format!("http://127.0.0.1:{port}/messages"));

    browser.evaluate("document.querySelector('.filter [name=text]').value = 'acme'");
    browser.press(".filter .primary");
    browser.press("main a[href*='/endpoints/ep_']");
    assert_shows(
        &mut browser,
        &["50% 1 of the last 2 webhooks delivered", "orders.paid", "key o-7"],
    );
    browser.evaluate("document.querySelector('.log summary').click()");
    assert_shows(
        &mut browser,
        &[
            &format!("POST {} 422", target.url("/erp")),
            "\"type\": \"orders.paid\"",
            "unknown currency",
        ],
    );
    assert_accessible(&mut browser);
    browser.press(".log button");

    let page = browser.evaluate("location.href");
    open_until(&mut browser, page.as_str().unwrap(), "100% 2 of the last 2");
    let [_, failed, resent] = &target.received()[..] else { panic!("{} requests", target.count()) };
    assert_eq!((resent.id(), &resent.body), (failed.id(), &failed.body));
    assert_eq!(resent.json()["data"], json!({ "order": 7 }));
    assert_eq!(browser.errors(), Vec::<String>::new());
}

#[test]
fn ten_plugins_fit_into_two_screens_and_routing_is_not_counted() {
    let mut browser = Browser::start();
    let stage = Stage::sqlite();
    let target = Receiver::start();
    target.answer(|request| Answer::status(if request.path == "/0" { 500 } else { 200 }));
    for n in 0..10 {
        let manifest = format!("{SUBSCRIBER}\nsettings.url = '{}'", target.url(&format!("/{n}")));
        std::fs::write(stage.plugins().join(format!("plugin-{n}.toml")), manifest).unwrap();
    }
    for topic in ["orders.created", "orders.paid", "orders.shipped"] {
        stage.publish(topic, "{}");
    }
    stage.outboxd(&["run", "--once"]).ok();
    let (_relay, port) = relay(&stage);
    browser.resize(1440, SCREEN);

    open_until(&mut browser, &format!("http://127.0.0.1:{port}"), "27 delivered messages");

    let rows = "[...document.querySelectorAll('.topics tbody tr')].filter((row) => row.offsetHeight).length";
    assert_eq!(browser.evaluate(rows), 10);
    let height = browser.evaluate("document.documentElement.scrollHeight").as_u64().unwrap();
    assert!(height <= u64::from(2 * SCREEN), "{height}");
    browser.press(".topics a[href*='/plugins/plugin-0']");
    assert_shows(&mut browser, &["orders.shipped", "127.0.0.1"]);
    assert_accessible(&mut browser);
}
