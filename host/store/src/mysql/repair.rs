//! Compares an outbox's tables and views with what its version needs, and repairs the difference. `procedures/` does the same
//! for the procedures.

use std::sync::LazyLock;

use outboxd_core::TableName;

use super::literal::{fill, legible};
use super::migrate::{LOCK_WAIT_S, VIEWS, connected, lock, migrations, read_schema_version};
use super::session::{Session, answer};
use crate::error::MYSQL_TABLE_MISSING;
use crate::objects::{self, Comparison, Found, Object};
use crate::schema::REPEATABLE_VERSION;
use crate::statement::Names;
use crate::{StoreError, StoreOptions};

static OBJECTS: LazyLock<Vec<Object>> = LazyLock::new(|| {
    let migrations = migrations().map(|migration| (migration.version, migration.text));
    objects::read(
        [(5, include_str!("sql/schema/create_versions_table.sql"))]
            .into_iter()
            .chain(migrations)
            .chain([(REPEATABLE_VERSION, VIEWS)]),
    )
});

pub(super) async fn compare(session: &mut Session<'_>, table: &TableName) -> Result<Comparison, StoreError> {
    let (recorded, wanted) = (read_schema_version(session, table).await?, Comparison::wanted(&OBJECTS, table));
    let list = wanted.iter().map(|name| legible(name).to_string()).collect::<Vec<_>>().join(", ");
    let found: Vec<Found> = session.rows(fill!(session.sql.catalog, table.schema().map(legible), fill!(list))).await?;
    // The catalog leaves out what the account has no privilege on. Only the error tells that from a missing table.
    let mut hidden = Vec::new();
    for name in wanted.iter().filter(|name| !found.is_empty() && found.iter().all(|one| one.name.0 != **name)) {
        match session.change(fill!(format!("select 1 from {} where false", table.in_mysql(name)))).await {
            Err(error) if answer(&error).is_none() => return Err(error.into()),
            Err(error) if answer(&error).is_some_and(|answer| answer.number() == MYSQL_TABLE_MISSING) => {}
            _ => hidden.push(name.as_str()),
        }
    }
    Ok(Comparison::new(&OBJECTS, (table, &Names::mysql(table)), recorded, &found, &|name| !hidden.contains(&name)))
}

/// Returns what was wrong. The migration that follows records a version that is missing.
pub(crate) async fn repair(options: &StoreOptions) -> Result<Option<String>, StoreError> {
    let (table, names) = (&options.table, Names::mysql(&options.table));
    connected(options, async |session| {
        lock(session, table, LOCK_WAIT_S).await?;
        let comparison = compare(session, table).await?;
        for damage in comparison.to_repair()? {
            session.require_writable();
            let definition = names.write_into(&damage.object.definition);
            session.change(fill!(format!("/*M! set statement max_statement_time = 0 for */ {definition}"))).await?;
        }
        Ok(comparison.describe_repair())
    })
    .await
}
