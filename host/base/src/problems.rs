//! Lets each part of a relay, such as a background task, report that it has stopped working.
//!
//! A part adds itself to a [`Reports`] list and gets a [`Report`], through which it sets and clears
//! its problem. The admin crate reads the list, and adds it to the relay's list of problems.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::redact;

/// How long a problem is listed if its part runs only on demand. Such a part may never run again,
/// so it might have no chance to clear the problem.
const ON_DEMAND_EXPIRY: Duration = Duration::from_secs(60);

/// The reports of one outbox, or of the process. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Reports(Arc<Mutex<Vec<Weak<Entry>>>>);

/// The handle through which one part reports its problem. Dropping it withdraws the problem.
#[derive(Debug)]
pub struct Report(Arc<Entry>);

/// The state of one part. The list has only a weak reference to it.
#[derive(Debug)]
struct Entry {
    kind: &'static str,
    expires_after: Duration,
    /// The description of the current problem, and when it was reported.
    problem: Mutex<Option<(String, Instant)>>,
}

impl Reports {
    /// Returns the reports of the parts that all outboxes share.
    pub fn of_process() -> &'static Reports {
        static REPORTS: LazyLock<Reports> = LazyLock::new(Reports::default);
        &REPORTS
    }

    /// Adds a part whose problem stays listed until the part clears it.
    pub fn add(&self, kind: &'static str) -> Report {
        self.add_with_expiry(kind, Duration::MAX)
    }

    /// Adds a part that runs only when it has work. Its problem expires unless it is reported
    /// again.
    pub fn add_on_demand(&self, kind: &'static str) -> Report {
        self.add_with_expiry(kind, ON_DEMAND_EXPIRY)
    }

    fn add_with_expiry(&self, kind: &'static str, expires_after: Duration) -> Report {
        let entry = Arc::new(Entry { kind, expires_after, problem: Mutex::default() });
        let mut entries = self.0.lock();
        entries.retain(|entry| entry.strong_count() > 0);
        entries.push(Arc::downgrade(&entry));
        Report(entry)
    }

    /// Returns the kind and the description of each current problem.
    pub fn current(&self) -> BTreeSet<(&'static str, String)> {
        let current = |entry: Arc<Entry>| {
            let (problem, reported_at) = entry.problem.lock().clone()?;
            (reported_at.elapsed() < entry.expires_after).then_some((entry.kind, problem))
        };
        self.0.lock().iter().filter_map(Weak::upgrade).filter_map(current).collect()
    }
}

impl Report {
    /// Replaces the part's problem. `None` means that the part works.
    pub fn set(&self, problem: Option<String>) {
        *self.0.problem.lock() =
            problem.map(|problem| (redact::text(&problem).into_owned(), Instant::now()));
    }
}
