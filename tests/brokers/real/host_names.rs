//! Host names whose addresses the test chooses, in a hosts file that only outboxd sees.

use std::io::Write as _;
use std::process::{Command, Stdio};

use outboxd_brokers::Protocol::{Kafka, Redis};
use outboxd_test_support::tools::unshare;
use outboxd_test_support::wait_for;

use crate::broker_stage::BrokerStage as _;
use crate::servers::programs::redis_cli;
use crate::servers::{Server, TestBroker, programs};
use outboxd_test_support::stage::{PATIENCE, Stage};

/// Writes over the file without emptying it, so that no lookup misses the name and asks a name
/// server.
fn point_name_at(stage: &Stage, addresses: &[&str]) {
    let lines: String =
        addresses.iter().map(|address| format!("{address} broker.test\n")).collect();
    let hosts = std::fs::File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(stage.path().join("hosts"));
    hosts
        .and_then(|mut hosts| hosts.write_all(lines.as_bytes()))
        .expect("the hosts file is written");
}

/// An outboxd command that reads the stage's hosts file.
fn with_hosts(stage: &Stage, command: &str) -> Command {
    let outboxd = stage.command(&Vec::from_iter(command.split(' ')));
    let mut shell = unshare(&["--user", "--map-root-user", "--mount"]);
    shell.args(["sh", "-c", "mount --bind hosts /etc/hosts && exec \"$@\"", "sh"]);
    shell.current_dir(stage.path()).stdin(Stdio::null());
    shell.arg(outboxd.get_program()).args(outboxd.get_args());
    shell.envs(outboxd.get_envs().filter_map(|(name, value)| Some((name, value?))));
    shell
}

/// librdkafka tries the addresses in a random order, and reports that all brokers are down after
/// the first.
#[test]
fn kafka_is_found_at_one_of_several_addresses() {
    let peer = TestBroker::shared(Kafka);
    let stage =
        Stage::sending_to(&format!("kafka://broker.test:{}", peer.port), "timeout = \"20s\"");
    point_name_at(&stage, &["127.0.0.1", "127.0.0.2", "127.0.0.3"]);
    let mut doctor = with_hosts(&stage, "doctor --all");

    for _ in 0..4 {
        let said = String::from_utf8(doctor.output().unwrap().stdout).unwrap();

        assert!(said.lines().any(|line| line.starts_with("ok    broker")), "{said}");
    }
}

#[test]
fn the_connection_follows_a_name_although_the_old_address_still_works() {
    let server = programs::redis("bind 127.0.0.1 127.0.0.2");
    let peer = TestBroker::of(Redis, Server::Other(server));
    let stage = Stage::sending_to(&peer.url().replace("127.0.0.1", "broker.test"), "");
    point_name_at(&stage, &["127.0.0.1"]);
    let run = with_hosts(&stage, "run");
    let _relay = stage.spawn(run);
    stage.deliver("orders");

    point_name_at(&stage, &["127.0.0.2"]);

    let has_moved = || {
        let clients = redis_cli(peer.port, "CLIENT LIST");
        let relays: Vec<&str> = clients.lines().filter(|line| line.contains("user=shop")).collect();
        matches!(relays[..], [only] if only.contains("laddr=127.0.0.2:"))
    };
    assert!(wait_for(PATIENCE, has_moved));
    assert_eq!(stage.show(&stage.deliver("orders"))["attempts"], 1);
}

#[test]
fn a_dual_stack_name_works_with_one_family_allowed() {
    let peer = TestBroker::start(Redis);
    let stage = Stage::sending_to(&peer.url().replace("127.0.0.1", "broker.test"), "");
    point_name_at(&stage, &["::1", "127.0.0.1"]);
    let run = with_hosts(&stage, "run");

    let _relay = stage.spawn(run);

    stage.deliver("orders");
}
