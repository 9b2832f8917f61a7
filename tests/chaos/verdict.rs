//! The checker's result for a round. `README.md` describes the classes of messages.

use std::collections::BTreeMap;
use std::fmt;

use crate::faults::FaultKind;
use crate::sink::Delivery;

/// The number of messages in each class, and a description of each violation.
#[derive(Debug, Default)]
pub struct Verdict {
    /// Committed messages.
    pub messages: usize,
    pub rolled_back: usize,
    /// Commits without a response, and how many of them had succeeded.
    pub unknown: usize,
    pub unknown_committed: usize,
    /// Delivered once, without a lease lost.
    pub ok: usize,
    /// Delivered once, after a lease was lost.
    pub recovered: usize,
    /// The number of explained duplicates, by their cause.
    pub duplicates: BTreeMap<Cause, usize>,
    /// The most duplicates that a single fault of each kind has caused. For the causes that are not
    /// faults, it is their total.
    pub duplicates_max: BTreeMap<Cause, usize>,
    pub lost: Vec<String>,
    pub phantom: Vec<String>,
    pub unexplained: Vec<String>,
    /// Pairs of messages that followed each other in the order of their key.
    pub in_order: usize,
    /// The pairs of consecutive messages of a key that arrived in one batch.
    pub in_one_batch: usize,
    /// All other violations of the guarantees.
    pub broken: Vec<String>,
}

/// Why a message was delivered again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    Fault(FaultKind),
    /// A relay logged a lost lease, without an injected fault.
    LeaseExpiry,
    /// The target didn't respond within the plugin's timeout.
    NoResponse,
}

impl Verdict {
    pub fn is_clean(&self) -> bool {
        self.lost.is_empty()
            && self.phantom.is_empty()
            && self.unexplained.is_empty()
            && self.broken.is_empty()
    }

    /// Returns the number of duplicates, explained or not.
    pub fn duplicates(&self) -> usize {
        self.duplicates.values().sum::<usize>() + self.unexplained.len()
    }

    /// Returns the number of duplicates, without those that a stall of the machine explains.
    pub fn duplicates_without_stalls(&self) -> usize {
        self.duplicates()
            - self
                .duplicates
                .get(&Cause::Fault(FaultKind::MachineStalled))
                .copied()
                .unwrap_or_default()
    }
}

/// Formats one message's deliveries for a failure report.
pub struct DeliveryList<'a>(pub &'a [&'a Delivery]);

impl fmt::Display for DeliveryList<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for delivery in self.0 {
            let at = crate::faults::milliseconds(delivery.at);
            let responded_at = delivery.responded_at.map(crate::faults::milliseconds);
            write!(
                f,
                "[incarnation {} at {at}, answered {responded_at:?}] ",
                delivery.incarnation
            )?;
        }
        Ok(())
    }
}
