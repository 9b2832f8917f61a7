//! Keeps a link connected. It runs in a task of its own, so that a call that ends does not cancel a connection attempt,
//! and many waiting calls cause one login.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use metrics::Gauge;
use outboxd_base::outage::Outage;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::connection::isolated;
use super::link::{Link, State};
use super::message::SendError;
use super::rejections::{Rejections, Secrets};
use super::renewal::renew;
use super::route::Route;
use super::session::Session;

/// A connection is checked this often, and after a failed send.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The shortest time between two checks.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(200);
/// The delay between two connection attempts is up to this many times longer while no message waits.
const IDLE_FACTOR: u32 = 5;
/// Rejected secrets are read again this often.
const REREAD_INTERVAL: Duration = Duration::from_secs(1);

/// Connects, and connects again whenever the connection ends. Runs until it is dropped.
pub(crate) async fn keep(link: Arc<Link>, name: String) {
    let mut health = Health::new(&name);
    let mut interrupted: Option<Arc<Session>> = None;
    let mut rejections = Rejections::default();
    loop {
        health.gauge.set(0.0);
        interrupted = interrupted.filter(|session| {
            session.connection.can_resume() && session.credentials == link.route.options.fingerprint()
        });
        let secrets = Secrets::of(&link.route);
        match isolated(open(link.route.clone(), interrupted.clone())).await {
            Ok(mut session) => {
                health.up();
                rejections = Rejections::default();
                link.state.send_replace(State::Up(session.clone()));
                let ended = loop {
                    session = tokio::select! {
                        ended = watch(&link, &session, &mut health) => break ended,
                        next = renew(&link, &session, &name) => next,
                    };
                };
                interrupted = matches!(ended, Err(SendError::Unavailable(_))).then_some(session);
                if let Err(error) = ended {
                    health.down(&error);
                }
                link.state.send_replace(State::Connecting);
            }
            Err(error) => {
                let delay = health.down(&error);
                // A client that was denied must not keep connecting by itself.
                interrupted = interrupted.filter(|_| !matches!(error, SendError::Denied(_)));
                if let Some(until) = rejections.note(&link.route, secrets, &error) {
                    wait_after_rejection(&link, error, secrets, until).await;
                } else {
                    link.state.send_replace(State::Down(error));
                    wait(&link, delay, delay * IDLE_FACTOR).await;
                }
            }
        }
    }
}

async fn open(route: Route, interrupted: Option<Arc<Session>>) -> Result<Arc<Session>, SendError> {
    match interrupted {
        Some(session) => session.connection.resume().await.map(|()| session),
        None => Session::open(route).await,
    }
}

/// Returns when the connection must be replaced, with an error if that is an outage.
async fn watch(link: &Link, session: &Session, health: &mut Health) -> Result<(), SendError> {
    let checks = async {
        let mut interval = CHECK_INTERVAL;
        loop {
            wait(link, CHECK_INTERVAL_MIN, interval).await;
            if session.connection.is_lost() {
                return Err(SendError::Unavailable("the connection was lost".into()));
            }
            let connection = session.connection.clone();
            link.route.limited(isolated(async move { connection.check().await })).await?;
            interval = match session.connection.obstacle() {
                Some(obstacle) => health.down(&obstacle).max(CHECK_INTERVAL_MIN),
                None if session.is_worn_out() => return Ok(()),
                None => {
                    health.up();
                    CHECK_INTERVAL
                }
            };
        }
    };
    session.abandoned.run_until_cancelled(checks).await.unwrap_or(Ok(()))
}

async fn wait(link: &Link, at_least: Duration, at_most: Duration) {
    sleep(at_least).await;
    timeout(at_most - at_least, link.hurry.notified()).await.ok();
}

/// Returns when the secrets have changed, or when it is `until` and a message needs a connection.
async fn wait_after_rejection(link: &Link, error: SendError, secrets: Secrets, until: Instant) {
    // The sends that have asked so far get this error.
    link.hurry.notified().now_or_never();
    link.state.send_replace(State::Rejected(error, until));
    let needed = async {
        sleep_until(until).await;
        link.hurry.notified().await;
    };
    let changed = async {
        while Secrets::of(&link.route) == secrets {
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

    fn up(&mut self) {
        self.outage.over();
        self.gauge.set(1.0);
    }

    /// Returns the delay before the next attempt.
    fn down(&mut self, error: &SendError) -> Duration {
        self.gauge.set(0.0);
        self.outage.note(error)
    }
}
