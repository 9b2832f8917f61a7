//! Names the messages that a page showed, so that its forms change only those, and only while they
//! are as they were shown.

use std::collections::HashSet;

use maud::Html;
use outboxd_core::MessageId;
use outboxd_store::{Extent, OutboxAdmin, OutboxError};

use super::layout::{hidden, link};
use crate::error::RequestError;
use crate::operations::bulk::BATCH;
use crate::operations::selected::Selected;
use crate::query::Fields;

/// The field with the database's time when the page was read.
pub const TIME_FIELD: &str = "shown_at";

/// The field with the [`token`] of the messages that were shown as dead letters.
pub const DEAD_FIELD: &str = "shown_dead";

/// The parameter of a confirmation page with the [`token`] of the messages that it asks about.
pub const TICKED: &str = "ticked";

/// Returns the hidden field for [`retain_unchanged`]. Call it before you read the messages.
pub async fn time_field(store: &dyn OutboxAdmin) -> Result<Html, OutboxError> {
    Ok(hidden(TIME_FIELD, &store.now_ms().await?.to_string()))
}

/// Removes the messages that have died or been delivered since the form's page was read, even if
/// that has left them in the same state. It also removes dead letters that have been redriven.
pub async fn retain_unchanged(
    store: &dyn OutboxAdmin,
    fields: &Fields,
    ids: &mut Vec<MessageId>,
) -> Result<(), RequestError> {
    let Some(shown_at_ms) = fields.get(TIME_FIELD).and_then(|ms| ms.parse::<i64>().ok()) else {
        return Ok(());
    };
    let shown_dead: HashSet<String> =
        ids_in(fields.get(DEAD_FIELD))?.iter().map(ToString::to_string).collect();
    let mut changed = HashSet::new();
    for ids in ids.chunks(BATCH as usize) {
        for message in store.listed(ids, Extent::CAUSES).await? {
            let message = message.summary;
            let has_ended_since =
                message.dead_at_ms.max(message.delivered_at_ms) > Some(shown_at_ms);
            let was_redriven = message.state != "dead" && shown_dead.contains(&message.id);
            if has_ended_since || was_redriven {
                changed.insert(message.id);
            }
        }
    }
    ids.retain(|id| !changed.contains(&id.to_string()));
    Ok(())
}

/// Encodes message IDs in half the length of their text.
pub fn token(ids: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let ids = ids.into_iter().filter_map(|id| id.as_ref().parse().ok().map(MessageId));
    let mut ids = Vec::from_iter(ids);
    ids.sort();
    Selected { ids, ..Selected::default() }.token()
}

/// Decodes a [`token`], if there is one.
pub fn ids_in(token: Option<&str>) -> Result<Vec<MessageId>, RequestError> {
    let Some(token) = token else { return Ok(Vec::new()) };
    Ok(token.parse::<Selected>().map_err(RequestError::BadRequest)?.ids)
}

/// Links to the confirmation page at `path` for these messages. It returns to `back`.
pub fn confirm_link(
    path: &str,
    ids: impl IntoIterator<Item = impl AsRef<str>>,
    back: &str,
) -> String {
    link(path, &[(TICKED, Some(&token(ids))), ("back", Some(back))])
}
