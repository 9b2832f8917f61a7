//! The statements that create an outbox. `generate-schema` writes schema.json from the migrations,
//! and explains its placeholders.

use outboxd_core::{DatabaseKind, TableName, backquoted, quoted};
use serde_json::Value;

/// Returns the statements for a database that does not have the outbox yet.
pub(super) fn statements(kind: DatabaseKind, table: &TableName) -> Vec<String> {
    let database = match kind {
        DatabaseKind::Postgres => "postgres",
        DatabaseKind::MySql => "mysql",
        DatabaseKind::Sqlite => "sqlite",
    };
    let templates: Vec<Vec<String>> =
        serde_json::from_str(include_str!("../../python/outboxd_client/schema.json"))
            .and_then(|mut schema: Value| serde_json::from_value(schema[database].take()))
            .expect("schema.json has the statements of each database");
    templates.iter().map(|lines| fill(&lines.join("\n"), kind, table)).collect()
}

/// Quotes the name of an object in the table's schema.
pub(super) fn qualified(kind: DatabaseKind, table: &TableName, name: &str) -> String {
    match kind {
        DatabaseKind::Postgres => format!("{}.{}", quoted(table.schema_or_default()), quoted(name)),
        DatabaseKind::MySql => table.in_mysql(name),
        DatabaseKind::Sqlite => format!("main.{}", quoted(name)),
    }
}

/// Quotes a PostgreSQL string.
pub(super) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Replaces the placeholders in a statement, which are written `{{form:suffix}}`. The suffix
/// selects an object of the outbox, or the table itself if it is empty. The form says how its name
/// is written.
fn fill(template: &str, kind: DatabaseKind, table: &TableName) -> String {
    let mut parts = template.split("{{");
    let mut sql = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (placeholder, rest) = part.split_once("}}").expect("a placeholder ends");
        let (form, suffix) = placeholder.split_once(':').expect("a placeholder has a kind");
        let name = if suffix.is_empty() { table.table().to_owned() } else { table.derived(suffix) };
        sql.push_str(&match form {
            "name" if kind == DatabaseKind::MySql => backquoted(&name),
            "name" => quoted(&name),
            "qualified" => qualified(kind, table, &name),
            "literal" => literal(&qualified(kind, table, &name)),
            "channel" => literal(&table.channel()),
            _ => unreachable!("schema.json has the unknown placeholder {placeholder}"),
        });
        sql.push_str(rest);
    }
    sql
}
