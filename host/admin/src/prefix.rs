//! Serves the admin address under a path prefix, for proxies that do not strip it.

use std::fmt;
use std::str::FromStr;

use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse, Redirect};
use tower_service::Service as _;

/// The first path segments of the routes. They are not allowed as a prefix, because the route could
/// then no longer be requested without the prefix.
///
/// `endpoints` and `plugins` are allowed. With such a prefix, the pages of that name are only
/// served below it.
const ROUTES: [&str; 12] = [
    "api", "assets", "changes", "confirm", "do", "failures", "healthz", "keys", "messages",
    "metrics", "readyz", "try",
];

/// Returns the URL of the root, relative to the page at `path`. It works under any prefix.
pub(crate) fn root_of(path: &str) -> String {
    match path.matches('/').count() {
        0 | 1 => "./".into(),
        slashes => "../".repeat(slashes - 1),
    }
}

/// A path such as `/outbox`, without a trailing slash. The default is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prefix(String);

impl FromStr for Prefix {
    type Err = String;

    fn from_str(text: &str) -> Result<Prefix, String> {
        let path = text.strip_suffix('/').unwrap_or(text);
        let is_valid_segment = |segment: &str| {
            let is_empty_or_dots = segment.trim_matches('.').is_empty();
            !is_empty_or_dots
                && segment.chars().all(|char| char.is_ascii_alphanumeric() || "-._~".contains(char))
        };
        match path.strip_prefix('/') {
            _ if path.is_empty() => Ok(Prefix::default()),
            Some(name) if ROUTES.contains(&name) => {
                Err(format!("{text:?} is one of outboxd's own paths; choose another"))
            }
            Some(segments) if segments.split('/').all(is_valid_segment) => Ok(Prefix(path.into())),
            _ => Err(format!(
                "{text:?} is not a path such as \"/outbox\"; use letters, digits and -._~ between slashes"
            )),
        }
    }
}

impl fmt::Display for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "/" } else { &self.0 })
    }
}

impl Prefix {
    /// Serves `router` both with and without the prefix, so that health probes and the CLI don't
    /// need to know the prefix.
    pub fn mount(&self, router: Router) -> Router {
        let prefix = self.0.clone();
        Router::new().fallback(move |mut request: Request| async move {
            let requested =
                request.uri().path_and_query().map_or("/", |requested| requested.as_str());
            let path = match requested.strip_prefix(&prefix) {
                // Relative links only resolve below the prefix if it ends with a slash, so
                // `/outbox` redirects to `./outbox/`.
                Some(rest) if rest.is_empty() || rest.starts_with('?') => {
                    let last_segment = prefix.rsplit('/').next().unwrap_or_default();
                    return Redirect::permanent(&format!("./{last_segment}/{rest}"))
                        .into_response();
                }
                Some(rest) if rest.starts_with('/') => rest,
                _ => requested,
            };
            // nginx doubles the slash if `proxy_pass` ends with one and `location` does not.
            let path = if path.starts_with("//") { &path[1..] } else { path };
            if let Ok(uri) = path.parse() {
                *request.uri_mut() = uri;
            }
            Router::clone(&router).call(request).await.into_response()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_a_plain_path_that_is_not_reserved() {
        for (text, shown) in [
            ("/", "/"),
            ("", "/"),
            ("/outbox/", "/outbox"),
            ("/api/outbox-1.0", "/api/outbox-1.0"),
            ("/endpoints", "/endpoints"),
            ("/plugins", "/plugins"),
        ] {
            assert_eq!(text.parse::<Prefix>().unwrap().to_string(), shown);
        }
        for text in [
            "outbox",
            "https://a.example/outbox",
            "//a",
            "/a/../b",
            "/a b",
            "/a?b",
            "/api",
            "/metrics/",
        ] {
            assert!(text.parse::<Prefix>().unwrap_err().contains(text), "{text}");
        }
    }
}
