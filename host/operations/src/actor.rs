//! Records each change in the audit log, together with the operator who made it.

use std::time::{Duration, Instant};

use outboxd_core::one_line;
use outboxd_store::{Changed, Intervention, OutboxAdmin, OutboxError};
use tracing::{info, warn};
use uuid::Uuid;

use super::bulk::{ChangeError, Done};

/// The longest description in an entry of the audit log, which fits about 100 IDs. Characters.
const WHAT_CHARS_MAX: usize = 4000;

/// If the database takes longer than this to fail, the error is assumed to be a timeout.
const TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// The operator who makes a change.
#[derive(Clone, Debug)]
pub struct Person {
    /// Their name, as far as the operating system or the request reveals it.
    pub who: String,
    pub via: Via,
}

/// The interface through which a change was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Via {
    /// The CLI.
    Command,
    /// The admin UI.
    Page,
    Api,
}

impl Person {
    /// Runs `change`, and records it in the audit log. `action` is its name, such as `redrive`, and
    /// `what` describes the things that it changes.
    ///
    /// The entry is written before the change, and gets its count afterwards, so a process that is
    /// killed halfway still leaves a trace. If the entry cannot be written, the change is made
    /// anyway, and logged.
    pub async fn changes(
        &self,
        store: &dyn OutboxAdmin,
        action: &str,
        what: &str,
        change: impl Future<Output = Result<Done, ChangeError>>,
    ) -> Result<Done, ChangeError> {
        let via = match self.via {
            Via::Command => "command",
            Via::Page => "page",
            Via::Api => "api",
        };
        let mut entry = Intervention {
            id: Uuid::now_v7().to_string(),
            who: one_line(&self.who, 200),
            via: via.into(),
            action: action.into(),
            what: one_line(what, WHAT_CHARS_MAX),
            ..Intervention::default()
        };
        // `keep` writes the entry. After a timeout, give up, because the change would time out too.
        // Ignore any other error: a full disk fails at once, and must not prevent the purge that
        // would free it.
        let started = Instant::now();
        if let Err(error) = store.keep(&entry).await
            && error.is_unavailable()
            && started.elapsed() > TIMEOUT_MIN
        {
            return Err(error.into());
        }
        let done = change.await;
        let changed = match &done {
            // Nothing is known to have changed, so the entry stays without a count.
            Err(ChangeError { changed: 0, .. }) => return done,
            Ok(Done { changed, .. }) | Err(ChangeError { changed, .. }) => *changed,
        };
        entry.changed = i64::try_from(changed).ok();
        let summary =
            format!("{action} of {} by {} ({via}): {changed} changed", entry.what, entry.who);
        match store.keep(&entry).await {
            Err(error) => {
                warn!("{summary}; the change was made, but is missing from the audit log: {error}")
            }
            // A command prints its own result.
            Ok(()) if self.via == Via::Command => {}
            Ok(()) => info!("{summary}"),
        }
        done
    }

    /// Pauses or resumes a topic, or lets one of its keys continue, and records that in the audit
    /// log.
    pub async fn switches(
        &self,
        store: &dyn OutboxAdmin,
        topic: &str,
        switch: Switch<'_>,
    ) -> Result<Changed, OutboxError> {
        let (action, key, change) = match switch {
            Switch::Pause => ("pause", None, store.pause(topic)),
            Switch::Resume => ("resume", None, store.resume(topic)),
            Switch::Skip(key) => ("skip", Some(key), store.skip_key(topic, key)),
            Switch::ResumeKey(key) => ("resume-key", Some(key), store.resume_key(topic, key)),
        };
        let what = format!(
            "topic {topic:?}{}",
            key.map(|key| format!(", key {key:?}")).unwrap_or_default()
        );
        let done = self.changes(store, action, &what, async { Ok(change.await?.into()) }).await;
        let done = done.map_err(|failure| failure.error)?;
        Ok(if done.changed > 0 { Changed::Yes } else { Changed::No })
    }
}

/// A change of a topic, or of one of its keys.
#[derive(Clone, Copy, Debug)]
pub enum Switch<'a> {
    Pause,
    Resume,
    /// Lets an ordered key continue past the dead letter that blocks it.
    Skip(&'a str),
    /// Ends a key's pause.
    ResumeKey(&'a str),
}
