//! A URL as a guest wrote it, and as it goes out with its secrets filled in.

use http::Uri;
use outboxd_core::safe_text;
use secrecy::{ExposeSecret, SecretString};

use super::percent;
use super::placeholders::{self, Piece};
use super::unfilled;
use crate::call::blame::Asked;
use crate::call::budget::CallEgress;
use crate::call::error::EgressError;
use crate::call::gateway::Transport;
use crate::guard::destination::{Destination, HostPattern, is_odd};

/// The URL that a request goes to.
pub struct Url {
    /// For display, with the placeholders as the guest wrote them.
    pub(crate) written: String,
    /// For the target.
    pub(crate) uri: Uri,
    /// The names of the secrets in it.
    pub(crate) secrets: Vec<String>,
}

/// The place of a secret in a URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// The secret begins the URL, and names its host.
    Start,
    Path,
    Query,
}

pub(crate) fn parse(text: &str) -> Option<Uri> {
    if is_odd(text) { None } else { text.parse().ok() }
}

impl CallEgress {
    /// Reads a URL and fills in its secrets.
    pub fn url(&self, written: &str) -> Result<Url, EgressError> {
        if let Some(url) = self.url_with_secrets(written).map_err(|error| self.noted(error))? {
            return Ok(url);
        }
        let uri = parse(written).ok_or_else(|| {
            let error = EgressError::Denied(format!("{:?} is not a valid URL", safe_text(written, 200)));
            self.noted_about(error, Asked::Url(written))
        })?;
        Ok(Url { written: written.into(), uri, secrets: vec![] })
    }

    /// The same for a URL that `wasi:http` has read already.
    pub fn read_url(&self, uri: Uri) -> Result<Url, EgressError> {
        let written = uri.to_string();
        let filled = self.url_with_secrets(&written).map_err(|error| self.noted(error))?;
        Ok(filled.unwrap_or(Url { written, uri, secrets: vec![] }))
    }

    /// Returns `None` if the URL has no placeholder.
    fn url_with_secrets(&self, text: &str) -> Result<Option<Url>, EgressError> {
        let text = self.unescaped(text);
        let Some(pieces) = self.placeholders(&text) else {
            self.redactor.watch_url(&text);
            return self.check_unfilled(text.as_bytes(), unfilled::Place::Encoded).map(|()| None);
        };
        let written = placeholders::written(&pieces);
        self.redactor.watch_url(&written);
        self.check_pieces(&pieces, unfilled::Place::Encoded)?;
        self.fill_in_url(&written, &pieces).map(Some)
    }

    fn fill_in_url(&self, written: &str, pieces: &[Piece<'_>]) -> Result<Url, EgressError> {
        let (mut filled, mut secrets) = (String::new(), vec![]);
        for piece in pieces {
            match piece {
                Piece::Text(text) => filled.push_str(text),
                Piece::Secret(name) => {
                    let place = Place::after(&filled).ok_or_else(|| {
                        let why = "a secret can only start a URL, or be in its path or query";
                        EgressError::Denied(why.into())
                    })?;
                    filled.push_str(self.secret_in_url(name, place)?.expose_secret());
                    secrets.push((*name).to_string());
                }
            }
        }
        // The text is not shown: it holds the secret.
        let uri = parse(&filled).ok_or_else(|| {
            let named = safe_text(written, 200);
            EgressError::Denied(format!("{named:?} is not a valid URL once its secrets are filled in"))
        })?;
        let destination = Destination::of(&uri).map_err(|why| EgressError::Denied(self.redactor.redact(&why)))?;
        secrets.iter().try_for_each(|name| self.may_carry(name, &destination))?;
        Ok(Url { written: written.into(), uri, secrets })
    }

    /// The text that replaces a placeholder.
    fn secret_in_url(&self, name: &str, place: Place) -> Result<SecretString, EgressError> {
        self.check_source(name, None)?;
        let secret = self.secret(name)?;
        if let Transport::Script(_) = self.gateway.transport {
            // The script is shown the placeholder.
            let bound_to = self.gateway.policy.secrets.get(name).and_then(|hosts| hosts.first());
            let stand_in = if place == Place::Start { bound_to.map(HostPattern::example) } else { None };
            return Ok(stand_in.unwrap_or_else(|| "secret".into()).into());
        }
        self.redactor.watch_secret(&secret);
        Ok(place.encoded(secret.expose_secret().trim()).into())
    }
}

impl Place {
    /// Returns the URL component that follows `text`. A secret is not allowed inside the host, which it could change.
    fn after(text: &str) -> Option<Place> {
        if text.is_empty() {
            return Some(Place::Start);
        }
        let (_, rest) = text.split_once("://")?;
        rest.contains(['/', '?']).then(|| if rest.contains('?') { Place::Query } else { Place::Path })
    }

    /// Encodes a secret for its position. A whole URL is unchanged. Elsewhere, characters that would end the component
    /// are percent-encoded.
    fn encoded(self, secret: &str) -> String {
        let stays: &[u8] = match self {
            Place::Start => return secret.into(),
            Place::Path => b"-._~!$&'()*+,;=:@/",
            Place::Query => b"-._~",
        };
        percent::encoded(secret.as_bytes(), stays)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_stands_at_the_start_in_the_path_or_in_the_query_and_never_amid_the_host() {
        assert_eq!(Place::after(""), Some(Place::Start));
        assert_eq!(Place::after("https://a.test/b"), Some(Place::Path));
        assert_eq!(Place::after("https://a.test/b?c="), Some(Place::Query));
        assert_eq!(Place::after("https://a.test?c="), Some(Place::Query));
        for amid in ["h", "https:", "https://", "https://a.", "/"] {
            assert_eq!(Place::after(amid), None, "{amid}");
        }
    }

    #[test]
    fn no_character_of_a_secret_ends_the_part_that_it_stands_in() {
        assert_eq!(Place::Start.encoded("https://a.test/b?c=d"), "https://a.test/b?c=d");
        assert_eq!(Place::Path.encoded("T0/B0/a?b#c %"), "T0/B0/a%3Fb%23c%20%25");
        assert_eq!(Place::Query.encoded("a+b/c=&é"), "a%2Bb%2Fc%3D%26%C3%A9");
    }
}
