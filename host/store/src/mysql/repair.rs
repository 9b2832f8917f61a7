//! Compares the schema with the tables and views that its version should have, and recreates those
//! that are missing or damaged. `procedures/` does the same for the procedures.

use std::sync::LazyLock;

use outboxd_core::TableName;

use super::literal::{fill, readable_literal};
use super::migrate::{
    ADDED_COLUMNS, LOCK_WAIT_S, VIEWS, lock_migrations, migrations, read_schema_version,
    with_session,
};
use super::session::{Session, server_error};
use crate::error::MYSQL_TABLE_MISSING;
use crate::objects::{self, CatalogRow, Comparison, Object};
use crate::schema::REPEATABLE_VERSION;
use crate::statement::Names;
use crate::{OutboxError, StoreOptions};

/// The tables, indexes and views that an outbox must have, parsed from the migrations.
pub(crate) static OBJECTS: LazyLock<Vec<Object>> = LazyLock::new(|| {
    let migrations = migrations().map(|migration| (migration.version, migration.text));
    // Each file comes with the schema version that added it.
    objects::read(
        [(5, include_str!("sql/schema/create_versions_table.sql"))]
            .into_iter()
            .chain(migrations)
            .chain(ADDED_COLUMNS.map(|added| (added.version, added.text)))
            .chain([(REPEATABLE_VERSION, VIEWS)]),
    )
});

/// Compares the catalog with [`OBJECTS`].
pub(super) async fn compare(
    session: &mut Session<'_>,
    table: &TableName,
) -> Result<Comparison, OutboxError> {
    let recorded_version = read_schema_version(session, table).await?;
    let wanted_names = Comparison::names_to_look_up(&OBJECTS, table);
    let list = wanted_names
        .iter()
        .map(|name| readable_literal(name).to_string())
        .collect::<Vec<_>>()
        .join(", ");
    // `fill!` puts values into a statement. The inner call marks `list` as SQL, so it isn't quoted.
    let found: Vec<CatalogRow> = session
        .rows(fill!(session.sql.catalog, table.schema().map(readable_literal), fill!(list)))
        .await?;
    // The catalog omits tables on which the account has no privilege, so query each omitted one.
    // Unless the server says that it doesn't exist, it counts as hidden and not as missing.
    let mut hidden = Vec::new();
    let has_outbox = !found.is_empty();
    for name in &wanted_names {
        let is_in_catalog = found.iter().any(|object| object.name.0 == *name);
        if is_in_catalog || !has_outbox {
            continue;
        }
        match session
            .execute(fill!(format!("select 1 from {} where false", table.in_mysql(name))))
            .await
        {
            Err(error) if server_error(&error).is_none() => return Err(error.into()),
            Err(error)
                if server_error(&error)
                    .is_some_and(|error| error.number() == MYSQL_TABLE_MISSING) => {}
            _ => hidden.push(name.as_str()),
        }
    }
    let is_visible = |name: &str| !hidden.contains(&name);
    Ok(Comparison::new(
        &OBJECTS,
        (table, &Names::mysql(table)),
        recorded_version,
        &found,
        &is_visible,
    ))
}

/// Repairs the schema, and returns a description of what was wrong, if anything. If the table
/// of schema versions lacks a row, the migration that runs after the repair adds it.
pub(crate) async fn repair(options: &StoreOptions) -> Result<Option<String>, OutboxError> {
    let table = &options.table;
    let names = Names::mysql(&options.table);
    with_session(options, async |session| {
        lock_migrations(session, table, LOCK_WAIT_S).await?;
        let comparison = compare(session, table).await?;
        for damage in comparison.to_repair()? {
            session.require_writable();
            let definition = names.render(&damage.object.definition);
            // Only MariaDB runs this comment, which lifts its statement timeout.
            session
                .execute(fill!(format!(
                    "/*M! set statement max_statement_time = 0 for */ {definition}"
                )))
                .await?;
        }
        Ok(comparison.describe_repair())
    })
    .await
}
