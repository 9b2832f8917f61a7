//! Writes the outbox table's name, and the names derived from it, into SQL statements.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use outboxd_core::endpoint_rules::RESERVED_HEADERS;
use outboxd_core::{HEADERS_BYTES_MAX, TableName, backquoted, quoted};

use crate::retries::UNCALLED;

/// The objects for endpoints that have the same name on PostgreSQL and MySQL.
const ENDPOINT_OBJECTS: [&str; 9] = [
    "endpoints",
    "endpoint_deliveries",
    "endpoint_add",
    "endpoint_update",
    "endpoint_rotate",
    "endpoint_disable",
    "endpoint_enable",
    "endpoint_delete",
    "endpoint_test",
];

/// The time in a form that applications' older versions of SQLite know.
const SQLITE_NOW_MS: &str = "cast(round((julianday('now') - 2440587.5) * 86400000) as integer)";

/// One base64 digit. `random()` is a stream cipher that the operating system's random source seeds.
const SQLITE_RANDOM_DIGIT: &str =
    "substr('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/', 1 + (random() & 63), 1)";

/// The values of the `{braces}` in statements: the quoted names of the table and its companions. Put in once, at the
/// start.
#[derive(Clone)]
pub(crate) struct Names {
    values: Vec<(&'static str, String)>,
}

impl Names {
    /// Names for PostgreSQL, all qualified by the schema.
    pub(crate) fn postgres(table: &TableName) -> Self {
        let schema = quoted(table.schema_or_default());
        let qualified = |name: &str| format!("{schema}.{}", quoted(name));
        // CREATE INDEX takes no schema: an index lies in its table's.
        let mut names = Names::new(table, qualified, quoted);
        names.values.push(("table_literal", literal(&qualified(table.table()))));
        for (part, suffix) in [
            ("asleep_literal", "asleep"),
            ("control_literal", "control"),
            ("endpoints_literal", "endpoints"),
            ("endpoint_deliveries_literal", "endpoint_deliveries"),
            ("endpoint_index_literal", "by_endpoint"),
            ("keys_literal", "keys"),
            ("interventions_literal", "interventions"),
            ("tallies_literal", "tallies"),
            ("replacements_literal", "replacements"),
            ("schedules_literal", "schedules"),
            ("seq_literal", "seq"),
            ("sleepers_literal", "sleepers"),
            ("versions_literal", "versions"),
        ] {
            names.values.push((part, literal(&qualified(&table.derived(suffix)))));
        }
        names.values.push(("wake_literal", literal(&format!("{}()", qualified(&table.derived("wake"))))));
        names.values.push(("channel_literal", literal(&table.channel())));
        names.values.push(("summary", include_str!("postgres/sql/summary.sql").into()));
        for part in ["require_endpoints", "endpoint_check", "endpoint_new_secret", "endpoint_lock", "endpoint_copies"] {
            names.values.push((part, qualified(&table.derived(part))));
        }
        names.values.push(("endpoint_index_qualified", qualified(&table.derived("by_endpoint"))));
        names.add_fragment("endpoint_columns", include_str!("postgres/sql/endpoint_columns.sql"));
        names.add_fragment("not_cancelled", include_str!("postgres/sql/not_cancelled.sql"));
        names.add_fragment("next_history", include_str!("postgres/sql/next_history.sql"));
        names
    }

    /// Names for MySQL. Its indexes belong to their table and have fixed names; its checks belong to the database.
    pub(crate) fn mysql(table: &TableName) -> Self {
        let mut values = vec![("table", table.in_mysql(table.table()))];
        for part in [
            "control",
            "keys",
            "interventions",
            "tallies",
            "schedules",
            "versions",
            "readable",
            "publish",
            "publish_with",
        ] {
            values.push((part, table.in_mysql(&table.derived(part))));
        }
        for part in
            ["replacements", "replace", "cancel", "cancel_id", "publish_binary"].into_iter().chain(ENDPOINT_OBJECTS)
        {
            values.push((part, table.in_mysql(&table.derived(part))));
        }
        for part in ["topic_check", "key_check", "dedup_key_check", "payload_check", "headers_check", "row_check"] {
            values.push((part, backquoted(&table.derived(part))));
        }
        let mut names = Names::with_limits(values);
        names.add_fragment("not_cancelled", include_str!("mysql/sql/not_cancelled.sql"));
        names.add_fragment("last_entry", include_str!("mysql/sql/last_entry.sql"));
        names.add_fragment(
            "preconditions",
            include_str!("../../../migrations/mysql/repeatable/parts/preconditions.sql"),
        );
        names.add_fragment("withdraw", include_str!("../../../migrations/mysql/repeatable/parts/withdraw.sql"));
        for (part, sql) in [
            ("endpoint_columns", include_str!("mysql/sql/endpoint_columns.sql")),
            ("new_id", include_str!("../../../migrations/mysql/repeatable/parts/new_id.sql")),
            ("require_endpoints", include_str!("../../../migrations/mysql/repeatable/parts/require_endpoints.sql")),
            ("lock_endpoint", include_str!("../../../migrations/mysql/repeatable/parts/lock_endpoint.sql")),
            ("check_endpoint", include_str!("../../../migrations/mysql/repeatable/parts/check_endpoint.sql")),
            ("choose_secret", include_str!("../../../migrations/mysql/repeatable/parts/choose_secret.sql")),
        ] {
            names.add_fragment(part, sql);
        }
        names
    }

    /// Names for SQLite, whose only schema is `main`.
    pub(crate) fn sqlite(table: &TableName) -> Result<Self, String> {
        match table.schema() {
            None | Some("main") => {
                let qualified = |name: &str| format!("main.{}", quoted(name));
                let mut names = Names::new(table, qualified, qualified);
                names.values.push(("summary", include_str!("sqlite/sql/summary.sql").into()));
                // The statements of a trigger cannot name a schema.
                for (part, suffix) in [
                    ("control_unqualified", "control"),
                    ("versions_unqualified", "versions"),
                    ("replacements_unqualified", "replacements"),
                    ("replace_unqualified", "replace"),
                    ("cancel_unqualified", "cancel"),
                    ("cancelled_unqualified", "cancelled"),
                    ("publish_binary_unqualified", "publish_binary"),
                    ("endpoints_unqualified", "endpoints"),
                    ("endpoint_call_unqualified", "endpoint_call"),
                ] {
                    names.values.push((part, quoted(&table.derived(suffix))));
                }
                names.values.push(("endpoint_call", qualified(&table.derived("endpoint_call"))));
                names.values.push(("now_ms", SQLITE_NOW_MS.into()));
                names.values.push(("random_base64", [SQLITE_RANDOM_DIGIT; 32].join("\n        || ")));
                names.add_fragment("endpoint_columns", include_str!("sqlite/sql/endpoint_columns.sql"));
                names.add_fragment("not_cancelled", include_str!("sqlite/sql/not_cancelled.sql"));
                names.add_fragment("topics_of_copies", include_str!("sqlite/sql/topics_of_copies.sql"));
                Ok(names)
            }
            Some(other) => Err(format!("table {table}: SQLite has no schema {other:?}; write the table's name alone")),
        }
    }

    fn new(table: &TableName, qualified: impl Fn(&str) -> String, index: impl Fn(&str) -> String) -> Self {
        let mut values = vec![
            ("table", qualified(table.table())),
            ("table_unqualified", quoted(table.table())),
            ("keys_unqualified", quoted(&table.derived("keys"))),
        ];
        for part in [
            "control",
            "keys",
            "interventions",
            "tallies",
            "schedules",
            "seq",
            "versions",
            "sleepers",
            "asleep",
            "new_id",
            "wake",
            "publish",
            "alone",
            "require_features",
            "replacements",
            "replace",
            "cancel",
            "cancel_id",
            "cancelled",
            "copy_topics",
            "withdraw",
            "publish_binary",
        ] {
            values.push((part, qualified(&table.derived(part))));
        }
        values.extend(ENDPOINT_OBJECTS.map(|part| (part, qualified(&table.derived(part)))));
        for (part, suffix) in [
            ("due_index", "due"),
            ("endpoint_index", "by_endpoint"),
            ("endpoint_call_trigger", "on_endpoint_call"),
            ("dedup_index", "dedup"),
            ("delivered_index", "delivered"),
            ("dead_index", "dead"),
            ("waiting_index", "waiting"),
            ("free_index", "free"),
            ("held_index", "held"),
            ("failing_index", "failing"),
            ("ids_trigger", "ids"),
            ("names_trigger", "names"),
            ("cancel_trigger", "on_cancel"),
            ("replace_trigger", "on_replace"),
            ("publish_binary_trigger", "on_publish_binary"),
        ] {
            values.push((part, index(&table.derived(suffix))));
        }
        Names::with_limits(values)
    }

    fn with_limits(mut values: Vec<(&'static str, String)>) -> Self {
        values.push(("is_first_attempt", is_first_attempt()));
        values.push(("headers_bytes_max", HEADERS_BYTES_MAX.to_string()));
        values.push(("reserved_headers", RESERVED_HEADERS.map(literal).join(", ")));
        Names { values }
    }

    /// Adds a name, or gives it another value.
    pub(crate) fn set(&mut self, name: &'static str, value: String) {
        self.values.retain(|(known, _)| *known != name);
        self.values.push((name, value));
    }

    /// Adds SQL that several statements share, and that contains names itself.
    fn add_fragment(&mut self, name: &'static str, sql: &str) {
        self.values.push((name, self.write_into(sql.trim_end()).to_string()));
    }

    /// The statement with each `{name}` replaced by its value. Values are not searched for braces again.
    pub(crate) fn write_into(&self, statement: &str) -> Arc<str> {
        let mut written = String::with_capacity(statement.len() + 256);
        let mut rest = statement;
        while let Some(open) = rest.find('{') {
            let (before, from) = rest.split_at(open);
            written.push_str(before);
            let braced = from[1..].split_once('}').map(|(name, _)| name);
            let found = self.values.iter().find(|(name, _)| Some(*name) == braced);
            match found {
                Some((name, value)) => {
                    written.push_str(value);
                    rest = &from[name.len() + 2..];
                }
                // The brace belongs to the statement, as in '{}'.
                None => {
                    written.push('{');
                    rest = &from[1..];
                }
            }
        }
        written.push_str(rest);
        written.into()
    }
}

/// The condition that no plugin was called with a message before its current attempt. It is the same in every database,
/// and is about the innermost outbox table of its statement.
fn is_first_attempt() -> String {
    let uncalled = UNCALLED.map(|reason| literal(reason.as_str())).join(", ");
    format!(
        "(coalesce(attempts, 0) <= case when state = 'processing' then 1 else 0 end and (reason is null or reason in ({uncalled})))"
    )
}

/// A text as an SQL literal. Backslashes are literal, since `standard_conforming_strings` is on by default; if a person
/// turned it off, a name with a backslash fails to parse, but cannot end the literal.
pub(crate) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// A statement that gets its names when it is first used. All statements together take about 100 KB per outbox, and an
/// idle one uses few of them.
pub(crate) struct Statement {
    names: Arc<Names>,
    text: &'static str,
    written: OnceLock<Arc<str>>,
}

impl Statement {
    pub(crate) fn new(names: &Arc<Names>, text: &'static str) -> Self {
        Statement { names: names.clone(), text, written: OnceLock::new() }
    }

    /// Changes the text before it gets its names.
    pub(crate) fn edit(&mut self, edit: impl FnOnce(&str) -> String) {
        self.written = self.names.write_into(&edit(self.text)).into();
    }

    /// Clones the text, also through a reference, where the derived method would only copy the reference.
    pub(crate) fn clone(&self) -> Arc<str> {
        Arc::clone(self)
    }
}

impl Deref for Statement {
    type Target = Arc<str>;

    fn deref(&self) -> &Arc<str> {
        self.written.get_or_init(|| self.names.write_into(self.text))
    }
}

/// Makes a struct with one field per statement file, each with the names put in.
macro_rules! statements {
    ($($name:ident)*) => {
        pub(crate) struct Statements {
            $(pub(crate) $name: $crate::table::Statement,)*
        }

        impl Statements {
            pub(crate) fn new(names: &$crate::table::Names) -> Self {
                let names = ::std::sync::Arc::new(names.clone());
                Statements {
                    $($name: $crate::table::Statement::new(&names, include_str!(concat!("sql/", stringify!($name), ".sql"))),)*
                }
            }
        }
    };
}
pub(crate) use statements;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_put_in_once_and_not_looked_at_again() {
        let names = Names::postgres(&TableName::parse("\"{control}\".\"a\"\"b\"").unwrap());

        assert_eq!(
            &*names.write_into("{table} '{}' {control}"),
            r#""{control}"."a""b" '{}' "{control}"."a""b_control""#
        );
    }
}
