//! Publishes a settle's follow-ups on MySQL. `settle.sql` itself deletes checkpoints.

use std::collections::BTreeMap;

use outboxd_core::{Draft, Held};
use serde_json::json;
use uuid::Uuid;

use super::literal::{Sql, fill, list};
use super::session::Session;
use crate::effects::{Effects, NewCopy};
use crate::row::milliseconds;

/// Queues the follow-ups of the messages whose lease `is_held`.
pub(super) fn publish(session: &mut Session<'_>, effects: &Effects, is_held: impl Fn(&Held) -> bool) {
    let sql = session.sql;
    let copies = || effects.copies.iter().filter(|(held, _)| is_held(held));
    let mut originals: BTreeMap<(&str, &str), Vec<Uuid>> = BTreeMap::new();
    for (held, copy) in copies() {
        originals.entry((copy.topic.as_str(), copy.dedup_scope.as_str())).or_default().push(held.id.0);
    }
    for ((topic, dedup_scope), ids) in originals {
        session.queue(fill!(sql.free_dedup_keys, list(ids), topic, dedup_key(dedup_scope)));
    }
    for (held, NewCopy { topic, key, headers, dedup_scope }) in copies() {
        let headers = json!(headers).to_string();
        session.queue(fill!(sql.publish_copy, held.id.0, topic, headers, key, dedup_key(dedup_scope)));
    }
    for (_, Draft { topic, key, payload, headers, delay }) in effects.drafts.iter().filter(|(held, _)| is_held(held)) {
        session.queue(fill!(sql.publish_draft, topic, key, payload, json!(headers).to_string(), milliseconds(*delay)));
    }
}

/// Returns the dedup key of a copy of the message `o`. With a scope it is a digest, since both might not fit the column.
fn dedup_key(scope: &str) -> Sql {
    match scope.is_empty() {
        true => fill!("o.dedup_key"),
        false => fill!("cast(sha2(concat(?1, o.dedup_key), 256) as binary)", scope),
    }
}
