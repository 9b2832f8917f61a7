//! Sends requests to the customer endpoint that the current message is for.
//!
//! A plugin sends them to the fixed URL [`ENDPOINT_URL`]. The host substitutes the real URL, adds
//! the endpoint's headers, and signs the body as Standard Webhooks specifies. So the plugin sees no
//! secret, and gets no signature that it could send elsewhere.
//!
//! Customers choose these URLs and headers. The host therefore fills in no secret's placeholder and
//! applies no credential.

use std::sync::{Arc, LazyLock};
use std::time::SystemTime;

use http::header::{HeaderMap, HeaderName, HeaderValue};
use http::{Method, Request, Uri};
use ipnet::IpNet;
use outboxd_base::endpoints::Recipient;
use outboxd_core::endpoint_rules::TEST_HEADER;
use outboxd_core::{Contact, ENDPOINT_URL, safe_text};
use secrecy::SecretString;

use super::body::{RequestBody, full};
use super::connector::Connector;
use super::signature::SignatureFormat;
use super::url::{Url, parse};
use crate::call::blame::Asked;
use crate::call::error::EgressError;
use crate::call::gateway::{EndpointRoute, Gateway, Transport};
use crate::call::state::CallEgress;
use crate::guard::addresses::AddressGuard;
use crate::guard::destination::Destination;
use crate::guard::policy::{self, is_reserved_header};
use crate::secrets::WrongKind;

/// Marks a request that goes to an endpoint.
#[derive(Clone)]
pub(crate) struct ToEndpoint(pub(crate) Arc<Recipient>);

/// What a manifest says about the requests to endpoints.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct EndpointOptions {
    /// Set if endpoints have grants of their own. The handler's private networks and addresses then
    /// don't apply to them.
    pub private_networks: Option<Vec<IpNet>>,
    /// A signature to add besides the one of Standard Webhooks.
    pub signature: Option<SignatureFormat>,
}

impl Gateway {
    /// Returns a gateway that sends to endpoints with these options.
    pub fn with_endpoints(&self, options: EndpointOptions) -> Arc<Self> {
        let endpoint_route =
            options.private_networks.and_then(|networks| self.route_to_endpoints(networks));
        Arc::new(Gateway { endpoint_route, endpoint_signature: options.signature, ..self.clone() })
    }

    /// Builds the connector and pool for endpoints. A mock transport opens no connections, so it
    /// gets `None`.
    fn route_to_endpoints(&self, private_networks: Vec<IpNet>) -> Option<EndpointRoute> {
        let Transport::Network(pool) = &self.transport else { return None };
        let guard = AddressGuard {
            private_networks,
            literals: self
                .policy
                .endpoint_hosts
                .iter()
                .filter(|host| host.literal().is_some())
                .cloned()
                .collect(),
            is_for_endpoints: true,
            ..AddressGuard::clone(&self.connector.guard)
        };
        let connector = Connector { guard: Arc::new(guard), ..self.connector.clone() };
        Some(EndpointRoute { connector, pool: pool.sibling() })
    }
}

impl CallEgress {
    /// Returns whether the call has tried a request to its endpoint.
    pub fn has_contacted_endpoint(&self) -> bool {
        self.recipient.as_ref().is_some_and(|endpoint| *endpoint.contact.lock() != Contact::None)
    }

    /// Returns whether a request is addressed to the current endpoint.
    pub(crate) fn is_for_endpoint(&self, url: &Url) -> bool {
        let has_endpoints = !self.gateway.policy.endpoint_hosts.is_empty();
        has_endpoints && url.uri == ENDPOINT_URL
    }

    /// Checks a request to the current endpoint. Returns its real destination and URL, and its
    /// headers with those of the endpoint added.
    pub(crate) fn rewrite_for_endpoint(
        &self,
        method: &Method,
        url: &Url,
        mut headers: HeaderMap,
    ) -> Result<(Destination, Uri, HeaderMap), EgressError> {
        let Some(endpoint) = &self.recipient else {
            // A test case has no endpoint, so its mock target gets the request as the plugin wrote
            // it.
            let is_mocked = matches!(self.gateway.transport, Transport::Mock(_));
            if is_mocked && let Ok(destination) = Destination::of(&url.uri) {
                return Ok((destination, url.uri.clone(), headers));
            }
            let why = "only a running relay sends to endpoints; simulate a response, or send a test event";
            return Err(self.noted(EgressError::Denied(why.into())));
        };
        // The request counts as unanswered until a response arrives, also if it is refused below.
        *endpoint.contact.lock() = Contact::Unanswered;
        let admit = || -> Result<_, EgressError> {
            let invalid = || {
                EgressError::Denied(
                    "the endpoint's URL is invalid; percent-encode special characters".into(),
                )
            };
            let uri = parse(&endpoint.url).ok_or_else(invalid)?;
            let destination = self.gateway.policy.admit_endpoint(method, &uri)?;
            add_headers(&mut headers, endpoint)?;
            Ok((destination, uri, policy::strip_reserved_headers(headers)?))
        };
        // Record a refusal as caused by the endpoint, so that the plugin isn't blamed for it.
        admit().map_err(|error| self.noted_about(error, Asked::Endpoint))
    }

    /// Tells the redactor about the endpoint's URL, headers and secrets, which its response could
    /// echo.
    pub(crate) fn watch_endpoint(&self, endpoint: &Recipient) {
        self.redactor.watch_endpoint_url(&endpoint.url);
        for value in endpoint.headers.values() {
            self.redactor.watch_secret(&SecretString::from(value.as_str()));
        }
        endpoint.secrets.iter().for_each(|secret| self.redactor.watch_secret(secret));
    }

    /// Buffers the body, up to `limits.upload`, and replaces the request's signature headers.
    pub(crate) async fn sign_for_endpoint(
        &self,
        endpoint: &Recipient,
        request: Request<RequestBody>,
    ) -> Result<Request<RequestBody>, EgressError> {
        let (mut head, body) = request.into_parts();
        let body = self.buffer_body(body).await?;
        let id = self.claim.as_ref().map(|claim| claim.message.id.to_string()).unwrap_or_default();
        let timestamp =
            SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs()).to_string();
        if self.claim.as_ref().is_some_and(|claim| claim.message.header(TEST_HEADER).is_some()) {
            head.headers.insert("webhook-test", HeaderValue::from_static("true"));
        }
        static STANDARD: LazyLock<SignatureFormat> = LazyLock::new(SignatureFormat::standard);
        // Sign in the standard format, and also in the manifest's own if it has one.
        for format in [&*STANDARD].into_iter().chain(&self.gateway.endpoint_signature) {
            let headers =
                format.sign(&endpoint.secrets, (&id, &timestamp), &body).map_err(|WrongKind| {
                    EgressError::Denied("the endpoint's secret is empty; rotate it".into())
                })?;
            for (name, value) in headers {
                let value = HeaderValue::try_from(value)
                    .map_err(|error| EgressError::Malformed(error.to_string()))?;
                head.headers.insert(name, value);
            }
        }
        Ok(Request::from_parts(head, full(body)))
    }
}

/// Adds the endpoint's headers, except for those that frame, describe or identify the message.
fn add_headers(headers: &mut HeaderMap, endpoint: &Recipient) -> Result<(), EgressError> {
    if headers.len() + endpoint.headers.len() > policy::HEADERS_MAX {
        return Err(EgressError::HeadersTooLarge);
    }
    for (name, value) in &endpoint.headers {
        let parsed =
            name.parse::<HeaderName>().ok().zip(HeaderValue::from_bytes(value.as_bytes()).ok());
        let (name, mut value) = parsed.ok_or_else(|| {
            EgressError::Denied(format!(
                "the endpoint's header {:?} has an invalid name or value",
                safe_text(name, 80)
            ))
        })?;
        let is_protected =
            matches!(name.as_str(), "content-type" | "content-encoding" | "idempotency-key")
                || name.as_str().starts_with("webhook-");
        if !is_protected && !is_reserved_header(&name) {
            value.set_sensitive(true);
            headers.insert(name, value);
        }
    }
    Ok(())
}
