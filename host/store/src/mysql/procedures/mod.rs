//! Installs and examines the stored procedures that producers call.
//!
//! They change without a new schema version. Each has its revision in its comment, and only an older or a changed one is replaced.

mod script;

use outboxd_core::TableName;

use self::script::{PROCEDURES, Procedure, Script, comment_of, record_revision};
pub(super) use self::script::{definitions, for_command_line, in_own_mode, records};
use super::literal::{Sql, fill};
use super::session::{Session, answer};
use crate::objects::essence;
use crate::text::Text;
use crate::{Finding, PendingProcedures, Procedures, StoreError};

/// The server's error for a procedure that does not exist.
const PROCEDURE_MISSING: u16 = 1305;

/// Whether a procedure may be dropped to replace it, which is MySQL's only way. Calls fail for a moment then.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Drops {
    Never,
    Allowed,
}

/// What this account can tell about a procedure.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    Current,
    /// It has the current revision, and the account may not read its body.
    Unreadable,
    Outdated,
    /// It has the current revision, but another body.
    Changed,
    /// A replacement stopped halfway, and the grants are still on their backup.
    Interrupted,
    Missing,
    /// The account cannot see the procedure, and no migration has recorded its revision.
    Unrecorded,
    /// The account cannot see the procedure, so it may be missing.
    Hidden,
}

impl Condition {
    fn problem(self) -> Option<&'static str> {
        match self {
            Condition::Current | Condition::Unreadable | Condition::Hidden => None,
            Condition::Changed => Some("was changed"),
            Condition::Outdated => Some("is outdated"),
            Condition::Interrupted => Some("was not replaced completely"),
            Condition::Missing => Some("is missing"),
            Condition::Unrecorded => Some("may be outdated or missing"),
        }
    }
}

/// Doctor's finding, which a relay also logs at its start.
pub(super) async fn examine(session: &mut Session<'_>, table: &TableName) -> Result<Finding, StoreError> {
    const CHECK: &str = "procedures";
    let (mut problems, mut found) = (Vec::new(), "up to date");
    for procedure in PROCEDURES {
        let condition = condition(session, table, procedure).await?;
        problems.extend(condition.problem().map(|problem| format!("procedure {} {problem}", procedure.name(table))));
        if condition == Condition::Hidden {
            found = "up to date at the last migration; this account cannot see whether they still exist";
        } else if condition == Condition::Unreadable {
            found = "their revisions are up to date; this account cannot see whether their bodies were changed";
        }
    }
    let advice = "run \"outboxd migrate\" as the table's owner; this only affects producers that call the procedures";
    Ok(if problems.is_empty() { Finding::ok(CHECK, found) } else { Finding::warn(CHECK, problems.join(", "), advice) })
}

/// Creates missing procedures and replaces outdated or changed ones, as far as this account can without losing a grant.
pub(super) async fn install(
    session: &mut Session<'_>,
    table: &TableName,
    drops: Drops,
) -> Result<Procedures, StoreError> {
    let (is_mariadb, drop_revokes): (bool, bool) =
        session.row(fill!("select 0 /*M! + 1 */, @@automatic_sp_privileges = 1")).await?;
    let (mut installed, mut reasons, mut statements) = (Vec::new(), Vec::new(), String::new());
    for procedure in PROCEDURES {
        let (script, name) = (Script::new(session.sql, table, procedure), procedure.name(table));
        let before = condition(session, table, procedure).await?;
        let replacement = match before {
            Condition::Current | Condition::Unreadable => continue,
            // A starting relay repairs nothing.
            Condition::Changed if drops == Drops::Never => continue,
            _ if is_mariadb => script.create(),
            Condition::Missing | Condition::Hidden => script.create(),
            Condition::Outdated | Condition::Changed | Condition::Unrecorded if !drop_revokes => script.replace(),
            Condition::Outdated | Condition::Changed | Condition::Unrecorded | Condition::Interrupted => {
                script.replace_keeping_grants()
            }
        };
        let refusal = match before {
            Condition::Outdated | Condition::Interrupted if !is_mariadb && drops == Drops::Never => continue,
            Condition::Outdated | Condition::Changed | Condition::Interrupted => {
                attempt(session, replacement.clone()).await?
            }
            _ => attempt(session, script.create()).await?,
        };
        if let Some(error) = &refusal
            && matches!(before, Condition::Outdated | Condition::Changed)
            && !is_mariadb
        {
            // While the old procedure exists, so do its grants.
            if visible_condition(session, table, procedure).await? != Some(before) {
                let advice = "producers cannot call it until an administrator runs \"outboxd migrate\"";
                return Err(StoreError::Broken(format!(
                    "replacing procedure {name} stopped halfway: {error}; {advice}"
                )));
            }
            attempt(session, script.drop_backup()).await?;
        }
        let after = condition(session, table, procedure).await?;
        if let Some(problem) = after.problem() {
            let refusal = refusal.map(|error| format!(": {error}")).unwrap_or_default();
            reasons.push(format!("procedure {name} {problem}, and this account cannot install it{refusal}"));
            statements += &format!("{replacement};\n{};\n\n", record_revision(session.sql, table, procedure));
        } else if after != Condition::Hidden {
            installed.push(name);
        }
    }
    for procedure in PROCEDURES {
        if !is_recorded(session, procedure).await? {
            attempt(session, record_revision(session.sql, table, procedure)).await?;
        }
    }
    let statements = in_own_mode(session.sql, table, &statements);
    let pending = PendingProcedures { reason: reasons.join("; "), statements: for_command_line(&statements) };
    Ok(Procedures { installed, pending: (!reasons.is_empty()).then_some(pending) })
}

/// Runs statements on a writable server, and returns the server's error if it rejects one.
pub(super) async fn attempt(session: &mut Session<'_>, statements: Sql) -> Result<Option<StoreError>, StoreError> {
    session.require_writable();
    match session.change(statements).await {
        Err(error) if answer(&error).is_none() => Err(error.into()),
        done => Ok(done.err().map(StoreError::from)),
    }
}

async fn condition(session: &mut Session<'_>, table: &TableName, procedure: &Procedure) -> sqlx::Result<Condition> {
    if revision(session, table, &procedure.backup(table)).await?.is_some() {
        return Ok(Condition::Interrupted);
    }
    if let Some(condition) = visible_condition(session, table, procedure).await? {
        return Ok(condition);
    }
    let name = procedure.name(table);
    // The call lacks its arguments, so it always fails. Only an account that may run the procedure is told that it is missing.
    let called = session.change(fill!(format!("call {}()", table.in_mysql(&name)))).await;
    if called.is_err_and(|error| answer(&error).is_some_and(|error| error.number() == PROCEDURE_MISSING)) {
        return Ok(Condition::Missing);
    }
    Ok(if is_recorded(session, procedure).await? { Condition::Hidden } else { Condition::Unrecorded })
}

/// Returns `None` if the procedure is missing or hidden from this account.
async fn visible_condition(
    session: &mut Session<'_>,
    table: &TableName,
    procedure: &Procedure,
) -> sqlx::Result<Option<Condition>> {
    let name = procedure.name(table);
    match revision(session, table, &name).await? {
        None => return Ok(None),
        Some(revision) if revision < procedure.revision => return Ok(Some(Condition::Outdated)),
        Some(revision) if revision > procedure.revision => return Ok(Some(Condition::Current)),
        Some(_) => {}
    }
    // The catalog's copy of the body has rewritten literals.
    let show = fill!(format!("show create procedure {}", table.in_mysql(&name)));
    let stored = match session.row::<(Text, Text, Option<Text>)>(show).await {
        Ok((_, _, Some(stored))) => stored.0,
        Err(error) if answer(&error).is_none() => return Err(error),
        _ => return Ok(Some(Condition::Unreadable)),
    };
    let mut expected = procedure.definition(table).to_string();
    // A server stores an executable comment that applies to it as plain code.
    if session.row::<(bool,)>(fill!("select 0 /*M!110602 + 1 */")).await?.0 {
        expected = expected.replace("/*M!110602", "").replace(" for */", " for");
    }
    let is_same = body(&stored) == body(expected.trim_end_matches([';', '\n']));
    Ok(Some(if is_same { Condition::Current } else { Condition::Changed }))
}

/// Servers rewrite what precedes a procedure's body.
fn body(definition: &str) -> Option<String> {
    Some(essence(definition.split_once("'outboxd revision ")?.1.split_once("begin")?.1))
}

/// The revision of a procedure that this account can see. The first revision had no comment.
async fn revision(session: &mut Session<'_>, table: &TableName, name: &str) -> sqlx::Result<Option<u32>> {
    let comment = session.column::<Text>(comment_of(session.sql, table, name)).await?.pop();
    Ok(comment.map(|comment| comment.0.strip_prefix("outboxd revision ").and_then(|n| n.parse().ok()).unwrap_or(1)))
}

async fn is_recorded(session: &mut Session<'_>, procedure: &Procedure) -> sqlx::Result<bool> {
    Ok(!session.rows::<()>(fill!(session.sql.has_revision, procedure.revision)).await?.is_empty())
}
