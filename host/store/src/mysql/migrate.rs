//! Migrates without a transaction, since each change of the schema commits by itself. Every statement can therefore run
//! twice, and the version is recorded last: a migration that breaks off begins again.

use std::sync::Arc;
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
use super::repair::compare;
use super::server::server;
use super::session::{Session, answer};
use crate::error::MYSQL_TABLE_MISSING;
use crate::row::VersionRow;
use crate::schema::{Migrated, Migration, foreign, plan};
use crate::statement::Names;
use crate::text::Text;
use crate::{Printed, Procedures, StoreError, StoreOptions, Verdict};

/// The file of version 5 ends by dropping and creating the procedures, which would revoke the grants on them. That part is
/// left out: see [`procedures`].
pub(super) fn migrations() -> [Migration<'static>; 4] {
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
        Migration { version: 8, works_with: 5, text: include_str!("../../../../migrations/mysql/0008_limits.sql") },
    ]
}

/// Supersedes the views in the migrations.
pub(super) const VIEWS: &str = include_str!("../../../../migrations/mysql/repeatable/views.sql");

/// The revision that records those views. It is numbered like a procedure's.
const VIEWS_REVISION: u32 = 27;

/// How long a migration waits for another one. It is less than the minute that a whole migration may take.
pub(super) const LOCK_WAIT_S: u64 = 50;

/// A column that tells each of our tables from somebody else's. Tables are never adopted.
const OWN: [(&str, &str); 6] = [
    ("{versions}", "works_with"),
    ("{table}", "lapses"),
    ("{control}", "paused_at"),
    ("{keys}", "is_free"),
    ("{limits}", "relay_shares"),
    ("{endpoints}", "previous_secret_expires_at"),
];

pub(crate) async fn migrate(options: &StoreOptions) -> Result<Migrated, StoreError> {
    Ok(connected(options, async |session| update(session, &options.table, Occasion::Start).await).await?.0)
}

pub(crate) async fn migrate_explicitly(options: &StoreOptions) -> Result<(Migrated, Procedures), StoreError> {
    connected(options, async |session| update(session, &options.table, Occasion::Command).await).await
}

pub(crate) async fn check_version(options: &StoreOptions) -> Result<Migrated, StoreError> {
    Ok(connected(options, async |session| update(session, &options.table, Occasion::Check).await).await?.0)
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

pub(super) async fn connected<T>(
    options: &StoreOptions,
    work: impl AsyncFnOnce(&mut Session<'_>) -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    let sql = Statements::new(&Names::mysql(&options.table));
    let mut connection = connector(options)?.open().await?.connection;
    let mut session = Session::new(&mut connection, &sql);
    server(&mut session).await?;
    session.queue(settings(&sql, Duration::from_secs(60), options.lock_timeout));
    let done = work(&mut session).await;
    // An error while closing changes nothing: the answer is known.
    let _ = connection.close().await;
    done
}

async fn update(
    session: &mut Session<'_>,
    table: &TableName,
    occasion: Occasion,
) -> Result<(Migrated, Procedures), StoreError> {
    let comparison = compare(session, table).await?;
    // A migration creates the table of versions first, and a restore creates it last.
    let is_begun = !comparison.is_recorded && is_there(session, &Names::mysql(table), OWN[0]).await?;
    let plan = match comparison.plan() {
        _ if occasion != Occasion::Check && is_begun => apply(session, table).await?,
        Ok(plan) if occasion != Occasion::Check && plan.from < plan.to => apply(session, table).await?,
        Ok(plan) if plan.from == 0 => return Ok((plan, Procedures::default())),
        plan => plan.inspect(|_| comparison.log())?,
    };
    if occasion == Occasion::Command {
        lock(session, table, LOCK_WAIT_S).await?;
        if session.rows::<()>(fill!(session.sql.has_revision, VIEWS_REVISION)).await?.is_empty() {
            // The old views still work for most applications, so a missing privilege fails no deployment.
            if let Some(error) = procedures::attempt(session, fill!(views(table))).await? {
                warn!("the views of table {table} are outdated, and this account cannot replace them: {error}");
            }
        }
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
pub(super) async fn lock(session: &mut Session<'_>, table: &TableName, wait_s: u64) -> Result<(), StoreError> {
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
    let comparison = compare(session, table).await?;
    let recorded = plan(comparison.applied.filter(|_| comparison.is_recorded), table)?;
    session.require_writable();
    session.queue(fill!(sql.create_versions_table));
    let missing: Vec<_> = migrations().into_iter().filter(|migration| migration.version > recorded.from).collect();
    for migration in &missing {
        session.queue(fill!(names.write_into(migration.text.trim_end_matches([';', '\n']))));
    }
    // Newest first, so that a new outbox cannot be left looking like an upgraded one.
    for migration in missing.iter().rev() {
        session.queue(fill!(
            sql.record_migration,
            migration.version,
            migration.works_with_after(!comparison.is_recorded)
        ));
    }
    if !missing.is_empty() {
        session.queue(fill!(views(table)));
    }
    session.send::<()>().await?;
    if comparison.applied.is_none() {
        comparison.log_creation();
    }
    Ok(recorded)
}

/// The statements that replace the views and record that.
fn views(table: &TableName) -> Arc<str> {
    let record = format!("insert ignore into {{versions}} (version, works_with) values (-{VIEWS_REVISION}, 0)");
    Names::mysql(table).write_into(&format!("{VIEWS}\n{record}"))
}

/// Reads the last version row.
pub(super) async fn read_schema_version(
    session: &mut Session<'_>,
    table: &TableName,
) -> Result<Option<VersionRow>, StoreError> {
    match is_there(session, &Names::mysql(table), OWN[0]).await? {
        true => Ok(session.rows(fill!(session.sql.schema_version)).await?.pop()),
        false => Ok(None),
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
select 8, coalesce(max(works_with), 7) from {versions} where version > 0
union all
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
    let (tables, records) = (names.write_into(&tables), names.write_into(RECORD_PRINTED));
    let definitions = format!("{tables}\n{};\n\n{}\n{records}", views(table), procedures::definitions(table));
    let statements =
        format!("{};\n\n{definitions}{}", sql.create_versions_table.trim_end(), procedures::records(&sql, table));
    let statements = procedures::in_own_mode(&sql, table, &statements);
    match printed {
        Printed::Statements => statements,
        Printed::Transaction => procedures::for_command_line(&statements),
    }
}
