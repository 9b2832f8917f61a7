//! Subscribers whose files were copied or renamed.

use std::fs;
use std::ops::Range;

use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::stage::{RelayProcess, Stage};

use super::{numbers, use_defaults, wait_for_rows, webhook, write};

crate::on_every_database! {
    a_renamed_subscriber_keeps_its_waiting_copies_and_its_order_on_three_relays,
}

fn manifest(receiver: &Receiver, path: &str) -> String {
    let keys = "component = 'builtin:webhook'\nsubscribe = ['orders']\nordered = true";
    webhook(keys, &receiver.url(path))
}

fn put(stage: &Stage, name: &str, manifest: &str) {
    write(&stage.plugins().join(format!("{name}.toml")), manifest);
}

fn rename(stage: &Stage, from: &str, to: &str) {
    let [from, to] = [from, to].map(|name| stage.plugins().join(format!("{name}.toml")));
    fs::rename(from, to).unwrap();
}

fn publish(stage: &Stage, numbers: Range<u64>) {
    if numbers.is_empty() {
        return;
    }
    stage.publish_lines_of_key("orders", "k", &Vec::from_iter(numbers.map(|it| it.to_string())));
}

/// Publishes, delivers with a new relay, and returns its log.
fn run_once(stage: &Stage, numbers: Range<u64>) -> String {
    publish(stage, numbers);
    stage.outboxd(&["run", "--once", "--admin", "off"]).stderr
}

fn wait_for_all_logs(relays: &[RelayProcess], text: &str) {
    relays.iter().for_each(|relay| relay.wait_for_log(text));
}

#[test]
fn a_copy_gets_no_events_until_it_differs_and_is_forgotten_once_it_is_deleted() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    use_defaults(&stage, "");
    put(&stage, "crm", &manifest(&receiver, "/crm"));
    let relay = stage.relay();
    publish(&stage, 0..1);
    wait_for_rows(&stage, "topic = 'crm/orders' and state = 'delivered'", 1);

    for copy in ["lake", "stray"] {
        put(&stage, copy, &format!("limits.concurrency = 2\n{}", manifest(&receiver, "/crm")));
        relay.wait_for_log(&format!("plugin {copy} is refused"));
    }
    publish(&stage, 1..5);
    wait_for_rows(&stage, "topic = 'crm/orders' and state = 'delivered'", 5);
    assert!(
        stage.outboxd(&["plugin", "list", "--admin", &relay.admin()]).stdout.contains("of crm")
    );
    fs::remove_file(stage.plugins().join("stray.toml")).unwrap();
    put(&stage, "lake", &manifest(&receiver, "/lake"));
    relay.wait_for_log("serves lake/orders");
    put(&stage, "crm", &manifest(&receiver, "/crm/new"));
    relay.terminate();
    run_once(&stage, 5..6);

    assert_eq!(numbers(&receiver, "/crm"), Vec::from_iter(0..6));
    assert_eq!(numbers(&receiver, "/lake"), [5]);
    wait_for_rows(&stage, "state <> 'delivered'", 0);
}

#[test]
fn a_new_relay_refuses_copies_and_backups_unless_they_have_delivered() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    use_defaults(&stage, "");
    put(&stage, "lake.orig", &manifest(&receiver, "/lake/orig"));
    put(&stage, "crm", &manifest(&receiver, "/crm"));
    run_once(&stage, 0..1);

    put(&stage, "lake", &manifest(&receiver, "/lake/new"));
    put(&stage, "a-copy", &manifest(&receiver, "/crm"));
    put(&stage, "crm.bak", &manifest(&receiver, "/crm/old"));
    put(&stage, "crm_BACKUP_77", "<<<<<<< HEAD");
    put(&stage, "crm copy", &manifest(&receiver, "/crm"));
    let log = run_once(&stage, 1..2);

    assert_eq!(log.matches("is refused").count(), 3, "{log}");
    assert_eq!(numbers(&receiver, "/crm"), [0, 1]);
    assert_eq!(
        [numbers(&receiver, "/lake/orig"), numbers(&receiver, "/lake/new")],
        [&[0, 1][..], &[1]]
    );
    wait_for_rows(&stage, "state <> 'delivered'", 0);
    let checked = stage.outboxd(&["plugin", "check", "plugins"]);
    assert!(!checked.status.success() && checked.stdout.contains("backup of crm.toml"));
    assert!(format!("{}{}", checked.stdout, checked.stderr).contains("a-copy and crm are equal"));
}

#[test]
fn the_backup_of_an_owner_loses_its_topics_and_publishes_no_ticks() {
    let stage = Stage::any();
    use_defaults(&stage, "");
    let manifest = "component = 'builtin:print'\nschedule.cron = '0 0 1 1 *'";
    for name in ["report", "report.bak"] {
        put(&stage, name, manifest);
    }
    for name in ["bills", "bills.orig"] {
        put(&stage, name, "component = 'builtin:print'\ntopics = ['bills']");
    }
    let _relay = stage.relay();

    stage.wait_until(&stage.publish("bills", "1"), "delivered");

    let schedules = "(select count(*) from outbox_schedules) = 1";
    wait_for_rows(&stage, schedules, 1);
}

#[test]
fn equal_manifests_with_other_overrides_code_or_types_are_not_twins() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    let overrides = format!("plugin.overridden.settings.url = '{}'", receiver.url("/overridden"));
    use_defaults(&stage, &overrides);
    let handler = |name: &str, suffix: &str| {
        let source = format!(
            "import {{ jsonOf, post, setting }} from 'outboxd';
            export const handle = (message) => void post(setting('url') + '{suffix}', jsonOf(message)).status;"
        );
        write(&stage.plugins().join(format!("{name}.js")), source);
        put(&stage, name, &webhook("subscribe = ['orders']", &receiver.url("/script")));
    };
    put(&stage, "crm", &manifest(&receiver, "/crm"));
    put(&stage, "overridden", &manifest(&receiver, "/crm"));
    handler("one", "/one");
    run_once(&stage, 0..1);
    handler("two", "/two");
    let wider = "component = 'builtin:webhook'\nsubscribe = ['orders', 'bills']";
    put(&stage, "wider", &webhook(wider, &receiver.url("/crm")));

    let log = run_once(&stage, 1..2);

    assert!(!log.contains("refused"), "{log}");
    wait_for_rows(&stage, "topic <> 'orders' and state = 'delivered'", 3 + 5);
}

fn a_renamed_subscriber_keeps_its_waiting_copies_and_its_order_on_three_relays(stage: Stage) {
    let receiver = Receiver::start();
    use_defaults(&stage, "");
    put(&stage, "crm", &manifest(&receiver, "/crm"));
    let relays = [(); 3].map(|()| stage.relay());
    wait_for_all_logs(&relays, "serves crm/orders");
    stage.outboxd(&["pause", "crm/orders"]).ok();
    publish(&stage, 0..5);

    rename(&stage, "crm", "sales");
    publish(&stage, 5..10);
    wait_for_all_logs(&relays, "takes the place of the missing subscriber crm");
    publish(&stage, 10..15);
    wait_for_rows(&stage, "last_error like '%earlier copies%'", 1);
    stage.outboxd(&["resume", "crm/orders"]).ok();

    wait_for_rows(&stage, "state <> 'delivered'", 0);
    assert_eq!(numbers(&receiver, "/crm"), Vec::from_iter(0..15));
}

#[test]
fn a_rename_between_two_starts_is_remembered_and_can_be_rolled_back() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    use_defaults(&stage, "");
    put(&stage, "crm", &manifest(&receiver, "/crm"));
    stage.outboxd(&["pause", "crm/orders"]).ok();
    run_once(&stage, 0..1);

    rename(&stage, "crm", "sales");
    run_once(&stage, 1..1);
    stage.outboxd(&["resume", "crm/orders"]).ok();
    run_once(&stage, 1..1);
    run_once(&stage, 1..2);
    rename(&stage, "sales", "crm");
    run_once(&stage, 2..3);

    assert_eq!(numbers(&receiver, "/crm"), [0, 1, 2]);
    wait_for_rows(&stage, "state <> 'delivered'", 0);
}

#[test]
fn a_rename_is_recognized_before_its_overrides_have_followed() {
    let stage = Stage::any();
    let receiver = Receiver::start();
    use_defaults(&stage, &format!("plugin.crm.settings.url = '{}'", receiver.url("/real")));
    put(&stage, "crm", &manifest(&receiver, "/laptop"));
    let relay = stage.relay();
    relay.wait_for_log("serves crm/orders");

    rename(&stage, "crm", "sales");
    publish(&stage, 0..3);
    relay.wait_for_log("takes the place of the missing subscriber crm");
    publish(&stage, 3..6);
    relay.terminate();
    stage.replace_setting("plugin.crm", "plugin.sales");
    let _relay = stage.relay();

    wait_for_rows(&stage, "state <> 'delivered'", 0);
    assert_eq!((numbers(&receiver, "/real"), receiver.count()), (Vec::from_iter(0..6), 6));
}
