//! `purge` with a filter, beside subscribers, endpoints and ordered keys.

use outboxd_test_support::receiver::Answer;
use outboxd_test_support::sql::{execute, number};
use outboxd_test_support::stage::Stage;

use super::{COPIES, Shop};
use crate::on_every_database;

on_every_database! {
    each_filter_erases_its_messages_with_their_copies_even_if_the_originals_are_gone,
    erasing_the_head_of_an_ordered_key_lets_the_key_continue,
    a_header_filter_finds_numbers_and_booleans_as_a_handler_reads_them,
}

fn purge(stage: &Stage, filter: &str) -> String {
    stage.outboxd(&Vec::from_iter(["purge"].into_iter().chain(filter.split(' ')))).ok()
}

fn count(stage: &Stage, condition: &str) -> i64 {
    number(&stage.database, &format!("select count(*) from outbox where {condition}"))
}

fn each_filter_erases_its_messages_with_their_copies_even_if_the_originals_are_gone(stage: Stage) {
    let shop = Shop::open(stage, "retry.max_attempts = 1");
    shop.write("crm.toml", "component = 'builtin:print'\nsubscribe = ['orders.*', 'users']");
    shop.receiver.answer(|request| Answer::status(if request.path == "/dead" { 400 } else { 204 }));
    for (tenant, path) in [("acme", "/"), ("acme", "/dead"), ("globex", "/")] {
        shop.add(tenant, path, "*");
    }
    shop.publish("orders.paid", "globex", &["--key", "kept"]);
    shop.run_once();
    let kept = count(&shop.stage, "true");

    for filter in [
        "--key ann",
        "--topic users",
        "--header tenant=acme",
        "--tenant acme",
        "--topic users --key ann --tenant acme",
    ] {
        let original = shop.publish("users", "acme", &["--key", "ann"]);
        shop.run_once();
        if filter != "--tenant acme" {
            execute(&shop.stage.database, "delete from outbox where topic = 'users'");
        }
        let all = count(&shop.stage, "true") - kept;
        assert!(all >= 4 && shop.messages(COPIES).len() == 3, "{original}");

        assert_eq!(
            purge(&shop.stage, &format!("{filter} --dry-run")),
            format!("would delete {all} messages; nothing was changed\n")
        );
        shop.stage.outboxd(&["purge", "--key", "ann"]).fails(2);
        purge(&shop.stage, &format!("{filter} --yes"));

        assert_eq!(count(&shop.stage, "true"), kept, "{filter}");
    }
    assert!(!shop.stage.outboxd(&["changes"]).ok().contains("ann"));
}

fn erasing_the_head_of_an_ordered_key_lets_the_key_continue(stage: Stage) {
    std::fs::write(
        stage.plugins().join("verbs.wasm"),
        std::fs::read(outboxd_test_support::guests::guest("verbs")).unwrap(),
    )
    .unwrap();
    std::fs::write(stage.plugins().join("verbs.toml"), "ordered = true\nretry.max = '1h'").unwrap();
    let publish = |key: &str, buyer: &str, verb: &str| {
        let header = format!("buyer={buyer}");
        let payload = format!(r#"{{"do": "{verb}", "ms": 3600000}}"#);
        stage
            .outboxd(&[
                "publish",
                "verbs",
                "--key",
                key,
                "--header",
                &header,
                "--payload",
                &payload,
            ])
            .ok()
    };
    for (key, head) in [("blocked", "cancel"), ("waiting", "retry-after")] {
        publish(key, "ann", head);
        publish(key, "bob", "succeed");
    }
    publish("waiting", "ann", "succeed");
    stage.outboxd(&["run", "--once"]).ok();

    for (more, left, delivered) in [("", 4, 1), (" --include-waiting", 2, 2)] {
        purge(&stage, &format!("--header buyer=ann --yes{more}"));
        stage.outboxd(&["run", "--once"]).ok();

        assert_eq!(
            (count(&stage, "true"), count(&stage, "state = 'delivered'")),
            (left, delivered)
        );
    }
}

fn a_header_filter_finds_numbers_and_booleans_as_a_handler_reads_them(stage: Stage) {
    let headers = r#"{"tenant": 7, "is.test": true, "name": "Zoë"}"#;
    execute(
        &stage.database,
        &format!("insert into outbox (topic, payload, headers) values ('a', '1', '{headers}')"),
    );

    for (header, is_found) in [
        ("tenant=7", true),
        ("is.test=true", true),
        ("name=Zoë", true),
        ("tenant=70", false),
        ("name=zoë", false),
    ] {
        let listed = stage.outboxd(&["messages", "list", "--header", header, "--json"]).ok();

        assert_eq!(listed.contains("pending"), is_found, "{header}");
    }
}

#[test]
fn purge_finds_a_tenant_as_each_topics_manifest_says_and_fails_for_an_invalid_manifest() {
    let shop = Shop::open(Stage::sqlite(), "");
    let other =
        "component = 'builtin:webhook'\ntopics = ['teams']\nendpoints.tenant = '{header.org}'";
    shop.write("other.toml", other);
    let kept = shop.publish("users", "9", &["--header", "org=7"]);
    for (topic, tenant, org) in [("teams", "9", "org=7"), ("unhandled", "7", "org=")] {
        shop.publish(topic, tenant, &["--header", org]);
    }

    assert_eq!(purge(&shop.stage, "--tenant 7 --include-waiting --yes"), "2 messages deleted\n");

    assert_eq!(shop.stage.show(&kept)["state"], "pending");
    shop.write("other.toml", &format!("{other}\ntypo = 1"));
    assert!(
        shop.stage.outboxd(&["purge", "--tenant", "7", "--yes"]).fails(2).contains("other.toml")
    );
}
