//! The interface `outbox`: follow-up messages, which are published together with a message's
//! success.
//!
//! `publish` returns no error. The host ends the call instead, because a handler could ignore an
//! error.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use outboxd_core::{Draft, Message, TopicPattern, binary, one_line};
use serde::de::IgnoredAny;

use super::halt::Halt;
use crate::limits::Limits;
use crate::runtime::bindings::outboxd::plugin::outbox::{Host, NewMessage};
use crate::runtime::call_state::CallState;

/// The follow-ups of one call may together be this many times as large as the largest payload.
const PAYLOADS_MAX: u64 = 4;

/// The follow-ups that a plugin may publish.
pub(crate) struct PublishGrant {
    pub(crate) topics: Vec<TopicPattern>,
    pub(crate) limits: Limits,
    pub(crate) payload_bytes_max: u64,
}

/// Per-call state: the follow-ups that the guest has published so far.
pub(crate) struct FollowUps {
    grant: Arc<PublishGrant>,
    pub(crate) drafts: Vec<Draft>,
    drafts_bytes: u64,
    pub(crate) has_reached_limit: bool,
}

impl Host for CallState {
    fn publish(&mut self, message: NewMessage) -> wasmtime::Result<()> {
        self.call.reject_in_batch("publish a follow-up")?;
        let Some(claim) = &self.call.claim else {
            wasmtime::bail!("it publishes before it has a message")
        };
        // A secret's placeholder is valid only in this call, so it must not be stored.
        for text in
            message.headers.iter().map(|(_, value)| value.as_bytes()).chain([&message.payload[..]])
        {
            self.call.egress.check_stored(text).map_err(Halt::Denied)?;
        }
        Ok(self.call.follow_ups.publish(message, &claim.message)?)
    }
}

impl FollowUps {
    pub(crate) fn new(grant: Arc<PublishGrant>) -> FollowUps {
        FollowUps { grant, drafts: Vec::new(), drafts_bytes: 0, has_reached_limit: false }
    }

    /// Checks a follow-up of the message `cause`, and keeps it until that message is settled.
    ///
    /// `Halt::Denied` means that the handler or its manifest is wrong. `Halt::OverLimit` doesn't
    /// count against the plugin, since other messages may stay within the limit.
    fn publish(&mut self, message: NewMessage, cause: &Message) -> Result<(), Halt> {
        let grant = &*self.grant;
        let shown = one_line(&message.topic, 100);
        let describe = |why: &str| format!("cannot publish to topic {shown:?}: {why}");
        let denied = |why: &str| Halt::Denied(describe(why));
        let over_limit = |why: &str| Halt::OverLimit(describe(why));
        let NewMessage { topic, key, payload, headers, delay_ms } = message;
        if !grant.topics.iter().any(|granted| granted.matches(&topic)) {
            return Err(denied("it is not granted; add it to [grants] publish in the manifest"));
        }
        if self.drafts.len() >= grant.limits.publishes as usize {
            let why = format!(
                "a call publishes at most {} messages (limits.publishes)",
                grant.limits.publishes
            );
            self.has_reached_limit = true;
            let allows_none = grant.limits.publishes == 0;
            return Err(if allows_none { denied(&why) } else { over_limit(&why) });
        }
        let headers = BTreeMap::from_iter(headers);
        let delay = Duration::from_millis(delay_ms);
        let payload_bytes = payload.len();
        let payload = match headers.get(binary::CONTENT_TYPE_HEADER) {
            Some(content_type) => {
                binary::check_content_type(content_type).map_err(|why| denied(&why))?;
                binary::encode(&payload)
            }
            None => String::from_utf8(payload).map_err(|_| {
                denied("the payload is not JSON: it is not UTF-8; to publish bytes, set a content type")
            })?,
        };
        let draft = Draft { topic, key, payload, headers, delay };
        if let Err(why) = draft.check(grant.payload_bytes_max) {
            // An empty topic or invalid JSON is a bug in the handler, whatever data it was given.
            let is_malformed = draft.topic.is_empty()
                || serde_json::from_str::<IgnoredAny>(&draft.payload).is_err();
            return Err(if is_malformed { denied(&why) } else { over_limit(&why) });
        }
        // Count the payload at its original size, since a binary one has grown by being encoded.
        self.drafts_bytes += (draft.bytes() - draft.payload.len() + payload_bytes) as u64;
        if self.drafts_bytes > grant.payload_bytes_max.saturating_mul(PAYLOADS_MAX) {
            let why = format!(
                "the messages of one call are together at most {PAYLOADS_MAX} times payload_max"
            );
            return Err(over_limit(&why));
        }
        // Link it to its cause. `hops` limits the length of a chain of follow-ups, to end loops.
        let draft = draft
            .caused_by(cause, grant.limits.hops)
            .map_err(|why| Halt::TooManyHops(describe(&why)))?;
        self.drafts.push(draft);
        Ok(())
    }
}
