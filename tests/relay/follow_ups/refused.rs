//! A handler isn't called again because the database has refused its follow-ups.

use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::{sql, wait_for};
use serde_json::Value;

use super::{LOOPBACK, assert_says, messages, write_manifest};
use crate::on_every_database;

on_every_database! {
    refused_follow_ups_outlast_a_restart_two_relays_and_a_redrive,
    a_repair_or_a_rerun_drops_refused_follow_ups,
    refused_follow_ups_keep_their_keys_order_and_are_erased_with_their_message,
}

/// It sends a text, and publishes the payload again.
const HANDLER: &str = "import { jsonOf, post, publish, retry, setting } from 'outboxd';
    export function handle(message) {
      if (!post(setting('api'), jsonOf(message)).ok) throw retry('down');
      publish('sent', { text: jsonOf(message), marker: 'kept-ü' }, { key: 'k', headers: { from: 'texts' } });
    }";

/// Installs the handler, and a trigger that copies its follow-ups to the application's table.
fn install(stage: &Stage, head: &str) -> Receiver {
    let receiver = Receiver::start();
    let api = receiver.url("/");
    std::fs::write(stage.plugins().join("texts.js"), HANDLER).unwrap();
    write_manifest(
        stage,
        "texts",
        &format!("{head}\nsettings.api = {api:?}\n{LOOPBACK}publish = ['sent']"),
    );
    let update = "update texts set vendor_id = 1";
    let trigger = match stage.database.split(':').next() {
        Some("sqlite") => format!(
            "create trigger record_text after insert on outbox when new.topic = 'sent' begin {update}; end"
        ),
        Some("mysql") => format!(
            "create trigger record_text before insert on outbox for each row if new.topic = 'sent' then {update}; end if"
        ),
        _ => format!(
            "create function record_text() returns trigger language plpgsql as $$ begin {update}; return new; end $$;
             create trigger record_text before insert on outbox for each row when (new.topic = 'sent') execute function record_text()"
        ),
    };
    sql::execute(&stage.database, "create table texts (id int, vendor_id int)");
    sql::execute(&stage.database, &trigger);
    receiver
}

/// SQLite checks a trigger's columns for every insert, so there a constraint fails instead.
fn break_trigger(stage: &Stage) {
    let statements = match stage.database.starts_with("sqlite") {
        true => {
            "insert into texts values (1, 2), (2, 3); create unique index one_vendor on texts (vendor_id)"
        }
        false => "alter table texts rename column vendor_id to source_id",
    };
    sql::execute(&stage.database, statements);
}

fn fix_trigger(stage: &Stage) {
    let statement = match stage.database.starts_with("sqlite") {
        true => "drop index one_vendor",
        false => "alter table texts rename column source_id to vendor_id",
    };
    sql::execute(&stage.database, statement);
}

fn payload_of(message: &Value) -> Value {
    serde_json::from_str(message["payload"].as_str().unwrap()).unwrap()
}

fn follow_ups(stage: &Stage) -> Vec<Value> {
    let mut sent = messages(stage, "sent");
    sent.reverse();
    sent.into_iter().map(|message| payload_of(&message)["text"].clone()).collect()
}

/// Returns how often the histories contain a follow-up's payload.
fn stored_copies(stage: &Stage) -> i64 {
    let history = if stage.database.starts_with("postgres") { "history::text" } else { "history" };
    let mut session = sql::Session::open(&stage.database).unwrap();
    let mut rows_with = |pattern: &str| {
        session
            .number(&format!("select count(*) from outbox where {history} like '{pattern}'"))
            .unwrap()
    };
    rows_with("%kept-%") + rows_with("%kept-%kept-%")
}

fn refused_follow_ups_outlast_a_restart_two_relays_and_a_redrive(stage: Stage) {
    let receiver = install(&stage, "retry = { max_attempts = 4, base = '1h', max = '1h' }");
    break_trigger(&stage);
    let id = stage.publish("texts", "7");
    stage.outboxd(&["run", "--once"]).ok();
    let error = stage.show(&id)["last_error"].to_string();
    assert_says(&error, "the database refuses its follow-ups");
    assert!(!error.contains("outboxd migrate"), "{error}");

    let _relays = [stage.relay(), stage.relay()];
    for attempts in 2..=4 {
        stage.outboxd(&["messages", "retry-now", &id]).ok();
        let has_failed = || stage.show(&id)["history"].as_array().unwrap().len() == attempts;
        assert!(wait_for(PATIENCE, has_failed));
    }
    stage.wait_until(&id, "dead");
    assert_eq!(stored_copies(&stage), 1);
    fix_trigger(&stage);
    stage.outboxd(&["redrive", &id]).ok();

    stage.wait_until(&id, "delivered");
    assert_eq!(receiver.count(), 1);
    let [sent] = &messages(&stage, "sent")[..] else { panic!("not one follow-up") };
    assert_eq!(payload_of(sent)["marker"], "kept-ü");
    assert_eq!(sent["key"], "k");
    assert_eq!(sent["headers"]["from"], "texts");
    assert_eq!(sent["headers"]["outboxd-cause"], id.as_str());
    assert_eq!(stored_copies(&stage), 0);
}

fn a_repair_or_a_rerun_drops_refused_follow_ups(stage: Stage) {
    let receiver = install(&stage, "retry.max_attempts = 1");
    break_trigger(&stage);
    let ids = stage.publish_lines("texts", &["1", "2"].map(String::from));
    let _relay = stage.relay();
    ids.iter().for_each(|id| drop(stage.wait_until(id, "dead")));
    fix_trigger(&stage);

    stage.outboxd(&["messages", "repair", &ids[0], "--payload", "10"]).ok();
    stage.wait_until(&ids[0], "delivered");
    stage.outboxd(&["redrive", "--rerun", &ids[1]]).ok();
    stage.wait_until(&ids[1], "delivered");

    assert_eq!(receiver.count(), 4);
    assert_eq!(follow_ups(&stage), [10, 2]);
}

fn refused_follow_ups_keep_their_keys_order_and_are_erased_with_their_message(stage: Stage) {
    let receiver = install(&stage, "ordered = true");
    break_trigger(&stage);
    let ids = stage.publish_lines_of_key("texts", "ann", &["1", "2", "3"].map(String::from));
    let erased = stage.publish_lines_of_key("texts", "bea", &["4".into()]).remove(0);
    let _relay = stage.relay();
    stage.wait_until(&ids[0], "dead");
    stage.wait_until(&erased, "dead");
    assert_eq!(receiver.count(), 2);

    stage.outboxd(&["purge", "--key", "bea", "--yes"]).ok();
    assert_eq!(stored_copies(&stage), 1);
    fix_trigger(&stage);
    stage.outboxd(&["redrive", "--all"]).ok();

    stage.wait_until(&ids[2], "delivered");
    assert_eq!(receiver.count(), 4);
    assert_eq!(follow_ups(&stage), [1, 2, 3]);
}

#[test]
fn a_message_that_expires_after_its_handler_has_succeeded_still_publishes() {
    let stage = Stage::sqlite();
    let receiver = install(&stage, "retry = { base = '1h', max = '1h' }");
    break_trigger(&stage);
    let id = stage.publish("texts", "7");
    stage.outboxd(&["run", "--once"]).ok();
    sql::execute(&stage.database, "update outbox set expires_at = 1, available_at = 1");
    fix_trigger(&stage);

    stage.outboxd(&["run", "--once"]).ok();

    assert_eq!(stage.show(&id)["state"], "delivered");
    assert_eq!(receiver.count(), 1);
    assert_eq!(follow_ups(&stage), [7]);
}

#[test]
fn a_message_whose_row_cannot_keep_its_follow_ups_is_dead_at_once() {
    let stage = Stage::sqlite();
    let receiver = install(&stage, "");
    break_trigger(&stage);
    sql::execute(
        &stage.database,
        "create trigger short_history before update on outbox when new.history like '%kept-%'
         begin select raise(abort, 'too long'); end",
    );
    let id = stage.publish("texts", "7");

    let _relay = stage.relay();

    assert_says(&stage.wait_until(&id, "dead")["last_error"], "can't store its follow-ups");
    assert_eq!(receiver.count(), 1);
}
