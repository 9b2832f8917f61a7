//! The kinds of faults, and a log of when each one happened. The checker uses the log to explain
//! duplicates.

use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::stage::lease;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum FaultKind {
    /// SIGKILL of a relay.
    Killed,
    /// SIGSTOP of a relay for longer than its lease, then SIGCONT.
    Paused,
    /// SIGSTOP of a relay on SQLite, as all others see it: a relay that is paused during a write
    /// holds the only write lock.
    WriterPaused,
    /// SIGTERM of a relay, which then shuts down gracefully. It must cause no duplicate.
    ShutDown,
    /// A new version of the plugin during calls of the old one. It must cause no duplicate.
    Swapped,
    /// The relay's own clock jumps by an hour. That must cause no duplicate.
    ClockStepped,
    /// Kill -9 of the server.
    DatabaseKilled,
    /// Immediate stop of the server (SIGQUIT), which is a crash to PostgreSQL.
    DatabaseCrashed,
    /// Fast stop of the server.
    DatabaseStopped,
    /// SIGSTOP of the server for longer than the statement timeout.
    DatabaseFrozen,
    /// The server terminates every connection.
    BackendsTerminated,
    /// The server's clock set an hour ahead or behind.
    DatabaseClockStepped,
    /// A memory limit that gives a relay no further memory (RLIMIT_DATA), until it has ended or the
    /// limit is lifted.
    OutOfMemory,
    /// A full disk of the database.
    DiskFull,
    /// A cut of every connection to the database.
    Cut,
    /// Packets are dropped in both directions for longer than the statement timeout.
    Blackhole,
    /// Open connections that go silent for ever; new ones work.
    HalfOpen,
    /// Every response of the database is delayed.
    Delayed,
    /// Statements reach the database, but its responses are dropped. Then the connection is cut.
    RepliesSwallowed,
    /// The test machine or its disk has stalled. No test injects this; `stalls.rs` detects it.
    MachineStalled,
}

impl FaultKind {
    pub fn is_crash_of_database(self) -> bool {
        matches!(self, FaultKind::DatabaseKilled | FaultKind::DatabaseCrashed)
    }

    fn can_cause_duplicates(self) -> bool {
        !matches!(self, FaultKind::ShutDown | FaultKind::Swapped | FaultKind::ClockStepped)
    }

    /// Returns how long after its end a fault can still cause a duplicate.
    fn aftermath(self) -> Duration {
        match self {
            _ if !self.can_cause_duplicates() => Duration::ZERO,
            // A killed relay never settles, however late the target reads its last request.
            FaultKind::Killed => Duration::from_secs(60),
            // A paused relay wakes up during a call, and only then learns that its lease is lost.
            FaultKind::Paused | FaultKind::MachineStalled => lease() / 2,
            // A relay retries a settle within a second, and claims expired leases as soon as it
            // can.
            _ => lease() * 3 / 2,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Fault {
    pub kind: FaultKind,
    /// The relay process that was hit, or `None` if all were.
    pub incarnation: Option<u32>,
    pub from: SystemTime,
    pub until: SystemTime,
}

impl Fault {
    /// Returns whether this fault can explain a duplicate of what that process has sent.
    pub fn can_explain(&self, incarnation: u32) -> bool {
        self.kind.can_cause_duplicates() && self.incarnation.is_none_or(|hit| hit == incarnation)
    }

    /// Returns whether this fault, or its aftermath, falls between the two times.
    pub fn overlaps(&self, from: SystemTime, until: SystemTime) -> bool {
        self.from <= until && from <= self.until + self.kind.aftermath()
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let from = milliseconds(self.from);
        let until = milliseconds(self.until);
        let whom = self.incarnation.map_or("all".into(), |incarnation| incarnation.to_string());
        write!(f, "{from},{until},{:?},{whom}", self.kind)
    }
}

/// All faults so far.
#[derive(Default)]
pub struct FaultLog(Mutex<Vec<Fault>>);

impl FaultLog {
    /// Records a fault that began at `from` and is over now.
    pub fn record(&self, kind: FaultKind, incarnation: Option<u32>, from: SystemTime) {
        let fault = Fault { kind, incarnation, from, until: SystemTime::now() };
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(fault);
    }

    pub fn all(&self) -> Vec<Fault> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the time between two moments, without the stalls of the machine.
    pub fn elapsed_without_stalls(&self, from: SystemTime, until: SystemTime) -> Duration {
        let stalls = self.all().into_iter().filter(|fault| fault.kind == FaultKind::MachineStalled);
        let within = stalls
            .filter_map(|fault| fault.until.min(until).duration_since(fault.from.max(from)).ok());
        until.duration_since(from).unwrap_or_default().saturating_sub(within.sum())
    }
}

pub fn milliseconds(at: SystemTime) -> u128 {
    at.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()
}
