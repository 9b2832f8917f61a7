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
pub mod attempts;
mod audit_filters;
pub mod bulk;
pub mod catalog;
pub mod causes;
pub mod compare;
pub mod copies;
pub mod copy_info;
mod differences;
pub mod dry_run;
pub mod endpoints;
pub mod environment;
pub mod erase;
pub mod erase_plan;
mod error;
pub mod event_types;
pub mod events;
mod fields;
pub mod filter;
pub mod find;
mod follow_ups;
pub mod format;
pub mod keys;
mod linked;
pub mod merged;
pub mod message_context;
pub mod orphans;
mod partial_matches;
pub mod pauses;
pub mod playback;
pub mod recipients;
pub mod recording;
pub mod remnants;
pub mod repair;
pub mod replay;
mod reproduction;
pub mod responses;
pub mod sealing;
pub mod selected;
pub mod shown_once;
pub mod stable_ids;

pub use error::OperationError;
