//! Opens a database's file, and finds out why that failed. SQLite has one error for a missing file,
//! a missing permission and a lack of descriptors.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use sqlx::ConnectOptions;
use sqlx::sqlite::{SqliteConnectOptions, SqliteConnection};

use crate::error::{driver_error, shortage};
use crate::{ErrorCause, OutboxError};

const CHECK_FOLDER: &str = "check its folder (a relative path starts at the working directory)";

/// Opens a file that must exist.
pub(super) async fn open(connect: &SqliteConnectOptions) -> Result<SqliteConnection, OutboxError> {
    connect.connect().await.map_err(|error| open_error(&error, connect.get_filename()))
}

/// Opens a file, and creates it for this account alone if it is missing. SQLite gives its WAL the
/// same permissions.
pub(super) async fn create(connect: SqliteConnectOptions) -> Result<SqliteConnection, OutboxError> {
    // If this fails, the file exists, or SQLite reports why it can't.
    fs::OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(connect.get_filename())
        .ok();
    open(&connect.create_if_missing(true)).await.map_err(|error| match error.cause() {
        // This is the migration that the error would advise.
        ErrorCause::MissingFile => error.with_advice(CHECK_FOLDER),
        _ => error,
    })
}

/// Classifies an error that may come from opening the file at `path`.
pub(crate) fn open_error(error: &sqlx::Error, path: &Path) -> OutboxError {
    // Each connection starts a thread.
    if let sqlx::Error::Io(io) = error
        && let Some(shortage) = shortage::of_spawn_error(io)
    {
        return shortage;
    }
    let error = driver_error(error);
    // This needs no descriptor, and leaves the file's locks alone.
    let is_absent = || fs::metadata(path).is_err_and(|error| error.kind() == ErrorKind::NotFound);
    if error.cause() == ErrorCause::InaccessibleFile && is_absent() {
        return OutboxError::new(ErrorCause::MissingFile, error.message())
            .with_advice(format!("{CHECK_FOLDER}, or create it with \"outboxd migrate\""));
    }
    error
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::process::Command;
    use std::{env, io, iter};

    use outboxd_core::machine::Shortage;

    use super::*;

    #[tokio::test]
    async fn only_a_file_that_a_migration_could_create_gets_that_advice() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("folder.db")).unwrap();
        let file = |name| SqliteConnectOptions::new().filename(folder.path().join(name));

        for (opened, cause, advises_migration) in [
            (open(&file("missing.db")).await, ErrorCause::MissingFile, true),
            (open(&file("folder.db")).await, ErrorCause::InaccessibleFile, false),
            (create(file("none/outbox.db")).await, ErrorCause::MissingFile, false),
        ] {
            let error = opened.unwrap_err();
            assert_eq!(error.cause(), cause, "{error}");
            assert_eq!(error.to_string().contains("outboxd migrate"), advises_migration, "{error}");
        }
    }

    #[test]
    fn a_thread_that_cannot_start_is_a_shortage() {
        let refused = sqlx::Error::Io(io::ErrorKind::WouldBlock.into());

        let error = open_error(&refused, Path::new("outbox.db"));

        assert_eq!(error.cause(), ErrorCause::Shortage(Shortage::Processes));
    }

    /// It runs itself again in a process with a low limit, so that other tests keep theirs.
    #[tokio::test]
    async fn a_lack_of_descriptors_is_temporary_and_names_the_limit() {
        const NAME: &str =
            "sqlite::open::tests::a_lack_of_descriptors_is_temporary_and_names_the_limit";
        const IS_CHILD: &str = "OUTBOXD_TEST_HAS_FEW_FILES";
        if env::var_os(IS_CHILD).is_none() {
            let child = Command::new("sh")
                .args(["-c", "ulimit -n 64 && exec \"$@\"", "sh"])
                .arg(env::current_exe().unwrap())
                .args(["--exact", NAME])
                .env(IS_CHILD, "1")
                .output()
                .unwrap();
            assert!(String::from_utf8_lossy(&child.stdout).contains(" 1 passed"), "{child:?}");
            return;
        }
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("outbox.db");
        File::create(&path).unwrap();
        let connect = SqliteConnectOptions::new().filename(path);
        let taken = Vec::from_iter(iter::from_fn(|| File::open("/dev/null").ok()));

        let opened = open(&connect).await;
        drop(taken);

        let error = opened.unwrap_err();
        assert_eq!(error.cause(), ErrorCause::Shortage(Shortage::OpenFiles), "{error}");
        assert!(error.is_unavailable());
        let text = error.to_string();
        assert!(text.contains("open files") && text.contains("LimitNOFILE"), "{text}");
        assert!(!text.contains("database") && !text.contains("migrate"), "{text}");
        open(&connect).await.unwrap();
    }
}
