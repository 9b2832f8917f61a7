//! Checks requests against a plugin's grants: destinations, headers and secret placeholders.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use http::header::{self, HeaderMap, HeaderName};
use http::{Method, Uri};
use outboxd_core::{TopicPattern, safe_text};

use super::credentials::CredentialGrant;
use super::destination::{Destination, HostPattern};
use super::tcp_peer::TcpPeer;
use crate::call::error::EgressError;

pub(crate) const URL_BYTES_MAX: usize = 8 << 10;
pub(crate) const HEADERS_MAX: usize = 100;
pub(crate) const HEADER_BYTES_MAX: usize = 64 << 10;

pub(crate) const ENDPOINT_ADVICE: &str =
    "change the endpoint's URL, since whatever grants.endpoints allows is open to every customer";

/// A plugin's network grants. Checking them needs only the request itself, without DNS or other
/// I/O.
#[derive(Clone, Debug, Default)]
pub struct EgressPolicy {
    /// The destinations for HTTP requests.
    pub hosts: Vec<HostPattern>,
    /// The destinations that customer endpoints may have. Empty unless the manifest has
    /// `endpoints`.
    pub endpoint_hosts: Vec<HostPattern>,
    /// For each granted secret, the destinations that it may be sent to. A secret with none is for
    /// signing only.
    pub secrets: BTreeMap<String, Vec<HostPattern>>,
    pub credentials: Vec<Arc<CredentialGrant>>,
    /// The peers for raw TCP connections.
    pub tcp: Vec<TcpPeer>,
    /// For each granted broker, the destinations that the plugin may send to.
    pub brokers: BTreeMap<String, Vec<TopicPattern>>,
    /// Whether a batch may have several messages of an ordered key. A broker then gets them in
    /// order.
    pub batches_have_runs: bool,
    pub manifest: ManifestName,
}

/// The name of the manifest, for error messages.
#[derive(Clone, Debug, Default)]
pub struct ManifestName(pub String);

impl fmt::Display for ManifestName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "the plugin's manifest" } else { &self.0 })
    }
}

impl EgressPolicy {
    /// Checks that a request's method and URI are allowed, and returns its destination.
    pub(crate) fn admit(&self, method: &Method, uri: &Uri) -> Result<Destination, EgressError> {
        Self::admit_among(&self.hosts, method, uri, |destination| {
            format!("to allow it, add \"{destination}\" to [grants] hosts of {}", self.manifest)
        })
    }

    /// Like [`Self::admit`], for the URL of a customer endpoint.
    pub(crate) fn admit_endpoint(
        &self,
        method: &Method,
        uri: &Uri,
    ) -> Result<Destination, EgressError> {
        Self::admit_among(&self.endpoint_hosts, method, uri, |_| ENDPOINT_ADVICE.into())
    }

    fn admit_among(
        hosts: &[HostPattern],
        method: &Method,
        uri: &Uri,
        advice: impl Fn(&Destination) -> String,
    ) -> Result<Destination, EgressError> {
        let refuse = |why: String| Err(EgressError::Denied(why));
        if *method == Method::CONNECT || *method == Method::TRACE {
            return refuse(format!("method {method} is not for plugins"));
        }
        let path = uri.path_and_query().map_or("", |path| path.as_str());
        if uri.authority().map_or(0, |authority| authority.as_str().len()) + path.len()
            > URL_BYTES_MAX
        {
            return Err(EgressError::UrlTooLong);
        }
        // The path goes into the request line, where an absolute URL would name another host than
        // the one that is checked.
        let is_relative = path.is_empty() || path.starts_with(['/', '?']);
        if !is_relative {
            return refuse(format!("{:?} is not a valid path", shorten(path)));
        }
        let destination = Destination::of(uri).map_err(EgressError::Denied)?;
        if !hosts.iter().any(|pattern| pattern.matches(&destination)) {
            return refuse(format!("{destination} is not granted; {}", advice(&destination)));
        }
        Ok(destination)
    }

    /// Checks that the placeholder of `secret` may be filled in a request to `destination`; the
    /// error says why not.
    pub(crate) fn check_secret_grant(
        &self,
        secret: &str,
        destination: &Destination,
    ) -> Result<(), String> {
        let granted_hosts = self.secrets.get(secret);
        if granted_hosts
            .is_some_and(|hosts| hosts.iter().any(|pattern| pattern.matches(destination)))
        {
            return Ok(());
        }
        let name = safe_text(secret, 64);
        let manifest = &self.manifest;
        let line = format!("{name} = [\"{destination}\"]");
        Err(match granted_hosts {
            None => format!(
                "secret {name:?} is not granted for {destination}; to allow it, add `{line}` to [grants.secrets] of {manifest}"
            ),
            Some(_) => format!(
                "secret {name:?} is not granted for {destination}; to allow it, add \"{destination}\" to {name} in [grants.secrets] of {manifest}"
            ),
        })
    }
}

/// Shortens a string for an error message.
fn shorten(text: &str) -> &str {
    &text[..text.floor_char_boundary(80)]
}

/// Returns whether a header is reserved for the host, because it controls the connection or frames
/// the body.
pub fn is_reserved_header(name: &HeaderName) -> bool {
    const RESERVED: [HeaderName; 9] = [
        header::HOST,
        header::CONTENT_LENGTH,
        header::CONNECTION,
        header::TRANSFER_ENCODING,
        header::TE,
        header::TRAILER,
        header::UPGRADE,
        header::EXPECT,
        header::PROXY_AUTHENTICATE,
    ];
    RESERVED.contains(name)
        || matches!(name.as_str(), "keep-alive" | "http2-settings")
        || name.as_str().starts_with("proxy-")
}

/// Returns the guest's headers without the reserved ones. Fails if they are too many or too large.
pub(crate) fn strip_reserved_headers(headers: HeaderMap) -> Result<HeaderMap, EgressError> {
    let bytes: usize = headers
        .iter()
        .map(|(name, value)| name.as_str().len() + value.len() + ": \r\n".len())
        .sum();
    if headers.len() > HEADERS_MAX || bytes > HEADER_BYTES_MAX {
        return Err(EgressError::HeadersTooLarge);
    }
    if !headers.keys().any(is_reserved_header) {
        return Ok(headers);
    }
    // A header that `connection` names is *hop-by-hop*: it also controls the connection, so it is
    // removed too.
    let hop_by_hop: Vec<HeaderName> = headers
        .get_all(header::CONNECTION)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .filter_map(|name| name.trim().parse().ok())
        .collect();
    let mut kept = HeaderMap::with_capacity(headers.len());
    let mut current_name: Option<HeaderName> = None;
    // The iterator yields a name only with the first value of each header.
    for (name, value) in headers {
        if name.is_some() {
            current_name = name;
        }
        if let Some(name) = current_name
            .as_ref()
            .filter(|name| !is_reserved_header(name) && !hop_by_hop.contains(name))
        {
            kept.append(name.clone(), value);
        }
    }
    Ok(kept)
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn policy(hosts: &[&str]) -> EgressPolicy {
        let hosts = hosts.iter().map(|host| HostPattern::parse(host).expect(host)).collect();
        EgressPolicy { hosts, ..EgressPolicy::default() }
    }

    fn is_admitted(policy: &EgressPolicy, url: &str) -> bool {
        url.parse().is_ok_and(|uri| policy.admit(&Method::POST, &uri).is_ok())
    }

    /// `odd_urls.txt` lists ways to write an address or a host that some parser reads as something
    /// else.
    #[test]
    fn an_ambiguous_url_is_refused_even_with_wildcard_grants() {
        let policy = policy(&[
            "https://*.example.com",
            "https://hooks.example.com",
            "http://*.example.com:*",
        ]);
        let forms = include_str!("odd_urls.txt");
        let mut count = 0;
        for url in forms.lines().filter(|line| !line.is_empty() && !line.starts_with("# ")) {
            let url = url
                .replace("\\t", "\t")
                .replace("\\r", "\r")
                .replace("\\n", "\n")
                .replace("\\0", "\0");
            count += 1;
            assert!(!is_admitted(&policy, &url), "{url:?} was admitted");
        }
        assert!(count >= 100, "only {count} forms");
    }

    #[test]
    fn granted_hosts_of_every_shape_are_admitted() {
        let policy = policy(&[
            "https://hooks.example.com",
            "https://*.example.net:8443",
            "http://127.0.0.1:9000",
            "http://[::1]:9000",
            "https://xn--bcher-kva.example",
        ]);
        for url in [
            "https://hooks.example.com",
            "https://hooks.example.com/",
            "https://HOOKS.EXAMPLE.COM/a/b?c=d#e",
            "https://hooks.example.com:443/x",
            "https://hooks.example.com?q",
            "https://a.example.net:8443/",
            "https://a-b.c_d.example.net:8443/%2e%2e",
            "http://127.0.0.1:9000/hook",
            "http://[::1]:9000/",
            "http://[0:0:0:0:0:0:0:1]:9000/",
            "https://xn--bcher-kva.example/",
        ] {
            assert!(is_admitted(&policy, url), "{url} was refused");
        }
    }

    #[test]
    fn connect_and_trace_are_refused() {
        let policy = policy(&["https://hooks.example.com"]);
        let uri: Uri = "https://hooks.example.com/".parse().unwrap();

        assert!(policy.admit(&Method::CONNECT, &uri).is_err());
        assert!(policy.admit(&Method::TRACE, &uri).is_err());
    }

    #[test]
    fn reserved_headers_and_those_listed_in_connection_are_stripped() {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("host", "evil"),
            ("content-length", "3"),
            ("connection", "close, X-Hop"),
            ("x-hop", "1"),
            ("te", "trailers"),
            ("proxy-authorization", "x"),
            ("transfer-encoding", "chunked"),
            ("x-keep", "a"),
            ("x-keep", "b"),
        ] {
            headers.append(HeaderName::from_static(name), HeaderValue::from_static(value));
        }

        let kept = strip_reserved_headers(headers).unwrap();

        assert_eq!(kept.len(), 2);
        assert_eq!(kept.get_all("x-keep").iter().count(), 2);
    }

    #[test]
    fn too_many_headers_are_refused() {
        let mut headers = HeaderMap::new();
        for n in 0..=HEADERS_MAX {
            headers.append(
                HeaderName::from_bytes(format!("x-{n}").as_bytes()).unwrap(),
                HeaderValue::from_static("v"),
            );
        }

        assert!(matches!(strip_reserved_headers(headers), Err(EgressError::HeadersTooLarge)));
    }
}
