//! Outboxes that share a limited number of connections to a server.

use std::time::Duration;

use futures::future::join_all;
use outboxd_core::{LeaseStatus, Transition};
use outboxd_store::StoreOptions;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::proxy::Proxy;
use tokio::time::{sleep, timeout};

use super::{
    PATIENCE, POLL, Session, Tenant, on_both_servers, options, postgres, servers, tenants,
};
use crate::backend::{LEASE, held};

on_both_servers! {
    more_databases_than_connections_all_deliver_within_the_budget
    locked_outboxes_leave_a_connection_for_renewals_and_settles
    one_locked_outbox_leaves_connections_for_claims
}

/// The server's own list of connections to some databases.
struct Connections {
    session: Session,
    query: String,
}

impl Connections {
    async fn to(urls: &[String], observer: &str) -> Self {
        let names: Vec<&str> =
            urls.iter().map(|url| url.split(['/', '?']).nth(3).expect("a database")).collect();
        let from = match observer.starts_with("mysql") {
            true => "select cast(id as signed) from information_schema.processlist where db",
            false => {
                "select pid::bigint from pg_stat_activity where backend_type = 'client backend' and datname"
            }
        };
        Connections {
            session: Session::open(observer).await,
            query: format!("{from} in ('{}')", names.join("', '")),
        }
    }

    /// A connection that was just closed stays listed for a moment, so only those in two lists
    /// count.
    async fn count(&mut self) -> usize {
        let before = self.session.numbers(&self.query).await;
        sleep(POLL).await;
        self.session.numbers(&self.query).await.iter().filter(|id| before.contains(id)).count()
    }
}

async fn more_databases_than_connections_all_deliver_within_the_budget(database: fn() -> String) {
    const BUDGET: usize = 5;
    let urls: Vec<String> = (0..BUDGET + 3).map(|_| database()).collect();
    let servers = servers(BUDGET);
    let mut connections = Connections::to(&urls, &database()).await;
    let mut most = 0;
    let work = async {
        // Connections are replaced often, which must stay within the budget too.
        let options =
            |url: &String| StoreOptions { connection_age_max: 5 * POLL, ..options(url, "outbox") };
        let tenants = join_all(urls.iter().map(|url| Tenant::open(&servers, options(url)))).await;
        join_all(tenants.iter().map(Tenant::fall_asleep)).await;
        for tenant in &tenants {
            tenant.publish().await;
        }
        join_all(tenants.iter().map(Tenant::deliver_when_woken)).await;
    };
    let watch = async {
        loop {
            most = most.max(connections.count().await);
        }
    };

    tokio::select! { () = work => {}, () = watch => {} }

    assert!((2..=BUDGET).contains(&most), "{most} connections");
    let closed = timeout(PATIENCE, async { while connections.count().await > 0 {} });
    closed.await.expect("the connections close with their outboxes");
}

/// Options whose timeouts outlast the test, so a statement that waits for a lock never ends.
fn with_long_timeouts(url: &str, number: usize) -> StoreOptions {
    let statement_timeout = 10 * PATIENCE;
    let lock_timeout = 10 * PATIENCE;
    StoreOptions { statement_timeout, lock_timeout, ..options(url, &format!("outbox{number}")) }
}

/// Starts more statements on a locked outbox than there are connections, and returns once one waits
/// for the lock.
async fn get_stuck(tenant: &Tenant) {
    for _ in 0..4 {
        let outbox = tenant.store.outbox.clone();
        let admin = tenant.store.admin.clone();
        tokio::spawn(async move { outbox.due_topics().await });
        tokio::spawn(async move { admin.stats().await });
    }
    let waiting = match tenant.options.url.starts_with("mysql") {
        true => {
            "select count(*) from information_schema.processlist where db = database() and state like '%lock'"
        }
        false => {
            "select count(*) from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'"
        }
    };
    let mut session = Session::open(&tenant.options.url).await;
    let stuck = async {
        while session.numbers(waiting).await == [0] {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, stuck).await.expect("a statement waits");
}

async fn locked_outboxes_leave_a_connection_for_renewals_and_settles(database: fn() -> String) {
    let servers = servers(4);
    let url = database();
    let all =
        join_all((0..4).map(|number| Tenant::open(&servers, with_long_timeouts(&url, number))))
            .await;
    let (healthy, locked) = all.split_first().unwrap();
    healthy.publish().await;
    let claim = healthy.claim().await.remove(0);
    let _locks = join_all(locked.iter().map(Tenant::lock)).await;
    join_all(locked.iter().map(get_stuck)).await;

    let writes = async {
        assert_eq!(
            healthy.store.outbox.renew(&[held(&claim)], LEASE).await.unwrap(),
            [LeaseStatus::Held]
        );
        healthy.settle(&claim, Transition::Delivered).await;
    };

    timeout(PATIENCE, writes).await.expect("they wait for no lock");
}

async fn one_locked_outbox_leaves_connections_for_claims(database: fn() -> String) {
    let servers = servers(4);
    let url = database();
    let healthy = Tenant::open(&servers, with_long_timeouts(&url, 0)).await;
    let locked = Tenant::open(&servers, with_long_timeouts(&url, 1)).await;
    healthy.publish().await;
    let _lock = locked.lock().await;
    get_stuck(&locked).await;

    let claims = timeout(PATIENCE, healthy.claim()).await.expect("it waits for no lock");

    assert_eq!(claims.len(), 1);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_connection_has_the_settings_of_its_current_purpose() {
    let tenant = tenants(&servers(4), &postgres(), 1).await.remove(0);
    let record = "create table seen (number serial, is_durable boolean, pid integer);
        create function see() returns trigger language plpgsql as $$ begin
            insert into seen (is_durable, pid) values (current_setting('synchronous_commit') = 'on', pg_backend_pid());
            return new;
        end $$;
        create trigger see before update on {t} for each row execute function see();
        do $$ begin execute format('alter database %I set synchronous_commit = on', current_database()); end $$";
    let mut session = tenant.execute(record).await;
    let tenant = Tenant::open(&servers(4), tenant.options.clone()).await;
    tenant.publish().await;

    tenant.settle(&tenant.claim().await[0], Transition::Delivered).await;

    assert_eq!(session.numbers("select count(distinct pid) from seen").await, [1]);
    assert_eq!(
        session.numbers("select is_durable::integer::bigint from seen order by number").await,
        [0, 1]
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_outboxes_of_a_dropped_database_do_not_each_try_to_connect() {
    let proxy = Proxy::for_socket(TestPostgres::shared().socket());
    let servers = servers(20);
    let url = proxy.postgres_url("dropped");
    let each = (0..300).map(|number| options(&url, &format!("outbox{number}"))).collect::<Vec<_>>();
    let stores = join_all(each.iter().map(|options| servers.connect(options))).await;

    let results =
        join_all(stores.iter().map(|store| store.as_ref().unwrap().outbox.due_topics())).await;

    assert!(
        results.iter().all(|result| result
            .as_ref()
            .unwrap_err()
            .to_string()
            .contains("does not exist"))
    );
    assert!(proxy.opened() < 100, "{} connections", proxy.opened());
}
