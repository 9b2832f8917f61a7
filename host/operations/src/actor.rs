//! Keeps each change with the person who made it.

use std::time::{Duration, Instant};

use outboxd_core::one_line;
use outboxd_store::{Changed, Intervention, OutboxAdmin, StoreError};
use tracing::{info, warn};
use uuid::Uuid;

use super::bulk::{Broken, Done};

/// The longest description of a change, which holds about 100 ids. Characters.
const WHAT_CHARS_MAX: usize = 4000;

/// An error that takes this long comes of a timeout.
const SILENCE_MIN: Duration = Duration::from_secs(1);

/// An operator, as far as the system or a request tells.
#[derive(Clone, Debug)]
pub struct Person {
    pub who: String,
    pub via: Via,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Via {
    Command,
    Page,
    Api,
}

impl Person {
    /// Makes a change and keeps it. The entry is written first and its count afterwards, so that a process that is killed
    /// half-way leaves a trace. A change that cannot be kept is made all the same, and logged.
    pub async fn changes(
        &self,
        store: &dyn OutboxAdmin,
        action: &str,
        what: &str,
        change: impl Future<Output = Result<Done, Broken>>,
    ) -> Result<Done, Broken> {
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
        // The change would wait as long again for a silent database. A full disk fails at once, and must not stop a purge.
        let started = Instant::now();
        if let Err(error @ StoreError::Unavailable(_)) = store.keep(&entry).await
            && started.elapsed() > SILENCE_MIN
        {
            return Err(error.into());
        }
        let done = change.await;
        let changed = match &done {
            Err(Broken { changed: 0, .. }) => return done,
            Ok(Done { changed, .. }) | Err(Broken { changed, .. }) => *changed,
        };
        entry.changed = i64::try_from(changed).ok();
        let summary = format!("{action} of {} by {} ({via}): {changed} changed", entry.what, entry.who);
        match store.keep(&entry).await {
            Err(error) => warn!("{summary}; the change was made, but is missing from the audit log: {error}"),
            Ok(()) if self.via == Via::Command => {}
            Ok(()) => info!("{summary}"),
        }
        done
    }

    /// Pauses or resumes a topic, or lets a key go on.
    pub async fn switches(
        &self,
        store: &dyn OutboxAdmin,
        topic: &str,
        switch: Switch<'_>,
    ) -> Result<Changed, StoreError> {
        let (action, key, change) = match switch {
            Switch::Pause => ("pause", None, store.pause(topic)),
            Switch::Resume => ("resume", None, store.resume(topic)),
            Switch::Skip(key) => ("skip", Some(key), store.skip_key(topic, key)),
            Switch::ResumeKey(key) => ("resume-key", Some(key), store.resume_key(topic, key)),
        };
        let what = format!("topic {topic:?}{}", key.map(|key| format!(", key {key:?}")).unwrap_or_default());
        let done = self.changes(store, action, &what, async { Ok(change.await?.into()) }).await;
        Ok(if done.map_err(|broken| broken.error)?.changed > 0 { Changed::Yes } else { Changed::No })
    }
}

/// A change of a topic, or of one of its keys.
#[derive(Clone, Copy, Debug)]
pub enum Switch<'a> {
    Pause,
    Resume,
    Skip(&'a str),
    ResumeKey(&'a str),
}
