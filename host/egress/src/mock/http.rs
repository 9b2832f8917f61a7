//! Mock HTTP targets that record a plugin's requests and return prepared responses.
//!
//! A [`Script`] has two modes. For a test case, it returns the test case's responses in order. For
//! a *replay*, it has the responses that an earlier attempt recorded, and finds the right one by
//! the *request line*: the method and the URL. Dry runs and comparisons of two plugin versions use
//! replays.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use http::header::{HeaderName, HeaderValue};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use outboxd_base::exact_json::ExactJson;
use outboxd_core::{ENDPOINT_URL, masked_request_line};
use parking_lot::Mutex;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use super::brokers::BrokerScript;
use crate::call::error::EgressError;
use crate::http::body::{IncomingBody, RequestBody};
use crate::http::signature::SignatureFormat;

/// The URL of a request as the guest wrote it, with secret placeholders. Test cases compare against
/// this form.
#[derive(Clone)]
pub(crate) struct WrittenUrl(pub(crate) String);

/// A request's method and URL in the form that a message's history records. A replay finds its
/// response by it.
#[derive(Clone)]
pub(crate) struct RequestLine(pub(crate) String);

/// Mock targets that respond as a test case specifies.
pub struct Script {
    replies: Mutex<VecDeque<ScriptedReply>>,
    received: Mutex<Vec<Received>>,
    signing_keys: Mutex<BTreeSet<String>>,
    pub brokers: BrokerScript,
    /// Recorded responses with their request lines, which are used instead of `replies`.
    recorded: Option<Vec<(String, ScriptedReply)>>,
    /// For each request so far, the index in `recorded` of the response that it got.
    used: Mutex<Vec<Option<usize>>>,
    /// Despite its name, this is set only in a comparison of two plugin versions. A dry run is also
    /// a replay, but has only `recorded`.
    pub(crate) replay: Option<Replay>,
}

/// Settings that make a call repeatable, so that two plugin versions can be compared.
#[derive(Clone, Copy)]
pub struct Replay {
    /// The time that the guest's clock starts at, which also seeds its random numbers. Milliseconds
    /// since the epoch.
    pub time_ms: u64,
    /// How much the clock advances each time that it is read. Milliseconds.
    pub step_ms: u64,
    /// Is mixed into every signature, and into every secret that the guest reads. A second run with
    /// another salt shows which fields depend on them.
    pub salt: &'static str,
}

/// A request with everything that a target would see of it.
#[derive(Clone)]
pub struct Received {
    pub request: SentRequest,
    /// Unlike `request.headers`, this has each value of a repeated header. For a customer's
    /// endpoint, it also has the signature headers, if the manifest defines its own format.
    pub headers: Vec<(String, String)>,
    /// The name of the credential that the host would add.
    pub credential: Option<String>,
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
            received: Mutex::default(),
            signing_keys: Mutex::default(),
            brokers,
            recorded: None,
            used: Mutex::default(),
            replay: None,
        }
    }

    /// Creates targets that give each request the first unused response to the same request line,
    /// or else 200.
    pub fn replaying(
        recorded: Vec<(String, ScriptedReply)>,
        brokers: BrokerScript,
        replay: Option<Replay>,
    ) -> Script {
        Script { recorded: Some(recorded), replay, ..Script::new(&[], brokers) }
    }

    /// For each request so far, the index of the recorded response that it got.
    pub fn used(&self) -> Vec<Option<usize>> {
        self.used.lock().clone()
    }

    /// Returns the response to a request. A replay looks for an unused recorded response, and
    /// compares the request lines in three ways, from strict to loose.
    fn next_reply(&self, line: &str) -> Option<ScriptedReply> {
        let Some(recorded) = &self.recorded else { return self.replies.lock().pop_front() };
        // A value is masked as `***` if it looks like a token, or as `[secret]` if it is a known
        // secret. That may differ from one call to the next, so treat the two alike.
        let with_same_masks = |line: &str| line.replace(outboxd_base::redact::MASK, "***");
        // A recorded URL may lack the values that came from the message, such as the `7` in
        // `?order=7`, and a new version may send other values. So ignore them.
        let without_values = |line: &str| masked_request_line(&with_same_masks(line));
        // A path may contain a timestamp. Only a comparison ignores digits, because it then checks
        // that nothing else differs.
        let without_digits =
            |line: &str| without_values(line).replace(|char: char| char.is_ascii_digit(), "0");
        let is_comparison = self.replay.is_some();

        let mut used = self.used.lock();
        let find_unused = |normalize: &dyn Fn(&str) -> String| {
            let wanted = normalize(line);
            (0..recorded.len()).find(|index| {
                !used.contains(&Some(*index)) && normalize(&recorded[*index].0) == wanted
            })
        };
        let mut index = find_unused(&with_same_masks).or_else(|| find_unused(&without_values));
        if index.is_none() && is_comparison {
            index = find_unused(&without_digits);
        }
        used.push(index);
        // Without a match, the response is an empty 200.
        Some(index.map(|index| recorded[index].1.clone()).unwrap_or_default())
    }

    /// All requests so far, in their order.
    pub fn sent(&self) -> Vec<SentRequest> {
        self.received().into_iter().map(|received| received.request).collect()
    }

    pub fn received(&self) -> Vec<Received> {
        self.received.lock().clone()
    }

    /// The names of the secrets that have signed something in a comparison.
    pub fn signing_keys(&self) -> BTreeSet<String> {
        self.signing_keys.lock().clone()
    }

    /// Returns the `real` signature, or a repeatable substitute of the same length in a comparison.
    /// The substitute depends on the name of the key, because the key itself may be absent and some
    /// algorithms are randomized.
    pub(crate) fn signature(
        &self,
        real: Vec<u8>,
        name: &str,
        algorithm: &str,
        data: &[u8],
    ) -> Vec<u8> {
        let Some(Replay { salt, .. }) = self.replay else { return real };
        self.signing_keys.lock().insert(name.into());
        let digest = Sha256::new()
            .chain_update([salt, name, algorithm, ""].join("\n"))
            .chain_update(data)
            .finalize();
        digest.iter().copied().cycle().take(real.len()).collect()
    }

    /// Records a request, and returns its mock response. `endpoint_signature` is the manifest's own
    /// signature format for customer endpoints, if it has one.
    pub(crate) async fn respond(
        &self,
        request: Request<RequestBody>,
        credential: Option<String>,
        endpoint_signature: Option<&SignatureFormat>,
    ) -> Result<Response<IncomingBody>, EgressError> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let text = |name: &HeaderName, value: &[u8]| {
            (name.to_string(), String::from_utf8_lossy(value).into_owned())
        };
        let mut headers =
            Vec::from_iter(head.headers.iter().map(|(name, value)| text(name, value.as_bytes())));
        let request = SentRequest {
            method: head.method.to_string(),
            url: head
                .extensions
                .get::<WrittenUrl>()
                .map_or_else(|| head.uri.to_string(), |url| url.0.clone()),
            headers: headers.iter().cloned().collect(),
            body,
        };
        let is_for_endpoint = head.uri == ENDPOINT_URL;
        if is_for_endpoint && let Some(format) = endpoint_signature {
            // Sign with a dummy ID and timestamp, and with two dummy secrets, as during a rotation.
            let signed = format.sign(
                &["whsec_bmV3".into(), "whsec_b2xk".into()],
                ("ID", "0"),
                &request.body,
            );
            headers.extend(signed.iter().flatten().map(|(name, value)| text(name, value)));
        }
        self.received.lock().push(Received { request, headers, credential });
        let reply =
            self.next_reply(head.extensions.get::<RequestLine>().map_or("", |line| &line.0));
        let no_response_left =
            || EgressError::Connect("the test case has no mock response left".into());
        reply.ok_or_else(no_response_left)?.to_response()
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
            Some(error) => Err(format!(
                "a reply's error {error:?} is not one of \"dns\", \"connect\", \"tls\", \"timeout\""
            )),
        }
    }

    pub(super) fn success(content_type: &str, body: String) -> ScriptedReply {
        let headers = BTreeMap::from([("content-type".into(), content_type.into())]);
        ScriptedReply { headers, body: Some(ExactJson::String(body)), ..ScriptedReply::default() }
    }

    pub(super) fn is_success(&self) -> bool {
        self.error.is_none() && self.status.is_none_or(|status| status < 300)
    }

    pub(super) fn to_response(&self) -> Result<Response<IncomingBody>, EgressError> {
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
        *response.status_mut() =
            StatusCode::from_u16(self.status.unwrap_or(200)).unwrap_or(StatusCode::OK);
        for (name, value) in &self.headers {
            let header = name.parse::<HeaderName>().ok().zip(HeaderValue::from_str(value).ok());
            let Some((name, value)) = header else {
                return Err(EgressError::Protocol(
                    "a header of the test case's mock response is not valid".into(),
                ));
            };
            response.headers_mut().append(name, value);
        }
        Ok(response)
    }
}
