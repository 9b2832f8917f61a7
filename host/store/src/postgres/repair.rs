//! Compares the schema with the objects that its version should have, and recreates those that are
//! missing or damaged.

use std::collections::BTreeSet;
use std::time::Instant;

use outboxd_core::TableName;
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection};

use super::migrate::{begin_migration, execute, open, read_schema_version, record_versions, wait_to_retry};
use super::objects::{MIGRATIONS, OBJECTS, REPEATABLE};
use super::{Statements, adopt};
use crate::from_row::from_row;
use crate::migrate::within_a_minute;
use crate::objects::{Comparison, Kind, Object, Problem};
use crate::schema::VERSION;
use crate::statement::Names;
use crate::{StoreError, StoreOptions};

/// Compares the catalog with [`OBJECTS`]. Behind a pooler, call this in a transaction.
pub(super) async fn compare(connection: &mut PgConnection, table: &TableName) -> Result<Comparison, StoreError> {
    let names = Names::postgres_schema(table);
    adopt::reject_foreign_tables(connection, &names).await?;
    let recorded = read_schema_version(connection, &names).await?;
    let catalog = sqlx::query_as(AssertSqlSafe(Statements::new(&names).catalog.clone())).persistent(false);
    let catalog = catalog.bind(table.schema_or_default()).bind(Comparison::names_to_look_up(&OBJECTS, table));
    Ok(Comparison::new(&OBJECTS, (table, &names), recorded, &catalog.fetch_all(connection).await?, &|_| true))
}

from_row! {
    /// A row of `schema_defects.sql`.
    pub(super) struct Defect {
        pub(super) found: String,
        fix: String,
    }
}

/// Finds lost grants, keys and defaults, and disabled triggers.
pub(super) async fn schema_defects(connection: &mut PgConnection, names: &Names) -> Result<Vec<Defect>, StoreError> {
    let sql = AssertSqlSafe(Statements::new(names).schema_defects.clone());
    Ok(sqlx::query_as(sql).persistent(false).fetch_all(connection).await?)
}

/// Replaces all routines, not only damaged ones, since each contains the name of its schema. Their
/// grants are kept, and so are the settings that their owner added.
pub(super) async fn install_routines(connection: &mut PgConnection, table: &TableName) -> Result<(), StoreError> {
    let names = Names::postgres_schema(table);
    let settings =
        sqlx::query_scalar(AssertSqlSafe(Statements::new(&names).routine_settings.clone())).persistent(false);
    let settings = settings.bind(table.schema_or_default()).bind(Comparison::names_to_look_up(&OBJECTS, table));
    let settings: Vec<String> = settings.fetch_all(&mut *connection).await?;
    let routines =
        OBJECTS.iter().filter(|object| object.kind == Kind::Routine && !REPEATABLE.contains(&object.definition));
    let routines = String::from_iter(routines.map(|routine| format!("{};\n", routine.definition)));
    execute(connection, format!("{}{}", names.render(&(routines + REPEATABLE)), settings.join(";\n"))).await
}

/// Repairs the schema, and returns a description of what was wrong, if anything.
pub(crate) async fn repair(options: &StoreOptions) -> Result<Option<String>, StoreError> {
    let (table, names) = (&options.table, Names::postgres_schema(&options.table));
    let (mut connection, started) = (within_a_minute(open(options)).await?, Instant::now());
    let (repaired, after) = loop {
        let repaired = within_a_minute(repair_in_transaction(&mut connection, table, &names)).await;
        if !wait_to_retry(&repaired, started).await {
            break repaired?;
        }
    };
    // Building an index reads the whole table, so it runs concurrently and producers continue. An
    // interrupted build leaves an invalid index, which is dropped first.
    for index in after.to_repair()?.iter().map(|damage| damage.object).filter(|object| object.kind == Kind::Index) {
        execute(
            &mut connection,
            names.render(&format!("drop index concurrently if exists {{schema}}.{}", index.name)),
        )
        .await?;
        let create = index.definition.replacen("index if not exists", "index concurrently if not exists", 1);
        execute(&mut connection, names.render(&create)).await?;
    }
    let _ = connection.close().await;
    Ok(repaired)
}

/// Repairs everything except the indexes. Returns what was wrong, and a new comparison.
async fn repair_in_transaction(
    connection: &mut PgConnection,
    table: &TableName,
    names: &Names,
) -> Result<(Option<String>, Comparison), StoreError> {
    let mut transaction = begin_migration(connection, table).await?;
    let before = compare(&mut transaction, table).await?;
    let damage = Vec::from_iter(before.to_repair()?.into_iter().filter(|damage| damage.object.kind != Kind::Index));
    let missing = || damage.iter().filter(|damage| damage.problem == Problem::Missing).map(|damage| damage.object);
    // A missing table is recreated by running its migration again. That is safe, and also restores
    // its grants and defaults.
    let needs_migration = |object: &Object| object.kind.holds_data() && !object.is_inline && object.name != "{versions}";
    let versions = BTreeSet::from_iter(missing().filter(|object| needs_migration(object)).map(|object| object.version));
    let definitions =
        missing().filter(|object| object.kind.holds_data() && !needs_migration(object)).map(|object| &*object.definition);
    let migrations = MIGRATIONS.iter().filter(|migration| versions.contains(&migration.version));
    for statement in definitions.chain(migrations.map(|migration| migration.text)) {
        execute(&mut transaction, names.render(statement)).await?;
    }
    if missing().any(|object| object.name == "{seq}") {
        execute(
            &mut transaction,
            names.render("select setval({seq_literal}, max(seq)) from {table} where seq > 0"),
        )
        .await?;
    }
    if let Some(applied) = before.applied.filter(|_| !before.is_recorded) {
        record_versions(&mut transaction, names, 1..=applied.version, true).await?;
    }
    let mut found = Vec::from_iter(before.describe_repair());
    if before.applied.is_some_and(|applied| applied.version == VERSION) {
        if !damage.is_empty() {
            install_routines(&mut transaction, table).await?;
        }
        for Object { kind, name, table, definition, .. } in missing() {
            let drop = match kind {
                Kind::Trigger => format!("drop trigger if exists {name} on {table}"),
                Kind::Constraint => format!("alter table {table} drop constraint if exists {name}"),
                _ => continue,
            };
            execute(&mut transaction, names.render(&format!("{drop}; {definition}"))).await?;
        }
        // If a function was dropped, so were the column defaults that call it.
        let problems = adopt::column_problems(&mut transaction, names).await?;
        for problem in problems.into_iter().filter(|problem| problem.fixed_by == adopt::FixedBy::Migration) {
            execute(&mut transaction, names.render(&problem.fix)).await?;
            found.push(problem.found);
        }
        for defect in schema_defects(&mut transaction, names).await? {
            execute(&mut transaction, defect.fix).await?;
            found.push(defect.found);
        }
    }
    let after = compare(&mut transaction, table).await?;
    transaction.commit().await?;
    Ok((found.into_iter().reduce(|all, next| format!("{all}; {next}")), after))
}
