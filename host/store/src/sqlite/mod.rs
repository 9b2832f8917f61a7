//! SQLite, in one file that several processes may use.

mod admin;
mod connect;
mod doctor;
mod effects;
mod file;
mod migrate;
mod outbox;
mod repair;
mod shared;
mod turns;
mod wake;

pub(crate) use connect::Sqlite;
pub(crate) use doctor::examine;
pub(crate) use migrate::{check_version, enable_features, index_keys, migrate, print};
pub(crate) use repair::repair;
pub(crate) use shared::{Files, Shared};

crate::statement::statements! {
    "sql/delivery": claim claim_by_key claim_successors window_start renew release held settle
        settle_delete settle_unordered invalid_topic sleepers wake_sleepers;
    "sql/polling": due_topics;
    "sql/keys": add_keys forget_keys read_turns write_turns held_first_attempts hold let_go unorder
        unorder_keys;
    "sql/follow_ups": publish_drafts publish_copies free_dedup_keys;
    "sql/checkpoints": forget_checkpoints requeue_checkpoints;
    "sql/messages": list_undelivered backlog discard;
    "sql/search": scan;
    "sql/replay": requeue;
    "sql/stats": add_tallies;
    "sql/retention": purge_delivered purge_dead;
    "sql/erasure": truncate_wal;
    "sql/schema": versions record outdated catalog columns endpoint_index key_index;
    "sql/diagnostics": doctor_server;
    "../database/sql/checkpoints": save saved;
    "../database/sql/cancellations": long_lease;
    "../database/sql/schema": enable_features;
}
