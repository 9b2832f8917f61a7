//! Tracks whether the writes of a plugin with `retry.at_most_once` may have arrived.
//!
//! A *write* is an email, or an HTTP request whose method can change something, such as `POST`.
//! Each one is registered before it is sent, and ends with an [`Arrival`]. The rules are in
//! `outboxd_core::in_doubt`: they refuse a write that may be a duplicate, and decide whether the
//! call may be retried.
//!
//! For other plugins, nothing is tracked.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::SystemTime;

use http::{Request, Response};
use outboxd_brokers::BrokerError;
use outboxd_core::in_doubt::Arrival;
use outboxd_core::{one_line, request_line};

use super::error::EgressError;
use super::state::CallEgress;
use super::target_health::retry_after;
use crate::guard::destination::Destination;
use crate::http::body::{RequestBody, full};

const LINE_BYTES_MAX: usize = 300;

/// The hash of a write's method, URL and body.
#[derive(Clone, Copy)]
struct ContentHash(u64);

/// A request or an email in flight. If this is dropped without a result, it is unknown whether the
/// write arrived.
pub(crate) struct TrackedSend<'a> {
    egress: &'a CallEgress,
    /// The number of the write. `None` for a read, or if writes aren't tracked.
    write: Option<usize>,
    arrival: Option<Arrival>,
}

impl CallEgress {
    /// Refuses any further write. If the call must not be retried because a write may have arrived,
    /// returns the reason.
    pub fn close_writes(&self) -> Option<String> {
        let mut writes = self.at_most_once_writes.as_ref()?.lock();
        let reason = writes.close()?;
        Some(self.redactor.redact(&reason))
    }

    /// Records a checkpoint, which lets a retry skip the writes that have ended.
    pub fn note_saved_checkpoint(&self) {
        self.sent.lock().note_checkpoint();
        if let Some(writes) = &self.at_most_once_writes {
            writes.lock().save_checkpoint();
        }
    }

    /// Sets the write that the latest response belongs to, which the handler may then report as
    /// throttled.
    pub(crate) fn set_last_response(&self, write: Option<usize>) {
        if let Some(writes) = &self.at_most_once_writes {
            writes.lock().set_last_response(write);
        }
    }

    /// Buffers a write's body and attaches a hash to the request, so that a duplicate can be
    /// recognized.
    pub(crate) async fn with_content_hash(
        &self,
        request: Request<RequestBody>,
    ) -> Result<Request<RequestBody>, EgressError> {
        let (mut head, body) = request.into_parts();
        let body = self.buffer_body(body).await?;
        let mut hasher = DefaultHasher::new();
        (&head.method, &head.uri, &body).hash(&mut hasher);
        head.extensions.insert(ContentHash(hasher.finish()));
        Ok(Request::from_parts(head, full(body)))
    }

    /// Starts tracking a request. Fails if it is a write that `retry.at_most_once` doesn't allow.
    pub(crate) fn begin_request<B>(
        &self,
        request: &Request<B>,
        to: &Destination,
    ) -> Result<TrackedSend<'_>, EgressError> {
        let line =
            || request_line(request.method().as_str(), &format!("{to}{}", request.uri().path()));
        let content = request.extensions().get::<ContentHash>().map(|content| content.0);
        let describe_write = if request.method().is_safe() { None } else { Some(line) };
        self.begin_tracking(describe_write, content).map_err(EgressError::Denied)
    }

    pub(crate) fn begin_email(
        &self,
        recipients: impl FnOnce() -> String,
    ) -> Result<TrackedSend<'_>, BrokerError> {
        self.begin_tracking(Some(|| format!("the email to {}", recipients())), None)
            .map_err(BrokerError::Denied)
    }

    /// `describe_write` names the write in errors, and is `None` for a read.
    fn begin_tracking(
        &self,
        describe_write: Option<impl FnOnce() -> String>,
        content: Option<u64>,
    ) -> Result<TrackedSend<'_>, String> {
        self.set_last_response(None);
        // Redact before truncating, because a secret that was cut in half would no longer be
        // recognized.
        let redact_and_truncate =
            |description: String| one_line(&self.redactor.redact(&description), LINE_BYTES_MAX);
        let write = match (&self.at_most_once_writes, describe_write) {
            (Some(writes), Some(describe)) => {
                Some(writes.lock().begin(redact_and_truncate(describe()), content)?)
            }
            _ => None,
        };
        Ok(TrackedSend { egress: self, write, arrival: None })
    }
}

impl TrackedSend<'_> {
    /// Sets the result of a tracked write. `drop` then records it.
    pub(crate) fn end(mut self, arrival: impl FnOnce() -> Arrival) {
        self.arrival = self.write.is_some().then(arrival);
    }

    pub(crate) fn end_with_response<B>(self, response: &Response<B>) {
        self.egress.set_last_response(self.write);
        self.end(|| {
            let has_retry_after = retry_after(response.headers(), SystemTime::now()).is_some();
            Arrival::of_status(response.status().as_u16(), has_retry_after)
        });
    }
}

impl Drop for TrackedSend<'_> {
    fn drop(&mut self) {
        if let Some(writes) = &self.egress.at_most_once_writes
            && let Some(number) = self.write
        {
            let abandoned = || Arrival::Unknown("was abandoned before its response".into());
            writes.lock().end(number, self.arrival.take().unwrap_or_else(abandoned));
        }
    }
}

pub(crate) fn arrival_without_response(error: &EgressError) -> Arrival {
    Arrival::Unknown(format!("got no response ({error})"))
}

/// Combines the results of emails that were sent together. One unknown result makes the whole send
/// unknown.
pub(crate) fn arrival_of_emails(sent: &[Result<(), BrokerError>]) -> Arrival {
    match sent.iter().find(|result| result.as_ref().is_err_and(BrokerError::is_unconfirmed)) {
        Some(Err(error)) => Arrival::Unknown(format!("got no confirmation ({error})")),
        _ if sent.iter().any(Result::is_ok) => Arrival::Accepted,
        _ => Arrival::No,
    }
}
