//! Compares the schema with the objects that its version should have, and recreates those that are
//! missing or damaged.
//!
//! An *object* is a table, column, index, routine or the like that a migration creates. Its name
//! and SQL have placeholders such as `{table}`, which `Names::render` fills in for this outbox.

use std::collections::BTreeSet;
use std::time::Instant;

use outboxd_core::TableName;
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection};

use super::migrate::{
    begin_migration, execute, inspect_schema, lock_index_builds, open, read_schema_version,
    record_version, wait_to_retry,
};
use super::objects::{MIGRATIONS, OBJECTS, REPEATABLE};
use super::{Statements, adopt};
use crate::from_row::from_row;
use crate::migrate::within_a_minute;
use crate::objects::{Comparison, Kind, Object, Problem};
use crate::schema::VERSION;
use crate::statement::Names;
use crate::{OutboxError, StoreOptions};

/// Compares the catalog with [`OBJECTS`]. Behind a pooler, call this in a transaction.
pub(super) async fn compare(
    connection: &mut PgConnection,
    table: &TableName,
) -> Result<Comparison, OutboxError> {
    let names = Names::postgres_schema(table);
    adopt::reject_foreign_tables(connection, &names).await?;
    let recorded = read_schema_version(connection, &names).await?;
    let catalog =
        sqlx::query_as(AssertSqlSafe(Statements::new(&names).catalog.clone())).persistent(false);
    let catalog =
        catalog.bind(table.schema_or_default()).bind(Comparison::names_to_look_up(&OBJECTS, table));
    let rows = catalog.fetch_all(connection).await?;
    // Unlike MySQL's, this catalog also shows the tables on which the role has no privilege.
    let is_visible = |_table: &str| true;
    Ok(Comparison::new(&OBJECTS, (table, &names), recorded, &rows, &is_visible))
}

from_row! {
    /// A row of `schema_defects.sql`: a description of what is wrong, and the SQL that fixes it.
    pub(super) struct Defect {
        pub(super) found: String,
        fix: String,
    }
}

/// Finds lost grants, keys and defaults, and disabled triggers.
pub(super) async fn schema_defects(
    connection: &mut PgConnection,
    names: &Names,
) -> Result<Vec<Defect>, OutboxError> {
    let sql = AssertSqlSafe(Statements::new(names).schema_defects.clone());
    Ok(sqlx::query_as(sql).persistent(false).fetch_all(connection).await?)
}

/// Replaces all routines, not only damaged ones, since each contains the name of its schema. Their
/// grants are kept, and so are the settings that their owner added.
pub(super) async fn install_routines(
    connection: &mut PgConnection,
    table: &TableName,
) -> Result<(), OutboxError> {
    let names = Names::postgres_schema(table);
    // Replacing a routine resets its settings, so first read the statements that restore them.
    let query = sqlx::query_scalar(AssertSqlSafe(Statements::new(&names).routine_settings.clone()))
        .persistent(false);
    let query =
        query.bind(table.schema_or_default()).bind(Comparison::names_to_look_up(&OBJECTS, table));
    let restore_settings: Vec<String> = query.fetch_all(&mut *connection).await?;
    // Most routines are in the script `REPEATABLE`, which belongs to no schema version and can be
    // run again. The others come from the numbered migrations.
    let others = OBJECTS
        .iter()
        .filter(|object| object.kind == Kind::Routine && !REPEATABLE.contains(&object.definition));
    let routines =
        String::from_iter(others.map(|routine| format!("{};\n", routine.definition))) + REPEATABLE;
    execute(connection, format!("{}{}", names.render(&routines), restore_settings.join(";\n")))
        .await
}

/// Repairs the schema, and returns a description of what was wrong, if anything.
pub(crate) async fn repair(options: &StoreOptions) -> Result<Option<String>, OutboxError> {
    let table = &options.table;
    let names = Names::postgres_schema(&options.table);
    let mut connection = within_a_minute(open(options)).await?;
    let started = Instant::now();
    // Try again for a while if a table is locked.
    let (description, remaining) = loop {
        let result = within_a_minute(repair_in_transaction(&mut connection, table, &names)).await;
        let should_retry = wait_to_retry(&result, started).await;
        if !should_retry {
            break result?;
        }
    };
    if !indexes_to_build(&remaining)?.is_empty() {
        build_indexes(&mut connection, options).await?;
    }
    let exposure = super::exposure::repair(&mut connection, table).await?;
    let _ = connection.close().await;
    Ok(description.into_iter().chain(exposure).reduce(|first, second| format!("{first}; {second}")))
}

fn indexes_to_build(comparison: &Comparison) -> Result<Vec<&'static Object>, OutboxError> {
    let objects = comparison.to_repair()?.into_iter().map(|damage| damage.object);
    Ok(objects.filter(|object| object.kind == Kind::Index).collect())
}

/// Builds the missing indexes. That reads the whole table, so it runs concurrently and producers
/// continue.
async fn build_indexes(
    connection: &mut PgConnection,
    options: &StoreOptions,
) -> Result<(), OutboxError> {
    let names = Names::postgres_schema(&options.table);
    let _lock = lock_index_builds(options).await?;
    // The lock's last holder may have built them.
    for index in indexes_to_build(&inspect_schema(connection, &options.table).await?)? {
        // An interrupted build leaves an invalid index.
        let drop = format!("drop index concurrently if exists {{schema}}.{}", index.name);
        execute(connection, names.render(&drop)).await?;
        let create =
            index.definition.replacen("index if not exists", "index concurrently if not exists", 1);
        execute(connection, names.render(&create)).await?;
    }
    Ok(())
}

/// Repairs everything except the indexes. Returns what was wrong, and a new comparison.
async fn repair_in_transaction(
    connection: &mut PgConnection,
    table: &TableName,
    names: &Names,
) -> Result<(Option<String>, Comparison), OutboxError> {
    let mut transaction = begin_migration(connection, table).await?;
    let before = compare(&mut transaction, table).await?;
    let damage = Vec::from_iter(
        before.to_repair()?.into_iter().filter(|damage| damage.object.kind != Kind::Index),
    );
    let missing: Vec<&Object> = damage
        .iter()
        .filter(|damage| damage.problem == Problem::Missing)
        .map(|damage| damage.object)
        .collect();
    recreate_data_objects(&mut transaction, names, &missing).await?;
    // If the versions table was empty, the version was inferred from the objects.
    if !before.is_recorded
        && let Some(inferred) = before.applied
    {
        record_version(&mut transaction, names, inferred.version).await?;
    }
    let mut descriptions = Vec::from_iter(before.describe_repair());
    // The remaining repairs assume the current schema. An older one is upgraded after this.
    if before.applied.is_some_and(|applied| applied.version == VERSION) {
        if !damage.is_empty() {
            install_routines(&mut transaction, table).await?;
        }
        recreate_triggers_and_constraints(&mut transaction, names, &missing).await?;
        // Restore the columns' defaults. If someone dropped a function, the defaults that called it
        // were dropped with it.
        let problems = adopt::column_problems(&mut transaction, names).await?;
        for problem in
            problems.into_iter().filter(|problem| problem.fixed_by == adopt::FixedBy::Migration)
        {
            execute(&mut transaction, names.render(&problem.fix)).await?;
            descriptions.push(problem.found);
        }
        for defect in schema_defects(&mut transaction, names).await? {
            execute(&mut transaction, defect.fix).await?;
            descriptions.push(defect.found);
        }
    }
    let after = compare(&mut transaction, table).await?;
    transaction.commit().await?;
    let description = (!descriptions.is_empty()).then(|| descriptions.join("; "));
    Ok((description, after))
}

/// Recreates the tables, sequences, columns and primary keys among the `missing` objects.
async fn recreate_data_objects(
    connection: &mut PgConnection,
    names: &Names,
    missing: &[&Object],
) -> Result<(), OutboxError> {
    // Most are recreated by running their migration again. That is safe, and also restores their
    // grants and defaults. Two kinds need their own statement: an *inline* object, which is part of
    // a `create table` that is skipped if the table exists, and the versions table, which no
    // numbered migration creates.
    let mut versions_to_rerun = BTreeSet::new();
    for object in missing {
        if !object.kind.holds_data() {
            continue;
        }
        if object.is_inline || object.name == "{versions}" {
            execute(connection, names.render(&object.definition)).await?;
        } else {
            versions_to_rerun.insert(object.version);
        }
    }
    for migration in MIGRATIONS {
        if versions_to_rerun.contains(&migration.version) {
            execute(connection, names.render(migration.text)).await?;
        }
    }
    // A recreated sequence starts at 1, so new messages would overtake older ones of their key.
    if missing.iter().any(|object| object.name == "{seq}") {
        execute(
            connection,
            names.render("select setval({seq_literal}, max(seq)) from {table} where seq > 0"),
        )
        .await?;
    }
    Ok(())
}

/// Recreates the triggers and constraints among the `missing` objects.
async fn recreate_triggers_and_constraints(
    connection: &mut PgConnection,
    names: &Names,
    missing: &[&Object],
) -> Result<(), OutboxError> {
    for Object { kind, name, table, definition, .. } in missing {
        // A migration that ran again may have created it already.
        let drop = match kind {
            Kind::Trigger => format!("drop trigger if exists {name} on {table}"),
            Kind::Constraint => format!("alter table {table} drop constraint if exists {name}"),
            _ => continue,
        };
        execute(connection, names.render(&format!("{drop}; {definition}"))).await?;
    }
    Ok(())
}
