//! The state of one plugin's files: loading, live or rejected.

use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tracing::instrument::WithSubscriber as _;

use super::swap::RunHistory;
use super::validator::{Validator, VersionOrigin};
use crate::compile::Content;
use crate::manifest::Manifest;
use crate::rejection::Rejection;
use crate::runtime::threads::panic_text;
use crate::serving::Version;

/// The shortest delay before a transient rejection is reconsidered.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(5);
/// The retry delay starts at the duration of the failed load, and doubles with each retry, up to
/// this many times. So a component that exhausts the compiler takes only a small share of the CPU.
const RETRY_DOUBLINGS_MAX: u32 = 6;

/// One version of a plugin, as it was read.
pub(super) struct VersionFiles {
    pub(super) name: String,
    /// The component, the source file, or the manifest that names a built-in component.
    pub(super) path: PathBuf,
    pub(super) content: Content,
    pub(super) manifest: Manifest,
    /// The manifest of the version that was running when these files were read.
    pub(super) replaces: Option<Manifest>,
    pub(super) history: RunHistory,
}

pub(super) enum State {
    Loading(Load),
    /// The version has passed validation. It waits for related plugins to load, or for another
    /// plugin to give up its topics.
    Valid(Arc<VersionFiles>, Arc<Version>),
    /// It was activated, perhaps as a canary.
    Live,
    /// The version did not load. It is retried only if the cause may be transient.
    Rejected(Option<Retry>),
}

/// When to load the same files again.
#[derive(Clone, Copy)]
pub(super) struct Retry {
    at: Instant,
    number: u32,
}

/// A validation in the background. Dropping it stops the validation.
pub(super) struct Load {
    pub(super) files: Arc<VersionFiles>,
    started: Instant,
    retries: u32,
    result: oneshot::Receiver<Result<Arc<Version>, Rejection>>,
    _task: AbortOnDropHandle<()>,
}

impl Load {
    /// Starts validating `files`. It calls `on_end` once [`State::finish`] can return the result.
    pub(super) fn start(
        validator: Arc<Validator>,
        files: VersionFiles,
        origin: VersionOrigin,
        retry: Option<Retry>,
        on_end: impl FnOnce() + Send + 'static,
    ) -> Load {
        let files = Arc::new(files);
        let (sender, result) = oneshot::channel();
        let validated = files.clone();
        let validation = async move {
            let result =
                AssertUnwindSafe(validator.validate(&validated, origin)).catch_unwind().await;
            let result = result.unwrap_or_else(|panic| {
                Err(format!("outboxd itself failed, please report it: {}", panic_text(&*panic))
                    .into())
            });
            sender.send(result).ok();
            on_end();
        };
        // `plugin check` turns the log off, since it prints the findings itself.
        let task = tokio::spawn(validation.with_current_subscriber());
        let retries = retry.map_or(0, |retry| retry.number);
        Load {
            files,
            started: Instant::now(),
            retries,
            result,
            _task: AbortOnDropHandle::new(task),
        }
    }

    fn next_retry(&self) -> Retry {
        let delay = self.started.elapsed() * 2u32.pow(self.retries.min(RETRY_DOUBLINGS_MAX));
        Retry {
            at: Instant::now() + delay.max(RETRY_DELAY_MIN),
            number: self.retries.saturating_add(1),
        }
    }
}

/// The result of a load.
pub(super) struct LoadResult {
    pub(super) files: Arc<VersionFiles>,
    pub(super) result: Result<Arc<Version>, Rejection>,
    pub(super) is_retry: bool,
}

impl State {
    /// If a load has ended, moves on to the state that follows from its result, and returns that
    /// result.
    pub(super) fn finish(&mut self) -> Option<LoadResult> {
        let State::Loading(load) = self else { return None };
        let result = load.result.try_recv().ok()?;
        let files = load.files.clone();
        let is_retry = load.retries > 0;
        *self = match &result {
            Ok(version) => State::Valid(files.clone(), version.clone()),
            Err(Rejection::Permanent(_) | Rejection::NoHandler) => State::Rejected(None),
            Err(Rejection::Transient(_)) => State::Rejected(Some(load.next_retry())),
        };
        Some(LoadResult { files, result, is_retry })
    }

    pub(super) fn due_retry(&self) -> Option<Retry> {
        let State::Rejected(retry) = self else { return None };
        retry.filter(|retry| retry.at <= Instant::now())
    }

    pub(super) fn is_loading(&self) -> bool {
        matches!(self, State::Loading(_))
    }

    /// Returns the version that is on its way to being activated.
    pub(super) fn upcoming(&self) -> Option<&VersionFiles> {
        match self {
            State::Loading(Load { files, .. }) | State::Valid(files, _) => Some(files),
            State::Live | State::Rejected(_) => None,
        }
    }
}
