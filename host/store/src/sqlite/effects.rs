//! Builds the statements for a settle's *effects*: publishing copies and follow-ups, and deleting
//! checkpoints.

use std::sync::Arc;

use outboxd_core::{Draft, Lease};
use serde_json::{Value, json};

use super::Statements;
use crate::effects::{Effects, NewCopy};
use crate::row::milliseconds;

/// Returns the statements that are needed, each with its rows as JSON for `json_each`.
pub(super) fn statements(sql: &Statements, effects: &Effects) -> Vec<(Arc<str>, String)> {
    let copies = effects.copies.iter().map(|(held, NewCopy { topic, key, headers, dedup_scope })| {
        fenced(held, json!({ "topic": topic, "key": key, "headers": headers, "dedup_scope": dedup_scope }))
    });
    let drafts = effects.drafts.iter().map(|(held, Draft { topic, key, payload, headers, delay })| {
        let delay_ms = milliseconds(*delay);
        fenced(
            held,
            json!({ "topic": topic, "key": key, "payload": payload, "headers": headers, "delay_ms": delay_ms }),
        )
    });
    let checkpoints = effects.checkpoints.iter().map(|held| fenced(held, json!({})));
    let all: [(_, Vec<Value>); 4] = [
        // A finished copy first gives up its dedup key, so that it doesn't suppress the new one.
        (&sql.free_dedup_keys, copies.clone().collect()),
        (&sql.publish_copies, copies.collect()),
        (&sql.publish_follow_ups, drafts.collect()),
        (&sql.clear_checkpoints, checkpoints.collect()),
    ];
    let needed = all.into_iter().filter(|(_, rows)| !rows.is_empty());
    needed.map(|(sql, rows)| (sql.clone(), Value::Array(rows).to_string())).collect()
}

/// Adds the message ID and lease ID to a row, so that the statement can check the lease.
fn fenced(held: &Lease, mut row: Value) -> Value {
    row["id"] = held.id.to_string().into();
    row["lease_id"] = super::outbox::lease_text(held.lease_id).into();
    row
}
