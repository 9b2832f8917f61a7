//! Finds privileges that expose the outbox to browsers. Supabase grants every new object to such roles by default.

use std::collections::BTreeSet;

use outboxd_core::TableName;
use sqlx::AssertSqlSafe;
use sqlx::postgres::PgConnection;
use tracing::info;

use super::objects::OBJECTS;
use crate::StoreError;
use crate::doctor::Finding;
use crate::statement::Names;
use crate::table::literal;

struct Excess {
    roles: String,
    /// The statements that revoke it.
    fix: String,
}

/// Which of the outbox's objects are meant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Objects {
    All,
    BesideAdoptedTable,
}

fn names(table: &TableName, meant: Objects) -> Names {
    let mut names = Names::postgres_schema(table);
    let objects =
        OBJECTS.iter().filter(|object| object.table.is_empty() && (meant == Objects::All || object.name != "{table}"));
    let objects = Vec::from_iter(objects.map(|object| literal(&names.write_into(&object.name))));
    names.set("object_names", objects.join(",\n        "));
    names.set_fragment("exposed_privileges", include_str!("sql/fragments/exposed_privileges.sql"));
    names
}

async fn find(connection: &mut PgConnection, table: &TableName, meant: Objects) -> Result<Option<Excess>, StoreError> {
    let query = sqlx::query_as(AssertSqlSafe(names(table, meant).write_into("{exposed_privileges}"))).persistent(false);
    let (roles, fixes): (Vec<Vec<String>>, Vec<String>) = query.fetch_all(connection).await?.into_iter().unzip();
    let roles = Vec::from_iter(BTreeSet::from_iter(roles.concat())).join(", ");
    Ok((!fixes.is_empty()).then(|| Excess { roles, fix: fixes.join("; ") }))
}

pub(super) async fn examine(connection: &mut PgConnection, table: &TableName) -> Result<Option<Finding>, StoreError> {
    Ok(find(connection, table, Objects::All).await?.map(|Excess { roles, fix }| {
        let found = format!(
            "roles that serve browsers have privileges on outbox {table}: {roles}; a visitor may be able to read payloads, or to publish messages that outboxd signs and sends"
        );
        Finding::warn("exposure", found, format!("run: {fix}"))
    }))
}

/// Call it only in the transaction that creates the outbox. An application may rely on the grants of an existing one.
pub(super) async fn revoke_default_privileges(
    connection: &mut PgConnection,
    table: &TableName,
    new: Objects,
) -> Result<(), StoreError> {
    if let Some(Excess { roles, fix }) = find(connection, table, new).await? {
        sqlx::raw_sql(AssertSqlSafe(fix)).execute(connection).await?;
        info!(
            "default privileges on the tables, views and functions of outbox {table} were withheld from roles that serve browsers: {roles}"
        );
    }
    Ok(())
}

/// Makes printed migrations do the same as [`revoke_default_privileges`].
pub(super) fn around(migrations: &str, table: &TableName) -> String {
    let names = names(table, Objects::All);
    let [first, last] =
        [include_str!("sql/schema/remember_if_new.sql"), include_str!("sql/schema/revoke_default_privileges.sql")]
            .map(|sql| names.write_into(sql));
    format!("{first}\n{migrations}\n{last}")
}
