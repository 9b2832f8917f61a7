//! Names the outbox table, and holds the SQL statements for it.

use std::sync::Arc;

use outboxd_core::{PAYLOAD_BYTES_MAX_DEFAULT, TableName, quoted};

use crate::PublishError;

/// The table that messages go to, and the limit on their payloads. Create one and reuse it. It is
/// cheap to clone.
#[derive(Clone, Debug)]
pub struct Outbox {
    pub(crate) table: TableName,
    pub(crate) payload_max: u64,
    /// Whether PostgreSQL statements are prepared by name. See [`Outbox::behind_pooler`].
    pub(crate) prepared: bool,
    pub(crate) postgres: Statements,
    pub(crate) mysql: MySqlStatements,
    pub(crate) sqlite: Statements,
}

#[derive(Clone, Debug)]
pub(crate) struct Statements {
    pub(crate) publish: Arc<str>,
    /// Finds the message that already has a dedup key.
    pub(crate) duplicate_of: Arc<str>,
}

#[derive(Clone, Debug)]
pub(crate) struct MySqlStatements {
    pub(crate) publish: Arc<str>,
    pub(crate) duplicate_of: Arc<str>,
    /// Like `duplicate_of`, but it takes no locks, and so reads the transaction's snapshot. One of
    /// the two statements below then checks that the message still exists.
    pub(crate) holder: Arc<str>,
    pub(crate) lock_by_seq: Arc<str>,
    pub(crate) lock_by_id: Arc<str>,
}

impl Default for Outbox {
    /// Uses the table `outbox`.
    fn default() -> Self {
        Outbox::of(TableName::default())
    }
}

impl Outbox {
    /// Uses the table with this name, as in outboxd's configuration: `outbox`, `billing.outbox`,
    /// `"Odd name"`.
    pub fn new(table: &str) -> Result<Self, PublishError> {
        TableName::parse(table).map(Outbox::of).map_err(PublishError::Invalid)
    }

    /// Like [`Outbox::new`], for a name that is already parsed.
    pub fn of(table: TableName) -> Self {
        let postgres = format!("{}.{}", quoted(table.schema_or_default()), quoted(table.table()));
        let mysql = table.in_mysql(table.table());
        let sqlite = format!("main.{}", quoted(table.table()));
        Outbox {
            payload_max: PAYLOAD_BYTES_MAX_DEFAULT,
            prepared: true,
            postgres: Statements {
                publish: with_table(include_str!("sql/postgres/publish.sql"), &postgres),
                duplicate_of: with_table(include_str!("sql/postgres/duplicate_of.sql"), &postgres),
            },
            mysql: MySqlStatements {
                publish: with_table(include_str!("sql/mysql/publish.sql"), &mysql),
                duplicate_of: with_table(include_str!("sql/mysql/duplicate_of.sql"), &mysql),
                holder: with_table(include_str!("sql/mysql/holder.sql"), &mysql),
                lock_by_seq: with_table(include_str!("sql/mysql/lock_by_seq.sql"), &mysql),
                lock_by_id: with_table(include_str!("sql/mysql/lock_by_id.sql"), &mysql),
            },
            sqlite: Statements {
                publish: with_table(include_str!("sql/sqlite/publish.sql"), &sqlite),
                duplicate_of: with_table(include_str!("sql/sqlite/duplicate_of.sql"), &sqlite),
            },
            table,
        }
    }

    /// Sets the largest payload, in bytes. A larger one is refused. The relay's `payload_max`
    /// should be the same. Default 1 MiB.
    pub fn payload_max(mut self, bytes: u64) -> Self {
        self.payload_max = bytes;
        self
    }

    /// Makes publishing work through a pooler in transaction mode: statements are not prepared by
    /// name, which costs a round trip each. Leave `extra_float_digits` out of the connection's
    /// options too. PostgreSQL only.
    pub fn behind_pooler(mut self) -> Self {
        self.prepared = false;
        self
    }

    /// Returns the table's name.
    pub fn table(&self) -> &TableName {
        &self.table
    }
}

fn with_table(statement: &str, table: &str) -> Arc<str> {
    statement.replace("{table}", table).into()
}
