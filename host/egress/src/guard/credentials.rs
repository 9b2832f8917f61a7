//! Decides which of a plugin's credentials a request gets.
//!
//! A manifest grants each credential for some origins, optionally with a path prefix. Servers
//! decode paths in different ways, so a path that any of them could read as leaving the prefix
//! doesn't match it.

use std::fmt;
use std::sync::Arc;

use super::destination::{Destination, HostPattern, has_ambiguous_chars};
use crate::http::percent;

/// One entry of a manifest's `[grants.credentials]`.
#[derive(Clone, Debug, Default)]
pub struct CredentialGrant {
    pub name: String,
    pub origins: Vec<Origin>,
    /// The AWS services that requests may be signed for. Empty for other credentials.
    pub services: Vec<String>,
    /// The AWS region of requests that have no signature of their own to read it from.
    pub region: Option<String>,
}

/// An origin, optionally with a path prefix: `https://api.example.com/v1`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    pub host: HostPattern,
    /// Empty, or starts with a slash. It never ends with one.
    prefix: String,
}

impl Origin {
    pub fn parse(text: &str) -> Result<Origin, String> {
        // The path starts at the third slash, after the two in `https://`.
        let path_at = text.match_indices('/').nth(2).map_or(text.len(), |(at, _)| at);
        let (origin, prefix) = text.split_at(path_at);
        let host = HostPattern::parse(origin)?;
        if has_ambiguous_chars(prefix)
            || prefix.contains(['?', '#', '*'])
            || has_parent_segment(prefix)
        {
            return Err(format!(
                "{text:?} must end with a plain path prefix, as in \"https://api.example.com/v1\""
            ));
        }
        Ok(Origin { host, prefix: prefix.trim_end_matches('/').into() })
    }

    /// Whether this origin matches everything that `other` matches.
    pub fn covers(&self, other: &Origin) -> bool {
        self.host.covers(&other.host) && self.has_path(&other.prefix)
    }

    pub(crate) fn is_plain_http(&self) -> bool {
        self.host.is_plain_http()
    }

    fn has_path(&self, path: &str) -> bool {
        let is_below = |suffix: &str| {
            (suffix.is_empty() || suffix.starts_with('/')) && !has_parent_segment(suffix)
        };
        self.prefix.is_empty() || path.strip_prefix(&self.prefix).is_some_and(is_below)
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.host, self.prefix)
    }
}

/// Shows `name for ORIGIN ORIGIN`, and any services in parentheses.
impl fmt::Display for CredentialGrant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} for", self.name)?;
        self.origins.iter().try_for_each(|origin| write!(f, " {origin}"))?;
        if self.services.is_empty() { Ok(()) } else { write!(f, " ({})", self.services.join(", ")) }
    }
}

/// Returns the grant with the most specific match: an exact origin before a wildcard, then the
/// longest path prefix.
pub(crate) fn choose<'a>(
    grants: &'a [Arc<CredentialGrant>],
    destination: &Destination,
    path: &str,
) -> Option<&'a Arc<CredentialGrant>> {
    let origins =
        grants.iter().flat_map(|grant| grant.origins.iter().map(move |origin| (grant, origin)));
    let matching =
        origins.filter(|(_, origin)| origin.host.matches(destination) && origin.has_path(path));
    let best = matching.max_by_key(|(_, origin)| (origin.host.specificity(), origin.prefix.len()));
    best.map(|(grant, _)| grant)
}

/// Returns whether some server could route `path` to `resource` or below it. Servers differ in how
/// they treat case, escapes, path parameters and file extensions, so all of these are ignored. They
/// also differ in how they resolve `..`, so a path with `..` always matches.
pub(crate) fn may_route_to(resource: &str, path: &str) -> bool {
    let normalized = |path: &str| -> Vec<String> {
        let segments =
            segments(path).into_iter().filter(|segment| !matches!(segment.as_str(), "" | "."));
        segments
            .map(|segment| segment.split('.').next().unwrap_or_default().to_ascii_lowercase())
            .collect()
    };
    has_parent_segment(path) || normalized(path).starts_with(&normalized(resource))
}

/// Whether some server could read a segment of the path as `..`.
fn has_parent_segment(path: &str) -> bool {
    segments(path).iter().any(|segment| segment == "..")
}

/// Splits a path into segments without their `;` parameters. It is percent-decoded twice, because a
/// proxy and the server behind it may each decode it once.
fn segments(path: &str) -> Vec<String> {
    let decoded = |text: &str| String::from_utf8_lossy(&percent::decoded(text)).into_owned();
    let without_parameters =
        |segment: &str| segment.split(';').next().unwrap_or_default().trim().to_owned();
    decoded(&decoded(path)).split(['/', '\\']).map(without_parameters).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(origins: &[&str], url: &str) -> Option<String> {
        let grant = |text: &&str| {
            let origins = vec![Origin::parse(text).unwrap()];
            Arc::new(CredentialGrant {
                name: text.to_string(),
                origins,
                ..CredentialGrant::default()
            })
        };
        let grants: Vec<_> = origins.iter().map(grant).collect();
        let uri: http::Uri = url.parse().unwrap();
        choose(&grants, &Destination::of(&uri).unwrap(), uri.path()).map(|grant| grant.name.clone())
    }

    #[test]
    fn a_prefix_matches_whole_segments_and_no_path_that_could_leave_it() {
        let matches = |path: &&str| {
            chosen(&["https://a.test/v1/"], &format!("https://a.test{path}")).is_some()
        };

        assert!(["/v1", "/v1/", "/v1/a..b?x=/../"].iter().all(matches));
        for path in [
            "/",
            "/v10",
            "/V1",
            "/v1/../x",
            "/v1/%2e%2E/x",
            "/v1/..%2fx",
            "/v1/..;/x",
            "/v1/%252e%252e%5cx",
        ] {
            assert!(!matches(&path), "{path}");
        }
    }

    #[test]
    fn the_most_specific_grant_wins() {
        let origins = [
            "https://a.b.test/v1",
            "https://a.b.test",
            "https://*.b.test/v1/x",
            "https://*.test",
            "https://*",
        ];
        for (url, expected) in [
            ("https://a.b.test/v1/x", Some(0)),
            ("https://a.b.test/v2", Some(1)),
            ("https://c.b.test/v1/x", Some(2)),
            ("https://c.b.test/", Some(3)),
            ("http://a.b.test/v1", None),
            ("https://a.b.test:8443/v1", None),
        ] {
            assert_eq!(
                chosen(&origins, url).as_deref(),
                expected.map(|index: usize| origins[index]),
                "{url}"
            );
        }
    }

    #[test]
    fn a_token_endpoint_is_recognized_however_its_path_is_written() {
        for path in [
            "/oauth/token",
            "//OAuth/./token/",
            "/x/../oauth/%74oken",
            "/oauth;a/token.json",
            "/oauth/token/x",
            "/a%2fb/../oauth/token",
            "/oauth//../token",
        ] {
            assert!(may_route_to("/oauth/token", path), "{path}");
        }
        assert!(
            !may_route_to("/oauth/token", "/oauth/tokens") && !may_route_to("/oauth/token", "/")
        );
    }
}
