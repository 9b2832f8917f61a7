//! A real MariaDB or MySQL as a child of the test process.
//!
//! The server is the system's MariaDB, or the `mysqld` that `OUTBOXD_TEST_MYSQLD` names. It listens
//! on a Unix socket in a folder of its own, lets `root` in without a password, and ends with the
//! tests.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use sqlx::{AssertSqlSafe, Connection, MySqlConnection};

use crate::port::reserve_port;
use crate::postgres::{block_on, new_folder, run, unprivileged};
use crate::process::{SIGCONT, SIGKILL, SIGSTOP, SIGTERM, Starter, send_signal};
use crate::proxy::Proxy;

const READY_WITHIN: Duration = Duration::from_secs(120);

/// A server that a test may kill, freeze and restart. Removed when dropped.
pub struct TestMySql {
    folder: PathBuf,
    settings: Vec<String>,
    starter: Starter,
    child: Mutex<Option<Child>>,
    databases: AtomicU32,
    port: Option<u16>,
}

impl TestMySql {
    /// Starts a server and waits until it accepts queries.
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts a server with further settings, each `name=value`.
    pub fn start_with(settings: &[&str]) -> Self {
        Self::with(settings, None)
    }

    /// The server that all tests of this process share if they only need a database of their own.
    /// It does not wait for its disk, and also listens on a port of 127.0.0.1.
    pub fn shared() -> &'static TestMySql {
        static SHARED: OnceLock<TestMySql> = OnceLock::new();
        SHARED.get_or_init(|| {
            let settings =
                ["innodb-flush-log-at-trx-commit=0", "skip-log-bin", "innodb-file-per-table=0"];
            Self::with(&settings, Some(reserve_port()))
        })
    }

    /// Whether the servers are MariaDB's.
    pub fn is_mariadb() -> bool {
        program().canonicalize().is_ok_and(|program| program.ends_with("mariadbd"))
    }

    /// Creates a database and returns its URL, `mysql://root@localhost/NAME?socket=PATH`.
    pub fn database(&self) -> String {
        let name = format!("test{}", self.databases.fetch_add(1, Ordering::Relaxed));
        self.execute(&format!("create database {name}")).expect("create a database");
        self.url_of(&name)
    }

    /// Returns the URL of the same database as `url`, through a proxy in front of the server's
    /// socket.
    pub fn url_through(proxy: &Proxy, url: &str) -> String {
        let database = url.split(['/', '?']).nth(3).expect("a database");
        proxy
            .postgres_url(database)
            .replace("postgres://postgres", "mysql://root")
            .replace("=disable", "=disabled")
    }

    /// Runs statements as `root`.
    pub fn execute(&self, statements: &str) -> sqlx::Result<()> {
        let url = self.url_of("mysql");
        let statements = AssertSqlSafe(statements.to_owned());
        block_on(async move {
            let mut connection = MySqlConnection::connect(&url).await?;
            sqlx::raw_sql(statements).execute(&mut connection).await?;
            // The server may hang up before TLS has been shut down.
            let _ = connection.close().await;
            Ok(())
        })
    }

    pub fn socket(&self) -> PathBuf {
        self.folder.join("socket")
    }

    /// The port of the shared server.
    pub fn port(&self) -> u16 {
        self.port.expect("only the shared server has a port")
    }

    /// The server's process id; 0 after a kill.
    pub fn pid(&self) -> u32 {
        self.child().as_ref().map_or(0, Child::id)
    }

    /// Kills the server (signal 9) and waits until it is gone.
    pub fn kill(&self) {
        self.stop_with(SIGKILL);
    }

    /// Ends the server with a signal and waits until it is gone.
    pub fn stop_with(&self, signal: i32) {
        if let Some(mut child) = self.child().take() {
            send_signal(child.id(), signal);
            let _ = child.wait();
        }
    }

    /// Starts the server again after a kill, and waits until it accepts queries.
    pub fn restart(&self) {
        self.child()
            .get_or_insert_with(|| self.starter.start(self.command()).expect("start the server"));
        let has_ended =
            || self.child().as_mut().is_none_or(|child| !matches!(child.try_wait(), Ok(None)));
        let is_decided =
            crate::wait_for(READY_WITHIN, || has_ended() || self.execute("do 1").is_ok());
        assert!(is_decided && !has_ended(), "{:?} is not ready:\n{}", program(), self.log());
    }

    /// Shuts the server down and starts it again with a further setting, `name=value`.
    pub fn restart_with(&mut self, setting: &str) {
        self.stop_with(SIGTERM);
        self.settings.push(format!("--{setting}"));
        self.restart();
    }

    /// Stops the server (SIGSTOP): connections stay open, but nothing responds.
    pub fn freeze(&self) {
        send_signal(self.pid(), SIGSTOP);
    }

    /// Ends a freeze.
    pub fn thaw(&self) {
        send_signal(self.pid(), SIGCONT);
    }

    /// The server's log.
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.join("log")).unwrap_or_default()
    }

    fn with(settings: &[&str], port: Option<u16>) -> Self {
        let template = template();
        let folder = new_folder(&std::env::temp_dir());
        run(Command::new("cp").arg("-a").arg(template).arg(folder.join("data")));
        let settings = settings.iter().map(|setting| format!("--{setting}")).collect();
        let (starter, child, databases) = Default::default();
        let server = TestMySql { folder, settings, starter, child, databases, port };
        server.restart();
        server
    }

    fn command(&self) -> Command {
        let mut command = command_in(&program(), &self.folder);
        command.arg(format!("--socket={}", self.socket().display()));
        command.args(["--max-connections=500", "--performance-schema=0", "--loose-mysqlx=0"]);
        match self.port {
            Some(port) => command.arg("--bind-address=127.0.0.1").arg(format!("--port={port}")),
            None => command.arg("--skip-networking"),
        };
        let log = fs::File::options()
            .create(true)
            .append(true)
            .open(self.folder.join("log"))
            .expect("open the log");
        command
            .args(&self.settings)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("clone"))
            .stderr(log);
        command
    }

    fn url_of(&self, database: &str) -> String {
        format!("mysql://root@localhost/{database}?socket={}", self.socket().display())
    }

    fn child(&self) -> MutexGuard<'_, Option<Child>> {
        self.child.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for TestMySql {
    fn drop(&mut self) {
        self.kill();
        let _ = fs::remove_dir_all(&self.folder);
    }
}

fn program() -> PathBuf {
    let named = std::env::var_os("OUTBOXD_TEST_MYSQLD").map(PathBuf::from);
    named.or_else(|| crate::tools::find("mariadbd")).unwrap_or_else(|| {
        crate::skip("MariaDB: install the server (Debian: apt install mariadb-server), or set OUTBOXD_TEST_MYSQLD")
    })
}

/// Returns a command for one of the server's programs, with its files in `folder`. A starting
/// server empties its folder of temporary tables, so each server needs its own.
fn command_in(program: &Path, folder: &Path) -> Command {
    let mut command = Command::new(program);
    command.arg("--no-defaults").arg(format!("--datadir={}", folder.join("data").display()));
    command.arg(format!("--tmpdir={}", folder.display())).current_dir(folder);
    unprivileged(&mut command);
    command
}

/// A freshly initialised data folder, made once per process and copied for each server.
fn template() -> &'static Path {
    static TEMPLATE: OnceLock<PathBuf> = OnceLock::new();
    TEMPLATE.get_or_init(|| {
        let is_mariadb = TestMySql::is_mariadb();
        let folder = new_folder(&std::env::temp_dir());
        if is_mariadb {
            let install = program().with_file_name("../bin/mariadb-install-db");
            run(command_in(&install, &folder)
                .args(["--auth-root-authentication-method=normal", "--skip-test-db"]));
        } else {
            run(command_in(&program(), &folder).arg("--initialize-insecure"));
        }
        folder.join("data")
    })
}
