//! Names the limit of the machine that an operation has run into.

use std::{fmt, io};

/// Something that this process has run out of. It is no fault of a message, a plugin, a target or
/// the database, and the operation may succeed later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    Memory,
    /// The system refused to reserve memory, even though some may be free.
    AddressSpace,
    /// Linux counts threads as processes.
    Processes,
    OpenFiles,
}

impl Shortage {
    /// Classifies an `errno`. These three have the same numbers on Linux and macOS.
    pub fn of_errno(errno: i32) -> Option<Shortage> {
        const ENOMEM: i32 = 12;
        const ENFILE: i32 = 23;
        const EMFILE: i32 = 24;
        match errno {
            ENOMEM => Some(Shortage::AddressSpace),
            ENFILE | EMFILE => Some(Shortage::OpenFiles),
            _ => None,
        }
    }

    /// Returns the limit that has made a system call fail, if one has.
    pub fn of(error: &io::Error) -> Option<Shortage> {
        Shortage::of_errno(error.raw_os_error()?)
    }

    /// Like [`Shortage::of`], for the start of a process or a thread. Only there does `EAGAIN` mean
    /// a shortage.
    pub fn of_start(error: &io::Error) -> Option<Shortage> {
        if error.kind() == io::ErrorKind::WouldBlock {
            return Some(Shortage::Processes);
        }
        Shortage::of(error)
    }

    /// Returns how to raise the limit.
    pub fn advice(self) -> &'static str {
        match self {
            Shortage::Memory => {
                "raise the container's memory limit, systemd's MemoryMax, or relay.memory if you set it"
            }
            Shortage::AddressSpace => "raise \"ulimit -v\", or systemd's LimitAS",
            Shortage::Processes => {
                "raise the container's pids limit, \"ulimit -u\", or systemd's TasksMax"
            }
            Shortage::OpenFiles => "raise \"ulimit -Hn\", or systemd's LimitNOFILE",
        }
    }

    /// Returns what happened and what to do, as one line.
    pub fn describe(self) -> String {
        format!("the relay has reached its limit of {self}; {}", self.advice())
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Shortage::Memory => "memory",
            Shortage::AddressSpace => "address space",
            Shortage::Processes => "processes",
            Shortage::OpenFiles => "open files",
        })
    }
}
