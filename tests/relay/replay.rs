//! `outboxd replay` and `outboxd endpoints`, as a receiver sees them.

mod event_types;
mod in_doubt;

use outboxd_test_support::receiver::{Answer, Receiver};
use serde_json::Value;

use crate::on_every_database;
use outboxd_test_support::stage::Stage;

const ORDERS: &str = "subscribe = [\"orders.*\"]";

on_every_database! {
    a_replayed_message_arrives_again_with_its_id_and_its_bytes,
}

/// Installs a webhook. Without a URL, it delivers to endpoints.
fn install(stage: &Stage, name: &str, head: &str, url: Option<String>) {
    let target = url.map_or("endpoints.tenant = \"{header.tenant}\"".into(), |url| {
        format!("settings.url = {url:?}")
    });
    let manifest = format!(
        "component = \"builtin:webhook\"\norder_per_topic = true\n{head}\n{target}\n\
         grants.hosts = [\"http://127.0.0.1:*\"]\ngrants.private_networks = [\"127.0.0.0/8\"]\n"
    );
    std::fs::write(stage.plugins().join(format!("{name}.toml")), manifest).unwrap();
}

/// Runs a command, and then delivers what it has made due.
fn run(stage: &Stage, command: &str) -> String {
    let output = stage.outboxd(&Vec::from_iter(command.split(' '))).ok();
    stage.outboxd(&["run", "--once"]).ok();
    output
}

fn json(stage: &Stage, command: &str) -> Value {
    serde_json::from_str(&stage.outboxd(&Vec::from_iter(command.split(' ').chain(["--json"]))).ok())
        .unwrap()
}

/// Posts to a relay's API, and returns the body of the response.
fn api(admin: &str, path: &str, request: Value) -> Value {
    let response = outboxd_test_support::http::post(admin, path, &request);
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

/// The bodies that arrived at a path.
fn bodies(receiver: &Receiver, path: &str) -> Vec<String> {
    receiver
        .received()
        .iter()
        .filter(|sent| sent.path == path)
        .map(|sent| sent.json().to_string())
        .collect()
}

fn a_replayed_message_arrives_again_with_its_id_and_its_bytes(stage: Stage) {
    let receiver = Receiver::start();
    install(&stage, "images", "", Some(receiver.url("/")));
    let id = stage.publish_binary("images", &[0, 255, 13], "image/png");
    assert!(stage.outboxd(&["replay", &id]).fails(1).contains("not delivered"));
    stage.outboxd(&["run", "--once"]).ok();
    let dry_run = stage.outboxd(&["replay", "--topic", "images", "--since", "1h", "--dry-run"]);
    assert!(
        dry_run.stderr.contains("reaches back to") && dry_run.stderr.contains("7days"),
        "{}",
        dry_run.stderr
    );
    assert_eq!(dry_run.ok(), "would replay 1 message; nothing was changed\n");

    assert_eq!(run(&stage, &format!("replay {}", &id[28..])), "replaying 1 message\n");

    let received = receiver.received();
    assert_eq!(
        Vec::from_iter(received.iter().map(|sent| (sent.id(), &sent.body[..]))),
        [(&*id, &[0, 255, 13][..]); 2]
    );
    assert!(stage.outboxd(&["messages", "show", &id]).ok().contains("\nreplayed\n"));
    let entry = &json(&stage, "changes")[0];
    assert!(
        entry["action"] == "replay" && entry["what"] == *id && entry["changed"] == 1,
        "{entry}"
    );
}

#[test]
fn a_new_subscriber_catches_up_in_order_and_the_others_get_nothing() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    install(&stage, "lake", ORDERS, Some(receiver.url("/lake")));
    let numbers: Vec<String> = (0..12).map(|number| number.to_string()).collect();
    let ids = stage.publish_lines_of_key("orders.paid", "k", &numbers);
    stage.outboxd(&["run", "--once"]).ok();
    // Without the manifests, the history still shows that the message was fanned out.
    assert!(
        stage
            .outboxd(&["replay", &ids[0], "--plugins", "nowhere"])
            .fails(1)
            .contains("--subscriber")
    );
    install(&stage, "crm", &format!("{ORDERS}\nordered = true"), Some(receiver.url("/crm")));

    let output = run(&stage, "replay --subscriber crm --missed --rate 100000/s");
    assert!(output.contains("12 messages to subscriber \"crm\" (12 never sent)"), "{output}");
    assert_eq!(run(&stage, "replay --subscriber crm --missed"), "no messages to replay\n");
    run(&stage, &format!("replay {} --subscriber crm", ids[0]));

    assert_eq!(bodies(&receiver, "/crm"), [&numbers[..], &numbers[..1]].concat());
    assert_eq!(bodies(&receiver, "/lake").len(), 12);
    let received = receiver.received();
    assert_eq!(received[12].id(), received[24].id());
    assert_eq!(stage.show(&ids[0])["copies"].as_array().unwrap().len(), 2);
}

#[test]
fn an_endpoint_gets_what_it_missed_and_nothing_of_another_tenant() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    receiver.answer(|sent| Answer::status(if sent.path == "/gone" { 410 } else { 200 }));
    install(&stage, "hooks", ORDERS, None);
    let add = |tenant: &str, path: &str| {
        let added = json(
            &stage,
            &format!("endpoints add {tenant} {} --topic orders.*", receiver.url(path)),
        );
        ["id", "secret"].map(|name| added[name].as_str().unwrap().to_owned())
    };
    let publish = |tenant: &str, order: u32| {
        run(&stage, &format!("publish orders.paid --header tenant={tenant} --payload {order}"))
    };
    let [acme, _] = add("acme", "/gone");
    add("42", "/other");
    let first = publish("acme", 1);
    publish("acme", 2);
    publish("42", 3);
    assert_eq!(json(&stage, "endpoints list --state disabled")[0]["id"], *acme);
    assert!(
        stage.outboxd(&["replay", "--endpoint", &acme, "--all"]).fails(2).contains("is disabled")
    );

    stage.outboxd(&["endpoints", "update", &acme, "--url", &receiver.url("/acme")]).ok();
    let secret = json(&stage, &format!("endpoints rotate {acme} --grace 0s"))["secret"]
        .as_str()
        .unwrap()
        .to_owned();
    assert!(
        run(&stage, &format!("endpoints enable {acme} --resend --rate 100000/s"))
            .contains("resending 2 messages")
    );
    let [new, new_secret] = add("acme", "/new");
    run(&stage, &format!("replay --endpoint {new} --since 1h --rate 100000/s"));
    run(&stage, &format!("replay {} --endpoint {acme}", first.trim()));

    let sorted = |path: &str| {
        let mut bodies = bodies(&receiver, path);
        bodies.sort();
        bodies.join(" ")
    };
    assert_eq!(["/gone", "/acme", "/new", "/other"].map(sorted), ["1", "1 1 2", "1 2", "3"]);
    for sent in receiver.received().iter().filter(|sent| ["/acme", "/new"].contains(&&*sent.path)) {
        assert_eq!(sent.verify(if sent.path == "/new" { &new_secret } else { &secret }), Ok(()));
        assert_eq!(sent.id() == first.trim(), sent.json() == 1);
    }
    let deliveries = json(&stage, &format!("endpoints show {new}"))["deliveries"].take();
    assert_eq!(
        Vec::from_iter(deliveries.as_array().unwrap().iter().map(|one| &one["http_status"])),
        [200, 200]
    );
}

#[test]
fn the_admin_ui_of_a_relay_knows_its_subscribers_and_tenants() {
    let stage = Stage::sqlite();
    install(&stage, "hooks", ORDERS, None);
    let id = run(&stage, "publish orders.paid --header tenant=acme --payload 1");
    let endpoint =
        json(&stage, "endpoints add acme http://127.0.0.1:9/")["id"].as_str().unwrap().to_owned();
    install(&stage, "crm", ORDERS, Some("http://127.0.0.1:9/".into()));
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);

    for (name, value) in [("subscriber", "crm"), ("endpoint", &*endpoint)] {
        let page = outboxd_test_support::http::get(
            &relay.admin(),
            &format!("/confirm/replay?{name}={value}&id={}", id.trim()),
        );
        assert!(page.contains(&format!("Replay 1 message to {name}")), "{page}");
    }
}

#[test]
fn a_dead_test_event_does_not_block_an_ordered_endpoint_after_a_resend() {
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    receiver.script([Answer::status(410)]);
    install(&stage, "hooks", &format!("{ORDERS}\nordered = true"), None);
    let added = json(&stage, &format!("endpoints add acme {} --topic orders.*", receiver.url("/")));
    let id = added["id"].as_str().unwrap();
    run(&stage, &format!("endpoints test {id}"));
    run(&stage, "publish orders.paid --header tenant=acme --payload 1");
    assert_eq!(receiver.count(), 1);

    run(&stage, &format!("endpoints enable {id} --resend"));

    assert_eq!(bodies(&receiver, "/")[1..], ["1"]);
}

#[test]
fn the_commands_import_a_secret_send_a_test_event_and_escape_a_customers_text() {
    const SECRET: &str = "whsec_Y2FuYXJ5Y2FuYXJ5Y2FuYXJ5Y2FuYXJ5";
    let stage = Stage::sqlite();
    let receiver = Receiver::start();
    receiver.answer(|_| Answer::status(200).body("\x1b[2Jcleared"));
    install(&stage, "hooks", ORDERS, None);
    std::fs::write(stage.path().join("secret"), format!("{SECRET}\n")).unwrap();
    let add = format!(
        "endpoints add ac\u{202e}\u{9b}me {} --secret-file secret --header x-key=canary",
        receiver.url("/")
    );
    let id = json(&stage, &add)["id"].as_str().unwrap().to_owned();

    let event = run(&stage, &format!("endpoints test {id}"));

    let [sent] = &receiver.received()[..] else { panic!("{} requests", receiver.count()) };
    assert_eq!(
        (sent.id(), sent.header("x-key"), sent.verify(SECRET)),
        (event.trim(), Some("canary"), Ok(()))
    );
    for command in [
        &["endpoints", "list"][..],
        &["endpoints", "show", &id],
        &["endpoints", "show", &id, "--json"],
        &["changes"],
    ] {
        let output = stage.outboxd(command).ok();
        assert!(
            output.contains(&id) && !output.contains(['\x1b', '\u{9b}', '\u{202e}']),
            "{output:?}"
        );
        assert!(!output.contains("canary") && !output.contains(&SECRET[6..]), "{output}");
    }
    stage.outboxd(&["endpoints", "delete", &id]).ok();
    assert!(stage.outboxd(&["endpoints", "test", &id]).fails(1).contains("there is no endpoint"));
}
