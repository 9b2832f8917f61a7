//! Publishes a message that supersedes earlier ones ("latest wins").

pub(crate) mod statements;

use std::time::Duration;

use sqlx::Transaction;

use crate::insert::parse_id;
use crate::routines::with_advice;
use crate::{Insertion, NewMessage, Outbox, OutboxDatabase, PublishError, Published};

/// Names the messages of a topic that supersede each other. A string converts into one.
#[derive(Clone, Debug)]
pub struct ReplaceKey {
    key: String,
    max_wait: Option<Duration>,
}

impl ReplaceKey {
    pub fn new(key: impl Into<String>) -> Self {
        ReplaceKey { key: key.into(), max_wait: None }
    }

    /// Limits how long replacements can postpone delivery, counted from the first message that was
    /// superseded.
    pub fn max_wait(mut self, max_wait: Duration) -> Self {
        self.max_wait = Some(max_wait);
        self
    }

    fn check(&self, message: &NewMessage) -> Result<(), PublishError> {
        let problem = match &self.key {
            key if key.is_empty() => "the replace key is empty".into(),
            key if key.contains('\0') => format!("the replace key {key:?} contains a NUL"),
            _ if message.dedup_key.is_some() => {
                "a replace key cannot be combined with a dedup key; use one of them".into()
            }
            _ if message.tenant.is_some() => {
                "outboxd does not support replace on Citus; leave the tenant out".into()
            }
            _ => return Ok(()),
        };
        Err(PublishError::Invalid(problem))
    }
}

impl<T: Into<String>> From<T> for ReplaceKey {
    fn from(key: T) -> Self {
        ReplaceKey::new(key)
    }
}

/// Publishes a message and cancels the earlier ones with its topic and replace key. With a delay,
/// this is a debounce. The message's key defaults to the replace key.
///
/// Other publishers of the replace key wait until the transaction ends.
pub async fn replace<DB: OutboxDatabase>(
    transaction: &mut Transaction<'_, DB>,
    outbox: &Outbox,
    replace_key: impl Into<ReplaceKey>,
    message: NewMessage,
) -> Result<Published, PublishError> {
    let replace_key = replace_key.into();
    message.check(outbox.payload_max)?;
    replace_key.check(&message)?;
    DB::check(transaction, std::slice::from_ref(&message)).await?;
    let id =
        DB::replace(transaction, outbox, &replace_key.key, replace_key.max_wait, &message).await;
    let id = id.map_err(|error| with_advice(error, outbox, "replace"))?;
    Ok(Published { id: parse_id(&id)?, insertion: Insertion::Inserted })
}
