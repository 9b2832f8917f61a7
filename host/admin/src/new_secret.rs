//! Shows an endpoint's new secret only to the browser that made it, for a minute.
//!
//! The submission stores only which version of the endpoint it made. The page reads the secret from
//! the endpoint, so any relay can show it.

use axum::http::HeaderMap;
use outboxd_store::{EndpointTarget, OutboxError, OutboxSubmissions};

use crate::form::{self, Outcome};
use crate::query::Fields;

/// How long a new secret can be seen. Milliseconds.
const SHOWN_FOR_MS: i64 = 60_000;

/// Makes `notice` lead to `page`, which shows `secret`. `target` was read after the change.
pub fn outcome(notice: Outcome, page: String, target: &EndpointTarget, secret: &str) -> Outcome {
    let is_current = target.secrets.first().is_some_and(|current| current == secret);
    let details = is_current.then(|| target.endpoint.updated_at_ms.to_string());
    Outcome { private_page: Some(page), details, ..notice }
}

/// Returns the secret, if this request for `page` may see it.
pub async fn for_its_maker(
    store: &dyn OutboxSubmissions,
    page: &str,
    target: EndpointTarget,
    query: &Fields,
    headers: &HeaderMap,
) -> Result<Option<String>, OutboxError> {
    let submission = query.get("submission").and_then(|id| id.parse().ok());
    let outcome = match submission.filter(|id| form::has_receipt(headers, *id)) {
        Some(submission) => form::stored_outcome(store, submission).await?,
        None => None,
    };
    let changed_at_ms = target.endpoint.updated_at_ms;
    let has_made_it = outcome.is_some_and(|outcome| {
        outcome.private_page.as_deref() == Some(page)
            && outcome.details == Some(changed_at_ms.to_string())
    });
    let may_see = has_made_it && target.now_ms - changed_at_ms <= SHOWN_FOR_MS;
    Ok(target.secrets.into_iter().next().filter(|_| may_see))
}
