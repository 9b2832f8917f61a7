//! A running relay follows a promoted replica and rotated credentials.

mod lost_commits;

use std::path::PathBuf;
use std::time::Duration;

use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::proxy::Proxy;
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::{skip, wait_for};
use serde_json::Value;

use outboxd_test_support::http::wait_until;
use outboxd_test_support::sql::number;
use outboxd_test_support::stage::{PATIENCE, Stage};

/// The promise of the documentation.
const RESUMES_WITHIN: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
enum OldPrimary {
    Killed,
    /// It becomes read-only, and its connections stay open.
    Demoted,
}

/// A primary and its replica.
struct Pair<'a> {
    /// Simulates the host name: new connections go to its current target, and open ones stay where
    /// they are.
    name: Proxy,
    url: String,
    replica_url: String,
    replica_socket: PathBuf,
    stop_replication: &'a dyn Fn(),
    end_primary: &'a dyn Fn(),
    promote_replica: &'a dyn Fn(),
}

fn fail_over(pair: Pair) {
    let stage = Stage::on(pair.url);
    let receiver = Receiver::start();
    stage.install_webhook(&receiver.url("/"));
    stage.lease("3s");
    let on_replica =
        |args: &[&str]| stage.outboxd(&[args, &["--database", &pair.replica_url]].concat());
    let wait_on_replica = |id: &str, state: &str, within: Duration| {
        let show = || {
            serde_json::from_str::<Value>(&on_replica(&["messages", "show", id, "--json"]).stdout)
        };
        assert!(
            wait_for(within, || show().is_ok_and(|message| message["state"] == state)),
            "not {state}: {:?}",
            show()
        );
    };
    // A relay that dies leaves a leased message behind. Its topic is paused until the failover,
    // which keeps the other relay idle.
    receiver.script([Answer::status(200).after(Duration::from_secs(3600))]);
    let leased = stage.publish("orders", "1");
    let doomed = stage.relay();
    assert!(wait_for(PATIENCE, || receiver.count() == 1), "{}", doomed.log());
    stage.outboxd(&["pause", "orders"]).ok();
    doomed.kill();
    let waiting = stage.publish("orders", "2");
    wait_on_replica(&waiting, "pending", PATIENCE);
    wait_on_replica(&leased, "processing", PATIENCE);
    let mut relay = stage.relay_with(&["--admin", "127.0.0.1:0"]);
    let admin = relay.admin();
    wait_until(&admin, "/readyz", "HTTP/1.1 200");

    (pair.end_primary)();
    relay.wait_for_log("claiming fails");
    wait_until(&admin, "/readyz", "HTTP/1.1 503");
    (pair.promote_replica)();
    on_replica(&["resume", "orders"]).ok();
    let new = on_replica(&["publish", "orders", "--payload", "3"]).ok().trim().to_owned();
    pair.name.redirect_to(pair.replica_socket.clone());

    for id in [&new, &waiting, &leased] {
        wait_on_replica(id, "delivered", RESUMES_WITHIN);
    }
    wait_until(&admin, "/readyz", "HTTP/1.1 200");
    let received = receiver.received();
    let times = |id: &str| received.iter().filter(|request| request.id() == id).count();
    assert!(times(&new) >= 1 && times(&waiting) >= 1 && times(&leased) >= 2, "{received:?}");
    assert!(relay.is_running());
}

fn fail_over_postgres(old: OldPrimary, scenario: fn(Pair)) {
    let primary = TestPostgres::start();
    let standby = primary.standby();
    let name = Proxy::for_postgres(primary.socket_folder());
    scenario(Pair {
        url: name.postgres_url("postgres"),
        name,
        replica_url: standby.url(),
        replica_socket: standby.socket(),
        stop_replication: &|| {
            standby.execute("alter system set primary_conninfo = ''");
            standby.execute("select pg_reload_conf()");
            assert!(wait_for(PATIENCE, || number(
                &primary.url(),
                "select count(*) from pg_stat_replication"
            ) == 0));
        },
        end_primary: &|| match old {
            OldPrimary::Killed => primary.kill(),
            OldPrimary::Demoted => {
                primary.execute("alter system set default_transaction_read_only = on");
                primary.execute("select pg_reload_conf()");
            }
        },
        promote_replica: &|| standby.execute("select pg_promote()"),
    });
}

fn fail_over_mariadb(old: OldPrimary, scenario: fn(Pair)) {
    if !TestMySql::is_mariadb() {
        skip("MariaDB, whose statements set up the replication: unset OUTBOXD_TEST_MYSQLD");
    }
    let primary = TestMySql::start_with(&["server-id=1", "log-bin=binlog"]);
    let replica = TestMySql::start_with(&["server-id=2", "read-only=1"]);
    let name = Proxy::for_socket(primary.socket());
    let replication = Proxy::for_socket(primary.socket());
    let source = format!(
        "master_host = '127.0.0.1', master_port = {}, master_user = 'root'",
        replication.port()
    );
    replica.execute(&format!("change master to {source}; start slave")).unwrap();
    let url = primary.database();
    let socket = |server: &TestMySql| server.socket().display().to_string();
    scenario(Pair {
        url: TestMySql::url_through(&name, &url),
        name,
        replica_url: url.replace(&socket(&primary), &socket(&replica)),
        replica_socket: replica.socket(),
        stop_replication: &|| replica.execute("stop slave").unwrap(),
        end_primary: &|| match old {
            OldPrimary::Killed => primary.kill(),
            OldPrimary::Demoted => primary.execute("set global read_only = 1").unwrap(),
        },
        promote_replica: &|| {
            replica.execute("stop slave; reset slave all; set global read_only = 0").unwrap()
        },
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn postgres_standby_takes_over_from_a_killed_primary() {
    fail_over_postgres(OldPrimary::Killed, fail_over);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn postgres_standby_takes_over_from_a_demoted_primary() {
    fail_over_postgres(OldPrimary::Demoted, fail_over);
}

#[test]
#[ignore = "needs MariaDB"]
fn mariadb_replica_takes_over_from_a_killed_primary() {
    fail_over_mariadb(OldPrimary::Killed, fail_over);
}

#[test]
#[ignore = "needs MariaDB"]
fn mariadb_replica_takes_over_from_a_demoted_primary() {
    fail_over_mariadb(OldPrimary::Demoted, fail_over);
}

#[test]
#[ignore = "needs MariaDB"]
fn mysql_password_in_a_url_file_is_rotated_without_a_restart() {
    let server = TestMySql::shared();
    let stage = Stage::mysql();
    let receiver = Receiver::start();
    stage.install_webhook(&receiver.url("/"));
    server
        .execute("create user rotated@localhost identified by 'first-canary'; grant all on *.* to rotated@localhost")
        .unwrap();
    let proxy = Proxy::for_socket(server.socket());
    let file = stage.path().join("url");
    let write_url = |password: &str| {
        // The proxy leads to a Unix socket, where the driver can send MySQL 8 a new password only
        // through TLS.
        let url =
            TestMySql::url_through(&proxy, &stage.database).replace("=disabled", "=preferred");
        let url = url.replace("mysql://root", &format!("mysql+pymysql://rotated:{password}"));
        std::fs::write(&file, format!("{url}&charset=utf8\n")).unwrap();
    };
    write_url("first-canary");
    let config = std::fs::read_to_string(stage.config()).unwrap();
    let config =
        config.replace(&format!("{:?}", stage.database), &format!("{{ file = {file:?} }}"));
    std::fs::write(stage.config(), config).unwrap();
    let relay = stage.relay();
    stage.wait_until(&stage.publish("orders", "1"), "delivered");

    server.execute("alter user rotated@localhost identified by 'second-canary'").unwrap();
    proxy.cut();
    write_url("second-canary");

    stage.wait_until(&stage.publish("orders", "2"), "delivered");
    assert!(!relay.log().contains("canary"), "{}", relay.log());
}

#[test]
#[ignore = "needs PostgreSQL"]
fn postgres_relay_is_not_ready_while_its_claims_are_rejected() {
    let server = TestPostgres::start();
    let stage = Stage::on(server.url());
    stage.install_verbs("");
    server.execute("create role relay login; grant all on all tables in schema public to relay");
    server.execute("grant all on all sequences in schema public to relay");
    let url = server.url().replace("user=postgres", "user=relay");
    let relay = stage.relay_with(&["--admin", "127.0.0.1:0", "--database", &url]);
    let admin = relay.admin();
    wait_until(&admin, "/readyz", "HTTP/1.1 200");

    server.execute("revoke update on outbox from relay");
    stage.publish("verbs", "{}");
    wait_until(&admin, "/readyz", "cannot write");

    server.execute("grant update on outbox to relay");
    wait_until(&admin, "/readyz", "HTTP/1.1 200");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_plugin_cannot_reach_the_address_that_postgres_has_moved_to() {
    let stage = Stage::postgres();
    let [old, new] = [(); 2].map(|()| Proxy::for_postgres(TestPostgres::shared().socket_folder()));
    let name = stage.database.split(['/', '?']).nth(3).expect("the database's name");
    stage.install_webhook(&format!("http://127.0.0.1:{}/", new.port()));
    let file = stage.path().join("url");
    std::fs::write(&file, old.postgres_url(name)).unwrap();
    let config = std::fs::read_to_string(stage.config()).unwrap();
    let config =
        config.replace(&format!("{:?}", stage.database), &format!("{{ file = {file:?} }}"));
    std::fs::write(stage.config(), config).unwrap();
    let relay = stage.relay();
    relay.wait_for_log("delivering from");

    std::fs::write(&file, new.postgres_url(name)).unwrap();
    drop(old);
    let id = stage.publish("orders", "1");

    let is_refused = || stage.show(&id).to_string().contains("own listener or its database");
    assert!(wait_for(PATIENCE, is_refused), "{}", stage.show(&id));
}
