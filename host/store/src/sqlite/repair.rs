//! Compares the schema with the objects that its version should have, and recreates those that are
//! missing or damaged.

use std::sync::LazyLock;

use outboxd_core::TableName;
use serde_json::json;
use sqlx::sqlite::SqliteConnection;
use sqlx::{AssertSqlSafe, Connection};

use super::Statements;
use super::connect::connect_options;
use super::migrate::{
    ADDED_COLUMNS, MIGRATIONS, REPEATABLE, execute, read_schema_version, record_version,
};
use super::open::create;
use crate::objects::{self, Comparison, Kind, Object};
use crate::schema::REPEATABLE_VERSION;
use crate::statement::Names;
use crate::{OutboxError, StoreOptions};

/// The tables, indexes and other objects that an outbox must have, parsed from the migrations.
pub(crate) static OBJECTS: LazyLock<Vec<Object>> = LazyLock::new(|| {
    // Each SQL file is paired with the schema version from which its objects must exist.
    let versions_table = (1, include_str!("sql/schema/create_versions_table.sql"));
    let migrations = MIGRATIONS.iter().map(|migration| (migration.version, migration.text));
    let migrations = migrations.chain(ADDED_COLUMNS.map(|added| (added.version, added.text)));
    // The repeatable files have objects without data, which are replaced without a new version.
    let repeatable = [(REPEATABLE_VERSION, REPEATABLE)];
    let mut objects =
        objects::read([versions_table].into_iter().chain(migrations).chain(repeatable));
    // Primary keys need no check, since SQLite can neither drop nor add one.
    objects.retain(|object| object.kind != Kind::PrimaryKey);
    // Schema 9 brought this column of a repeatable table, so an older outbox is intact without it.
    for object in &mut objects {
        if object.table == "{endpoint_call}" && object.name == "config" {
            object.version = 9;
        }
    }
    objects
});

/// Reads SQLite's catalog, and returns the schema's version and its missing or damaged objects.
pub(super) async fn compare(
    connection: &mut SqliteConnection,
    table: &TableName,
) -> Result<Comparison, OutboxError> {
    let names = Names::sqlite(table).map_err(OutboxError::broken)?;
    let recorded = read_schema_version(connection, table, &names).await?;
    let catalog = sqlx::query_as(AssertSqlSafe(Statements::new(&names).catalog.clone()));
    let found = catalog
        .bind(json!(Comparison::names_to_look_up(&OBJECTS, table)).to_string())
        .fetch_all(connection)
        .await?;
    // Unlike MySQL, SQLite hides no table from its catalog.
    let is_visible = |_table: &str| true;
    Ok(Comparison::new(&OBJECTS, (table, &names), recorded, &found, &is_visible))
}

/// Repairs the schema, and returns a description of what was wrong, if anything.
pub(crate) async fn repair(options: &StoreOptions) -> Result<Option<String>, OutboxError> {
    let names = Names::sqlite(&options.table).map_err(OutboxError::broken)?;
    let mut connection = create(connect_options(options)?).await?;
    let mut transaction = connection.begin_with("begin immediate").await?;
    let comparison = compare(&mut transaction, &options.table).await?;
    for object in comparison.to_repair()?.iter().map(|damage| damage.object) {
        // The name may be taken, since a table that was renamed keeps its indexes and triggers.
        if matches!(object.kind, Kind::Trigger | Kind::Index) {
            let drop = format!("drop {} if exists {}", object.kind.as_str(), object.name);
            execute(&mut transaction, names.render(&drop)).await?;
        }
        execute(&mut transaction, names.render(&object.definition)).await?;
    }
    // If the versions table was empty, the version was inferred from the objects.
    if !comparison.is_recorded
        && let Some(inferred) = comparison.applied
    {
        record_version(&mut transaction, &names, inferred.version).await?;
    }
    transaction.commit().await?;
    let _ = connection.close().await;
    Ok(comparison.describe_repair())
}
