//! The plugin `redis` with a cluster of three servers.

use outboxd_test_support::{guests, wait_for};

use outboxd_test_support::port::reserve_port;
use outboxd_test_support::redis::Redis;
use outboxd_test_support::stage::{PATIENCE, Stage};

/// Three primaries, each with a third of the slots.
fn cluster() -> [Redis; 3] {
    let buses = [(); 3].map(|()| reserve_port());
    let nodes =
        buses.map(|bus| Redis::start_with(&format!("cluster-enabled yes\ncluster-port {bus}")));
    for (node, (epoch, first, last)) in
        nodes.iter().zip([(1, 0, 5460), (2, 5461, 10922), (3, 10923, 16383)])
    {
        node.ask(&["CLUSTER", "SET-CONFIG-EPOCH", &epoch.to_string()]);
        node.ask(&["CLUSTER", "ADDSLOTSRANGE", &first.to_string(), &last.to_string()]);
        node.ask(&[
            "CLUSTER",
            "MEET",
            "127.0.0.1",
            &nodes[0].port().to_string(),
            &buses[0].to_string(),
        ]);
    }
    let is_ready = |node: &Redis| {
        let info = node.ask(&["CLUSTER", "INFO"]);
        info.contains("cluster_state:ok")
            && info.contains("cluster_known_nodes:3")
            && info.contains("cluster_size:3")
    };
    assert!(wait_for(PATIENCE, || nodes.iter().all(is_ready)), "the cluster does not come about");
    nodes
}

/// Installs the plugin with the address of the first node and with permissions for those in
/// `granted`.
fn stage_for(nodes: &[Redis], granted: &[Redis], settings: &str) -> Stage {
    let stage = Stage::sqlite();
    let granted: Vec<String> = granted.iter().map(|node| format!("{:?}", node.address())).collect();
    stage.configure(&format!("tcp = [{}]", granted.join(", ")));
    let manifest = include_str!("direct.toml")
        .replace("tcp = [\"redis.internal:6379\"]", &format!("tcp = [{}]", granted.join(", ")))
        .replace("redis.internal:6379", &nodes[0].address());
    stage.install("redis", &guests::plugin("redis"), &format!("{manifest}{settings}\n"));
    stage
}

/// Reads the entries of a stream from the node that has it.
fn entries(nodes: &[Redis], stream: &str) -> usize {
    let count = |node: &Redis| {
        node.try_ask(&["XLEN", stream]).map_or(0, |length| length.parse().expect("a number"))
    };
    nodes.iter().map(count).sum()
}

#[test]
fn each_message_reaches_the_node_that_has_its_stream_once() {
    let nodes = cluster();
    let stage = stage_for(&nodes, &nodes, "");
    let streams: Vec<String> = (0..12).map(|n| format!("events.{n}")).collect();
    for stream in &streams {
        stage.publish_lines(stream, &["1".into(), "2".into(), "3".into()]);
    }
    let _relay = stage.relay();

    let arrived = wait_for(PATIENCE, || streams.iter().all(|stream| entries(&nodes, stream) == 3));

    assert!(
        arrived,
        "{:?}",
        streams.iter().map(|stream| entries(&nodes, stream)).collect::<Vec<_>>()
    );
    assert!(
        nodes.iter().all(|node| node.ask(&["DBSIZE"]) != "0"),
        "each node has some of the streams"
    );
}

#[test]
fn a_stream_with_a_hash_tag_of_its_own_takes_messages_once() {
    let nodes = cluster();
    let stage = stage_for(&nodes, &nodes, "stream = \"shop{eu}events\"");
    let ids = stage.publish_lines("events.order", &["1".into(), "2".into()]);
    let _relay = stage.relay();

    stage.wait_until_delivered(ids.len());

    assert_eq!(entries(&nodes, "shop{eu}events"), 2);
}

#[test]
fn the_error_for_a_node_without_a_grant_names_the_node_and_the_fix() {
    let nodes = cluster();
    let stage = stage_for(&nodes, &nodes[..1], "");
    // CRC16 puts this stream on the second or third node.
    let stream = (0..).map(|n| format!("events.{n}")).find(|name| {
        let slot: u16 = nodes[0].ask(&["CLUSTER", "KEYSLOT", name]).parse().expect("a slot");
        slot > 5460
    });
    let id = stage.publish(&stream.expect("a name"), "{}");
    let _relay = stage.relay();

    let names_the_fix = |error: &str| {
        nodes[1..].iter().any(|node| error.contains(&node.address()))
            && error.contains("[grants] tcp")
    };
    let is_reported =
        wait_for(PATIENCE, || stage.show(&id)["last_error"].as_str().is_some_and(names_the_fix));

    assert!(is_reported, "{:#}", stage.show(&id));
}
