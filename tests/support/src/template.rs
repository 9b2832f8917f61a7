//! Creates empty outboxes by copying a template database, which is migrated only once. Copying is
//! much cheaper than migrating.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::OnceLock;

use sqlx::{Connection as _, SqliteConnection};
use tempfile::TempDir;

use crate::postgres::{TestPostgres, block_on_with};

const SQLITE_FILE: &str = "outbox.db";

pub struct Template {
    /// Migrates the empty database at a URL, and closes its connections.
    migrate: fn(&str),
    sqlite_file: OnceLock<Vec<u8>>,
    postgres_url: OnceLock<String>,
}

impl Template {
    pub const fn new(migrate: fn(&str)) -> Template {
        Template { migrate, sqlite_file: OnceLock::new(), postgres_url: OnceLock::new() }
    }

    /// Writes a database into `folder`, and returns its URL.
    pub fn sqlite(&self, folder: &Path) -> String {
        let content = self.sqlite_file.get_or_init(|| {
            let original = TempDir::new().expect("a temporary folder");
            let url = sqlite_url(original.path());
            (self.migrate)(&url);
            empty_wal(&url);
            fs::read(original.path().join(SQLITE_FILE)).expect("the migrated database")
        });
        let file = folder.join(SQLITE_FILE);
        fs::write(&file, content).expect("the database is copied");
        fs::set_permissions(file, fs::Permissions::from_mode(0o600)).expect("it is private");
        sqlite_url(folder)
    }

    /// Creates a database on the shared server, and returns its URL.
    pub fn postgres(&self) -> String {
        let server = TestPostgres::shared();
        let original = self.postgres_url.get_or_init(|| {
            let url = server.database();
            (self.migrate)(&url);
            url
        });
        server.copy(original)
    }
}

/// Moves the WAL into the database's file. SQLite does that when the last connection closes, but
/// two that close at the same moment each leave it to the other.
fn empty_wal(url: &str) {
    let is_busy: bool = block_on_with(|| async {
        let mut connection = SqliteConnection::connect(url).await.expect("the database opens");
        let checkpoint = sqlx::query_scalar("pragma wal_checkpoint(truncate)");
        let is_busy = checkpoint.fetch_one(&mut connection).await.expect("the checkpoint runs");
        connection.close().await.expect("the database closes");
        is_busy
    });
    assert!(!is_busy, "the copies would lack the WAL");
}

fn sqlite_url(folder: &Path) -> String {
    format!("sqlite:{}", folder.join(SQLITE_FILE).display())
}
