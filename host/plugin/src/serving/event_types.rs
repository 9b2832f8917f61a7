//! Applies a manifest's `event_type` when a message is delivered.
//!
//! Fan-out makes no copies of the types that a subscriber doesn't want. But a relay copies
//! everything for a subscriber whose manifest it can't read, so the subscriber's own relay checks
//! again.

use std::sync::Arc;

use async_trait::async_trait;
use outboxd_base::plugins::{CallControl, CallResult, Handler};
use outboxd_core::failure::Previous;
use outboxd_core::{Claim, EventTypes, Outcome, Reason, one_line};

use super::version::Version;

/// Wraps a handler, so that it gets only the event types that it wants, and always finds the type
/// in the header.
pub(super) struct TypeCheck {
    inner: Arc<dyn Handler>,
    version: Arc<Version>,
    types: EventTypes,
}

impl TypeCheck {
    /// Returns `inner` itself if the version has no `event_type`.
    pub(super) fn around(inner: Arc<dyn Handler>, version: &Arc<Version>) -> Arc<dyn Handler> {
        let Some(types) = version.manifest.event_types.clone() else { return inner };
        Arc::new(TypeCheck { inner, version: version.clone(), types })
    }
}

#[async_trait]
impl Handler for TypeCheck {
    async fn attempt(
        &self,
        claim: &Arc<Claim>,
        previous: &Previous,
        call: CallControl,
    ) -> CallResult {
        let message = &claim.message;
        let header = &self.types.header;
        let topic = self.version.code.setup.shown_topic(message);
        let Some(event_type) = self.types.of(topic, &message.headers) else {
            let plugin = &self.version.name;
            let error = format!(
                "it has no event type: plugin {plugin} expects one in the header {header:?}; publish it again with one"
            );
            return CallResult::new(Outcome::Refused { reason: Reason::Cancelled, error });
        };
        let is_copy = topic != &*message.topic;
        if is_copy && !self.types.wants(topic, &message.headers) {
            let response_excerpt = Some(format!(
                "not sent, because {:?} is not in subscribe_types",
                one_line(event_type, 80)
            ));
            return CallResult { response_excerpt, ..CallResult::new(Outcome::Success) };
        }
        if message.header(header) == Some(event_type) {
            return self.inner.attempt(claim, previous, call).await;
        }
        let mut typed = Claim::clone(claim);
        typed.message.headers.retain(|(name, _)| name != header);
        typed.message.headers.push((header.clone(), event_type.into()));
        self.inner.attempt(&Arc::new(typed), previous, call).await
    }

    fn threads(&self) -> Option<tokio::runtime::Handle> {
        self.inner.threads()
    }
}
