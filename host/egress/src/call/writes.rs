//! Follows the writes of a plugin with `retry.at_most_once`, to tell whether any may have arrived.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::SystemTime;

use http::{Request, Response};
use outboxd_brokers::SendError;
use outboxd_core::in_doubt::Arrival;
use outboxd_core::pacing::Reply;
use outboxd_core::{one_line, request_line};

use super::budget::CallEgress;
use super::error::EgressError;
use super::target_health::Signal;
use crate::guard::destination::Destination;
use crate::http::body::{RequestBody, full, whole};

const LINE_BYTES_MAX: usize = 300;

/// The hash of a write's method, URL and body.
#[derive(Clone, Copy)]
struct Content(u64);

/// A request or an email in flight. Its result is unknown if this is dropped first.
pub(crate) struct Sending<'a> {
    egress: &'a CallEgress,
    /// `None` for a read.
    write: Option<usize>,
    arrival: Option<Arrival>,
}

impl CallEgress {
    /// Returns why the call must not be repeated, if it must not, and refuses any later write.
    #[doc(hidden)]
    pub fn close_writes(&self) -> Option<String> {
        Some(self.redactor.redact(&self.writes.as_ref()?.lock().close()?))
    }

    #[doc(hidden)]
    pub fn note_saved_checkpoint(&self) {
        self.writes.iter().for_each(|writes| writes.lock().save_checkpoint());
    }

    pub(crate) fn set_last_response(&self, write: Option<usize>) {
        self.writes.iter().for_each(|writes| writes.lock().set_last_response(write));
    }

    /// Reads a write's whole body, so that a repeat of it can be recognized.
    pub(crate) async fn identified(request: Request<RequestBody>) -> Result<Request<RequestBody>, EgressError> {
        let (mut head, body) = request.into_parts();
        let body = whole(body).await?;
        let mut hasher = DefaultHasher::new();
        (&head.method, &head.uri, &body).hash(&mut hasher);
        head.extensions.insert(Content(hasher.finish()));
        Ok(Request::from_parts(head, full(body)))
    }

    pub(crate) fn begin_request<B>(&self, request: &Request<B>, to: &Destination) -> Result<Sending<'_>, EgressError> {
        let line = || request_line(request.method().as_str(), &format!("{to}{}", request.uri().path()));
        let content = request.extensions().get::<Content>().map(|content| content.0);
        self.begin_sending((!request.method().is_safe()).then_some(line), content).map_err(EgressError::Denied)
    }

    pub(crate) fn begin_email(&self, recipients: impl FnOnce() -> String) -> Result<Sending<'_>, SendError> {
        self.begin_sending(Some(|| format!("the email to {}", recipients())), None).map_err(SendError::Denied)
    }

    fn begin_sending(
        &self,
        write: Option<impl FnOnce() -> String>,
        content: Option<u64>,
    ) -> Result<Sending<'_>, String> {
        self.set_last_response(None);
        // A secret that was cut in half would no longer be recognized.
        let shown = |what: String| one_line(&self.redactor.redact(&what), LINE_BYTES_MAX);
        let write = self.writes.as_ref().zip(write).map(|(writes, what)| writes.lock().begin(shown(what()), content));
        Ok(Sending { egress: self, write: write.transpose()?, arrival: None })
    }
}

impl Sending<'_> {
    pub(crate) fn end(mut self, arrival: impl FnOnce() -> Arrival) {
        self.arrival = self.write.map(|_| arrival());
    }

    pub(crate) fn end_with_response<B>(self, response: &Response<B>) {
        self.egress.set_last_response(self.write);
        self.end(|| {
            let (_, reply) = Signal::of(response.status(), response.headers(), SystemTime::now());
            Arrival::of_status(response.status().as_u16(), reply == Reply::Throttled)
        });
    }
}

impl Drop for Sending<'_> {
    fn drop(&mut self) {
        if let Some((writes, number)) = self.egress.writes.as_ref().zip(self.write) {
            let abandoned = || Arrival::Unknown("was abandoned before its response".into());
            writes.lock().end(number, self.arrival.take().unwrap_or_else(abandoned));
        }
    }
}

pub(crate) fn arrival_without_response(error: &EgressError) -> Arrival {
    Arrival::Unknown(format!("got no response ({error})"))
}

/// Returns the most doubtful result of emails that were sent together.
pub(crate) fn arrival_of_emails(sent: &[Result<(), SendError>]) -> Arrival {
    match sent.iter().find(|one| matches!(one, Err(SendError::Unknown(_)))) {
        Some(Err(error)) => Arrival::Unknown(format!("got no confirmation ({error})")),
        _ if sent.iter().any(Result::is_ok) => Arrival::Accepted,
        _ => Arrival::No,
    }
}
