//! The task that keeps a broker's link connected. It connects, checks the connection regularly, and
//! reconnects with a backoff.
//!
//! Connecting happens here and not in the sends. That way a call that ends does not cancel a
//! connection attempt, and many waiting calls cause only one login.
//!
//! The *link* outlives each connection, and sends take the current one from it. A *session* is one
//! connection, with a fingerprint of the credentials that opened it.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use metrics::Gauge;
use outboxd_base::outage::Outage;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::connection::catch_panic;
use super::error::BrokerError;
use super::link::{Link, State};
use super::rejections::{LoginRejections, SecretsVersion};
use super::renewal::renew;
use super::route::Route;
use super::session::Session;

/// A connection is checked this often, and after a failed send.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The shortest time between two checks.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(200);
/// The delay between two connection attempts is up to this many times longer while no message
/// waits.
const IDLE_FACTOR: u32 = 5;
/// Rejected secrets are read again this often.
const REREAD_INTERVAL: Duration = Duration::from_secs(1);

/// Connects, and connects again whenever the connection ends. Runs until it is dropped.
pub(crate) async fn supervise(link: Arc<Link>, name: String) {
    let mut health = Health::new(&name);
    // The session that an outage interrupted. If its client reconnects by itself, it is used again
    // instead of a new one.
    let mut resumable: Option<Arc<Session>> = None;
    let mut rejections = LoginRejections::default();
    loop {
        health.gauge.set(0.0);
        resumable = resumable.filter(|session| {
            session.connection.can_resume()
                && session.credentials == link.route.options.fingerprint()
        });
        let secrets_version = SecretsVersion::of(&link.route);
        match catch_panic(open_or_resume(link.route.clone(), resumable.clone())).await {
            Ok(mut session) => {
                health.report_up();
                rejections = LoginRejections::default();
                link.state.send_replace(State::Up(session.clone()));
                // Monitor the session until it ends. `renew` replaces it without an outage, for
                // example when it is old or its credentials have changed.
                let ended = loop {
                    session = tokio::select! {
                        ended = monitor(&link, &session, &mut health) => break ended,
                        next = renew(&link, &session, &name) => next,
                    };
                };
                let was_interrupted = ended.as_ref().is_err_and(BrokerError::is_unavailable);
                resumable = was_interrupted.then_some(session);
                if let Err(error) = ended {
                    health.report_down(&error);
                }
                link.state.send_replace(State::Connecting);
            }
            Err(error) => {
                let delay = health.report_down(&error);
                // A client that was denied must not keep connecting by itself.
                if error.is_denied() {
                    resumable = None;
                }
                // A rejected login has its own backoff. Other failures wait for the outage's delay.
                if let Some(next_login_at) = rejections.record(&link.route, secrets_version, &error)
                {
                    wait_after_rejection(&link, error, secrets_version, next_login_at).await;
                } else {
                    link.state.send_replace(State::Down(error));
                    wait_or_wake(&link, delay, delay * IDLE_FACTOR).await;
                }
            }
        }
    }
}

async fn open_or_resume(
    route: Route,
    resumable: Option<Arc<Session>>,
) -> Result<Arc<Session>, BrokerError> {
    match resumable {
        Some(session) => session.connection.resume().await.map(|()| session),
        None => Session::open(route).await,
    }
}

/// Checks the connection until it must be replaced. Returns an error if the reason is an outage.
async fn monitor(link: &Link, session: &Session, health: &mut Health) -> Result<(), BrokerError> {
    let checks = async {
        let mut interval = CHECK_INTERVAL;
        loop {
            wait_or_wake(link, CHECK_INTERVAL_MIN, interval).await;
            if session.connection.is_lost() {
                return Err(BrokerError::Unavailable("the connection was lost".into()));
            }
            let connection = session.connection.clone();
            link.route.within_limit(catch_panic(async move { connection.check().await })).await?;
            interval = match session.connection.obstacle() {
                // The connection works, but the broker accepts no messages. Keep the connection,
                // and check again after the outage's backoff delay.
                Some(obstacle) => health.report_down(&obstacle).max(CHECK_INTERVAL_MIN),
                None if session.should_be_replaced() => return Ok(()),
                None => {
                    health.report_up();
                    CHECK_INTERVAL
                }
            };
        }
    };
    // A send abandons a connection that has fallen silent. That alone is not reported as an outage.
    session.abandoned.run_until_cancelled(checks).await.unwrap_or(Ok(()))
}

/// Waits for `at_most`, or until a send wakes the supervisor, but no shorter than `at_least`.
async fn wait_or_wake(link: &Link, at_least: Duration, at_most: Duration) {
    sleep(at_least).await;
    timeout(at_most - at_least, link.wake_supervisor.notified()).await.ok();
}

/// Waits after a rejected login. Returns when the secrets have changed, or when `until` has passed
/// and a message needs a connection.
async fn wait_after_rejection(
    link: &Link,
    error: BrokerError,
    secrets_version: SecretsVersion,
    until: Instant,
) {
    // Discard a pending wake-up. The sends that have asked for a connection so far get this error.
    link.wake_supervisor.notified().now_or_never();
    link.state.send_replace(State::Rejected(error, until));
    let needed = async {
        sleep_until(until).await;
        link.wake_supervisor.notified().await;
    };
    let changed = async {
        while SecretsVersion::of(&link.route) == secrets_version {
            sleep(REREAD_INTERVAL).await;
        }
    };
    tokio::select! {
        () = needed => {}
        () = changed => {}
    }
    link.state.send_replace(State::Connecting);
}

/// Reports the broker's state to the log and the metrics.
struct Health {
    outage: Outage,
    gauge: Gauge,
}

impl Health {
    fn new(name: &str) -> Health {
        let gauge = metrics::gauge!("outboxd_broker_up", "broker" => name.to_owned());
        Health { outage: Outage::new(format!("reaching broker {name:?}")), gauge }
    }

    fn report_up(&mut self) {
        self.outage.over();
        self.gauge.set(1.0);
    }

    /// Returns the delay before the next attempt.
    fn report_down(&mut self, error: &BrokerError) -> Duration {
        self.gauge.set(0.0);
        self.outage.note(error)
    }
}
