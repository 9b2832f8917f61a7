//! Roles that may not publish follow-ups, and follow-ups that the database rejects.

use outboxd_test_support::process::SIGHUP;
use sqlx::{AssertSqlSafe, Connection as _, PgConnection, SqliteConnection};

use super::{assert_says, install_publisher, messages};
use outboxd_test_support::stage::Stage;

#[tokio::main(flavor = "current_thread")]
async fn execute(stage: &Stage, sql: &str) {
    let url = &stage.database;
    let sql = sqlx::raw_sql(AssertSqlSafe(sql.to_owned()));
    match url.starts_with("sqlite") {
        true => sql.execute(&mut SqliteConnection::connect(url).await.unwrap()).await.map(drop),
        false => sql.execute(&mut PgConnection::connect(url).await.unwrap()).await.map(drop),
    }
    .unwrap();
}

/// Creates a role with the privileges of a relay that publishes nothing, and returns its URL.
fn role(stage: &Stage, name: &str) -> String {
    let grants = format!(
        "create role {name} login; grant select, update, delete on outbox to {name};
         grant select, insert, update, delete on outbox_control, outbox_keys, outbox_sleepers to {name};
         grant select on outbox_versions to {name}; grant update on sequence outbox_asleep to {name}"
    );
    execute(stage, &grants);
    crate::doctor::as_role(stage, name)
}

#[test]
#[ignore = "needs PostgreSQL"]
fn on_postgres_the_log_names_a_missing_grant_and_revoking_it_loses_nothing() {
    let stage = Stage::postgres();
    let url = role(&stage, "publisher");
    install_publisher(&stage, "");
    let relay = stage.relay_with(&["--database", &url]);
    let grant = "grant insert on outbox to publisher";

    relay.wait_for_log(grant);
    relay.wait_for_log("delivering from");
    assert_says(stage.outboxd(&["doctor", "--all", "--database", &url]).stdout, grant);
    execute(&stage, grant);
    relay.signal(SIGHUP);
    stage.wait_until(&stage.publish("verbs", r#"{"do": "publish"}"#), "delivered");
    execute(&stage, "revoke insert on outbox from publisher");
    let ids =
        stage.publish_lines("verbs", &[r#"{"do": "publish"}"#.into(), r#"{"do": "save"}"#.into()]);

    let refused = stage.wait_until(&ids[0], "dead");
    assert_says(&refused["last_error"], "the database refuses its follow-ups: permission denied");
    assert_eq!(refused["attempts"], 3);
    assert_eq!(stage.wait_until(&ids[1], "delivered")["attempts"], 1);
    assert_eq!(messages(&stage, "next").len(), 1);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn doctor_names_the_grant_that_a_dead_letter_topic_needs() {
    let stage = Stage::postgres();
    let url = role(&stage, "reporter");
    stage.install_verbs("[retry]\ndead_letter_topic = 'failed'");

    let findings = stage.outboxd(&["doctor", "--all", "--database", &url]).stdout;

    assert_says(&*findings, "dead_letter_topic needs the privilege to insert messages");
    assert_says(findings, "grant insert on outbox to reporter");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_follow_up_that_postgres_rejects_fails_only_its_own_message() {
    let stage = Stage::postgres();
    execute(&stage, "alter table outbox add constraint lucky check (payload::text <> '13')");
    install_publisher(&stage, "");
    let payloads: Vec<_> =
        (10..20).map(|number| format!(r#"{{"do": "publish", "payload": "{number}"}}"#)).collect();
    let mut ids = stage.publish_lines("verbs", &payloads);

    let _relay = stage.relay();

    assert_says(&stage.wait_until(&ids.remove(3), "dead")["last_error"], "lucky");
    ids.iter().for_each(|id| assert_eq!(stage.wait_until(id, "delivered")["attempts"], 1));
    assert_eq!(messages(&stage, "next").len(), 9);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_change_by_a_role_that_may_not_write_the_audit_log_is_made_with_a_warning() {
    let stage = Stage::postgres();
    stage.install_verbs("");
    let url = role(&stage, "on_call");
    stage.publish("verbs", r#"{"do": "cancel"}"#);
    let as_role = |args: &[&str]| stage.outboxd(&[args, &["--database", &url]].concat());
    as_role(&["run", "--once"]).ok();
    assert_says(as_role(&["failures"]).ok(), "cancelled: asked to cancel");

    let redriven = as_role(&["redrive", "--all"]);

    assert_says(
        &redriven.stderr,
        "1 changed; the change was made, but is missing from the audit log",
    );
    assert_eq!(redriven.ok(), "1 dead letter will be retried\n");
}
