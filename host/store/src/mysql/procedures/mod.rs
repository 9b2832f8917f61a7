//! Installs and checks the stored procedures that producers call.
//!
//! Procedures can change without a new schema version. Each has a *revision* number in its comment,
//! and is replaced only if that number is older or its body was changed. An account without
//! privileges on a procedure can't see it, so revisions are also recorded in the versions table.
//!
//! MariaDB replaces a procedure in place. MySQL must drop it first, which can revoke its grants, so
//! `script.rs` copies them to a backup procedure meanwhile.

mod script;

use outboxd_core::TableName;

use self::script::{PROCEDURES, Procedure, Script, comment_of, record_revision};
pub(super) use self::script::{definitions, for_command_line, record_revisions, with_sql_mode};
use super::literal::{Sql, fill};
use super::session::{Session, server_error};
use crate::objects::normalized_body;
use crate::text::Text;
use crate::{Finding, OutboxError, PendingProcedures, Procedures};

/// The server's error for a procedure that does not exist.
const PROCEDURE_MISSING: u16 = 1305;

/// Whether a procedure may be dropped in order to replace it. MySQL has no other way, and calls
/// fail until the new one exists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Drops {
    Never,
    Allowed,
}

/// The status of a procedure, as far as this account can see it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Status {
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

impl Status {
    fn problem(self) -> Option<&'static str> {
        match self {
            Status::Current | Status::Unreadable | Status::Hidden => None,
            Status::Changed => Some("was changed"),
            Status::Outdated => Some("is outdated"),
            Status::Interrupted => Some("was not replaced completely"),
            Status::Missing => Some("is missing"),
            Status::Unrecorded => Some("may be outdated or missing"),
        }
    }
}

pub(crate) fn names(table: &TableName) -> Vec<String> {
    PROCEDURES.iter().map(|procedure| procedure.name(table)).collect()
}

/// Checks all procedures, for `doctor` and for a relay's start.
pub(super) async fn examine(
    session: &mut Session<'_>,
    table: &TableName,
) -> Result<Finding, OutboxError> {
    const CHECK: &str = "procedures";
    let mut problems = Vec::new();
    let mut summary = "up to date";
    for procedure in PROCEDURES {
        let status = read_status(session, table, procedure).await?;
        problems.extend(
            status
                .problem()
                .map(|problem| format!("procedure {} {problem}", procedure.name(table))),
        );
        if status == Status::Hidden {
            summary = "up to date at the last migration; this account cannot see whether they still exist";
        } else if status == Status::Unreadable {
            summary = "their revisions are up to date; this account cannot see whether their bodies were changed";
        }
    }
    let advice = "run \"outboxd migrate\" as the table's owner; this only affects producers that call the procedures";
    Ok(if problems.is_empty() {
        Finding::ok(CHECK, summary)
    } else {
        Finding::warn(CHECK, problems.join(", "), advice)
    })
}

/// Creates missing procedures and replaces outdated or changed ones, as far as this account can
/// without losing a grant.
pub(super) async fn install(
    session: &mut Session<'_>,
    table: &TableName,
    drops: Drops,
) -> Result<Procedures, OutboxError> {
    // Only MariaDB runs the code in a `/*M! */` comment.
    let (is_mariadb, drop_revokes_grants): (bool, bool) =
        session.row(fill!("select 0 /*M! + 1 */, @@automatic_sp_privileges = 1")).await?;
    let mut installed = Vec::new();
    // Why procedures could not be installed, and the SQL with which an administrator can do it.
    let mut reasons = Vec::new();
    let mut pending_sql = String::new();
    for procedure in PROCEDURES {
        let script = Script::new(session.sql, table, procedure);
        let name = procedure.name(table);
        let before = read_status(session, table, procedure).await?;
        let should_install = match before {
            Status::Current | Status::Unreadable => false,
            Status::Missing | Status::Hidden | Status::Unrecorded => true,
            // MariaDB replaces a procedure without dropping it.
            Status::Outdated | Status::Interrupted => is_mariadb || drops == Drops::Allowed,
            // Only `outboxd migrate` allows drops. A starting relay repairs nothing, even on
            // MariaDB.
            Status::Changed => drops == Drops::Allowed,
        };
        if !should_install {
            continue;
        }
        let replacement = if is_mariadb || matches!(before, Status::Missing | Status::Hidden) {
            script.create()
        } else if drop_revokes_grants || before == Status::Interrupted {
            script.replace_keeping_grants()
        } else {
            script.replace()
        };
        // An unrecorded procedure is hidden from this account, which therefore doesn't drop it. The
        // replacement is left to the administrator.
        let to_run =
            if before == Status::Unrecorded { script.create() } else { replacement.clone() };
        let rejection = try_execute(session, to_run).await?;
        let may_have_dropped = !is_mariadb && matches!(before, Status::Outdated | Status::Changed);
        if may_have_dropped && let Some(error) = &rejection {
            let is_old_one_intact =
                read_visible_status(session, table, procedure).await? == Some(before);
            if !is_old_one_intact {
                let advice =
                    "producers cannot call it until an administrator runs \"outboxd migrate\"";
                return Err(OutboxError::broken(format!(
                    "replacing procedure {name} stopped halfway: {error}; {advice}"
                )));
            }
            // The old procedure still has its grants, so their backup is not needed.
            try_execute(session, script.drop_backup()).await?;
        }

        let after = read_status(session, table, procedure).await?;
        if let Some(problem) = after.problem() {
            let rejection = rejection.map(|error| format!(": {error}")).unwrap_or_default();
            reasons.push(format!(
                "procedure {name} {problem}, and this account cannot install it{rejection}"
            ));
            pending_sql +=
                &format!("{replacement};\n{};\n\n", record_revision(session.sql, table, procedure));
        } else if after != Status::Hidden {
            installed.push(name);
        }
    }
    record_missing_revisions(session, table).await?;
    let pending_sql = with_sql_mode(session.sql, table, &pending_sql);
    let pending = PendingProcedures {
        reason: reasons.join("; "),
        statements: for_command_line(&pending_sql),
    };
    Ok(Procedures {
        were_replaced: !installed.is_empty(),
        installed,
        pending: (!reasons.is_empty()).then_some(pending),
    })
}

/// Records the revisions of the installed procedures, for accounts that can't see them.
async fn record_missing_revisions(
    session: &mut Session<'_>,
    table: &TableName,
) -> Result<(), OutboxError> {
    for procedure in PROCEDURES {
        if !is_recorded(session, procedure).await? {
            try_execute(session, record_revision(session.sql, table, procedure)).await?;
        }
    }
    Ok(())
}

/// Runs statements on a writable server, and returns the server's error if it rejects one.
pub(super) async fn try_execute(
    session: &mut Session<'_>,
    statements: Sql,
) -> Result<Option<OutboxError>, OutboxError> {
    session.require_writable();
    match session.execute(statements).await {
        Err(error) if server_error(&error).is_none() => Err(error.into()),
        result => Ok(result.err().map(OutboxError::from)),
    }
}

async fn read_status(
    session: &mut Session<'_>,
    table: &TableName,
    procedure: &Procedure,
) -> sqlx::Result<Status> {
    let has_backup = revision(session, table, &procedure.backup(table)).await?.is_some();
    if has_backup {
        return Ok(Status::Interrupted);
    }
    if let Some(status) = read_visible_status(session, table, procedure).await? {
        return Ok(status);
    }
    let name = procedure.name(table);
    // The call has no arguments, so it always fails. The error says that the procedure is missing
    // only if this account would be allowed to run it.
    let called = session.execute(fill!(format!("call {}()", table.in_mysql(&name)))).await;
    if called.is_err_and(|error| {
        server_error(&error).is_some_and(|error| error.number() == PROCEDURE_MISSING)
    }) {
        return Ok(Status::Missing);
    }
    Ok(if is_recorded(session, procedure).await? { Status::Hidden } else { Status::Unrecorded })
}

/// Returns `None` if the procedure is missing or hidden from this account.
async fn read_visible_status(
    session: &mut Session<'_>,
    table: &TableName,
    procedure: &Procedure,
) -> sqlx::Result<Option<Status>> {
    let name = procedure.name(table);
    match revision(session, table, &name).await? {
        None => return Ok(None),
        Some(revision) if revision < procedure.revision => return Ok(Some(Status::Outdated)),
        // A newer outboxd has installed it.
        Some(revision) if revision > procedure.revision => return Ok(Some(Status::Current)),
        Some(_) => {}
    }
    // The catalog's copy of the body has rewritten literals, so it can't be compared. `show create`
    // returns the original in its third column, which is null if the account may not read it.
    let show = fill!(format!("show create procedure {}", table.in_mysql(&name)));
    let stored = match session.row::<(Text, Text, Option<Text>)>(show).await {
        Ok((_, _, Some(stored))) => stored.0,
        Err(error) if server_error(&error).is_none() => return Err(error),
        _ => return Ok(Some(Status::Unreadable)),
    };
    let mut expected = procedure.definition(table).to_string();
    // A server stores an executable comment that applies to it as plain code.
    let (is_mariadb_11_6_2_or_later,): (bool,) =
        session.row(fill!("select 0 /*M!110602 + 1 */")).await?;
    if is_mariadb_11_6_2_or_later {
        expected = expected.replace("/*M!110602", "").replace(" for */", " for");
    }
    let is_same = body(&stored) == body(expected.trim_end_matches([';', '\n']));
    Ok(Some(if is_same { Status::Current } else { Status::Changed }))
}

/// Returns a procedure's body in a form that can be compared. The header is left out, since servers
/// rewrite it.
fn body(definition: &str) -> Option<String> {
    let (_, after_comment) = definition.split_once("'outboxd revision ")?;
    let (_, body) = after_comment.split_once("begin")?;
    Some(normalized_body(body))
}

/// Returns a procedure's revision, or `None` if this account can't see it. A procedure without
/// a revision in its comment has revision 1.
async fn revision(
    session: &mut Session<'_>,
    table: &TableName,
    name: &str,
) -> sqlx::Result<Option<u32>> {
    let comment = session.column::<Text>(comment_of(session.sql, table, name)).await?.pop();
    Ok(comment.map(|comment| {
        comment.0.strip_prefix("outboxd revision ").and_then(|n| n.parse().ok()).unwrap_or(1)
    }))
}

async fn is_recorded(session: &mut Session<'_>, procedure: &Procedure) -> sqlx::Result<bool> {
    Ok(!session.rows::<()>(fill!(session.sql.has_revision, procedure.revision)).await?.is_empty())
}
