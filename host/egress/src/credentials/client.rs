//! The HTTP client for token endpoints.
//!
//! The operator configures a token endpoint, like the database, so it may have a private address.
//! No plugin can use this client. It follows no redirects and keeps no connections.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{
    ACCEPT, ACCEPT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, HeaderValue, RETRY_AFTER, USER_AGENT,
};
use http::request::Builder;
use http::response::Parts;
use http::{Method, Request, StatusCode};
use http_body::Body as _;
use outboxd_base::redact::Redactor;
use outboxd_core::one_line;
use secrecy::SecretString;
use serde_json::Value;

use super::options::Endpoint;
use crate::call::error::EgressError;
use crate::call::target_health::parse_retry_after;
use crate::guard::addresses::AddressGuard;
use crate::http::body::full;
use crate::http::connection::{Connection, SendError, to_origin_form};
use crate::http::connector::Connector;
use crate::http::dns::{Lookups, SystemResolver};
use crate::http::failure;
use crate::http::proxy::Proxies;
use crate::http::socket::Socket;
use crate::http::tls::{TlsRoots, client_config};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 256 << 10;
/// The most characters of an endpoint's error description that our error quotes.
const DESCRIPTION_CHARS_MAX: usize = 300;

/// A token request is never resent, so it passes `None` to [`Connection::send`]. That still needs a
/// type.
type Reconnect = fn() -> BoxFuture<'static, Result<Socket, EgressError>>;

/// The reason why a fetch got no token.
#[derive(Clone, Debug, Default)]
pub(super) struct FetchError {
    pub(super) why: String,
    /// The endpoint rejected the credential's secret or settings, and may lock the client if that
    /// is repeated.
    pub(super) is_rejection: bool,
    /// The endpoint's `Retry-After`, or zero.
    pub(super) retry_after: Duration,
}

impl From<String> for FetchError {
    fn from(why: String) -> FetchError {
        FetchError { why, ..FetchError::default() }
    }
}

impl From<&str> for FetchError {
    fn from(why: &str) -> FetchError {
        why.to_owned().into()
    }
}

/// Builds the connector at the first fetch, because most commands never fetch a token.
#[derive(Default)]
pub(super) struct LazyConnector {
    pub(super) roots: TlsRoots,
    pub(super) proxies: Arc<Proxies>,
    pub(super) connector: OnceLock<Connector>,
}

impl LazyConnector {
    pub(super) fn connector(&self) -> Result<Connector, String> {
        if let Some(connector) = self.connector.get() {
            return Ok(connector.clone());
        }
        // Grant every network, so that SSRF protection allows any address.
        let private_networks =
            ["0.0.0.0/0", "::/0"].iter().filter_map(|network| network.parse().ok()).collect();
        let connector = Connector {
            guard: Arc::new(AddressGuard { private_networks, ..AddressGuard::default() }),
            tls: client_config(&self.roots)?,
            lookups: Lookups::new(Arc::new(SystemResolver)),
            proxies: self.proxies.clone(),
        };
        Ok(self.connector.get_or_init(|| connector).clone())
    }
}

/// Makes the requests of one fetch.
pub(super) struct TokenClient {
    pub(super) connector: Connector,
    pub(super) redactor: Redactor,
}

impl TokenClient {
    /// Redacts a value from this fetch's errors. An endpoint may echo what it was sent.
    pub(super) fn hide_in_errors(&self, secret: &str) {
        self.redactor.watch_secret(&SecretString::from(secret));
    }

    /// Posts a form, and returns the body of a successful response.
    pub(super) async fn post(
        &self,
        endpoint: &Endpoint,
        request: Builder,
        form: &[(&str, &str)],
    ) -> Result<String, FetchError> {
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
        let request =
            request.method(Method::POST).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        self.send(endpoint, request, body).await
    }

    /// Returns the body of a successful response.
    pub(super) async fn send(
        &self,
        endpoint: &Endpoint,
        request: Builder,
        body: String,
    ) -> Result<String, FetchError> {
        let request = request.uri(endpoint.uri.clone()).body(Bytes::from(body));
        let request =
            request.map_err(|_| format!("a header for {endpoint} contains a control character"))?;
        match self.exchange(endpoint, request).await {
            Ok((head, body)) if head.status.is_success() => Ok(body),
            Ok((head, body)) => Err(FetchError {
                why: describe_failure(
                    endpoint,
                    head.status,
                    &self.redactor.redact(&error_description(&body)),
                ),
                is_rejection: matches!(head.status.as_u16(), 400 | 401 | 403),
                retry_after: head
                    .headers
                    .get(RETRY_AFTER)
                    .and_then(|value| parse_retry_after(value, SystemTime::now()))
                    .unwrap_or_default(),
            }),
            Err(error) => Err(format!("cannot reach {endpoint}: {error}").into()),
        }
    }

    /// Sends a request on a new connection, and reads the whole response.
    async fn exchange(
        &self,
        endpoint: &Endpoint,
        mut request: Request<Bytes>,
    ) -> Result<(Parts, String), EgressError> {
        to_origin_form(&mut request, &endpoint.destination);
        if request.method() != Method::GET {
            let length = request.body().len();
            request.headers_mut().insert(CONTENT_LENGTH, length.into());
        }
        let headers = request.headers_mut();
        headers.insert(
            USER_AGENT,
            HeaderValue::from_static(concat!("outboxd/", env!("CARGO_PKG_VERSION"))),
        );
        headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        headers.entry(ACCEPT).or_insert(HeaderValue::from_static("*/*"));

        let socket = self.connector.connect(&endpoint.destination, CONNECT_TIMEOUT).await?;
        let mut connection = Connection::handshake(socket).await?;
        let (head, mut body) = match connection.send(request.map(full), None::<Reconnect>).await {
            Ok(response) => response.into_parts(),
            Err(SendError::Unwritten(_, error) | SendError::Failed(error)) => return Err(error),
        };
        let mut bytes = Vec::new();
        loop {
            let frame = poll_fn(|cx| {
                // The connection has no task of its own, so it reads only while it is driven.
                connection.drive(cx);
                Pin::new(&mut body).poll_frame(cx)
            });
            let Some(frame) = frame.await else {
                return Ok((head, String::from_utf8_lossy(&bytes).into()));
            };
            let frame = frame
                .map_err(|error| failure::of_exchange(&error, "in the middle of its response"))?;
            bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
            if bytes.len() > RESPONSE_BYTES_MAX {
                return Err(EgressError::Protocol("the response is too large for a token".into()));
            }
        }
    }
}

/// Describes an unsuccessful response, with advice on what to check.
fn describe_failure(endpoint: &Endpoint, status: StatusCode, description: &str) -> String {
    let description = match one_line(description, DESCRIPTION_CHARS_MAX) {
        text if text.is_empty() => text,
        text => format!(" ({text})"),
    };
    let advice = match status.as_u16() {
        300..=399 => "; redirects are not followed, so configure the final URL",
        404 | 405 => "; check the URL",
        400..=403 => "; check the credential's settings and secrets",
        _ => "",
    };
    format!("{endpoint} responded {}{description}{advice}", status.as_u16())
}

/// Describes a successful response that lacks the field `name`.
pub(super) fn describe_missing_field(endpoint: &Endpoint, body: &str, name: &str) -> String {
    let description = one_line(&error_description(body), DESCRIPTION_CHARS_MAX);
    let advice = if description.is_empty() { "check the URL" } else { description.as_str() };
    format!("the response of {endpoint} has no {name}; {advice}")
}

/// Returns the error code and description in a response. The rest of a body is never quoted: it may
/// contain a token.
fn error_description(body: &str) -> String {
    let json: Value = serde_json::from_str(body).unwrap_or_default();
    let fields = ["error", "error_description", "Code", "code", "Message", "message"];
    let in_json = fields.into_iter().filter_map(|name| json[name].as_str().map(str::to_owned));
    let in_xml = ["Code", "Message"].into_iter().filter_map(|name| xml_text(body, name));
    in_json.chain(in_xml).collect::<Vec<_>>().join(": ")
}

/// Returns the text of the first element with this name.
pub(super) fn xml_text(xml: &str, name: &str) -> Option<String> {
    let document = roxmltree::Document::parse(xml.trim()).ok()?;
    let element = document.descendants().find(|node| node.tag_name().name() == name)?;
    element.text().map(|text| text.trim().to_owned())
}
