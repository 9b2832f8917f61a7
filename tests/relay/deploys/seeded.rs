//! Generates random deploys from a seed: the order of files, pauses, deletions, restarts, slow
//! compilations and cache faults, under traffic. `OUTBOXD_DEPLOYS_MINUTES` runs further seeds for
//! that long, from `OUTBOXD_SEED` on.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use fastrand::Rng;
use outboxd_test_support::receiver::Receiver;
use outboxd_test_support::sql::Session;
use outboxd_test_support::stage::{PATIENCE, RelayProcess, Stage};
use outboxd_test_support::{guests, setting, wait_for};
use serde_json::{Value, json};

use super::{numbers, use_defaults, wait_for_rows, webhook, write};

const PLUGINS: [(&str, &str); 3] = [
    ("billing", "component = 'builtin:webhook'\ntopics = ['bills']"),
    ("crm", "component = 'builtin:webhook'\nsubscribe = ['orders']\nordered = true"),
    ("lake", "subscribe = ['orders']\nlimits.concurrency = 1"),
];

const KEYS: u64 = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Deploy {
    Overwrite,
    DeleteAndCopy,
    WhileStopped,
    KillWhileLoading,
}

struct World<'a> {
    stage: &'a Stage,
    receiver: Receiver,
    rng: Rng,
    relay: Option<RelayProcess>,
    /// The path that each plugin's files send to, if they are valid.
    paths: BTreeMap<&'static str, String>,
}

#[test]
fn after_random_deploys_the_relay_matches_plugin_check_and_no_subscriber_misses_an_event() {
    let Some(minutes) = setting::<u64>("OUTBOXD_DEPLOYS_MINUTES") else { return run(1) };
    let end = Instant::now() + Duration::from_secs(60 * minutes);
    for seed in setting("OUTBOXD_SEED").unwrap_or_else(|| fastrand::u64(..1 << 40)).. {
        run(seed);
        if Instant::now() >= end {
            break;
        }
    }
}

fn run(seed: u64) {
    println!("OUTBOXD_SEED={seed}");
    let stage = &Stage::any();
    // A killed relay's messages would wait for longer than the test does.
    use_defaults(stage, "relay.lease = '5s'\nadmin_token = 'none'");
    let mut world = World {
        stage,
        receiver: Receiver::start(),
        rng: Rng::with_seed(seed),
        relay: None,
        paths: BTreeMap::new(),
    };
    let mut deploys =
        [Deploy::Overwrite, Deploy::DeleteAndCopy, Deploy::WhileStopped, Deploy::KillWhileLoading];
    world.rng.shuffle(&mut deploys);

    let published = thread::scope(|scope| {
        let (stop, stopped) = mpsc::channel();
        let producer = scope.spawn(move || produce(stage, &stopped));
        for (version, deploy) in [Deploy::WhileStopped].into_iter().chain(deploys).enumerate() {
            let broken =
                world.rng.choice(PLUGINS).filter(|_| version < deploys.len() && world.rng.bool());
            world.deploy(deploy, version, broken.map(|(name, _)| name));
        }
        drop(stop);
        producer.join().unwrap()
    });

    // While an owner's manifest is empty, it may be a subscriber's, and gets surplus copies.
    wait_for_rows(stage, "state <> 'delivered' and topic <> 'billing/orders'", 0);
    for (name, _) in PLUGINS {
        assert_eq!(
            BTreeSet::from_iter(numbers(&world.receiver, &format!("/{name}/"))),
            (0..published).collect(),
            "{name}"
        );
    }
    let ordered = numbers(&world.receiver, "/crm/");
    assert!(
        (0..KEYS).all(|key| ordered.iter().filter(|number| *number % KEYS == key).is_sorted()),
        "{ordered:?}"
    );
}

/// Returns how many numbers it has published.
fn produce(stage: &Stage, stop: &mpsc::Receiver<()>) -> u64 {
    let mut session = Session::open(&stage.database).unwrap();
    let column = if stage.database.starts_with("mysql") { "`key`" } else { "key" };
    let mut number = 0;
    while stop.recv_timeout(Duration::from_millis(200)) == Err(RecvTimeoutError::Timeout) {
        let rows =
            format!("('orders', '{}', '{number}'), ('bills', null, '{number}')", number % KEYS);
        session
            .execute(&format!("insert into outbox (topic, {column}, payload) values {rows}"))
            .unwrap();
        number += 1;
    }
    number
}

impl World<'_> {
    fn deploy(&mut self, deploy: Deploy, version: usize, broken: Option<&str>) {
        println!("version {version}: {deploy:?}, broken: {broken:?}");
        match deploy {
            Deploy::WhileStopped => {
                assert!(self.relay.take().is_none_or(|relay| relay.terminate().0.success()))
            }
            Deploy::DeleteAndCopy => self.empty_folder(),
            Deploy::Overwrite | Deploy::KillWhileLoading => {}
        }
        self.damage_cache();
        for (file, content) in self.release(version, broken) {
            let path = self.stage.plugins().join(&file);
            if self.rng.u8(..4) == 0 {
                // A manifest fits into one write, so it is only ever seen empty or whole.
                write(
                    &path,
                    &content[..if file.ends_with(".toml") { 0 } else { content.len() / 2 }],
                );
                self.pause();
            }
            write(&path, content);
            self.pause();
        }
        if deploy == Deploy::KillWhileLoading {
            self.relay.take().unwrap().kill();
            // The receiver may still be reading that relay's last request.
            sleep(Duration::from_millis(500));
        }
        let is_start = self.relay.is_none();
        let before_start = self.receiver.count();
        let cache = self.cache();
        self.relay.get_or_insert_with(|| {
            self.stage.relay_in(&[("OUTBOXD_CACHE", cache.to_str().unwrap())])
        });

        self.assert_runs_what_is_checked();
        for request in self.receiver.received().iter().skip(before_start).filter(|_| is_start) {
            let valid = self.paths.get(request.path.split('/').nth(1).unwrap());
            assert!(
                valid.is_none_or(|path| *path == request.path),
                "a start has sent to {}",
                request.path
            );
        }
    }

    /// Returns the files of a version, in any order. The `broken` plugin fails its test case.
    fn release(&mut self, version: usize, broken: Option<&str>) -> Vec<(String, Vec<u8>)> {
        // Another mark makes another component, which takes seconds to compile.
        let mark = self.rng.u8(..3).to_string();
        let mut files = vec![(
            "lake.wasm".into(),
            guests::marked(&fs::read(guests::plugin("webhook")).unwrap(), &mark),
        )];
        self.paths.clear();
        for (name, keys) in PLUGINS {
            let path = format!("/{name}/{version}");
            let url = self.receiver.url(&path);
            let is_valid = broken != Some(name);
            let expect = json!({"outcome": "success", "requests": [{"method": if is_valid { "POST" } else { "PUT" }, "url": url}]});
            let test_case = json!({"replies": [{"status": 204}], "expect": expect});
            files.push((format!("{name}.tests/sends.json"), test_case.to_string().into()));
            files.push((format!("{name}.toml"), webhook(keys, &url).into()));
            self.paths.extend(is_valid.then_some((name, path)));
        }
        self.rng.shuffle(&mut files);
        files
    }

    fn empty_folder(&mut self) {
        let removals = |relay: &RelayProcess| relay.log().matches("was removed").count();
        let relay = self.relay.as_ref().unwrap();
        let expected = removals(relay) + self.paths.len();
        for path in fs::read_dir(self.stage.plugins()).unwrap().map(|entry| entry.unwrap().path()) {
            fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).unwrap();
        }
        assert!(wait_for(PATIENCE, || removals(relay) >= expected));
    }

    fn pause(&mut self) {
        let pause_ms = self.rng.choice([0, 0, 0, 0, 0, 50, 400, 400, 400, 2500]).unwrap();
        if self.relay.is_some() {
            sleep(Duration::from_millis(pause_ms));
        }
    }

    fn cache(&self) -> PathBuf {
        self.stage.path().join("cache")
    }

    /// Removes one kind of file, or replaces it with garbage or a folder.
    fn damage_cache(&mut self) {
        let kind =
            self.rng.choice([".cwasm", ".mac", ".good", "key", "nothing", "nothing"]).unwrap();
        let damage = self.rng.u8(..3);
        println!("cache damage {damage} to {kind}");
        for path in fs::read_dir(self.cache().join("compiled"))
            .into_iter()
            .flatten()
            .map(|entry| entry.unwrap().path())
        {
            if path.to_string_lossy().ends_with(kind) && fs::remove_file(&path).is_ok() {
                match damage {
                    0 => write(&path, "garbage"),
                    1 => drop(fs::create_dir(&path)),
                    _ => {}
                }
            }
        }
    }

    fn assert_runs_what_is_checked(&self) {
        let accepted = |plugins: &Value| {
            let live = plugins
                .as_array()
                .into_iter()
                .flatten()
                .filter(|plugin| plugin["state"] == "live" && plugin["error"].is_null());
            BTreeMap::from_iter(
                live.map(|plugin| (plugin["name"].to_string(), plugin["digest"].to_string())),
            )
        };
        let json = |args: &[&str]| {
            serde_json::from_str::<Value>(&self.stage.outboxd(args).stdout).unwrap_or_default()
        };
        let checked = json(&["plugin", "check", "plugins", "--json"]);
        let expected = accepted(&checked["plugins"]);
        assert_eq!(expected.len(), self.paths.len(), "{checked:#}");

        let delivers = |path: &String| !numbers(&self.receiver, path).is_empty();
        assert!(wait_for(2 * PATIENCE, || self.paths.values().all(delivers)), "{:?}", self.paths);
        let admin = self.relay.as_ref().unwrap().admin();
        let listed = || json(&["plugin", "list", "--admin", &admin, "--json"]);
        let runs_all = |running: BTreeMap<_, _>| {
            expected.iter().all(|(name, digest)| running.get(name) == Some(digest))
        };
        assert!(
            wait_for(PATIENCE, || runs_all(accepted(&listed()))),
            "{:#} instead of {expected:?}",
            listed()
        );
    }
}
