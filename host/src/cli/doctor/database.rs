//! Checks one outbox: its database, the role's privileges, and its messages.

use std::time::Duration;

use outboxd_admin::operations::{environment, sealing};
use outboxd_admin::problems::{self, TopicFacts};
use outboxd_core::DatabaseKind;
use outboxd_relay::metrics::TopicProgress;
use outboxd_store::{
    Feature, Finding, Notify, OutboxAdmin, OutboxError, Store, StoreOptions, Verdict,
};

use super::manifests::PluginFolder;
use super::{filters, retention, schedules};
use outboxd_config::Config;

/// Runs the store's own checks of the database and its schema, and then checks the outbox's
/// content. `features` are those that the role needs privileges for. A session that holds a
/// snapshot for longer than `snapshot_max` causes a warning.
pub async fn examine(
    options: StoreOptions,
    config: &Config,
    folder: &PluginFolder,
    features: &[Feature],
    snapshot_max: Duration,
) -> Result<Vec<Finding>, OutboxError> {
    let mut findings = outboxd_store::examine_for(&options, snapshot_max, features).await?;
    let has_failed_check = |check: &str| {
        findings.iter().any(|finding| finding.check == check && finding.verdict == Verdict::Fail)
    };
    // Opening an SQLite file as an outbox changes its journal mode, so that is done only if no
    // check has failed.
    let is_sqlite = DatabaseKind::of(&options.url) == Ok(DatabaseKind::Sqlite);
    let has_any_failure = findings.iter().any(|finding| finding.verdict == Verdict::Fail);
    let can_open = if is_sqlite { !has_any_failure } else { !has_failed_check("database") };
    if !can_open {
        findings.push(Finding::warn(
            "messages",
            "the outbox's content was not checked",
            "fix the failure above first",
        ));
        return Ok(findings);
    }
    let lacks_tables = has_failed_check("schema");
    // Without the full schema and all manifests, a passed check of privileges proves nothing, so
    // it is reported as unknown.
    let why_unknown = if lacks_tables {
        Some("the schema is incomplete".into())
    } else {
        folder.why_incomplete(config)
    };
    if let Some(why) = why_unknown
        && let Some(passed) = findings
            .iter_mut()
            .find(|finding| finding.check == "privileges" && finding.verdict == Verdict::Ok)
    {
        *passed = Finding::unknown("privileges", &why);
    }
    let store =
        Store::connect(&StoreOptions { notify: Notify::PollOnly, ..options.clone() }).await?;
    let admin = &*store.admin;
    // The check of the schema also fails if the role may not read it. Nothing is missing then.
    let is_incomplete = lacks_tables
        && admin.schema_error().await.err().is_none_or(|error| error.is_missing_object());
    // A check that can't run is reported as unknown, unless that only repeats the failed check of
    // the schema.
    let mut add = |check, found: Result<Vec<Finding>, OutboxError>| match found {
        Ok(found) => findings.extend(found),
        Err(error) if error.is_broken() && is_incomplete => {}
        Err(error) => findings.push(Finding::unknown(check, &error)),
    };
    add(
        "follow-ups",
        check_insert_privilege(&store, folder.inserting_key).await.map(Vec::from_iter),
    );
    // Schedules are not supported on Citus, which `outboxes.rs` reports.
    if options.shard.is_none() {
        add(
            "schedules",
            schedules::examine(admin, &options.table, folder).await.map(Vec::from_iter),
        );
    }
    if options.shard.is_none() && features.contains(&Feature::Endpoints) {
        add("endpoint keys", sealing::examine(admin).await.map(Vec::from_iter));
        add("filters", filters::examine(admin, folder).await);
    }
    add("messages", check_messages(admin, folder).await);
    add("environment", check_stamp(admin, config.environment.as_deref()).await.map(Vec::from_iter));
    add(
        "retention",
        retention::examine(admin, config.retention.delivered).await.map(|finding| vec![finding]),
    );
    Ok(findings)
}

/// Checks that the role may insert messages. `key` is the manifest key that requires this. Without
/// one, there is nothing to check.
async fn check_insert_privilege(
    store: &Store,
    key: Option<&str>,
) -> Result<Option<Finding>, OutboxError> {
    const CHECK: &str = "follow-ups";
    let Some(key) = key else { return Ok(None) };
    Ok(Some(match store.admin.missing_privileges(Feature::FollowUps).await? {
        None => Finding::ok(CHECK, "this role may publish them"),
        Some(grant) => Finding::fail(
            CHECK,
            format!("{key} needs the privilege to insert messages"),
            format!("run: {grant}"),
        ),
    }))
}

/// Reports messages that need an operator, by the same rules as a relay.
async fn check_messages(
    store: &dyn OutboxAdmin,
    folder: &PluginFolder,
) -> Result<Vec<Finding>, OutboxError> {
    const CHECK: &str = "messages";
    let topics = store.bounded_stats().await?;
    let waits = store.waits().await?;
    let facts = |topic: &str| TopicFacts {
        plugin: folder
            .routing
            .iter()
            .find(|plugin| plugin.owns(topic))
            .map(|plugin| plugin.plugin.clone()),
        is_unrouted: !folder.handles_topic(topic),
        progress: TopicProgress {
            failing_for: waits
                .iter()
                .find(|waits| waits.topic == topic)
                .and_then(|waits| waits.failed),
            ..TopicProgress::default()
        },
        // Only a running relay knows the rest.
        ..TopicFacts::default()
    };
    let problems = Vec::from_iter(
        problems::of_topics(&topics, facts).into_iter().map(|problem| problem.message),
    );
    let finding = if problems.is_empty() {
        Finding::ok(CHECK, "none needs your attention")
    } else {
        Finding::warn(
            CHECK,
            problems.join(" "),
            "look at \"outboxd stats\" or at a relay's admin UI",
        )
    };
    let orphans = folder
        .check_orphaned_copies(store, &topics)
        .await
        .unwrap_or_else(|error| vec![Finding::unknown("copies", &error)]);
    Ok([vec![finding], orphans].concat())
}

/// Reports why a relay of `own` would refuse the outbox. Its *stamp* is the name of its
/// environment.
async fn check_stamp(
    store: &dyn OutboxAdmin,
    own: Option<&str>,
) -> Result<Option<Finding>, OutboxError> {
    let needs_stamp = own.is_some_and(|name| !environment::allows_capture(name));
    Ok(match environment::Owner::read(store, own).await? {
        environment::Owner::Other(stamp) => Some(other_environment(&stamp, own)),
        environment::Owner::Nobody if needs_stamp && environment::has_attempts(store).await? => {
            Some(Finding::fail(
                "environment",
                environment::UNSTAMPED,
                environment::UNSTAMPED_ADVICE,
            ))
        }
        _ => None,
    })
}

/// The finding for an outbox that is stamped with another environment's name.
pub fn other_environment(stamp: &str, own: Option<&str>) -> Finding {
    let advice = environment::advice(stamp, own);
    Finding::fail("environment", format!("the outbox belongs to the environment {stamp:?}"), advice)
}
