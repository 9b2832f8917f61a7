//! Prints the SQL that removes outboxd's objects, for a migration's down step.
//!
//! It locks the messages' table first, and stops unless all of them are delivered and no trigger
//! uses the outbox. No statement cascades, so it fails instead of dropping anything of the
//! application.

use outboxd_core::{DatabaseKind, TableName};

use crate::objects::{Kind, Object};
use crate::schema::check_sql;
use crate::statement::Names;
use crate::{OutboxError, Printed, StoreOptions, connect, mysql, postgres, sqlite};

/// It is raised by SQL, where MySQL allows no comma.
const UNDELIVERED_ERROR: &str =
    "the outbox has messages that are waiting or scheduled or dead. Deliver or purge them first";

const TRIGGER_ERROR: &str =
    "a trigger of another table uses the outbox. Drop it first or that table will reject writes";

/// The ends of the names of the routines, or on SQLite the views, that a trigger may use.
const ROUTINE_SUFFIXES: [&str; 6] =
    ["_publish", "_publish_binary", "_publish_with", "_cancel", "_cancel_id", "_replace"];

/// What happens to the table of messages. Nothing records whether it was the application's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessagesTable {
    /// It keeps its rows, and still accepts inserts.
    Keep,
    Drop,
}

/// Returns the SQL. It needs no database connection.
pub fn print_removal(
    options: &StoreOptions,
    printed: Printed,
    messages: MessagesTable,
) -> Result<String, OutboxError> {
    let table = &options.table;
    Ok(match (connect::kind(&options.url)?, printed) {
        (DatabaseKind::Postgres, Printed::Statements) => for_postgres(table, messages),
        (DatabaseKind::Postgres, Printed::Transaction) => {
            format!("begin;\n\n{}\ncommit;\n", for_postgres(table, messages))
        }
        (DatabaseKind::MySql, _) => for_mysql(table, messages),
        (DatabaseKind::Sqlite, Printed::Statements) => for_sqlite(table, messages)?,
        // The sqlite3 program would continue after the check has failed.
        (DatabaseKind::Sqlite, Printed::Transaction) => {
            format!(".bail on\nbegin immediate;\n\n{}\ncommit;\n", for_sqlite(table, messages)?)
        }
    })
}

fn for_postgres(table: &TableName, messages: MessagesTable) -> String {
    let objects = &*postgres::OBJECTS;
    let mut sql = include_str!("postgres/sql/schema/check_before_removal.sql").to_owned();
    sql += &drop_all(objects, Kind::View, "", "");
    match messages {
        MessagesTable::Drop => sql += "drop table {table};\n",
        MessagesTable::Keep => {
            sql += include_str!("postgres/sql/schema/detach_defaults.sql");
            sql += &drop_all(objects, Kind::Trigger, "", " on {table}");
            sql += &drop_all(objects, Kind::Index, "{schema}.", "");
            sql += "drop index if exists {schema}.{key_index};\n";
            sql += "alter table {table} drop constraint if exists outboxd_row;\n";
        }
    }
    for kind in [Kind::Table, Kind::Routine, Kind::Sequence] {
        sql += &drop_all(objects, kind, "", "");
    }
    postgres::with_lock_timeout(&with_checks(Names::postgres_schema(table), messages).render(&sql))
}

fn for_mysql(table: &TableName, messages: MessagesTable) -> String {
    let mut sql = include_str!("mysql/sql/schema/check_before_removal.sql").to_owned();
    if messages == MessagesTable::Drop {
        sql += "drop table {table};\n";
    }
    sql += "unlock tables;\n";
    for kind in [Kind::View, Kind::Table] {
        sql += &drop_all(&mysql::OBJECTS, kind, "", "");
    }
    let mut sql = check_sql(&with_checks(Names::mysql(table), messages), table, &sql).to_string();
    for name in mysql::procedure_names(table) {
        sql += &format!("drop procedure if exists {};\n", table.in_mysql(&name));
    }
    sql
}

fn for_sqlite(table: &TableName, messages: MessagesTable) -> Result<String, OutboxError> {
    let mut sql = include_str!("sqlite/sql/schema/check_before_removal.sql").to_owned();
    for kind in [Kind::Trigger, Kind::View, Kind::Index, Kind::Table] {
        sql += &drop_all(&sqlite::OBJECTS, kind, "", "");
    }
    sql += match messages {
        MessagesTable::Drop => "drop table {table};\n",
        // A migration would fail to add this column again.
        MessagesTable::Keep => {
            "drop index if exists {key_index};\nalter table {table} drop column checkpoint;\n"
        }
    };
    let names = with_checks(Names::sqlite(table).map_err(OutboxError::broken)?, messages);
    Ok(check_sql(&names, table, &sql).to_string())
}

/// Adds the slots of `check_before_removal.sql`. No database records what a trigger uses, so its
/// text is searched for `{uses}`: the words before and after the table's name.
fn with_checks(mut names: Names, messages: MessagesTable) -> Names {
    let drops_table = messages == MessagesTable::Drop;
    let mut uses = Vec::from_iter(ROUTINE_SUFFIXES.map(|suffix| ("", suffix)));
    if drops_table {
        uses.extend([(" into", ""), (" update", ""), (" from", "")]);
    }
    let row = |(verb, suffix)| format!("select '{verb} ' as verb, '{suffix} ' as suffix");
    names.set("uses", Vec::from_iter(uses.into_iter().map(row)).join("\n        union all "));
    names.set("drops_table", drops_table.to_string());
    names.set("trigger_error", TRIGGER_ERROR);
    names.set("undelivered_error", UNDELIVERED_ERROR);
    names
}

/// Drops the objects of one kind, newest first, with `prefix` and `suffix` around each name. It
/// leaves the messages' table, and the index that a producer's `on conflict` needs.
fn drop_all(objects: &[Object], kind: Kind, prefix: &str, suffix: &str) -> String {
    let is_dropped = |object: &&Object| {
        object.kind == kind && !["{table}", "{dedup_index}"].contains(&&*object.name)
    };
    let statement = |object: &Object| {
        format!("drop {} if exists {prefix}{}{suffix};\n", kind.as_str(), object.name)
    };
    objects.iter().rev().filter(is_dropped).map(statement).collect()
}
