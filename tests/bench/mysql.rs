//! MariaDB, or the MySQL that `OUTBOXD_TEST_MYSQLD` names: a drain beside bare SQL, and an idle
//! relay.

use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use outboxd_client::{NewMessage, publish};
use outboxd_core::MessageId;
use outboxd_store::{OnDelivered, StoreOptions};
use outboxd_test_support::mysql::TestMySql;
use sqlx::{AssertSqlSafe, Connection, MySqlConnection, Row};

use crate::cpu;
use crate::drain::{Relays, drain, ratio};
use crate::plugins::{ArrivalRecorder, Component, Native};
use crate::report::{Report, median, percentile};
use crate::stage::{Outbox, PAYLOAD};

pub async fn measure(report: &mut Report, messages: u64, rounds: usize, seconds: u64) {
    let name = if TestMySql::is_mariadb() { "MariaDB" } else { "MySQL" };
    let server = TestMySql::start_with(&["innodb-buffer-pool-size=256M"]);
    let component = Component::load().await;
    // The server tidies up for a while after a drain, so the idle relay comes first.
    idle(&server, &component, report, name, Duration::from_secs(4 * seconds)).await;
    let mut raw = vec![];
    let mut deleted = vec![];
    let mut kept = vec![];
    let mut native = vec![];
    for _ in 0..rounds {
        raw.push(raw_loop(&filled(&server, OnDelivered::Delete, messages).await, messages).await);
        let outbox = filled(&server, OnDelivered::Delete, messages).await;
        native
            .push(drain(&outbox, outboxd_fakes::plugins(Arc::new(Native)), messages, 1).await.rate);
        for (rates, on_delivered) in
            [(&mut deleted, OnDelivered::Delete), (&mut kept, OnDelivered::Keep)]
        {
            let outbox = filled(&server, on_delivered, messages).await;
            rates.push(drain(&outbox, component.handlers(), messages, 1).await.rate);
        }
    }
    report.add(format!("{name} raw SQL loop, delete"), median(&raw), "messages/s");
    report.add(format!("{name} drain, delete on success"), median(&deleted), "messages/s");
    report.add(format!("{name} drain, delivered are kept"), median(&kept), "messages/s");
    report.add_with_target(
        format!("{name} drain, over the raw loop"),
        ratio(&deleted, &raw),
        "x",
        "at least 0.8",
    );
    report.add(
        format!("{name} drain, native handler, over the raw loop"),
        ratio(&native, &raw),
        "x",
    );
}

async fn filled(server: &TestMySql, on_delivered: OnDelivered, messages: u64) -> Outbox {
    let outbox = Outbox::migrated(StoreOptions {
        url: server.database(),
        on_delivered,
        ..Default::default()
    })
    .await;
    let mut connection = connect(&outbox).await;
    for from in (0..messages).step_by(1000) {
        let rows = vec![format!("('t0', '{PAYLOAD}')"); (messages - from).min(1000) as usize];
        run(
            &mut connection,
            format!("insert into outbox (topic, payload) values {}", rows.join(", ")),
        )
        .await;
    }
    run(&mut connection, "analyze table outbox".into()).await;
    outbox
}

/// The simplest loop on the same table: claim 500, commit, delete them, commit. Returns messages
/// per second.
async fn raw_loop(outbox: &Outbox, messages: u64) -> f64 {
    const LOCK: &str = "begin; select hex(id), topic, payload from outbox force index (due)
        where topic = _binary 't0' and phase = _binary 'live' and available_at <= utc_timestamp(6)
        order by topic, phase, available_at, id limit 500 for update skip locked";
    const LEASE: &str = "update outbox
        set state = 'processing', attempts = attempts + 1, available_at = utc_timestamp(6) + interval 30 second";
    let mut connection = connect(outbox).await;
    run(&mut connection, "set session transaction isolation level read committed".into()).await;
    let started = Instant::now();
    let mut drained = 0;
    while drained < messages {
        let rows = sqlx::raw_sql(LOCK).fetch_all(&mut connection).await.expect("claimed");
        assert!(!rows.is_empty(), "the raw loop left messages");
        let ids = rows
            .iter()
            .map(|row| format!("x'{}'", row.get::<&str, _>(0)))
            .collect::<Vec<_>>()
            .join(",");
        run(&mut connection, format!("{LEASE} where id in ({ids}); commit")).await;
        drained += run(&mut connection, format!("delete from outbox where id in ({ids})")).await;
    }
    messages as f64 / started.elapsed().as_secs_f64()
}

/// Measures the CPU time of an idle relay, then the time from a commit to the handler.
async fn idle(
    server: &TestMySql,
    component: &Component,
    report: &mut Report,
    name: &str,
    lasts: Duration,
) {
    let outbox = filled(server, OnDelivered::Keep, 100).await;
    let shares = async || {
        let own = cpu::own();
        let of_server = cpu::of_threads(server.pid());
        tokio::time::sleep(lasts).await;
        let used = [cpu::own() - own, cpu::of_threads(server.pid()).saturating_sub(of_server)];
        used.map(|used| 100.0 * used.div_duration_f64(lasts))
    };
    let [_, by_itself] = shares().await;
    let recorder = ArrivalRecorder::new(component.handlers());
    let relays =
        Relays::start(&outbox, outboxd_fakes::plugins(Arc::new(recorder.clone())), 1).await;
    relays.stats.wait_for_delivered(100).await;
    let [own, of_server] = shares().await;
    report.add_with_target(format!("{name} idle relay: here"), own, "% of a core", "at most 1");
    report.add_with_target(
        format!("{name} idle relay: the server"),
        of_server - by_itself,
        "% of a core",
        "at most 1",
    );

    let mut connection = connect(&outbox).await;
    let mut waits = Vec::new();
    let started = Instant::now();
    while started.elapsed() < lasts {
        // A random pause keeps the producer out of step with the relay's probe.
        tokio::time::sleep(Duration::from_millis(fastrand::u64(100..300))).await;
        let mut transaction = connection.begin().await.expect("begins");
        let published =
            publish(&mut transaction, &Default::default(), NewMessage::from_json("t0", PAYLOAD))
                .await;
        transaction.commit().await.expect("committed");
        let committed = Instant::now();
        let id = MessageId(published.expect("published").id);
        relays.stats.wait_for_delivered(101 + waits.len() as u64).await;
        let arrived = recorder.arrivals.lock().unwrap_or_else(PoisonError::into_inner)[&id];
        waits.push(arrived.saturating_duration_since(committed).as_secs_f64() * 1000.0);
    }
    relays.stop().await;
    report.add_with_target(
        format!("{name} publish to handler, idle, p50"),
        median(&waits),
        "ms",
        "at most 50",
    );
    report.add(format!("{name} publish to handler, idle, p99"), percentile(&waits, 0.99), "ms");
}

async fn connect(outbox: &Outbox) -> MySqlConnection {
    MySqlConnection::connect(&outbox.url).await.expect("connects")
}

async fn run(connection: &mut MySqlConnection, statements: String) -> u64 {
    sqlx::raw_sql(AssertSqlSafe(statements))
        .execute(connection)
        .await
        .expect("executed")
        .rows_affected()
}
