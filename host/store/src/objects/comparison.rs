//! Compares a database's catalog with the objects that its schema version should have. It does no
//! I/O.
//!
//! Each difference is a [`Damage`]. From the same list, a relay decides whether it can start,
//! `doctor` makes its findings, and `migrate` decides what to repair.

use std::cmp::Ordering;

use outboxd_core::TableName;
use tracing::warn;

use super::{Kind, Object, trigger_body};
use crate::doctor::{Finding, Verdict};
use crate::from_row::from_row;
use crate::row::VersionRow;
use crate::schema::{Migrated, REPEATABLE_VERSION, REVISION, Schema, VERSION, plan};
use crate::statement::Names;
use crate::text::Text;
use crate::{StoreError, doctor};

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
    /// Whether a newer outboxd has migrated the outbox.
    is_newer: bool,
    is_rails_database: bool,
}

impl Comparison {
    /// The names that `catalog.sql` has to look for.
    pub(crate) fn names_to_look_up(objects: &[Object], table: &TableName) -> Vec<String> {
        let (names, top_level) = (Names::unquoted(table), objects.iter().filter(|object| object.table.is_empty()));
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
        let table_and_name = |object: &Object| [&object.table, &object.name].map(|slot| unquoted.render(slot));
        let rows_of = |object: &Object| {
            let [of_table, name] = table_and_name(object);
            let is_same_object = |row: &&CatalogRow| {
                row.kind.0 == object.kind.as_str()
                    && row.name.0.eq_ignore_ascii_case(&name)
                    && row.of_table.0.eq_ignore_ascii_case(&of_table)
            };
            Vec::from_iter(catalog.iter().filter(is_same_object))
        };
        let has_object =
            |name: &str| catalog.iter().any(|row| row.of_table.0.is_empty() && row.name.0.eq_ignore_ascii_case(name));
        let has_table = |slot: &str| has_object(&unquoted.render(slot));
        // If only the messages' table exists, it is an application's table to adopt, and not yet an
        // outbox.
        let is_outbox = has_table("{control}") || has_table("{keys}");
        let inferred = || {
            let existing = objects.iter().filter(|object| object.kind.holds_data() && !rows_of(object).is_empty());
            // Relays of every version record the schema's version. So an outbox without a record
            // has no older relays, and every feature can be enabled.
            existing.map(|object| object.version).max().map(|version| VersionRow { version, works_with: version })
        };
        let (is_recorded, applied) = (recorded.is_some(), recorded.or_else(|| is_outbox.then(inferred)?));
        let schema = applied.map_or(Schema { version: 0, ..Schema::NEW }, |applied| Schema::of(Some(applied)));
        // Whether the installed routines are older or newer than this binary's.
        let revision = match schema.version.cmp(&VERSION) {
            Ordering::Equal => catalog.iter().filter_map(|row| parse_revision(&row.body.0)).max().unwrap_or(0).cmp(&REVISION),
            other => other,
        };
        let is_needed = |object: &&Object| {
            let [of_table, name] = table_and_name(object);
            object.version <= schema.version
                && (object.name != "{endpoint_index}" || schema.has_endpoints)
                && is_visible(if of_table.is_empty() { &name } else { &of_table })
                && (!object.is_inline || has_object(&of_table))
                // Nothing is compared on Citus, which has different objects and a single migration
                // that creates them all.
                && !has_object(&table.derived(CITUS_ROUTINE))
        };
        let damage = objects.iter().filter(is_needed).filter_map(|object| {
            let problem = find_problem(object, &rows_of(object), revision, (table, names))?;
            let ([of_table, name], kind) = (table_and_name(object), object.kind.as_str());
            let label = match object.kind {
                _ if !of_table.is_empty() && !has_object(&of_table) => None,
                Kind::Column => Some(format!("column {of_table}.{name}")),
                Kind::PrimaryKey => Some(format!("the primary key of {of_table}")),
                _ => Some(format!("{kind} {name}")),
            };
            Some(Damage { object, problem, label })
        });
        let (damage, is_newer, is_rails_database) = (damage.collect(), revision.is_gt(), has_object(RAILS_TABLE));
        Comparison { table: table.clone(), applied, is_recorded, damage, is_newer, is_rails_database }
    }

    /// Returns the versions that a starting relay would migrate from and to.
    ///
    /// It fails if the outbox is too incomplete to deliver from, as during a restore. If the
    /// endpoints table were still empty, for example, events would be dropped.
    pub(crate) fn plan(&self) -> Result<Migrated, StoreError> {
        let plan = plan(self.applied, &self.table)?;
        match self.describe(|damage| self.stops_relays(damage)) {
            Some(damage) => Err(StoreError::Broken(format!(
                "outbox {} is incomplete: {damage}; let a restore finish if one is running, or run \"outboxd migrate\"",
                self.table
            ))),
            None => Ok(plan),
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
        is_required || (!self.is_recorded && *problem == Problem::Missing && object.kind.holds_data())
    }

    /// Returns the damage that `outboxd migrate` repairs before it upgrades.
    ///
    /// In an outbox of an older version, only the objects that hold data are repaired first. The
    /// upgrade itself replaces the routines, and the indexes are built afterwards.
    pub(crate) fn to_repair(&self) -> Result<Vec<&Damage>, StoreError> {
        plan(self.applied, &self.table)?;
        match self.describe(|_| self.is_newer) {
            Some(damage) => {
                Err(StoreError::Broken(format!("{damage}; repair it with the newer outboxd that migrated it")))
            }
            None => Ok(self.damage.iter().filter(|damage| self.needs_repair(damage)).collect()),
        }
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
        let is_severe = |damage: &Damage| damage.object.kind.holds_data() || damage.problem == Problem::Copied;
        let version = doctor::schema(plan(self.applied, &self.table));
        let schema = match self.describe(|damage| !is_index(damage)) {
            _ if version.verdict != Verdict::Ok => return vec![version],
            Some(found) if self.damage.iter().any(is_severe) => Finding::fail(version.check, found, ADVICE),
            Some(found) => Finding::warn(version.check, found, ADVICE),
            None => version,
        };
        // Claims need the index of due messages. MySQL's statements also fail without an index that
        // is created with its table, because they name it.
        let is_required = |damage: &Damage| is_index(damage) && (damage.object.name == "{due_index}" || damage.object.is_inline);
        let indexes = match self.describe(is_index) {
            Some(found) if self.damage.iter().any(is_required) => Finding::fail("indexes", found, ADVICE),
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
        let clause = |(problem, singular, plural): (Problem, &str, &str)| {
            let damage = self.damage.iter().filter(|damage| damage.problem == problem && applies(damage));
            let labels = Vec::from_iter(damage.filter_map(|damage| damage.label.as_deref()));
            Some(match labels.len() {
                0 => return None,
                1 => format!("{} {singular}", labels[0]),
                count if count <= NAMED_MAX => format!("{} {plural}", labels.join(", ")),
                count => format!("{} and {} more {plural}", labels[..NAMED_MAX].join(", "), count - NAMED_MAX),
            })
        };
        let clauses = [
            (Problem::Copied, "uses the outbox of another schema", "use the outbox of another schema"),
            (Problem::Missing, "is missing", "are missing"),
            (Problem::Changed, "was changed", "were changed"),
            (Problem::Outdated, "is outdated", "are outdated"),
        ];
        clauses.into_iter().filter_map(clause).reduce(|text, clause| format!("{text}; {clause}"))
    }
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
        let is_of_later_revision =
            revision.is_lt() && object.kind == Kind::Routine && object.version == REPEATABLE_VERSION;
        return Some(if is_of_later_revision { Problem::Outdated } else { Problem::Missing });
    }
    let expected = names.render(object.body()?);
    let mut bodies = found.iter().map(|row| match object.kind {
        Kind::Trigger => trigger_body(&row.body.0).unwrap_or_default(),
        _ => row.body.0.as_str(),
    });
    if bodies.clone().any(|body| normalized_body(body) == normalized_body(&expected)) {
        return None;
    }
    match revision {
        _ if refers_to_schema(&expected, table) && !bodies.any(|body| refers_to_schema(body, table)) => Some(Problem::Copied),
        Ordering::Less => Some(Problem::Outdated),
        Ordering::Equal => Some(Problem::Changed),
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
        let (start, end, is_code) = match body.as_bytes() {
            [b'-', b'-', ..] => (2, "\n", false),
            [b'/', b'*', ..] => (2, "*/", false),
            [b'\'' | b'"' | b'`', ..] => (1, &body[..1], true),
            _ => (first.len_utf8(), "", true),
        };
        let length = body[start..].find(end).map_or(body.len(), |at| start + at + end.len());
        if is_code {
            code.extend(body[..length].chars().filter(|character| !character.is_whitespace() && *character != '"'));
        }
        body = &body[length..];
    }
    code
}

/// Whether a routine's body names anything in the outbox's schema.
fn refers_to_schema(body: &str, table: &TableName) -> bool {
    let (body, prefix) =
        (body.replace(['"', '\''], ""), format!("{}.", table.schema_or_default().replace(['"', '\''], "")));
    let starts_a_name = |(at, _)| !body[..at].ends_with(|character: char| character.is_alphanumeric() || character == '_');
    body.match_indices(&prefix).any(starts_a_name)
}

fn parse_revision(body: &str) -> Option<u32> {
    body.split_once(REVISION_MARK)?.1.split(' ').next()?.parse().ok()
}
