//! Causes the condition of each shipped alert on real relays, which a real Prometheus scrapes.
//!
//! The rules are those of `docs/deploy/alerts.yml` with shorter times. The job is not named
//! `outboxd`, as with Kubernetes.

use std::collections::BTreeSet;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use outboxd_test_support::http::get;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::process::{SIGCONT, SIGSTOP, Starter};
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::sql::{Session, execute};
use outboxd_test_support::stage::{PATIENCE, RelayProcess, Stage};
use outboxd_test_support::tools::program;
use outboxd_test_support::{guests, wait_for};
use serde_json::{Value, json};
use tempfile::TempDir;

const RULES: &str = include_str!("../../docs/deploy/alerts.yml");

struct Prometheus {
    child: Child,
    address: String,
    folder: TempDir,
    fired: BTreeSet<String>,
    _starter: Starter,
}

impl Prometheus {
    /// A minute of the rules takes a second, and their thresholds are ten seconds.
    fn start() -> Prometheus {
        let folder = TempDir::new().unwrap();
        let shorten = |rules: String, minutes| {
            rules.replace(&format!("{minutes}m\n"), &format!("{minutes}s\n"))
        };
        let windows = ["5m]", "10m]", "15m]", "offset 10m"]
            .iter()
            .fold(RULES.to_owned(), |rules, time| rules.replace(time, &time.replace('m', "s")));
        let rules = ["> 300", "> 900", "> 1800"]
            .iter()
            .fold([2, 5, 10].into_iter().fold(windows, shorten), |rules, age| {
                rules.replace(age, "> 10")
            });
        let config = "global: { scrape_interval: 500ms, scrape_timeout: 500ms, evaluation_interval: 500ms }\nrule_files: [rules.yml]\n\
                      scrape_configs: [{ job_name: pods, file_sd_configs: [{ files: [targets.json] }] }]";
        std::fs::write(folder.path().join("rules.yml"), rules).unwrap();
        std::fs::write(folder.path().join("prometheus.yml"), config).unwrap();
        let log = folder.path().join("log");
        let mut command = Command::new(program("prometheus", "prometheus"));
        command.args([
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=data",
            "--web.listen-address=127.0.0.1:0",
        ]);
        command
            .current_dir(&folder)
            .stdout(Stdio::null())
            .stderr(std::fs::File::create(&log).unwrap());
        let starter = Starter::new();
        let mut address = None;
        let child = starter.start(command).unwrap();
        assert!(wait_for(PATIENCE, || {
            let log = std::fs::read_to_string(&log).unwrap();
            let line = log
                .lines()
                .find(|line| line.contains("Listening on"))
                .filter(|_| log.contains("ready to receive"));
            address = line.and_then(|line| line.split("address=").nth(1)).map(str::to_owned);
            address.is_some()
        }));
        Prometheus {
            child,
            address: address.unwrap(),
            folder,
            fired: BTreeSet::new(),
            _starter: starter,
        }
    }

    fn scrape(&self, relays: &[&RelayProcess]) {
        let targets =
            json!([{ "targets": Vec::from_iter(relays.iter().map(|relay| relay.health())) }]);
        std::fs::write(self.folder.path().join("targets.json"), targets.to_string()).unwrap();
    }

    fn firing(&self) -> BTreeSet<String> {
        let response = get(&self.address, "/api/v1/alerts");
        let json = &response[response.find('{').unwrap()..=response.rfind('}').unwrap()];
        let json: Value = serde_json::from_str(json).unwrap_or_default();
        let alerts = json["data"]["alerts"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|alert| alert["state"] == "firing");
        alerts
            .map(|alert| alert["labels"]["alertname"].as_str().unwrap().replace("Outboxd", ""))
            .collect()
    }

    #[track_caller]
    fn expect(&mut self, names: &str) {
        let wanted = BTreeSet::from_iter(names.split(' ').map(str::to_owned));
        let mut seen = BTreeSet::new();
        wait_for(PATIENCE, || {
            seen.extend(self.firing());
            wanted.is_subset(&seen)
        });
        assert!(
            wanted.is_subset(&seen),
            "never fired: {:?}",
            Vec::from_iter(wanted.difference(&seen))
        );
        self.fired.extend(wanted);
    }

    #[track_caller]
    fn expect_quiet(&self, time: Duration) {
        assert!(wait_for(PATIENCE, || self.firing().is_empty()), "{:?}", self.firing());
        let mut firing = BTreeSet::new();
        wait_for(time, || {
            firing = self.firing();
            !firing.is_empty()
        });
        assert_eq!(firing, BTreeSet::new());
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn relay(stage: &Stage) -> RelayProcess {
    stage.relay_with(&["--admin", "127.0.0.1:0"])
}

#[test]
#[ignore = "takes minutes; tests/long alerts"]
fn each_alert_fires_when_its_condition_happens_and_not_before() {
    let mut prometheus = Prometheus::start();
    let server = TestPostgres::start();
    let receiver = Receiver::start();
    let stage = Stage::on(server.database());
    stage.lease("6s");
    stage.install_verbs("deadline = '2m'");
    stage.install("ordered", &guests::guest("verbs"), "ordered = true");
    stage.install("broken", &guests::guest("verbs"), "");
    let hooks = "component = 'builtin:webhook'\nendpoints.tenant = '{key}'\ngrants.hosts = ['http://127.0.0.1:*']";
    std::fs::write(stage.plugins().join("hooks.toml"), hooks).unwrap();
    let main = relay(&stage);
    prometheus.scrape(&[&main]);
    // Prometheus takes up to five seconds to notice a target, which the shortened rules read as
    // minutes without a relay.
    assert!(wait_for(PATIENCE, || get(&prometheus.address, "/api/v1/targets")
        .contains(r#""health":"up""#)));
    let publish = |topic: &str, key: &str, payload: &str| {
        stage
            .outboxd(&["publish", topic, "--key", key, "--payload", payload])
            .ok()
            .trim()
            .to_owned()
    };
    publish("verbs", "a", r#"{"do": "succeed"}"#);
    prometheus.expect_quiet(Duration::from_secs(15));

    publish("verbs", "a", r#"{"do": "cancel"}"#);
    prometheus.expect("DeadLetters");
    prometheus.expect_quiet(Duration::ZERO);
    // A failed scrape makes the counter of dead letters stale.
    main.signal(SIGSTOP);
    std::thread::sleep(Duration::from_millis(1200));
    main.signal(SIGCONT);
    prometheus.expect_quiet(Duration::from_secs(15));

    receiver.answer(|_| Answer::status(500));
    for tenant in ["acme", "globex"] {
        stage.outboxd(&["endpoints", "add", tenant, &receiver.url("/")]).ok();
        publish("hooks", tenant, "1");
    }
    stage.publish_lines("broken", &vec![r#"{"do": "trap"}"#.into(); 30]);
    publish("unknown", "a", "1");
    publish("ordered", "a", r#"{"do": "cancel"}"#);
    publish("ordered", "a", r#"{"do": "succeed"}"#);
    prometheus.expect(
        "EndpointsFailing TopicParked TopicUnrouted MessagesLate KeysBlocked MessagesWaiting",
    );

    let sleep = || {
        stage.wait_until(&publish("verbs", "a", r#"{"do": "sleep", "ms": 1500}"#), "processing")["id"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    stage.outboxd(&["messages", "discard", &sleep()]).ok();
    prometheus.expect("SettlesFenced");
    let mut application = Session::open(&stage.database).unwrap();
    application.execute("begin; create table written (id int)").unwrap();
    application
        .execute(&format!("select from outbox where id = '{}' for update", sleep()))
        .unwrap();
    prometheus.expect("ResultsLocked SnapshotHeld");
    drop(application);

    let stamp = stage
        .command(&["environment", "stamp"])
        .env("OUTBOXD_ENVIRONMENT", "other")
        .output()
        .unwrap();
    assert!(stamp.status.success());
    prometheus.expect("DeliveryStopped");
    stage.outboxd(&["environment", "adopt", "--yes"]).ok();

    sleep();
    server.kill();
    prometheus.expect("DatabaseDown ListenerLost SettlesUnknown");

    let fleet = Stage::sqlite();
    execute(
        &fleet.database,
        "create table tenants (name text); insert into tenants values ('acme'), ('two words')",
    );
    let discovered = |name: &str, table: &str| {
        format!(
            "[outboxes.{name}]\ndatabase = 'sqlite:{{name}}.db'\ndiscover = {{ database = {:?}, query = 'select name from {table}' }}\n",
            fleet.database
        )
    };
    let entries = format!(
        "[outboxes.down]\ndatabase = {:?}\n{}{}",
        stage.database,
        discovered("odd", "tenants"),
        discovered("failing", "missing")
    );
    std::fs::write(fleet.config(), entries).unwrap();
    std::fs::write(
        fleet.plugins().join("report.toml"),
        "component = 'builtin:print'\n[schedule]\ncron = '* * * * *'\noutbox = 'typo'",
    )
    .unwrap();
    let other = relay(&fleet);
    prometheus.scrape(&[&main, &other]);
    prometheus.expect("OutboxDown DiscoveryFailing NamesSkipped ScheduleStopped");

    std::fs::write(fleet.plugins().join("invalid.wasm"), "no component").unwrap();
    prometheus.expect("Problem");

    main.kill();
    prometheus.expect("Down");
    prometheus.scrape(&[]);
    prometheus.expect("NoRelay");

    let shipped = RULES.lines().filter_map(|line| line.trim().strip_prefix("- alert: Outboxd"));
    assert_eq!(prometheus.fired, shipped.map(str::to_owned).collect());
}
