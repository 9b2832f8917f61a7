//! Bad input from customers and producers.

use outboxd_test_support::receiver::Answer;
use serde_json::json;

use super::{BY_HEADER, COPIES, LOOPBACK, Shop, WEBHOOK};
use outboxd_test_support::sql::execute;
use outboxd_test_support::stage::Stage;

#[test]
fn a_forged_copy_reaches_no_other_tenant() {
    let shop = Shop::open(Stage::any(), "");
    let globex = shop.add("globex", "/globex", "*");
    let only_globex = format!("outboxd-endpoint={}", globex.id);
    for named in ["outboxd-topic=users", "outboxd-tenant=acme", "outboxd-tenant=globex"] {
        shop.publish(COPIES, "acme", &["--key", &globex.id, "--header", named]);
    }
    shop.publish(COPIES, "acme", &[]);
    shop.publish("users", "acme", &["--header", &only_globex, "--header", "outboxd-tenant=globex"]);
    shop.publish(
        "outboxd.endpoint.test",
        "acme",
        &["--header", &only_globex, "--header", "outboxd-tenant=globex"],
    );

    shop.run_once();

    assert_eq!(shop.receiver.count(), 0);
    assert_eq!(shop.copy_states(), ["dead no-endpoint"; 5]);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_message_without_a_tenant_or_without_endpoints_says_so_and_other_subscribers_get_it() {
    let shop = Shop::open(Stage::postgres(), "");
    let lake = shop.receiver.url("/lake");
    shop.write("lake.toml", &format!("{WEBHOOK}{LOOPBACK}settings.url = {lake:?}"));
    execute(
        &shop.stage.database,
        "insert into outbox_endpoints (id, tenant, slot, url, secret)
        select n, 'crowded', n, 'http://127.0.0.1', '' from generate_series(1, 101) as n",
    );
    shop.stage.publish("orders.anonymous", "{}");
    shop.publish("orders.unheard", "nobody", &[]);
    shop.publish("orders.crowded", "crowded", &[]);
    shop.stage.outboxd(&["pause", COPIES]).ok();

    shop.run_once();

    for (topic, state, words) in [
        ("anonymous", "dead", "it names no tenant: plugin hooks expects one in {header.tenant}"),
        ("unheard", "delivered", "has no endpoint for this topic"),
        ("crowded", "dead", "has more than 100 endpoints"),
    ] {
        let [message] = &shop.messages(&format!("hooks/orders.{topic}"))[..] else {
            panic!("one of {topic}")
        };
        assert!(message["state"] == state && message.to_string().contains(words), "{message:#}");
    }
    assert_eq!((shop.at("/lake").len(), shop.copy_states().len()), (3, 0));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_customers_url_and_headers_are_literal_text_and_its_secrets_are_redacted() {
    let shop = Shop::open(Stage::postgres(), "");
    std::fs::write(shop.stage.path().join("key"), "the operator's own key").unwrap();
    shop.stage.configure(
        "[secrets]\nKEY = { file = \"key\" }\n[credentials]\ncrm = { bearer = { file = \"key\" } }",
    );
    let origin = shop.receiver.url("");
    let grants = format!(
        "grants.secrets.KEY = [{origin:?}]\ngrants.credentials.crm = [{origin:?}]\nretry.max_attempts = 1"
    );
    shop.write("hooks.toml", &format!("{WEBHOOK}{BY_HEADER}{LOOPBACK}{grants}"));
    let path = "/{{secret:KEY}}/{id}?a={{secret:KEY}}";
    let acme = shop.add("acme", path, "*");
    // The SQL functions refuse most of these.
    let headers = json!({
        "x-secret": "{{secret:KEY}}", "x-field": "{header.tenant}", "x-own": "the customer's own token",
        "Webhook-Signature": "v1,forged", "webhook-id": "forged", "host": "other.example", "content-length": "1",
        "transfer-encoding": "chunked", "content-type": "text/html", "connection": "webhook-signature",
    });
    execute(
        &shop.stage.database,
        &format!("update outbox_endpoints set headers = $json${headers}$json$"),
    );
    let echo = format!("rejected: {} and the customer's own token", acme.secret);
    shop.receiver.script([Answer::status(401).body(echo)]);
    let id = shop.publish("users", "acme", &[]);

    let log = shop.run_once();

    let [request] = &shop.at(path)[..] else { panic!("{:?}\n{log}", shop.receiver.received()) };
    assert_eq!((request.id(), request.verify(&acme.secret)), (&*id, Ok(())));
    let host = shop.receiver.address().to_string();
    assert_eq!(
        ["x-secret", "x-field", "authorization", "host", "content-type"]
            .map(|name| request.header(name)),
        [
            Some("{{secret:KEY}}"),
            Some("{header.tenant}"),
            None,
            Some(&*host),
            Some("application/json")
        ]
    );
    let shown = format!("{log}{}{}", json!(shop.messages(COPIES)), shop.endpoint(&acme));
    assert!(shown.contains("rejected: "), "{shown}");
    assert!(
        !shown.contains(&acme.secret["whsec_".len()..]) && !shown.contains("own token"),
        "{shown}"
    );
}

#[test]
#[ignore = "needs PostgreSQL"]
fn private_invalid_and_redirecting_urls_fail_only_their_own_endpoints() {
    let shop = Shop::open(Stage::postgres(), "");
    let port = shop.receiver.address().port();
    let hosts =
        "grants.hosts = [\"http://127.0.0.1:*\", \"http://localhost:*\"]\nretry.max_attempts = 1";
    // Failing endpoints share half of the slots, and `run --once` doesn't wait for a copy that
    // found none.
    shop.write("hooks.toml", &format!("{WEBHOOK}{BY_HEADER}{hosts}\nlimits.concurrency = 36"));
    let target = shop.receiver.url("/followed");
    shop.receiver.answer(move |request| match request.path.as_str() {
        "/redirects" => Answer::status(307).header("location", &target),
        _ => Answer::status(200),
    });
    let cases = [
        (format!("url = 'http://localhost:{port}/private'"), "is not a public address"),
        (format!("url = 'https://127.0.0.1:{port}/other-scheme'"), "is not granted"),
        ("url = 'not a URL'".to_owned(), "the endpoint's URL is invalid"),
        ("headers = '{\"x-a\": \"b\\r\\nx-c: d\"}'".to_owned(), "has an invalid name or value"),
        ("secret = ''".to_owned(), "rotate it"),
        (format!("url = 'http://127.0.0.1:{port}/redirects'"), "307"),
    ];
    let cases = cases.map(|(change, words)| {
        let id = shop.add("acme", "/never", "*").id;
        execute(
            &shop.stage.database,
            &format!("update outbox_endpoints set {change} where id = '{id}'"),
        );
        (id, words)
    });
    shop.add("globex", "/globex", "*");
    shop.publish_many("acme", 3);
    let log = shop.run_once();
    shop.publish("users", "globex", &[]);
    shop.run_once();

    let copies = shop.messages(COPIES);
    for (id, words) in cases {
        let own: Vec<_> = copies.iter().filter(|copy| copy["key"] == *id).collect();
        let dead = own.iter().filter(|copy| {
            copy["state"] == "dead" && copy["last_error"].to_string().contains(words)
        });
        assert_eq!(dead.count(), 3, "{:#}", json!(own));
    }
    assert!(!log.contains("parked"), "{log}");
    assert_eq!(
        (shop.at("/redirects").len(), shop.at("/globex").len(), shop.receiver.count()),
        (3, 1, 4)
    );
}

#[test]
#[ignore = "needs PostgreSQL"]
fn messages_wait_while_the_endpoints_cannot_be_read() {
    let shop = Shop::open(Stage::postgres(), "");
    shop.add("acme", "/acme", "*");
    execute(&shop.stage.database, "alter table outbox_endpoints rename to elsewhere");
    shop.publish("users", "acme", &[]);
    let relay = shop.stage.relay();
    // More attempts than `max_attempts`.
    let attempts = || {
        outboxd_test_support::sql::number(
            &shop.stage.database,
            "select max(attempts)::bigint from outbox",
        )
    };
    assert!(
        outboxd_test_support::wait_for(outboxd_test_support::stage::PATIENCE, || attempts() > 4)
    );
    relay.wait_for_log("cannot read the endpoints");

    execute(&shop.stage.database, "alter table elsewhere rename to outbox_endpoints");

    shop.wait_for_copy_states(&["delivered"]);
}

#[test]
fn a_response_that_crashes_a_custom_plugin_does_not_park_it() {
    let shop = Shop::open(Stage::sqlite(), "");
    shop.write(
        "hooks.toml",
        &format!("topics = [\"orders.*\"]\nretry.max_attempts = 1\n{BY_HEADER}grants.endpoints.hosts = ['http://127.0.0.1:*']"),
    );
    let handler = "export function handle() { JSON.parse(post(setting('url'), {}).text); }";
    shop.write("hooks.js", &format!("import {{ post, setting }} from 'outboxd';\n{handler}"));
    shop.receiver.answer(|_| Answer::status(200).body("<html>"));
    shop.add("acme", "/acme", "*");
    shop.publish_many("acme", 5);

    let relay = shop.stage.relay();

    shop.wait_for_copy_states(&["dead trap"; 5]);
    assert!(!relay.log().contains("parked"), "{}", relay.log());
}
