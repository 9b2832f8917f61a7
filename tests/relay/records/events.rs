//! An event shows the states of its recipients, and routing is no delivery.

use outboxd_test_support::http::{get, wait_until};
use outboxd_test_support::receiver::Answer;
use outboxd_test_support::sql::execute;

use super::*;

crate::on_every_database! {
    an_event_has_one_row_with_its_recipients,
}

/// Installs a plugin for endpoints, and adds one of the tenant `acme` for each path.
pub fn hooks(stage: &Stage, target: &Receiver, paths: &[&str], more: &str) {
    let routing =
        "subscribe = ['orders']\nendpoints.tenant = '{header.tenant}'\nretry.max_attempts = 1\n";
    write(stage, "plugins/hooks.toml", &format!("{WEBHOOK}{LOOPBACK}{routing}{more}"));
    for path in paths {
        run(stage, &format!("endpoints add acme {}", target.url(path)));
    }
}

fn an_event_has_one_row_with_its_recipients(stage: Stage) {
    let target = Receiver::start();
    target.answer(|request| {
        Answer::status(if request.path == "/c" { 422 } else { 200 })
            .header("x-note", "<xss>")
            .body("</pre><xss>")
    });
    hooks(&stage, &target, &["/a", "/b", "/c"], FULL);
    let id = run(&stage, "publish orders --key ann --header tenant=acme --payload \"<xss>\"");
    run(&stage, "publish orders --key bob --header tenant=globex --payload {}");
    run(&stage, "run --once");
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let admin = relay.admin();

    let page = get(&admin, "/messages");
    assert_eq!(page.matches("name=\"id\" value=\"0").count(), 2, "{page}");
    assert_contains(&page, &["2 of 3 delivered, 1 dead", "no recipients"]);
    assert_contains(&get(&admin, "/messages?state=dead"), &["<bdi>acme<"]);
    assert_contains(&get(&admin, "/failures?topic=orders"), &["422 from 127.0.0.1"]);
    assert_contains(&get(&admin, "/confirm/redrive?topic=orders"), &["Redrive 1 dead letter?"]);
    let page = get(&admin, &format!("/messages/{id}"));
    assert_contains(&page, &[&target.url("/a"), &target.url("/c"), "&lt;/pre&gt;&lt;xss&gt;"]);
    assert!(!page.contains("<xss>"));
    for path in ["/api/messages?topic=orders", "/api/search?key=ann"] {
        assert_contains(
            &get(&admin, path),
            &[
                r#""recipients":{"delivered":2,"failing":0,"waiting":0,"dead":1,"unknown":0}"#,
                r#""state":"delivered""#,
            ],
        );
    }

    execute(&stage.database, "delete from outbox where state = 'dead'");
    assert_contains(&run(&stage, "ls --key ann"), &["2 of 3 delivered, 1 unknown"]);
}

#[test]
fn routing_is_counted_apart_from_delivering() {
    let stage = Stage::any();
    let target = Receiver::start();
    hooks(&stage, &target, &["/a"], "");
    run(&stage, "publish orders --header tenant=acme --payload {}");
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    wait_until(
        &relay.admin(),
        "/metrics",
        "outboxd_settled_total{topic=\"hooks/@endpoints\",result=\"delivered\"} 1",
    );
    assert_contains(
        &get(&relay.admin(), "/metrics"),
        &[
            "outboxd_routed_total{topic=\"orders\"} 1",
            "outboxd_settled_total{topic=\"orders\",result=\"delivered\"} 1",
        ],
    );
    // A relay that stops writes its counts.
    relay.terminate();
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);

    wait_until(&relay.admin(), "/", ">1 delivered message<");
    let activity: Value =
        serde_json::from_str(get(&relay.admin(), "/api/activity").lines().last().unwrap()).unwrap();
    let sum =
        |curve: &Value| curve.as_array().unwrap().iter().filter_map(Value::as_i64).sum::<i64>();
    assert_eq!([sum(&activity["total"]["delivered"]), sum(&activity["routed"]["orders"])], [3, 1]);
}

#[test]
fn a_test_event_names_its_tenant_where_the_manifest_expects_it() {
    for place in ["{header.org}", "{key}"] {
        let stage = Stage::any();
        let target = Receiver::start();
        hooks(&stage, &target, &["/a"], "");
        write(
            &stage,
            "plugins/hooks.toml",
            &format!(
                "{WEBHOOK}{LOOPBACK}endpoints.tenant = '{place}'\nsettings.'header.x-account' = '{place}'"
            ),
        );
        let endpoints: Value = serde_json::from_str(&run(&stage, "endpoints list --json")).unwrap();

        run(&stage, &format!("endpoints test {}", endpoints[0]["id"].as_str().unwrap()));
        run(&stage, "run --once");

        assert_eq!(target.received()[0].header("x-account"), Some("acme"));
    }
}
