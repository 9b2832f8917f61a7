//! A folder with a configuration, plugins and a database, in which tests run the real binary.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use crate::mysql::TestMySql;
use crate::pgbouncer::TestPgBouncer;
use crate::postgres::block_on_with;
use crate::process::{SIGTERM, Starter, send_signal, user_id};
use crate::sql::Session;
use crate::template::Template;
use crate::{guests, wait_for};
use outboxd_client::NewMessage;
use serde_json::Value;
use tempfile::TempDir;

/// The timeout for anything that a test waits for. It is long enough for a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Makes sure that relays end with the tests, even if the tests are killed.
static RELAYS: LazyLock<Starter> = LazyLock::new(Starter::new);

static MIGRATED: Template = Template::new(|url| drop(Stage::on(url.into())));

/// The environment of one test: a temporary folder with `outboxd.toml` and a plugins folder, and a
/// migrated database.
pub struct Stage {
    dir: TempDir,
    pub database: String,
    /// The database's URL if the stage created it. Only then does the stage publish without the
    /// binary, since other databases may need a relay's settings, such as a list of hosts or a
    /// token.
    own_database: Option<String>,
    /// Set if the binary reaches the database through a pooler in transaction mode.
    pooled_database: Option<String>,
}

impl Stage {
    /// For behavior that no database should change: SQLite, unless `OUTBOXD_TEST_DATABASE` is
    /// `postgres`, `pgbouncer` or `mysql`.
    pub fn any() -> Stage {
        match std::env::var("OUTBOXD_TEST_DATABASE").as_deref() {
            Err(_) | Ok("sqlite") => Stage::sqlite(),
            Ok("postgres") => Stage::postgres(),
            Ok("pgbouncer") => Stage::pgbouncer(),
            Ok("mysql") => Stage::mysql(),
            Ok(other) => {
                panic!(
                    "OUTBOXD_TEST_DATABASE is {other:?}: expected sqlite, postgres, pgbouncer or mysql"
                )
            }
        }
    }

    pub fn sqlite() -> Stage {
        let dir = TempDir::new().expect("a temporary folder");
        let database = MIGRATED.sqlite(dir.path());
        Stage::new(dir, database)
    }

    pub fn postgres() -> Stage {
        Stage::new(TempDir::new().expect("a temporary folder"), MIGRATED.postgres())
    }

    /// PostgreSQL, which the binary reaches through PgBouncer in transaction mode.
    pub fn pgbouncer() -> Stage {
        let mut stage = Stage::postgres();
        stage.pooled_database = Some(TestPgBouncer::for_many_databases().url_of(&stage.database));
        stage.configure("");
        stage
    }

    pub fn mysql() -> Stage {
        Stage::new(TempDir::new().expect("a temporary folder"), TestMySql::shared().database())
            .migrated()
    }

    /// Migrates and uses a database that the test has made.
    pub fn on(database: String) -> Stage {
        Stage {
            own_database: None,
            ..Stage::new(TempDir::new().expect("a temporary folder"), database).migrated()
        }
    }

    fn migrated(self) -> Stage {
        self.outboxd(&["migrate"]).ok();
        self
    }

    fn new(dir: TempDir, database: String) -> Stage {
        let stage =
            Stage { dir, own_database: Some(database.clone()), database, pooled_database: None };
        std::fs::create_dir(stage.plugins()).expect("a plugins folder");
        stage.configure("");
        stage
    }

    /// The URL by which the binary reaches the database.
    pub fn configured_database(&self) -> &str {
        self.pooled_database.as_ref().unwrap_or(&self.database)
    }

    /// Writes the configuration: short times, loopback allowed, and `more` at its end.
    pub fn configure(&self, more: &str) {
        let pooler = self.pooled_database.as_ref().map_or("", |_| "pooler = \"transaction\"\n");
        let text = format!(
            "database = {:?}\n{pooler}plugins = {:?}\nadmin = \"off\"\nendpoint_keys = []\n\
             [relay]\nconcurrency = \"auto\"\nlease = \"30s\"\npoll_interval = \"200ms\"\ngrace = \"10s\"\n\
             [retry]\nmax_attempts = 3\nbase = \"50ms\"\nmax = \"200ms\"\n\
             [sandbox]\nprivate_networks = [\"127.0.0.0/8\"]\n{more}\n",
            self.configured_database(),
            self.plugins(),
        );
        std::fs::write(self.config(), text).expect("the configuration is written");
    }

    /// Sets a fixed `relay.concurrency`, which also turns pacing off.
    pub fn concurrency(&self, calls: usize) {
        self.replace_setting("concurrency = \"auto\"", &format!("concurrency = {calls}"));
    }

    /// Sets a lease for tests in which it must expire. The usual 30 s outlast every pause of a busy
    /// machine.
    pub fn lease(&self, lease: &str) {
        self.replace_setting("lease = \"30s\"", &format!("lease = {lease:?}"));
    }

    /// Sets `endpoint_keys` to the files with these names, and generates those that are missing.
    pub fn endpoint_keys(&self, names: &[&str]) {
        let files = names.iter().map(|name| {
            let file = self.path().join(name);
            if !file.exists() {
                self.outboxd(&["endpoints", "generate-key", file.to_str().expect("UTF-8")]).ok();
            }
            format!("{{ file = {file:?} }}")
        });
        let setting = format!("endpoint_keys = [{}]", Vec::from_iter(files).join(", "));
        let text = std::fs::read_to_string(self.config()).expect("the configuration is read");
        let old = text.lines().find(|line| line.starts_with("endpoint_keys"));
        self.replace_setting(old.expect("the setting"), &setting);
    }

    pub fn replace_setting(&self, old: &str, new: &str) {
        let config = std::fs::read_to_string(self.config()).expect("the configuration");
        std::fs::write(self.config(), config.replace(old, new))
            .expect("the configuration is written");
    }

    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    pub fn config(&self) -> PathBuf {
        self.dir.path().join("outboxd.toml")
    }

    pub fn plugins(&self) -> PathBuf {
        self.dir.path().join("plugins")
    }

    /// Puts a component into the plugins folder, with its manifest.
    pub fn install(&self, name: &str, component: &Path, manifest: &str) {
        std::fs::write(self.plugins().join(format!("{name}.toml")), manifest)
            .expect("the manifest is written");
        std::fs::copy(component, self.plugins().join(format!("{name}.wasm")))
            .expect("the component is copied");
    }

    /// Installs the guest that does what the payload says, for topic `verbs`. It may reach all of
    /// loopback.
    pub fn install_verbs(&self, limits: &str) {
        let manifest = format!(
            "topics = [\"verbs\"]\n[grants]\nhosts = [\"http://127.0.0.1:*\"]\nprivate_networks = [\"127.0.0.0/8\"]\n[limits]\n{limits}\n"
        );
        self.install("verbs", &guests::guest("verbs"), &manifest);
    }

    /// Installs the plugin `webhook` for topic `orders`. It posts to `url` on loopback.
    pub fn install_webhook(&self, url: &str) {
        let manifest = format!(
            "topics = [\"orders\"]\n[grants]\nhosts = [\"http://127.0.0.1:*\"]\nprivate_networks = [\"127.0.0.0/8\"]\n\
             [settings]\nurl = \"{url}\"\n"
        );
        self.install("webhook", &guests::plugin("webhook"), &manifest);
    }

    pub fn install_ordered_webhook(&self, url: &str) {
        self.install_webhook(url);
        let manifest = self.plugins().join("webhook.toml");
        let text = std::fs::read_to_string(&manifest).expect("the manifest");
        std::fs::write(manifest, format!("ordered = true\n{text}"))
            .expect("the manifest is written");
    }

    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(crate::binary());
        command.args(args).arg("--config").arg(self.config()).current_dir(self.path());
        crate::isolation::without_proxy(&mut command)
            .env("OUTBOXD_CACHE", cache())
            .stdin(Stdio::null());
        command
    }

    /// Runs a command to its end.
    pub fn outboxd(&self, args: &[&str]) -> Finished {
        let output = self.command(args).output().expect("outboxd starts");
        Finished {
            status: output.status,
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    /// Publishes a binary payload from a file, and returns the message's ID.
    pub fn publish_binary(&self, topic: &str, payload: &[u8], content_type: &str) -> String {
        std::fs::write(self.path().join("payload.bin"), payload).expect("written");
        self.outboxd(&["publish", topic, "--file", "payload.bin", "--content-type", content_type])
            .ok()
            .trim()
            .to_owned()
    }

    /// Publishes one message and returns its ID.
    pub fn publish(&self, topic: &str, payload: &str) -> String {
        self.insert([NewMessage::from_json(topic, payload)]).map_or_else(
            || self.outboxd(&["publish", topic, "--payload", payload]).ok().trim().to_owned(),
            |mut ids| ids.remove(0),
        )
    }

    /// Publishes one message for each payload, all in one transaction, and returns their IDs.
    pub fn publish_lines(&self, topic: &str, payloads: &[String]) -> Vec<String> {
        self.insert(payloads.iter().map(|payload| NewMessage::from_json(topic, payload)))
            .unwrap_or_else(|| self.publish_each(&["publish", topic, "--lines"], payloads))
    }

    pub fn publish_lines_of_key(&self, topic: &str, key: &str, payloads: &[String]) -> Vec<String> {
        self.insert(payloads.iter().map(|payload| NewMessage::from_json(topic, payload).key(key)))
            .unwrap_or_else(|| {
                self.publish_each(&["publish", topic, "--key", key, "--lines"], payloads)
            })
    }

    /// Publishes as `outboxd publish` does, without the cost of a process. Returns `None` unless
    /// the database is the stage's own.
    fn insert(&self, messages: impl IntoIterator<Item = NewMessage>) -> Option<Vec<String>> {
        let url = self.own_database.as_ref().filter(|own| **own == self.database)?;
        let messages = Vec::from_iter(messages);
        let published = block_on_with(|| crate::sql::publish(url, "outbox", u64::MAX, messages));
        Some(
            published
                .expect("the messages are published")
                .iter()
                .map(|message| message.id.to_string())
                .collect(),
        )
    }

    /// Runs a `publish --lines` command with the payloads as its input, and returns the IDs.
    pub fn publish_each(&self, args: &[&str], payloads: &[String]) -> Vec<String> {
        use std::io::Write as _;
        let mut command = self.command(args);
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("outboxd starts");
        child
            .stdin
            .take()
            .expect("a pipe")
            .write_all(payloads.join("\n").as_bytes())
            .expect("written");
        let output = child.wait_with_output().expect("outboxd ends");
        assert!(output.status.success());
        String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect()
    }

    /// Returns the message as `messages show --json` prints it.
    pub fn show(&self, id: &str) -> Value {
        serde_json::from_str(&self.outboxd(&["messages", "show", id, "--json"]).ok()).expect("JSON")
    }

    /// Waits until the message is in `state` and returns it.
    pub fn wait_until(&self, id: &str, state: &str) -> Value {
        let hex = id.replace('-', "");
        let id_in_sql = if self.database.starts_with("mysql:") {
            format!("x'{hex}'")
        } else {
            format!("'{id}'")
        };
        let others =
            format!("select count(*) from outbox where id = {id_in_sql} and state <> '{state}'");
        let left = self.wait_in_sql(|session| Ok(session.number(&others)? == 0));
        let mut last = Value::Null;
        let found = wait_for(left, || {
            last = self.show(id);
            last["state"] == state
        });
        assert!(found, "message {id} never became {state}: {last:#}");
        last
    }

    /// Waits until `count` messages of the only topic are delivered.
    pub fn wait_until_delivered(&self, count: usize) {
        let delivered = "select count(*) from outbox where state = 'delivered'";
        let unfinished = "select count(*) from outbox where state not in ('delivered', 'dead')";
        let left = self.wait_in_sql(|session| {
            Ok(session.number(delivered)? >= count as i64 || session.number(unfinished)? == 0)
        });
        let delivered = wait_for(left, || {
            let stats: Value =
                serde_json::from_str(&self.outboxd(&["stats", "--json"]).ok()).expect("JSON");
            stats[0]["delivered"] == count
        });
        assert!(delivered, "{}", self.outboxd(&["stats"]).ok());
    }

    /// Waits on one connection, which costs far less than a process for each poll, and returns the
    /// time that is left. An error ends the wait too, since the test may use another table. The
    /// caller then confirms the result with a command.
    fn wait_in_sql(
        &self,
        condition: impl Fn(&mut Session) -> sqlx::Result<bool> + Sync,
    ) -> Duration {
        let started = Instant::now();
        let wait = || {
            let mut session = Session::open(&self.database).ok()?;
            Some(wait_for(PATIENCE, || condition(&mut session).unwrap_or(true)))
        };
        // The caller may be inside a Tokio runtime, where a session can't block.
        std::thread::scope(|scope| drop(scope.spawn(wait)));
        PATIENCE.saturating_sub(started.elapsed())
    }

    /// Starts a relay that works until it is stopped or dropped. Its log goes to a file that a
    /// failing test shows.
    pub fn relay(&self) -> RelayProcess {
        self.relay_with(&[])
    }

    pub fn relay_with(&self, args: &[&str]) -> RelayProcess {
        self.start(args, &[])
    }

    /// Starts a relay with additional environment variables.
    pub fn relay_in(&self, environment: &[(&str, &str)]) -> RelayProcess {
        self.start(&[], environment)
    }

    /// Starts a relay with additional arguments and environment variables.
    pub fn start(&self, args: &[&str], environment: &[(&str, &str)]) -> RelayProcess {
        let mut command = self.command(&["run"]);
        command.args(args).envs(environment.iter().copied());
        self.spawn(command)
    }

    /// Starts a relay with a custom command, such as a shell that executes the binary.
    pub fn spawn(&self, mut command: Command) -> RelayProcess {
        let number = std::fs::read_dir(self.path()).expect("the folder").count();
        let log = self.path().join(format!("relay-{number}.log"));
        let stderr = std::fs::File::create(&log).expect("a log file");
        command.stdout(Stdio::null()).stderr(stderr);
        let child = RELAYS.start(command).expect("outboxd starts");
        RelayProcess { child, log }
    }
}

/// Compiled plugins, shared by all tests of this user.
pub fn cache() -> PathBuf {
    std::env::temp_dir().join(format!("outboxd-test-cache-{}", user_id()))
}

/// The exit status and the output of a command.
pub struct Finished {
    pub status: ExitStatus,
    pub stdout: String,
    pub stderr: String,
}

impl Finished {
    /// Returns stdout. The command must have succeeded.
    pub fn ok(self) -> String {
        assert!(
            self.status.success(),
            "exit {:?}\n{}\n{}",
            self.status.code(),
            self.stdout,
            self.stderr
        );
        self.stdout
    }

    /// Returns stderr. The command must have failed with `code`.
    pub fn fails(self, code: i32) -> String {
        assert_eq!(self.status.code(), Some(code), "{}\n{}", self.stdout, self.stderr);
        self.stderr
    }
}

pub struct RelayProcess {
    child: Child,
    log: PathBuf,
}

impl RelayProcess {
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    pub fn wait_for_log(&self, text: &str) {
        assert!(
            wait_for(PATIENCE, || self.log().contains(text)),
            "the log never said {text:?}:\n{}",
            self.log()
        );
    }

    /// Waits until the relay delivers, and returns its admin address.
    pub fn admin(&self) -> String {
        self.wait_for_log("delivering from");
        self.health()
    }

    /// Returns the admin address as soon as health checks are served.
    pub fn health(&self) -> String {
        const SERVED: &str = "are served at http://";
        self.wait_for_log(SERVED);
        let log = self.log();
        let (_, address) = log.split_once(SERVED).expect("the address");
        address
            .chars()
            .take_while(|char| char.is_ascii_digit() || matches!(char, '.' | ':'))
            .collect()
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().expect("our child").is_none()
    }

    pub fn signal(&self, signal: i32) {
        send_signal(self.child.id(), signal);
    }

    /// Sends SIGTERM, and returns the exit status and how long the relay took to exit.
    pub fn terminate(mut self) -> (ExitStatus, Duration) {
        let asked = Instant::now();
        self.signal(SIGTERM);
        let mut status = None;
        let ended = wait_for(PATIENCE, || {
            status = self.child.try_wait().expect("our child");
            status.is_some()
        });
        assert!(ended, "it did not stop:\n{}", self.log());
        (status.expect("ended"), asked.elapsed())
    }

    /// Sends SIGKILL and waits for the end.
    pub fn kill(mut self) {
        self.child.kill().expect("our child");
        self.child.wait().expect("our child");
    }
}

impl Drop for RelayProcess {
    fn drop(&mut self) {
        if self.child.try_wait().is_ok_and(|status| status.is_none()) {
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
        if std::thread::panicking() {
            let log = self.log();
            let last: Vec<&str> = log.lines().rev().take(40).collect();
            eprintln!("--- the end of {}", self.log.display());
            last.iter().rev().for_each(|line| eprintln!("{line}"));
        }
    }
}
