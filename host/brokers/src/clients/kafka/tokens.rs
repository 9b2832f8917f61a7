//! Keeps a current token for OAUTHBEARER. librdkafka asks for one on the thread that also reports
//! acknowledgements, which must not wait for a token endpoint.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use rdkafka::client::OAuthToken;
use secrecy::{ExposeSecret as _, SecretString};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::error::BrokerError;
use crate::route::Route;
use crate::token::Token;

const POLL_INTERVAL_MIN: Duration = Duration::from_millis(250);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(10);

pub(super) struct Tokens {
    current: Arc<Mutex<Current>>,
    _refresher: AbortOnDropHandle<()>,
}

struct Current {
    value: SecretString,
    expires: SystemTime,
    /// The error of the last refresh.
    error: Option<BrokerError>,
}

impl Tokens {
    /// Gets the first token. None if the broker has no credential.
    pub(super) async fn start(route: &Route) -> Result<Option<Arc<Tokens>>, BrokerError> {
        let Some(first) = route.token().await? else { return Ok(None) };
        let current = Arc::new(Mutex::new(Current::new(first)));
        let refresher = tokio::spawn(refresh(route.clone(), current.clone()));
        Ok(Some(Arc::new(Tokens { current, _refresher: AbortOnDropHandle::new(refresher) })))
    }

    pub(super) fn value(&self) -> SecretString {
        self.current.lock().value.clone()
    }

    /// Returns the token for librdkafka. Fails if it has expired and could not be refreshed.
    pub(super) fn current(&self) -> Result<OAuthToken, BrokerError> {
        let current = self.current.lock();
        if current.time_left().is_zero() {
            return Err(current
                .error
                .clone()
                .unwrap_or_else(|| BrokerError::Unavailable("the token has expired".into())));
        }
        Ok(OAuthToken {
            token: current.value.expose_secret().into(),
            // Kafka takes the principal from the token. librdkafka only requires one.
            principal_name: "outboxd".into(),
            lifetime_ms: current.expires.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()
                as i64,
        })
    }
}

impl Current {
    fn new(token: Token) -> Current {
        Current { value: token.value, expires: SystemTime::now() + token.valid_for, error: None }
    }

    fn time_left(&self) -> Duration {
        self.expires.duration_since(SystemTime::now()).unwrap_or_default()
    }
}

/// Keeps `current` up to date. It asks several times before the token expires, so that one failure
/// doesn't leave the client without a token.
async fn refresh(route: Route, current: Arc<Mutex<Current>>) {
    loop {
        let left = current.lock().time_left();
        sleep((left / 8).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)).await;
        match route.token().await {
            Ok(Some(token)) => *current.lock() = Current::new(token),
            Ok(None) => current.lock().error = None,
            Err(error) => current.lock().error = Some(error),
        }
    }
}
