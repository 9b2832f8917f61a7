//! The store behind PgBouncer in transaction mode, with two server connections for all clients.

use std::collections::HashSet;
use std::str::FromStr;
use std::time::{Duration, Instant};

use outboxd_client::{NewMessage, Outbox, publish};
use outboxd_core::{LeaseStatus, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::delivery::WakeCause;
use outboxd_store::{
    Listening, Migrated, Notify, Pooler, Selection, Store, StoreOptions, TableName, check_version,
    migrate,
};
use outboxd_test_support::pgbouncer::TestPgBouncer;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::proxy::Proxy;
use sqlx::postgres::PgConnectOptions;
use sqlx::{Connection, PgConnection};

use crate::backend::{LAPSES_MAX, LEASE, TOPIC, TestStore, draft, lane, settlement};

/// Makes an outbox behind the pooler.
async fn pooled() -> (TestStore, StoreOptions) {
    let store = TestStore::postgres().await;
    let pooler = tokio::task::spawn_blocking(TestPgBouncer::shared).await.unwrap();
    let options = StoreOptions {
        url: pooler.url_of(&store.options.url),
        pooler: Pooler::Transaction,
        notify: Notify::PollOnly,
        ..store.options.clone()
    };
    (store, options)
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn many_relays_share_two_server_connections() {
    const MESSAGES: usize = 300;
    let (store, options) = pooled().await;
    store.publish(vec![draft(TOPIC); MESSAGES]).await;
    let relays: Vec<_> = (0..8)
        .map(|_| {
            let options = options.clone();
            tokio::spawn(async move {
                let relay = Store::connect(&options).await.unwrap();
                let mut mine = Vec::new();
                loop {
                    let claims = relay
                        .outbox
                        .claim_oldest(&[lane(TOPIC, 5)], LEASE, LAPSES_MAX)
                        .await
                        .unwrap()
                        .claims;
                    if claims.is_empty() {
                        return mine;
                    }
                    let held: Vec<_> = claims.iter().map(crate::backend::held).collect();
                    assert_eq!(
                        relay.outbox.renew(&held, LEASE).await.unwrap(),
                        vec![LeaseStatus::Held; held.len()]
                    );
                    let settled: Vec<_> = claims
                        .iter()
                        .map(|claim| settlement(claim, Transition::Delivered))
                        .collect();
                    assert_eq!(
                        relay.outbox.settle(&settled).await.unwrap(),
                        vec![LeaseStatus::Held; settled.len()]
                    );
                    mine.extend(claims.into_iter().map(|claim| claim.message.id));
                }
            })
        })
        .collect();

    let mut delivered = Vec::new();
    for relay in relays {
        delivered.extend(relay.await.unwrap());
    }

    assert_eq!(delivered.iter().collect::<HashSet<_>>().len(), delivered.len());
    // A relay that found everything locked by others may have stopped early.
    delivered.extend(store.claim(MESSAGES as u32).await.into_iter().map(|claim| claim.message.id));
    assert_eq!(delivered.len(), MESSAGES);
    let sql = "select count(*) from pg_stat_activity where datname = current_database() and state like 'idle in transaction%'";
    let (open,): (i64,) =
        sqlx::query_as(sql).fetch_one(&mut store.postgres_connection().await).await.unwrap();
    assert_eq!(open, 0);
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn timeouts_hold_behind_the_pooler() {
    let (store, options) = pooled().await;
    let relay =
        Store::connect(&StoreOptions { lock_timeout: Duration::from_millis(200), ..options })
            .await
            .unwrap();
    let mut connection = store.postgres_connection().await;
    let mut lock = connection.begin().await.unwrap();
    sqlx::query("lock table shop.outbox in access exclusive mode")
        .execute(&mut *lock)
        .await
        .unwrap();

    let error = relay
        .outbox
        .claim_oldest(&[lane(TOPIC, 1)], LEASE, LAPSES_MAX)
        .await
        .unwrap_err()
        .to_string();

    assert!(error.contains("55P03"), "{error}");
    lock.rollback().await.unwrap();
    relay.outbox.claim_oldest(&[lane(TOPIC, 1)], LEASE, LAPSES_MAX).await.unwrap();
}

/// The relay's host vanishes between a claim and its commit, and the pooler does not notice.
#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn rows_that_a_lost_host_had_locked_are_free_again_soon() {
    let (store, options) = pooled().await;
    let proxy = Proxy::for_socket(TestPgBouncer::shared().socket());
    let database =
        options.url.split(['/', '?']).find(|part| part.starts_with("test")).expect("its name");
    let options = StoreOptions {
        url: proxy.postgres_url(database),
        statement_timeout: Duration::from_secs(3),
        lock_timeout: Duration::from_secs(3),
        ..options
    };
    let lost = Store::connect(&options).await.unwrap();
    let id = store.publish_one(draft(TOPIC)).await;
    let mut connection = store.postgres_connection().await;
    let mut lock = connection.begin().await.unwrap();
    // Claims read this table. So the claim waits for the lock, and then continues although its
    // client is gone.
    sqlx::query("lock table shop.outbox_control in access exclusive mode")
        .execute(&mut *lock)
        .await
        .unwrap();
    let claim = tokio::spawn(async move {
        lost.outbox.claim_oldest(&[lane(TOPIC, 1)], LEASE, LAPSES_MAX).await
    });
    let waiting = "select count(*) from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'";
    // The watcher needs its own connection: the transaction that holds the lock always sees the
    // same snapshot.
    let mut watcher = store.postgres_connection().await;
    while sqlx::query_scalar::<_, i64>(waiting).fetch_one(&mut watcher).await.unwrap() == 0 {
        if claim.is_finished() {
            panic!("it waited for no lock: {:?}", claim.await);
        }
    }
    proxy.half_open();
    lock.rollback().await.unwrap();
    let begun = Instant::now();

    loop {
        let claims = store.claim(1).await;
        if let [claim] = &claims[..] {
            assert_eq!(claim.message.id, id);
            break;
        }
        assert!(begun.elapsed() < Duration::from_secs(20), "it stays locked");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    claim.await.unwrap().unwrap_err();
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn operator_commands_and_migrations_work_behind_the_pooler() {
    let (store, options) = pooled().await;
    let table = TableName::parse("shop.fresh").unwrap();
    let options = StoreOptions { table, ..options };
    let migrations: Vec<_> = (0..5)
        .map(|_| {
            let options = options.clone();
            tokio::spawn(async move { migrate(&options).await.unwrap() })
        })
        .collect();
    let mut fresh = 0;
    for migration in migrations {
        fresh += usize::from(migration.await.unwrap() == Migrated { from: 0, to: 10 });
    }
    assert_eq!(fresh, 1);
    let relay = Store::connect(&options).await.unwrap();
    relay.admin.pause("t").await.unwrap();
    assert!(relay.admin.stats().await.unwrap()[0].paused);
    relay.admin.ping().await.unwrap();
    let operator = Store::connect(&StoreOptions { table: store.options.table.clone(), ..options })
        .await
        .unwrap();
    let waiting = store.publish(vec![draft(TOPIC)]).await;
    assert_eq!(operator.admin.discard(&Selection::Ids(waiting), 1).await.unwrap(), 1);
    let log = TestPostgres::shared().log();
    assert!(
        !log.contains("there is already a transaction in progress"),
        "two statements begin one transaction"
    );
    drop(store);
}

/// A query that takes two protocol messages is at risk, because a pooler may lend the server
/// connection to another client between them.
#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn relays_that_start_at_once_each_receive_their_own_response() {
    let (_store, options) = pooled().await;
    let relays: Vec<_> = (0..8)
        .map(|_| {
            let options = options.clone();
            tokio::spawn(async move {
                for _ in 0..10 {
                    assert_eq!(
                        check_version(&options).await.unwrap(),
                        Migrated { from: 10, to: 10 }
                    );
                }
            })
        })
        .collect();

    for relay in relays {
        relay.await.unwrap();
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn a_producer_behind_the_pooler_publishes() {
    let (store, options) = pooled().await;
    // Every program behind such a pooler must do without named statements.
    let connect = PgConnectOptions::from_str(&options.url).unwrap().extra_float_digits(None);
    let outbox = Outbox::of(options.table.clone()).behind_pooler();
    for _ in 0..10 {
        let mut connection = PgConnection::connect_with(&connect).await.unwrap();
        let mut transaction = connection.begin().await.unwrap();
        publish(&mut transaction, &outbox, NewMessage::from_json(TOPIC, "{}")).await.unwrap();
        transaction.commit().await.unwrap();
    }

    assert_eq!(store.claim(20).await.len(), 10);
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn a_direct_url_bypasses_the_pooler_for_notifications() {
    let (store, options) = pooled().await;
    let listen_url = Some(store.options.url.clone());
    let relay = Store::connect(&StoreOptions { notify: Notify::Listen, listen_url, ..options })
        .await
        .unwrap();

    assert_is_notified(&store, &relay).await;
}

async fn assert_is_notified(store: &TestStore, relay: &Store) {
    relay.outbox.wait_for_work(Duration::from_millis(30)).await;
    crate::wake::until_a_relay_is_idle(store).await;
    while relay.outbox.wait_for_work(Duration::from_millis(300)).await != WakeCause::Poll {}

    store.publish_one(draft(TOPIC)).await;

    let mut wakes = Vec::new();
    while wakes.iter().all(|wake| *wake == WakeCause::Poll) {
        assert!(wakes.len() < 10);
        wakes.push(relay.outbox.wait_for_work(Duration::from_secs(2)).await);
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn a_direct_url_bypasses_the_pooler_for_vacuum() {
    let (store, options) = pooled().await;
    let listen_url = Some(store.options.url.clone());
    let relay = Store::connect(&StoreOptions { listen_url, ..options }).await.unwrap();

    assert!(crate::vacuum::is_vacuumed_by(&store, &relay).await);
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn a_pooler_in_session_mode_keeps_notifications_and_vacuum() {
    let store = TestStore::postgres().await;
    let url = tokio::task::spawn_blocking(TestPgBouncer::session_mode)
        .await
        .unwrap()
        .url_of(&store.options.url);
    let relay =
        Store::connect(&StoreOptions { url, notify: Notify::Listen, ..store.options.clone() })
            .await
            .unwrap();

    assert!(crate::vacuum::is_vacuumed_by(&store, &relay).await);
    assert_is_notified(&store, &relay).await;
}

/// What both of the pooler's server connections have kept: settings, named statements and channels.
async fn session_state(url: &str) -> Vec<String> {
    const STATE: &str = "begin;
        select name from pg_settings where source = 'session' and name <> all ('{application_name, client_encoding, DateStyle, TimeZone}')
        union all select name from pg_prepared_statements
        union all select pg_listening_channels()";
    let connect = PgConnectOptions::from_str(url).unwrap().extra_float_digits(None);
    let mut clients = Vec::new();
    let mut state = Vec::new();
    for _ in 0..2 {
        let mut client = PgConnection::connect_with(&connect).await.unwrap();
        let rows = sqlx::raw_sql(STATE).fetch_all(&mut client).await.unwrap();
        state.extend(rows.iter().map(|row| sqlx::Row::get::<String, _>(row, 0)));
        clients.push(client);
    }
    state
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn a_busy_pooler_gets_no_session_state_whether_or_not_it_is_declared() {
    for (pooler, listening) in
        [(Pooler::None, Listening::Lost), (Pooler::Transaction, Listening::Never)]
    {
        let (store, options) = pooled().await;
        let options = StoreOptions { pooler, notify: Notify::Listen, ..options };
        let connect = PgConnectOptions::from_str(&options.url).unwrap().extra_float_digits(None);
        let application = async || loop {
            let mut client = PgConnection::connect_with(&connect).await.unwrap();
            for _ in 0..100 {
                sqlx::raw_sql("select pg_sleep(0.002)").execute(&mut client).await.unwrap();
            }
        };
        let relays = async {
            for _ in 0..5 {
                let relay = Store::connect(&options).await.unwrap();
                store.publish_one(draft(TOPIC)).await;
                let claims = relay
                    .outbox
                    .claim_oldest(&[lane(TOPIC, 1)], LEASE, LAPSES_MAX)
                    .await
                    .unwrap()
                    .claims;
                let settled = relay
                    .outbox
                    .settle(&[settlement(&claims[0], Transition::Delivered)])
                    .await
                    .unwrap();
                relay.admin.stats().await.unwrap();
                assert_eq!(settled, [LeaseStatus::Held]);
                assert_eq!(relay.admin.listening(), listening);
            }
            outboxd_store::examine(&options, Duration::from_secs(60)).await.unwrap();
        };

        tokio::select! {
            () = relays => {}
            _ = futures::future::join_all([application(), application(), application()]) => unreachable!(),
        }

        assert_eq!(session_state(&options.url).await, Vec::<String>::new(), "with {pooler:?}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_direct_connection_keeps_its_plans_and_only_a_claim_commits_without_a_flush() {
    let store = TestStore::postgres().await;
    let record = "create table seen (number serial, line text);
        create function see() returns trigger language plpgsql as $$ begin
            insert into shop.seen (line) select concat_ws(' ', current_setting('application_name'), count(*) > 0, s.setting)
            from pg_settings as s, pg_prepared_statements where s.name = 'synchronous_commit' group by s.setting;
            return new;
        end $$;
        create trigger see before update on outbox for each row execute function see();
        do $$ begin execute format('alter database %I set synchronous_commit = on', current_database()); end $$";
    store.execute(record).await.unwrap();
    let store = store.reconnect(|_| {}).await;
    store.publish_one(draft(TOPIC)).await;

    let claims = store.claim(1).await;
    store.settle_one(&claims[0], Transition::Delivered).await;

    let seen = sqlx::query_scalar("select line from shop.seen order by number");
    let seen: Vec<String> = seen.fetch_all(&mut store.postgres_connection().await).await.unwrap();
    assert_eq!(seen, ["outboxd t off", "outboxd t on"]);
}
