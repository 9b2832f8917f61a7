//! Assigns per-key slots on SQLite.
//!
//! To *arrange* a key is to give its free slots to its waiting messages, and to hold its other due
//! messages. This module reads the keys, lets [`arrange`] decide their changes, and writes them.
//! SQLite has a single writer, so nothing changes between the statements of a transaction.
//!
//! A *lane* is one topic's part of a claim. Its `slots` are the most messages to claim, and have
//! nothing to do with a key's slots.

use std::collections::HashMap;

use outboxd_core::due_bounds::Starts;
use outboxd_core::failure::{Pick, Position};
use outboxd_core::{KEY_FAILURES_MAX, Lane, Order};
use serde_json::json;
use sqlx::{AssertSqlSafe, SqliteConnection};

use super::Statements;
use crate::key_slots::{
    ArrangeMode, KeyChange, KeyRow, arrange, keys_max, keys_with_hidden_first_attempts,
    per_key_max, window_size,
};
use crate::key_updates::KeyUpdate;

/// Applies results to their keys, gives free slots to waiting messages, and holds the other due
/// ones. Returns the changed keys. It must run before a finished message is updated or deleted.
///
/// `mode` says why this runs: the relay is `Idle` or `Busy`, or slots were just freed. `pick` says
/// whether retries count as due, and `starts` has the position from which each topic's queue is
/// read. `updates` has the results by message ID.
pub(super) async fn arrange_keys(
    connection: &mut SqliteConnection,
    sql: &Statements,
    lanes: &[Lane],
    mode: ArrangeMode,
    (pick, starts): (Pick, &Starts),
    updates: HashMap<String, KeyUpdate<String>>,
) -> sqlx::Result<Vec<KeyChange>> {
    let lanes_parameter = lanes_json(lanes, starts);
    let due_messages_max = window_size(lanes, mode);
    let only_first_attempts = pick == Pick::FirstAttempts;
    // Give each due message's key a row. After freeing slots, only existing keys matter.
    if mode != ArrangeMode::SlotsFreed {
        let add = sqlx::query(AssertSqlSafe(sql.add_keys.clone()))
            .bind(&lanes_parameter)
            .bind(due_messages_max)
            .bind(only_first_attempts);
        add.execute(&mut *connection).await?;
    }
    // Read the keys with their messages. A settle arranges only the keys that it updates.
    let free_keys_max = if updates.is_empty() { keys_max(lanes) } else { 0 };
    let read = sqlx::query_as(AssertSqlSafe(sql.read_key_slots.clone()))
        .bind(&lanes_parameter)
        .bind(due_messages_max)
        .bind(free_keys_max);
    // An idle relay also reads keys without a free slot, to hold their due messages.
    let includes_full_keys = mode == ArrangeMode::Idle;
    let read = read
        .bind(includes_full_keys)
        .bind(per_key_max(lanes))
        .bind(json!(updates.keys().collect::<Vec<_>>()).to_string())
        .bind(only_first_attempts);
    let mut rows: Vec<KeyRow> = read.fetch_all(&mut *connection).await?;
    // That read only a key's oldest held messages, so it may have missed first attempts that should
    // get a slot.
    for key in keys_with_hidden_first_attempts(&rows, lanes) {
        // How many of the oldest and newest held first attempts to read. While a key's circuit
        // breaker is open, only the newest may start, as a probe.
        let (oldest, newest) = if key.is_circuit_open() { (0, 1) } else { (per_key_max(lanes), 0) };
        // `place` identifies the key's row.
        let read = sqlx::query_as(AssertSqlSafe(sql.held_first_attempts.clone())).bind(&key.place);
        let held: Vec<(String, Option<i64>)> =
            read.bind(oldest).bind(newest).fetch_all(&mut *connection).await?;
        rows.extend(held.into_iter().map(|(id, seq)| key.with_first_attempt(id, seq)));
    }
    let changes = arrange(rows, lanes, mode, pick, &updates);
    if changes.is_empty() {
        return Ok(changes);
    }
    // Write the changes. A key that is no longer needed is deleted.
    let given_a_slot: Vec<&String> = changes.iter().flat_map(|change| &change.given).collect();
    let to_hold: Vec<&String> = changes.iter().flat_map(|change| &change.held).collect();
    for (statement, parameter) in [
        (&sql.unhold_messages, json!(given_a_slot)),
        (&sql.hold_messages, json!(to_hold)),
        (&sql.write_key_slots, json!(changes)),
        (&sql.delete_keys, json!(changes)),
    ] {
        sqlx::query(AssertSqlSafe(statement.clone()))
            .bind(parameter.to_string())
            .execute(&mut *connection)
            .await?;
    }
    Ok(changes)
}

/// Returns the lanes as the JSON array that the statements read.
pub(super) fn lanes_json(lanes: &[Lane], starts: &Starts) -> String {
    let lane = |lane: &Lane| {
        let is_ordered = matches!(lane.order, Order::ByKey { .. });
        let (due_ms, id) = start_columns(starts.of(&lane.topic));
        json!({ "topic": &*lane.topic, "slots": lane.slots, "is_ordered": is_ordered, "due_ms": due_ms, "id": id })
    };
    json!(lanes.iter().map(lane).collect::<Vec<_>>()).to_string()
}

/// Converts a position in the queue to a due time in milliseconds and an ID, as SQLite stores them.
pub(super) fn start_columns(start: Position) -> (i64, String) {
    // A position without a positive time means the very start of the queue.
    let due_ms = if start.due_us > 0 { start.due_us / 1000 } else { i64::MIN };
    (due_ms, start.id.to_string())
}

/// The circuit breaker's threshold, as a statement parameter.
pub(super) const FAILURES_MAX: i64 = KEY_FAILURES_MAX as i64;
