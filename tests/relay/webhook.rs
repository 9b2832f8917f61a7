//! The webhook plugin, with every kind of response from its target.

use std::collections::HashSet;
use std::sync::Mutex;

use outboxd_test_support::receiver::{Answer, Received, Receiver};
use outboxd_test_support::{guests, wait_for};
use serde_json::{Value, json};

use outboxd_test_support::stage::{PATIENCE, Stage};

/// Like `deliver_with`, for a plugin that posts to `/hooks`.
fn deliver(settings: &str, payload: &Value, end: &str) -> (Value, Vec<Received>) {
    deliver_with(&format!("url = \"RECEIVER/hooks\"\n{settings}"), payload, &[], end)
}

/// Publishes a message with `options`, and delivers it through the webhook plugin with `settings`,
/// in which RECEIVER stands for the target. Returns the message and the requests once it is in the
/// state `end`. For `parked`, it waits for the first error instead.
///
/// The payload describes the response to the first attempt, for example
/// `{"status": 429, "retry-after": "1"}`. Later attempts get 200.
fn deliver_with(
    settings: &str,
    payload: &Value,
    options: &[&str],
    end: &str,
) -> (Value, Vec<Received>) {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    let tried = Mutex::new(HashSet::new());
    receiver.answer(move |received| {
        if !tried.lock().expect("not poisoned").insert(received.id().to_owned()) {
            return Answer::status(200);
        }
        let asked = received.json();
        let answer = Answer::status(
            asked["status"].as_u64().and_then(|status| status.try_into().ok()).unwrap_or(200),
        );
        match asked["retry-after"].as_str() {
            Some(value) => answer.header("retry-after", value),
            None => answer.body("the target's words"),
        }
    });
    stage.configure("");
    let settings = settings.replace("RECEIVER", &receiver.url(""));
    let manifest = format!(
        "topics = [\"orders.*\"]\n[grants]\nhosts = [\"http://{}\"]\nprivate_networks = [\"127.0.0.0/8\"]\n\
         [retry]\nbase = \"10ms\"\nmax = \"60s\"\n[settings]\n{settings}\n",
        receiver.address(),
    );
    stage.install("webhook", &guests::plugin("webhook"), &manifest);
    let payload = payload.to_string();
    let publish = ["publish", "orders.created", "--payload", &payload];
    let id = stage.outboxd(&[&publish[..], options].concat()).ok().trim().to_owned();
    let _relay = stage.relay();
    if end == "parked" {
        assert!(
            wait_for(PATIENCE, || !stage.show(&id)["last_error"].is_null()),
            "{:#}",
            stage.show(&id)
        );
        return (stage.show(&id), receiver.received());
    }
    (stage.wait_until(&id, end), receiver.received())
}

fn results(message: &Value) -> Vec<&str> {
    let history = message["history"].as_array().expect("a history");
    history.iter().map(|entry| entry["result"].as_str().expect("a result")).collect()
}

#[test]
fn a_server_error_is_retried_and_its_body_is_recorded() {
    let (message, received) = deliver("", &json!({ "status": 500 }), "delivered");

    assert_eq!(results(&message), ["retry", "delivered"], "{message:#}");
    assert_eq!(
        message["history"][0]["error"], "responded with 500: the target's words",
        "{message:#}"
    );
    assert_eq!(received[0].id(), received[1].id(), "every attempt has the message's id");
}

#[test]
fn a_redirect_is_retried_instead_of_followed() {
    let (message, received) = deliver("", &json!({ "status": 302 }), "delivered");

    assert_eq!(results(&message), ["retry", "delivered"], "{message:#}");
    assert!(received.iter().all(|received| received.path == "/hooks"));
}

#[test]
fn a_retry_waits_for_retry_after() {
    for status in [429, 503] {
        let (message, _) =
            deliver("", &json!({ "status": status, "retry-after": "1" }), "delivered");

        let at = |index: usize| message["history"][index]["at_ms"].as_i64().expect("a time");
        assert!(at(1) - at(0) >= 1_000, "{message:#}");
    }
}

#[test]
fn an_invalid_retry_after_is_ignored() {
    let (message, _) =
        deliver("", &json!({ "status": 503, "retry-after": "soon, or -30" }), "delivered");

    let at = |index: usize| message["history"][index]["at_ms"].as_i64().expect("a time");
    assert!(at(1) - at(0) < 20_000, "{message:#}");
}

#[test]
fn a_410_dead_letters_immediately_and_so_does_any_4xx_if_on_4xx_is_cancel() {
    for (status, settings) in
        [(410, ""), (400, "on_4xx = \"cancel\""), (404, "on_4xx = \"cancel\"")]
    {
        let (message, received) = deliver(settings, &json!({ "status": status }), "dead");

        assert_eq!(message["reason"], "cancelled", "{message:#}");
        assert_eq!(message["last_error"], format!("responded with {status}: the target's words"));
        assert_eq!(received.len(), 1);
    }
}

#[test]
fn a_401_403_or_404_is_retried() {
    for status in [401, 403, 404] {
        let (message, _) = deliver("", &json!({ "status": status }), "delivered");

        assert_eq!(results(&message), ["retry", "delivered"], "{message:#}");
    }
}

#[test]
fn extra_headers_come_from_the_settings_and_without_a_secret_nothing_is_signed() {
    let (_, received) = deliver("\"header.X-Shop\" = \"eu-1\"", &json!({}), "delivered");

    assert_eq!(received[0].header("x-shop"), Some("eu-1"));
    assert_eq!(received[0].header("content-type"), Some("application/json"));
    assert_eq!(received[0].header("webhook-signature"), None);
    assert!(received[0].verify("any").is_err());
}

#[test]
fn the_endpoint_and_headers_may_come_from_the_message() {
    let settings = "url = \"RECEIVER/{header.tenant}/hooks/{key}?topic={topic}\"\n\"header.X-Tenant\" = \"{header.tenant}\"";
    let options = ["--key", "c/77 ä", "--header", "Tenant=acme"];
    let (_, received) = deliver_with(settings, &json!({}), &options, "delivered");

    assert_eq!(received[0].path, "/acme/hooks/c%2F77%20%C3%A4?topic=orders.created");
    assert_eq!(received[0].header("x-tenant"), Some("acme"));
}

#[test]
fn a_whole_url_from_a_header_reaches_granted_hosts_only() {
    let settings = "url = \"{header.endpoint}\"";
    let endpoint = ["--header", "endpoint=http://127.0.0.2:9/"];
    let (message, received) = deliver_with(settings, &json!({}), &endpoint, "parked");

    assert!(
        message["last_error"].as_str().is_some_and(|error| error.starts_with("denied")),
        "{message:#}"
    );
    assert_eq!(received.len(), 0);
}

#[test]
fn a_message_without_the_key_that_the_url_needs_is_dead_lettered_immediately() {
    let (message, received) = deliver_with("url = \"RECEIVER/{key}\"", &json!({}), &[], "dead");

    assert_eq!(message["reason"], "cancelled", "{message:#}");
    assert_eq!(message["last_error"], "the message has no key, which the settings require");
    assert_eq!(received.len(), 0);
}

#[test]
fn a_wrong_setting_or_an_ungranted_secret_dead_letters_no_message() {
    for (settings, complaint) in [
        ("secert = \"SHOP_KEY\"", "unknown setting \"secert\""),
        ("secret = \"SHOP_KEY\"", "no secret \"SHOP_KEY\""),
    ] {
        let (message, received) = deliver(settings, &json!({}), "parked");

        assert_ne!(message["state"], "dead", "{message:#}");
        assert!(
            message["last_error"].as_str().is_some_and(|error| error.contains(complaint)),
            "{message:#}"
        );
        assert_eq!(received.len(), 0, "nothing goes out unsigned by mistake");
    }
}

#[test]
fn wrong_settings_dead_letter_nothing_and_the_log_says_what_is_wrong() {
    let receiver = Receiver::start();
    let stage = Stage::sqlite();
    let settings = |key: &str| {
        let url = receiver.url("/hooks");
        format!(
            "topics = [\"orders\"]\n[grants]\nhosts = [\"http://{}\"]\n[settings]\n{key} = \"{url}\"\n",
            receiver.address()
        )
    };
    stage.install("webhook", &guests::plugin("webhook"), &settings("ulr"));
    let id = stage.publish("orders", "{}");
    let relay = stage.relay();

    relay.wait_for_log("failures that sent nothing use no attempts: unknown setting \"ulr\"");
    let told = || {
        stage.show(&id)["last_error"]
            .as_str()
            .is_some_and(|error| error.contains("unknown setting"))
    };
    assert!(wait_for(PATIENCE, told), "{:#}", stage.show(&id));

    stage.install("webhook", &guests::plugin("webhook"), &settings("url"));
    let message = stage.wait_until(&id, "delivered");
    assert_eq!(message["attempts"], 3, "its last attempt was kept for the fix: {message:#}");
}
