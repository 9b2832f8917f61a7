//! Checks for conditions that stop deliveries without causing an error, or that weaken a guarantee,
//! such as row level security that hides messages. A relay logs them when it starts, and `doctor`
//! reports them at any time.

use outboxd_core::PostgresUrl;
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection as _};
use tracing::warn;

use super::objects::OBJECTS;
use super::{Statements, adopt, citus, exposure, repair, sequence};
use crate::doctor::{Finding, Verdict};
use crate::from_row::from_row;
use crate::objects::Kind;
use crate::statement::Names;
use crate::{OutboxError, StoreOptions};

/// Advances the `seq` sequence if it is behind, and logs a warning for each failed check. If the
/// checks' queries fail, nothing is logged, since the relay's own statements report the error.
/// Fails only if visitors can do anything to the outbox.
pub(super) async fn run_and_log(
    connection: &mut PgConnection,
    options: &StoreOptions,
) -> Result<(), OutboxError> {
    sequence::advance_if_behind(connection, options).await;
    for finding in run(connection, options).await.unwrap_or_default() {
        match finding.verdict {
            Verdict::Ok => {}
            Verdict::Fail if finding.check == exposure::CHECK => {
                return Err(OutboxError::broken(finding.describe()));
            }
            _ => warn!("{}", finding.describe()),
        }
    }
    Ok(())
}

/// Runs all checks, and returns their findings.
pub(super) async fn run(
    connection: &mut PgConnection,
    options: &StoreOptions,
) -> Result<Vec<Finding>, OutboxError> {
    let names = Names::postgres(&options.table);
    // Behind a pooler, only a transaction stays on one server connection.
    let mut transaction = connection.begin().await?;
    let hidden_rows = row_security(&mut transaction, &names).await?;
    let column_problems = adopt::column_problems(&mut transaction, &names).await?;
    // These are lost grants, keys and defaults, and disabled triggers.
    let defects =
        repair::schema_defects(&mut transaction, &Names::postgres_schema(&options.table)).await?;
    let current_schema: Option<String> = sqlx::query_scalar("select current_schema()::text")
        .persistent(false)
        .fetch_one(&mut *transaction)
        .await?;
    // The database may have Citus although the outbox isn't configured for it.
    let citus_finding = citus::doctor::examine(&mut transaction, options).await?;
    // On Supabase, the roles that serve browsers get access to every new table by default.
    let exposure_finding = exposure::examine(&mut transaction, &options.table).await?;
    let unpublished = unpublished_columns(&mut transaction, &names).await?;
    transaction.rollback().await?;
    let url = PostgresUrl::parse(&options.url).map_err(OutboxError::invalid_url)?;
    let first_schema = url.schema.as_deref().or(current_schema.as_deref());
    let mut findings = vec![
        hidden_rows.unwrap_or_else(|| Finding::ok(ROW_SECURITY, "hides nothing from this role")),
        columns(&column_problems, &names),
        search_path(options, first_schema),
    ];
    // The remaining checks may have nothing to report.
    if !defects.is_empty() {
        let found: Vec<String> = defects.into_iter().map(|defect| defect.found).collect();
        findings.push(Finding::warn("schema details", found.join("; "), "run \"outboxd migrate\""));
    }
    findings.extend(citus_finding);
    findings.extend(exposure_finding);
    findings.extend(unpublished);
    Ok(findings)
}

/// Reports tables whose updates fail because of how they are published for logical replication.
async fn unpublished_columns(
    connection: &mut PgConnection,
    names: &Names,
) -> Result<Option<Finding>, OutboxError> {
    let sql = AssertSqlSafe(Statements::new(names).unpublished_columns.clone());
    let tables: Vec<String> = sqlx::query_scalar(sql)
        .bind(table_names(names))
        .persistent(false)
        .fetch_all(connection)
        .await?;
    let found = format!(
        "updates of {} fail, because \"replica identity full\" includes a generated column that a publication leaves out",
        tables.join(", ")
    );
    let fixes = Vec::from_iter(
        tables.iter().map(|table| format!("alter table {table} replica identity default")),
    );
    Ok((!tables.is_empty())
        .then(|| Finding::fail("publication", found, format!("run: {}", fixes.join("; ")))))
}

fn table_names(names: &Names) -> Vec<String> {
    let tables = OBJECTS.iter().filter(|object| object.kind == Kind::Table);
    tables.map(|table| names.render(&table.name).to_string()).collect()
}

const ROW_SECURITY: &str = "row security";

from_row! {
    /// A table in which row level security applies to this role.
    struct SecuredTable {
        name: String,
        /// Whether a policy lets this role see some or all of the rows.
        is_shown: bool,
        role: String,
    }
}

/// Checks whether row level security applies to the outbox's tables. Returns `None` if it doesn't.
pub(super) async fn row_security(
    connection: &mut PgConnection,
    names: &Names,
) -> Result<Option<Finding>, OutboxError> {
    let sql = AssertSqlSafe(Statements::new(names).row_security.clone());
    let secured: Vec<SecuredTable> = sqlx::query_as(sql)
        .bind(table_names(names))
        .persistent(false)
        .fetch_all(connection)
        .await?;
    Ok(row_security_finding(&secured))
}

/// Fails if a table has no policy for this role, and otherwise warns that a policy may hide rows.
fn row_security_finding(secured: &[SecuredTable]) -> Option<Finding> {
    let role = &secured.first()?.role;
    let fully_hidden: Vec<&str> =
        secured.iter().filter(|table| !table.is_shown).map(|table| &*table.name).collect();
    if fully_hidden.is_empty() {
        let filtered: Vec<&str> = secured.iter().map(|table| &*table.name).collect();
        return Some(Finding::warn(
            ROW_SECURITY,
            format!(
                "policies choose which rows of {} role {role} sees; a message or an endpoint that it does not see is skipped",
                filtered.join(", ")
            ),
            "make sure that a policy shows it all rows, with \"using (true)\"",
        ));
    }
    let policies: Vec<String> = fully_hidden
        .iter()
        .map(|table| format!("create policy outboxd on {table} to {role} using (true)"))
        .collect();
    Some(Finding::fail(
        ROW_SECURITY,
        format!(
            "row level security hides all rows of {} from role {role}, so messages are not delivered",
            fully_hidden.join(", ")
        ),
        format!("let it see all rows: {}; or \"alter role {role} bypassrls\"", policies.join("; ")),
    ))
}

/// Reports columns whose type or default is not what the statements expect. An application's own
/// table may have some, if outboxd took it over as the outbox before this check existed.
fn columns(column_problems: &[adopt::ColumnProblem], names: &Names) -> Finding {
    const CHECK: &str = "columns";
    if column_problems.is_empty() {
        return Finding::ok(CHECK, "their types and defaults are as expected");
    }
    let found: Vec<&str> = column_problems.iter().map(|problem| problem.found.as_str()).collect();
    let fixes: Vec<String> =
        column_problems.iter().map(|problem| names.render(&problem.fix).to_string()).collect();
    Finding::warn(CHECK, found.join("; "), format!("run: {}", fixes.join("; ")))
}

/// Warns if the search path may mislead an operator. If the configured table name has no schema,
/// outboxd uses `public`, even if the path begins with another schema.
fn search_path(options: &StoreOptions, first_schema: Option<&str>) -> Finding {
    const CHECK: &str = "search path";
    match first_schema {
        Some(first_schema)
            if options.table.schema().is_none()
                && first_schema != options.table.schema_or_default() =>
        {
            Finding::warn(
                CHECK,
                format!(
                    "the search path begins with {first_schema:?}, but outboxd ignores it: the outbox is {}.{}",
                    options.table.schema_or_default(),
                    options.table
                ),
                format!(
                    "write table = \"{first_schema}.{}\" if the outbox should be in that schema",
                    options.table
                ),
            )
        }
        _ => Finding::ok(CHECK, "no conflict with the outbox's schema"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(name: &str, is_shown: bool) -> SecuredTable {
        SecuredTable { name: name.into(), is_shown, role: "relay".into() }
    }

    #[test]
    fn row_security_fails_without_a_policy_for_the_role_and_warns_with_one() {
        assert_eq!(row_security_finding(&[]), None);
        assert_eq!(
            row_security_finding(&[table("outbox", true)]).map(|finding| finding.verdict),
            Some(Verdict::Warn)
        );
        let both =
            row_security_finding(&[table("outbox", false), table("outbox_keys", true)]).unwrap();
        assert_eq!(both.verdict, Verdict::Fail);
        let advice = both.advice.unwrap();
        assert!(
            advice.contains("create policy outboxd on outbox to relay using (true)"),
            "{advice}"
        );
    }
}
