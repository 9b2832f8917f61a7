//! What operators do with an outbox, shared by the CLI, the API and the admin UI.
//!
//! - Searching: a [`filter`] selects messages, and [`find`] lists them. [`message_context`] loads
//!   the details of one message.
//! - Changing: [`act`] redrives, retries and discards messages in batches ([`bulk`]). [`replay`]
//!   sends delivered messages again, and [`erase`] deletes messages. Changes are recorded in the
//!   audit log with their [`actor`].
//! - Monitoring: [`activity`] and [`causes`] show what fails, and why.
//! - Testing plugins: a [`dry_run`] passes dead letters to a fixed plugin, and a [`recording`]
//!   turns a message into a test case.
//! - Several outboxes: [`across`] queries them, and [`merged`] joins their results.

pub mod across;
pub mod act;
pub mod activity;
pub mod actor;
mod anonymize;
#[doc(hidden)]
pub mod attempts;
mod audit_filters;
pub mod bulk;
pub mod causes;
#[doc(hidden)]
pub mod compare;
pub mod copies;
#[doc(hidden)]
pub mod copy_info;
mod differences;
pub mod dry_run;
pub mod endpoints;
pub mod environment;
pub mod erase;
#[doc(hidden)]
pub mod erase_plan;
mod error;
#[doc(hidden)]
pub mod event_types;
#[doc(hidden)]
pub mod events;
mod fields;
pub mod filter;
pub mod find;
mod follow_ups;
pub mod format;
mod linked;
pub mod merged;
pub mod message_context;
pub mod orphans;
mod partial_matches;
#[doc(hidden)]
pub mod pauses;
#[doc(hidden)]
pub mod playback;
#[doc(hidden)]
pub mod recipients;
pub mod recording;
#[doc(hidden)]
pub mod remnants;
#[doc(hidden)]
pub mod repair;
pub mod replay;
mod reproduction;
pub mod responses;
pub mod selected;
#[doc(hidden)]
pub mod shown_once;
#[doc(hidden)]
pub mod stable_ids;
#[doc(hidden)]
#[doc(hidden)]
pub mod traffic;

pub use error::OperationError;
/// The released name of [`message_context`].
pub use message_context as story;
