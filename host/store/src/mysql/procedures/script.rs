//! The statements that create and replace a procedure. `outboxd migrate` runs the same ones that it prints.

use outboxd_core::TableName;

use crate::mysql::Statements;
use crate::mysql::literal::{Sql, fill, legible};
use crate::statement::Names;

/// A stored procedure of the outbox.
pub(super) struct Procedure {
    /// The end of its name, after the table's.
    suffix: &'static str,
    /// The number in its comment. A new or changed procedure takes the next number that no procedure has had.
    pub(super) revision: u32,
    /// Whether an older revision was released.
    pub(super) has_changed: bool,
    definition: &'static str,
}

pub(super) const PROCEDURES: &[Procedure] = &[
    Procedure {
        suffix: "publish_with",
        revision: 2,
        has_changed: true,
        definition: include_str!("../../../../../migrations/mysql/repeatable/publish_with.sql"),
    },
    Procedure {
        suffix: "publish",
        revision: 1,
        has_changed: false,
        definition: include_str!("../../../../../migrations/mysql/repeatable/publish.sql"),
    },
    Procedure {
        suffix: "cancel",
        revision: 14,
        has_changed: true,
        definition: include_str!("../../../../../migrations/mysql/repeatable/cancel.sql"),
    },
    Procedure {
        suffix: "cancel_id",
        revision: 15,
        has_changed: true,
        definition: include_str!("../../../../../migrations/mysql/repeatable/cancel_id.sql"),
    },
    Procedure {
        suffix: "replace",
        revision: 16,
        has_changed: true,
        definition: include_str!("../../../../../migrations/mysql/repeatable/replace.sql"),
    },
    Procedure {
        suffix: "publish_binary",
        revision: 6,
        has_changed: false,
        definition: include_str!("../../../../../migrations/mysql/repeatable/publish_binary.sql"),
    },
    Procedure {
        suffix: "endpoint_add",
        revision: 7,
        has_changed: false,
        definition: include_str!("../../../../../migrations/mysql/repeatable/endpoint_add.sql"),
    },
    Procedure {
        suffix: "endpoint_update",
        revision: 8,
        has_changed: false,
        definition: include_str!("../../../../../migrations/mysql/repeatable/endpoint_update.sql"),
    },
    Procedure {
        suffix: "endpoint_rotate",
        revision: 9,
        has_changed: false,
        definition: include_str!("../../../../../migrations/mysql/repeatable/endpoint_rotate.sql"),
    },
    Procedure {
        suffix: "endpoint_disable",
        revision: 10,
        has_changed: false,
        definition: include_str!("../../../../../migrations/mysql/repeatable/endpoint_disable.sql"),
    },
    Procedure {
        suffix: "endpoint_enable",
        revision: 11,
        has_changed: false,
        definition: include_str!("../../../../../migrations/mysql/repeatable/endpoint_enable.sql"),
    },
    Procedure {
        suffix: "endpoint_delete",
        revision: 12,
        has_changed: false,
        definition: include_str!("../../../../../migrations/mysql/repeatable/endpoint_delete.sql"),
    },
    Procedure {
        suffix: "endpoint_test",
        revision: 13,
        has_changed: false,
        definition: include_str!("../../../../../migrations/mysql/repeatable/endpoint_test.sql"),
    },
];

/// The privileges on a procedure, as `mysql.procs_priv` and as a grant statement name them.
const PRIVILEGES: [(&str, &str); 3] =
    [("Execute", "execute"), ("Alter Routine", "alter routine"), ("Grant", "grant option")];

impl Procedure {
    pub(super) fn name(&self, table: &TableName) -> String {
        table.derived(self.suffix)
    }

    /// The procedure whose recorded revision vouches for this one. Revision 1 was never recorded.
    pub(super) fn recorded_with(&self) -> &Procedure {
        if self.revision == 1 { &PROCEDURES[0] } else { self }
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

    /// Creates the procedure. If it exists, MariaDB replaces it and keeps its grants, and MySQL changes nothing.
    pub(super) fn create(&self) -> Sql {
        fill!(Names::mysql(self.table).write_into(self.procedure.definition.trim_end_matches([';', '\n'])))
    }

    /// Drops and creates the procedure, which revokes its grants unless `automatic_sp_privileges` is off.
    pub(super) fn replace(&self) -> Sql {
        fill!("?1;\n?2", self.drop(&self.procedure.name(self.table)), self.create())
    }

    /// Replaces the procedure and restores its grants. They are copied to a backup first, so an account that cannot read or
    /// grant them fails before the drop, and a second run completes an interrupted one.
    pub(super) fn replace_keeping_grants(&self) -> Sql {
        let (name, backup) = (self.procedure.name(self.table), self.procedure.backup(self.table));
        let create_backup =
            fill!("create procedure /*!80029 if not exists */ ?1() sql security invoker do 0", self.quoted(&backup));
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
        let (schema, from, to) = (self.table.schema().map(legible), legible(from), legible(&self.table.in_mysql(to)));
        let [first, second, third] = PRIVILEGES.map(|(stored, granted)| {
            fill!(self.sql.copy_grants.trim_end(), schema, from, to, legible(stored), legible(granted))
        });
        fill!("?1;?2;?3", first, second, third)
    }

    fn quoted(&self, name: &str) -> Sql {
        fill!(self.table.in_mysql(name))
    }
}

/// Selects the comment of a procedure.
pub(super) fn comment_of(sql: &Statements, table: &TableName, name: &str) -> Sql {
    fill!(sql.procedure_comment.trim_end(), table.schema().map(legible), legible(name))
}

/// Records a procedure's revision if it is installed.
pub(super) fn record(sql: &Statements, table: &TableName, procedure: &Procedure) -> Sql {
    let procedure = procedure.recorded_with();
    fill!(sql.record_revision, comment_of(sql, table, &procedure.name(table)), procedure.revision)
}

/// The statements that record the revisions of all procedures.
pub(in crate::mysql) fn records(sql: &Statements, table: &TableName) -> String {
    let recorded = PROCEDURES.iter().filter(|procedure| procedure.revision > 1);
    recorded.map(|procedure| format!("{};\n", record(sql, table, procedure))).collect()
}

/// The definitions of all procedures, with their `{braces}`.
pub(in crate::mysql) fn definitions() -> String {
    PROCEDURES.iter().map(|procedure| procedure.definition).collect::<Vec<_>>().join("\n")
}

/// Adapts statements to the `mysql` and `mariadb` programs, which would end a procedure at its first semicolon. A procedure
/// keeps the mode that it was created in.
pub(in crate::mysql) fn for_command_line(statements: &str) -> String {
    let mut text = String::from("set names utf8mb4, sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION';\n\n");
    for line in statements.lines() {
        match line {
            "end;" => text += "end//\ndelimiter ;\n",
            _ if line.starts_with("create /*M! or replace */") => text += &format!("delimiter //\n{line}\n"),
            // Removing a comment leaves its indentation.
            _ if line.trim().is_empty() && (!line.is_empty() || text.ends_with("\n\n")) => {}
            _ => text += &format!("{line}\n"),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_definition_states_its_revision() {
        for procedure in PROCEDURES {
            assert!(procedure.definition.contains(&format!("comment 'outboxd revision {}'", procedure.revision)));
            assert_eq!(PROCEDURES.iter().filter(|other| other.revision == procedure.revision).count(), 1);
        }
    }
}
