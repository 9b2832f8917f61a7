//! Redis servers that end with their test.

use std::process::Command;

use crate::daemon::Daemon;
use crate::tools::tool;

/// An empty server for one test.
pub struct Redis(Daemon);

/// Starts `redis-server` on loopback with these lines of configuration.
pub fn redis_server(arguments: &str, settings: &str) -> Daemon {
    let server =
        Daemon::new(tool("redis").join("redis-server"), &format!("redis.conf {arguments}"));
    server.file("redis.conf", &format!("bind 127.0.0.1\nport {{port}}\n{settings}")).started()
}

impl Redis {
    pub fn start() -> Redis {
        Redis::start_with("")
    }

    /// Starts a server with further lines of configuration.
    pub fn start_with(settings: &str) -> Redis {
        Redis(redis_server("", &format!("save \"\"\n{settings}\n")))
    }

    /// Kills the server and starts an empty one at the same port.
    pub fn restart(&self) {
        self.0.kill();
        self.0.start();
    }

    pub fn port(&self) -> u16 {
        self.0.port
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.0.port)
    }

    /// Sends a command with Redis's own client, and returns the reply or the error.
    pub fn try_ask(&self, command: &[&str]) -> Result<String, String> {
        let mut cli = Command::new("redis-cli");
        let output = cli
            .args(["-e", "-p", &self.0.port.to_string()])
            .args(command)
            .output()
            .expect("redis-cli runs");
        let text =
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim().to_owned();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    pub fn ask(&self, command: &[&str]) -> String {
        self.try_ask(command).unwrap_or_else(|error| panic!("{command:?}: {error}"))
    }

    /// Reads the entries of a stream. Each lists fields and values in turn.
    pub fn entries(&self, stream: &str) -> Vec<Vec<String>> {
        let script = "return cjson.encode(redis.call('xrange', KEYS[1], '-', '+'))";
        let reply = self.ask(&["EVAL", script, "1", stream]);
        // Lua does not distinguish an empty list from an empty table.
        if reply == "{}" {
            return vec![];
        }
        let entries: Vec<(String, Vec<String>)> = serde_json::from_str(&reply).expect("entries");
        entries.into_iter().map(|(_, fields)| fields).collect()
    }
}
