//! Connects a call's requests and broker messages to its pacing.

use std::sync::Arc;
use std::time::Duration;

use outboxd_base::plugins::pacing::{CallPacing, Paced, RequestId};
use outboxd_core::Target;
use outboxd_core::pacing::{Destination, Reply};
use tokio::time::Instant;

use super::budget::CallEgress;
use super::target_health::Signal;

#[doc(hidden)]
impl CallEgress {
    pub fn set_pacing(&self, pacing: Arc<CallPacing>) {
        // It could have an effect at any moment.
        if self.grants_tcp() {
            pacing.rule_out_holding();
        }
        self.pacing.get_or_init(|| pacing);
    }

    /// Notes that the last response means "slow down", which only the handler could tell. `after` acts like `Retry-After`.
    pub fn report_throttled(&self, after: Option<Duration>) {
        self.pacing.get().inspect(|pacing| pacing.report_throttled());
        self.writes.iter().for_each(|writes| writes.lock().report_throttled());
        if let Some(after) = after.filter(|after| !after.is_zero()) {
            self.target_status.lock().update(Signal { target: Target::AsksForRest(after), retry_after: Some(after) });
        }
    }

    pub fn finish_pacing(&self) -> Paced {
        self.pacing.get().map_or(Paced::No, |pacing| pacing.finish(self.may_have_used_tcp()))
    }

    /// Waits for a request's turn, and leaves it at least half of the time `until` its timeout. `to` gets the message's key.
    pub(crate) async fn take_turn(
        &self,
        to: impl FnOnce(Option<&str>) -> Destination,
        is_write: bool,
        until: Option<Instant>,
    ) -> Option<RequestId> {
        let pacing = self.pacing.get()?;
        let message = self.claim.as_ref().filter(|_| self.batch.get().is_none()).map(|claim| &claim.message);
        let to = to(message.and_then(|message| message.key.as_deref()));
        let ends = self.call_deadline().at();
        let left = until.unwrap_or(ends).min(ends).saturating_duration_since(Instant::now());
        Some(pacing.begin(to, is_write, left / 2).await)
    }

    pub(crate) fn end_turn(&self, turn: Option<RequestId>, reply: Reply) {
        if let Some((pacing, request)) = self.pacing.get().zip(turn) {
            pacing.end(request, reply);
        }
    }
}
