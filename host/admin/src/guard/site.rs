//! Protects against cross-site requests and DNS rebinding.
//!
//! A browser sends its credentials automatically, and `admin_token = "none"` needs none. So
//! without these checks, a page on another site could act as the operator. They only use headers
//! that a page cannot set: Host, Origin and Sec-Fetch-Site. `X-Forwarded-*` is ignored, because a
//! page that uses DNS rebinding can set it.
//!
//! A proxy may replace Host, so that it no longer matches Origin. Sec-Fetch-Site then shows where
//! the request came from, but browsers omit it over plain HTTP. In that case, a form must have a
//! CSRF token, which is derived from the operator's credentials.

use std::net::IpAddr;

use axum::http::header::{HOST, ORIGIN};
use axum::http::{HeaderMap, Method};

use super::refusal::Refusal;

/// Where a request comes from.
#[derive(Debug, PartialEq, Eq)]
pub enum Site {
    /// From the admin UI itself, a link, or a client that is not a browser.
    Own,
    /// From another site, or through a plain HTTP proxy that replaces Host: the headers are the
    /// same. Only a CSRF token tells them apart.
    Unknown,
}

/// Decides from the headers where a request comes from. `has_token` says whether the relay requires
/// an admin token.
pub fn check(method: &Method, headers: &HeaderMap, has_token: bool) -> Result<Site, Refusal> {
    let header = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let host = header(HOST.as_str()).ok_or(Refusal::ForeignHost)?;
    // Without a token, the name in Host is the only thing that reveals DNS rebinding.
    if !has_token && !is_loopback(host) {
        return Err(Refusal::ForeignHost);
    }
    let fetch_site = header("sec-fetch-site");
    // Links may lead here, for example from a chat. The linking page cannot read the response, and
    // a GET changes nothing.
    let is_link = method == Method::GET
        && header("sec-fetch-mode") == Some("navigate")
        && header("sec-fetch-dest") == Some("document");
    let is_cross_site = !matches!(fetch_site, None | Some("same-origin" | "none"));
    if is_cross_site && !is_link {
        return Err(Refusal::CrossSite);
    }
    let Some(origin) = header(ORIGIN.as_str()) else { return Ok(Site::Own) };
    let http_origin_host = origin.strip_prefix("http://");
    let https_origin_host = origin.strip_prefix("https://");
    if http_origin_host == Some(host) || https_origin_host == Some(host) {
        return Ok(Site::Own);
    }
    // Origin differs from Host. If the browser still calls the request same-origin, a proxy has
    // replaced Host. A DNS rebinding attack is same-origin too, but the attacker has neither the
    // token nor a certificate for HTTPS. So only plain HTTP without a token is unsafe.
    let may_be_rebound = !has_token && http_origin_host.is_some_and(|name| !is_loopback(name));
    match fetch_site {
        Some("same-origin") if !may_be_rebound => Ok(Site::Own),
        None if has_token && method == Method::POST => Ok(Site::Unknown),
        _ => Err(Refusal::ForeignOrigin),
    }
}

/// Whether a Host header names this machine. The port is ignored, because an SSH tunnel or a
/// container may map it, and DNS rebinding always needs a foreign name.
fn is_loopback(host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.parse::<u16>().is_ok() => name,
        _ => host,
    };
    let name = name.trim_start_matches('[').trim_end_matches(']');
    name.eq_ignore_ascii_case("localhost")
        || name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: (&str, &str) = ("host", "127.0.0.1:8787");
    const SAME_ORIGIN: (&str, &str) = ("sec-fetch-site", "same-origin");

    fn check_headers(
        method: Method,
        headers: &[(&str, &str)],
        has_token: bool,
    ) -> Result<Site, Refusal> {
        let headers =
            headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        check(&method, &headers.collect(), has_token)
    }

    #[test]
    fn loopback_names_are_served_on_any_port() {
        for host in ["127.0.0.1:8787", "localhost:9999", "LocalHost", "[::1]:1", "[::1]"] {
            assert_eq!(
                check_headers(Method::GET, &[("host", host)], false),
                Ok(Site::Own),
                "{host}"
            );
        }
    }

    #[test]
    fn other_names_require_a_token() {
        for host in [
            "evil.example:8787",
            "127.0.0.1.evil.example:8787",
            "localhost:evil.example",
            "0.0.0.0:8787",
            "",
        ] {
            assert_eq!(
                check_headers(Method::GET, &[("host", host)], false),
                Err(Refusal::ForeignHost),
                "{host}"
            );
            assert_eq!(
                check_headers(Method::GET, &[("host", host)], true),
                Ok(Site::Own),
                "{host}"
            );
        }
    }

    #[test]
    fn a_request_that_the_browser_calls_cross_site_is_rejected_even_with_a_token() {
        for site in ["cross-site", "same-site", "unknown"] {
            let headers = [HOST, ("sec-fetch-site", site), ("origin", "http://127.0.0.1:8787")];

            assert_eq!(
                check_headers(Method::POST, &headers, true),
                Err(Refusal::CrossSite),
                "{site}"
            );
        }
    }

    #[test]
    fn a_link_from_another_site_is_followed_but_changes_nothing_and_is_not_framed() {
        let link = [
            HOST,
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-mode", "navigate"),
            ("sec-fetch-dest", "document"),
        ];
        let framed = [link[0], link[1], link[2], ("sec-fetch-dest", "iframe")];

        assert_eq!(check_headers(Method::GET, &link, false), Ok(Site::Own));
        assert_eq!(check_headers(Method::POST, &link, false), Err(Refusal::CrossSite));
        assert_eq!(check_headers(Method::GET, &framed, false), Err(Refusal::CrossSite));
    }

    #[test]
    fn a_same_origin_form_passes_a_proxy_that_replaces_the_host() {
        // `Referrer-Policy: no-referrer`, which many proxies add, makes the Origin null.
        for origin in ["https://outbox.example", "http://localhost:8080", "null"] {
            assert_eq!(
                check_headers(Method::POST, &[HOST, SAME_ORIGIN, ("origin", origin)], false),
                Ok(Site::Own),
                "{origin}"
            );
        }
    }

    #[test]
    fn a_plain_http_proxy_requires_a_token_because_its_name_may_be_rebound() {
        let form = [HOST, ("origin", "http://evil.example"), ("x-forwarded-host", "evil.example")];

        assert_eq!(check_headers(Method::POST, &form, false), Err(Refusal::ForeignOrigin));
        assert_eq!(
            check_headers(Method::POST, &[form[0], form[1], SAME_ORIGIN], false),
            Err(Refusal::ForeignOrigin)
        );
        assert_eq!(check_headers(Method::POST, &form, true), Ok(Site::Unknown));
        assert_eq!(check_headers(Method::GET, &form, true), Err(Refusal::ForeignOrigin));
    }
}
