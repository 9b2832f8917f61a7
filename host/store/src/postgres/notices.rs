//! Conditions that stop deliveries without an error, or weaken a promise. A relay reports them at its start, doctor at
//! any time.

use outboxd_core::PostgresUrl;
use sqlx::postgres::{PgConnection, PgSslMode};
use sqlx::{AssertSqlSafe, Connection as _};
use tracing::warn;

use super::objects::OBJECTS;
use super::{Statements, adopt, citus, exposure, repair, sequence};
use crate::connector::Driver;
use crate::doctor::{Finding, Verdict};
use crate::from_row::from_row;
use crate::objects::Kind;
use crate::statement::Names;
use crate::{StoreError, StoreOptions};

/// Logs these conditions, and advances a sequence that is behind. An error of the queries is not logged here: the relay's own statements report it.
pub(super) async fn tell(connection: &mut PgConnection, options: &StoreOptions) {
    sequence::advance_if_behind(connection, options).await;
    for finding in look(connection, options).await.unwrap_or_default() {
        if finding.verdict != Verdict::Ok {
            warn!("{}", finding.describe());
        }
    }
}

pub(super) async fn look(connection: &mut PgConnection, options: &StoreOptions) -> Result<Vec<Finding>, StoreError> {
    let names = Names::postgres(&options.table);
    // Behind a pooler only a transaction is served by one backend.
    let mut asked = connection.begin().await?;
    let hidden = row_security(&mut asked, &names).await?;
    let odd = adopt::examine(&mut asked, &names).await?;
    let defects = repair::schema_defects(&mut asked, &Names::postgres_schema(&options.table)).await?.into_iter();
    let defects = defects.map(|defect| defect.found).reduce(|all, one| format!("{all}; {one}"));
    let defects = defects.map(|found| Finding::warn("schema details", found, "run \"outboxd migrate\""));
    let schema: Option<String> =
        sqlx::query_scalar("select current_schema()::text").persistent(false).fetch_one(&mut *asked).await?;
    let citus = citus::doctor::examine(&mut asked, options).await?;
    let exposed = exposure::examine(&mut asked, &options.table).await?;
    let unpublished = unpublished_columns(&mut asked, &names).await?;
    asked.rollback().await?;
    let url = PostgresUrl::parse(&options.url).map_err(StoreError::invalid_url)?;
    let server = PgConnection::servers(&options.url)?.swap_remove(0);
    let always = [
        hidden.unwrap_or_else(|| Finding::ok(ROW_SECURITY, "hides nothing from this role")),
        columns(&odd, &names),
        search_path(options, url.schema.as_deref().or(schema.as_deref())),
        encryption(&server.url, &server.options.get_ssl_mode()),
    ];
    Ok(always
        .into_iter()
        .chain(defects)
        .chain(citus)
        .chain(exposed)
        .chain(unpublished)
        .chain(parameters(&url))
        .collect())
}

async fn unpublished_columns(connection: &mut PgConnection, names: &Names) -> Result<Option<Finding>, StoreError> {
    let sql = AssertSqlSafe(Statements::new(names).unpublished_columns.clone());
    let tables: Vec<String> =
        sqlx::query_scalar(sql).bind(tables(names)).persistent(false).fetch_all(connection).await?;
    let found = format!(
        "updates of {} fail, because \"replica identity full\" includes a generated column that a publication leaves out",
        tables.join(", ")
    );
    let fixes = Vec::from_iter(tables.iter().map(|table| format!("alter table {table} replica identity default")));
    Ok((!tables.is_empty()).then(|| Finding::fail("publication", found, format!("run: {}", fixes.join("; ")))))
}

fn tables(names: &Names) -> Vec<String> {
    let tables = OBJECTS.iter().filter(|object| object.kind == Kind::Table);
    tables.map(|table| names.write_into(&table.name).to_string()).collect()
}

fn parameters(url: &PostgresUrl) -> Option<Finding> {
    let found = format!("outboxd ignores these parameters of the database URL: {}", url.unsupported.join(", "));
    (!url.unsupported.is_empty()).then(|| Finding::warn("url", found, "check their spelling, or remove them"))
}

const ROW_SECURITY: &str = "row security";

from_row! {
    struct Guarded {
        name: String,
        /// A policy shows this role some rows, maybe all.
        is_shown: bool,
        role: String,
    }
}

/// Answers nothing if this role sees all rows of our tables.
pub(super) async fn row_security(connection: &mut PgConnection, names: &Names) -> Result<Option<Finding>, StoreError> {
    let sql = AssertSqlSafe(Statements::new(names).row_security.clone());
    let guarded: Vec<Guarded> = sqlx::query_as(sql).bind(tables(names)).persistent(false).fetch_all(connection).await?;
    Ok(hidden(&guarded))
}

fn hidden(guarded: &[Guarded]) -> Option<Finding> {
    let role = &guarded.first()?.role;
    let names = |is_shown: bool| {
        let names = guarded.iter().filter(|table| table.is_shown == is_shown).map(|table| table.name.as_str());
        names.collect::<Vec<_>>()
    };
    let policies = |tables: &[&str]| {
        let each = tables.iter().map(|table| format!("create policy outboxd on {table} to {role} using (true)"));
        format!("let it see all rows: {}; or \"alter role {role} bypassrls\"", each.collect::<Vec<_>>().join("; "))
    };
    let (all, some) = (names(false), names(true));
    Some(match all.is_empty() {
        false => Finding::fail(
            ROW_SECURITY,
            format!(
                "row level security hides all rows of {} from role {role}, so messages are not delivered",
                all.join(", ")
            ),
            policies(&all),
        ),
        true => Finding::warn(
            ROW_SECURITY,
            format!(
                "policies choose which rows of {} role {role} sees; a message or an endpoint that it does not see is skipped",
                some.join(", ")
            ),
            "make sure that a policy shows it all rows, with \"using (true)\"",
        ),
    })
}

/// Reports odd columns of a table that was adopted before its columns were checked.
fn columns(odd: &[adopt::Odd], names: &Names) -> Finding {
    const CHECK: &str = "columns";
    if odd.is_empty() {
        return Finding::ok(CHECK, "as they are meant");
    }
    let found: Vec<&str> = odd.iter().map(|odd| odd.found.as_str()).collect();
    let fixes: Vec<String> = odd.iter().map(|odd| names.write_into(&odd.fix).to_string()).collect();
    Finding::warn(CHECK, found.join("; "), format!("run: {}", fixes.join("; ")))
}

/// Reports a search path that misleads people: a table without a schema is looked for in `public`, whatever the path
/// says.
fn search_path(options: &StoreOptions, first: Option<&str>) -> Finding {
    const CHECK: &str = "search path";
    match first {
        Some(first) if options.table.schema().is_none() && first != options.table.schema_or_default() => Finding::warn(
            CHECK,
            format!(
                "it begins with {first:?} and does not count: the outbox is {}.{}",
                options.table.schema_or_default(),
                options.table
            ),
            format!("write table = \"{first}.{}\" if it should be there", options.table),
        ),
        _ => Finding::ok(CHECK, "the outbox is where it leads"),
    }
}

fn encryption(url: &str, mode: &PgSslMode) -> Finding {
    const CHECK: &str = "encryption";
    let names_authority = ["sslrootcert=", "ssl-root-cert=", "ssl-ca="].iter().any(|parameter| url.contains(parameter));
    match mode {
        PgSslMode::Require | PgSslMode::Prefer | PgSslMode::Allow if names_authority => Finding::warn(
            CHECK,
            "the URL names a root certificate, but its sslmode does not have the server's certificate verified",
            "write sslmode=verify-full",
        ),
        _ => Finding::ok(CHECK, "as the URL asks for it"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn guarded(name: &str, is_shown: bool) -> Guarded {
        Guarded { name: name.into(), is_shown, role: "relay".into() }
    }

    #[test]
    fn a_table_without_a_policy_for_the_role_is_a_failure_and_one_with_a_warning() {
        assert_eq!(hidden(&[]), None);
        assert_eq!(hidden(&[guarded("outbox", true)]).map(|finding| finding.verdict), Some(Verdict::Warn));
        let both = hidden(&[guarded("outbox", false), guarded("outbox_keys", true)]).unwrap();
        assert_eq!(both.verdict, Verdict::Fail);
        let advice = both.advice.unwrap();
        assert!(advice.contains("create policy outboxd on outbox to relay using (true)"), "{advice}");
    }

    #[test]
    fn a_root_certificate_that_nobody_looks_at_is_warned_of() {
        let verdict = |mode| encryption("postgres://db/shop?sslrootcert=/etc/ca.pem", &mode).verdict;

        assert_eq!(verdict(PgSslMode::Require), Verdict::Warn);
        assert_eq!(verdict(PgSslMode::VerifyFull), Verdict::Ok);
        assert_eq!(encryption("postgres://db/shop", &PgSslMode::Require).verdict, Verdict::Ok);
    }
}
