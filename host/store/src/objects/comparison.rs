//! Compares a database's catalog with what its schema version needs. Pure.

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

/// What precedes the revision in the object that carries it.
const REVISION_MARK: &str = "outboxd revision ";
/// A table that only Rails has, and a function that only an outbox on Citus has.
const RAILS_TABLE: &str = "ar_internal_metadata";
const CITUS_ROUTINE: &str = "lock_shard";
/// The tables without which nothing is delivered.
const VITAL: [&str; 3] = ["{table}", "{control}", "{keys}"];
/// A message names at most this many objects.
const NAMED_MAX: usize = 6;

from_row! {
    /// A row of `catalog.sql`.
    pub(crate) struct Found {
        pub(crate) kind: Text,
        pub(crate) of_table: Text,
        pub(crate) name: Text,
        /// The text of a routine or trigger, or the comment of a view.
        pub(crate) body: Text,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Problem {
    /// A routine uses the tables of another schema.
    Copied,
    Missing,
    Changed,
    /// An older outboxd installed the routines.
    Outdated,
}

pub(crate) struct Damage {
    pub(crate) object: &'static Object,
    pub(crate) problem: Problem,
    /// As in `column outbox.seq`. `None` if its whole table is missing.
    label: Option<String>,
}

pub(crate) struct Comparison {
    table: TableName,
    /// The last version row, or the one that the tables suggest if there is none. `None` if there is no outbox.
    pub(crate) applied: Option<VersionRow>,
    pub(crate) is_recorded: bool,
    /// In the order of creation.
    pub(crate) damage: Vec<Damage>,
    /// A newer outboxd has migrated it.
    is_newer: bool,
    is_beside_rails: bool,
}

impl Comparison {
    /// The names that `catalog.sql` has to look for.
    pub(crate) fn wanted(objects: &[Object], table: &TableName) -> Vec<String> {
        let (names, top_level) = (Names::unquoted(table), objects.iter().filter(|object| object.table.is_empty()));
        let others = [RAILS_TABLE.into(), table.derived(CITUS_ROUTINE)];
        top_level.map(|object| names.write_into(&object.name).to_string()).chain(others).collect()
    }

    /// `names` fills the bodies. `is_visible` tells whether the catalog would show a table of this name, and its parts.
    pub(crate) fn new(
        objects: &'static [Object],
        (table, names): (&TableName, &Names),
        recorded: Option<VersionRow>,
        found: &[Found],
        is_visible: &dyn Fn(&str) -> bool,
    ) -> Comparison {
        let unquoted = Names::unquoted(table);
        let named = |object: &Object| [&object.table, &object.name].map(|slot| unquoted.write_into(slot));
        let matches = |object: &Object| {
            let [of_table, name] = named(object);
            let is_it = |one: &&Found| {
                one.kind.0 == object.kind.as_str()
                    && one.name.0.eq_ignore_ascii_case(&name)
                    && one.of_table.0.eq_ignore_ascii_case(&of_table)
            };
            Vec::from_iter(found.iter().filter(is_it))
        };
        let has =
            |name: &str| found.iter().any(|one| one.of_table.0.is_empty() && one.name.0.eq_ignore_ascii_case(name));
        let has_table = |slot: &str| has(&unquoted.write_into(slot));
        // The messages' table alone is one to adopt.
        let exists = has_table("{control}") || has_table("{keys}");
        let inferred = || {
            let there = objects.iter().filter(|object| object.kind.holds_data() && !matches(object).is_empty());
            // Relays of any version record it, so an outbox without a record has no older ones.
            there.map(|object| object.version).max().map(|version| VersionRow { version, works_with: version })
        };
        let (is_recorded, applied) = (recorded.is_some(), recorded.or_else(|| exists.then(inferred)?));
        let schema = applied.map_or(Schema { version: 0, ..Schema::NEW }, |applied| Schema::of(Some(applied)));
        let revision = match schema.version.cmp(&VERSION) {
            Ordering::Equal => found.iter().filter_map(|one| revision(&one.body.0)).max().unwrap_or(0).cmp(&REVISION),
            other => other,
        };
        let is_needed = |object: &&Object| {
            let [of_table, name] = named(object);
            object.version <= schema.version
                && (object.name != "{endpoint_index}" || schema.has_endpoints)
                && is_visible(if of_table.is_empty() { &name } else { &of_table })
                && (!object.is_inline || has(&of_table))
                // Citus has objects of its own, and one migration that creates them all.
                && !has(&table.derived(CITUS_ROUTINE))
        };
        let damage = objects.iter().filter(is_needed).filter_map(|object| {
            let problem = problem(object, &matches(object), revision, (table, names))?;
            let ([of_table, name], kind) = (named(object), object.kind.as_str());
            let label = match object.kind {
                _ if !of_table.is_empty() && !has(&of_table) => None,
                Kind::Column => Some(format!("column {of_table}.{name}")),
                Kind::PrimaryKey => Some(format!("the primary key of {of_table}")),
                _ => Some(format!("{kind} {name}")),
            };
            Some(Damage { object, problem, label })
        });
        let (damage, is_newer, is_beside_rails) = (damage.collect(), revision.is_gt(), has(RAILS_TABLE));
        Comparison { table: table.clone(), applied, is_recorded, damage, is_newer, is_beside_rails }
    }

    /// Says what a relay's migration has to do. Fails if a relay must not deliver: a restore may be in progress, and with
    /// an endpoints table that is still empty, events would be dropped.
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
        let is_vital = match object.kind {
            Kind::Table => VITAL.contains(&&*object.name),
            Kind::Column => VITAL.contains(&&*object.table),
            // A restore adds it after the table's rows.
            Kind::PrimaryKey => object.table == "{endpoints}",
            _ => false,
        };
        is_vital || (!self.is_recorded && *problem == Problem::Missing && object.kind.holds_data())
    }

    /// Returns the damage that `outboxd migrate` repairs before it upgrades. The upgrade of an older version replaces its
    /// routines, and its indexes are built afterwards.
    pub(crate) fn to_repair(&self) -> Result<Vec<&Damage>, StoreError> {
        plan(self.applied, &self.table)?;
        match self.describe(|_| self.is_newer) {
            Some(damage) => {
                Err(StoreError::Broken(format!("{damage}; repair it with the newer outboxd that migrated it")))
            }
            None => Ok(self.damage.iter().filter(|damage| self.is_repaired(damage)).collect()),
        }
    }

    pub(crate) fn describe_repair(&self) -> Option<String> {
        self.describe(|damage| self.is_repaired(damage))
    }

    fn is_repaired(&self, damage: &Damage) -> bool {
        let is_current = self.applied.is_some_and(|applied| applied.version == VERSION);
        damage.problem != Problem::Outdated && (is_current || damage.object.kind.holds_data())
    }

    /// Doctor's findings about the schema and, if there is an outbox, its indexes.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        const ADVICE: &str = "run \"outboxd migrate\"";
        let is_index = |damage: &Damage| damage.object.kind == Kind::Index;
        let is_severe = |one: &Damage| one.object.kind.holds_data() || one.problem == Problem::Copied;
        let version = doctor::schema(plan(self.applied, &self.table));
        let schema = match self.describe(|damage| !is_index(damage)) {
            _ if version.verdict != Verdict::Ok => return vec![version],
            Some(found) if self.damage.iter().any(is_severe) => Finding::fail(version.check, found, ADVICE),
            Some(found) => Finding::warn(version.check, found, ADVICE),
            None => version,
        };
        // Claims need the first, and MySQL's statements name the indexes that its tables are created with.
        let is_vital = |one: &Damage| is_index(one) && (one.object.name == "{due_index}" || one.object.is_inline);
        let indexes = match self.describe(is_index) {
            Some(found) if self.damage.iter().any(is_vital) => Finding::fail("indexes", found, ADVICE),
            Some(found) => Finding::warn("indexes", found, ADVICE),
            None => Finding::ok("indexes", "all there"),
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
        if self.is_beside_rails {
            warn!(
                "this database belongs to Rails, whose db/schema.rb cannot describe the outbox; set config.active_record.schema_format = :sql"
            );
        }
    }

    /// Returns `None` if no damage applies.
    fn describe(&self, applies: impl Fn(&Damage) -> bool) -> Option<String> {
        let clause = |(problem, one, several): (Problem, &str, &str)| {
            let damage = self.damage.iter().filter(|damage| damage.problem == problem && applies(damage));
            let labels = Vec::from_iter(damage.filter_map(|damage| damage.label.as_deref()));
            Some(match labels.len() {
                0 => return None,
                1 => format!("{} {one}", labels[0]),
                count if count <= NAMED_MAX => format!("{} {several}", labels.join(", ")),
                count => format!("{} and {} more {several}", labels[..NAMED_MAX].join(", "), count - NAMED_MAX),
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

/// `revision` compares that of the installed routines with this binary's. `found` has several rows if a name is overloaded.
fn problem(
    object: &Object,
    found: &[&Found],
    revision: Ordering,
    (table, names): (&TableName, &Names),
) -> Option<Problem> {
    if found.is_empty() {
        let is_of_later_revision =
            revision.is_lt() && object.kind == Kind::Routine && object.version == REPEATABLE_VERSION;
        return Some(if is_of_later_revision { Problem::Outdated } else { Problem::Missing });
    }
    let expected = names.write_into(object.body()?);
    let mut bodies = found.iter().map(|one| match object.kind {
        Kind::Trigger => trigger_body(&one.body.0).unwrap_or_default(),
        _ => one.body.0.as_str(),
    });
    if bodies.clone().any(|body| essence(body) == essence(&expected)) {
        return None;
    }
    match revision {
        _ if names_schema(&expected, table) && !bodies.any(|body| names_schema(body, table)) => Some(Problem::Copied),
        Ordering::Less => Some(Problem::Outdated),
        Ordering::Equal => Some(Problem::Changed),
        Ordering::Greater => None,
    }
}

/// Leaves out what migration tools and the clients' test helpers change: comments, spacing and quotes.
pub(crate) fn essence(mut body: &str) -> String {
    let mut code = String::new();
    while let Some(first) = body.chars().next() {
        // A string or a name may contain what looks like a comment.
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
fn names_schema(body: &str, table: &TableName) -> bool {
    let (body, prefix) =
        (body.replace(['"', '\''], ""), format!("{}.", table.schema_or_default().replace(['"', '\''], "")));
    let is_whole = |(at, _)| !body[..at].ends_with(|character: char| character.is_alphanumeric() || character == '_');
    body.match_indices(&prefix).any(is_whole)
}

fn revision(body: &str) -> Option<u32> {
    body.split_once(REVISION_MARK)?.1.split(' ').next()?.parse().ok()
}
