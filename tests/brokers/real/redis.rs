//! Redis streams: a single server, replicas, Sentinel and clusters.

use outboxd_brokers::Protocol::Redis;
use outboxd_test_support::wait_for;

use super::{auth, common};
use crate::broker_stage::{BrokerStage as _, numbered};
use crate::servers::programs::{self, PASSWORD, redis_cli};
use crate::servers::{Server, TestBroker};
use outboxd_test_support::daemon::Daemon;
use outboxd_test_support::port::reserve_port;
use outboxd_test_support::stage::{PATIENCE, Stage};

super::common_broker_tests!(Redis);

fn url(servers: &[&Daemon]) -> String {
    let servers: Vec<String> =
        servers.iter().map(|server| format!("127.0.0.1:{}", server.port)).collect();
    format!("redis://shop:{PASSWORD}@{}", servers.join(","))
}

fn wait_for_reply(server: &Daemon, command: &str, words: &str) {
    let answer = || redis_cli(server.port, command);
    assert!(
        wait_for(PATIENCE, || answer().contains(words)),
        "{command} never said {words:?}: {}",
        answer()
    );
}

fn primary_and_replica() -> (Daemon, Daemon) {
    let primary = programs::redis("repl-diskless-sync-delay 0");
    let replica = programs::redis(&format!("replicaof 127.0.0.1 {}", primary.port));
    wait_for_reply(&replica, "INFO replication", "master_link_status:up");
    (primary, replica)
}

/// Two primaries with half of the slots each, and a node without slots. `second` holds more
/// settings of the second.
pub(super) fn cluster(second: &str) -> [Daemon; 3] {
    let buses = [reserve_port(), reserve_port(), reserve_port()];
    let node = |n: usize, more: &str| {
        programs::redis(&format!(
            "cluster-enabled yes\ncluster-port {}\nrepl-diskless-sync-delay 0\n{more}",
            buses[n]
        ))
    };
    let nodes = [node(0, ""), node(1, second), node(2, "")];
    redis_cli(nodes[0].port, "CLUSTER ADDSLOTSRANGE 0 8191");
    redis_cli(nodes[1].port, "CLUSTER ADDSLOTSRANGE 8192 16383");
    for (n, node) in nodes.iter().enumerate() {
        redis_cli(node.port, &format!("CLUSTER SET-CONFIG-EPOCH {}", n + 1));
    }
    for (from, to) in [(1, 0), (2, 0), (1, 2)] {
        redis_cli(
            nodes[from].port,
            &format!("CLUSTER MEET 127.0.0.1 {} {}", nodes[to].port, buses[to]),
        );
    }
    nodes.iter().for_each(|node| wait_for_reply(node, "CLUSTER INFO", "cluster_state:ok"));
    nodes
}

#[test]
fn a_message_waits_while_its_key_holds_another_type() {
    let peer = TestBroker::start(Redis);
    redis_cli(peer.port, "SET orders-later text");
    common::a_message_waits_for_its_destination(&peer, "WRONGTYPE", |key| {
        drop(redis_cli(peer.port, &format!("DEL {key}")))
    });
}

#[test]
fn missing_credentials_or_tls_are_reported() {
    let tls_port = reserve_port();
    let files = "tls-cert-file good.pem\ntls-key-file loopback.key\ntls-ca-cert-file ca.pem";
    let server = programs::redis(&format!("user default off\ntls-port {tls_port}\n{files}"));
    auth::missing_credentials_or_tls_are_reported(
        &TestBroker::of(Redis, Server::Other(server)),
        tls_port,
    );
}

#[test]
fn a_message_waits_while_a_permission_is_revoked() {
    let peer = TestBroker::start(Redis);
    let stage = Stage::sending_to(&peer.url(), "");
    let _relay = stage.relay();
    let first = stage.deliver("orders");

    redis_cli(peer.port, "ACL SETUSER shop -xadd");
    let id = stage.publish("orders", "{}");
    stage.wait_for_retry(&id, &["denied"]);
    redis_cli(peer.port, "ACL SETUSER shop +xadd");

    stage.wait_until(&id, "delivered");
    assert_eq!(peer.ids("orders"), [first, id]);
}

#[test]
fn only_the_message_that_is_too_large_is_dead_lettered() {
    let peer = TestBroker::start(Redis);
    common::only_the_message_that_is_too_large_is_dead_lettered(
        &peer,
        "message_max = \"100KiB\"",
        "brokers.events.message_max",
    );
}

#[test]
fn a_stream_is_trimmed_and_ids_are_remembered_only_if_asked() {
    for (remember, keys) in [("1h", "301"), ("0s", "1")] {
        let peer = TestBroker::start(Redis);
        let stage =
            Stage::sending_to(&peer.url(), &format!("length = 10\nremember = {remember:?}"));
        stage.publish_lines("orders", &numbered(0..300));
        let _relay = stage.relay();

        stage.wait_until_delivered(300);

        assert!((10..=110).contains(&peer.read("orders").len()));
        assert_eq!(redis_cli(peer.port, "DBSIZE"), keys);
    }
}

#[test]
fn by_default_a_long_stream_loses_only_what_every_group_has_acknowledged() {
    let peer = TestBroker::start(Redis);
    let cli = |command: &str| redis_cli(peer.port, command);
    cli("ACL SETUSER shop -xlen");
    cli("XGROUP CREATE orders slow $ MKSTREAM");
    cli("XGROUP CREATE orders fast $");
    cli("EVAL for\tn=1,1001000\tdo\tredis.call('xadd','orders','1-'..n,'a','1')end 0");
    cli("XGROUP SETID orders fast $");
    let stage = Stage::sending_to(&peer.url(), "");
    let relay = stage.relay();
    let keeps = |entry: u32| {
        stage.deliver("orders");
        !cli(&format!("XRANGE orders 1-{entry} 1-{entry}")).is_empty()
    };
    assert!(keeps(1), "a user who may not trim still delivers");
    relay.wait_for_log("cannot be trimmed");
    cli("ACL SETUSER shop +xlen");

    assert!(keeps(1), "it is unread");
    cli("XREADGROUP GROUP slow worker COUNT 1 STREAMS orders >");
    cli("XGROUP SETID orders slow 1-550");
    assert!(keeps(1), "it is pending");
    cli("XACK orders slow 1-1");
    assert!(!keeps(1) && keeps(551));
    cli("XGROUP DESTROY orders slow");
    assert!(!keeps(551) && keeps(1100));
}

#[test]
fn a_full_server_takes_messages_only_once_its_stream_can_be_trimmed() {
    let peer = TestBroker::start(Redis);
    let cli = |command: &str| redis_cli(peer.port, command);
    cli("XGROUP CREATE orders slow $ MKSTREAM");
    cli("EVAL for\tn=1,1050000\tdo\tredis.call('xadd','orders','1-'..n,'a','1')end 0");
    cli("CONFIG SET maxmemory 1");
    let stage = Stage::sending_to(&peer.url(), "");
    let id = stage.publish("orders", "{}");
    let relay = stage.relay();

    relay.wait_for_log("OOM");
    assert_eq!(cli("XLEN orders"), "1050000");
    cli("XGROUP SETID orders slow $");

    stage.wait_until(&id, "delivered");
}

#[test]
fn messages_follow_the_primary_among_the_servers() {
    let (primary, replica) = primary_and_replica();
    let stage = Stage::sending_to(&url(&[&replica, &primary]), "");
    let _relay = stage.relay();
    stage.deliver("orders");

    redis_cli(primary.port, "FAILOVER");
    wait_for_reply(&replica, "INFO replication", "role:master");
    stage.deliver("orders");

    assert_eq!(redis_cli(replica.port, "XLEN orders"), "2");
}

#[test]
fn messages_follow_the_primary_that_the_sentinels_name() {
    let (primary, replica) = primary_and_replica();
    let sentinel = programs::sentinel(&primary, "");
    let stage = Stage::sending_to(&url(&[&sentinel]), "sentinel = \"shop\"");
    let _relay = stage.relay();
    stage.deliver("orders");
    wait_for_reply(&replica, "XLEN orders", "1");
    wait_for_reply(&sentinel, "SENTINEL REPLICAS shop", "master-link-status\nok");

    primary.kill();
    stage.deliver("orders");

    assert_eq!(redis_cli(replica.port, "XLEN orders"), "2");
}

#[test]
fn sentinels_can_have_a_user_of_their_own() {
    let primary = programs::redis("");
    let users = "user default off\nuser finder on >finder-canary +sentinel|get-master-addr-by-name";
    let sentinel = programs::sentinel(&primary, users);
    let keys = "sentinel = \"shop\"\nsentinel_password = { file = \"password\" }";
    let stage = Stage::sending_to(&url(&[&sentinel]), keys);
    std::fs::write(stage.path().join("password"), "finder-canary").unwrap();
    stage.wait_for_finding("fail", "check sentinel_user");

    stage.broker(&url(&[&sentinel]), &format!("{keys}\nsentinel_user = \"finder\""));

    let _relay = stage.relay();
    stage.deliver("orders");
}

#[test]
fn a_cluster_takes_streams_of_all_nodes_also_after_a_failover() {
    let [first, second, spare] = cluster("");
    wait_for_reply(
        &spare,
        &format!("CLUSTER REPLICATE {}", redis_cli(second.port, "CLUSTER MYID")),
        "OK",
    );
    let streams = ["orders1", "orders2", "orders3", "orders4", "orders{eu}"];
    let stage = Stage::sending_to(&url(&[&first]), "");
    let _relay = stage.relay();
    streams.iter().for_each(|stream| drop(stage.deliver(stream)));
    assert!([&first, &second].iter().all(|node| redis_cli(node.port, "DBSIZE") != "0"));
    wait_for_reply(&spare, "DBSIZE", &redis_cli(second.port, "DBSIZE"));

    second.kill();
    redis_cli(spare.port, "CLUSTER FAILOVER TAKEOVER");
    streams.iter().for_each(|stream| drop(stage.deliver(stream)));

    assert_eq!(streams.map(|stream| redis_cli(first.port, &format!("XLEN {stream}"))), ["2"; 5]);
}

#[test]
fn the_addresses_that_a_cluster_announces_are_checked_against_private_networks() {
    let nodes = cluster("bind 127.0.0.1 127.0.0.2\ncluster-announce-ip 127.0.0.2");

    let stage = Stage::sending_to(&url(&[&nodes[0]]), "private_networks = [\"127.0.0.1\"]");

    stage.wait_for_finding("fail", "add \"127.0.0.2\" to private_networks");
}

#[test]
fn a_cluster_whose_primaries_cannot_be_reached_fails_the_doctor() {
    let settings = format!(
        "cluster-enabled yes\ncluster-port {}\ncluster-announce-port {}",
        reserve_port(),
        reserve_port()
    );
    let node = programs::redis(&settings);
    let stage = Stage::sending_to(&url(&[&node]), "");
    stage.wait_for_finding("fail", "has assigned no slots");

    redis_cli(node.port, "CLUSTER ADDSLOTSRANGE 0 16383");

    stage.wait_for_finding("fail", "the cluster announces its node as");
}
