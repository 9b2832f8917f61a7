//! PgBouncer in front of a test server.

use std::fs;
use std::os::unix::fs::chown;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use crate::postgres::{TestPostgres, UNPRIVILEGED, is_root, new_folder, unprivileged};
use crate::process::Starter;
use crate::tools::program;

const PORT: u16 = 6432;

/// A pooler in front of the shared server. Ends with the test process.
pub struct TestPgBouncer {
    folder: PathBuf,
    _child: Child,
    _starter: Starter,
}

impl TestPgBouncer {
    /// The pooler in transaction mode that all tests of this process share. It has two connections
    /// per database.
    pub fn shared() -> &'static TestPgBouncer {
        static SHARED: OnceLock<TestPgBouncer> = OnceLock::new();
        SHARED.get_or_init(|| Self::start("pool_mode = transaction\ndefault_pool_size = 2"))
    }

    /// A pooler in transaction mode for hundreds of databases, so it soon closes idle connections.
    pub fn for_many_databases() -> &'static TestPgBouncer {
        static SHARED: OnceLock<TestPgBouncer> = OnceLock::new();
        SHARED.get_or_init(|| {
            Self::start("pool_mode = transaction\ndefault_pool_size = 2\nserver_idle_timeout = 2")
        })
    }

    /// The pooler in session mode, its default: each client keeps a server connection until it
    /// leaves.
    pub fn session_mode() -> &'static TestPgBouncer {
        static SHARED: OnceLock<TestPgBouncer> = OnceLock::new();
        SHARED.get_or_init(|| Self::start("pool_mode = session\ndefault_pool_size = 20"))
    }

    /// The pooler in statement mode, which allows no transactions.
    pub fn statement_mode() -> &'static TestPgBouncer {
        static SHARED: OnceLock<TestPgBouncer> = OnceLock::new();
        SHARED.get_or_init(|| Self::start("pool_mode = statement\ndefault_pool_size = 2"))
    }

    /// The URL of a server's database, through the pooler.
    pub fn url_of(&self, url: &str) -> String {
        let socket = TestPostgres::shared().socket_folder().display().to_string();
        format!("{}&port={PORT}", url.replace(&socket, &self.folder.display().to_string()))
    }

    /// The socket that it listens on.
    pub fn socket(&self) -> PathBuf {
        self.folder.join(format!(".s.PGSQL.{PORT}"))
    }

    fn start(mode: &str) -> Self {
        let program = program("pgbouncer", "pgbouncer");
        let server = TestPostgres::shared();
        let folder = new_folder(&std::env::temp_dir());
        let settings = format!(
            "[databases]\n* = host={} user=postgres\n[pgbouncer]\nlisten_addr =\nunix_socket_dir = {}\nlisten_port = {PORT}\nauth_type = any\n\
             {mode}\nmax_client_conn = 500\nlogfile = {}\n",
            server.socket_folder().display(),
            folder.display(),
            folder.join("log").display(),
        );
        let file = folder.join("pgbouncer.ini");
        fs::write(&file, settings).expect("write the settings");
        if is_root() {
            chown(&file, Some(UNPRIVILEGED), Some(UNPRIVILEGED)).expect("change the owner");
        }
        let mut command = Command::new(program);
        command
            .arg("--quiet")
            .arg(&file)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        unprivileged(&mut command);
        let starter = Starter::new();
        let pooler = TestPgBouncer {
            folder,
            _child: starter.start(command).expect("start pgbouncer"),
            _starter: starter,
        };
        let deadline = Instant::now() + Duration::from_secs(20);
        while !pooler.socket().exists() {
            assert!(
                Instant::now() < deadline,
                "PgBouncer does not start: {:?}",
                fs::read_to_string(pooler.folder.join("log"))
            );
            thread::sleep(Duration::from_millis(10));
        }
        pooler
    }
}
