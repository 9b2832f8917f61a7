//! Keeps each key's order when a subscriber is renamed.
//!
//! A copy's topic contains its subscriber's name, so after a rename the copies are in two topics.
//! The store orders messages only within one topic. So before a copy is delivered, this module
//! checks that its key has no earlier copy under a former name.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_base::plugins::{CallControl, CallResult, Handled, Handler};
use outboxd_core::failure::Previous;
use outboxd_core::{Blame, Claim, CopyTopic, KeyBacklog, Outcome, Reason};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::subscribers::FormerName;
use crate::outboxes::{AttachedOutbox, Outboxes};

/// For this long after a subscriber was renamed or removed, a fan-out that was in flight may still
/// write a copy under the old name.
pub(crate) const LAST_COPY_WITHIN: Duration = Duration::from_secs(60);

/// Releases a message while its key has earlier unfinished copies under another name. Other keys
/// don't wait.
pub(super) struct AfterFormerNames {
    pub(super) inner: Arc<dyn Handler>,
    pub(super) names: Vec<FormerName>,
    pub(super) outboxes: Arc<Outboxes>,
}

#[async_trait]
impl Handler for AfterFormerNames {
    async fn attempt(
        &self,
        claim: &Arc<Claim>,
        previous: &Previous,
        call: CallControl,
    ) -> CallResult {
        if let Some(outbox) = self.outboxes.get(&call.outbox)
            && let Err(error) = self.check_is_next(claim, &outbox).await
        {
            // This outcome releases the message, so waiting uses no attempt.
            let released = Outcome::Fault { reason: Reason::Overload, error, blame: Blame::Host };
            return Handled::new(released).into();
        }
        self.inner.attempt(claim, previous, call).await
    }

    fn threads(&self) -> Option<Handle> {
        self.inner.threads()
    }
}

impl AfterFormerNames {
    /// Returns an error if the message has to wait for earlier copies of its key.
    async fn check_is_next(&self, claim: &Claim, outbox: &AttachedOutbox) -> Result<(), String> {
        let (Some(key), Some(copies)) =
            (&claim.message.key, CopyTopic::parse(&claim.message.topic))
        else {
            return Ok(());
        };
        for former in &self.names {
            let topic = copies.for_plugin(&former.name).to_string();
            // `former.until` is the time of the rename, and `empty_at` is when a query last found
            // the old topic empty. If no copy could have been written after that, it is still
            // empty.
            if outbox
                .empty_at
                .lock()
                .get(&topic)
                .is_some_and(|at| *at > former.until + LAST_COPY_WITHIN)
            {
                continue;
            }
            let wait_reason = format!(
                "its subscriber was renamed, so it waits for its key's earlier copies in {topic:?}"
            );
            let former_topic = topic.clone();
            let key = key.clone();
            let id = claim.message.id;
            match outbox
                .run(|store| async move { store.key_backlog(&former_topic, &key, id).await })
                .await
            {
                Ok(KeyBacklog::Empty) => drop(outbox.empty_at.lock().insert(topic, Instant::now())),
                Ok(KeyBacklog::OtherKeys) => {}
                Ok(KeyBacklog::MayHaveKey) => return Err(wait_reason),
                Err(error) => return Err(format!("{wait_reason}: {error}")),
            }
        }
        Ok(())
    }
}
