//! Ends the pause of a customer endpoint that has been enabled again or has a new URL.
//!
//! A failing endpoint is paused through its key. Applications change endpoints through SQL, with
//! roles that can't write the table of keys, so the relay has to end the pause for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use outboxd_base::handler::Handlers;
use outboxd_core::CopyTopic;
use outboxd_store::{OutboxAdmin, StoreError};

use super::cadence::Cadence;

const EVERY: Duration = Duration::from_secs(2);
/// The most changes that are remembered.
const REMEMBERED_CHANGES_MAX: usize = 10_000;

/// How often an endpoint's key is resumed after one change. The first time ends the pause, and the
/// second ends the backoff delay of an ordered key's first message. A pause after that was caused
/// by the new server, and stays.
const RESUMES_PER_CHANGE: u8 = 2;

/// How often each change has resumed its endpoint, by topic, endpoint ID and the endpoint's
/// revision.
type ResumeCounts = BTreeMap<(String, String, i64), u8>;

/// Checks for such endpoints every few seconds until `end` is cancelled.
pub async fn resume_until(store: Arc<dyn OutboxAdmin>, handlers: Arc<dyn Handlers>, end: impl Into<Cadence>) {
    let mut cadence: Cadence = end.into();
    let mut outage = cadence.outage("endpoints", "resuming repaired endpoints");
    let mut resume_counts = ResumeCounts::new();
    // While this is set, the next pass waits for activity in the outbox.
    let mut is_done = false;
    while cadence.next(EVERY, is_done).await {
        // Only a plugin with a `tenant` delivers to endpoints.
        let has_endpoint_plugin = handlers.routing().iter().any(|plugin| plugin.tenant.is_some());
        is_done = !has_endpoint_plugin;
        if !has_endpoint_plugin {
            outage.over();
            continue;
        }
        match resume(&*store, &mut resume_counts).await {
            Ok(has_undelivered) => {
                outage.over();
                is_done = !has_undelivered;
            }
            Err(error) => drop(outage.note(&error)),
        }
    }
}

/// Runs one pass, and returns whether any endpoint has undelivered copies.
async fn resume(store: &dyn OutboxAdmin, resume_counts: &mut ResumeCounts) -> Result<bool, StoreError> {
    // Endpoints' copies are limited by key, which is the endpoint's ID, so their topics are in this list.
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
