//! Tells [`outboxd_core::success`] what a call has done whose handler has succeeded.

use outboxd_core::success::{Delivery, SuccessfulCall};
use outboxd_egress::SentList;

use super::call_state::{Call, CallSetup};

/// The start of the error of a message that is delivered although a write has failed.
pub(super) const PARTIAL: &str = "delivered although a write failed";

pub(super) fn delivery(call: &Call, list: &SentList, setup: &CallSetup) -> Delivery {
    let successful_call = SuccessfulCall {
        sent: &list.sent,
        reports_unread: setup.is_interpreter,
        oversights: &call.diagnostics.oversights,
        has_other_write: list.has_sent_over_tcp || call.context.checkpoint.last.is_some(),
        has_follow_up: !call.follow_ups.drafts.is_empty(),
        is_batch: call.has_several_messages(),
        has_returned_failure: call.diagnostics.has_returned_failure,
        allows_failures: setup.silenced.unhandled_failure,
    };
    successful_call.delivery()
}
