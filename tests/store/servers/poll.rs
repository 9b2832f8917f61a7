//! The poll and the listener that several outboxes share.

use std::time::Duration;

use futures::future::join_all;
use outboxd_core::Transition;
use outboxd_fakes::Shortcuts as _;
use outboxd_store::delivery::WakeCause;
use outboxd_store::{Listening, Notify, Selection, ServerOptions, Servers, Store, StoreOptions};
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::proxy::Proxy;
use tokio::time::{sleep, timeout};

use super::{
    FOREVER, PATIENCE, POLL, Session, Tenant, on_both_servers, options, postgres, servers, tenants,
};
use crate::backend::{LAPSES_MAX, TOPIC, lane};

on_both_servers! {
    only_the_outbox_with_a_message_is_woken
    the_poll_finds_work_that_no_publish_announces
    a_dropped_or_locked_outbox_is_woken_and_the_others_are_still_polled
}

fn unnotified(url: &str, number: usize) -> StoreOptions {
    StoreOptions { notify: Notify::PollOnly, ..options(url, &format!("outbox{number}")) }
}

async fn only_the_outbox_with_a_message_is_woken(database: fn() -> String) {
    let all = tenants(&servers(20), &database(), 2).await;
    join_all(all.iter().map(Tenant::fall_asleep)).await;

    all[1].publish().await;

    all[1].deliver_when_woken().await;
    assert!(all[0].store.outbox.watches() && all[0].stays_asleep().await);
}

async fn the_poll_finds_work_that_no_publish_announces(database: fn() -> String) {
    let tenant = Tenant::open(&servers(20), unnotified(&database(), 0)).await;
    let other = Store::connect(&tenant.options).await.unwrap();
    tenant.publish().await;

    // The lease of a relay that died expires.
    let claimed =
        other.outbox.claim_oldest(&[lane(TOPIC, 1)], 10 * POLL, LAPSES_MAX).await.unwrap();
    assert_eq!(claimed.claims.len(), 1);
    let claim = tenant.claim_when_woken().await;

    // An operator of another process makes a message due.
    tenant.settle(&claim, Transition::Delivered).await;
    tenant
        .execute(
            "update {t} set state = 'pending', delivered_at = null, available_at = '2999-01-01'",
        )
        .await;
    tenant.fall_asleep().await;
    assert_eq!(other.admin.retry_now(&Selection::Ids(vec![claim.message.id]), 1).await.unwrap(), 1);
    tenant.deliver_when_woken().await;

    // A producer records a cancellation.
    tenant.fall_asleep().await;
    let key = if tenant.options.url.starts_with("mysql") { "`key`" } else { "key" };
    let id = claim.message.id;
    tenant
        .execute(&format!(
            "insert into {{t}}_control (topic, {key}) values ('{TOPIC}', '{id} deleted')"
        ))
        .await;
    tenant.woken().await;
    assert_eq!(tenant.store.admin.complete_cancellations(10).await.unwrap(), 1);

    // A key's pause ends.
    tenant.fall_asleep().await;
    tenant
        .execute(&format!(
            "insert into {{t}}_keys (topic, {key}, free_at) values ('{TOPIC}', 'k', '2001-01-01')"
        ))
        .await;
    tenant.woken().await;
    assert_eq!(tenant.store.outbox.due_topics().await.unwrap().topics.len(), 1);
}

async fn a_dropped_or_locked_outbox_is_woken_and_the_others_are_still_polled(
    database: fn() -> String,
) {
    let servers = servers(20);
    let url = database();
    let all = join_all((0..4).map(|number| Tenant::open(&servers, unnotified(&url, number)))).await;
    let [dropped, locked, healthy, idle] = &all[..] else { unreachable!() };
    join_all(all.iter().map(Tenant::fall_asleep)).await;

    dropped.execute("drop table {t} cascade").await;
    let lock = locked.lock().await;
    dropped.woken().await;
    locked.woken().await;
    healthy.publish().await;

    healthy.deliver_when_woken().await;
    assert!(dropped.store.outbox.due_topics().await.is_err());
    assert!(idle.stays_asleep().await);
    drop(lock);
    locked.publish().await;
    locked.deliver_when_woken().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_due_message_behind_many_delayed_ones_is_found() {
    let tenant = Tenant::open(&servers(20), unnotified(&postgres(), 0)).await;
    let delayed = "insert into {t} (topic, payload, available_at) select 'a', '{}', '2999-01-01' from generate_series(1, 600)";
    tenant.execute(delayed).await;
    tenant.fall_asleep().await;

    tenant.execute(delayed).await;
    tenant.publish().await;

    tenant.deliver_when_woken().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn one_listener_wakes_each_outbox_without_a_poll() {
    let servers = Servers::new(ServerOptions { connections_max: 20, poll_interval: FOREVER });
    let url = postgres();
    let all = tenants(&servers, &url, 3).await;
    join_all(all.iter().map(Tenant::fall_asleep)).await;
    let mut session = Session::open(&url).await;

    for tenant in &all {
        let sleepers = format!("select count(*) from {}_sleepers", tenant.options.table);
        let announced = async {
            while session.numbers(&sleepers).await == [0] {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(PATIENCE, announced).await.expect("producers are asked to notify");
        tenant.publish().await;

        assert_eq!(
            timeout(PATIENCE, tenant.store.outbox.wait_for_work(FOREVER)).await,
            Ok(WakeCause::Publish)
        );
        assert_eq!(tenant.store.admin.listening(), Listening::Yes);
    }
    let listeners = "select count(*) from pg_stat_activity
        where datname = current_database() and application_name = 'outboxd listener'";
    assert_eq!(session.numbers(listeners).await, [1]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_lost_connection_wakes_nobody_and_a_lost_database_everybody() {
    let server = TestPostgres::shared();
    let url = postgres();
    let proxy = Proxy::for_socket(server.socket());
    let name = url.split(['/', '?']).nth(3).unwrap();
    let servers = servers(20);
    let through = proxy.postgres_url(name);
    let all =
        join_all((0..2).map(|number| Tenant::open(&servers, unnotified(&through, number)))).await;
    join_all(all.iter().map(Tenant::fall_asleep)).await;

    proxy.cut();
    assert!(all[0].stays_asleep().await && all[1].stays_asleep().await);

    server.execute(&format!("alter database {name} set default_transaction_read_only = on"));
    proxy.cut();
    join_all(all.iter().map(Tenant::woken)).await;
    assert!(all[0].store.outbox.due_topics().await.unwrap_err().to_string().contains("read-only"));
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn more_files_than_connections_are_each_woken_by_a_write() {
    outboxd_test_support::tools::linux_only();
    let folder = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
    let url = |number| format!("sqlite:{}/{number}.db", folder.path().display());
    let servers = servers(20);
    let all =
        join_all((0..80).map(|number| Tenant::open(&servers, options(&url(number), "outbox"))))
            .await;
    for tenant in &all {
        assert!(tenant.store.outbox.due_topics().await.unwrap().topics.is_empty());
    }
    join_all(all.iter().map(Tenant::fall_asleep)).await;

    let files = std::fs::read_dir("/proc/self/fd")
        .unwrap()
        .flatten()
        .flat_map(|file| file.path().read_link());
    let open = files.filter(|path| {
        path.starts_with(folder.path()) && path.extension().is_some_and(|end| end == "db")
    });
    assert!((1..=64).contains(&open.count()));
    for tenant in all.iter().step_by(20) {
        tenant.publish().await;
        tenant.deliver_when_woken().await;
    }
}
