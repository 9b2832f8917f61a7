//! Reads the credentials of a request, and derives the CSRF token of forms from them.

use std::net::IpAddr;

use axum::body::Bytes;
use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use secrecy::{ExposeSecret, SecretString};
use sha2::{Digest, Sha256};

/// The name of the hidden field with the CSRF token. It is the first field of its form.
pub const CSRF_FIELD: &str = "csrf";

/// The length of a generated token. Characters.
const UNGUESSABLE_CHARS_MIN: usize = 32;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Access {
    #[default]
    Full,
    ReadOnly,
}

/// The content of the Authorization header.
pub enum Credentials {
    None,
    Bearer(String),
    /// The password is the token.
    Basic {
        user: String,
        password: String,
    },
}

impl Credentials {
    pub fn from_headers(headers: &HeaderMap) -> Credentials {
        let basic = |encoded: &str| {
            let pair = String::from_utf8(BASE64_STANDARD.decode(encoded).ok()?).ok()?;
            pair.split_once(':').map(|(user, password)| Credentials::Basic {
                user: user.into(),
                password: password.into(),
            })
        };
        match headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' ')) {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => {
                Credentials::Bearer(token.trim().into())
            }
            Some((scheme, pair)) if scheme.eq_ignore_ascii_case("basic") => {
                basic(pair.trim()).unwrap_or(Credentials::None)
            }
            _ => Credentials::None,
        }
    }

    fn token(&self) -> Option<&str> {
        match self {
            Credentials::None => None,
            Credentials::Bearer(token) | Credentials::Basic { password: token, .. } => Some(token),
        }
    }

    pub fn is_unguessable(&self) -> bool {
        self.token().is_some_and(|token| token.len() >= UNGUESSABLE_CHARS_MIN)
    }

    /// Returns what these credentials permit, or `None` if they match neither token.
    pub fn access(
        &self,
        token: &SecretString,
        read_only_token: Option<&SecretString>,
    ) -> Option<Access> {
        let given = self.token()?;
        let matches = |token: &SecretString| {
            secrets_match(given.as_bytes(), token.expose_secret().as_bytes())
        };
        if read_only_token.is_some_and(matches) {
            Some(Access::ReadOnly)
        } else {
            matches(token).then_some(Access::Full)
        }
    }

    /// Derives the CSRF token from the password. It is the same on every relay, so a load balancer
    /// needs no sticky sessions.
    ///
    /// A Bearer token gets no CSRF token, because a proxy may add it to every request, including
    /// those of a DNS rebinding attack.
    pub fn csrf_token(&self) -> Option<String> {
        let Credentials::Basic { password, .. } = self else {
            return None;
        };
        Some(
            BASE64_URL_SAFE_NO_PAD
                .encode(Sha256::digest(format!("outboxd CSRF token\0{password}"))),
        )
    }

    /// Names the sender for the audit log. The user name is not verified, since all operators share
    /// one token.
    pub fn audit_name(&self, peer: IpAddr, has_token: bool) -> String {
        if let Credentials::Basic { user, password } = self {
            // An operator may paste the token into both fields, and it must not be stored.
            let user_contains_token = !password.is_empty() && user.contains(password);
            if !user.is_empty() && !user_contains_token {
                return format!("{} from {peer}", outboxd_core::one_line(user, 100));
            }
        }
        if has_token {
            format!("the admin token from {peer}")
        } else {
            format!("somebody from {peer}")
        }
    }
}

/// Compares digests, so that the time taken reveals nothing about the secret.
pub fn secrets_match(given: &[u8], secret: &[u8]) -> bool {
    Sha256::digest(given) == Sha256::digest(secret)
}

/// Splits the body of a form into its CSRF token and the other fields.
pub fn split_csrf_token(body: Bytes) -> (Option<Bytes>, Bytes) {
    let starts_with_token =
        body.starts_with(CSRF_FIELD.as_bytes()) && body.get(CSRF_FIELD.len()) == Some(&b'=');
    if !starts_with_token {
        return (None, body);
    }
    let token_start = CSRF_FIELD.len() + 1;
    let token_end = body.iter().position(|byte| *byte == b'&').unwrap_or(body.len());
    let other_fields_start = (token_end + 1).min(body.len());
    (Some(body.slice(token_start..token_end)), body.slice(other_fields_start..))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access(authorization: &str) -> Option<Access> {
        let headers = HeaderMap::from_iter([(AUTHORIZATION, authorization.parse().unwrap())]);
        Credentials::from_headers(&headers).access(&"s3cret".into(), Some(&"viewer".into()))
    }

    #[test]
    fn each_token_is_accepted_as_bearer_and_as_basic_password() {
        for (token, expected) in
            [("s3cret", Some(Access::Full)), ("viewer", Some(Access::ReadOnly)), ("wrong", None)]
        {
            let basic = format!("Basic {}", BASE64_STANDARD.encode(format!("anyone:{token}")));

            assert_eq!(
                [access(&format!("Bearer {token}")), access(&basic)],
                [expected; 2],
                "{token}"
            );
        }
        assert_eq!([access("Basic !"), access("s3cret"), access("Bearer ")], [None; 3]);
    }

    #[test]
    fn the_csrf_token_is_removed_from_a_form() {
        for (body, token, other_fields) in [
            ("csrf=a&id=1", Some("a"), "id=1"),
            ("csrf=", Some(""), ""),
            ("csrf", None, "csrf"),
            ("{}", None, "{}"),
        ] {
            assert_eq!(
                split_csrf_token(body.into()),
                (token.map(Bytes::from), other_fields.into()),
                "{body}"
            );
        }
    }
}
