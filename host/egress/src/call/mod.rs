//! The state of one plugin call's outgoing traffic.
//!
//! A plugin version sends through its [`gateway`]. Each call has a [`budget`] within its [`limits`], and collects
//! [`findings`] for its error text and its outcome. Its [`recorder`] notes everything that it sends.

pub(crate) mod blame;
pub(crate) mod budget;
pub(crate) mod content;
pub(crate) mod deadline;
pub(crate) mod error;
pub(crate) mod exchanges;
pub(crate) mod findings;
pub(crate) mod gateway;
pub(crate) mod idempotency;
pub(crate) mod last_response;
pub(crate) mod limits;
mod pacing;
mod quota;
pub(crate) mod recorder;
pub(crate) mod request_record;
pub(crate) mod send_record;
pub(crate) mod target_health;
pub(crate) mod writes;
