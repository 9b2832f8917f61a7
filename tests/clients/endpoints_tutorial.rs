//! Follows the tutorial on customer webhooks, with its two receivers and the official libraries
//! that they use.

use std::io::Read as _;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use outboxd_test_support::port::reserve_port;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::tools::tool;
use outboxd_test_support::wait_for;
use tempfile::TempDir;

use outboxd_test_support::stage::{PATIENCE, cache};

const TUTORIAL: &str = include_str!("../../docs/tutorials/customer-webhooks.md");

/// A receiver in a terminal of its own.
struct Terminal(Child);

impl Terminal {
    fn output(mut self) -> String {
        self.0.kill().unwrap();
        let mut output = String::new();
        self.0.stdout.take().unwrap().read_to_string(&mut output).unwrap();
        output
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn two_customers_verify_their_own_events_with_the_official_libraries() {
    let python = tool("python");
    let node = tool("node");
    let dir = TempDir::new().unwrap();
    let database = TestPostgres::shared().database();
    let ports = [reserve_port(), reserve_port()];
    let outboxd = Path::new(env!("CARGO_BIN_EXE_outboxd")).parent().unwrap().to_owned();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let programs = [outboxd, python.join("bin"), TestPostgres::programs()];
    let path =
        std::env::join_paths(programs.into_iter().chain(std::env::split_paths(&path))).unwrap();
    let shell = |script: &str| {
        // The first block creates the project, and the others run in it.
        let project = Some(dir.path().join("shop")).filter(|project| project.exists());
        let mut shell = Command::new("sh");
        shell
            .args(["-euc", script])
            .current_dir(project.as_deref().unwrap_or(dir.path()))
            .env("PATH", &path);
        shell
            .env("NODE_PATH", node.join("node_modules"))
            .env("DATABASE_URL", &database)
            .env("OUTBOXD_CACHE", cache());
        shell
    };
    let tutorial = TUTORIAL.replace("9001", "ACME_PORT").replace("9002", &ports[1].to_string());
    let tutorial = tutorial.replace("ACME_PORT", &ports[0].to_string());
    let mut terminals = Vec::new();
    let mut printed = String::new();

    for block in tutorial.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next()) {
        if block.starts_with("python3 acme.py") || block.starts_with("node globex.js") {
            let port = ports[terminals.len()];
            terminals.push(Terminal(
                shell(&format!("exec {block}")).stdout(Stdio::piped()).spawn().unwrap(),
            ));
            assert!(
                wait_for(PATIENCE, || TcpStream::connect(("127.0.0.1", port)).is_ok()),
                "{block}"
            );
        } else if !block.starts_with("pip install") {
            let output = shell(block).output().unwrap();
            assert!(output.status.success(), "{block}{output:?}");
            printed = String::from_utf8_lossy(&output.stdout).into_owned();
        }
    }

    let outputs: Vec<String> = terminals.into_iter().map(Terminal::output).collect();
    assert_eq!(outputs, ["verified order 7\nverified order 9\n", "verified order 8\n"]);
    assert_eq!(printed.matches("delivered").count(), 2, "{printed}");
}
