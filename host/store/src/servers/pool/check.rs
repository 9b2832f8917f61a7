//! Keeps databases that hang from using up their server's connections.
//!
//! Behind a pooler or a proxy, some databases of one address can hang while the others work. A statement can't be taken
//! back once it is sent, but a login and a trivial query can. So a database that has not responded lately must pass such
//! a check first, and a slow check gives its slot to a database that waits for it. After that miss, the database's
//! statements wait without a slot, while one check at a time looks for its return.

use std::future::pending;
use std::time::{Duration, Instant};

use tokio::time::{sleep, sleep_until, timeout_at};

use super::{DatabasePool, Pooled, ServerPool};
use crate::StoreError;
use crate::connections::{Writable, discard};
use crate::servers::admission::Class;
use crate::servers::budget::Slot;

/// A database that responded this recently needs no check.
const RECENT: Duration = Duration::from_millis(500);

/// A check keeps its slot for three times as long as the server's last login took, within these bounds.
const PATIENCE_MIN: Duration = Duration::from_millis(250);
const PATIENCE_MAX: Duration = Duration::from_secs(2);

/// How often a slow check looks for a database that wants its slot.
const LOOK_EVERY: Duration = Duration::from_millis(25);

/// The wait for a database grows to at most this many times its limit while other databases pass their checks.
const EXTENSION_MAX: u32 = 6;

/// How a database has responded lately.
#[derive(Clone, Copy, Default)]
pub(super) struct Responses {
    responded_at: Option<Instant>,
    missed_at: Option<Instant>,
    /// Checks and statements in a row that got no response.
    misses: u32,
}

impl Responses {
    pub(super) fn responded(&mut self, now: Instant) {
        *self = Responses { responded_at: Some(now), ..Responses::default() };
    }

    /// Statements that hang together count once, and not at all if another one got a response in the meantime.
    fn missed(&mut self, asked_at: Instant, now: Instant) {
        if self.responded_at.max(self.missed_at).is_none_or(|at| at <= asked_at) {
            (self.misses, self.missed_at) = (self.misses.saturating_add(1), Some(now));
        }
    }

    /// The class of the check that the database has to pass before its statements queue for slots.
    fn next_check(self) -> Option<Class> {
        match self.misses {
            0 => self.responded_at.is_none().then_some(Class::Check),
            1 => Some(Class::Recheck),
            _ => Some(Class::Silent),
        }
    }
}

/// How the checks of a server's databases have gone.
#[derive(Default)]
pub(super) struct Checks {
    pub(super) last_login: Duration,
    /// When a new or silent database last responded.
    passed_at: Option<Instant>,
}

impl<C: Writable> ServerPool<C> {
    fn patience(&self, class: Class) -> Duration {
        let last_login = self.checks.as_ref().map_or(Duration::ZERO, |checks| checks.lock().last_login);
        let patience = (3 * last_login).clamp(PATIENCE_MIN, PATIENCE_MAX);
        match class {
            Class::Recheck => 2 * patience,
            Class::Silent => 4 * patience,
            _ => patience,
        }
    }

    /// Returns when no database has passed a check for `limit`. On a slow server, the queue itself can take longer.
    async fn stalled(&self, started: Instant, limit: Duration) {
        loop {
            let passed_at = self.checks.as_ref().and_then(|checks| checks.lock().passed_at).unwrap_or(started);
            let until = (passed_at.max(started) + limit).min(started + EXTENSION_MAX * limit);
            if until <= Instant::now() {
                return;
            }
            sleep_until(until.into()).await;
        }
    }
}

impl<C: Writable> DatabasePool<C> {
    /// Waits until a new or silent database responds, for about `limit` after its first check has started. Concurrent
    /// callers share the checks and their result.
    pub(crate) async fn responds(&self, limit: Duration) -> Result<(), StoreError> {
        let asked_at = Instant::now();
        if self.next_check().is_none() {
            return Ok(());
        }
        let mut failure = self.checking.lock().await;
        if let Some((_, error)) = failure.as_ref().filter(|(at, _)| *at >= asked_at) {
            return Err(error.clone());
        }
        let result = self.check_until_response(limit).await;
        *failure = result.clone().err().map(|error| (Instant::now(), error));
        result
    }

    /// Waits until a statement of this class may queue for a slot.
    pub(super) async fn wait_until_ready(&self, class: Class) -> Result<(), StoreError> {
        if self.is_ready(class) {
            return Ok(());
        }
        // A view of many outboxes must not wait for each silent one.
        if class == Class::Admin && self.next_check() == Some(Class::Silent) && self.checking.try_lock().is_err() {
            return Err(StoreError::Unavailable("it does not respond".into()));
        }
        self.responds(self.give_up_after).await
    }

    /// A settle has reserved slots, so it does not queue behind other databases' checks unless its own is silent.
    pub(super) fn is_ready(&self, class: Class) -> bool {
        self.next_check().is_none_or(|check| class == Class::Settle && check != Class::Silent)
    }

    /// Whether a statement starts with a check in its own slot. Polls always do, since they are first to meet a hang.
    pub(super) fn needs_check(&self, class: Class) -> bool {
        let is_recent = self.responses.lock().responded_at.is_some_and(|at| at.elapsed() < RECENT);
        self.server.checks.is_some() && self.databases() > 1 && (class == Class::Poll || !is_recent)
    }

    /// Logs in unless there is an `idle` connection, and runs a trivial query. Returns `None` if the caller has to give
    /// its slot up.
    pub(super) async fn check(&self, slot: &Slot, idle: Option<Pooled<C>>) -> Result<Option<Pooled<C>>, StoreError> {
        let started = Instant::now();
        let deadline = started + self.give_up_after;
        let ask = async {
            let mut pooled = match idle {
                Some(idle) => idle,
                None => self.connect(deadline).await?,
            };
            // A pooler accepts a login, and some respond to a ping, without asking the database.
            let response = timeout_at(deadline.into(), pooled.connection.is_writable()).await;
            match response.map_err(|_| StoreError::late(self.give_up_after))? {
                Ok(_) => Ok::<_, StoreError>(pooled),
                Err(error) => {
                    discard(&self.way, pooled.connection, &error);
                    Err(error.into())
                }
            }
        };
        let result = tokio::select! {
            biased;
            result = ask => result.map(Some),
            () = self.has_to_yield(slot, started) => Ok(None),
        };
        match &result {
            Ok(Some(_)) => self.responses.lock().responded(Instant::now()),
            Err(_) if Instant::now() < deadline => {}
            Ok(None) | Err(_) => self.missed(started),
        }
        result
    }

    /// Records that a check or a statement got no response.
    pub(super) fn missed(&self, asked_at: Instant) {
        let now = Instant::now();
        self.way.broke(now);
        self.responses.lock().missed(asked_at, now);
    }

    fn next_check(&self) -> Option<Class> {
        self.responses.lock().next_check().filter(|_| self.server.checks.is_some())
    }

    async fn check_until_response(&self, limit: Duration) -> Result<(), StoreError> {
        // The queue for first checks always moves, and the time in it says nothing about this database.
        let mut first = match self.next_check() {
            Some(Class::Check) => Some(self.vacancy(Class::Check).await),
            _ => None,
        };
        let started = Instant::now();
        let checks = async {
            while let Some(class) = self.next_check() {
                let slot = match first.take() {
                    Some(slot) => slot,
                    None => self.vacancy(class).await,
                };
                if let Some(pooled) = self.check(&slot, self.take("", Instant::now())).await? {
                    self.keep(pooled);
                    if let Some(checks) = &self.server.checks {
                        checks.lock().passed_at = Some(Instant::now());
                    }
                }
            }
            Ok::<_, StoreError>(())
        };
        tokio::select! {
            biased;
            result = checks => result,
            () = self.server.stalled(started, limit) => {
                self.missed(started);
                Err(StoreError::Unavailable(format!("no response within {:.0} s", started.elapsed().as_secs_f64())))
            }
        }
    }

    async fn has_to_yield(&self, slot: &Slot, started: Instant) {
        sleep(PATIENCE_MIN).await;
        while started.elapsed() < self.server.patience(slot.class()) || !slot.is_wanted() {
            sleep(LOOK_EVERY).await;
        }
        if slot.class() == Class::Silent
            && let Ok(_permit) = self.server.budget.patient_check.try_acquire()
        {
            pending::<()>().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_consecutive_misses_make_a_database_silent() {
        let (mut responses, start) = (Responses::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(responses.next_check(), Some(Class::Check));

        responses.responded(at(1));
        responses.missed(at(0), at(2));
        assert_eq!(responses.next_check(), None, "another statement got a response");
        responses.missed(at(3), at(5));
        responses.missed(at(4), at(6));
        assert_eq!(responses.next_check(), Some(Class::Recheck), "they hung together");
        responses.missed(at(7), at(8));
        assert_eq!(responses.next_check(), Some(Class::Silent));
        responses.responded(at(9));

        assert_eq!(responses.next_check(), None);
    }
}
