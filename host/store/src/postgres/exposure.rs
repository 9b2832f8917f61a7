//! Finds and revokes privileges that expose the outbox to browsers. Supabase has roles that serve
//! browsers, and by default grants them access to every new object.

use std::collections::BTreeSet;

use outboxd_core::TableName;
use sqlx::AssertSqlSafe;
use sqlx::postgres::PgConnection;
use tracing::info;

use super::objects::OBJECTS;
use crate::OutboxError;
use crate::doctor::Finding;
use crate::objects::Kind;
use crate::statement::Names;
use crate::table::literal;

/// Privileges on the outbox that roles which serve browsers have.
struct ExposedPrivileges {
    roles: String,
    /// Whether they may even truncate outboxd's own tables. No application needs that, so it comes
    /// from default privileges, as after a restore, or from `grant all on all tables`.
    is_unrestricted: bool,
    /// The statements that revoke the privileges.
    fix: String,
}

/// Which of the outbox's objects to check.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    All,
    /// All but the outbox table itself, which the application created.
    ExceptAdoptedTable,
}

/// Fills the slots of `exposed_privileges.sql`, which looks up the objects in `scope` by name.
fn names(table: &TableName, scope: Scope) -> Names {
    let mut names = Names::postgres_schema(table);
    let objects = OBJECTS.iter().filter(|object| {
        // `table` names the table that an object such as an index belongs to. Names are still
        // templates here, so `{table}` is the outbox table.
        let is_part_of_table = !object.table.is_empty();
        let is_in_scope = scope == Scope::All || object.name != "{table}";
        is_in_scope && !is_part_of_table
    });
    let objects = Vec::from_iter(objects.map(|object| literal(&names.render(&object.name))));
    names.set("object_names", objects.join(",\n        "));
    names.set_fragment("exposed_privileges", include_str!("sql/fragments/exposed_privileges.sql"));
    names
}

async fn find(
    connection: &mut PgConnection,
    table: &TableName,
    scope: Scope,
) -> Result<Option<ExposedPrivileges>, OutboxError> {
    let query = sqlx::query_as(AssertSqlSafe(names(table, scope).render("{exposed_privileges}")))
        .persistent(false);
    // Each row has some roles, and a statement that revokes their privileges.
    let (roles, fixes): (Vec<Vec<String>>, Vec<String>) =
        query.fetch_all(&mut *connection).await?.into_iter().unzip();
    if fixes.is_empty() {
        return Ok(None);
    }
    let roles = Vec::from_iter(BTreeSet::from_iter(roles.concat()));
    let names = Names::postgres_schema(table);
    let own_tables =
        OBJECTS.iter().filter(|object| object.kind == Kind::Table && object.name != "{table}");
    let is_unrestricted = sqlx::query_scalar(include_str!("sql/schema/may_truncate.sql"))
        .bind(&roles)
        .bind(Vec::from_iter(own_tables.map(|object| names.render(&object.name).to_string())))
        .persistent(false)
        .fetch_one(connection)
        .await?;
    Ok(Some(ExposedPrivileges { roles: roles.join(", "), is_unrestricted, fix: fixes.join("; ") }))
}

pub(super) const CHECK: &str = "exposure";

/// Returns a warning if the outbox is exposed, or a failure if nothing restricts that.
pub(super) async fn examine(
    connection: &mut PgConnection,
    table: &TableName,
) -> Result<Option<Finding>, OutboxError> {
    Ok(find(connection, table, Scope::All).await?.map(|ExposedPrivileges { roles, is_unrestricted, fix }| {
        let found = format!(
            "roles that serve browsers have privileges on outbox {table}: {roles}; a visitor may be able to read payloads, or to publish messages that outboxd signs and sends"
        );
        match is_unrestricted {
            true => Finding::fail(CHECK, found, "run \"outboxd migrate\" as the outbox's owner, which revokes all of them"),
            false => Finding::warn(CHECK, found, format!("run: {fix}")),
        }
    }))
}

/// Revokes all privileges of such roles if nothing restricts them, and says what was wrong.
/// Narrower grants stay, since the application may rely on them.
pub(super) async fn repair(
    connection: &mut PgConnection,
    table: &TableName,
) -> Result<Option<String>, OutboxError> {
    let exposed = find(connection, table, Scope::All).await?;
    let Some(ExposedPrivileges { roles, fix, .. }) = exposed.filter(|it| it.is_unrestricted) else {
        return Ok(None);
    };
    sqlx::raw_sql(AssertSqlSafe(fix)).execute(connection).await?;
    Ok(Some(format!("roles that serve browsers had all privileges: {roles}")))
}

/// Revokes the privileges that such roles were granted by default. Call this only in a migration
/// of an outbox on which they had none, since an application may rely on those.
pub(super) async fn revoke_default_privileges(
    connection: &mut PgConnection,
    table: &TableName,
    scope: Scope,
) -> Result<(), OutboxError> {
    if let Some(ExposedPrivileges { roles, fix, .. }) = find(connection, table, scope).await? {
        sqlx::raw_sql(AssertSqlSafe(fix)).execute(connection).await?;
        info!(
            "default privileges on the tables, views and functions of outbox {table} were withheld from roles that serve browsers: {roles}"
        );
    }
    Ok(())
}

/// Adds the effect of [`revoke_default_privileges`] to a script of migrations that is printed for
/// an operator to run. A first statement notes whether the outbox is new, and a last one revokes
/// the privileges if so.
pub(super) fn wrap_printed(migrations: &str, table: &TableName) -> String {
    let names = names(table, Scope::All);
    let [first, last] = [
        include_str!("sql/schema/remember_if_new.sql"),
        include_str!("sql/schema/revoke_default_privileges.sql"),
    ]
    .map(|sql| names.render(sql));
    format!("{first}\n{migrations}\n{last}")
}
