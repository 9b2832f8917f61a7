//! The emulator of AWS that all tests of a process share. It ends with them.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{Mutex, OnceLock};

use outboxd_test_support::postgres::unprivileged;
use outboxd_test_support::process::Starter;
use outboxd_test_support::tools::tool;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub struct Moto {
    pub account: Account,
    pipes: Mutex<(ChildStdin, BufReader<ChildStdout>)>,
    _child: Child,
    _starter: Starter,
}

#[derive(Deserialize)]
pub struct Account {
    pub endpoint: String,
    /// Key id and secret key.
    pub user: [String; 2],
    /// Key id, secret key and session token.
    pub role: [String; 3],
}

impl Moto {
    pub fn shared() -> &'static Moto {
        static SHARED: OnceLock<Moto> = OnceLock::new();
        SHARED.get_or_init(|| Moto::start(tool("moto")))
    }

    fn start(tool: PathBuf) -> Moto {
        let mut command = Command::new(tool.join("bin/python"));
        command
            .args(["-c", include_str!("emulator.py")])
            .current_dir("/")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        // No key or setting of this machine is read.
        command.env_clear().env("HOME", "/nonexistent").env("AWS_EC2_METADATA_DISABLED", "true");
        unprivileged(&mut command);
        let starter = Starter::new();
        let mut child = starter.start(command).expect("moto starts");
        let mut output = BufReader::new(child.stdout.take().expect("a pipe"));
        Moto {
            account: next_line(&mut output),
            pipes: Mutex::new((child.stdin.take().expect("a pipe"), output)),
            _child: child,
            _starter: starter,
        }
    }

    /// Up to ten messages of a queue, as boto3 receives them.
    pub fn receive(&self, queue: &str) -> Vec<Value> {
        let (input, output) = &mut *self.pipes.lock().expect("moto runs");
        writeln!(input, "{queue}").expect("moto runs");
        next_line(output)
    }
}

fn next_line<T: DeserializeOwned>(output: &mut impl BufRead) -> T {
    serde_json::from_str(&output.lines().next().expect("moto answers").expect("text"))
        .expect("JSON")
}
