//! Runs a form's handler once, and gives each repeat the first result.

use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::Method;
use axum::http::header::SET_COOKIE;
use axum::middleware::Next;
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use outboxd_base::times::now_ms;
use outboxd_store::{OutboxError, OutboxSubmissions, Submission};
use tokio::time::{Instant, sleep};
use tracing::{Instrument as _, warn};
use uuid::Uuid;

use super::receipt::{Receipt, time_ms};
use super::{NONCE_FIELD, Outcome};
use crate::error::RequestError;
use crate::link::link;

/// The longest that a form can be used. After that, its first submission may have been deleted.
pub const LIFETIME_MAX: Duration = Duration::from_secs(24 * 3600);

/// A submission is deleted when its ID is this old. The extra hour allows for relays whose clocks
/// differ. Milliseconds.
const KEEP_FOR_MS: u64 = (LIFETIME_MAX.as_secs() + 3600) * 1000;

/// The most old submissions that one new submission deletes.
const DELETIONS_MAX: usize = 20;

/// How long a repeat waits for the first submission's result.
const WAIT_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The result of a submission whose handler failed.
const FAILED: &str = "failed";

/// Keeps a POST running if the browser drops its connection, as it does at a second click. It must
/// be outside [`once`], and outside any middleware that sets a task-local variable.
pub async fn run_to_end(request: Request, next: Next) -> Response {
    if request.method() != Method::POST {
        return next.run(request).await;
    }
    match tokio::spawn(next.run(request).in_current_span()).await {
        Ok(response) => response,
        Err(error) => RequestError::from(OutboxError::broken(error.to_string())).into_response(),
    }
}

/// Runs `handler` unless this submission has run before, and redirects to its [`Outcome`].
///
/// A handler that responds with a client error must have changed nothing, and the submission can
/// then run again. After any other failure it can't, since it may have had an effect.
///
/// A form that is older than `lifetime` is refused.
pub async fn once<F: Future<Output = Response>>(
    store: &dyn OutboxSubmissions,
    lifetime: Duration,
    request: Request,
    handler: impl FnOnce(Request) -> F,
) -> Result<Response, RequestError> {
    let (mut head, body) = request.into_parts();
    let mut fields = super::read(Request::from_parts(head.clone(), body)).await?;
    let nonce = fields.take(NONCE_FIELD).and_then(|nonce| nonce.parse().ok());
    let Some(nonce) = nonce.filter(|nonce| Duration::from_millis(age_ms(*nonce)) <= lifetime)
    else {
        let why = "this form has expired, so nothing was changed; reload its page";
        return Err(RequestError::BadRequest(why.into()));
    };
    // The submission of a short-lived form gets an older ID, so that it is deleted sooner.
    let receipt = Receipt::new(nonce, head.uri.path(), &fields).backdated(LIFETIME_MAX - lifetime);
    let id = receipt.id();
    let back = super::back(&fields).to_owned();
    delete_old(store).await?;
    if let Some(first) = begin_or_wait(store, id).await? {
        return Ok(redirect(first.with("repeated", true), &back, &receipt));
    }

    head.extensions.insert(fields);
    let mut response = handler(Request::from_parts(head, Body::empty())).await;
    let outcome = response.extensions_mut().remove::<Outcome>();
    let recorded = match &outcome {
        Some(outcome) => store.finish_submission(id, &serde_json::json!(outcome).to_string()).await,
        None if response.status().is_client_error() => store.delete_submission(id).await,
        None => store.finish_submission(id, FAILED).await,
    };
    if let Err(error) = recorded {
        warn!("the result of a form was not saved: {error}");
    }
    Ok(outcome.map_or(response, |outcome| redirect(outcome, &back, &receipt)))
}

/// Loads the outcome of a submission that has succeeded.
pub async fn stored_outcome(
    store: &dyn OutboxSubmissions,
    id: Uuid,
) -> Result<Option<Outcome>, OutboxError> {
    Ok(match store.submission(id).await? {
        Some(Submission::Finished { result }) => serde_json::from_str(&result).ok(),
        Some(Submission::Begun) | None => None,
    })
}

/// Returns `None` if this request may run the submission, and otherwise the outcome of the request
/// that did.
async fn begin_or_wait(
    store: &dyn OutboxSubmissions,
    id: Uuid,
) -> Result<Option<Outcome>, RequestError> {
    let unknown = |what: &str| {
        RequestError::Conflict(format!(
            "this form was already sent, and {what}; the audit log shows what it changed. To try again, reload the form's page"
        ))
    };
    let deadline = Instant::now() + WAIT_MAX;
    while !store.begin_submission(id).await? {
        if let Some(Submission::Finished { result }) = store.submission(id).await? {
            return serde_json::from_str(&result).map(Some).map_err(|_| unknown("it failed"));
        }
        if Instant::now() >= deadline {
            return Err(unknown("it has not finished"));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(None)
}

async fn delete_old(store: &dyn OutboxSubmissions) -> Result<(), OutboxError> {
    let mut ids = store.submissions().await?;
    ids.retain(|id| age_ms(*id) > KEEP_FOR_MS);
    for id in ids.into_iter().take(DELETIONS_MAX) {
        store.delete_submission(id).await?;
    }
    Ok(())
}

fn age_ms(id: Uuid) -> u64 {
    now_ms().unsigned_abs().abs_diff(time_ms(id))
}

fn redirect(mut outcome: Outcome, back: &str, receipt: &Receipt) -> Response {
    if outcome.details.is_some() {
        outcome = outcome.with("submission", receipt.id());
    }
    let page = outcome.private_page.as_deref().unwrap_or(back);
    let parameters = outcome.parameters.iter().map(|(name, value)| (&**name, Some(&**value)));
    let cookie = outcome.private_page.is_some().then(|| (SET_COOKIE, receipt.cookie()));
    (AppendHeaders(cookie), Redirect::to(&link(page, &Vec::from_iter(parameters)))).into_response()
}
