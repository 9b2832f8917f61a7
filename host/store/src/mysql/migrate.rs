//! Migrates without a transaction, since each change of the schema commits by itself. Every statement can therefore run
//! twice, and the version is recorded last: a migration that breaks off begins again.

use std::time::Duration;

use outboxd_core::TableName;
use sqlx::{ConnectOptions, Connection};

use super::Statements;
use super::connect::{parse, settings};
use super::literal::fill;
use super::session::{Session, answer};
use crate::error::MYSQL_TABLE_MISSING;
use crate::schema::{Migrated, Migration, foreign, plan};
use crate::table::Names;
use crate::text::Text;
use crate::{Printed, StoreError, StoreOptions};

const MIGRATIONS: &[Migration] =
    &[Migration { version: 5, works_with: 5, text: include_str!("../../../../migrations/mysql/0005_outbox.sql") }];

/// A column that tells each of our tables from somebody else's. Tables are never adopted.
const OWN: [(&str, &str); 4] =
    [("{versions}", "works_with"), ("{table}", "lapses"), ("{control}", "paused_at"), ("{keys}", "is_free")];

pub(crate) async fn migrate(options: &StoreOptions) -> Result<Migrated, StoreError> {
    connected(options, true).await
}

pub(crate) async fn check_version(options: &StoreOptions) -> Result<Migrated, StoreError> {
    connected(options, false).await
}

async fn connected(options: &StoreOptions, applies: bool) -> Result<Migrated, StoreError> {
    let sql = Statements::new(&Names::mysql(&options.table));
    let mut connection = parse(&options.url)?.connect().await?;
    let mut session = Session::new(&mut connection, &sql);
    server(&mut session).await?;
    session.queue(settings(&sql, Duration::from_secs(60), options.lock_timeout));
    let migrated = match version_of(&mut session, &options.table).await {
        Ok(plan) if applies && plan.from < plan.to => apply(&mut session, &options.table).await,
        known => known,
    };
    // An error while closing changes nothing: the answer is known.
    let _ = connection.close().await;
    migrated
}

async fn apply(session: &mut Session<'_>, table: &TableName) -> Result<Migrated, StoreError> {
    let (sql, names) = (session.sql, Names::mysql(table));
    // The lock of a relay that freezes ends with its connection.
    session.queue(fill!("set wait_timeout = 20"));
    if let (false,) = session.row(fill!(sql.lock_migrations, table.schema(), table.table())).await? {
        return Err(StoreError::Locked(format!("another migration of table {table} has not ended")));
    }
    for own in OWN {
        is_there(session, &names, own).await?;
    }
    let plan = version_of(session, table).await?;
    session.queue(fill!(sql.versions));
    for migration in MIGRATIONS.iter().filter(|migration| migration.version > plan.from) {
        session.queue(fill!(names.write_into(migration.text.trim_end_matches([';', '\n']))));
        session.queue(fill!(sql.record, migration.version, migration.works_with));
    }
    session.send::<()>().await?;
    Ok(plan)
}

/// Reads the schema's version, and changes nothing.
pub(super) async fn version_of(session: &mut Session<'_>, table: &TableName) -> Result<Migrated, StoreError> {
    match is_there(session, &Names::mysql(table), OWN[0]).await? {
        true => plan(session.rows(fill!(session.sql.applied)).await?.pop(), table),
        false => plan(None, table),
    }
}

/// Whether one of our tables exists. Fails if somebody else's has its name.
async fn is_there(session: &mut Session<'_>, names: &Names, (table, column): (&str, &str)) -> Result<bool, StoreError> {
    let table = names.write_into(table);
    match session.column::<Text>(fill!("show columns from ?1", fill!(table))).await {
        Ok(columns) if columns.iter().any(|there| there.0 == column) => Ok(true),
        Ok(_) => Err(StoreError::Broken(foreign(&table, column))),
        Err(error) if answer(&error).is_some_and(|answer| answer.number() == MYSQL_TABLE_MISSING) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Names the server and its version. Fails if it is too old.
pub(super) async fn server(session: &mut Session<'_>) -> Result<String, StoreError> {
    let (version,): (String,) = session.row(fill!("select version()")).await?;
    supported(&version).map_err(StoreError::Broken)
}

/// MySQL enforces checks since 8.0.16, and MariaDB skips locked rows since 10.6.
fn supported(version: &str) -> Result<String, String> {
    let (name, oldest) = if version.contains("MariaDB") { ("MariaDB", "10.6") } else { ("MySQL", "8.0.16") };
    let version = version.split('-').next().unwrap_or_default();
    let numbers = |version: &str| version.split('.').map(|part| part.parse().unwrap_or(0)).collect::<Vec<u32>>();
    match numbers(version) < numbers(oldest) {
        true => Err(format!("this is {name} {version}; {oldest} or newer is needed")),
        false => Ok(format!("{name} {version}")),
    }
}

pub(crate) fn print(table: &TableName, printed: Printed) -> String {
    let (versions, record) = (include_str!("sql/versions.sql"), include_str!("sql/record.sql"));
    let statements = crate::schema::print(&Names::mysql(table), versions, record, MIGRATIONS);
    match printed {
        Printed::Statements => statements,
        // The command-line client would end a procedure at its first semicolon. A procedure keeps the mode it was made in.
        Printed::Transaction => {
            let statements = statements.replace("\ncreate procedure", "\ndelimiter //\ncreate procedure");
            let statements = statements.replace("\nend;\n", "\nend//\ndelimiter ;\n");
            format!("set names utf8mb4, sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION';\n\n{statements}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_server_is_refused_with_the_version_that_is_needed() {
        assert_eq!(supported("8.0.16").as_deref(), Ok("MySQL 8.0.16"));
        assert_eq!(supported("10.11.6-MariaDB-0+deb12u1").as_deref(), Ok("MariaDB 10.11.6"));
        assert_eq!(supported("8.0.15-log").unwrap_err(), "this is MySQL 8.0.15; 8.0.16 or newer is needed");
        assert_eq!(supported("10.5.27-MariaDB").unwrap_err(), "this is MariaDB 10.5.27; 10.6 or newer is needed");
    }
}
