//! Results whose follow-ups make a trigger wait for a row that the application has locked.

use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::wait_for;
use sqlx::{AssertSqlSafe, Connection as _, MySqlConnection, PgConnection};
use tokio::runtime::Runtime;

use super::{POST, install, many, requests, use_defaults, wait_for_count};
use outboxd_test_support::stage::{PATIENCE, Stage};

/// A connection of the application, which can keep a transaction open.
pub struct Application(Connection, Runtime);

enum Connection {
    Postgres(PgConnection),
    MySql(MySqlConnection),
}

impl Application {
    pub fn connect(stage: &Stage) -> Application {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let url = &stage.database;
        let connection = match url.starts_with("mysql") {
            true => Connection::MySql(runtime.block_on(MySqlConnection::connect(url)).unwrap()),
            false => Connection::Postgres(runtime.block_on(PgConnection::connect(url)).unwrap()),
        };
        Application(connection, runtime)
    }

    /// Returns how many rows the statements matched.
    pub fn execute(&mut self, sql: &str) -> u64 {
        let sql = sqlx::raw_sql(AssertSqlSafe(sql.to_owned()));
        match &mut self.0 {
            Connection::Postgres(connection) => {
                self.1.block_on(sql.execute(connection)).unwrap().rows_affected()
            }
            Connection::MySql(connection) => {
                self.1.block_on(sql.execute(connection)).unwrap().rows_affected()
            }
        }
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_locked_row_stops_no_other_topic_and_repeats_no_call_on_postgres() {
    let trigger = "create function paid() returns trigger language plpgsql as
        'begin update orders set payments = payments + 1; return null; end';
        create trigger paid before insert on outbox for each row when (new.topic = 'paid') execute function paid()";
    a_locked_row_stops_no_other_topic_and_repeats_no_call(Stage::postgres(), trigger);
}

#[test]
#[ignore = "needs MariaDB"]
fn a_locked_row_stops_no_other_topic_and_repeats_no_call_on_mysql() {
    let trigger = "create trigger paid after insert on outbox for each row
        if new.topic = 'paid' then update orders set payments = payments + 1; end if";
    a_locked_row_stops_no_other_topic_and_repeats_no_call(Stage::mysql(), trigger);
}

/// The result buffer holds 32 results, and the lock outlasts a lease and its grace period.
fn a_locked_row_stops_no_other_topic_and_repeats_no_call(stage: Stage, trigger: &str) {
    let receiver = Receiver::start();
    let mut application = Application::connect(&stage);
    application.execute("create table orders (payments integer); insert into orders values (0)");
    application.execute(trigger);
    use_defaults(&stage, "[relay]\nconcurrency = 2\nlease = \"6s\"");
    install(
        &stage,
        &receiver,
        "pay",
        "grants.publish = [\"paid\"]",
        &format!("{POST}; publish('paid', {{}});"),
    );
    install(&stage, &receiver, "other", "", POST);
    stage.publish_lines("pay", &many(60, "{}"));
    application.execute("begin; update orders set payments = 0");
    let relay = stage.relay();
    relay.wait_for_log("settling locked rows fails");

    stage.publish_lines("other", &many(40, "{}"));
    wait_for_count(&stage, "other", "delivered", 40);
    let called_at = receiver.received()[0].at;
    assert!(wait_for(PATIENCE, || called_at.elapsed().as_secs() >= 13));
    application.execute("commit");

    wait_for_count(&stage, "pay", "delivered", 60);
    assert_eq!(requests(&receiver, "/pay"), 60);
    assert_eq!(application.execute("update orders set payments = 0 where payments = 60"), 1);
}
