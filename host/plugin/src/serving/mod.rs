//! The running plugins.
//!
//! [`registry`] routes a topic to a [`version`], and [`guest`] calls it. A [`canary`] gets a share of the messages
//! until [`canary_progress`] promotes it or rolls it back. A version's health decides whether a fault is blamed on the
//! plugin or on the message. A topic without an owner can have [`subscribers`]. With batches, the
//! [`collector`] groups messages, and [`batch_delivery`] calls the plugin. A plugin can also deliver to customer
//! [`endpoints`].

mod batch_delivery;
mod called;
mod canary;
mod canary_progress;
mod collector;
mod endpoints;
mod event_types;
mod guest;
mod holds;
mod proof;
mod registry;
mod renamed;
mod subscribers;
mod usage;
mod version;

pub(crate) use canary::Canary;
pub(crate) use canary_progress::CanaryProgress;
pub(crate) use guest::Guest;
pub use holds::Holds;
pub(crate) use proof::Proof;
pub(crate) use registry::{Plugin, PluginSet, Registry};
pub(crate) use renamed::LAST_COPY_WITHIN;
pub(crate) use subscribers::{Declared, FormerName};
pub(crate) use usage::count_reload;
pub(crate) use version::Version;
