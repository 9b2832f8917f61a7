//! Adopted tables: tells whether their columns are of the types that the statements expect. Pure, except for the queries.

use outboxd_core::TableName;
use sqlx::AssertSqlSafe;
use sqlx::postgres::PgConnection;

use super::Statements;
use crate::StoreError;
use crate::from_row::from_row;
use crate::statement::Names;

from_row! {
    /// A column as the server describes it.
    #[derive(Clone, Debug)]
    pub(super) struct Column {
        of_table: String,
        name: String,
        kind: String,
        chars_max: Option<i32>,
        default_value: Option<String>,
    }
}

/// A column that does not fit, and the statement that fixes it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Odd {
    pub(super) found: String,
    pub(super) fix: String,
    pub(super) by: By,
}

/// The party that may run the statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum By {
    /// A migration: no application notices the change.
    Us,
    /// An operator: the change rewrites the table, or alters what the application meant.
    Hand,
}

const TEXTS: &[&str] = &["text", "character varying", "character"];
const NUMBERS: &[&str] = &["smallint", "integer", "bigint", "numeric"];

/// The types that the statements expect of each column, and the default that a producer may rely on.
const MEANT: &[(&str, &[&str], Option<&str>)] = &[
    // No statement fixes an id of another type: the migration itself refuses it.
    ("id", &[], Some("{new_id}()")),
    ("topic", TEXTS, None),
    ("key", TEXTS, None),
    ("headers", &["jsonb"], None),
    ("dedup_key", TEXTS, None),
    ("state", TEXTS, Some("'pending'")),
    ("attempts", NUMBERS, Some("0")),
    ("available_at", &["timestamp with time zone"], Some("now()")),
    ("lease_id", &["uuid"], None),
    ("lapses", NUMBERS, Some("0")),
    ("last_error", TEXTS, None),
    ("reason", TEXTS, None),
    ("expires_at", &["timestamp with time zone"], None),
    // These times are only shown, and compared with others of the same column.
    ("created_at", &["timestamp with time zone", "timestamp without time zone", "date"], None),
    ("delivered_at", &["timestamp with time zone", "timestamp without time zone"], None),
    ("dead_at", &["timestamp with time zone", "timestamp without time zone"], None),
    ("history", &["jsonb"], None),
    ("seq", &["bigint", "integer"], None),
];

/// The characters of the longest text that statements write into a column, except errors, which are cut to their
/// column. The number for last_error is that of the text that a claim writes.
const CHARS_MIN: [(&str, i32); 3] = [("state", 10), ("reason", 11), ("last_error", 40)];

/// Finds the odd ones among the columns of the messages' table. The statements keep their `{braces}`.
fn judge(columns: &[Column]) -> Vec<Odd> {
    let known = columns.iter().filter_map(|column| {
        let (_, kinds, default) = MEANT.iter().find(|(name, ..)| *name == column.name)?;
        let name = &column.name;
        if let Some(meant) = kinds.first().filter(|_| !kinds.contains(&column.kind.as_str())) {
            return Some(wrong_type(column, meant, *default));
        }
        if let Some(chars_max) = column.chars_max
            && CHARS_MIN.iter().any(|(short, chars_min)| short == name && chars_max < *chars_min)
        {
            return Some(Odd {
                found: format!("{name} takes {chars_max} characters, too few for the values that a relay writes there"),
                fix: format!("alter table {{table}} alter column {name} type text"),
                by: By::Us,
            });
        }
        match (&column.default_value, default) {
            // With another default, producers' messages would be inserted as delivered, or in an unknown state.
            (Some(given), Some(meant)) if name == "state" && !given.starts_with(meant) => Some(Odd {
                found: format!(
                    "the default of state is {given}, so a message that is inserted without a state is never delivered"
                ),
                fix: format!("alter table {{table}} alter column state set default {meant}"),
                by: By::Hand,
            }),
            (None, Some(meant)) => Some(Odd {
                found: format!("{name} has no default, and a message that lacks it is not delivered"),
                fix: format!("alter table {{table}} alter column {name} set default {meant}"),
                by: By::Us,
            }),
            _ => None,
        }
    });
    known.collect()
}

fn wrong_type(column: &Column, meant: &str, default: Option<&str>) -> Odd {
    let Column { name, kind, .. } = column;
    let (why, using) = match kind.as_str() {
        "timestamp without time zone" => (
            ", which means a different instant in each time zone",
            // The application alone knows the right time zone.
            format!("{name} at time zone 'UTC'"),
        ),
        _ => ("", format!("{name}::{meant}")),
    };
    let (before, after) = match default {
        Some(default) => {
            (format!("alter column {name} drop default, "), format!(", alter column {name} set default {default}"))
        }
        None => Default::default(),
    };
    let zone = if why.is_empty() { "" } else { " (with the time zone that your application writes in)" };
    Odd {
        found: format!("{name} is of type {kind}{why}, not {meant}{zone}"),
        fix: format!("alter table {{table}} {before}alter column {name} type {meant} using {using}{after}"),
        by: By::Hand,
    }
}

/// The columns of the tables that nobody but outboxd makes.
const OWN: [(&str, &[&str]); 4] = [
    ("{versions}", &["version", "works_with"]),
    ("{control}", &["topic", "key", "paused_at"]),
    ("{keys}", &["topic", "key", "head", "free_at"]),
    ("{sleepers}", &["relay", "until"]),
];

/// Fails if somebody else's table has the name of one of ours.
pub(super) async fn refuse_foreign(connection: &mut PgConnection, names: &Names) -> Result<(), StoreError> {
    let own = OWN.map(|(part, needed)| (names.write_into(part).to_string(), needed));
    let there = columns(connection, names, own.iter().map(|(table, _)| table.clone()).collect()).await?;
    for (table, needed) in own {
        let there: Vec<&str> =
            there.iter().filter(|column| column.of_table == table).map(|column| column.name.as_str()).collect();
        let lacking = needed.iter().find(|needed| !there.is_empty() && !there.contains(needed));
        if let Some(lacking) = lacking {
            return Err(StoreError::Broken(crate::schema::foreign(&table, lacking)));
        }
    }
    Ok(())
}

/// Fails if an existing table can't serve as an outbox, or its producers seem to rely on change data capture.
pub(super) async fn refuse_unsuitable(
    connection: &mut PgConnection,
    names: &Names,
    table: &TableName,
) -> Result<(), StoreError> {
    const ADVICE: &str = "choose another name with --table, and fill it by a trigger (docs/guides/debezium.md)";
    let there = columns(connection, names, vec![names.write_into("{table}").to_string()]).await?;
    let has = |name: &str| there.iter().any(|column| column.name == name);
    let refuse = |why: String| Err(StoreError::Broken(format!("table {table} cannot be adopted: {why}")));
    if let Some(lacking) = ["topic", "id", "payload"].into_iter().find(|name| !has(name)) {
        return refuse(format!("column {lacking:?} does not exist; {ADVICE}"));
    }
    let was_emptied = sqlx::query_scalar(AssertSqlSafe(Statements::new(names).was_emptied.clone())).persistent(false);
    if !has("state") && was_emptied.fetch_one(connection).await? {
        let fix = names.write_into("alter table {table} add column state text not null default 'pending'");
        return refuse(format!(
            "all its rows were deleted, and a row that its producer deletes is never delivered; {ADVICE}, or if producers keep their rows, run: {fix}"
        ));
    }
    Ok(())
}

/// The odd columns of the messages' table.
pub(super) async fn examine(connection: &mut PgConnection, names: &Names) -> Result<Vec<Odd>, StoreError> {
    Ok(judge(&columns(connection, names, vec![names.write_into("{table}").to_string()]).await?))
}

async fn columns(connection: &mut PgConnection, names: &Names, tables: Vec<String>) -> Result<Vec<Column>, StoreError> {
    let sql = AssertSqlSafe(Statements::new(names).table_columns.clone());
    Ok(sqlx::query_as(sql).bind(tables).persistent(false).fetch_all(connection).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn column(name: &str, kind: &str, default: Option<&str>) -> Column {
        let default_value = default.map(str::to_owned);
        Column { of_table: "outbox".into(), name: name.into(), kind: kind.into(), chars_max: None, default_value }
    }

    #[test]
    fn a_table_of_our_own_and_columns_that_nobody_reads_are_left_alone() {
        let fine = [
            column("state", "text", Some("'pending'::text")),
            column("attempts", "integer", Some("0")),
            column("available_at", "timestamp with time zone", Some("now()")),
            column("aggregate", "money", None),
        ];

        assert_eq!(judge(&fine), []);
    }

    #[test]
    fn a_missing_default_is_set_and_another_state_is_asked_about() {
        let odd = judge(&[column("attempts", "integer", None), column("state", "text", Some("'new'::text"))]);

        let fixes: Vec<_> = odd.iter().map(|odd| (odd.fix.as_str(), odd.by)).collect();
        assert_eq!(
            fixes,
            [
                ("alter table {table} alter column attempts set default 0", By::Us),
                ("alter table {table} alter column state set default 'pending'", By::Hand)
            ]
        );
    }

    #[test]
    fn a_column_that_is_too_short_for_a_state_is_made_longer() {
        let state = |chars_max| Column { chars_max, ..column("state", "character varying", Some("'pending'")) };

        assert_eq!(judge(&[state(Some(20)), state(None)]), []);
        assert_eq!(judge(&[state(Some(9))])[0].fix, "alter table {table} alter column state type text");
    }

    #[test]
    fn a_time_without_a_zone_is_named_with_the_statement_that_fixes_it() {
        let odd = judge(&[column("available_at", "timestamp without time zone", Some("now()"))]);

        assert_eq!(
            odd[0].fix,
            "alter table {table} alter column available_at drop default, alter column available_at type timestamp with time zone \
             using available_at at time zone 'UTC', alter column available_at set default now()"
        );
        assert!(odd[0].found.contains("the time zone that your application writes in"));
    }
}
