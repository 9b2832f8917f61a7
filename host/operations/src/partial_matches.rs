//! Finds the messages that an erasure by text must spare. A search for `ann@example.com` also
//! finds `joann@example.com`, whose message would be lost.

use std::collections::BTreeSet;

use outboxd_core::MessageId;
use outboxd_store::{Extent, OutboxAdmin, OutboxError, contains_whole_words};

use super::fields::{FieldSearch, PAYLOADS_AT_ONCE};
use super::linked::LinkedMessage;

/// Returns the messages that have `text` only inside a longer word or number. A copy lacks
/// some of its original's text, so that counts too.
pub(super) async fn partial_matches(
    store: &dyn OutboxAdmin,
    text: Option<&str>,
    matches: &[LinkedMessage],
) -> Result<BTreeSet<MessageId>, OutboxError> {
    let Some(text) = text.filter(|text| FieldSearch::parse(text).is_none()) else {
        return Ok(BTreeSet::new());
    };
    let family = |message: &LinkedMessage| [message.id].into_iter().chain(message.original());
    let ids = Vec::from_iter(BTreeSet::from_iter(matches.iter().flat_map(family)));
    let mut whole = BTreeSet::new();
    for ids in ids.chunks(PAYLOADS_AT_ONCE) {
        whole.extend(whole_matches(store, text, ids).await?);
    }
    let partial = matches.iter().filter(|message| !family(message).any(|id| whole.contains(&id)));
    Ok(partial.map(|message| message.id).collect())
}

async fn whole_matches(
    store: &dyn OutboxAdmin,
    text: &str,
    ids: &[MessageId],
) -> Result<Vec<MessageId>, OutboxError> {
    let payloads = store.payloads(ids).await?;
    let has_text = |field: &str| contains_whole_words(field, text);
    // Dedup keys come without their IDs, so each is read alone, if any of them has the text.
    let may_match_dedup_key = store.dedup_keys(ids).await?.iter().any(|key| has_text(key));
    let mut whole = Vec::new();
    for message in LinkedMessage::load(store, ids, Extent::ROWS).await? {
        let summary = &message.listed.summary;
        let headers = message.headers.iter().flat_map(|(name, value)| [name, value]);
        let mut fields = headers.chain(&summary.key).chain(&summary.last_error);
        let payload = payloads.get(&message.id).map(|bytes| String::from_utf8_lossy(bytes));
        if has_text(&summary.id)
            || fields.any(|field| has_text(field))
            || payload.is_some_and(|payload| has_text(&payload))
            || (may_match_dedup_key
                && store.dedup_keys(&[message.id]).await?.iter().any(|key| has_text(key)))
        {
            whole.push(message.id);
        }
    }
    Ok(whole)
}
