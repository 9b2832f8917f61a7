//! The SMTP client. A send first waits for a slot, which uses none of its time. Servers do not
//! detect duplicates, so it then has two phases:
//!
//! 1. It names the sender and the recipients, and sends `DATA`. The email hasn't been sent yet, so
//!    any failure is safe to retry. This phase gets half of `timeout`, so that enough time is left
//!    for the second.
//! 2. It sends the content and waits for the confirmation. In practice, only the plugin's deadline
//!    limits this wait.
//!
//! A *deferral* is a 4xx reply, which means "try later". A *rejection* is a 5xx reply. A *slot*
//! here is the permit to use one of the pool's connections.
//!
//! lettre encodes the MIME, but the protocol is implemented here. lettre's client keeps bytes that
//! arrived before STARTTLS, and would read them as the server's replies.

pub(crate) mod fuzzing;
mod handshake;
mod pool;
mod recipients;
mod reply;
mod wire;

use std::time::Duration;

use async_trait::async_trait;
use lettre::Address;
use outboxd_base::queue_time::QueueTime;
use parking_lot::Mutex;
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, timeout};
use tracing::warn;

use self::handshake::{LoginGate, SmtpConnection, connection_error, open};
use self::pool::{Pool, PooledConnection, close};
use self::recipients::Recipients;
use self::reply::{CLOSING, Step};
use self::wire::describe_io_error;
use crate::connection::Connection;
use crate::error::BrokerError;
use crate::mail::Mail;
use crate::message::Outgoing;
use crate::route::Route;

/// Exim accepts further emails on a connection, but by default holds them until its next queue run.
const EXIM_EMAILS_MAX: usize = 10;
/// After the server has deferred the sender on a new connection, it counts as throttling for this
/// long. Meanwhile, a deferral on a reused connection is not blamed on that connection's age.
const THROTTLED_FOR: Duration = Duration::from_secs(10);
const RESET_TIMEOUT: Duration = Duration::from_secs(1);
/// The reply with which a server accepts `DATA`.
const START_CONTENT: u16 = 354;
/// The reply of a server that accepts no email without a login, or without TLS.
const LOGIN_REQUIRED: u16 = 530;

pub(super) struct Smtp {
    route: Route,
    pool: Pool,
    /// When the server last deferred the sender on a new connection.
    throttled_at: Mutex<Option<Instant>>,
}

pub(super) async fn connect(route: &Route) -> Result<Smtp, BrokerError> {
    let started = Instant::now();
    let first = open(route, &LoginGate::default()).await?;
    Ok(Smtp {
        route: route.clone(),
        pool: Pool::new(first, started.elapsed(), route.options.smtp.connections),
        throttled_at: Mutex::default(),
    })
}

impl Smtp {
    /// Takes a connection and sends `MAIL FROM`. Returns the connection once the server has
    /// accepted the sender. If a reused connection fails, it tries a new one. Returns `None` if the
    /// send needs another slot.
    async fn start_email<'a>(
        &'a self,
        mail: &Mail,
        waited: &QueueTime,
        mut slot: SemaphorePermit<'a>,
    ) -> Result<Option<PooledConnection<'a>>, BrokerError> {
        let command = format!(
            "MAIL FROM:<{}>{}",
            mail.sender,
            if mail.needs_utf8() { " SMTPUTF8" } else { "" }
        );
        loop {
            let Some(mut pooled) = self.pool.take(&self.route, waited, slot).await? else {
                return Ok(None);
            };
            if mail.needs_utf8() && !pooled.connection.supports_utf8 {
                self.pool.put_back(pooled);
                let why = "an address has non-ASCII characters before its @, and the server does not support SMTPUTF8";
                // `Denied` means that an operator can fix it, here by changing the sender. Other
                // addresses are part of the message, and `Refused` means that a retry can't help.
                if !mail.sender.user().is_ascii() {
                    return Err(BrokerError::Denied(why.into()));
                }
                return Err(BrokerError::Refused(why.into()));
            }
            // A firewall may have dropped an idle connection without a reset. So give up on a
            // reused one early, while there is time left to open another.
            let limit = self.route.options.timeout / if pooled.is_reused { 4 } else { 1 };
            let error = match timeout(limit, pooled.connection.wire.command(&command)).await {
                Ok(Ok(reply)) if reply.is_success() => return Ok(Some(pooled)),
                Ok(Ok(reply)) => {
                    reply.error(Step::Session, format_args!("the sender {}", mail.sender))
                }
                Ok(Err(error)) => connection_error(error),
                Err(_) => BrokerError::Unavailable("the server does not respond".into()),
            };
            // `is_refusal` means "slow down", which is how every 4xx for the sender is classified.
            let is_deferred = error.reply().is_refusal();
            if is_deferred && !pooled.is_reused {
                *self.throttled_at.lock() = Some(Instant::now());
            }
            let is_throttled =
                self.throttled_at.lock().is_some_and(|at| at.elapsed() < THROTTLED_FOR);
            let is_due_to_throttling = is_deferred && is_throttled;
            let may_be_stale = pooled.is_reused && !is_due_to_throttling;
            if !may_be_stale {
                return Err(self.release_after_error(pooled, error).await);
            }
            // Servers end sessions that are idle, old or have sent many emails, with any kind of
            // reply or with none. The idle connections may be stale too, so close them all. The
            // next round then opens a new one.
            close(pooled.connection);
            self.pool.close_idle();
            slot = pooled.slot;
        }
    }

    /// Runs the first phase. Returns a connection that awaits the content, and the errors of the
    /// recipients that are skipped. Returns `None` if the send needs another slot.
    async fn prepare<'a>(
        &'a self,
        mail: &Mail,
        waited: &QueueTime,
        slot: SemaphorePermit<'a>,
    ) -> Result<Option<(PooledConnection<'a>, Option<String>)>, BrokerError> {
        let Some(mut pooled) = self.start_email(mail, waited, slot).await? else { return Ok(None) };
        match send_recipients(
            &mut pooled.connection,
            &mail.recipients,
            self.route.options.smtp.partial_delivery,
        )
        .await
        {
            Ok(skipped) => Ok(Some((pooled, skipped))),
            Err(error) => Err(self.release_after_error(pooled, error).await),
        }
    }

    /// Returns a connection to the pool or closes it, and passes `error` through. It is kept after
    /// a deferral, since each new connection costs a login. Any other error closes it, because
    /// servers count rejections against a session.
    async fn release_after_error(
        &self,
        mut pooled: PooledConnection<'_>,
        error: BrokerError,
    ) -> BrokerError {
        let SmtpConnection { wire, emails_sent, was_deferred, .. } = &mut pooled.connection;
        // Some servers defer every email once a session has sent a certain number. So close a
        // session that has sent emails and is deferred twice in a row.
        let may_be_used_up = *was_deferred && *emails_sent > 0;
        *was_deferred = true;
        let is_still_open = wire.last_code.is_some_and(|code| code != CLOSING);
        let is_deferred = error.is_unavailable() && is_still_open;
        let mut is_reusable = false;
        if is_deferred && !may_be_used_up {
            // RSET abandons the unfinished email, so that the connection can start another.
            let reset = timeout(RESET_TIMEOUT, wire.command("RSET")).await;
            is_reusable = matches!(reset, Ok(Ok(reply)) if reply.is_success());
        }
        if is_reusable {
            self.pool.put_back(pooled);
        } else {
            close(pooled.connection);
        }
        error
    }
}

/// Names the recipients and sends `DATA`. If one recipient must be retried, nobody gets the email
/// yet, because the retry would be a duplicate for the others. With `may_skip`, the email is sent
/// without the recipients that the server rejects, and their errors are returned as one string.
async fn send_recipients(
    connection: &mut SmtpConnection,
    recipients: &[Address],
    may_skip: bool,
) -> Result<Option<String>, BrokerError> {
    let wire = &mut connection.wire;
    let mut replies = Recipients::new(may_skip);
    // A round trip for each of many recipients would use up the time limit.
    let batch_size = if connection.supports_pipelining { recipients.len() } else { 1 };
    for batch in recipients.chunks(batch_size) {
        let commands: Vec<String> =
            batch.iter().map(|recipient| format!("RCPT TO:<{recipient}>\r\n")).collect();
        wire.write(commands.concat().as_bytes()).await.map_err(connection_error)?;
        // All replies are read even after an error, or the connection could not be used again.
        let mut first_error: Option<BrokerError> = None;
        for recipient in batch {
            let reply = match wire.reply().await {
                Ok(reply) => reply,
                Err(error) => return Err(first_error.unwrap_or_else(|| connection_error(error))),
            };
            if first_error.is_none() {
                first_error = replies.add(recipient, &reply).err();
            }
        }
        if let Some(error) = first_error {
            return Err(error);
        }
    }
    let skipped = replies.conclude()?;
    match wire.command("DATA").await.map_err(connection_error)? {
        reply if reply.code == START_CONTENT => Ok(skipped),
        reply => Err(reply.error(Step::Content, "the email")),
    }
}

#[async_trait]
impl Connection for Smtp {
    async fn send(&self, message: &Outgoing) -> Result<(), BrokerError> {
        // The first phase gets half of the timeout, and the time to open a connection.
        let mail = Mail::of(message)?;
        let limit = self.route.options.timeout / 2;
        let not_ready = |_| {
            let limit = humantime::format_duration(limit);
            BrokerError::Unavailable(format!(
                "the server was not ready in {limit}; if it is slow, raise timeout"
            ))
        };
        let (mut pooled, skipped) = loop {
            let waited = &message.queue_time();
            let slot = self.pool.slot(waited).await;
            let prepared =
                timeout(self.pool.open_time + limit, self.prepare(&mail, waited, slot)).await;
            if let Some(prepared) = prepared.map_err(not_ready)?? {
                break prepared;
            }
        };
        // The second phase. From here on, a broken connection leaves the result unknown.
        let reply = pooled.connection.wire.content(&mail.formatted()).await;
        let reply = reply.map_err(|error| {
            BrokerError::Unknown(format!(
                "{} before it confirmed the email",
                describe_io_error(&error)
            ))
        })?;
        if !reply.is_success() {
            return Err(self
                .release_after_error(pooled, reply.error(Step::Content, "the email"))
                .await);
        }
        pooled.connection.emails_sent += 1;
        pooled.connection.was_deferred = false;
        if reply.is_exim_confirmation() && pooled.connection.emails_sent >= EXIM_EMAILS_MAX {
            close(pooled.connection);
        } else {
            self.pool.put_back(pooled);
        }
        if let Some(reasons) = skipped {
            warn!("email {} was sent without some recipients: {reasons}", mail.message_id);
        }
        Ok(())
    }

    /// Sends nothing: servers penalize clients that hold connections open with NOOP.
    async fn check(&self) -> Result<(), BrokerError> {
        self.pool.maintain();
        Ok(())
    }

    /// A server reveals that it requires a login only once an email starts. So without credentials,
    /// this starts one and abandons it. Any other rejection may be about the empty sender.
    async fn probe(&self) -> Result<(), BrokerError> {
        if self.route.options.current_login().user.is_some() {
            return Ok(());
        }
        let waited = &QueueTime::default();
        let slot = self.pool.slot(waited).await;
        let Some(mut pooled) = self.pool.take(&self.route, waited, slot).await? else {
            return Ok(());
        };
        let reply = pooled.connection.wire.command("MAIL FROM:<>").await;
        close(pooled.connection);
        match reply {
            Ok(reply) if reply.code == LOGIN_REQUIRED => Err(BrokerError::Denied(format!(
                "the server requires a login or TLS ({reply}); check user, password and tls"
            ))),
            _ => Ok(()),
        }
    }

    fn is_lost(&self) -> bool {
        self.pool.is_lost()
    }

    /// The pool replaces single connections by itself. If this returned false, one confirmation
    /// that times out would make the caller abandon the whole pool.
    fn can_resume(&self) -> bool {
        !self.is_lost()
    }
}
