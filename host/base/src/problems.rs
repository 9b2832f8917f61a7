//! Lets each part of a relay report that it has stopped working. The admin crate adds these reports to its list of problems.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio::time::Instant;

use crate::redact;

/// How long the failure of work that runs on demand is listed. Nothing may try it again, and so show that it works.
const ON_DEMAND_LASTS: Duration = Duration::from_secs(60);

/// The reports of one outbox, or of the process. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Reports(Arc<Mutex<Vec<Weak<Slot>>>>);

/// One part's place in [`Reports`]. Dropping it withdraws its problem.
#[derive(Debug)]
pub struct Report(Arc<Slot>);

#[derive(Debug)]
struct Slot {
    kind: &'static str,
    lasts: Duration,
    problem: Mutex<Option<(String, Instant)>>,
}

impl Reports {
    /// Returns the reports of the parts that all outboxes share.
    pub fn of_process() -> &'static Reports {
        static REPORTS: LazyLock<Reports> = LazyLock::new(Reports::default);
        &REPORTS
    }

    /// Adds a part whose problem lasts until it clears it.
    pub fn add(&self, kind: &'static str) -> Report {
        self.add_lasting(kind, Duration::MAX)
    }

    /// Adds a part that runs only when it has work. Its problem ends by itself unless it fails again.
    pub fn add_on_demand(&self, kind: &'static str) -> Report {
        self.add_lasting(kind, ON_DEMAND_LASTS)
    }

    fn add_lasting(&self, kind: &'static str, lasts: Duration) -> Report {
        let slot = Arc::new(Slot { kind, lasts, problem: Mutex::default() });
        let mut slots = lock(&self.0);
        slots.retain(|slot| slot.strong_count() > 0);
        slots.push(Arc::downgrade(&slot));
        Report(slot)
    }

    /// Returns the kind and the description of each current problem.
    pub fn current(&self) -> BTreeSet<(&'static str, String)> {
        let current = |slot: Arc<Slot>| {
            let (problem, reported_at) = lock(&slot.problem).clone()?;
            (reported_at.elapsed() < slot.lasts).then_some((slot.kind, problem))
        };
        lock(&self.0).iter().filter_map(Weak::upgrade).filter_map(current).collect()
    }
}

impl Report {
    /// Replaces the part's problem. `None` means that it works.
    pub fn set(&self, problem: Option<String>) {
        *lock(&self.0.problem) = problem.map(|problem| (redact::text(&problem).into_owned(), Instant::now()));
    }
}

/// These are the standard library's mutexes, because released types that contain them are unwind safe.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
