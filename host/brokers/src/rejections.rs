//! Decides when the next login to a broker may be tried, after it has rejected one.

use std::time::Duration;

use tokio::time::Instant;

use super::error::BrokerError;
use super::login::Fingerprint;
use super::login_backoff::{DELAY_MAX, LoginBackoff};
use super::route::Route;

/// The longest delay after an SMTP server responds to a login with a 4xx. That can mean too many
/// logins, but also an outage of the server's user database.
const DEFERRED_DELAY_MAX: Duration = Duration::from_secs(60);
/// The longest delay if the token endpoint rejects the broker's credential. It is short, because
/// the credential has its own backoff.
const NO_TOKEN_DELAY_MAX: Duration = Duration::from_secs(1);

/// A value that changes whenever a broker's secrets change, or those of its named credential.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct SecretsVersion(Fingerprint, Option<u64>);

impl SecretsVersion {
    pub(crate) fn of(route: &Route) -> SecretsVersion {
        SecretsVersion(
            route.options.fingerprint(),
            route.options.credential.as_ref().map(|source| source.revision()),
        )
    }
}

/// The logins that were rejected since the last connection was opened.
#[derive(Default)]
pub(crate) struct LoginRejections {
    secrets: Option<SecretsVersion>,
    backoff: LoginBackoff,
}

impl LoginRejections {
    /// Records a failed attempt to connect with `secrets`. If they were rejected, returns when they
    /// may be tried again. Other failures return `None`.
    pub(crate) fn record(
        &mut self,
        route: &Route,
        secrets: SecretsVersion,
        error: &BrokerError,
    ) -> Option<Instant> {
        let delay_max = match error {
            BrokerError::LoginRejected(_) => DELAY_MAX,
            BrokerError::LoginDeferred(_) => DEFERRED_DELAY_MAX,
            _ if route.options.credential.as_ref().is_some_and(|source| source.is_rejected()) => {
                NO_TOKEN_DELAY_MAX
            }
            _ => return None,
        };
        // New secrets start again with the shortest delay.
        if self.secrets != Some(secrets) {
            self.secrets = Some(secrets);
            self.backoff = LoginBackoff::default();
        }
        Some(self.backoff.record_with_max(delay_max, Instant::now()))
    }
}
