//! A token: the data that a credential adds to a request, and its lifetime.
//!
//! A token is refreshed some time before it expires, so that requests don't have to wait for a new
//! one. Shortly before it expires it is no longer used, because it could expire on the way to the
//! target.

use std::time::{Duration, SystemTime};

use http::HeaderValue;
use secrecy::SecretString;
use tokio::time::Instant;

/// Shorter lifetimes are raised to this. Some servers return the same token until it expires, with
/// less time left at each request. Without a minimum, that would cause a fetch for every message.
pub(super) const LIFETIME_MIN: Duration = Duration::from_secs(2);
/// Longer lifetimes are shortened to this, which also keeps the arithmetic from overflowing.
const LIFETIME_MAX: Duration = Duration::from_secs(24 * 3600);
/// A refresh starts at most this long before a token expires. AWS publishes a role's next keys only
/// five minutes before the current ones expire.
const REFRESH_MARGIN_MAX: Duration = Duration::from_secs(270);
/// A token stops being used at most this long before it expires.
const EXPIRY_MARGIN_MAX: Duration = Duration::from_secs(30);

/// An AWS access key. A role's keys are temporary and have a session token.
#[derive(Clone, Debug)]
pub struct AwsKeys {
    pub key_id: SecretString,
    pub secret_key: SecretString,
    pub session_token: Option<SecretString>,
}

/// What authenticates a request: an `authorization` header, or AWS keys to sign it with.
#[derive(Debug)]
pub(crate) enum AuthData {
    /// `header` is the whole `authorization` value, and `secret` the part after its scheme.
    Header {
        header: HeaderValue,
        secret: SecretString,
    },
    Aws(AwsKeys),
}

impl AuthData {
    pub(super) fn header(scheme: &str, secret: &str) -> Result<AuthData, String> {
        let secret = secret.trim();
        let mut header = header_value(&format!("{scheme} {secret}"))?;
        header.set_sensitive(true);
        Ok(AuthData::Header { header, secret: secret.into() })
    }

    pub(super) fn aws(
        key_id: &str,
        secret_key: &str,
        session_token: Option<&str>,
    ) -> Result<AuthData, String> {
        let checked =
            |text: &str| header_value(text.trim()).map(|_| SecretString::from(text.trim()));
        let key_id = checked(key_id)?;
        let secret_key = checked(secret_key)?;
        Ok(AuthData::Aws(AwsKeys {
            key_id,
            secret_key,
            session_token: session_token.map(checked).transpose()?,
        }))
    }

    /// Returns the secret values that a target receives, and so may echo.
    pub(crate) fn sent_secrets(&self) -> impl Iterator<Item = &SecretString> {
        let (first, second) = match self {
            AuthData::Header { secret, .. } => (secret, None),
            AuthData::Aws(keys) => (&keys.key_id, keys.session_token.as_ref()),
        };
        [first].into_iter().chain(second)
    }
}

fn header_value(text: &str) -> Result<HeaderValue, String> {
    HeaderValue::from_str(text)
        .map_err(|_| "the token or key contains a line break or a control character".into())
}

/// Authentication data with its lifetime.
#[derive(Debug)]
pub(crate) struct Token {
    pub(crate) auth_data: AuthData,
    lifetime: Duration,
    /// When it was requested, by both clocks, because the monotonic clock stops while a machine is
    /// suspended.
    requested: (Instant, SystemTime),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Freshness {
    Fresh,
    /// Due for a refresh, but still usable meanwhile.
    Due,
    /// Expired, or so close to it that it could expire before a request arrives.
    Expired,
}

impl Token {
    pub(super) fn new(
        auth_data: AuthData,
        lifetime: Duration,
        requested: (Instant, SystemTime),
    ) -> Token {
        Token { auth_data, lifetime: lifetime.clamp(LIFETIME_MIN, LIFETIME_MAX), requested }
    }

    pub(super) fn freshness(&self) -> Freshness {
        freshness(self.age(), self.lifetime)
    }

    pub(super) fn valid_for(&self) -> Duration {
        self.lifetime.saturating_sub(self.age())
    }

    fn age(&self) -> Duration {
        self.requested.0.elapsed().max(self.requested.1.elapsed().unwrap_or_default())
    }
}

fn freshness(age: Duration, lifetime: Duration) -> Freshness {
    let left = lifetime.saturating_sub(age);
    if left <= (lifetime / 5).min(EXPIRY_MARGIN_MAX) {
        Freshness::Expired
    } else if left <= (lifetime * 2 / 5).min(REFRESH_MARGIN_MAX) {
        Freshness::Due
    } else {
        Freshness::Fresh
    }
}

#[cfg(test)]
mod tests {
    use super::Freshness::{Due, Expired, Fresh};
    use super::*;

    #[test]
    fn a_token_is_refreshed_and_then_retired_before_it_expires() {
        let at = |lifetime, ages: [u64; 4]| {
            ages.map(|age| freshness(Duration::from_secs(age), Duration::from_secs(lifetime)))
        };

        assert_eq!(at(5, [2, 3, 4, 9]), [Fresh, Due, Expired, Expired]);
        assert_eq!(at(3600, [3329, 3330, 3569, 3570]), [Fresh, Due, Due, Expired]);
    }

    #[test]
    fn time_spent_suspended_counts() {
        let auth_data = AuthData::header("Bearer", "t").unwrap();
        let hour = Duration::from_secs(3600);

        assert_eq!(
            Token::new(auth_data, hour, (Instant::now(), SystemTime::now() - hour)).freshness(),
            Expired
        );
    }
}
