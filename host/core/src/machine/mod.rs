//! Fits a relay into the machine or container that it runs in.
//!
//! [`Budget::of`] turns the machine's limits into numbers of threads, calls and connections, once
//! at the start. The [`Ledger`] then shares the budget's memory among the calls in flight. A
//! [`Shortage`] names a limit that was reached.

mod budget;
mod ledger;
#[cfg(test)]
mod ledger_tests;
mod shortage;

pub use budget::{
    AUTOMATIC_CALLS_MAX, Allowance, Budget, Constraint, Machine, MemoryBudget, Requested,
};
pub use ledger::{CallId, Decision, EndCause, Ledger, PluginId, Purpose, Request};
pub use shortage::Shortage;
