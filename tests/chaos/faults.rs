//! The faults of a round and their times: they excuse duplicates.

use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::stage::lease;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Kind {
    /// SIGKILL of a relay.
    Killed,
    /// SIGSTOP of a relay for longer than its lease, then SIGCONT.
    Paused,
    /// SIGSTOP of a relay on SQLite, as all others see it: a relay that is paused during a write holds the only write
    /// lock.
    WriterPaused,
    /// SIGTERM of a relay that then left by itself. Excuses nothing.
    Left,
    /// A new version of the plugin during calls of the old one. Excuses nothing.
    Swapped,
    /// The relay's own clock set an hour ahead or behind. Excuses nothing.
    ClockStepped,
    /// Kill -9 of the server.
    DatabaseKilled,
    /// Immediate stop of the server (SIGQUIT), which is a crash to PostgreSQL.
    DatabaseCrashed,
    /// Fast stop of the server.
    DatabaseStopped,
    /// SIGSTOP of the server for longer than the statement timeout.
    DatabaseFrozen,
    /// The end of every connection, by the server.
    BackendsTerminated,
    /// The server's clock set an hour ahead or behind.
    DatabaseClockStepped,
    /// A memory limit that gives a relay no further memory (RLIMIT_DATA), until it has ended or the limit is lifted.
    MemoryTaken,
    /// A full disk of the database.
    DiskFull,
    /// A cut of every connection to the database.
    Cut,
    /// Packets swallowed in both directions for longer than the statement timeout.
    Blackhole,
    /// Open connections that go silent for ever; new ones work.
    HalfOpen,
    /// A delay of every answer of the database.
    Delayed,
    /// Statements that reach the database while its answers are lost, after which the connection is cut.
    RepliesSwallowed,
    /// A standstill of this machine or its disk, which no test caused.
    StoodStill,
}

impl Kind {
    pub fn is_crash_of_database(self) -> bool {
        matches!(self, Kind::DatabaseKilled | Kind::DatabaseCrashed)
    }

    /// Whether the fault excuses a message that comes again.
    fn is_excuse(self) -> bool {
        !matches!(self, Kind::Left | Kind::Swapped | Kind::ClockStepped)
    }

    /// The time after the fault's end in which its consequences may still begin.
    fn aftermath(self) -> Duration {
        match self {
            _ if !self.is_excuse() => Duration::ZERO,
            // A killed relay never settles, however late the target reads its last request.
            Kind::Killed => Duration::from_secs(60),
            // A paused relay wakes up during a call, and only then learns that its lease is lost.
            Kind::Paused | Kind::StoodStill => lease() / 2,
            // A relay retries a settle after a second at most, and lapsed messages are claimed as soon as a relay can.
            _ => lease() * 3 / 2,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Fault {
    pub kind: Kind,
    /// The process that was hit, or nothing if all were.
    pub incarnation: Option<u32>,
    pub from: SystemTime,
    pub until: SystemTime,
}

impl Fault {
    pub fn excuses(&self, incarnation: u32) -> bool {
        self.kind.is_excuse() && self.incarnation.is_none_or(|hit| hit == incarnation)
    }

    pub fn overlaps(&self, from: SystemTime, until: SystemTime) -> bool {
        self.from <= until && from <= self.until + self.kind.aftermath()
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (from, until) = (milliseconds(self.from), milliseconds(self.until));
        let whom = self.incarnation.map_or("all".into(), |incarnation| incarnation.to_string());
        write!(f, "{from},{until},{:?},{whom}", self.kind)
    }
}

/// All faults so far.
#[derive(Default)]
pub struct FaultLog(Mutex<Vec<Fault>>);

impl FaultLog {
    /// Records a fault that began at `from` and is over now.
    pub fn note(&self, kind: Kind, incarnation: Option<u32>, from: SystemTime) {
        let fault = Fault { kind, incarnation, from, until: SystemTime::now() };
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(fault);
    }

    pub fn all(&self) -> Vec<Fault> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The time between two moments, without the standstills of the machine.
    pub fn took(&self, from: SystemTime, until: SystemTime) -> Duration {
        let stood_still = self.all().into_iter().filter(|fault| fault.kind == Kind::StoodStill);
        let within = stood_still.filter_map(|fault| fault.until.min(until).duration_since(fault.from.max(from)).ok());
        until.duration_since(from).unwrap_or_default().saturating_sub(within.sum())
    }
}

pub fn milliseconds(at: SystemTime) -> u128 {
    at.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()
}
