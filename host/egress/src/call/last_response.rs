//! Tracks the last request of a call, whose response explains the call's outcome.
//!
//! Requests can overlap, so this keeps a request's whole record. A response is then never shown
//! with a request that it doesn't belong to. The last request to a customer endpoint is tracked
//! separately, because the customer may see its result.

use std::sync::Arc;

use outboxd_base::redact::RecordRedactor;
use outboxd_core::Clues;
use parking_lot::Mutex;

use super::error::EgressError;
use super::request_record::RequestRecord;

/// What a customer is shown for a request that was still waiting when the call ended.
const TIMED_OUT: &str = "No response: the request timed out";

#[derive(Default)]
pub(crate) struct LastResponse {
    /// The request that most recently started or got a response.
    last: Mutex<Option<Arc<RequestRecord>>>,
    /// The last request to the customer's endpoint.
    to_endpoint: Mutex<Option<Arc<RequestRecord>>>,
}

impl LastResponse {
    pub(crate) fn set(&self, record: &Arc<RequestRecord>) {
        *self.last.lock() = Some(record.clone());
    }

    pub(crate) fn has_request(&self) -> bool {
        self.last.lock().is_some()
    }

    pub(crate) fn mark_as_to_endpoint(&self, record: &Arc<RequestRecord>) {
        *self.to_endpoint.lock() = Some(record.clone());
    }

    /// Returns details for the history of a failed attempt. They describe the request to the
    /// endpoint if that failed, and otherwise the last request. `was_refused` means that the host
    /// refused a request, which doesn't count as a missing response.
    pub(crate) fn clues(&self, was_refused: bool) -> Option<Box<Clues>> {
        let to_endpoint = self.to_endpoint.lock().clone();
        let endpoint_accepted =
            to_endpoint.as_ref().is_some_and(|record| matches!(record.status(), Some(200..300)));
        let record = match to_endpoint {
            Some(record) if !endpoint_accepted => record,
            _ => self.last.lock().clone()?,
        };
        let request = Some(record.masked_line());
        // If the endpoint accepted its request, another request's missing response doesn't count.
        let unanswered = record.status().is_none() && !was_refused && !endpoint_accepted;
        Some(Box::new(Clues { request, unanswered, trace_id: None }))
    }

    /// Returns a message that says where the last response redirects to, if it is a redirect.
    pub(crate) fn redirect(&self) -> Option<String> {
        let record = self.last.lock().clone()?;
        let location = record.location(&RecordRedactor::new(&record.redactor, None))?;
        Some(format!("redirected to {location}"))
    }

    /// Returns the status of the last response, and the redacted start of its body.
    pub(crate) fn status_and_excerpt(&self) -> (Option<u16>, Option<String>) {
        self.last.lock().as_ref().map(|record| record.status_and_excerpt()).unwrap_or_default()
    }

    /// Returns the same for the request to the endpoint, or else the reason why it got no response.
    /// The endpoint's customer may see this.
    pub(crate) fn shown_to_customer(&self) -> (Option<u16>, Option<String>) {
        match &*self.to_endpoint.lock() {
            None => (None, None),
            Some(record) if record.status().is_some() => record.status_and_excerpt(),
            Some(record) => {
                let error = record.result().and_then(|result| result.as_ref().err());
                (None, Some(error.map_or(TIMED_OUT, describe_for_customer).into()))
            }
        }
    }
}

/// Describes why there is no response, without revealing anything internal.
fn describe_for_customer(error: &EgressError) -> &'static str {
    use EgressError::*;
    match error {
        // Telling these two apart would reveal which internal names exist.
        Denied(_) | Dns(_) => "No response: the host does not exist or is not allowed",
        Connect(_) | ConnectTimeout => "No response: could not connect",
        Tls(_) => "No response: the TLS handshake failed",
        Certificate(_) => "No response: the TLS certificate is invalid or not trusted",
        FirstByteTimeout | BetweenBytesTimeout | Timeout => TIMED_OUT,
        Closed(_) | UploadCut(_) => "No response: the connection was closed",
        Protocol(_) => "No response: the server did not send valid HTTP",
        _ => "No response: the request could not be sent",
    }
}

#[cfg(test)]
mod tests {
    use http::header::LOCATION;
    use http::{HeaderMap, Method, StatusCode};
    use outboxd_base::redact::Redactor;

    use super::*;

    impl LastResponse {
        fn start_request(
            &self,
            method: &Method,
            url: &str,
            redactor: &Redactor,
        ) -> Arc<RequestRecord> {
            let record = Arc::new(RequestRecord::new(method, url, redactor, None));
            self.set(&record);
            record
        }

        fn receive_head(&self, record: &Arc<RequestRecord>, status: u16) {
            record.capture_response_head(status.try_into().unwrap(), &HeaderMap::new());
            self.set(record);
        }
    }

    #[test]
    fn a_redirect_is_shown_without_credentials_until_the_next_request() {
        let last = LastResponse::default();
        let redactor = Redactor::default();
        redactor.watch_secret(&"Canary-7".into());
        for (location, shown) in [
            ("/hook/", "/hook/"),
            ("https://b.example/login?next=canary#canary", "https://b.example/login?next=***"),
            ("//shop:canary@b.example/hook", "//b.example/hook"),
            ("https://b.example/Canary-7/", "https://b.example/[secret]/"),
        ] {
            let record = last.start_request(&Method::POST, "https://a.example/hook", &redactor);
            assert_eq!(last.redirect(), None);

            record.capture_response_head(
                StatusCode::FOUND,
                &HeaderMap::from_iter([(LOCATION, location.parse().unwrap())]),
            );

            assert_eq!(last.redirect(), Some(format!("redirected to {shown}")));
        }
    }

    #[test]
    fn a_response_is_only_shown_with_its_own_request() {
        let last = LastResponse::default();
        let redactor = Redactor::default();
        let request = || last.clues(false).map(|clues| (clues.request.unwrap(), clues.unanswered));
        let first = last.start_request(&Method::GET, "https://a.example/1", &redactor);
        last.receive_head(&first, 200);

        let second = last.start_request(&Method::GET, "https://a.example/2", &redactor);
        first.capture_response_body(b"first");
        assert_eq!(
            (request(), last.status_and_excerpt()),
            (Some(("GET https://a.example/2".into(), true)), (None, None))
        );

        last.start_request(&Method::GET, "https://a.example/3", &redactor);
        last.receive_head(&second, 500);
        second.capture_response_body(b"second");
        assert_eq!(request(), Some(("GET https://a.example/2".into(), false)));
        assert_eq!(last.status_and_excerpt(), (Some(500), Some("second".into())));
    }
}
