//! Compares a database's catalog with the objects that its schema version should have. It does no
//! I/O.
//!
//! Each difference is a [`Damage`]. From the same list, a relay decides whether it can start,
//! `doctor` makes its findings, and `migrate` decides what to repair.
//!
//! A schema has two numbers. Its *version* counts the migrations. Its *revision* counts the changes
//! of routines and triggers, which need no new version. A name in braces, such as `{keys}`, is a
//! *slot* that `Names` fills with the object's name in this outbox.

use std::cmp::Ordering;

use outboxd_core::TableName;
use tracing::warn;

use super::{Kind, Object, trigger_body};
use crate::doctor::{Finding, Verdict};
use crate::from_row::from_row;
use crate::row::VersionRow;
use crate::schema::{AddedColumns, Caller, Migrated, REPEATABLE_VERSION, REVISION, VERSION, plan};
use crate::statement::Names;
use crate::text::Text;
use crate::{ErrorCause, OutboxError, doctor};

/// The text before the revision number, in the body or comment of the object that records the
/// revision.
const REVISION_MARK: &str = "outboxd revision ";
/// A table that only a Rails database has.
const RAILS_TABLE: &str = "ar_internal_metadata";
/// A function that only an outbox on Citus has.
const CITUS_ROUTINE: &str = "lock_shard";
/// The tables without which nothing is delivered.
const REQUIRED_TABLES: [&str; 3] = ["{table}", "{control}", "{keys}"];
/// The most objects that one description lists by name.
const NAMED_MAX: usize = 6;

from_row! {
    /// A row of `catalog.sql`.
    pub(crate) struct CatalogRow {
        pub(crate) kind: Text,
        pub(crate) of_table: Text,
        pub(crate) name: Text,
        /// The text of a routine or trigger, or the comment of a view.
        pub(crate) body: Text,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Problem {
    /// A routine was copied from another schema, and still uses that schema's tables.
    Copied,
    Missing,
    Changed,
    /// An older outboxd installed the routines.
    Outdated,
}

/// An object that is missing, or differs from its definition.
pub(crate) struct Damage {
    pub(crate) object: &'static Object,
    pub(crate) problem: Problem,
    /// How descriptions name the object, as in `column outbox.seq`. It is `None` if its whole table
    /// is missing, which is reported instead.
    label: Option<String>,
}

pub(crate) struct Comparison {
    table: TableName,
    /// The schema's version. If the versions table is empty, it is inferred from the objects that
    /// exist. `None` if there is no outbox.
    pub(crate) applied: Option<VersionRow>,
    /// Whether the version was read from the versions table, rather than inferred.
    pub(crate) is_recorded: bool,
    /// In the order in which the migrations create the objects.
    pub(crate) damage: Vec<Damage>,
    /// The names of the parts of the endpoints table.
    endpoint_columns: Vec<String>,
    /// Whether a newer outboxd has migrated the outbox.
    is_newer: bool,
    is_rails_database: bool,
}

impl Comparison {
    /// The names that `catalog.sql` has to look for.
    pub(crate) fn names_to_look_up(objects: &[Object], table: &TableName) -> Vec<String> {
        let names = Names::unquoted(table);
        let top_level = objects.iter().filter(|object| object.table.is_empty());
        let others = [RAILS_TABLE.into(), table.derived(CITUS_ROUTINE)];
        top_level.map(|object| names.render(&object.name).to_string()).chain(others).collect()
    }

    /// Compares the expected `objects` with the `catalog`.
    ///
    /// `names` fills the slots in the expected bodies of routines. `recorded` is the last row of
    /// the versions table. `is_visible` returns whether the catalog would show a table with this
    /// name, since MySQL hides those on which the account has no privilege.
    pub(crate) fn new(
        objects: &'static [Object],
        (table, names): (&TableName, &Names),
        recorded: Option<VersionRow>,
        catalog: &[CatalogRow],
        is_visible: &dyn Fn(&str) -> bool,
    ) -> Comparison {
        let unquoted = Names::unquoted(table);
        let applied = recorded.or_else(|| infer_version(objects, catalog, &unquoted));
        let version = applied.map_or(0, |applied| applied.version);
        let revision = compare_revision(version, catalog);
        // Nothing is compared on Citus, which has different objects and a single migration that
        // creates them all.
        let is_citus = has_object(catalog, &table.derived(CITUS_ROUTINE));
        let mut damage = Vec::new();
        for object in objects {
            let of_table = unquoted.render(&object.table);
            let name = unquoted.render(&object.name);
            let is_expected = !is_citus && object.version <= version;
            let is_hidden = !is_visible(if of_table.is_empty() { &name } else { &of_table });
            let lacks_its_table = !of_table.is_empty() && !has_object(catalog, &of_table);
            let is_repaired_with_its_table = lacks_its_table && object.is_inline;
            if !is_expected || is_hidden || is_repaired_with_its_table {
                continue;
            }
            let found = rows_of(object, catalog, &unquoted);
            let Some(problem) = find_problem(object, &found, revision, (table, names)) else {
                continue;
            };
            let label = match object.kind {
                _ if lacks_its_table => None,
                Kind::Column => Some(format!("column {of_table}.{name}")),
                Kind::PrimaryKey => Some(format!("the primary key of {of_table}")),
                kind => Some(format!("{} {name}", kind.as_str())),
            };
            damage.push(Damage { object, problem, label });
        }
        Comparison {
            table: table.clone(),
            applied,
            is_recorded: recorded.is_some(),
            damage,
            endpoint_columns: catalog
                .iter()
                .filter(|row| row.of_table.0.eq_ignore_ascii_case(&table.derived("endpoints")))
                .map(|row| row.name.0.clone())
                .collect(),
            is_newer: revision.is_gt(),
            is_rails_database: has_object(catalog, RAILS_TABLE),
        }
    }

    /// Fills each slot with the statement that adds its columns, unless they exist.
    pub(crate) fn fill_slots(&self, names: &mut Names, added: &[AddedColumns]) {
        for AddedColumns { slot, column, text, .. } in added {
            let exists = self.endpoint_columns.iter().any(|name| name == column);
            names.set_fragment(slot, if exists { "" } else { text });
        }
    }

    /// Returns the versions that `caller` would migrate from and to, if it may.
    ///
    /// It fails if the outbox is too incomplete to deliver from, as during a restore. If the
    /// endpoints table were still empty, for example, events would be dropped.
    pub(crate) fn plan(&self, caller: Caller) -> Result<Migrated, OutboxError> {
        let plan = plan(self.applied, &self.table)?;
        match self.describe(|damage| self.stops_relays(damage)) {
            Some(damage) => Err(OutboxError::new(
                ErrorCause::NeedsMigration,
                format!("outbox {} is incomplete: {damage}", self.table),
            )
            .with_advice("let a restore finish if one is running, or run \"outboxd migrate\"")),
            None => caller.admit(plan, &self.table),
        }
    }

    fn stops_relays(&self, Damage { object, problem, .. }: &Damage) -> bool {
        let is_required = match object.kind {
            Kind::Table => REQUIRED_TABLES.contains(&&*object.name),
            Kind::Column => REQUIRED_TABLES.contains(&&*object.table),
            // A restore adds the primary key after the rows, so without it endpoints may still be
            // missing.
            Kind::PrimaryKey => object.table == "{endpoints}",
            _ => false,
        };
        // Without a recorded version, any missing data may mean that a restore is still running.
        let may_be_restoring =
            !self.is_recorded && *problem == Problem::Missing && object.kind.holds_data();
        is_required || may_be_restoring
    }

    /// Returns the damage that `outboxd migrate` repairs before it upgrades.
    ///
    /// In an outbox of an older version, only the objects that hold data are repaired first. The
    /// upgrade itself replaces the routines, and the indexes are built afterwards.
    pub(crate) fn to_repair(&self) -> Result<Vec<&Damage>, OutboxError> {
        // This fails if the schema is too new for this binary.
        plan(self.applied, &self.table)?;
        if self.is_newer
            && let Some(damage) = self.describe(|_| true)
        {
            return Err(OutboxError::broken(format!(
                "{damage}; repair it with the newer outboxd that migrated it"
            )));
        }
        Ok(self.damage.iter().filter(|damage| self.needs_repair(damage)).collect())
    }

    pub(crate) fn describe_repair(&self) -> Option<String> {
        self.describe(|damage| self.needs_repair(damage))
    }

    fn needs_repair(&self, damage: &Damage) -> bool {
        let is_current = self.applied.is_some_and(|applied| applied.version == VERSION);
        damage.problem != Problem::Outdated && (is_current || damage.object.kind.holds_data())
    }

    /// Doctor's findings about the schema and, if there is an outbox, its indexes.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        const ADVICE: &str = "run \"outboxd migrate\"";
        let is_index = |damage: &Damage| damage.object.kind == Kind::Index;
        let is_severe =
            |damage: &Damage| damage.object.kind.holds_data() || damage.problem == Problem::Copied;
        let version = doctor::schema(plan(self.applied, &self.table));
        if version.verdict != Verdict::Ok {
            return vec![version];
        }
        let schema = match self.describe(|damage| !is_index(damage)) {
            Some(found) if self.damage.iter().any(is_severe) => {
                Finding::fail(version.check, found, ADVICE)
            }
            Some(found) => Finding::warn(version.check, found, ADVICE),
            None => version,
        };
        // Claims need the index of due messages. MySQL's statements also fail without an index that
        // is created with its table, because they name it.
        let is_required = |damage: &Damage| {
            is_index(damage) && (damage.object.name == "{due_index}" || damage.object.is_inline)
        };
        let indexes = match self.describe(is_index) {
            Some(found) if self.damage.iter().any(is_required) => {
                Finding::fail("indexes", found, ADVICE)
            }
            Some(found) => Finding::warn("indexes", found, ADVICE),
            None => Finding::ok("indexes", "all expected indexes exist"),
        };
        vec![schema, indexes]
    }

    /// Logs the damage that a starting relay leaves to the operator.
    pub(crate) fn log(&self) {
        if let Some(damage) = self.describe(|_| true) {
            warn!("outbox {} needs \"outboxd migrate\": {damage}", self.table);
        }
    }

    /// Logs what to know about an outbox that was just created.
    pub(crate) fn log_creation(&self) {
        if self.is_rails_database {
            warn!(
                "this database belongs to Rails, whose db/schema.rb cannot describe the outbox; set config.active_record.schema_format = :sql"
            );
        }
    }

    /// Describes the damage that meets a condition, grouped by problem. Returns `None` if there is
    /// none.
    fn describe(&self, applies: impl Fn(&Damage) -> bool) -> Option<String> {
        let mut clauses = Vec::new();
        for (problem, singular, plural) in [
            (
                Problem::Copied,
                "uses the outbox of another schema",
                "use the outbox of another schema",
            ),
            (Problem::Missing, "is missing", "are missing"),
            (Problem::Changed, "was changed", "were changed"),
            (Problem::Outdated, "is outdated", "are outdated"),
        ] {
            let damage =
                self.damage.iter().filter(|damage| damage.problem == problem && applies(damage));
            let labels = Vec::from_iter(damage.filter_map(|damage| damage.label.as_deref()));
            clauses.push(match labels.len() {
                0 => continue,
                1 => format!("{} {singular}", labels[0]),
                count if count <= NAMED_MAX => format!("{} {plural}", labels.join(", ")),
                count => format!(
                    "{} and {} more {plural}",
                    labels[..NAMED_MAX].join(", "),
                    count - NAMED_MAX
                ),
            });
        }
        (!clauses.is_empty()).then(|| clauses.join("; "))
    }
}

/// Whether the catalog has an object with this name that is not a part of a table.
fn has_object(catalog: &[CatalogRow], name: &str) -> bool {
    catalog.iter().any(|row| row.of_table.0.is_empty() && row.name.0.eq_ignore_ascii_case(name))
}

/// Returns an object's rows in the catalog. `unquoted` fills the slots in its names.
fn rows_of<'a>(
    object: &Object,
    catalog: &'a [CatalogRow],
    unquoted: &Names,
) -> Vec<&'a CatalogRow> {
    let of_table = unquoted.render(&object.table);
    let name = unquoted.render(&object.name);
    let is_same_object = |row: &&CatalogRow| {
        row.kind.0 == object.kind.as_str()
            && row.name.0.eq_ignore_ascii_case(&name)
            && row.of_table.0.eq_ignore_ascii_case(&of_table)
    };
    catalog.iter().filter(is_same_object).collect()
}

/// Infers the schema's version from the newest object that exists and holds data. Returns `None` if
/// there is no outbox.
fn infer_version(
    objects: &[Object],
    catalog: &[CatalogRow],
    unquoted: &Names,
) -> Option<VersionRow> {
    // If only the messages' table exists, it is an application's table to adopt, and not yet an
    // outbox.
    let is_outbox =
        ["{control}", "{keys}"].iter().any(|slot| has_object(catalog, &unquoted.render(slot)));
    if !is_outbox {
        return None;
    }
    let existing = objects.iter().filter(|object| {
        object.kind.holds_data() && !rows_of(object, catalog, unquoted).is_empty()
    });
    let newest = existing.map(|object| object.version).max()?;
    // Later migrations that add no such object leave no trace, so they count as applied.
    let later = objects.iter().filter(|object| object.kind.holds_data() && object.version > newest);
    let version = later.map(|object| object.version - 1).min().unwrap_or(VERSION);
    Some(VersionRow { version, works_with: version })
}

/// Returns whether the installed routines are older (`Less`) or newer (`Greater`) than this
/// binary's.
fn compare_revision(schema_version: i64, catalog: &[CatalogRow]) -> Ordering {
    let revision = catalog.iter().filter_map(|row| parse_revision(&row.body.0)).max().unwrap_or(0);
    (schema_version, revision).cmp(&(VERSION, REVISION))
}

/// Returns what is wrong with an object, if anything. `found` are its rows in the catalog, of which
/// an overloaded name has several. `revision` says whether the installed routines are older or
/// newer than this binary's.
fn find_problem(
    object: &Object,
    found: &[&CatalogRow],
    revision: Ordering,
    (table, names): (&TableName, &Names),
) -> Option<Problem> {
    if found.is_empty() {
        // The routines that change with the revision have `REPEATABLE_VERSION`. An older revision
        // may not have had this one yet.
        let is_of_later_revision = revision.is_lt()
            && object.kind == Kind::Routine
            && object.version == REPEATABLE_VERSION;
        return Some(if is_of_later_revision { Problem::Outdated } else { Problem::Missing });
    }
    // An object without a body only has to exist.
    let expected = names.render(object.body()?);
    let mut bodies = found.iter().map(|row| match object.kind {
        Kind::Trigger => trigger_body(&row.body.0).unwrap_or_default(),
        _ => row.body.0.as_str(),
    });
    if bodies.clone().any(|body| normalized_body(body) == normalized_body(&expected)) {
        return None;
    }
    // The body differs. If it doesn't name the outbox's schema although it should, it names
    // another.
    if refers_to_schema(&expected, table) && !bodies.any(|body| refers_to_schema(body, table)) {
        return Some(Problem::Copied);
    }
    match revision {
        Ordering::Less => Some(Problem::Outdated),
        Ordering::Equal => Some(Problem::Changed),
        // This binary doesn't know the bodies of a newer one.
        Ordering::Greater => None,
    }
}

/// Normalizes a routine's body for comparison. It removes comments, whitespace and double quotes,
/// which migration tools and the clients' test helpers change.
pub(crate) fn normalized_body(mut body: &str) -> String {
    let mut code = String::new();
    while let Some(first) = body.chars().next() {
        // Consume one comment, one quoted string or name, or one character. Quoted text is consumed
        // whole, because it may contain what looks like a comment.
        let (opening_len, closing, is_code) = match body.as_bytes() {
            [b'-', b'-', ..] => (2, "\n", false),
            [b'/', b'*', ..] => (2, "*/", false),
            [b'\'' | b'"' | b'`', ..] => (1, &body[..1], true),
            _ => (first.len_utf8(), "", true),
        };
        let length = body[opening_len..]
            .find(closing)
            .map_or(body.len(), |at| opening_len + at + closing.len());
        if is_code {
            code.extend(
                body[..length]
                    .chars()
                    .filter(|character| !character.is_whitespace() && *character != '"'),
            );
        }
        body = &body[length..];
    }
    code
}

/// Whether a routine's body names anything in the outbox's schema.
fn refers_to_schema(body: &str, table: &TableName) -> bool {
    let body = body.replace(['"', '\''], "");
    let prefix = format!("{}.", table.schema_or_default().replace(['"', '\''], ""));
    let starts_a_name = |(at, _)| {
        !body[..at].ends_with(|character: char| character.is_alphanumeric() || character == '_')
    };
    body.match_indices(&prefix).any(starts_a_name)
}

fn parse_revision(body: &str) -> Option<u32> {
    let (_, after_mark) = body.split_once(REVISION_MARK)?;
    after_mark.split(' ').next()?.parse().ok()
}
