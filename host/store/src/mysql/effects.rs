//! Publishes a settle's copies and follow-ups on MySQL. The other effect of a settle, deleting
//! checkpoints, is part of `settle.sql`.

use outboxd_core::{Draft, Lease};
use serde_json::json;

use super::literal::{Sql, fill};
use super::session::Session;
use crate::effects::{Effects, NewCopy};
use crate::row::milliseconds;

/// The most copies in one statement. Each is a query in a union, for which the server needs memory.
const COPIES_MAX: usize = 200;

/// Queues the copies and follow-ups of the messages whose lease is still held.
pub(super) fn publish(
    session: &mut Session<'_>,
    effects: &Effects,
    is_leased: impl Fn(&Lease) -> bool,
) {
    let sql = session.sql;
    let copies = Vec::from_iter(effects.copies.iter().filter(|(lease, _)| is_leased(lease)));
    for chunk in copies.chunks(COPIES_MAX) {
        let rows = Sql::union_all(chunk.iter().map(
            |(lease, NewCopy { topic, key, headers, dedup_scope })| {
                fill!(
                    sql.new_copy_row,
                    lease.id.0,
                    topic,
                    key,
                    json!(headers).to_string(),
                    dedup_scope
                )
            },
        ));
        let dedup_key = fill!(sql.copy_dedup_key);
        // An earlier copy that has finished must not suppress a new one, so clear its dedup key
        // first.
        session.queue(fill!(sql.free_dedup_keys, rows, dedup_key));
        session.queue(fill!(sql.publish_copies, rows, dedup_key));
    }
    for (_, Draft { topic, key, payload, headers, delay }) in
        effects.drafts.iter().filter(|(lease, _)| is_leased(lease))
    {
        session.queue(fill!(
            sql.publish_follow_up,
            topic,
            key,
            payload,
            json!(headers).to_string(),
            milliseconds(*delay)
        ));
    }
}
