//! Migrates without a transaction, since each change of the schema commits by itself. Every statement can therefore run
//! twice, and the version is recorded last: a migration that breaks off begins again.

use std::time::Duration;

use outboxd_core::TableName;
use sqlx::Connection;
use tracing::{info, warn};

use super::Statements;
use super::connect::settings;
use super::driver::connector;
use super::literal::fill;
use super::privileges::TABLE_ACCESS_DENIED;
use super::procedures::{self, Drops};
use super::server::server;
use super::session::{Session, answer};
use crate::error::MYSQL_TABLE_MISSING;
use crate::schema::{Migrated, Migration, foreign, plan};
use crate::statement::Names;
use crate::text::Text;
use crate::{Printed, Procedures, StoreError, StoreOptions, Verdict};

/// The file of version 5 ends by dropping and creating the procedures, which would revoke the grants on them. That part is
/// left out: see [`procedures`].
fn migrations() -> [Migration<'static>; 3] {
    let file = include_str!("../../../../migrations/mysql/0005_outbox.sql");
    let tables = file.split_once("\ndrop procedure").map_or(file, |(tables, _)| tables);
    [
        Migration { version: 5, works_with: 5, text: tables },
        Migration {
            version: 6,
            works_with: 5,
            text: include_str!("../../../../migrations/mysql/0006_producers_and_schedules.sql"),
        },
        Migration { version: 7, works_with: 5, text: include_str!("../../../../migrations/mysql/0007_endpoints.sql") },
    ]
}

/// How long a migration waits for another one. It is less than the minute that a whole migration may take.
const LOCK_WAIT_S: u64 = 50;

/// A column that tells each of our tables from somebody else's. Tables are never adopted.
const OWN: [(&str, &str); 5] = [
    ("{versions}", "works_with"),
    ("{table}", "lapses"),
    ("{control}", "paused_at"),
    ("{keys}", "is_free"),
    ("{endpoints}", "previous_secret_expires_at"),
];

pub(crate) async fn migrate(options: &StoreOptions) -> Result<Migrated, StoreError> {
    Ok(connected(options, Occasion::Start).await?.0)
}

pub(crate) async fn migrate_explicitly(options: &StoreOptions) -> Result<(Migrated, Procedures), StoreError> {
    connected(options, Occasion::Command).await
}

pub(crate) async fn check_version(options: &StoreOptions) -> Result<Migrated, StoreError> {
    Ok(connected(options, Occasion::Check).await?.0)
}

pub(crate) async fn enable_features(options: &StoreOptions) -> Result<(), StoreError> {
    let sql = Statements::new(&Names::mysql(&options.table));
    let mut connection = connector(options)?.open().await?.connection;
    let mut session = Session::new(&mut connection, &sql);
    session.queue(settings(&sql, Duration::from_secs(60), options.lock_timeout));
    session.require_writable();
    let enabled = session.change(fill!(sql.enable_features)).await;
    let _ = connection.close().await;
    match enabled {
        // The owner's privileges before schema 6 did not include this one.
        Err(error) if answer(&error).is_some_and(|answer| answer.number() == TABLE_ACCESS_DENIED) => {
            let versions = options.table.in_mysql(&options.table.derived("versions"));
            Err(StoreError::Broken(format!("this account needs \"grant update on {versions}\"")))
        }
        enabled => Ok(enabled.map(drop)?),
    }
}

/// Who asks, which decides what may change.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    /// A relay with `migrate = "off"` changes nothing.
    Check,
    /// A starting relay never drops a procedure.
    Start,
    /// `outboxd migrate`.
    Command,
}

async fn connected(options: &StoreOptions, occasion: Occasion) -> Result<(Migrated, Procedures), StoreError> {
    let sql = Statements::new(&Names::mysql(&options.table));
    let mut connection = connector(options)?.open().await?.connection;
    let mut session = Session::new(&mut connection, &sql);
    server(&mut session).await?;
    session.queue(settings(&sql, Duration::from_secs(60), options.lock_timeout));
    let migrated = update(&mut session, &options.table, occasion).await;
    // An error while closing changes nothing: the answer is known.
    let _ = connection.close().await;
    migrated
}

async fn update(
    session: &mut Session<'_>,
    table: &TableName,
    occasion: Occasion,
) -> Result<(Migrated, Procedures), StoreError> {
    let mut plan = version_of(session, table).await?;
    if occasion != Occasion::Check && plan.from < plan.to {
        plan = apply(session, table).await?;
    } else if plan.from == 0 {
        return Ok((plan, Procedures::default()));
    }
    if occasion == Occasion::Command {
        lock(session, table, LOCK_WAIT_S).await?;
        return Ok((plan, procedures::install(session, table, Drops::Allowed).await?));
    }
    // Relays do not call the procedures, so no trouble with them stops a relay.
    if occasion == Occasion::Start {
        match lock(session, table, 1).await {
            Ok(()) => {
                let installed = procedures::install(session, table, Drops::Never).await.unwrap_or_default().installed;
                installed.iter().for_each(|name| info!("procedure {name} was installed"));
            }
            // The lock's holder is installing them. If it has frozen, it must not delay every other relay's start.
            Err(StoreError::Locked(_)) => return Ok((plan, Procedures::default())),
            Err(_) => {}
        }
    }
    if let Ok(finding) = procedures::examine(session, table).await
        && finding.verdict != Verdict::Ok
    {
        warn!("{}", finding.describe());
    }
    Ok((plan, Procedures::default()))
}

/// Waits for other migrations of the table. The lock is held until the connection closes.
async fn lock(session: &mut Session<'_>, table: &TableName, wait_s: u64) -> Result<(), StoreError> {
    // The lock of a relay that freezes ends with its connection.
    session.queue(fill!("set wait_timeout = 20"));
    match session.row(fill!(session.sql.lock_migrations, table.schema(), table.table(), wait_s)).await? {
        (true,) => Ok(()),
        (false,) => Err(StoreError::Locked(format!("another migration of table {table} has not ended"))),
    }
}

async fn apply(session: &mut Session<'_>, table: &TableName) -> Result<Migrated, StoreError> {
    let (sql, names) = (session.sql, Names::mysql(table));
    lock(session, table, LOCK_WAIT_S).await?;
    for own in OWN {
        is_there(session, &names, own).await?;
    }
    let plan = version_of(session, table).await?;
    session.require_writable();
    session.queue(fill!(sql.versions));
    let missing: Vec<_> = migrations().into_iter().filter(|migration| migration.version > plan.from).collect();
    for migration in &missing {
        session.queue(fill!(names.write_into(migration.text.trim_end_matches([';', '\n']))));
    }
    // Newest first, so that a new outbox cannot be left looking like an upgraded one.
    for migration in missing.iter().rev() {
        session.queue(fill!(sql.record, migration.version, migration.works_with_after(plan)));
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

/// Printed migrations also run on existing outboxes, so they have to find out whether the outbox is new.
const RECORD_PRINTED: &str = "\
-- A new outbox has no older relays, so it starts with every feature enabled.
insert ignore into {versions} (version, works_with)
select 7, coalesce(max(works_with), 7) from {versions} where version > 0
union all
select 6, 5
union all
select 5, 5;
";

pub(crate) fn print(table: &TableName, printed: Printed) -> String {
    let names = Names::mysql(table);
    let sql = Statements::new(&names);
    let tables = migrations().map(|migration| migration.text).join("\n");
    let definitions = names.write_into(&format!("{tables}\n{}\n{RECORD_PRINTED}", procedures::definitions()));
    let statements = format!("{};\n\n{definitions}{}", sql.versions.trim_end(), procedures::records(&sql, table));
    match printed {
        Printed::Statements => statements,
        Printed::Transaction => procedures::for_command_line(&statements),
    }
}
