//! The statements that create and replace a stored procedure on MySQL and MariaDB. `outboxd
//! migrate` runs the same ones that it prints.
//!
//! `fill!(template, a, b)` builds SQL by writing `a` and `b` in place of `?1` and `?2`.

use std::sync::Arc;

use outboxd_core::TableName;

use crate::mysql::Statements;
use crate::mysql::literal::{Sql, fill, readable_literal};
use crate::statement::Names;

/// A stored procedure of the outbox.
pub(super) struct Procedure {
    /// The end of its name, after the table's.
    suffix: &'static str,
    /// Its version, which its definition states as `comment 'outboxd revision 29'`. A new or
    /// changed procedure takes the next number that no procedure has had.
    pub(super) revision: u32,
    definition: &'static str,
}

macro_rules! procedures {
    ($($suffix:ident $revision:literal)*) => {
        &[$(Procedure {
            suffix: stringify!($suffix),
            revision: $revision,
            definition: include_str!(concat!("../../../../../migrations/mysql/repeatable/", stringify!($suffix), ".sql")),
        }),*]
    };
}

/// Each procedure's name, which is also that of its file, and its revision.
pub(super) const PROCEDURES: &[Procedure] = procedures! {
    publish_with 29
    publish 18
    cancel 33
    cancel_id 35
    replace 34
    publish_binary 19
    endpoint_add 46
    endpoint_update 47
    endpoint_configure 45
    endpoint_rotate 48
    endpoint_disable 39
    endpoint_enable 40
    endpoint_delete 41
    endpoint_test 42
};

/// Each privilege on a procedure: its name in `mysql.procs_priv`, and its name in a `grant`
/// statement.
const PRIVILEGES: [(&str, &str); 3] =
    [("Execute", "execute"), ("Alter Routine", "alter routine"), ("Grant", "grant option")];

impl Procedure {
    pub(super) fn name(&self, table: &TableName) -> String {
        table.derived(self.suffix)
    }

    pub(super) fn definition(&self, table: &TableName) -> Arc<str> {
        Names::mysql_procedure(table, &self.name(table)).render(self.definition)
    }

    /// The name of the empty procedure that holds this one's grants during a replacement.
    pub(super) fn backup(&self, table: &TableName) -> String {
        table.derived(&format!("{}_grants", self.suffix))
    }
}

/// Writes the statements for one procedure of one outbox.
pub(super) struct Script<'a> {
    sql: &'a Statements,
    table: &'a TableName,
    procedure: &'a Procedure,
}

impl<'a> Script<'a> {
    pub(super) fn new(sql: &'a Statements, table: &'a TableName, procedure: &'a Procedure) -> Self {
        Script { sql, table, procedure }
    }

    /// Creates the procedure. If it exists, MariaDB replaces it and keeps its grants, and MySQL
    /// changes nothing.
    pub(super) fn create(&self) -> Sql {
        fill!(self.procedure.definition(self.table).trim_end_matches([';', '\n']))
    }

    /// Drops and creates the procedure, which revokes its grants unless `automatic_sp_privileges`
    /// is off.
    pub(super) fn replace(&self) -> Sql {
        fill!("?1;\n?2", self.drop(&self.procedure.name(self.table)), self.create())
    }

    /// Replaces the procedure and restores its grants. They are copied to a backup first, so an
    /// account that cannot read or grant them fails before the drop, and a second run completes an
    /// interrupted one.
    pub(super) fn replace_keeping_grants(&self) -> Sql {
        let name = self.procedure.name(self.table);
        let backup = self.procedure.backup(self.table);
        // The backup only holds grants. Its body, `do 0`, does nothing.
        let create_backup = fill!(
            "create procedure /*!80029 if not exists */ ?1() sql security invoker do 0",
            self.quoted(&backup)
        );
        // Copying builds the list of accounts with `group_concat`, whose default limit is too
        // short.
        fill!(
            "set group_concat_max_len = 16777216;\n?1;\n?2;\n?3;\n?4;\n?5",
            create_backup,
            self.copy_grants(&name, &backup),
            self.replace(),
            self.copy_grants(&backup, &name),
            self.drop_backup()
        )
    }

    pub(super) fn drop_backup(&self) -> Sql {
        self.drop(&self.procedure.backup(self.table))
    }

    fn drop(&self, name: &str) -> Sql {
        fill!("drop procedure if exists ?1", self.quoted(name))
    }

    fn copy_grants(&self, from: &str, to: &str) -> Sql {
        let schema = self.table.schema().map(readable_literal);
        let from = readable_literal(from);
        let to = readable_literal(&self.table.in_mysql(to));
        let [copy_execute, copy_alter, copy_grant_option] = PRIVILEGES.map(|(stored, granted)| {
            fill!(
                self.sql.copy_grants.trim_end(),
                schema,
                from,
                to,
                readable_literal(stored),
                readable_literal(granted)
            )
        });
        fill!("?1;?2;?3", copy_execute, copy_alter, copy_grant_option)
    }

    fn quoted(&self, name: &str) -> Sql {
        fill!(self.table.in_mysql(name))
    }
}

/// Selects the comment of a procedure.
pub(super) fn comment_of(sql: &Statements, table: &TableName, name: &str) -> Sql {
    fill!(
        sql.procedure_comment.trim_end(),
        table.schema().map(readable_literal),
        readable_literal(name)
    )
}

/// Records a procedure's revision in the versions table, if that revision is installed. This is for
/// accounts that may not see procedures.
pub(super) fn record_revision(sql: &Statements, table: &TableName, procedure: &Procedure) -> Sql {
    fill!(sql.record_revision, comment_of(sql, table, &procedure.name(table)), procedure.revision)
}

/// The statements that record the revisions of all procedures.
pub(in crate::mysql) fn record_revisions(sql: &Statements, table: &TableName) -> String {
    PROCEDURES
        .iter()
        .map(|procedure| format!("{};\n", record_revision(sql, table, procedure)))
        .collect()
}

pub(in crate::mysql) fn definitions(table: &TableName) -> String {
    PROCEDURES.iter().map(|procedure| procedure.definition(table)).collect::<Vec<_>>().join("\n")
}

/// Wraps statements so that they run in outboxd's SQL mode. The session's own mode is restored
/// afterwards, since a migration tool may share the application's connection pool.
pub(in crate::mysql) fn with_sql_mode(
    sql: &Statements,
    table: &TableName,
    statements: &str,
) -> String {
    // `export_mode.sql` looks up one procedure, to find out whether any are installed already.
    let find_procedure = comment_of(sql, table, &PROCEDURES[0].name(table));
    let set_mode = fill!(include_str!("../sql/schema/export_mode.sql"), find_procedure);
    format!("{set_mode}\n\n{statements}set sql_mode = @outboxd_mode;\nset @outboxd_mode = null;\n")
}

/// Saves the session's character sets, and switches to UTF-8.
const SET_NAMES: &str = "\
set @outboxd_client = @@character_set_client, @outboxd_results = @@character_set_results, @outboxd_collation = @@collation_connection;
set names utf8mb4;
";

const RESTORE_NAMES: &str = "\
set character_set_client = @outboxd_client, character_set_results = @outboxd_results, collation_connection = @outboxd_collation;
set @outboxd_client = null, @outboxd_results = null, @outboxd_collation = null;
";

/// Adapts statements to the `mysql` and `mariadb` programs, which would end a procedure at its
/// first semicolon.
pub(in crate::mysql) fn for_command_line(statements: &str) -> String {
    let mut text = String::from(SET_NAMES);
    for line in statements.lines() {
        if line.starts_with("create /*M! or replace */") {
            // A procedure begins here. Until its end, `//` ends a statement.
            text += &format!("delimiter //\n{line}\n");
        } else if line == "end;" {
            text += "end//\ndelimiter ;\n";
        } else {
            // A removed comment leaves its indentation behind.
            let is_only_indentation = !line.is_empty() && line.trim().is_empty();
            let is_repeated_blank = line.is_empty() && text.ends_with("\n\n");
            if !is_only_indentation && !is_repeated_blank {
                text += &format!("{line}\n");
            }
        }
    }
    text + RESTORE_NAMES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_definition_states_its_revision() {
        for procedure in PROCEDURES {
            assert!(
                procedure
                    .definition
                    .contains(&format!("comment 'outboxd revision {}'", procedure.revision))
            );
            assert_eq!(
                PROCEDURES.iter().filter(|other| other.revision == procedure.revision).count(),
                1
            );
        }
    }
}
