//! An incident, as the guides describe it: two relays under the systemd unit's rules, a target that
//! breaks, a relay that is killed, the admin UI, a redrive, and an upgrade of the binary. No
//! message is lost.

use std::collections::BTreeSet;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;

use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::wait_for;
use serde_json::Value;

use crate::operations::{UNIT, run};
use crate::service::wait_for_notification;
use outboxd_test_support::http::{get, wait_until};
use outboxd_test_support::stage::{PATIENCE, RelayProcess, Stage};

/// Reads the value of `key` in the systemd unit.
fn unit(key: &str) -> &'static str {
    let lines = UNIT.lines().filter_map(|line| line.split_once('='));
    lines
        .filter(|(name, _)| *name == key)
        .map(|(_, value)| value)
        .next()
        .expect("the unit has the key")
}

/// A relay on its own host, with a service manager.
struct Service<'a> {
    stage: &'a Stage,
    /// Path that replaces `/usr/bin/outboxd`.
    installed: &'a Path,
    address: String,
    notifications: UnixDatagram,
    socket: PathBuf,
    process: Option<RelayProcess>,
}

impl<'a> Service<'a> {
    fn start(stage: &'a Stage, installed: &'a Path, number: u32) -> Service<'a> {
        let socket = stage.path().join(format!("notify-{number}"));
        let notifications = UnixDatagram::bind(&socket).expect("bound");
        notifications.set_read_timeout(Some(PATIENCE)).expect("set");
        // Each host has its own address, here one of loopback that no other process of this machine
        // uses.
        let [high, middle, low] = [16, 8, 0].map(|bits| (std::process::id() >> bits) & 0xff);
        let address = format!("127.{}.{middle}.{low}:{}", high + 1, 8787 + number);
        let mut service =
            Service { stage, installed, address, notifications, socket, process: None };
        service.launch();
        service
    }

    /// Runs `ExecStart=` and waits until the relay is ready.
    fn launch(&mut self) {
        assert_eq!(unit("Type"), "notify");
        let exec =
            unit("ExecStart").replace("/usr/bin/outboxd", self.installed.to_str().expect("text"));
        let exec =
            exec.replace("/etc/outboxd/outboxd.toml", self.stage.config().to_str().expect("text"));
        let mut command = Command::new("env");
        command.args(exec.split(' ')).current_dir(self.stage.path());
        command
            .env("OUTBOXD_CACHE", outboxd_test_support::stage::cache())
            .env("OUTBOXD_ADMIN", &self.address);
        command.env("NOTIFY_SOCKET", &self.socket);
        self.process = Some(self.stage.spawn(command));
        wait_for_notification(&self.notifications, "READY=1");
    }

    /// Does what `systemctl restart` does.
    fn restart(&mut self) {
        let (status, _) = self.process.take().expect("it runs").terminate();
        assert!(status.success());
        self.launch();
    }

    /// Kills the relay and starts it again.
    fn kill_and_restart(&mut self) {
        self.process.take().expect("it runs").kill();
        assert_eq!(unit("Restart"), "always");
        self.launch();
    }

    /// Path of the running program.
    fn binary(&self) -> PathBuf {
        outboxd_test_support::tools::linux_only();
        let pid = self.process.as_ref().expect("it runs").pid();
        std::fs::read_link(format!("/proc/{pid}/exe")).expect("it runs")
    }
}

/// Counts the messages of topic `orders` that are delivered, dead and unfinished.
fn counts(stage: &Stage) -> (u64, u64, u64) {
    let stats: Value =
        serde_json::from_str(&stage.outboxd(&["stats", "--json"]).ok()).expect("JSON");
    let count = |state: &str| stats[0][state].as_u64().unwrap_or_default();
    (count("delivered"), count("dead"), count("pending") + count("processing"))
}

#[track_caller]
fn wait_for_counts(stage: &Stage, expected: (u64, u64, u64)) {
    let came = wait_for(PATIENCE, || counts(stage) == expected);
    assert!(came, "(delivered, dead, live) are {:?}, not {expected:?}", counts(stage));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_target_breaks_a_relay_is_killed_the_binary_is_upgraded_and_nothing_is_lost() {
    let receiver = Receiver::start();
    let stage = Stage::postgres();
    stage.lease("10s");
    stage.install_webhook(&receiver.url("/orders"));
    let old = PathBuf::from(env!("CARGO_BIN_EXE_outboxd"));
    let new = stage.path().join("outboxd-new");
    let installed = stage.path().join("outboxd");
    std::os::unix::fs::symlink(&old, &installed).expect("installed");
    let mut published = BTreeSet::new();
    let mut publish =
        |count| published.extend(stage.publish_lines("orders", &vec!["{}".to_owned(); count]));
    let mut relays = [0, 1].map(|number| Service::start(&stage, &installed, number));
    publish(20);
    wait_for_counts(&stage, (20, 0, 0));

    // The target breaks, and one relay with it.
    receiver.answer(|_| Answer::status(503).body("the shop is closed"));
    publish(30);
    relays[0].kill_and_restart();
    wait_for_counts(&stage, (20, 30, 0));

    // The admin UI of each relay and the command line show the failures.
    for relay in &relays {
        wait_until(&relay.address, "/", "orders has 30 dead letters.");
        assert!(get(&relay.address, "/messages?state=dead").contains("the shop is closed"));
    }
    let seen = run(&stage, "outboxd stats", &[]);
    // A message whose last attempt was lost with the killed relay has another error.
    let occurrences =
        ["the shop is closed", "attempts have been used"].map(|text| seen.matches(text).count());
    assert!(occurrences.iter().sum::<usize>() > 30, "{seen}");

    // The target works again, and the dead letters are redriven.
    receiver.answer(|_| Answer::status(200));
    let said = run(&stage, "outboxd redrive", &[]);
    assert!(said.starts_with("30 dead letters will be retried"), "{said}");
    wait_for_counts(&stage, (50, 0, 0));

    // The binary is replaced while messages keep coming.
    std::fs::copy(&old, &new).expect("copied");
    std::fs::remove_file(&installed).expect("replaced");
    std::os::unix::fs::symlink(&new, &installed).expect("installed");
    for relay in &mut relays {
        assert_ne!(relay.binary(), new);
        std::thread::scope(|threads| {
            threads.spawn(|| publish(20));
            relay.restart();
        });
        assert_eq!(relay.binary(), new);
    }
    wait_for_counts(&stage, (90, 0, 0));

    let received: BTreeSet<String> =
        receiver.received().iter().map(|received| received.id().to_owned()).collect();
    assert_eq!(received, published);
}
