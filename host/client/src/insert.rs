//! The result of a publish, and the trait through which each database inserts messages.

use std::collections::HashMap;
use std::future::Future;

use serde::{Serialize, Serializer};
use sqlx::{Database, Transaction};
use uuid::Uuid;

use crate::{NewMessage, Outbox, PublishError};

/// A message that is in the outbox when the transaction has committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Published {
    /// The message's id; for a duplicate, the id of the message that was there first.
    #[serde(serialize_with = "as_text")]
    pub id: Uuid,
    pub insertion: Insertion,
}

/// Whether a publish wrote a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Insertion {
    Inserted,
    /// A message with the same topic and dedup key already exists.
    Duplicate,
}

/// A message with its id. The type is public only because [`Inserts`] needs it.
#[derive(Clone, Copy)]
pub struct Row<'a> {
    pub(crate) id: Uuid,
    pub(crate) message: &'a NewMessage,
}

/// The part of [`crate::OutboxDatabase`] that inserts messages.
pub trait Inserts: Database {
    /// Refuses messages that are beyond this database's own limits.
    #[doc(hidden)]
    fn check(
        _transaction: &mut Transaction<'_, Self>,
        _messages: &[NewMessage],
    ) -> impl Future<Output = Result<(), PublishError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Inserts the messages whose dedup key is free, and returns the results by row id. A duplicate
    /// may be left out. Fails without inserting if no transaction is open.
    #[doc(hidden)]
    fn insert(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        rows: &[Row<'_>],
    ) -> impl Future<Output = Result<HashMap<Uuid, Published>, PublishError>> + Send;

    /// Returns the id of the message that holds a dedup key.
    #[doc(hidden)]
    fn duplicate_of(
        transaction: &mut Transaction<'_, Self>,
        outbox: &Outbox,
        topic: &str,
        dedup_key: &str,
    ) -> impl Future<Output = Result<Option<Uuid>, sqlx::Error>> + Send;
}

fn as_text<S: Serializer>(id: &Uuid, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(id)
}

/// The entry for an inserted row in the results of [`Inserts::insert`].
pub(crate) fn inserted(id: Uuid) -> (Uuid, Published) {
    (id, Published { id, insertion: Insertion::Inserted })
}

/// Parses a message ID that a statement has returned as text.
pub(crate) fn parse_id(text: &str) -> Result<Uuid, sqlx::Error> {
    Uuid::parse_str(text).map_err(|error| sqlx::Error::Decode(Box::new(error)))
}
