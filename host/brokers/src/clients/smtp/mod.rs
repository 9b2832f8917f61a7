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

use async_trait::async_trait;
use lettre::Address;
use tokio::time::{Instant, timeout};
use tracing::warn;

use self::handshake::{LastLogin, Ready, broken, open};
use self::pool::{Pool, Taken, close};
use self::recipients::Recipients;
use self::reply::Step;
use self::wire::describe;
use crate::connection::Connection;
use crate::mail::Mail;
use crate::message::{Outgoing, SendError};
use crate::route::Route;

/// Exim accepts further emails on a connection, but by default holds them until its next queue run.
const EXIM_EMAILS_MAX: usize = 10;

pub(super) struct Smtp {
    route: Route,
    pool: Pool,
}

pub(super) async fn connect(route: &Route) -> Result<Smtp, SendError> {
    let first = open(route, &LastLogin::default()).await?;
    Ok(Smtp { route: route.clone(), pool: Pool::new(first, route.options.smtp.connections) })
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
            close(taken.connection);
            if !taken.is_reused {
                return Err(error);
            }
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
            Err(error) => {
                // Servers count the errors of a session against it, so it is not reset and reused.
                close(taken.connection);
                Err(error)
            }
        }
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
        for recipient in batch {
            replies.add(recipient, &wire.reply().await.map_err(broken)?)?;
        }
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
            close(taken.connection);
            return Err(reply.error(Step::Content, "the email"));
        }
        taken.connection.emails_sent += 1;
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
