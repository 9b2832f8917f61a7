//! Relays and commands with `endpoint_keys`.

use std::time::Duration;

use outboxd_test_support::http;
use outboxd_test_support::receiver::Answer;
use outboxd_test_support::sql::{dump, number};
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::wait_for;
use serde_json::Value;

use super::{COPIES, Shop};
use crate::on_every_database;

const PATH: &str = "/services/canary0123456789canary";

on_every_database! {
    no_table_contains_a_secret_a_header_value_or_a_token_of_a_url,
    without_its_key_a_webhook_waits_and_a_page_fires,
}

fn plain_count(shop: &Shop) -> i64 {
    number(&shop.stage.database, "select count(*) from outbox_endpoints where not is_sealed")
}

fn doctor(shop: &Shop) -> String {
    let report = shop.stage.outboxd(&["doctor", "--all"]).stdout;
    report.lines().find(|line| line.contains("endpoint keys")).expect(&report).to_owned()
}

fn no_table_contains_a_secret_a_header_value_or_a_token_of_a_url(stage: Stage) {
    let shop = Shop::open(stage, "record = 'full'\nendpoints.warn_after = '1ms'");
    let url = shop.receiver.url(&format!("{PATH}?token=canary-query"));
    // The server repeats what it gets, and these responses are stored.
    shop.receiver.answer(|request| {
        Answer::status(404).body(format!("{} {:?}", request.path, request.header("authorization")))
    });
    let old = shop.add_with("acme", &url, "*", &[("authorization", "Bearer canary-header")]);
    let rotated = shop.rotate(&old, Duration::from_secs(3600));
    assert!(doctor(&shop).contains("the secrets of 1 endpoint are unencrypted"));
    shop.stage.endpoint_keys(&["key"]);
    let added = ["endpoints", "add", "acme", &url, "--header", "authorization=canary-2", "--json"];
    let added: Value = shop.stage.outboxd(&added).ok().parse().unwrap();
    assert_eq!(plain_count(&shop), 1, "the command seals before it writes");

    let relay = shop.stage.relay();
    assert!(wait_for(PATIENCE, || plain_count(&shop) == 0));
    shop.publish("users", "acme", &[]);
    shop.wait_for_copy_states(&["dead retry"; 2]);

    let received = shop.receiver.received();
    let secrets = [&old.secret, &rotated, added["secret"].as_str().unwrap()];
    for secret in secrets {
        assert!(received.iter().any(|request| request.verify(secret).is_ok()));
    }
    assert!(received.iter().all(|it| {
        it.path.starts_with(PATH) && it.header("authorization").unwrap().contains("canary")
    }));
    let stored = dump(&shop.stage.database) + &relay.log();
    assert!(stored.contains("outboxd.endpoint.failing") && stored.contains("authorization"));
    for hidden in secrets.map(|secret| &secret["whsec_".len()..]).into_iter().chain(["canary"]) {
        assert!(!stored.contains(hidden), "{hidden} is in {stored}");
    }
    assert!(doctor(&shop).starts_with("ok"), "{}", doctor(&shop));
}

#[test]
fn run_once_seals_and_a_posted_mask_keeps_the_url() {
    let shop = Shop::open(Stage::any(), "");
    let acme = shop.add("acme", PATH, "*");
    shop.stage.endpoint_keys(&["key"]);

    shop.outboxd("run --once");

    assert_eq!(plain_count(&shop), 0);
    let masked = shop.receiver.url("/services/[secret]");
    shop.outboxd(&format!("endpoints update {} --url {masked}", acme.id));
    shop.publish("users", "acme", &[]);
    shop.outboxd("run --once");
    assert_eq!(shop.receiver.received()[0].path, PATH);
}

fn without_its_key_a_webhook_waits_and_a_page_fires(stage: Stage) {
    let shop = Shop::open(stage, "endpoints.disable_after = '1ms'\nretry.max_attempts = 1");
    let acme = shop.add("acme", PATH, "*");
    shop.stage.endpoint_keys(&["right"]);
    shop.outboxd("endpoints reseal");
    shop.stage.endpoint_keys(&["wrong"]);
    shop.publish("users", "acme", &[]);

    let relay = shop.stage.relay_with(&["--admin", "127.0.0.1:0"]);
    http::wait_until(&relay.admin(), "/metrics", "outboxd_problems{kind=\"endpoint-keys\"} 1");
    assert!(
        http::get(&relay.admin(), "/api/problems").contains(r#""endpoint-keys","severity":"page""#)
    );
    relay.terminate();

    let copy = &shop.messages(COPIES)[0];
    assert!(copy["attempts"] == 0 && copy["state"] != "dead", "{copy}");
    assert!(shop.receiver.count() == 0 && shop.endpoint(&acme)["failing_since_ms"].is_null());
    assert!(doctor(&shop).to_lowercase().starts_with("fail"), "{}", doctor(&shop));
    let unseal = shop.stage.outboxd(&["endpoints", "unseal"]).fails(1);
    assert!(unseal.contains("not in endpoint_keys"), "{unseal}");

    shop.stage.endpoint_keys(&["wrong", "right"]);
    let _relay = shop.stage.relay();
    shop.wait_for_copy_states(&["delivered"]);
    assert_eq!(shop.at(PATH)[0].verify(&acme.secret), Ok(()));
}

#[test]
fn a_key_is_never_overwritten_and_unsealing_makes_it_unnecessary() {
    let shop = Shop::open(Stage::any(), "");
    let acme = shop.add("acme", PATH, "*");
    shop.stage.endpoint_keys(&["key"]);
    assert_eq!(shop.outboxd("endpoints reseal"), "sealed 1 endpoint\n");

    shop.stage.outboxd(&["endpoints", "generate-key", "key"]).fails(1);
    assert_eq!(shop.outboxd("endpoints unseal"), "unsealed 1 endpoint\n");

    shop.stage.endpoint_keys(&[]);
    shop.publish("users", "acme", &[]);
    shop.run_once();
    assert_eq!(shop.at(PATH)[0].verify(&acme.secret), Ok(()));
}

#[test]
fn secrets_are_stored_unencrypted_only_on_purpose_or_outside_production() {
    let shop = Shop::open(Stage::any(), "");
    let add = ["endpoints", "add", "acme", "https://a.example/"];
    shop.stage.replace_setting("endpoint_keys = []\n", "");

    for command in [&add[..], &["plugin", "check", "plugins"]] {
        let refused = shop.stage.outboxd(command);
        let said = format!("{}{}", refused.stdout, refused.stderr);
        assert!(!refused.status.success() && said.contains("need endpoint_keys"), "{said}");
    }
    assert_eq!(plain_count(&shop), 0);

    shop.stage.replace_setting("[relay]", "environment = 'development'\n[relay]");
    shop.outboxd("plugin check plugins");
    shop.stage.outboxd(&add).ok();
    assert_eq!(plain_count(&shop), 1);
}
