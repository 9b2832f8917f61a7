//! `outboxd demo`, with fewer orders than by default.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::process::{SIGINT, send_signal};
use outboxd_test_support::{guests, wait_for};
use tempfile::TempDir;

use outboxd_test_support::stage::{PATIENCE, cache};

/// A plugins folder, and a folder for temporary files that must be empty in the end.
struct Folders {
    plugins: TempDir,
    temporary: TempDir,
}

impl Folders {
    fn new() -> Folders {
        let plugins = TempDir::new().expect("a temporary folder");
        std::fs::copy(guests::plugin("webhook"), plugins.path().join("webhook.wasm"))
            .expect("copied");
        Folders { plugins, temporary: TempDir::new().expect("a temporary folder") }
    }

    fn demo(&self, args: &[&str]) -> Command {
        let mut command = Command::new(outboxd_test_support::binary());
        command
            .args(["demo", "--plugins"])
            .arg(self.plugins.path())
            .args(args)
            .current_dir(self.temporary.path());
        command
            .env("TMPDIR", self.temporary.path())
            .env("OUTBOXD_CACHE", cache())
            .stdin(Stdio::null());
        // Variables of the user's shell must not lead the demo's relay to another outbox.
        command
            .env("DATABASE_URL", "postgres://nowhere.invalid/production")
            .env("OUTBOXD_TABLE", "production");
        command
    }

    fn left_behind(&self) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(self.temporary.path()).expect("the folder");
        entries.map(|entry| entry.expect("an entry").path()).collect()
    }
}

fn assert_nothing_was_lost(output: &Output) {
    let table = String::from_utf8_lossy(&output.stdout);
    let story = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{story}\n{table}");
    let number = |name: &str| {
        let line = table
            .lines()
            .find(|line| line.trim_start().starts_with(name))
            .unwrap_or_else(|| panic!("{table}"));
        line.trim_start()[name.len()..].split_whitespace().next().unwrap_or_default().to_owned()
    };
    assert_eq!(
        [number("committed"), number("rolled back"), number("delivered")],
        ["270", "30", "270"],
        "{table}"
    );
    assert_eq!(
        [number("lost"), number("phantom"), number("bad signatures"), number("unfinished")],
        ["0"; 4],
        "{table}"
    );
    assert_ne!(number("retried"), "0", "every twentieth first try is refused\n{table}");
    assert!(
        story.contains("the receiver is killed") && story.contains("the relay is killed"),
        "{story}"
    );
    assert!(story.contains("private_networks"), "the ceiling is shown\n{story}");
}

#[test]
fn on_sqlite_the_demo_loses_nothing_and_cleans_up() {
    let folders = Folders::new();

    let output = folders.demo(&["--orders", "300"]).output().expect("outboxd starts");

    assert_nothing_was_lost(&output);
    assert_eq!(folders.left_behind(), Vec::<PathBuf>::new());
}

#[test]
#[ignore = "needs PostgreSQL"]
fn on_postgres_the_demo_loses_nothing_and_cleans_up() {
    let folders = Folders::new();
    let url = TestPostgres::shared().database();

    let output =
        folders.demo(&["--orders", "300", "--database", &url]).output().expect("outboxd starts");

    assert_nothing_was_lost(&output);
    assert_eq!(folders.left_behind(), Vec::<PathBuf>::new());
    assert_eq!(schemas(&url), Vec::<String>::new());
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn on_mysql_the_demo_loses_nothing_and_cleans_up() {
    const LEFT: &str = "select 1 from information_schema.tables where table_schema = database()
        union all select 1 from information_schema.routines where routine_schema = database()";
    let folders = Folders::new();
    let url = TestMySql::shared().database();

    let output =
        folders.demo(&["--orders", "300", "--database", &url]).output().expect("outboxd starts");

    assert_nothing_was_lost(&output);
    let database = sqlx::MySqlPool::connect(&url).await.expect("connects");
    assert_eq!(sqlx::query(LEFT).fetch_all(&database).await.expect("answers").len(), 0);
}

/// Lists the demo's schemas in a database.
fn schemas(url: &str) -> Vec<String> {
    use sqlx::Connection as _;
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let mut connection = sqlx::PgConnection::connect(url).await.expect("connects");
        sqlx::query_scalar("select nspname::text from pg_namespace where nspname like 'outboxd%'")
            .fetch_all(&mut connection)
            .await
            .expect("answers")
    })
}

#[test]
fn an_interrupted_demo_stops_its_relay_and_cleans_up() {
    let folders = Folders::new();
    let log = folders.plugins.path().join("story");
    let story = std::fs::File::create(&log).expect("a file");
    let mut demo = folders
        .demo(&["--orders", "100000"])
        .stdout(Stdio::null())
        .stderr(story)
        .spawn()
        .expect("outboxd starts");
    let said = |text: &str| std::fs::read_to_string(&log).unwrap_or_default().contains(text);
    assert!(wait_for(PATIENCE, || said("the shop opens")), "{:?}", std::fs::read_to_string(&log));
    let relays = relays_of(folders.temporary.path());

    send_signal(demo.id(), SIGINT);
    let status = demo.wait().expect("our child");

    assert_eq!(status.code(), Some(1), "{:?}", std::fs::read_to_string(&log));
    assert_eq!(relays.len(), 1, "one relay was running");
    assert_eq!(relays_of(folders.temporary.path()), Vec::<u32>::new());
    assert_eq!(folders.left_behind(), Vec::<PathBuf>::new());
}

/// Lists running processes whose configuration is in `folder`.
fn relays_of(folder: &Path) -> Vec<u32> {
    let processes = std::fs::read_dir("/proc").expect("a process list").filter_map(|entry| {
        let entry = entry.ok()?;
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let arguments = std::fs::read(entry.path().join("cmdline")).ok()?;
        let mut arguments = arguments.split(|byte| *byte == 0).map(String::from_utf8_lossy);
        arguments
            .any(|argument| {
                argument.starts_with(&*folder.to_string_lossy())
                    && argument.ends_with("outboxd.toml")
            })
            .then_some(pid)
    });
    processes.collect()
}

#[test]
fn the_demo_needs_no_file_except_the_binary() {
    let folders = Folders::new();
    std::fs::remove_file(folders.plugins.path().join("webhook.wasm")).expect("removed");

    let output = folders.demo(&["--orders", "300"]).output().expect("outboxd starts");

    assert_nothing_was_lost(&output);
}
