//! The checks of `outboxd doctor` for SQLite. They don't create a missing file.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::SystemTime;

use sqlx::sqlite::{SqliteConnectOptions, SqliteConnection};
use sqlx::{AssertSqlSafe, Connection};

use super::Statements;
use super::connect::connect_options;
use super::file::wal_path;
use super::open::open;
use super::repair::compare;
use crate::doctor::{Finding, cannot_connect, clock, comparison_findings};
use crate::statement::Names;
use crate::{ErrorCause, OutboxError, SqliteSynchronous, StoreOptions};

/// A WAL of more bytes than this shows that a reader is blocking its checkpoints.
const WAL_MAX: u64 = 64 << 20;

pub(crate) async fn examine(options: &StoreOptions) -> Vec<Finding> {
    let file = match connect_options(options) {
        Ok(connect) => connect.get_filename().to_path_buf(),
        Err(error) => {
            return vec![Finding::fail(
                "database",
                error.to_string(),
                "name a file on a local disk",
            )];
        }
    };
    // A relay's options would set the journal mode, which is one of the things to check.
    let connect = SqliteConnectOptions::new().filename(&file);
    let mut connection = match open(&connect).await {
        Ok(connection) => connection,
        Err(error) => {
            let advice = match error.cause() {
                ErrorCause::MissingFile => {
                    format!("check {}, or create it with \"outboxd migrate\"", file.display())
                }
                _ => format!("check {}", file.display()),
            };
            return vec![cannot_connect(&error, &advice)];
        }
    };
    let mut findings = Vec::new();
    if let Err(error) = run_checks(&mut connection, options, &file, &mut findings).await {
        findings.push(Finding::fail(
            "database",
            error.to_string(),
            "the remaining checks were skipped",
        ));
    }
    // The findings are complete, so an error while closing is ignored.
    let _ = connection.close().await;
    findings
}

/// Whether other accounts may read the file, and enter each folder above it.
fn everybody_can_read(file: &Path) -> bool {
    let allows = |path: &Path, bit: u32| path.metadata().is_ok_and(|meta| meta.mode() & bit != 0);
    file.canonicalize().is_ok_and(|file| {
        allows(&file, 0o004) && file.ancestors().skip(1).all(|folder| allows(folder, 0o001))
    })
}

/// Adds the findings of all checks. After an error, `findings` keeps those that were made before
/// it.
async fn run_checks(
    connection: &mut SqliteConnection,
    options: &StoreOptions,
    file: &Path,
    findings: &mut Vec<Finding>,
) -> Result<(), OutboxError> {
    let sql = Statements::new(&Names::sqlite(&options.table).map_err(OutboxError::broken)?);
    let sent_at = SystemTime::now();
    let (version, journal, now_ms): (String, String, i64) =
        sqlx::query_as(AssertSqlSafe(sql.doctor_server.clone()))
            .fetch_one(&mut *connection)
            .await?;
    findings.push(Finding::ok("database", format!("SQLite {version}, {}", file.display())));
    findings.push(clock(now_ms, sent_at, SystemTime::now()));
    if everybody_can_read(file) {
        findings.push(Finding::warn(
            "database file",
            "every account of this machine can read its payloads and secrets",
            format!("run \"chmod o-rwx\" on {}, and on its -wal and -shm files", file.display()),
        ));
    }
    findings.push(match journal.as_str() {
        "wal" => Finding::ok(
            "durability",
            match options.sqlite_synchronous {
                SqliteSynchronous::Full => "write-ahead log, each commit is on disk",
                SqliteSynchronous::Normal => {
                    "write-ahead log; after a power failure, the last messages may be delivered again"
                }
            },
        ),
        other => Finding::fail(
            "durability",
            format!("the journal is {other:?}, not \"wal\": producers and relay block each other"),
            "the folder must be writable and on a local disk, for the log beside the file",
        ),
    });
    findings.push(writable(connection).await);
    if is_disk_full(file) {
        findings.push(crate::doctor::full_disk());
    }
    findings.push(wal_size(file));
    findings.extend(comparison_findings(compare(connection, &options.table).await));
    Ok(())
}

/// Whether less than 64 KiB is available. A file system that reports no size doesn't count.
fn is_disk_full(file: &Path) -> bool {
    let Ok(disk) = rustix::fs::statvfs(file) else { return false };
    let reports_size = disk.f_blocks > 0;
    reports_size && disk.f_bavail * disk.f_frsize < 64 << 10
}

/// Checks that the file is writable, by taking the write lock and releasing it.
async fn writable(connection: &mut SqliteConnection) -> Finding {
    const CHECK: &str = "writable";
    let locked = sqlx::raw_sql("begin immediate; rollback").execute(connection).await;
    match locked.map_err(OutboxError::from) {
        Ok(_) => Finding::ok(CHECK, "the file can be locked and written"),
        Err(error) => {
            let advice = match error.cause() {
                ErrorCause::FileLocked => "stop the process that holds the lock",
                _ if error.is_broken() => "the file and its folder must belong to the relay's user",
                _ => "fix that, and run doctor again",
            };
            Finding::fail(CHECK, error.to_string(), advice)
        }
    }
}

/// Detects an old snapshot by the size of the WAL. SQLite can't say who holds a snapshot, but the
/// WAL can't be checkpointed while one is held.
fn wal_size(file: &Path) -> Finding {
    const CHECK: &str = "snapshot";
    let bytes = std::fs::metadata(wal_path(file)).map_or(0, |log| log.len());
    let found = format!("{} MiB wait in the write-ahead log", bytes >> 20);
    if bytes <= WAL_MAX {
        return Finding::ok(CHECK, found);
    }
    let advice = "stop the reader that holds an old snapshot (lsof on the file shows who has it open); the log then shrinks by itself";
    Finding::warn(CHECK, found, advice)
}
