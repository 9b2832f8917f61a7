//! Examines one outbox: its database, the role's privileges and its messages.

use std::time::Duration;

use outboxd_admin::operations::environment;
use outboxd_core::DatabaseKind;
use outboxd_store::{Feature, Finding, Notify, Store, StoreError, StoreOptions, TopicStats, Verdict};

use super::manifests::Folder;
use super::{retention, schedules};
use crate::config::Config;

pub async fn examine(
    options: StoreOptions,
    config: &Config,
    folder: &Folder,
    features: &[Feature],
    snapshot_max: Duration,
) -> Result<Vec<Finding>, StoreError> {
    let mut findings = outboxd_store::examine_for(&options, snapshot_max, features).await?;
    // Opening an SQLite file as an outbox changes its journal mode, so a file with a failure is not opened.
    let is_file = DatabaseKind::of(&options.url) == Ok(DatabaseKind::Sqlite);
    if !is_file || findings.iter().all(|finding| finding.verdict != Verdict::Fail) {
        findings.extend(follow_ups(options.clone(), folder.inserting_key).await);
        if options.shard.is_none() {
            findings.extend(schedules::examine(options.clone(), folder).await);
        }
        findings.extend(messages(options, folder, config).await.unwrap_or_default());
    }
    Ok(findings)
}

/// Checks the insert privilege, if the manifest key `key` requires it.
async fn follow_ups(options: StoreOptions, key: Option<&str>) -> Option<Finding> {
    const CHECK: &str = "follow-ups";
    let key = key?;
    let store = Store::connect(&StoreOptions { notify: Notify::PollOnly, ..options }).await.ok()?;
    Some(match store.outbox.missing_insert().await.ok()? {
        None => Finding::ok(CHECK, "this role may publish them"),
        Some(grant) => {
            Finding::fail(CHECK, format!("{key} needs the privilege to insert messages"), format!("run: {grant}"))
        }
    })
}

/// Reports messages that need an operator. Returns `None` if they cannot be counted.
async fn messages(options: StoreOptions, folder: &Folder, config: &Config) -> Option<Vec<Finding>> {
    let store = Store::connect(&StoreOptions { notify: Notify::PollOnly, ..options }).await.ok()?;
    let topics = store.admin.bounded_stats().await.ok()?;
    let waiting = waiting(&topics, |topic| folder.routes(topic));
    let retention = retention::examine(&*store.admin, config.retention.delivered).await;
    let foreign = environment::foreign_stamp(&*store.admin, config.environment.as_deref()).await.ok()?;
    let foreign = foreign.as_deref().map(other_environment);
    let orphans = folder.orphans(&*store.admin, &topics).await;
    Some(std::iter::once(waiting).chain(foreign).chain(orphans).chain(retention).collect())
}

pub fn other_environment(stamp: &str) -> Finding {
    let advice = format!("set environment = {stamp:?}, or if this is a copy, run \"outboxd environment adopt\"");
    Finding::fail("environment", format!("the outbox belongs to the environment {stamp:?}"), advice)
}

/// Milliseconds after which a due message counts as late. docs/deploy/alerts.yml uses the same limit.
const LATE_MS: u64 = 300_000;

fn waiting(topics: &[TopicStats], is_served: impl Fn(&str) -> bool) -> Finding {
    const CHECK: &str = "messages";
    let count = |is: &dyn Fn(&TopicStats) -> bool| topics.iter().filter(|topic| is(topic)).count() as u64;
    let waits = [
        ("dead letters", topics.iter().map(TopicStats::dead_letters).sum()),
        ("blocked keys", topics.iter().map(|topic| topic.blocked_keys).sum()),
        ("late topics", count(&|topic| !topic.paused && topic.oldest_due_ms.is_some_and(|ms| ms > LATE_MS))),
        ("paused topics", count(&|topic| topic.paused)),
        ("topics without a plugin here", count(&|topic| topic.live() > 0 && !is_served(&topic.topic))),
    ];
    let counts: Vec<String> =
        waits.into_iter().filter(|(_, count)| *count > 0).map(|(what, count)| format!("{what}: {count}")).collect();
    match counts.is_empty() {
        true => Finding::ok(CHECK, "none needs your attention"),
        false => Finding::warn(CHECK, counts.join(", "), "look at \"outboxd stats\" or at a relay's admin UI"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_that_need_a_person_are_counted() {
        let late = TopicStats { pending: 1, oldest_due_ms: Some(LATE_MS + 1), ..TopicStats::default() };
        let stuck = TopicStats { dead: 2, blocked_keys: 1, paused: true, ..late.clone() };

        assert_eq!(waiting(&[TopicStats::default()], |_| true).verdict, Verdict::Ok);
        assert_eq!(
            waiting(&[late, stuck], |_| true).found,
            "dead letters: 2, blocked keys: 1, late topics: 1, paused topics: 1"
        );
    }

    #[test]
    fn messages_without_a_plugin_are_reported_before_they_are_late() {
        let orders = [TopicStats { topic: "orders".into(), pending: 1, ..TopicStats::default() }];

        assert_eq!(waiting(&orders, |_| true).verdict, Verdict::Ok);
        assert_eq!(waiting(&orders, |_| false).found, "topics without a plugin here: 1");
    }
}
