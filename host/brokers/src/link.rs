//! A *link* holds the current connection to a broker, and outlives each connection. Sends take
//! their connection from it, or wait for one. `supervisor.rs` opens and replaces the connection.
//!
//! A [`Session`] is one such connection. `BrokerError::Unknown` means that the broker may or may
//! not have stored the message.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, RwLock, watch};
use tokio::time::{Instant, timeout};

use super::error::BrokerError;
use super::message::Outgoing;
use super::options::Protocol;
use super::route::Route;
use super::session::{SendFailure, Session};

/// The shortest wait for a connection. A send that is repeated on a new connection gets this much
/// extra time.
const CONNECTION_WAIT_MIN: Duration = Duration::from_secs(6);
/// After a rejected login, a send waits for the next login if that is due within this time.
/// Otherwise it fails immediately.
const LOGIN_WAIT_MAX: Duration = Duration::from_secs(1);
/// How long a mail server may take to confirm an email (RFC 5321, 4.5.3.2.6). A server that scans
/// an email accepts it in the end, so giving up sooner sends a duplicate.
const EMAIL_CONFIRMATION_MAX: Duration = Duration::from_secs(600);

pub(crate) struct Link {
    /// The broker's settings, and the SSRF check of its addresses.
    pub(crate) route: Route,
    pub(crate) state: watch::Sender<State>,
    /// Asks the supervisor to run its next check or connection attempt early.
    pub(crate) wake_supervisor: Notify,
    /// Each send holds a read lock, so the write lock waits until none is in flight.
    pub(crate) in_flight: RwLock<()>,
}

#[derive(Clone)]
pub(crate) enum State {
    Connecting,
    Up(Arc<Session>),
    /// The last attempt to connect failed.
    Down(BrokerError),
    /// The last login was rejected. The same credentials are not tried before this time.
    Rejected(BrokerError, Instant),
}

impl Link {
    pub(crate) fn new(route: Route) -> Link {
        Link {
            route,
            state: watch::Sender::new(State::Connecting),
            wake_supervisor: Notify::new(),
            in_flight: RwLock::new(()),
        }
    }

    pub(crate) fn state(&self) -> State {
        self.state.borrow().clone()
    }

    /// The time limit of a send. For SMTP it is very long, and the client applies its own limit to
    /// the steps before the email's content.
    fn send_timeout(&self) -> Duration {
        let options = &self.route.options;
        match options.protocol {
            Protocol::Smtp => options.timeout + EMAIL_CONFIRMATION_MAX,
            // A record may wait for twice the timeout behind earlier records, and then for one and
            // a half times as long for its acknowledgement.
            Protocol::Kafka => options.timeout * 4,
            _ => options.timeout,
        }
    }

    /// Sends a message. If the connection turns out to be dead, the message is sent once more on
    /// the next connection. The relay's retry would send it again too, but later, and at the cost
    /// of an attempt.
    pub(crate) async fn send(&self, message: &Outgoing) -> Result<(), BrokerError> {
        let deadline = Instant::now() + CONNECTION_WAIT_MIN + self.send_timeout();
        let first_error = match self.send_once(message).await {
            Err(failed) if self.may_resend(&failed) => failed.error,
            sent => return sent.map_err(|failed| failed.error),
        };
        match tokio::time::timeout_at(deadline, self.send_once(message)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(SendFailure { error, .. })) => Err(combine_errors(first_error, error)),
            // The deadline interrupted the second send, which may have arrived.
            Err(_) => Err(BrokerError::Unknown(first_error.to_string())),
        }
    }

    /// Whether a failed send may be repeated on a new connection. An email that may have arrived is
    /// left to the plugin's retry policy, because a mail server doesn't detect duplicates.
    fn may_resend(&self, failed: &SendFailure) -> bool {
        let may_have_arrived = failed.error.is_unconfirmed();
        let may_duplicate_email = may_have_arrived && self.route.options.protocol == Protocol::Smtp;
        failed.connection_was_dead && !may_duplicate_email
    }

    async fn send_once(&self, message: &Outgoing) -> Result<(), SendFailure> {
        let _in_flight = self.in_flight.read().await;
        let session = self
            .session()
            .await
            .map_err(|error| SendFailure { error, connection_was_dead: false })?;
        session.send(message, self.send_timeout()).await.inspect_err(|failed| {
            if failed.error.is_transient() {
                self.wake_supervisor.notify_one();
            }
        })
    }

    /// Like [`Link::send`], for many messages. Only those that failed on a dead connection are sent
    /// once more.
    pub(crate) async fn send_all(&self, messages: &[&Outgoing]) -> Vec<Result<(), BrokerError>> {
        let deadline = Instant::now() + CONNECTION_WAIT_MIN + self.send_timeout();
        let first_results = self.send_all_once(messages).await;
        let mut to_resend: Vec<&Outgoing> = Vec::new();
        for (message, sent) in messages.iter().zip(&first_results) {
            if sent.as_ref().is_err_and(|failed| self.may_resend(failed)) {
                to_resend.push(*message);
            }
        }
        let resent = tokio::time::timeout_at(deadline, self.send_all_once(&to_resend)).await;
        // There is one for each resent message, in the same order, or none if the deadline passed.
        let mut second_results = resent.unwrap_or_default().into_iter();
        let final_result = |sent: Result<(), SendFailure>| match sent {
            Err(first) if self.may_resend(&first) => match second_results.next() {
                Some(sent) => sent.map_err(|failed| combine_errors(first.error, failed.error)),
                None => Err(BrokerError::Unknown(first.error.to_string())),
            },
            sent => sent.map_err(|failed| failed.error),
        };
        first_results.into_iter().map(final_result).collect()
    }

    async fn send_all_once(&self, messages: &[&Outgoing]) -> Vec<Result<(), SendFailure>> {
        if messages.is_empty() {
            return vec![];
        }
        let _in_flight = self.in_flight.read().await;
        let session = match self.session().await {
            Ok(session) => session,
            Err(error) => {
                return messages
                    .iter()
                    .map(|_| Err(SendFailure { error: error.clone(), connection_was_dead: false }))
                    .collect();
            }
        };
        let sent = session.send_all(messages, self.send_timeout()).await;
        if sent
            .iter()
            .any(|result| result.as_ref().is_err_and(|failed| failed.error.is_transient()))
        {
            self.wake_supervisor.notify_one();
        }
        sent
    }

    /// Returns the current session. If there is no usable one, it waits for the result of the next
    /// attempt to connect.
    async fn session(&self) -> Result<Arc<Session>, BrokerError> {
        let mut changes = self.state.subscribe();
        match self.state() {
            State::Up(session) if !session.is_lost() && !session.connection.needs_renewal() => {
                return Ok(session);
            }
            State::Rejected(error, until) if until > Instant::now() + LOGIN_WAIT_MAX => {
                return Err(error);
            }
            State::Up(_) | State::Down(_) | State::Rejected(..) => {
                self.wake_supervisor.notify_one()
            }
            State::Connecting => {}
        }
        let wait = CONNECTION_WAIT_MIN.max(self.route.options.timeout * 3 / 4);
        let attempt_finished = async {
            while changes.changed().await.is_ok() {
                if !matches!(self.state(), State::Connecting) {
                    break;
                }
            }
        };
        timeout(wait, attempt_finished).await.ok();
        match self.state() {
            State::Up(session) if !session.is_lost() => Ok(session),
            State::Down(error) | State::Rejected(error, _) => Err(error),
            State::Up(_) | State::Connecting => Err(BrokerError::Unavailable(format!(
                "no connection in {}",
                humantime::format_duration(wait)
            ))),
        }
    }
}

/// Returns the error for a message that failed twice. If the first send may have been stored, the
/// error must not claim otherwise.
fn combine_errors(first: BrokerError, second: BrokerError) -> BrokerError {
    if !first.is_unconfirmed() || !(second.is_unavailable() || second.is_denied()) {
        return second;
    }
    let why = format!("{first}; then {second}");
    if second.reply().is_refusal() { BrokerError::Busy(why) } else { first.reworded(|_| why) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_that_may_be_stored_is_not_reported_as_unsent() {
        let unknown = BrokerError::Unknown("cut".into());
        let unavailable = BrokerError::Unavailable("refused".into());

        assert_eq!(
            combine_errors(unknown.clone(), unavailable.clone()),
            BrokerError::Unknown("cut; then refused".into())
        );
        assert_eq!(combine_errors(unavailable, unknown.clone()), unknown);
    }
}
