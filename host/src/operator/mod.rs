//! The work of a person who looks after an outbox, shared by the command line, the page and the API.
//!
//! [`terms`] say which messages are meant, and [`find`] finds them. [`activity`] and [`causes`] show what fails since when.
//! A [`trial`] hands dead letters to a mended plugin, and a [`recording`] makes a test of one. [`act`] changes messages,
//! and the [`person`] who does so is kept with each change.

pub mod act;
pub mod activity;
mod anonymize;
pub mod causes;
pub mod find;
pub mod orphans;
pub mod person;
pub mod recording;
pub mod terms;
pub mod trial;
pub mod words;
