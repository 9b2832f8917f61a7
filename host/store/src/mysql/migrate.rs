//! Creates and upgrades the schema on MySQL and MariaDB.
//!
//! A migration can't be a transaction here, since each schema change commits by itself. So every
//! statement is safe to run twice, and the version is recorded last. An interrupted migration
//! simply starts again.
//!
//! `fill!` makes SQL to send from a statement and the values for its `?1`, `?2` and so on.
//! `session.queue` only collects SQL, which is sent with the next statement that is awaited.

use std::sync::Arc;
use std::time::Duration;

use outboxd_core::TableName;
use sqlx::Connection;
use tracing::{info, warn};

use super::Statements;
use super::connect::settings;
use super::driver::connector;
use super::literal::fill;
use super::procedures::{self, Drops};
use super::repair::compare;
use super::server::check_server;
use super::session::{Session, server_error};
use crate::error::MYSQL_TABLE_MISSING;
use crate::row::VersionRow;
use crate::schema::{
    AddedColumns, Caller, Migrated, Migration, REPEATABLE_VERSION, VERSION, foreign_table_error,
    plan, record_version,
};
use crate::statement::Names;
use crate::text::Text;
use crate::{OutboxError, Printed, Procedures, StoreOptions, Verdict};

/// Returns the migrations. The file of version 5 ends by dropping and creating the procedures,
/// which would revoke the grants on them. That part is left out, and [`procedures`] installs them
/// instead.
pub(super) fn migrations() -> [Migration<'static>; 6] {
    let file = include_str!("../../../../migrations/mysql/0005_outbox.sql");
    let tables = file.split_once("\ndrop procedure").map_or(file, |(tables, _)| tables);
    [
        Migration { version: 5, text: tables },
        Migration {
            version: 6,
            text: include_str!("../../../../migrations/mysql/0006_producers_and_schedules.sql"),
        },
        Migration {
            version: 7,
            text: include_str!("../../../../migrations/mysql/0007_endpoints.sql"),
        },
        Migration {
            version: 8,
            text: include_str!("../../../../migrations/mysql/0008_limits.sql"),
        },
        Migration {
            version: 9,
            text: include_str!("../../../../migrations/mysql/0009_one_schema.sql"),
        },
        Migration {
            version: 10,
            text: include_str!("../../../../migrations/mysql/0010_older_secrets.sql"),
        },
    ]
}

pub(super) const ADDED_COLUMNS: [AddedColumns; 2] = [
    AddedColumns {
        version: 9,
        slot: "add_endpoint_columns",
        column: "sealed_key",
        text: include_str!("../../../../migrations/mysql/0009_endpoint_columns.sql"),
    },
    AddedColumns {
        version: 10,
        slot: "add_older_secrets",
        column: "older_secrets",
        text: include_str!("../../../../migrations/mysql/0010_columns.sql"),
    },
];

/// The current definitions of the views, which replace those in the migrations.
pub(super) const VIEWS: &str = include_str!("../../../../migrations/mysql/repeatable/views.sql");

/// The revision of [`VIEWS`]. It is recorded in the versions table as a negative version, and
/// shares its numbering with the procedures' revisions.
const VIEWS_REVISION: u32 = 32;

const STATEMENT_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a migration waits for another one. It is less than the minute that a whole migration
/// may take.
pub(super) const LOCK_WAIT_S: u64 = 50;

/// Each of outboxd's tables, with a column that distinguishes it from an application's table of the
/// same name. Existing tables are never adopted on MySQL.
const OWN_TABLES: [(&str, &str); 6] = [
    VERSIONS_TABLE,
    ("{table}", "lapses"),
    ("{control}", "paused_at"),
    ("{keys}", "is_free"),
    ("{limits}", "relay_shares"),
    ("{endpoints}", "previous_secret_expires_at"),
];

const VERSIONS_TABLE: (&str, &str) = ("{versions}", "works_with");

pub(crate) async fn migrate(
    options: &StoreOptions,
    caller: Caller,
) -> Result<(Migrated, Procedures), OutboxError> {
    with_session(options, async |session| update_schema(session, &options.table, caller).await)
        .await
}

/// Opens a connection, checks the server, and runs `work` with the settings for a migration.
pub(super) async fn with_session<T>(
    options: &StoreOptions,
    work: impl AsyncFnOnce(&mut Session<'_>) -> Result<T, OutboxError>,
) -> Result<T, OutboxError> {
    let sql = Statements::new(&Names::mysql(&options.table));
    let mut connection = connector(options)?.open().await?.connection;
    let mut session = Session::new(&mut connection, &sql);
    check_server(&mut session).await?;
    session.queue(settings(&sql, STATEMENT_TIMEOUT, options.lock_timeout));
    let result = work(&mut session).await;
    // The result is already known, so an error while closing is ignored.
    let _ = connection.close().await;
    result
}

/// Brings the tables, the views and the procedures up to date, as far as `caller` may.
async fn update_schema(
    session: &mut Session<'_>,
    table: &TableName,
    caller: Caller,
) -> Result<(Migrated, Procedures), OutboxError> {
    // Compare the database's objects with those of the migrations, to learn its version.
    let comparison = compare(session, table).await?;
    // A migration creates the versions table first and fills it last, so an empty one means that
    // it was interrupted. A missing one doesn't: a restore in progress creates that table last.
    let was_interrupted = !comparison.is_recorded
        && own_table_exists(session, &Names::mysql(table), VERSIONS_TABLE).await?;
    let may_migrate = caller != Caller::VersionCheck;
    let migrated = if may_migrate && was_interrupted {
        apply(session, table, caller).await?
    } else {
        let plan = comparison.plan(caller)?;
        if plan.from < plan.to {
            apply(session, table, caller).await?
        } else {
            comparison.log();
            plan
        }
    };

    if caller == Caller::MigrateCommand {
        lock_migrations(session, table, LOCK_WAIT_S).await?;
        let has_replaced_views = replace_outdated_views(session, table).await?;
        let mut procedures = procedures::install(session, table, Drops::Allowed).await?;
        procedures.were_replaced |= has_replaced_views;
        return Ok((migrated, procedures));
    }

    // Relays don't call the procedures, so a problem with them never stops a relay.
    if caller == Caller::StartingRelay {
        let wait_s = 1;
        match lock_migrations(session, table, wait_s).await {
            Ok(()) => {
                let installed = procedures::install(session, table, Drops::Never)
                    .await
                    .unwrap_or_default()
                    .installed;
                installed.iter().for_each(|name| info!("procedure {name} was installed"));
            }
            // The lock's holder is installing them. If it has frozen, it must not delay every other
            // relay's start.
            Err(error) if error.is_locked() => return Ok((migrated, Procedures::default())),
            Err(_) => {}
        }
    }
    if let Ok(finding) = procedures::examine(session, table).await
        && finding.verdict != Verdict::Ok
    {
        warn!("{}", finding.describe());
    }
    Ok((migrated, Procedures::default()))
}

/// Returns whether it has replaced them.
async fn replace_outdated_views(
    session: &mut Session<'_>,
    table: &TableName,
) -> Result<bool, OutboxError> {
    let is_outdated =
        session.rows::<()>(fill!(session.sql.has_revision, VIEWS_REVISION)).await?.is_empty();
    if !is_outdated {
        return Ok(false);
    }
    // The old views still work for most applications, so a missing privilege doesn't fail the
    // deployment.
    let rejection = procedures::try_execute(session, fill!(replace_views_sql(table))).await?;
    if let Some(error) = &rejection {
        warn!(
            "the views of table {table} are outdated, and this account cannot replace them: {error}"
        );
    }
    Ok(rejection.is_none())
}

/// Waits for other migrations of the table. The lock is held until the connection closes.
pub(super) async fn lock_migrations(
    session: &mut Session<'_>,
    table: &TableName,
    wait_s: u64,
) -> Result<(), OutboxError> {
    // If this process freezes, the server closes its connection after 20 seconds, which releases
    // the lock.
    session.queue(fill!("set wait_timeout = 20"));
    match session
        .row(fill!(session.sql.lock_migrations, table.schema(), table.table(), wait_s))
        .await?
    {
        (true,) => Ok(()),
        (false,) => {
            Err(OutboxError::locked(format!("another migration of table {table} has not ended")))
        }
    }
}

/// Runs the migrations that are missing.
async fn apply(
    session: &mut Session<'_>,
    table: &TableName,
    caller: Caller,
) -> Result<Migrated, OutboxError> {
    let sql = session.sql;
    let mut names = Names::mysql(table);
    lock_migrations(session, table, LOCK_WAIT_S).await?;
    // This fails if an application's table has one of the names.
    for own_table in OWN_TABLES {
        own_table_exists(session, &names, own_table).await?;
    }
    let comparison = compare(session, table).await?;
    // A version that was only inferred from the tables doesn't count, since its migration may have
    // been interrupted. All migrations then run again, as for a new outbox.
    let recorded_version = comparison.applied.filter(|_| comparison.is_recorded);
    let migrated = caller.admit(plan(recorded_version, table)?, table)?;
    session.require_writable();
    session.queue(fill!(sql.create_versions_table));
    // The server stops at the first statement that fails, but undoes none.
    if migrated.is_upgrade() {
        let replace_view = names.render("create or replace view {readable} as select 1");
        session.queue(fill!(sql.try_upgrade_privileges, &*replace_view));
    }
    comparison.fill_slots(&mut names, &ADDED_COLUMNS);
    for migration in migrations().iter().filter(|migration| migration.version > migrated.from) {
        session.queue(fill!(names.render(migration.text.trim_end_matches([';', '\n']))));
    }
    // Those migrations create earlier forms of the views.
    if migrated.from < REPEATABLE_VERSION {
        session.queue(fill!(replace_views_sql(table)));
    }
    session.queue(fill!(record_version(&sql.record_version, migrated.to)));
    session.send::<()>().await?;
    let had_outbox = comparison.applied.is_some();
    if !had_outbox {
        comparison.log_creation();
    }
    Ok(migrated)
}

/// Returns the statements that replace the views and record their revision.
fn replace_views_sql(table: &TableName) -> Arc<str> {
    let record = format!(
        "insert ignore into {{versions}} (version, works_with) values (-{VIEWS_REVISION}, 0)"
    );
    Names::mysql(table).render(&format!("{VIEWS}\n{record}"))
}

/// Reads the last version row.
pub(super) async fn read_schema_version(
    session: &mut Session<'_>,
    table: &TableName,
) -> Result<Option<VersionRow>, OutboxError> {
    if !own_table_exists(session, &Names::mysql(table), VERSIONS_TABLE).await? {
        return Ok(None);
    }
    Ok(session.rows(fill!(session.sql.schema_version)).await?.pop())
}

/// Returns whether one of outboxd's tables exists. Fails if the table lacks `column`, and is
/// therefore an application's.
async fn own_table_exists(
    session: &mut Session<'_>,
    names: &Names,
    (table, column): (&str, &str),
) -> Result<bool, OutboxError> {
    let table = names.render(table);
    match session.column::<Text>(fill!("show columns from ?1", fill!(table))).await {
        Ok(columns) if columns.iter().any(|name| name.0 == column) => Ok(true),
        Ok(_) => Err(OutboxError::broken(foreign_table_error(&table, column))),
        Err(error)
            if server_error(&error).is_some_and(|error| error.number() == MYSQL_TABLE_MISSING) =>
        {
            Ok(false)
        }
        Err(error) => Err(error.into()),
    }
}

/// Returns the SQL of all migrations, views and procedures, for an operator or a migration tool.
pub(crate) fn print(table: &TableName, printed: Printed) -> String {
    let mut names = Names::mysql(table);
    for added in ADDED_COLUMNS {
        let mut with_statement = Names::mysql(table);
        with_statement.set_fragment("alter_endpoints", added.text);
        let guarded = with_statement.render(include_str!("sql/schema/export_endpoint_columns.sql"));
        names.set(added.slot, guarded.trim_end());
    }
    let sql = Statements::new(&names);
    let tables = migrations().map(|migration| migration.text).join("\n");
    let tables = names.render(&tables);
    let record = record_version(&sql.record_version, VERSION);
    let definitions = format!(
        "{tables}\n{};\n\n{}\n{};\n",
        replace_views_sql(table),
        procedures::definitions(table),
        record.trim_end()
    );
    let statements = format!(
        "{};\n\n{definitions}{}",
        sql.create_versions_table.trim_end(),
        procedures::record_revisions(&sql, table)
    );
    let check = crate::schema::check_sql(
        &names,
        table,
        include_str!("sql/schema/check_existing_table.sql"),
    );
    let statements = format!("{check}\n{}", procedures::with_sql_mode(&sql, table, &statements));
    match printed {
        Printed::Statements => statements,
        Printed::Transaction => procedures::for_command_line(&statements),
    }
}
