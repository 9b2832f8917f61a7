//! SQL statements as templates. Each `{slot}` is filled with a name or with a fragment that several
//! statements share. `{slot_literal}` is the name as a string.
//!
//! A statement's field has the name of its file, which is in the folder of its subject in the
//! database's `sql/`. `sql/fragments/` has the fragments, which are named after their slots.
//!
//! SQL that is the same in several databases is in `database/sql/` instead. There, `{$1}` is the
//! first parameter and `{now}` is the current time.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use crate::table::literal;

/// The values of all slots, for one outbox on one database: quoted names of tables and other
/// objects, and SQL fragments. `table.rs` defines them.
#[derive(Clone, Default)]
pub(crate) struct Names {
    slots: Vec<(&'static str, Slot)>,
    /// Whether each [`Statement`] is passed through [`on_primary`].
    pub(crate) reads_on_primary: bool,
}

#[derive(Clone)]
enum Slot {
    /// Inserted without further expansion, since a user's table name may contain braces.
    Text(String),
    /// SQL whose own slots are expanded too.
    Fragment(&'static str),
}

/// Keeps Pgpool-II from sending a read to a standby, which may lack an endpoint, a checkpoint or a
/// cancellation. It never does that if the query names a system catalog, whereas a comment works
/// only with some of its settings. PostgreSQL discards the unused subquery.
fn on_primary(sql: &str) -> String {
    const UNUSED: &str = "on_primary as (select from pg_catalog.pg_am)";
    let comments = sql.split_inclusive('\n').take_while(|line| line.starts_with("--"));
    let (comments, code) = sql.split_at(comments.map(str::len).sum());
    match ["with recursive", "with"].into_iter().find(|start| code.starts_with(start)) {
        Some(start) => format!("{comments}{start} {UNUSED},{}", &code[start.len()..]),
        None if code.starts_with("select") => format!("{comments}with {UNUSED} {code}"),
        None => sql.into(),
    }
}

impl Names {
    /// Adds a slot, or gives it another value.
    pub(crate) fn set(&mut self, name: &'static str, value: impl Into<String>) {
        self.slots.push((name, Slot::Text(value.into())));
    }

    /// Like [`Names::set`], for SQL that has slots itself.
    pub(crate) fn set_fragment(&mut self, name: &'static str, sql: &'static str) {
        self.slots.push((name, Slot::Fragment(sql.trim_end_matches('\n'))));
    }

    /// Returns the statement with its slots filled.
    pub(crate) fn render(&self, template: &str) -> Arc<str> {
        let mut rendered = String::with_capacity(template.len() + 256);
        self.render_to(template, &mut rendered);
        rendered.into()
    }

    fn render_statement(&self, template: &str) -> Arc<str> {
        if self.reads_on_primary {
            self.render(&on_primary(template))
        } else {
            self.render(template)
        }
    }

    fn render_to(&self, mut template: &str, rendered: &mut String) {
        while let Some((before, after)) = template.split_once('{') {
            rendered.push_str(before);
            // Without a closing brace the name is empty, which is no slot's name.
            let (name, rest) = after.split_once('}').unwrap_or_default();
            template = rest;
            // If a slot was set more than once, its last value counts.
            let find =
                |name| self.slots.iter().rfind(|(known, _)| *known == name).map(|(_, slot)| slot);
            let slot = find(name);
            let slot_as_literal = name.strip_suffix("_literal").and_then(find);
            match (slot, slot_as_literal) {
                (Some(Slot::Text(text)), _) => rendered.push_str(text),
                (Some(Slot::Fragment(sql)), _) => self.render_to(sql, rendered),
                (None, Some(Slot::Text(text))) => rendered.push_str(&literal(text)),
                // This is no slot. The brace belongs to the SQL, as in '{}', so continue right
                // after it.
                (None, _) => {
                    rendered.push('{');
                    template = after;
                }
            }
        }
        rendered.push_str(template);
    }
}

/// A statement whose slots are filled when it is first used. All statements together take about 100
/// KB per outbox, and an idle one uses few of them.
pub(crate) struct Statement {
    names: Arc<Names>,
    template: &'static str,
    rendered: OnceLock<Arc<str>>,
}

impl Statement {
    pub(crate) fn new(names: &Arc<Names>, template: &'static str) -> Self {
        Statement { names: names.clone(), template, rendered: OnceLock::new() }
    }

    /// Returns the outbox's quoted name for a slot, such as `{table}`.
    pub(crate) fn name(&self, slot: &str) -> Arc<str> {
        self.names.render(slot)
    }

    /// Replaces the statement's template.
    pub(crate) fn replace(&mut self, template: &'static str) {
        *self = Statement::new(&self.names, template);
    }

    /// Returns the SQL with additional slots filled, for values that differ from one use to the
    /// next.
    pub(crate) fn with(&self, slots: impl IntoIterator<Item = (&'static str, String)>) -> Arc<str> {
        let mut names = Names::clone(&self.names);
        slots.into_iter().for_each(|(name, value)| names.set(name, value));
        names.render_statement(self.template)
    }

    /// Returns the SQL. This is an inherent method so that it also works on a `&Statement`, where
    /// `Clone::clone` would only copy the reference.
    pub(crate) fn clone(&self) -> Arc<str> {
        // `self` dereferences to the rendered SQL.
        Arc::clone(self)
    }
}

impl Deref for Statement {
    type Target = Arc<str>;

    fn deref(&self) -> &Arc<str> {
        self.rendered.get_or_init(|| self.names.render_statement(self.template))
    }
}

/// Calls the macro `$apply` with the list of common statements, which every database has and
/// `database/` runs. Each line of the list is a folder and its files. The folders are relative to
/// the module of each database.
macro_rules! with_common_names {
    ($apply:ident $($arguments:tt)*) => {
        $crate::statement::$apply! {
            $($arguments)*
            "sql/keys": list_keys key_wait key_backlog rate_limited_topics topics_with_keys skip_key
                pause_key resume_key;
            "sql/follow_ups": stable_id_sources;
            "sql/cancellations": list_cancellations cancelled_ids cancelled_descendants
                replaced_past_max_wait later_versions delete_cancelled free_cancelled_keys expire_cancelled
                record_cancellations delete_cancellations;
            "sql/messages": list_messages show_message messages_with_last_attempt statuses histories
                payloads dedup_keys captured_ids find_copies set_payload
                redrive undo_redrive retry_now drop_follow_ups;
            "sql/search": has_key_index;
            "sql/replay": replay_facts oldest_delivery insert_replay_copies;
            "sql/endpoints": list_endpoints endpoints_of_tenants endpoints_with_secrets
                endpoints_to_resume endpoint_deliveries endpoint_counts failing_tenants
                add_endpoint lock_endpoint update_endpoint
                write_endpoint_secrets record_endpoint_health publish_endpoint_message;
            "sql/schedules": list_schedules register_schedule publish_tick;
            "sql/shared_limits": read_limit;
            "sql/control": list_markers_with_time;
            "sql/stats": stats topic_waits failed_messages forget_failures oldest_held read_rollups;
            "sql/audit_log": write_audit_entry list_audit_entries;
            "sql/retention": delivered_age_and_size finished_page purge_ids purge_replace_keys;
            "sql/erasure": erase_messages erase_endpoint_errors erase_keys erase_replace_keys;
            "sql/schema": schema_version;
            "sql/connection": ping;
            "../database/sql/checkpoints": show_checkpoint;
            "../database/sql/endpoints": show_endpoint disable_endpoint enable_endpoint
                delete_endpoint mark_endpoint_notified endpoints_to_seal endpoints_by_key;
            "../database/sql/stats": read_progress;
            "../database/sql/schedules": record_tick;
            "../database/sql/shared_limits": add_limit write_limit;
            "../database/sql/control": pause_topic resume_topic add_marker list_markers
                delete_markers;
            "../database/sql/erasure": rollup_causes erase_rollup_cause erase_audit_description;
        }
    };
}

/// Declares `CommonStatements`, with one field for each name in the list.
macro_rules! declare_common {
    ($($folder:literal: $($name:ident)*;)*) => {
        /// The statements that every database has.
        pub(crate) struct CommonStatements {
            $($(pub(crate) $name: Statement,)*)*
        }
    };
}

/// Makes a `$type` with a field for each file, followed by the fields in the braces.
macro_rules! include_statements {
    ($names:ident $type:ident { $($rest:tt)* } $($folder:literal: $($name:ident)*;)*) => {
        $type {
            $($($name: $crate::statement::Statement::new(
                &$names,
                include_str!(concat!($folder, "/", stringify!($name), ".sql")),
            ),)*)*
            $($rest)*
        }
    };
}

/// Declares a database's `Statements` struct, with one field for each file that it names. The
/// struct dereferences to [`CommonStatements`].
///
/// Some common statements are in `database/sql/` although only two of the databases share them. The
/// third lists its own versions in `instead_of_shared`.
macro_rules! statements {
    (
        $($folder:literal: $($name:ident)*;)*
        $(instead_of_shared { $($own:tt)* })?
    ) => {
        use $crate::statement::CommonStatements;

        pub(crate) struct Statements {
            pub(crate) common: CommonStatements,
            $($(pub(crate) $name: $crate::statement::Statement,)*)*
        }

        impl Statements {
            pub(crate) fn new(names: &$crate::statement::Names) -> Self {
                use $crate::statement::{include_statements, with_common_names};

                let names = ::std::sync::Arc::new(names.clone());
                let common = with_common_names!(include_statements names CommonStatements {});
                $(let common = include_statements!(names CommonStatements { ..common } $($own)*);)?
                include_statements!(names Statements { common } $($folder: $($name)*;)*)
            }
        }

        impl ::std::ops::Deref for Statements {
            type Target = CommonStatements;

            fn deref(&self) -> &CommonStatements {
                &self.common
            }
        }
    };
}
pub(crate) use {declare_common, include_statements, statements, with_common_names};

with_common_names!(declare_common);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_not_expanded_and_a_fragment_uses_the_latest_names() {
        let mut names = Names::default();
        names.set_fragment("source", "from {table}\n");
        names.set("table", "first");
        names.set("table", "{source}");

        assert_eq!(&*names.render("select '{}' {source} {"), "select '{}' from {source} {");
    }
}
