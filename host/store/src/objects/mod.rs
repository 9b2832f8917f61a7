//! The list of tables, indexes, routines and other objects that an outbox consists of.
//!
//! The list is parsed from the migrations, so it can't disagree with them. The parser understands
//! only the SQL that they use, and `migrations/README.md` has the rules for that.
//!
//! Other tools clone, dump, empty and edit the application's database, so the recorded schema
//! version alone proves nothing. A relay's start, `doctor` and `migrate` all use a [`Comparison`]
//! of this list with the database's catalog.

mod comparison;

pub(crate) use comparison::{CatalogRow, Comparison, Problem, normalized_body};

/// The dollar quote around the body of a routine on PostgreSQL.
const BODY_QUOTE: &str = "$outboxd_body$";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Table,
    Sequence,
    Column,
    PrimaryKey,
    Index,
    Routine,
    View,
    Trigger,
    Constraint,
}

impl Kind {
    /// The word in messages, and in the rows of each database's `catalog.sql`.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Kind::Table => "table",
            Kind::Sequence => "sequence",
            Kind::Column => "column",
            Kind::PrimaryKey => "primary key",
            Kind::Index => "index",
            Kind::Routine => "function",
            Kind::View => "view",
            Kind::Trigger => "trigger",
            Kind::Constraint => "constraint",
        }
    }

    pub(crate) fn holds_data(self) -> bool {
        matches!(self, Kind::Table | Kind::Sequence | Kind::Column | Kind::PrimaryKey)
    }
}

/// One object that a migration creates. The `{slots}` in its names and its definition are not
/// filled yet.
#[derive(Debug)]
pub(crate) struct Object {
    pub(crate) kind: Kind,
    /// Empty for a primary key.
    pub(crate) name: String,
    /// The table that it is a part of, or else empty.
    pub(crate) table: String,
    /// The schema version that added it.
    pub(crate) version: i64,
    /// The statement that creates its latest form.
    pub(crate) definition: String,
    /// Whether creating its table creates it too.
    pub(crate) is_inline: bool,
}

impl Object {
    fn new(kind: Kind, name: &str, table: &str, version: i64, definition: String) -> Self {
        // The slots `{keys}` and `{keys_unqualified}` name the same object.
        let [name, table] =
            [name, table].map(|name| name.trim_matches('`').replace("_unqualified", ""));
        Object { kind, name, table, version, definition, is_inline: false }
    }

    /// Returns the part of the definition that the catalog stores verbatim: the body of a routine,
    /// or of an SQLite trigger.
    fn body(&self) -> Option<&str> {
        match self.kind {
            Kind::Routine => self.definition.split(BODY_QUOTE).nth(1),
            // Only SQLite's triggers have a body, between `begin` and `end`.
            Kind::Trigger if self.definition.ends_with("\nend") => trigger_body(&self.definition),
            _ => None,
        }
    }
}

/// Returns a trigger's definition without its start, which SQLite rewrites.
fn trigger_body(definition: &str) -> Option<&str> {
    definition.split_once(" after insert on ").map(|(_, body)| body)
}

/// Lists the objects that these SQL files create. Each file comes with its schema version. A later
/// definition of an object replaces an earlier one.
pub(crate) fn read<'a>(files: impl IntoIterator<Item = (i64, &'a str)>) -> Vec<Object> {
    let mut objects: Vec<Object> = Vec::new();
    for (version, text) in files {
        for new in statements(text).iter().flat_map(|statement| defined_by(statement, version)) {
            match objects
                .iter_mut()
                .find(|old| (old.kind, &old.table, &old.name) == (new.kind, &new.table, &new.name))
            {
                Some(old) => old.definition = new.definition,
                None => objects.push(new),
            }
        }
    }
    objects
}

/// Returns the statements that begin a line with `create` or `alter table`, without their last
/// semicolon.
fn statements(text: &str) -> Vec<String> {
    let starts_statement =
        |line: &&str| line.trim().starts_with("create ") || line.trim().starts_with("alter table ");
    let mut statements = Vec::new();
    let mut lines = text.lines();
    while let Some(first) = lines.find(starts_statement) {
        let mut statement = first.trim().to_owned();
        // The bodies of triggers and routines contain semicolons that don't end the statement.
        let is_complete = |statement: &str| {
            if first.starts_with("create trigger") {
                statement.ends_with("\nend;")
            } else {
                let is_body_open = statement.matches(BODY_QUOTE).count() == 1;
                statement.ends_with(';') && !is_body_open
            }
        };
        while !is_complete(&statement)
            && let Some(line) = lines.next()
        {
            // Comments are dropped, except in a routine, where they serve those who read it in the
            // database.
            let is_comment = line.trim().starts_with("--");
            let is_in_routine = statement.contains(BODY_QUOTE);
            if !is_comment || is_in_routine {
                statement = statement + "\n" + line;
            }
        }
        statements.push(statement.trim_end_matches(';').to_owned());
    }
    statements
}

/// Returns the objects that a statement creates. For a table, that includes its columns, its
/// primary key and its inline indexes.
fn defined_by(statement: &str, version: i64) -> Vec<Object> {
    let words = words(statement);
    if let ["alter", "table", table, ..] = words[..] {
        return added_to_table(table, statement, version);
    }
    // In a `create` statement, the kind is among the first eight words, and the name follows it.
    let kinds =
        [Kind::Table, Kind::Sequence, Kind::Index, Kind::Routine, Kind::View, Kind::Trigger];
    let kind_and_name_at = |at: usize| {
        let kind = kinds.into_iter().find(|kind| kind.as_str() == words[at])?;
        Some((kind, words[at + 1]))
    };
    let Some((kind, name)) = (0..words.len().min(8)).find_map(kind_and_name_at) else {
        return Vec::new();
    };
    let of_table = match kind {
        Kind::Index | Kind::Trigger => {
            words.windows(2).find(|pair| pair[0] == "on").map_or("", |pair| pair[1])
        }
        _ => "",
    };
    let mut objects = vec![Object::new(kind, name, of_table, version, statement.into())];
    if kind == Kind::Table
        && let Some((_, parts)) = statement.split_once('(')
    {
        objects.extend(created_with_table(name, parts, version));
    }
    objects
}

/// Returns the columns and constraints that an `alter table` statement adds.
fn added_to_table(table: &str, statement: &str, version: i64) -> Vec<Object> {
    let changes = statement.split_once(table).map_or("", |(_, changes)| changes);
    let mut objects = Vec::new();
    for change in split_list(changes) {
        let (kind, name) = match words(change)[..] {
            ["add", "column", name, ..] => (Kind::Column, name),
            ["add", "constraint", name, ..] => (Kind::Constraint, name),
            _ => continue,
        };
        objects.push(Object::new(
            kind,
            name,
            table,
            version,
            format!("alter table {table} {change}"),
        ));
    }
    objects
}

/// Returns the columns, the primary key and the indexes in the list of a `create table` statement.
/// The definition of each is the statement that would add it to the existing table.
fn created_with_table(table: &str, parts: &str, version: i64) -> Vec<Object> {
    let inline = |kind: Kind, name: &str, added: &str| {
        let definition = format!("alter table {table} add {added}");
        Object { is_inline: true, ..Object::new(kind, name, table, version, definition) }
    };
    let mut objects = Vec::new();
    for part in split_list(parts) {
        match words(part)[..] {
            ["primary", "key", ..] => objects.push(inline(Kind::PrimaryKey, "", part)),
            ["index", name, ..] | ["unique", "index", name, ..] => {
                objects.push(inline(Kind::Index, name, part))
            }
            ["unique" | "constraint", ..] | [] => {}
            [column, ..] => {
                objects.push(inline(Kind::Column, column, &format!("column {part}")));
                if part.contains("primary key") {
                    objects.push(inline(Kind::PrimaryKey, "", &format!("primary key ({column})")));
                }
            }
        }
    }
    objects
}

/// Splits SQL into words, leaving out those that may come between an object's kind and its name.
fn words(sql: &str) -> Vec<&str> {
    let words = sql.split([' ', '\n', '(']);
    words.filter(|word| !["", "if", "not", "exists", "concurrently"].contains(word)).collect()
}

/// Splits a list at the commas that are outside parentheses. The list ends at the first unmatched
/// closing parenthesis.
fn split_list(list: &str) -> Vec<&str> {
    let mut items = Vec::new();
    let mut start = 0;
    let mut end = list.len();
    let mut depth = 0;
    for (at, character) in list.char_indices() {
        match character {
            '(' => depth += 1,
            ')' if depth > 0 => depth -= 1,
            ')' => {
                end = at;
                break;
            }
            ',' if depth == 0 => {
                items.push(list[start..at].trim());
                start = at + 1;
            }
            _ => {}
        }
    }
    items.push(list[start..end].trim());
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_has_the_version_of_its_first_definition_and_the_text_of_its_last() {
        let first = "create table if not exists {keys} (\n    -- A comment, with a comma;\n    `key` text default f(1, 2),
            unique index free (a, b),\n    primary key (a)\n);\ncreate function {f}() as $outboxd_body$\none;\n$outboxd_body$;";
        let second =
            "alter table {keys}\n    add column if not exists a int,\n    add column b int;
create or replace function {f}() as $outboxd_body$\ntwo;\n$outboxd_body$;
create trigger {t} after insert on {keys_unqualified}\nbegin\n    select 1;\nend;";

        let objects = read([(1, first), (2, second)]);

        let line = |object: &Object| {
            format!("{} {} {} {}", object.version, object.kind.as_str(), object.table, object.name)
        };
        assert_eq!(
            Vec::from_iter(objects.iter().map(line)),
            [
                "1 table  {keys}",
                "1 column {keys} key",
                "1 index {keys} free",
                "1 primary key {keys} ",
                "1 function  {f}",
                "2 column {keys} a",
                "2 column {keys} b",
                "2 trigger {keys} {t}"
            ]
        );
        assert_eq!(
            objects[1].definition,
            "alter table {keys} add column `key` text default f(1, 2)"
        );
        assert_eq!(objects[4].body(), Some("\ntwo;\n"));
    }
}
