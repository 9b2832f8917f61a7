//! Backs off after a proxy has rejected a password. Sending it again with every message could lock
//! its account.

use std::collections::HashMap;

use outboxd_brokers::login_backoff::LoginBackoff;
use secrecy::{ExposeSecret as _, SecretString};
use tokio::time::Instant;

/// The most targets with a backoff of their own. Further targets share one, under the empty key.
const TARGETS_MAX: usize = 16;

/// Each target has its own backoff, because a proxy may reject a valid password only for some of
/// them.
#[derive(Debug, Default)]
pub(super) struct Rejections {
    /// The `Proxy-Authorization` value that was rejected. Another value starts without a backoff.
    authorization: SecretString,
    /// The status of the last rejection and the backoff, by target.
    targets: HashMap<String, (u16, LoginBackoff)>,
}

impl Rejections {
    /// If `authorization` must not be sent for `target` yet, returns the status with which it was
    /// rejected.
    pub(super) fn recent(&self, authorization: &str, target: &str, now: Instant) -> Option<u16> {
        let (status, backoff) = self.targets.get(self.key(target))?;
        (self.authorization.expose_secret() == authorization && !backoff.allows(now))
            .then_some(*status)
    }

    pub(super) fn note(&mut self, authorization: &str, target: &str, status: u16, now: Instant) {
        if self.authorization.expose_secret() != authorization {
            *self = Rejections { authorization: authorization.into(), ..Rejections::default() };
        }
        let key = self.key(target).to_owned();
        let (last_status, backoff) = self.targets.entry(key).or_default();
        *last_status = status;
        backoff.note(now);
    }

    /// Records that the proxy accepted the password.
    pub(super) fn clear(&mut self) {
        self.targets.clear();
    }

    fn key<'a>(&self, target: &'a str) -> &'a str {
        if self.targets.len() < TARGETS_MAX || self.targets.contains_key(target) {
            target
        } else {
            ""
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_rejection_delays_only_the_same_password_for_the_same_target() {
        let mut rejections = Rejections::default();
        let now = Instant::now();

        rejections.note("wrong", "a:443", 407, now);

        assert_eq!(rejections.recent("wrong", "a:443", now), Some(407));
        assert_eq!(rejections.recent("wrong", "a:443", now + Duration::from_secs(1)), None);
        assert_eq!(rejections.recent("changed", "a:443", now), None);
        assert_eq!(rejections.recent("wrong", "b:443", now), None);
    }
}
