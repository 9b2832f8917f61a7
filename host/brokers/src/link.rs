//! The current connection to a broker, as sends see it. `keeper.rs` opens and replaces it.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, RwLock, watch};
use tokio::time::{Instant, timeout};

use super::message::{Outgoing, SendError};
use super::options::Protocol;
use super::route::Route;
use super::session::{Failed, Session};

/// The shortest wait for a connection. A send that is repeated on a new connection gets this much extra time.
const CONNECTION_WAIT_MIN: Duration = Duration::from_secs(6);
/// A send waits for the next login if that is this close, and otherwise fails immediately.
const LOGIN_WAIT_MAX: Duration = Duration::from_secs(1);
/// RFC 5321, 4.5.3.2.6. A server that scans an email accepts it in the end, so giving up sooner sends a duplicate.
const EMAIL_CONFIRMATION_MAX: Duration = Duration::from_secs(600);

pub(crate) struct Link {
    pub(crate) route: Route,
    pub(crate) state: watch::Sender<State>,
    /// Asks for the next check or connection attempt before its time.
    pub(crate) hurry: Notify,
    /// Each send holds a read lock, so the write lock waits until none is in flight.
    pub(crate) sends: RwLock<()>,
}

#[derive(Clone)]
pub(crate) enum State {
    Connecting,
    Up(Arc<Session>),
    /// The last attempt to connect failed.
    Down(SendError),
    /// The last login was rejected. The same credentials are not tried before this time.
    Rejected(SendError, Instant),
}

impl Link {
    pub(crate) fn new(route: Route) -> Link {
        Link { route, state: watch::Sender::new(State::Connecting), hurry: Notify::new(), sends: RwLock::new(()) }
    }

    pub(crate) fn state(&self) -> State {
        self.state.borrow().clone()
    }

    /// The time limit of a send. SMTP's client limits the steps before the content itself.
    fn limit(&self) -> Duration {
        let options = &self.route.options;
        match options.protocol {
            Protocol::Smtp => options.timeout + EMAIL_CONFIRMATION_MAX,
            // A record may first wait for half of the timeout, behind those that a quota delays.
            Protocol::Kafka => options.timeout * 3 / 2,
            _ => options.timeout,
        }
    }

    /// Sends a message. If the connection turns out to be dead, sends it once more on the next one: a retry would send
    /// it again too, but later, and at the cost of an attempt.
    pub(crate) async fn send(&self, message: &Outgoing) -> Result<(), SendError> {
        let deadline = Instant::now() + CONNECTION_WAIT_MIN + self.limit();
        let first = match self.send_once(message).await {
            Err(failed) if self.may_resend(&failed) => failed.error,
            sent => return sent.map_err(|failed| failed.error),
        };
        match tokio::time::timeout_at(deadline, self.send_once(message)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(Failed { error, .. })) => Err(after_both(first, error)),
            Err(_) => Err(SendError::Unknown(first.to_string())),
        }
    }

    /// A mail server doesn't detect duplicates, so the plugin's retry policy decides about an email that may have arrived.
    fn may_resend(&self, failed: &Failed) -> bool {
        let may_have_arrived = matches!(failed.error, SendError::Unknown(_));
        failed.by_dead_connection && !(may_have_arrived && self.route.options.protocol == Protocol::Smtp)
    }

    async fn send_once(&self, message: &Outgoing) -> Result<(), Failed> {
        let _in_flight = self.sends.read().await;
        let session = self.session().await.map_err(|error| Failed { error, by_dead_connection: false })?;
        session.send(message, self.limit()).await.inspect_err(|failed| {
            if failed.error.is_transient() {
                self.hurry.notify_one();
            }
        })
    }

    /// Like [`Link::send`], for many messages. Only those that met a dead connection are sent once more.
    pub(crate) async fn send_all(&self, messages: &[&Outgoing]) -> Vec<Result<(), SendError>> {
        let deadline = Instant::now() + CONNECTION_WAIT_MIN + self.limit();
        let first = self.send_all_once(messages).await;
        let is_cut = |sent: &Result<(), Failed>| sent.as_ref().is_err_and(|failed| self.may_resend(failed));
        let cut: Vec<&Outgoing> =
            messages.iter().zip(&first).filter(|(_, sent)| is_cut(sent)).map(|(one, _)| *one).collect();
        let mut second =
            tokio::time::timeout_at(deadline, self.send_all_once(&cut)).await.unwrap_or_default().into_iter();
        let result = |sent: Result<(), Failed>| match sent {
            Err(first) if self.may_resend(&first) => match second.next() {
                Some(sent) => sent.map_err(|failed| after_both(first.error, failed.error)),
                None => Err(SendError::Unknown(first.error.to_string())),
            },
            sent => sent.map_err(|failed| failed.error),
        };
        first.into_iter().map(result).collect()
    }

    async fn send_all_once(&self, messages: &[&Outgoing]) -> Vec<Result<(), Failed>> {
        if messages.is_empty() {
            return vec![];
        }
        let _in_flight = self.sends.read().await;
        let session = match self.session().await {
            Ok(session) => session,
            Err(error) => {
                return messages
                    .iter()
                    .map(|_| Err(Failed { error: error.clone(), by_dead_connection: false }))
                    .collect();
            }
        };
        let sent = session.send_all(messages, self.limit()).await;
        if sent.iter().any(|one| one.as_ref().is_err_and(|failed| failed.error.is_transient())) {
            self.hurry.notify_one();
        }
        sent
    }

    /// The open connection, or else the result of the next attempt to connect.
    async fn session(&self) -> Result<Arc<Session>, SendError> {
        let mut changes = self.state.subscribe();
        match self.state() {
            State::Up(session) if !session.is_lost() && !session.connection.needs_renewal() => return Ok(session),
            State::Rejected(error, until) if until > Instant::now() + LOGIN_WAIT_MAX => return Err(error),
            State::Up(_) | State::Down(_) | State::Rejected(..) => self.hurry.notify_one(),
            State::Connecting => {}
        }
        let wait = CONNECTION_WAIT_MIN.max(self.route.options.timeout * 3 / 4);
        let tried = async { while changes.changed().await.is_ok() && matches!(self.state(), State::Connecting) {} };
        timeout(wait, tried).await.ok();
        match self.state() {
            State::Up(session) if !session.is_lost() => Ok(session),
            State::Down(error) | State::Rejected(error, _) => Err(error),
            State::Up(_) | State::Connecting => {
                Err(SendError::Unavailable(format!("no connection in {}", humantime::format_duration(wait))))
            }
        }
    }
}

/// The error of a message that was sent twice. If the first copy may be stored, the error must not claim otherwise.
fn after_both(first: SendError, second: SendError) -> SendError {
    match (first, second) {
        (SendError::Unknown(first), SendError::Unavailable(second) | SendError::Denied(second)) => {
            SendError::Unknown(format!("{first}; then {second}"))
        }
        (_, second) => second,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_that_may_be_stored_is_not_reported_as_unsent() {
        let (unknown, unavailable) = (SendError::Unknown("cut".into()), SendError::Unavailable("refused".into()));

        assert_eq!(after_both(unknown.clone(), unavailable.clone()), SendError::Unknown("cut; then refused".into()));
        assert_eq!(after_both(unavailable, unknown.clone()), unknown);
    }
}
