//! The database checks of `outboxd doctor`. Each finding says what was found and what to do about
//! it.
//!
//! This file has the checks that all databases share. Each database's `doctor` module has the
//! others.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use outboxd_core::DatabaseKind;
use serde::Serialize;

use crate::connect::kind;
use crate::database::Database;
use crate::error::{GRANTS, UPGRADE};
use crate::objects::Comparison;
use crate::{
    ErrorCause, Feature, Notify, OutboxError, Privileges, StoreOptions, mysql, postgres, sqlite,
};

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// What was checked, in a word or two. It is stable, so programs can match on it.
    pub check: &'static str,
    pub verdict: Verdict,
    /// What the check found.
    pub found: String,
    /// What the operator should do, or `None` if nothing is wrong.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Ok,
    /// The relay works, but something weakens it or will break it.
    Warn,
    /// A guarantee is broken, or the relay does not work.
    Fail,
}

impl Finding {
    /// Joins the finding and its advice into one sentence.
    pub(crate) fn describe(&self) -> String {
        match &self.advice {
            Some(advice) => format!("{}; {advice}", self.found),
            None => self.found.clone(),
        }
    }

    pub fn ok(check: &'static str, found: impl Into<String>) -> Self {
        Finding { check, verdict: Verdict::Ok, found: found.into(), advice: None }
    }

    pub fn warn(check: &'static str, found: impl Into<String>, advice: impl Into<String>) -> Self {
        Finding { check, verdict: Verdict::Warn, found: found.into(), advice: Some(advice.into()) }
    }

    /// The warning for a check that could not be made.
    pub fn unknown(check: &'static str, error: &dyn std::fmt::Display) -> Self {
        Finding::warn(
            check,
            format!("could not be checked: {error}"),
            "fix that, and run doctor again",
        )
    }

    pub fn fail(check: &'static str, found: impl Into<String>, advice: impl Into<String>) -> Self {
        Finding { check, verdict: Verdict::Fail, found: found.into(), advice: Some(advice.into()) }
    }
}

/// Checks the database and its outbox, without changing anything. A database that is down is
/// reported as a finding, and only an invalid URL is an error. A session that holds a snapshot for
/// longer than `snapshot_max` causes a warning.
pub async fn examine(
    options: &StoreOptions,
    snapshot_max: Duration,
) -> Result<Vec<Finding>, OutboxError> {
    examine_for(options, snapshot_max, &[]).await
}

/// Like [`examine`], but also checks the privileges for what the plugins use, such as schedules. A
/// [`Feature`] is anything that needs privileges of its own.
pub async fn examine_for(
    options: &StoreOptions,
    snapshot_max: Duration,
    used: &[Feature],
) -> Result<Vec<Finding>, OutboxError> {
    let kind = kind(&options.url)?;
    let mut findings = match kind {
        DatabaseKind::Postgres => postgres::examine(options, snapshot_max).await,
        DatabaseKind::MySql => mysql::examine(options, snapshot_max).await,
        DatabaseKind::Sqlite => sqlite::examine(options).await,
    };
    // Without a finding about the schema, the database could not be examined that far.
    let Some(schema_index) = findings.iter().position(|finding| finding.check == "schema") else {
        return Ok(findings);
    };
    let is_citus_shard = options.shard.is_some();
    let mut shared_findings = Vec::new();
    // A relay can deliver without the privileges for the audit log and the charts (`Records`), and
    // for purging replace keys.
    let optional = &[Feature::Records, Feature::ReplaceKeys];
    // On Citus, connect as if the outbox weren't a shard. Otherwise the statements would lock the
    // shard, which needs one of the privileges that are being checked.
    let unsharded = StoreOptions { notify: Notify::PollOnly, shard: None, ..options.clone() };
    match kind {
        DatabaseKind::Postgres => {
            let mut database = postgres::Postgres::connect(&unsharded)?;
            database.privileges = Privileges::postgres(options, is_citus_shard);
            shared_findings.push(check_privileges(&database, used, optional).await);
        }
        DatabaseKind::MySql => {
            let database = mysql::MySql::connect(&unsharded)?;
            shared_findings.push(check_privileges(&database, used, optional).await);
        }
        // SQLite has no roles.
        DatabaseKind::Sqlite => {}
    }

    let after_schema = schema_index + 1;
    findings.splice(after_schema..after_schema, shared_findings);
    Ok(findings)
}

/// Checks the role's privileges. It needs those for delivery and for the `used` features. If it
/// lacks only those for `optional` features, that is a warning, because a relay can still deliver.
async fn check_privileges(
    database: &impl Database,
    used: &[Feature],
    optional: &[Feature],
) -> Finding {
    const CHECK: &str = "privileges";
    let mut lacking = Vec::new();
    let mut grants = Vec::new();
    for feature in [&[Feature::Delivery], used, optional].concat() {
        match crate::privileges::missing(database, feature).await {
            Ok(None) => {}
            Ok(Some(missing)) => {
                lacking.push(feature);
                grants.push(missing);
            }
            // The check itself was denied, so the role may not even use the table's schema.
            Err(error) if error.is_missing_privilege() => {
                return Finding::fail(CHECK, error.reason(), GRANTS);
            }
            Err(error) => return Finding::unknown(CHECK, &error),
        }
    }
    if lacking.is_empty() {
        return Finding::ok(CHECK, "this role has all the privileges that a relay needs");
    }
    let purposes = Vec::from_iter(lacking.iter().map(|feature| feature.purpose()));
    let found = format!("this role lacks privileges for {}", purposes.join("; "));
    let advice = format!("run: {}", grants.join("; "));
    if lacking.iter().all(|feature| optional.contains(feature)) {
        Finding::warn(CHECK, found, advice)
    } else {
        Finding::fail(CHECK, found, advice)
    }
}

/// The finding for a failure to connect. `otherwise` is the advice unless a limit was reached.
pub(crate) fn cannot_connect(error: &OutboxError, otherwise: &str) -> Finding {
    const CHECK: &str = "database";
    match error.cause() {
        ErrorCause::Shortage(shortage) => Finding::fail(CHECK, error.message(), shortage.advice()),
        ErrorCause::TooManyConnections => Finding::fail(
            CHECK,
            error.to_string(),
            "close idle connections, shrink your pools, or raise the server's or the user's limit",
        ),
        _ => Finding::fail(CHECK, error.to_string(), otherwise),
    }
}

pub(crate) fn full_disk() -> Finding {
    Finding::fail(
        "disk",
        "the database's disk is full, so publishing and delivery fail",
        "free some space, or enlarge the disk",
    )
}

/// Returns the finding about the schema, followed by the finding about its indexes if they could be
/// checked.
pub(crate) fn comparison_findings(comparison: Result<Comparison, OutboxError>) -> Vec<Finding> {
    comparison.map_or_else(|error| vec![schema(Err(error))], |comparison| comparison.findings())
}

/// Checks the schema's version. Nothing has been migrated here: `from` is the database's version,
/// and `to` is this binary's.
pub(crate) fn schema(version: Result<crate::Migrated, OutboxError>) -> Finding {
    const CHECK: &str = "schema";
    match version {
        Ok(migrated) if migrated.from == migrated.to => {
            Finding::ok(CHECK, format!("version {}", migrated.to))
        }
        Ok(migrated) if migrated.is_upgrade() => Finding::fail(
            CHECK,
            format!("version {}, this binary needs {}", migrated.from, migrated.to),
            UPGRADE,
        ),
        Ok(migrated) => Finding::fail(
            CHECK,
            format!("version {}, this binary needs {}", migrated.from, migrated.to),
            "run \"outboxd migrate\" as a role that may create and alter its tables",
        ),
        Err(error) if error.is_temporary() => Finding::fail(CHECK, error.to_string(), "try again"),
        Err(error) => {
            let advice = error
                .advice()
                .unwrap_or("run the outboxd that created this schema, or a newer one");
            Finding::fail(CHECK, error.message(), advice)
        }
    }
}

/// Reports the missing indexes of a Citus shard. It is a failure only if the index that claims use
/// is missing.
pub(crate) fn shard_indexes(missing: &[String]) -> Finding {
    const CHECK: &str = "indexes";
    if missing.is_empty() {
        return Finding::ok(CHECK, "all expected indexes exist");
    }
    let found = format!("missing or invalid: {}", missing.join(", "));
    let advice = "create them as \"outboxd migrate --print\" shows, with \"create index concurrently\" on a busy table";
    let lacks_claim_index = missing.iter().any(|name| name.contains("_due_"));
    if lacks_claim_index {
        Finding::fail(CHECK, found, advice)
    } else {
        Finding::warn(CHECK, found, advice)
    }
}

/// Compares this host's clock with the database's. Relays use only the database's clock, so a
/// difference affects only the times that operators see.
pub(crate) fn clock(database_ms: i64, sent_at: SystemTime, received_at: SystemTime) -> Finding {
    const CHECK: &str = "clock";
    const SKEW_MS_MAX: i64 = 2000;
    let ms = |time: SystemTime| {
        time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
    };
    let sent_at = ms(sent_at);
    let received_at = ms(received_at);
    // The database read its clock at some moment between the request and the response, so only a
    // difference beyond that interval counts.
    let ahead_ms = database_ms - received_at;
    let behind_ms = sent_at - database_ms;
    let skew_ms = ahead_ms.max(behind_ms).max(0);
    if skew_ms <= SKEW_MS_MAX {
        return Finding::ok(CHECK, "this host's and the database's agree");
    }
    let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
    Finding::warn(
        CHECK,
        format!("the database's is {:.1} s {direction} this host's", skew_ms as f64 / 1000.0),
        "synchronize both with NTP; deliveries use the database's clock, but displayed ages and log times are off",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_skew_counts_only_beyond_the_round_trip() {
        let now = SystemTime::now();
        let now_ms = now.duration_since(UNIX_EPOCH).unwrap().as_millis() as i64;
        let later = now + Duration::from_secs(5);

        assert_eq!(clock(now_ms + 4000, now, later).verdict, Verdict::Ok);
        let ahead = clock(now_ms + 10_000, now, later);
        assert_eq!(
            (ahead.verdict, ahead.found.as_str()),
            (Verdict::Warn, "the database's is 5.0 s ahead of this host's")
        );
        let behind = clock(now_ms - 7_200_000, now, later);
        assert!(behind.found.contains("7200.0 s behind"), "{behind:?}");
    }

    #[test]
    fn the_advice_for_an_unreadable_schema_depends_on_the_error() {
        let advice = |error| schema(Err(error)).advice.unwrap_or_default();

        assert_eq!(advice(OutboxError::timed_out(Duration::from_secs(5))), "try again");
        let denied = "permission denied for table outbox_versions (42501)";
        assert_eq!(advice(OutboxError::new(ErrorCause::MissingPrivilege, denied)), GRANTS);
        assert!(advice(OutboxError::broken("version 7; use a newer outboxd")).contains("newer"));
        let missing = OutboxError::new(ErrorCause::MissingObject, "no such column: works_with");
        assert_eq!(advice(missing), "run \"outboxd migrate\"");
        let behind = schema(Ok(crate::Migrated { from: 0, to: 1 }));
        assert!(behind.advice.unwrap().starts_with("run \"outboxd migrate\""));
    }

    #[test]
    fn a_limit_replaces_the_usual_advice_for_a_failure_to_connect() {
        let open_files = ErrorCause::Shortage(outboxd_core::machine::Shortage::OpenFiles);
        for (cause, expected) in [
            (ErrorCause::Unavailable, "start it"),
            (ErrorCause::TooManyConnections, "close idle connections"),
            (open_files, "LimitNOFILE"),
        ] {
            let finding = cannot_connect(&OutboxError::new(cause, "no"), "start it");

            assert!(finding.advice.unwrap().contains(expected), "{cause:?}");
        }
    }

    #[test]
    fn only_the_claims_index_is_a_failure_when_it_is_missing() {
        assert_eq!(shard_indexes(&[]).verdict, Verdict::Ok);
        assert_eq!(shard_indexes(&["outbox_dead_7".into()]).verdict, Verdict::Warn);
        assert_eq!(shard_indexes(&["outbox_due_7".into()]).verdict, Verdict::Fail);
    }
}
