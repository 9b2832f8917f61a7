//! Records each change in the audit log, together with the operator who made it.

use std::time::{Duration, Instant};

use outboxd_core::one_line;
use outboxd_store::{Changed, Intervention, OperatorChange, OutboxAdmin, OutboxError};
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
    /// The customer portal or its API.
    Portal,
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
        let mut entry = self.audit_entry(action, what);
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
        self.log(&entry, store.keep(&entry).await.err());
        done
    }

    /// Like [`Person::changes`], but makes the change and its entry in one transaction. A change
    /// that doesn't apply leaves no entry.
    pub async fn applies(
        &self,
        store: &dyn OutboxAdmin,
        action: &str,
        what: &str,
        change: OperatorChange<'_>,
    ) -> Result<Changed, OutboxError> {
        let entry = Intervention { changed: Some(1), ..self.audit_entry(action, what) };
        let (changed, audit_error) = match store.apply(change, Some(&entry)).await {
            // The role may lack privileges on the audit log.
            Err(error) if error.is_broken() => (store.apply(change, None).await?, Some(error)),
            changed => (changed?, None),
        };
        if changed == Changed::Yes {
            self.log(&entry, audit_error);
        }
        Ok(changed)
    }

    /// Pauses or resumes a topic, and records that in the audit log.
    pub async fn switches(
        &self,
        store: &dyn OutboxAdmin,
        topic: &str,
        switch: Switch,
    ) -> Result<Changed, OutboxError> {
        let (action, change) = match switch {
            Switch::Pause => ("pause", store.pause(topic)),
            Switch::Resume => ("resume", store.resume(topic)),
        };
        let what = format!("topic {topic:?}");
        let done = self.changes(store, action, &what, async { Ok(change.await?.into()) }).await;
        let done = done.map_err(|failure| failure.error)?;
        Ok(if done.changed > 0 { Changed::Yes } else { Changed::No })
    }

    fn audit_entry(&self, action: &str, what: &str) -> Intervention {
        let via = match self.via {
            Via::Command => "command",
            Via::Page => "page",
            Via::Api => "api",
            Via::Portal => "portal",
        };
        Intervention {
            id: Uuid::now_v7().to_string(),
            who: one_line(&self.who, 200),
            via: via.into(),
            action: action.into(),
            what: one_line(what, WHAT_CHARS_MAX),
            ..Intervention::default()
        }
    }

    /// Logs a change that was made.
    fn log(&self, entry: &Intervention, audit_error: Option<OutboxError>) {
        let Intervention { action, what, who, via, .. } = entry;
        let changed = entry.changed.unwrap_or_default();
        let summary = format!("{action} ({what}) by {who} ({via}): {changed} changed");
        match audit_error {
            Some(error) => {
                warn!("{summary}; the change was made, but is missing from the audit log: {error}")
            }
            // A command prints its own result.
            None if self.via == Via::Command => {}
            None => info!("{summary}"),
        }
    }
}

/// A change of a topic.
#[derive(Clone, Copy, Debug)]
pub enum Switch {
    Pause,
    Resume,
}
