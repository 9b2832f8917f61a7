//! Runs `producer.py`, a producer in Python that publishes next to those in Rust.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use outboxd_test_support::process::Starter;
use outboxd_test_support::tools::tool;
use uuid::Uuid;

use crate::producer::CommitLog;
use crate::stage::TOPIC;

/// A Python process that makes sales on PostgreSQL until it is stopped.
pub struct PythonProducer {
    child: Child,
    /// The process stops when this closes.
    input: Option<ChildStdin>,
    reader: JoinHandle<usize>,
    _starter: Starter,
}

impl PythonProducer {
    /// Starts the process, and records the result of each transaction that it reports.
    pub fn start(url: &str, seed: u64, commit_log: Arc<CommitLog>) -> Option<PythonProducer> {
        let python = tool("python").join("bin/python");
        let script = outboxd_test_support::repository().join("tests/chaos/producer.py");
        let mut command = Command::new(python);
        command
            .arg(script)
            .args([url, TOPIC, &seed.to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let starter = Starter::new();
        let mut child = starter.start(command).expect("python starts");
        let output = child.stdout.take().expect("a pipe");
        let input = child.stdin.take();
        let reader = thread::spawn(move || {
            let mut count = 0;
            for line in BufReader::new(output).lines() {
                let line = line.expect("its output is text");
                let parsed = line
                    .split_once(' ')
                    .and_then(|(result, id)| Some((result, Uuid::parse_str(id).ok()?)));
                let (result, id) = parsed.unwrap_or_else(|| panic!("producer.py says {line:?}"));
                commit_log.record_reported(result, id);
                count += 1;
            }
            count
        });
        Some(PythonProducer { child, input, reader, _starter: starter })
    }

    /// Stops it after its current transaction, and returns the number of messages that it reported.
    pub fn stop(mut self) -> usize {
        drop(self.input.take());
        let status = self.child.wait().expect("our child");
        assert!(status.success(), "producer.py: {status}");
        self.reader.join().expect("it says what can be read")
    }
}
