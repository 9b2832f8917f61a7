//! Collects what an SDK reports about mistakes in its handler, through the names that plugin.wit
//! reserves.
//!
//! An SDK can report warnings. An interpreter can also poll whether the CPU budget is spent, and
//! then report the file and line that it is running, so that the error points to the endless loop.

use std::time::Duration;

use outboxd_core::success::Oversight;

use crate::runtime::cpu::CpuMeter;

/// The CPU time beyond its budget in which an interpreter can report the line that it is running.
const CPU_GRACE: Duration = Duration::from_millis(50);

/// The most warnings that a call keeps. With only one, the first would hide the others.
const WARNINGS_MAX: usize = 5;
const OVERSIGHTS_MAX: usize = 128;

/// Per-call state. Its strings are redacted and bounded.
pub(crate) struct Diagnostics {
    /// The likely mistakes that don't fail the call, one per line.
    pub(crate) warning: Option<String>,
    /// The failures that the handler has ignored or swallowed.
    pub(crate) oversights: Vec<Oversight>,
    /// The error that replaces the handler's success. It is decided when the call has ended.
    pub(crate) unhandled_failure: Option<String>,
    /// Whether a retry would repeat an accepted write. It is decided then too.
    pub(crate) would_repeat_write: bool,
    /// Whether the SDK ends the call because the handler has misused it.
    pub(crate) is_refused_by_sdk: bool,
    /// Whether a batch's handler has returned a failure for some message.
    pub(crate) has_returned_failure: bool,
    /// The file and line that the guest was running when its CPU budget was spent.
    pub(crate) location: Option<String>,
    cpu_budget: Duration,
    has_polled_cpu: bool,
}

impl Diagnostics {
    pub(crate) fn new(cpu_budget: Duration) -> Diagnostics {
        Diagnostics {
            warning: None,
            oversights: Vec::new(),
            unhandled_failure: None,
            would_repeat_write: false,
            is_refused_by_sdk: false,
            has_returned_failure: false,
            location: None,
            cpu_budget,
            has_polled_cpu: false,
        }
    }

    /// Keeps a warning of one line, unless the call already has it, or has too many.
    pub(super) fn warn(&mut self, line: String) {
        match &mut self.warning {
            None => self.warning = Some(line),
            Some(lines)
                if lines.lines().count() < WARNINGS_MAX
                    && lines.lines().all(|known| known != line) =>
            {
                lines.push('\n');
                lines.push_str(&line);
            }
            Some(_) => {}
        }
    }

    pub(super) fn note_oversight(&mut self, text: String) {
        if self.oversights.len() < OVERSIGHTS_MAX {
            self.oversights.push(Oversight::parse(text));
        }
    }

    /// Returns whether the CPU budget is spent. A guest that polls this is expected to report its
    /// location once it is.
    pub(super) fn poll_cpu(&mut self, cpu: &CpuMeter) -> bool {
        self.has_polled_cpu = true;
        cpu.is_spent()
    }

    /// Returns whether a guest that has spent its budget may run a little longer, to report its
    /// location.
    pub(crate) fn awaits_location(&self, cpu: &CpuMeter) -> bool {
        self.has_polled_cpu
            && self.location.is_none()
            && cpu.spent() < self.cpu_budget.saturating_add(CPU_GRACE)
    }
}
