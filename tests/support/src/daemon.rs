//! Runs a server, such as a broker, as a child process in its own temporary folder.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use crate::port::reserve_port;
use crate::postgres::{UNPRIVILEGED, is_root, unprivileged};
use crate::process::Starter;
use crate::{repository, wait_for};
use parking_lot::Mutex;
use tempfile::TempDir;

/// RabbitMQ takes long on a busy machine.
const START_WITHIN: Duration = Duration::from_secs(180);

static STARTER: LazyLock<Starter> = LazyLock::new(Starter::new);

/// A server process. It runs as an unprivileged user, and is killed when it is dropped.
pub struct Daemon {
    pub port: u16,
    folder: TempDir,
    program: PathBuf,
    arguments: String,
    environment: Vec<(&'static str, String)>,
    child: Mutex<Option<Child>>,
}

impl Daemon {
    /// Prepares a folder with the test certificates. `{port}` and `{folder}` are replaced in
    /// `arguments`, and in the files and variables that are added later.
    pub fn new(program: impl Into<PathBuf>, arguments: &str) -> Daemon {
        let folder = TempDir::new().expect("a temporary folder");
        give_to_server_user(folder.path());
        let program = program.into();
        let arguments = arguments.into();
        let daemon = Daemon {
            port: reserve_port(),
            folder,
            program,
            arguments,
            environment: vec![],
            child: Mutex::default(),
        };
        let files =
            ["ca.pem", "good.pem", "expired.pem", "elsewhere.pem", "loopback.key"].into_iter();
        files.fold(daemon, |daemon, name| {
            daemon.file(name, &fs::read_to_string(certificate(name)).expect("a file"))
        })
    }

    /// Writes a file into the server's folder.
    pub fn file(self, name: &str, text: &str) -> Daemon {
        let path = self.folder.path().join(name);
        fs::write(&path, self.fill_in(text)).expect("written");
        give_to_server_user(&path);
        self
    }

    /// Sets an environment variable of the server.
    pub fn variable(mut self, name: &'static str, value: impl ToString) -> Daemon {
        self.environment.push((name, self.fill_in(&value.to_string())));
        self
    }

    /// Runs a copy of the program. Use this if the program is in a home folder that other users
    /// cannot enter.
    pub fn copied(mut self) -> Daemon {
        let copy = self.folder.path().join("program");
        // `cp` makes the copy, because a file that this process wrote could still be open in a
        // child that another test is starting.
        assert!(
            Command::new("cp").arg(&self.program).arg(&copy).status().expect("cp runs").success()
        );
        self.program = copy;
        self
    }

    pub fn started(self) -> Daemon {
        self.start();
        self
    }

    /// Starts the server, also after a kill, and waits until its port is open.
    pub fn start(&self) {
        let folder = self.folder.path();
        let mut command = Command::new(&self.program);
        let log = fs::File::create(folder.join("output")).expect("a log");
        command.args(self.arguments.split_whitespace().map(|argument| self.fill_in(argument)));
        command.envs(self.environment.clone()).env("HOME", folder).current_dir(folder);
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("a log")).stderr(log);
        unprivileged(&mut command);
        let mut child = self.child.lock();
        let child = child.insert(STARTER.start(command).expect("the server starts"));
        let is_open = || TcpStream::connect(("127.0.0.1", self.port)).is_ok();
        wait_for(START_WITHIN, || child.try_wait().expect("our child").is_some() || is_open());
        assert!(
            is_open(),
            "{:?} does not start: {:?}",
            self.program,
            fs::read_to_string(folder.join("output"))
        );
    }

    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// All that the server has printed since its last start.
    pub fn output(&self) -> String {
        fs::read_to_string(self.folder.path().join("output")).expect("a log")
    }

    /// Sends SIGKILL. The server's files stay.
    pub fn kill(&self) {
        if let Some(mut child) = self.child.lock().take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    fn fill_in(&self, text: &str) -> String {
        text.replace("{port}", &self.port.to_string())
            .replace("{folder}", &self.folder.path().to_string_lossy())
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A file of `tests/brokers/tls`.
pub fn certificate(name: &str) -> PathBuf {
    repository().join("tests/brokers/tls").join(name)
}

fn give_to_server_user(path: &Path) {
    if is_root() {
        chown(path, Some(UNPRIVILEGED), Some(UNPRIVILEGED)).expect("the owner is changed");
    }
}
