//! Mock HTTP targets that return a test case's responses and record the requests.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use http::header::{HeaderName, HeaderValue};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use outboxd_base::exact_json::ExactJson;
use parking_lot::Mutex;
use serde::Deserialize;

use super::brokers::BrokerScript;
use crate::call::error::EgressError;
use crate::http::body::{IncomingBody, RequestBody};

/// The URL of a request as the guest wrote it, with secret placeholders. Test cases compare against this form.
#[derive(Clone)]
pub(crate) struct WrittenUrl(pub(crate) String);

/// A request as a record names it.
#[derive(Clone)]
pub(crate) struct RequestLine(pub(crate) String);

/// Mock targets that respond as a test case specifies.
pub struct Script {
    replies: Mutex<VecDeque<ScriptedReply>>,
    sent: Mutex<Vec<SentRequest>>,
    pub brokers: BrokerScript,
    /// Recorded responses with their request lines, which are used instead of `replies`.
    recorded: Option<Vec<(String, ScriptedReply)>>,
    used: Mutex<Vec<Option<usize>>>,
    pub(crate) fixed_time_ms: Option<u64>,
}

/// A mock response.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ScriptedReply {
    status: Option<u16>,
    headers: BTreeMap<String, String>,
    /// Text, or JSON that is sent as text.
    body: Option<ExactJson>,
    /// Fails the request instead of responding: `dns`, `connect`, `tls` or `timeout`.
    error: Option<String>,
}

/// A request that a plugin sent during a test case.
#[derive(Clone, Debug)]
pub struct SentRequest {
    pub method: String,
    pub url: String,
    pub headers: BTreeMap<String, String>,
    pub body: Bytes,
}

impl Script {
    /// Creates targets that return `replies` in order. Any further request fails to connect.
    pub fn new(replies: &[ScriptedReply], brokers: BrokerScript) -> Script {
        Script {
            replies: Mutex::new(replies.to_vec().into()),
            sent: Mutex::default(),
            brokers,
            recorded: None,
            used: Mutex::default(),
            fixed_time_ms: None,
        }
    }

    /// Creates targets that give each request the first unused response to the same request line, or else 200.
    #[doc(hidden)]
    pub fn replaying(
        recorded: Vec<(String, ScriptedReply)>,
        brokers: BrokerScript,
        fixed_time_ms: Option<u64>,
    ) -> Script {
        Script { recorded: Some(recorded), fixed_time_ms, ..Script::new(&[], brokers) }
    }

    /// For each request so far, the index of the recorded response that it got.
    #[doc(hidden)]
    pub fn used(&self) -> Vec<Option<usize>> {
        self.used.lock().clone()
    }

    fn next_reply(&self, line: &str) -> Option<ScriptedReply> {
        let Some(recorded) = &self.recorded else { return self.replies.lock().pop_front() };
        // A value is masked either for its form or because it is known, which may differ from one call to the next.
        let plain = |line: &str| line.replace(outboxd_base::redact::MASK, "***");
        let mut used = self.used.lock();
        let index = (0..recorded.len())
            .find(|index| plain(&recorded[*index].0) == plain(line) && !used.contains(&Some(*index)));
        used.push(index);
        Some(index.map(|index| recorded[index].1.clone()).unwrap_or_default())
    }

    /// All requests so far, in their order.
    pub fn sent(&self) -> Vec<SentRequest> {
        self.sent.lock().clone()
    }

    pub(crate) async fn answer(&self, request: Request<RequestBody>) -> Result<Response<IncomingBody>, EgressError> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let text = |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
        self.sent.lock().push(SentRequest {
            method: head.method.to_string(),
            url: head.extensions.get::<WrittenUrl>().map_or_else(|| head.uri.to_string(), |url| url.0.clone()),
            headers: head.headers.iter().map(|(name, value)| (name.to_string(), text(value))).collect(),
            body,
        });
        let reply = self.next_reply(head.extensions.get::<RequestLine>().map_or("", |line| &line.0));
        let nowhere = || EgressError::Connect("the test case has no mock response left".into());
        reply.ok_or_else(nowhere)?.to_response()
    }
}

impl ScriptedReply {
    /// Rejects a reply that no real target could send. The error explains why.
    pub fn check(&self) -> Result<(), String> {
        if let Some(status) = self.status.filter(|status| !(200..=599).contains(status)) {
            return Err(format!("a reply's status {status} is not between 200 and 599"));
        }
        match self.error.as_deref() {
            None | Some("dns" | "connect" | "tls" | "timeout") => Ok(()),
            Some(error) => {
                Err(format!("a reply's error {error:?} is not one of \"dns\", \"connect\", \"tls\", \"timeout\""))
            }
        }
    }

    fn to_response(&self) -> Result<Response<IncomingBody>, EgressError> {
        match self.error.as_deref() {
            None => {}
            Some("dns") => return Err(EgressError::Dns("mocked by the test case".into())),
            Some("tls") => return Err(EgressError::Tls("mocked by the test case".into())),
            Some("timeout") => return Err(EgressError::FirstByteTimeout),
            Some(_) => return Err(EgressError::Connect("mocked by the test case".into())),
        }
        let text = self.body.as_ref().map(ExactJson::text).unwrap_or_default();
        let body = Full::new(Bytes::from(text)).map_err(|never| match never {}).boxed_unsync();
        let mut response = Response::new(body);
        *response.status_mut() = StatusCode::from_u16(self.status.unwrap_or(200)).unwrap_or(StatusCode::OK);
        for (name, value) in &self.headers {
            let name = name.parse::<HeaderName>().ok().zip(HeaderValue::from_str(value).ok());
            let Some((name, value)) = name else {
                return Err(EgressError::Protocol("a header of the test case's mock response is not valid".into()));
            };
            response.headers_mut().append(name, value);
        }
        Ok(response)
    }
}
