//! Ends the pause of a customer endpoint that has been enabled again, or has a new URL or new
//! choices.
//!
//! A failing endpoint is paused through its key. Applications change endpoints through SQL, with
//! roles that can't write the table of keys, so the relay has to end the pause for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use outboxd_base::plugins::Plugins;
use outboxd_core::CopyTopic;
use outboxd_store::{OutboxAdmin, OutboxError};

use super::cadence::Cadence;

const EVERY: Duration = Duration::from_secs(2);
/// [`ResumeCounts`] is cleared when it has more entries than this.
const REMEMBERED_CHANGES_MAX: usize = 10_000;

/// How many times an endpoint's key is resumed after one change. The first time ends the pause,
/// and the second ends the backoff delay of an ordered key's first message. A pause after that
/// means that the changed endpoint fails too, so it stays.
const RESUMES_PER_CHANGE: u8 = 2;

/// How many times each change has resumed its endpoint. A change is identified by the topic, the
/// endpoint's ID and its revision, which rises with each such change.
type ResumeCounts = BTreeMap<(String, String, i64), u8>;

/// Checks for such endpoints every few seconds until `end` is cancelled.
pub async fn resume_until(
    store: Arc<dyn OutboxAdmin>,
    handlers: Arc<dyn Plugins>,
    end: impl Into<Cadence>,
) {
    let mut cadence: Cadence = end.into();
    // Logs this task's failures, and lists them among the relay's problems until `over` is called.
    let mut outage = cadence.outage("endpoints", "resuming repaired endpoints");
    let mut resume_counts = ResumeCounts::new();
    // Set after a pass that left no work, so that an idle outbox is not polled.
    let mut waits_for_activity = false;
    while cadence.next(EVERY, waits_for_activity).await {
        // Only a plugin with a `tenant` delivers to endpoints.
        let has_endpoint_plugin = handlers.routing().iter().any(|plugin| plugin.tenant.is_some());
        waits_for_activity = !has_endpoint_plugin;
        if !has_endpoint_plugin {
            outage.over();
            continue;
        }
        match resume(&*store, &mut resume_counts).await {
            Ok(has_undelivered) => {
                outage.over();
                waits_for_activity = !has_undelivered;
            }
            Err(error) => drop(outage.note(&error)),
        }
    }
}

/// Runs one pass, and returns whether any endpoint has undelivered copies.
async fn resume(
    store: &dyn OutboxAdmin,
    resume_counts: &mut ResumeCounts,
) -> Result<bool, OutboxError> {
    // Despite its name, this also lists topics that are only limited by key. Endpoints' copies are,
    // with the endpoint's ID as their key.
    let mut topics = store.ordered_topics().await?;
    topics.retain(|topic| CopyTopic::is_for_endpoints(topic));
    if resume_counts.len() > REMEMBERED_CHANGES_MAX {
        resume_counts.clear();
    }
    for topic in &topics {
        for (id, revision) in store.repaired_endpoints(topic).await? {
            let count = resume_counts.entry((topic.clone(), id.clone(), revision)).or_default();
            if *count < RESUMES_PER_CHANGE {
                store.resume_key(topic, &id).await?;
                *count += 1;
            }
        }
    }
    Ok(!topics.is_empty())
}
