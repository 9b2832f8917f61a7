//! The servers of `services.py`, which all tests of a process share. They end with the tests.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;

use outboxd_test_support::process::Starter;
use outboxd_test_support::repository;
use outboxd_test_support::tools::tool;
use serde::Deserialize;
use tempfile::TempDir;

pub struct Services {
    pub origin: String,
    /// Stands in for the metadata services of AWS and Google.
    pub metadata: String,
    folder: TempDir,
    _child: Child,
    _starter: Starter,
}

/// The requests that one client has made.
#[derive(Debug, Deserialize)]
pub struct ClientActivity {
    /// The time of each token that it got. Seconds.
    pub fetched: Vec<f64>,
    /// The bodies of its requests to the API.
    pub accepted: Vec<String>,
    pub rejected: Vec<String>,
}

impl Services {
    pub fn shared() -> &'static Services {
        static SHARED: OnceLock<Services> = OnceLock::new();
        SHARED.get_or_init(|| Services::start(tool("auth")))
    }

    fn start(tool: PathBuf) -> Services {
        let folder = TempDir::new().expect("a temporary folder");
        let mut command = Command::new(tool.join("bin/python"));
        command.arg(repository().join("tests/services/credentials/services.py")).arg(folder.path());
        // No key or setting of this machine is read.
        command.env_clear().env("HOME", "/nonexistent").env("AWS_EC2_METADATA_DISABLED", "true");
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let starter = Starter::new();
        let mut child = starter.start(command).expect("Python starts");
        let line = BufReader::new(child.stdout.take().expect("a pipe"))
            .lines()
            .next()
            .expect("a line")
            .expect("text");
        let (origin, metadata) = line.split_once(' ').expect("two origins");
        Services {
            origin: origin.into(),
            metadata: metadata.into(),
            folder,
            _child: child,
            _starter: starter,
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// One of the generated files, as the configuration names a secret.
    pub fn file(&self, name: &str) -> String {
        format!("{{ file = {:?} }}", self.path(name))
    }

    pub fn activity(&self, client: &str) -> ClientActivity {
        let mut stream =
            TcpStream::connect(self.origin.trim_start_matches("http://")).expect("the server runs");
        stream.write_all(format!("GET /seen/{client} HTTP/1.0\r\n\r\n").as_bytes()).expect("sent");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a response");
        serde_json::from_str(response.split_once("\r\n\r\n").expect("a body").1).expect("JSON")
    }
}
