//! Ends the pause of an endpoint that has been enabled or has got a new URL.
//!
//! Applications make these changes through SQL, with roles that can't write the keys.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use outboxd_base::handler::Handlers;
use outboxd_core::CopyTopic;
use outboxd_store::{OutboxAdmin, StoreError};

use super::cadence::Cadence;

const EVERY: Duration = Duration::from_secs(2);
/// The most changes that are remembered.
const RESUMED_MAX: usize = 10_000;

/// One resume ends the pause, and a second one the wait of an ordered key's first message. A later pause is the new server's.
const RESUMES_PER_CHANGE: u8 = 2;

/// How often each change has had its effect, by topic, endpoint and revision.
type Resumed = BTreeMap<(String, String, i64), u8>;

/// Checks for such endpoints every few seconds until `end` is cancelled.
pub async fn resume_until(store: Arc<dyn OutboxAdmin>, handlers: Arc<dyn Handlers>, end: impl Into<Cadence>) {
    let mut cadence: Cadence = end.into();
    let mut outage = cadence.outage("endpoints", "resuming repaired endpoints");
    let mut resumed = Resumed::new();
    let mut is_done = false;
    while cadence.next(EVERY, is_done).await {
        is_done = !handlers.routing().iter().any(|plugin| plugin.tenant.is_some());
        if is_done {
            outage.over();
            continue;
        }
        match resume(&*store, &mut resumed).await {
            Ok(has_keys) => {
                outage.over();
                is_done = !has_keys;
            }
            Err(error) => drop(outage.note(&error)),
        }
    }
}

/// Runs one pass, and returns whether any endpoint has undelivered copies.
async fn resume(store: &dyn OutboxAdmin, resumed: &mut Resumed) -> Result<bool, StoreError> {
    let mut topics = store.ordered_topics().await?;
    topics.retain(|topic| CopyTopic::is_for_endpoints(topic));
    if resumed.len() > RESUMED_MAX {
        resumed.clear();
    }
    for topic in &topics {
        for (id, revision) in store.repaired_endpoints(topic).await? {
            let count = resumed.entry((topic.clone(), id.clone(), revision)).or_default();
            if *count < RESUMES_PER_CHANGE {
                store.resume_key(topic, &id).await?;
                *count += 1;
            }
        }
    }
    Ok(!topics.is_empty())
}
