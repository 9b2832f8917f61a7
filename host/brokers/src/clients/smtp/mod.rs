//! Email over SMTP. Servers do not detect duplicates, so a send has two phases. Until `DATA` is accepted, nothing has
//! been sent and any failure is safe to repeat. That phase gets half of `timeout`, so the content is never sent
//! with too little time left for its confirmation, which only the plugin's deadline limits in practice.
//!
//! lettre encodes the MIME, but the dialogue is ours: lettre's client keeps bytes that arrived before STARTTLS, and
//! would read them as the server's replies.

pub(crate) mod fuzzing;
mod handshake;
mod pool;
mod recipients;
mod reply;
mod wire;

use std::time::Duration;

use async_trait::async_trait;
use lettre::Address;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tracing::warn;

use self::handshake::{LastLogin, Ready, broken, open};
use self::pool::{Pool, Taken, close};
use self::recipients::Recipients;
use self::reply::{CLOSING, Step};
use self::wire::describe;
use crate::connection::Connection;
use crate::mail::Mail;
use crate::message::{Outgoing, SendError};
use crate::route::Route;

/// Exim accepts further emails on a connection, but by default holds them until its next queue run.
const EXIM_EMAILS_MAX: usize = 10;
/// For this long after a new connection was deferred, a deferral is not put down to an old session.
const THROTTLED_FOR: Duration = Duration::from_secs(10);
const RESET_WITHIN: Duration = Duration::from_secs(1);

pub(super) struct Smtp {
    route: Route,
    pool: Pool,
    /// When the server last deferred the sender on a new connection.
    throttled_at: Mutex<Option<Instant>>,
}

pub(super) async fn connect(route: &Route) -> Result<Smtp, SendError> {
    let first = open(route, &LastLogin::default()).await?;
    Ok(Smtp {
        route: route.clone(),
        pool: Pool::new(first, route.options.smtp.connections),
        throttled_at: Mutex::default(),
    })
}

impl Smtp {
    /// Returns a connection on which the server has accepted the sender.
    async fn begin(&self, mail: &Mail) -> Result<Taken<'_>, SendError> {
        let command = format!("MAIL FROM:<{}>{}", mail.sender, if mail.needs_utf8() { " SMTPUTF8" } else { "" });
        // A send that got its slot at the last moment would be cut short and lose the connection, and so would the next.
        let until = Instant::now() + self.route.options.timeout / 3;
        let mut slot = self.pool.slot(until).await?;
        loop {
            let mut taken = self.pool.take(&self.route, slot, until).await?;
            if mail.needs_utf8() && !taken.connection.supports_utf8 {
                self.pool.put_back(taken);
                let why = "an address has non-ASCII characters before its @, and the server does not support SMTPUTF8";
                let error = if mail.sender.user().is_ascii() { SendError::Refused } else { SendError::Denied };
                return Err(error(why.into()));
            }
            // A firewall may have dropped an idle connection without a reset.
            let limit = self.route.options.timeout / if taken.is_reused { 4 } else { 1 };
            let error = match timeout(limit, taken.connection.wire.command(&command)).await {
                Ok(Ok(reply)) if reply.is_success() => return Ok(taken),
                Ok(Ok(reply)) => reply.error(Step::Session, format_args!("the sender {}", mail.sender)),
                Ok(Err(error)) => broken(error),
                Err(_) => SendError::Unavailable("the server does not respond".into()),
            };
            let is_deferred = error.reply().is_refusal();
            if is_deferred && !taken.is_reused {
                *self.throttled_at.lock() = Some(Instant::now());
            }
            let is_throttled = self.throttled_at.lock().is_some_and(|at| at.elapsed() < THROTTLED_FOR);
            if !taken.is_reused || (is_deferred && is_throttled) {
                return Err(self.fail(taken, error).await);
            }
            close(taken.connection);
            // Servers end sessions that are idle, old or have sent many emails, with any kind of reply or with none.
            self.pool.close_idle();
            slot = taken.slot;
        }
    }

    /// Returns a connection that awaits the content, and the errors of the recipients that are skipped.
    async fn prepare(&self, mail: &Mail) -> Result<(Taken<'_>, Option<String>), SendError> {
        let mut taken = self.begin(mail).await?;
        match announce(&mut taken.connection, &mail.recipients, self.route.options.smtp.partial_delivery).await {
            Ok(skipped) => Ok((taken, skipped)),
            Err(error) => Err(self.fail(taken, error).await),
        }
    }

    /// Keeps the connection after a deferral, since each new one is a login. Servers count rejections against a session, so any
    /// other error ends it.
    async fn fail(&self, mut taken: Taken<'_>, error: SendError) -> SendError {
        let Ready { wire, emails_sent, was_deferred, .. } = &mut taken.connection;
        // Some servers defer every email once a session has had its share.
        let may_be_spent = std::mem::replace(was_deferred, true) && *emails_sent > 0;
        let is_deferred =
            matches!(error, SendError::Unavailable(_)) && wire.last_code.is_some_and(|code| code != CLOSING);
        match is_deferred
            && !may_be_spent
            && matches!(timeout(RESET_WITHIN, wire.command("RSET")).await, Ok(Ok(reply)) if reply.is_success())
        {
            true => self.pool.put_back(taken),
            false => close(taken.connection),
        }
        error
    }
}

/// Names the recipients and sends `DATA`. If one recipient must be retried, nobody gets the email yet, because the
/// retry would be a duplicate for the others.
async fn announce(connection: &mut Ready, recipients: &[Address], may_skip: bool) -> Result<Option<String>, SendError> {
    let wire = &mut connection.wire;
    let mut replies = Recipients::new(may_skip);
    // A round trip for each of many recipients would use up the time limit.
    let batch_size = if connection.supports_pipelining { recipients.len() } else { 1 };
    for batch in recipients.chunks(batch_size) {
        let commands: Vec<String> = batch.iter().map(|recipient| format!("RCPT TO:<{recipient}>\r\n")).collect();
        wire.write(commands.concat().as_bytes()).await.map_err(broken)?;
        // All replies are read, or the connection could not be used again.
        let mut added = Ok(());
        for recipient in batch {
            let reply = wire.reply().await.map_err(|error| added.clone().err().unwrap_or_else(|| broken(error)))?;
            added = added.and_then(|()| replies.add(recipient, &reply));
        }
        added?;
    }
    let skipped = replies.conclude()?;
    match wire.command("DATA").await.map_err(broken)? {
        reply if reply.code == 354 => Ok(skipped),
        reply => Err(reply.error(Step::Content, "the email")),
    }
}

#[async_trait]
impl Connection for Smtp {
    async fn send(&self, message: &Outgoing) -> Result<(), SendError> {
        let (mail, limit) = (Mail::of(message)?, self.route.options.timeout / 2);
        let late = |_| {
            let limit = humantime::format_duration(limit);
            SendError::Unavailable(format!("the server was not ready in {limit}; if it is slow, raise timeout"))
        };
        let (mut taken, skipped) = timeout(limit, self.prepare(&mail)).await.map_err(late)??;
        let reply = taken.connection.wire.content(&mail.formatted()).await;
        let reply =
            reply.map_err(|error| SendError::Unknown(format!("{} before it confirmed the email", describe(&error))))?;
        if !reply.is_success() {
            return Err(self.fail(taken, reply.error(Step::Content, "the email")).await);
        }
        taken.connection.emails_sent += 1;
        taken.connection.was_deferred = false;
        if reply.is_exims_confirmation() && taken.connection.emails_sent >= EXIM_EMAILS_MAX {
            close(taken.connection);
        } else {
            self.pool.put_back(taken);
        }
        if let Some(reasons) = skipped {
            warn!("email {} was sent without some recipients: {reasons}", mail.message_id);
        }
        Ok(())
    }

    /// Sends nothing: servers penalize clients that hold connections open with NOOP.
    async fn check(&self) -> Result<(), SendError> {
        self.pool.maintain();
        Ok(())
    }

    fn is_lost(&self) -> bool {
        self.pool.is_lost()
    }

    /// The pool replaces single connections. A slow confirmation therefore does not abandon the session, which would
    /// send the email again at once.
    fn can_resume(&self) -> bool {
        !self.is_lost()
    }
}
