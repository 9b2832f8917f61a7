//! Parses the URL that a guest wrote, and fills in the secrets whose placeholders it contains.
//!
//! A placeholder, such as `{{secret:NAME}}`, may start the URL, or be in its path or its query.
//! Each secret must be granted for the destination that the finished URL has.

use http::Uri;
use outboxd_core::safe_text;
use secrecy::{ExposeSecret, SecretString};

use super::percent;
use super::placeholders::{self, Piece};
use super::unfilled;
use crate::call::blame::Asked;
use crate::call::error::EgressError;
use crate::call::gateway::Transport;
use crate::call::state::CallEgress;
use crate::guard::destination::{Destination, HostPattern, has_ambiguous_chars};

/// The URL that a request goes to.
pub struct Url {
    /// The URL for display, with placeholders instead of secrets.
    pub(crate) written: String,
    /// The URL to send, with the secrets filled in.
    pub(crate) uri: Uri,
    /// The names of the secrets in it.
    pub(crate) secrets: Vec<String>,
}

/// The part of a URL that a secret is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UrlPart {
    /// The secret begins the URL, and names its host.
    Start,
    Path,
    Query,
}

/// Parses a URL, unless it has characters that URL parsers disagree about.
pub(crate) fn parse(text: &str) -> Option<Uri> {
    if has_ambiguous_chars(text) { None } else { text.parse().ok() }
}

impl CallEgress {
    /// Parses a URL and fills in its secrets. An error is also recorded in the call's state
    /// (`noted`), because it affects the outcome even if the guest ignores it.
    pub fn url(&self, written: &str) -> Result<Url, EgressError> {
        if let Some(url) = self.url_with_secrets(written).map_err(|error| self.noted(error))? {
            return Ok(url);
        }
        let uri = parse(written).ok_or_else(|| {
            let error =
                EgressError::Denied(format!("{:?} is not a valid URL", safe_text(written, 200)));
            // Passing the URL lets the host blame the message if the URL came from it.
            self.noted_about(error, Asked::Url(written))
        })?;
        Ok(Url { written: written.into(), uri, secrets: vec![] })
    }

    /// Like [`Self::url`], for a URL that `wasi:http` has already parsed.
    pub fn read_url(&self, uri: Uri) -> Result<Url, EgressError> {
        let written = uri.to_string();
        let filled = self.url_with_secrets(&written).map_err(|error| self.noted(error))?;
        Ok(filled.unwrap_or(Url { written, uri, secrets: vec![] }))
    }

    /// Returns `None` if the URL has no placeholder.
    fn url_with_secrets(&self, text: &str) -> Result<Option<Url>, EgressError> {
        // The plugin's URL library may have percent-encoded the braces of a placeholder.
        let text = self.unescape_placeholders(text);
        let Some(pieces) = self.split_at_placeholders(&text) else {
            // Credentials that are written in the URL itself must be redacted too.
            self.redactor.watch_url(&text);
            // A placeholder that is still encoded can't be filled in, which is an error.
            self.check_unfilled(text.as_bytes(), unfilled::Place::UrlOrHeader)?;
            return Ok(None);
        };
        let written = placeholders::join_pieces(&pieces);
        self.redactor.watch_url(&written);
        self.check_pieces(&pieces, unfilled::Place::UrlOrHeader)?;
        self.fill_in_url(&written, &pieces).map(Some)
    }

    fn fill_in_url(&self, written: &str, pieces: &[Piece<'_>]) -> Result<Url, EgressError> {
        let mut filled = String::new();
        let mut secrets = vec![];
        for piece in pieces {
            match piece {
                Piece::Text(text) => filled.push_str(text),
                Piece::Secret(name) => {
                    let part = UrlPart::after(&filled).ok_or_else(|| {
                        let why = "a secret can only start a URL, or be in its path or query";
                        EgressError::Denied(why.into())
                    })?;
                    filled.push_str(self.secret_in_url(name, part)?.expose_secret());
                    secrets.push((*name).to_string());
                }
            }
        }
        // The error quotes `written`, because `filled` contains the secret.
        let uri = parse(&filled).ok_or_else(|| {
            let quoted = safe_text(written, 200);
            EgressError::Denied(format!(
                "{quoted:?} is not a valid URL once its secrets are filled in"
            ))
        })?;
        let destination =
            Destination::of(&uri).map_err(|why| EgressError::Denied(self.redactor.redact(&why)))?;
        secrets.iter().try_for_each(|name| self.check_secret_grant(name, &destination))?;
        Ok(Url { written: written.into(), uri, secrets })
    }

    /// Returns the string that replaces the placeholder of the secret `name`.
    fn secret_in_url(&self, name: &str, part: UrlPart) -> Result<SecretString, EgressError> {
        // Refuse a placeholder that the plugin may have copied from a message or a response. `None`
        // means that it is in the URL, and not in a header.
        self.check_placeholder_source(name, None)?;
        let secret = self.secret(name)?;
        if matches!(self.gateway.transport, Transport::Mock(_))
            || !self.gateway.secrets.has_value(name)
        {
            // A mock target is shown the URL with its placeholders, so any value will do that makes
            // the URL valid and granted.
            let granted_host =
                self.gateway.policy.secrets.get(name).and_then(|hosts| hosts.first());
            let dummy =
                if part == UrlPart::Start { granted_host.map(HostPattern::example) } else { None };
            return Ok(dummy.unwrap_or_else(|| "secret".into()).into());
        }
        self.redactor.watch_secret(&secret);
        Ok(part.encoded(secret.expose_secret().trim()).into())
    }
}

impl UrlPart {
    /// Returns the URL component that follows `text`. A secret is not allowed inside the host,
    /// which it could change.
    fn after(text: &str) -> Option<UrlPart> {
        if text.is_empty() {
            return Some(UrlPart::Start);
        }
        let (_, rest) = text.split_once("://")?;
        if rest.contains('?') {
            Some(UrlPart::Query)
        } else if rest.contains('/') {
            Some(UrlPart::Path)
        } else {
            None
        }
    }

    /// Encodes a secret for its position. A whole URL is unchanged. Elsewhere, characters that
    /// would end the component are percent-encoded.
    fn encoded(self, secret: &str) -> String {
        let unescaped: &[u8] = match self {
            UrlPart::Start => return secret.into(),
            UrlPart::Path => b"-._~!$&'()*+,;=:@/",
            UrlPart::Query => b"-._~",
        };
        percent::encoded(secret.as_bytes(), unescaped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_may_start_a_url_or_be_in_its_path_or_query_but_not_inside_its_host() {
        assert_eq!(UrlPart::after(""), Some(UrlPart::Start));
        assert_eq!(UrlPart::after("https://a.test/b"), Some(UrlPart::Path));
        assert_eq!(UrlPart::after("https://a.test/b?c="), Some(UrlPart::Query));
        assert_eq!(UrlPart::after("https://a.test?c="), Some(UrlPart::Query));
        for before_path in ["h", "https:", "https://", "https://a.", "/"] {
            assert_eq!(UrlPart::after(before_path), None, "{before_path}");
        }
    }

    #[test]
    fn characters_that_would_end_a_url_part_are_encoded() {
        assert_eq!(UrlPart::Start.encoded("https://a.test/b?c=d"), "https://a.test/b?c=d");
        assert_eq!(UrlPart::Path.encoded("T0/B0/a?b#c %"), "T0/B0/a%3Fb%23c%20%25");
        assert_eq!(UrlPart::Query.encoded("a+b/c=&é"), "a%2Bb%2Fc%3D%26%C3%A9");
    }
}
