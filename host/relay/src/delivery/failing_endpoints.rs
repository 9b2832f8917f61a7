//! Defers an endpoint's copy while failing endpoints have their share of the slots.

use std::time::Duration;

use outboxd_base::endpoints::Endpoints;
use outboxd_base::plugins::Handled;
use outboxd_core::{Claim, Jitter, Reason};

use super::attempt::host_fault;

/// The longest average wait of a deferred copy.
const DEFERRAL_MAX: Duration = Duration::from_secs(10);

/// Returns false if the copy's endpoint is deleted or disabled. Its handler then dead-letters it, which needs no share.
pub async fn would_be_sent(endpoints: &dyn Endpoints, claim: &Claim) -> bool {
    match endpoints.load(claim.message.key.as_deref().unwrap_or_default()).await {
        Ok(endpoint) => endpoint.is_some_and(|endpoint| endpoint.is_enabled),
        Err(_) => true,
    }
}

/// Releases a copy for about as long as a hanging call takes. Its endpoint is paused meanwhile, so the endpoint's other copies
/// are not claimed in its place.
pub fn deferred(deadline: Option<Duration>, jitter: Jitter) -> Handled {
    let wait = deadline.unwrap_or(DEFERRAL_MAX).min(DEFERRAL_MAX).mul_f64(0.5 + jitter.share());
    let released = host_fault(Reason::Overload, "failing endpoints already hold their share of the slots".into());
    Handled { pause_key: Some(wait), ..Handled::new(released) }
}
