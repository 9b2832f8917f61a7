//! The messages that were selected for an action, and shown to the operator before they confirm it.
//!
//! The confirmed action must change only those messages. A bound on the time or on the greatest ID
//! would not ensure that, because a message can commit late with an older ID, or die after the
//! count. So a selection lists its IDs.
//!
//! The client gets the selection as a token and sends it back, so any relay behind a load balancer
//! can complete the action.

use std::str::FromStr;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use outboxd_core::MessageId;
use serde::Serialize;
use utoipa::ToSchema;
use uuid::Uuid;

use super::format::counted;

/// The messages that an action applies to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selected {
    /// Oldest first.
    pub ids: Vec<MessageId>,
    /// More messages match, but the limit was reached.
    pub more: bool,
    /// The time from which filters such as `since=2h` count back. Milliseconds since the epoch.
    pub at_ms: i64,
    pub caveats: Caveats,
}

/// Messages that you may not expect an action to include or skip. A count of zero is omitted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct Caveats {
    /// Dead letters that the redrive sends although they have expired.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub expired: u64,
    /// Dead letters that match, but are not redriven because they have expired. `include_expired`
    /// sends them.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub expired_skipped: u64,
    /// Messages that were published with a delay, which `retry-now` sends early. The filter
    /// `failed` excludes them.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub scheduled: u64,
}

/// For serde's `skip_serializing_if`.
pub fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl Caveats {
    pub fn describe_expired(&self) -> Option<String> {
        (self.expired > 0)
            .then(|| format!("{} will be sent anyway", counted(self.expired, "expired message")))
    }

    pub fn describe_expired_skipped(&self) -> Option<String> {
        (self.expired_skipped > 0)
            .then(|| format!("skipping {}", counted(self.expired_skipped, "expired dead letter")))
    }

    pub fn describe_scheduled(&self) -> Option<String> {
        (self.scheduled > 0)
            .then(|| format!("{} will be sent early", counted(self.scheduled, "scheduled message")))
    }
}

impl Selected {
    /// Encodes everything except the caveats. 10,000 IDs take 214 kB, which fits in the body of a
    /// request.
    pub fn token(&self) -> String {
        let mut bytes = Vec::from(self.at_ms.to_be_bytes());
        bytes.push(self.more.into());
        bytes.extend(self.ids.iter().flat_map(|id| id.0.into_bytes()));
        BASE64_URL_SAFE_NO_PAD.encode(bytes)
    }
}

impl FromStr for Selected {
    type Err = String;

    fn from_str(token: &str) -> Result<Self, String> {
        let invalid =
            || "the selection is invalid; pass it unchanged, as the dry run returned it".to_owned();
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(token).map_err(|_| invalid())?;
        // The layout is 8 bytes of `at_ms`, 1 byte of `more`, and 16 bytes for each ID.
        let Some((at_ms, [more @ (0 | 1), ids @ ..])) = bytes.split_first_chunk() else {
            return Err(invalid());
        };
        let (ids, []) = ids.as_chunks::<16>() else { return Err(invalid()) };
        let ids: Vec<MessageId> = ids.iter().map(|id| MessageId(Uuid::from_bytes(*id))).collect();
        let at_ms = i64::from_be_bytes(*at_ms);
        if !ids.is_sorted() || !outboxd_store::Search::ALWAYS.contains(&at_ms) {
            return Err(invalid());
        }
        Ok(Selected { ids, more: *more == 1, at_ms, caveats: Caveats::default() })
    }
}
