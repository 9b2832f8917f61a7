//! What a credential adds to a request, and for how long that stays valid.

use std::time::{Duration, SystemTime};

use http::HeaderValue;
use secrecy::SecretString;
use tokio::time::Instant;

/// Some servers return the same token until it expires, with less time left at each request. A shorter lifetime would
/// cause a fetch for every message.
pub(super) const LIFETIME_MIN: Duration = Duration::from_secs(2);
/// Longer lifetimes are shortened to this, which also keeps the arithmetic from overflowing.
const LIFETIME_MAX: Duration = Duration::from_secs(24 * 3600);
/// AWS publishes a role's next keys five minutes before the current ones expire.
const REFRESH_MARGIN_MAX: Duration = Duration::from_secs(270);
const EXPIRY_MARGIN_MAX: Duration = Duration::from_secs(30);

/// An AWS access key. A role's keys are temporary and have a session token.
#[derive(Clone, Debug)]
pub struct AwsKeys {
    pub key_id: SecretString,
    pub secret_key: SecretString,
    pub session_token: Option<SecretString>,
}

#[derive(Debug)]
pub(crate) enum Proof {
    /// `header` is the whole `authorization` value, and `secret` the part after its scheme.
    Header {
        header: HeaderValue,
        secret: SecretString,
    },
    Aws(AwsKeys),
}

impl Proof {
    pub(super) fn header(scheme: &str, secret: &str) -> Result<Proof, String> {
        let secret = secret.trim();
        let mut header = header_value(&format!("{scheme} {secret}"))?;
        header.set_sensitive(true);
        Ok(Proof::Header { header, secret: secret.into() })
    }

    pub(super) fn aws(key_id: &str, secret_key: &str, session_token: Option<&str>) -> Result<Proof, String> {
        let checked = |text: &str| header_value(text.trim()).map(|_| SecretString::from(text.trim()));
        let (key_id, secret_key) = (checked(key_id)?, checked(secret_key)?);
        Ok(Proof::Aws(AwsKeys { key_id, secret_key, session_token: session_token.map(checked).transpose()? }))
    }

    /// The values that a target receives and may echo.
    pub(crate) fn sent(&self) -> impl Iterator<Item = &SecretString> {
        let (first, second) = match self {
            Proof::Header { secret, .. } => (secret, None),
            Proof::Aws(keys) => (&keys.key_id, keys.session_token.as_ref()),
        };
        [first].into_iter().chain(second)
    }
}

fn header_value(text: &str) -> Result<HeaderValue, String> {
    HeaderValue::from_str(text).map_err(|_| "the token or key contains a line break or a control character".into())
}

/// A proof with its lifetime.
#[derive(Debug)]
pub(crate) struct Token {
    pub(crate) proof: Proof,
    lifetime: Duration,
    /// When it was requested, by both clocks. The monotonic one stands still while a machine is suspended.
    requested: (Instant, SystemTime),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Freshness {
    Fresh,
    /// Still usable while its successor is fetched.
    Due,
    /// It could expire before a request arrives.
    Expired,
}

impl Token {
    pub(super) fn new(proof: Proof, lifetime: Duration, requested: (Instant, SystemTime)) -> Token {
        Token { proof, lifetime: lifetime.clamp(LIFETIME_MIN, LIFETIME_MAX), requested }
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
        let (proof, hour) = (Proof::header("Bearer", "t").unwrap(), Duration::from_secs(3600));

        assert_eq!(Token::new(proof, hour, (Instant::now(), SystemTime::now() - hour)).freshness(), Expired);
    }
}
