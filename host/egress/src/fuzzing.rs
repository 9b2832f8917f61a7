//! The entrances of `plugin::fuzzing` that lead into this folder.

use std::sync::{Arc, LazyLock};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};

use super::call::budget::CallEgress;
use super::call::gateway::Gateway;
use super::call::limits::Limits;
use super::call::target_health::Signal;
pub use super::credentials::fuzzing::{account_key, token_response};
use super::guard::destination::{Destination, HostPattern};
use super::guard::policy::EgressPolicy;
use super::http::aws::resign;
use super::http::aws::sigv4::AwsSigner;
use super::http::connector::Connector;
use super::http::dns::{Lookups, SystemResolver};
use super::http::proxy::tunnel;
use super::http::receipt::RawStatus;
use super::http::tls::{TlsRoots, client_config};

/// Nothing is ever sent through it.
static CONNECTOR: LazyLock<Connector> = LazyLock::new(|| Connector {
    guard: Arc::default(),
    tls: client_config(&TlsRoots::default()).expect("the authorities that are compiled in"),
    lookups: Lookups::new(Arc::new(SystemResolver)),
    proxies: Arc::default(),
});

/// Checks that a plugin with these granted hosts may send a request there.
pub fn admitted(hosts: &[HostPattern], method: &Method, uri: &Uri) -> Result<Destination, String> {
    let policy = EgressPolicy { hosts: hosts.to_vec(), ..EgressPolicy::default() };
    policy.admit(method, uri).map_err(|error| error.to_string())
}

/// The header `authorization` of a request to a service of AWS, with a fixed key and time.
pub fn aws_authorization(service: &str, mut head: Parts, body: &[u8]) -> Option<HeaderValue> {
    let signer =
        AwsSigner { region: "eu".into(), service: service.into(), key_id: "id".into(), secret_key: "key".into() };
    signer.sign(&mut head, body, UNIX_EPOCH).ok()?;
    head.headers.remove("authorization")
}

/// The region and the service in an SDK's own signature.
pub fn aws_scope(authorization: &str) -> Option<(&str, &str)> {
    resign::written_scope(authorization)
}

/// The content of an `aws-chunked` upload. Its trailers move to `headers`.
pub fn without_chunks(headers: &mut HeaderMap, body: &[u8]) -> Option<Bytes> {
    resign::without_chunks(headers, Bytes::copy_from_slice(body)).ok()
}

/// The status of a proxy's response to `CONNECT`, or None while its head is incomplete.
pub fn tunnel_status(bytes: &[u8]) -> Result<Option<u16>, &'static str> {
    tunnel::status(bytes)
}

/// The URL that goes out for a guest's text, if the secret `KEY` is granted for one host.
pub fn filled_url(written: &str, secret: &str, bound_to: HostPattern) -> Result<Uri, String> {
    let policy = EgressPolicy { secrets: [("KEY".into(), vec![bound_to])].into(), ..EgressPolicy::default() };
    let secrets = [("KEY".into(), secret.into())].into_iter().collect();
    let gateway = Gateway::new(
        policy,
        secrets,
        Default::default(),
        &Default::default(),
        CONNECTOR.clone(),
        Arc::default(),
        Default::default(),
    );
    let egress = CallEgress::new(gateway, &Limits::default(), Default::default(), None, None);
    egress.url(written).map(|url| url.uri).map_err(|error| error.to_string())
}

/// The status that the first bytes of an answer tell.
pub fn raw_status(bytes: &[u8]) -> Option<StatusCode> {
    let mut raw = RawStatus::default();
    raw.scan(bytes);
    raw.status()
}

/// The wait that an answer asks for, at a fixed time.
pub fn retry_after(status: StatusCode, headers: &HeaderMap) -> Option<Duration> {
    Signal::of(status, headers, UNIX_EPOCH).0.retry_after
}
