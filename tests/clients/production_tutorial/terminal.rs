//! One shell for a whole tutorial, so that variables, functions and background processes last from
//! block to block.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use outboxd_test_support::isolation::without_proxy;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::stage::{PATIENCE, cache};
use outboxd_test_support::tools::{program, tool};
use outboxd_test_support::wait_for;
use tempfile::TempDir;

/// The trap ends the background processes if the tests are killed, which closes the shell's input.
/// `wait` returns the status of a process that a page has just killed, and that is no failure.
const PRELUDE: &str = r#"
trap 'kill -s KILL 0' EXIT
wait() { command wait "$@" || true; }
"#;

/// Dropping it kills every process that it has started.
pub struct Terminal {
    shell: Child,
    folder: TempDir,
}

impl Terminal {
    /// Opens a shell in an empty folder. `admin_port` replaces the port that `outboxd init` writes.
    pub fn open(admin_port: u16) -> Terminal {
        for name in ["curl", "openssl", "prometheus"] {
            program(name, name);
        }
        let folder = TempDir::new().unwrap();
        // Node.js searches the parent folders of a project.
        symlink(tool("node").join("node_modules"), folder.path().join("node_modules")).unwrap();

        let outboxd = Path::new(env!("CARGO_BIN_EXE_outboxd")).parent().unwrap().to_owned();
        let programs = [outboxd, tool("python").join("bin"), TestPostgres::programs()];
        let inherited = std::env::var_os("PATH").unwrap_or_default();
        let path =
            std::env::join_paths(programs.into_iter().chain(std::env::split_paths(&inherited)))
                .unwrap();

        let mut command = Command::new("sh");
        command.arg("-eu").current_dir(folder.path()).stdin(Stdio::piped()).process_group(0);
        command.env("PATH", path).env("OUTBOXD_CACHE", cache());
        command.env("OUTBOXD_ADMIN", format!("127.0.0.1:{admin_port}"));
        let shell = without_proxy(&mut command).spawn().unwrap();

        let mut terminal = Terminal { shell, folder };
        terminal.send(PRELUDE);
        terminal
    }

    /// Runs a script, in which every command must succeed. Returns what was printed meanwhile.
    pub fn run(&mut self, script: &str) -> String {
        let folder = self.folder.path().to_owned();
        let done = folder.join("done");
        let start = self.printed().len();
        fs::write(folder.join("script"), script).unwrap();

        // Without a redirected input, a command could read what is meant for the shell.
        self.send(&format!(
            ". '{0}/script' </dev/null >>'{0}/printed' 2>&1; : >'{0}/done'",
            folder.display()
        ));
        wait_for(PATIENCE, || done.exists() || self.shell.try_wait().unwrap().is_some());

        assert!(done.exists(), "this script fails or hangs:\n{script}");
        fs::remove_file(done).unwrap();
        self.printed().split_off(start)
    }

    /// Returns everything that was printed so far, also by background processes.
    pub fn printed(&self) -> String {
        fs::read_to_string(self.folder.path().join("printed")).unwrap_or_default()
    }

    fn send(&mut self, line: &str) {
        let input = self.shell.stdin.as_mut().unwrap();
        input.write_all(format!("{line}\n").as_bytes()).unwrap();
    }

    fn show_output_and_logs(&self) {
        eprintln!("--- the terminal\n{}", self.printed());
        let entries = fs::read_dir(self.folder.path().join("shop")).into_iter().flatten().flatten();
        for path in entries.map(|entry| entry.path()) {
            if path.extension().is_some_and(|extension| extension == "log") {
                eprintln!(
                    "--- {}\n{}",
                    path.display(),
                    fs::read_to_string(&path).unwrap_or_default()
                );
            }
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let kill_group = format!("kill -s KILL -- -{}", self.shell.id());
        let _ = Command::new("sh").args(["-c", &kill_group]).stderr(Stdio::null()).status();
        let _ = self.shell.wait();
        if std::thread::panicking() {
            self.show_output_and_logs();
        }
    }
}
