//! The setup of a chaos test. A [`Stage`] has a temporary folder, a database and the sink. A
//! [`Relay`] runs the real binary in its own subfolder, and can be killed, paused and restarted.
//!
//! Each start of a relay is a new *incarnation*, with a number that is unique within the stage. The
//! process sends that number in a header, so the checker knows which process made each request.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use outboxd_test_support::process::{SIGCONT, SIGKILL, SIGSTOP, SIGTERM, Starter, send_signal};
use outboxd_test_support::{binary, guests, wait_for};
use tempfile::TempDir;

use crate::faults::{FaultKind, FaultLog};
use crate::sink::{SENDER, Sink};
use crate::stalls;

/// The topic of most messages.
pub const TOPIC: &str = "chaos";
/// The topic of messages that are ordered by key.
pub const ORDERED_TOPIC: &str = "order";
/// The topic of ordered messages whose plugin has `batch.runs`.
pub const RUNS_TOPIC: &str = "runs";
pub const LEASE_DEFAULT: Duration = Duration::from_secs(2);

/// Returns the relays' lease: 2 s, or `OUTBOXD_CHAOS_LEASE_MS` for a busy machine. A longer lease
/// also makes the checker more lenient about paused and disconnected relays, so the printed totals
/// mention it.
pub fn lease() -> Duration {
    static LEASE: LazyLock<Duration> =
        LazyLock::new(|| match std::env::var("OUTBOXD_CHAOS_LEASE_MS") {
            Ok(text) => Duration::from_millis(
                text.trim().parse().expect("OUTBOXD_CHAOS_LEASE_MS is a whole number"),
            ),
            Err(_) => LEASE_DEFAULT,
        });
    *LEASE
}
pub const POLL: Duration = Duration::from_millis(200);
/// The concurrency of each relay.
pub const CONCURRENCY: usize = 8;
/// Returns the most messages that a relay can have in flight or waiting for their settle.
pub fn unsettled_max() -> usize {
    if is_automatic() { 1960 } else { 16 * CONCURRENCY }
}

/// `OUTBOXD_CHAOS_AUTOMATIC` runs the relays with automatic concurrency.
fn is_automatic() -> bool {
    std::env::var_os("OUTBOXD_CHAOS_AUTOMATIC").is_some()
}
/// The grace period is longer than any call here, so that a stop interrupts none.
const GRACE: Duration = Duration::from_secs(10);
/// The longest that a graceful shutdown may take: the running calls, and then a settle that waits
/// for the database.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);

/// A starting relay loads its plugins once it has reached the database. That can take several
/// restarts of the server, and a minute for a connection that goes silent.
const STARTS_WITHIN: Duration = Duration::from_secs(120);
/// The longest time until a running relay serves a new version of a plugin, on a busy machine too.
const LIVE_WITHIN: Duration = Duration::from_secs(20);

/// The setting `max_lapses`: after how many lease expiries a message is dead-lettered as `crashed`.
#[derive(Clone, Copy)]
pub enum LeaseExpiryLimit {
    /// The default: 3.
    Default,
    /// 1000, for rounds with so many kills that healthy messages would reach the default.
    High,
}

/// The process ids of relays, by incarnation.
#[derive(Default)]
pub struct Pids(Mutex<Vec<u32>>);

impl Pids {
    pub fn of(&self, incarnation: u32) -> Option<u32> {
        self.lock().get(incarnation as usize).copied()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<u32>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The folder, the database and the target of one run.
pub struct Stage {
    dir: TempDir,
    database: String,
    lease_expiry_limit: LeaseExpiryLimit,
    pub sink: Sink,
    pub faults: Arc<FaultLog>,
    starter: Starter,
    pids: Arc<Pids>,
    relays: AtomicU32,
}

impl Stage {
    /// Makes a stage. `database` is a URL, or `None` for an SQLite file in the stage's folder.
    pub fn new(
        database: Option<String>,
        lease_expiry_limit: LeaseExpiryLimit,
        response_time_max: Duration,
    ) -> Stage {
        let dir = TempDir::new().expect("a temporary folder");
        let database = database
            .unwrap_or_else(|| format!("sqlite:{}", dir.path().join("outbox.db").display()));
        let sink = Sink::start(&dir.path().join("deliveries.csv"), response_time_max);
        let stage = Stage {
            dir,
            database,
            lease_expiry_limit,
            sink,
            faults: Arc::default(),
            starter: Starter::new(),
            pids: Arc::default(),
            relays: AtomicU32::new(0),
        };
        stalls::watch(stage.path(), &stage.faults);
        let migrated = stage.command(stage.path()).arg("migrate").status().expect("outboxd starts");
        assert!(migrated.success(), "outboxd migrate fails");
        stage.compile_the_engine();
        stage
    }

    /// Caches the JavaScript engine, since relays are killed sooner than they can compile it.
    fn compile_the_engine(&self) {
        let folder = TempDir::new().expect("a temporary folder");
        fs::write(folder.path().join("idle.js"), "export function handle() {}").expect("written");
        let mut check = self.command(folder.path());
        let checked = check.args(["plugin", "check", "."]).output().expect("outboxd starts");
        assert!(checked.status.success(), "{checked:?}");
    }

    pub fn database(&self) -> &str {
        &self.database
    }

    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// The relay processes so far.
    pub fn pids(&self) -> Arc<Pids> {
        self.pids.clone()
    }

    /// Prepares a relay that connects to the URL `database`, without starting it.
    pub fn relay_via(&self, database: &str) -> Relay<'_> {
        let number = self.relays.fetch_add(1, Ordering::Relaxed);
        let folder = self.path().join(format!("relay-{number}"));
        fs::create_dir_all(folder.join("plugins")).expect("a folder");
        for name in ["webhook", "ordered"] {
            fs::copy(guests::plugin("webhook"), folder.join(format!("plugins/{name}.wasm")))
                .expect("the plugin");
        }
        fs::write(folder.join("plugins/runs.js"), include_str!("runs.js")).expect("the plugin");
        let lease_expiry_limit = match self.lease_expiry_limit {
            LeaseExpiryLimit::Default => "",
            LeaseExpiryLimit::High => "max_lapses = 1000",
        };
        let concurrency =
            if is_automatic() { String::new() } else { format!("concurrency = {CONCURRENCY}") };
        let config = format!(
            "database = {database:?}\nplugins = \"plugins\"\nadmin = \"off\"\n\
             [relay]\nlease = \"{}ms\"\npoll_interval = \"{}ms\"\ngrace = \"{}s\"\n{concurrency}\n{lease_expiry_limit}\n\
             [retry]\nmax_attempts = 1000\nbase = \"50ms\"\nmax = \"500ms\"\n\
             [sandbox]\nprivate_networks = [\"127.0.0.0/8\"]\n[secrets]\nSENDER = {{ env = \"SENDER\" }}\n",
            lease().as_millis(),
            POLL.as_millis(),
            GRACE.as_secs(),
        );
        fs::write(folder.join("outboxd.toml"), config).expect("the configuration");
        Relay {
            stage: self,
            number,
            folder,
            child: None,
            incarnation: 0,
            plugin_version: 0,
            log_start: 0,
            environment: Vec::new(),
        }
    }

    pub fn relay(&self) -> Relay<'_> {
        self.relay_via(&self.database)
    }

    fn command(&self, folder: &Path) -> Command {
        let mut command = Command::new(binary());
        // Services run without backtraces, and writing one needs memory.
        command
            .current_dir(folder)
            .env_remove("RUST_BACKTRACE")
            .env("OUTBOXD_DATABASE", &self.database);
        command
            .env("OUTBOXD_CACHE", std::env::temp_dir().join("outboxd-test-cache"))
            .stdin(Stdio::null());
        command
    }

    /// Keeps the folder of a failed run, and returns its path.
    pub fn keep(mut self) -> PathBuf {
        self.keep_folder()
    }

    fn keep_folder(&mut self) -> PathBuf {
        let faults: Vec<String> = self.faults.all().iter().map(ToString::to_string).collect();
        let _ = fs::write(self.path().join("faults.csv"), faults.join("\n"));
        self.dir.disable_cleanup(true);
        self.path().to_owned()
    }

    pub fn save_histories(&self, histories: &str) {
        fs::write(self.path().join("histories.txt"), histories).expect("the histories are written");
    }

    /// Returns a message's history, and the log lines that name it.
    pub fn evidence_about(&self, id: &str) -> Vec<String> {
        let histories = fs::read_to_string(self.path().join("histories.txt")).unwrap_or_default();
        histories
            .lines()
            .chain(self.logs().lines())
            .filter(|line| line.contains(id))
            .map(String::from)
            .collect()
    }

    /// The logs of all relays.
    pub fn logs(&self) -> String {
        let of =
            |number| fs::read(self.path().join(format!("relay-{number}/log"))).unwrap_or_default();
        let relays = self.relays.load(Ordering::Relaxed);
        (0..relays).map(|number| String::from_utf8_lossy(&of(number)).into_owned()).collect()
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("logs, histories, deliveries and faults are in {:?}", self.keep_folder());
        }
    }
}

/// One relay, with its folder and configuration. Each restart is a new process with a new
/// incarnation.
pub struct Relay<'s> {
    stage: &'s Stage,
    pub number: u32,
    folder: PathBuf,
    child: Option<Child>,
    incarnation: u32,
    plugin_version: u32,
    /// Where the current process's lines begin in the log.
    log_start: usize,
    /// The additional variables of its environment.
    environment: Vec<(String, String)>,
}

impl Relay<'_> {
    /// Adds a built-in plugin.
    pub fn add_manifest(&self, name: &str, manifest: &str) {
        fs::write(self.folder.join(format!("plugins/{name}.toml")), manifest)
            .expect("the manifest");
    }

    pub fn start(&mut self) {
        assert!(self.child.is_none(), "relay {} runs", self.number);
        let mut pids = self.stage.pids.lock();
        self.incarnation = u32::try_from(pids.len()).expect("fewer processes");
        self.write_manifests();
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.folder.join("log"))
            .expect("a log file");
        self.log_start = log.metadata().expect("the log's size").len() as usize;
        let mut command = self.stage.command(&self.folder);
        // The incarnation is in the environment and not in the manifest, because a relay may start
        // with the last good version of a plugin, which has the previous process's manifest.
        command
            .env("SENDER", format!("{SENDER}{}", self.incarnation))
            .envs(self.environment.iter().cloned());
        // This shows whether a relay saw the response to a request that it sent again.
        command.env("OUTBOXD_LOG", "info,outboxd_relay::delivery=debug");
        command.env_remove("OUTBOXD_DATABASE").arg("run").stdout(Stdio::null()).stderr(log);
        let child = self.stage.starter.start(command).expect("outboxd starts");
        pids.push(child.id());
        self.child = Some(child);
    }

    /// Writes a new version of the plugins' manifests; each file is replaced as a whole.
    fn write_manifests(&mut self) {
        self.plugin_version += 1;
        let limits = if is_automatic() {
            String::new()
        } else {
            format!("[limits]\nconcurrency = {CONCURRENCY}\n")
        };
        let manifest = |topic, order| {
            format!(
                "topics = [{topic:?}]\n{order}\n[grants]\nhosts = [\"http://127.0.0.1:*\"]\nprivate_networks = [\"127.0.0.0/8\"]\n\
                 secrets.SENDER = [\"http://127.0.0.1:*\"]\n{limits}[settings]\nurl = {:?}\n\
                 \"header.x-sender\" = \"{{{{secret:SENDER}}}}\"\n\"header.x-version\" = \"{}\"\n",
                self.stage.sink.url(),
                self.plugin_version,
            )
        };
        let aside = self.folder.join("manifest");
        for (name, manifest) in [
            ("webhook", manifest(TOPIC, "")),
            ("ordered", manifest(ORDERED_TOPIC, "ordered = true")),
            ("runs", manifest(RUNS_TOPIC, "ordered = true\nbatch = { count = 8, runs = true }")),
        ] {
            let place = self.folder.join(format!("plugins/{name}.toml"));
            fs::write(&aside, manifest)
                .and_then(|()| fs::rename(&aside, place))
                .expect("the manifest");
        }
    }

    /// Replaces the plugins by other versions during their calls, and waits until a new one serves.
    pub fn swap_plugins(&mut self) {
        let from = SystemTime::now();
        let before = self.log().matches(" serves ").count();
        self.write_manifests();
        assert!(
            wait_for(STARTS_WITHIN, || self.has_started()),
            "a relay does not start:\n{}",
            self.log()
        );
        let served = || self.log().matches(" serves ").count();
        assert!(
            wait_for(LIVE_WITHIN, || served() > before),
            "a relay does not swap its plugins:\n{}",
            self.log()
        );
        self.stage.faults.record(FaultKind::Swapped, Some(self.incarnation), from);
    }

    fn has_started(&self) -> bool {
        let log = fs::read(self.folder.join("log")).expect("the log");
        String::from_utf8_lossy(&log[self.log_start..]).contains("delivering from")
    }

    /// Sets a variable for the processes that are started from now on.
    pub fn set_env(&mut self, name: &str, value: &str) {
        self.environment.push((name.into(), value.into()));
    }

    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.folder.join("log")).unwrap_or_default()).into_owned()
    }

    /// Its process id, while it runs.
    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("a relay that was started").id()
    }

    /// Sends SIGKILL, and waits until the process has ended.
    pub fn kill(&mut self) {
        let from = SystemTime::now();
        let mut child = self.take_running_process();
        send_signal(child.id(), SIGKILL);
        child.wait().expect("our child");
        self.stage.faults.record(FaultKind::Killed, Some(self.incarnation), from);
    }

    /// Sends SIGSTOP, and SIGCONT after `duration`.
    pub fn pause(&mut self, duration: Duration) {
        let from = SystemTime::now();
        let child = self.take_running_process();
        send_signal(child.id(), SIGSTOP);
        // The sleep is the fault itself, not a wait for an event.
        std::thread::sleep(duration);
        send_signal(child.id(), SIGCONT);
        self.stage.faults.record(FaultKind::Paused, Some(self.incarnation), from);
        if self.stage.database.starts_with("sqlite") {
            self.stage.faults.record(FaultKind::WriterPaused, None, from);
        }
        self.child = Some(child);
    }

    /// Sends SIGTERM, and waits until the relay has exited.
    pub fn shut_down(&mut self) -> ExitStatus {
        let from = SystemTime::now();
        let mut child = self.take_running_process();
        send_signal(child.id(), SIGTERM);
        let mut status = None;
        let left = wait_for(SHUTDOWN_TIMEOUT, || {
            status = child.try_wait().expect("our child");
            status.is_some()
        });
        assert!(left, "relay {} (incarnation {}) did not leave", self.number, self.incarnation);
        self.stage.faults.record(FaultKind::ShutDown, Some(self.incarnation), from);
        status.expect("it left")
    }

    pub fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// Starts the relay again if its process has ended, as a supervisor would.
    pub fn restart_if_exited(&mut self) {
        if !self.is_running() {
            self.child = None;
            self.start();
        }
    }

    pub fn incarnation(&self) -> u32 {
        self.incarnation
    }

    /// Takes the child process, and fails the test if it has exited by itself.
    fn take_running_process(&mut self) -> Child {
        let mut child = self.child.take().expect("a relay that was started");
        let ended = child.try_wait().expect("our child");
        assert!(
            ended.is_none(),
            "relay {} ended by itself: {ended:?}, see {:?}",
            self.number,
            self.folder.join("log")
        );
        child
    }
}

impl Drop for Relay<'_> {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            send_signal(child.id(), SIGKILL);
            let _ = child.wait();
        }
    }
}
