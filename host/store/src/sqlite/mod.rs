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
    due_topics invalid_topic claim renew held settle settle_delete settle_unordered release
    claim_by_key claim_successors window_start add_keys read_turns write_turns forget_keys let_go hold
    unorder unorder_keys
    list_undelivered backlog discard purge_delivered purge_dead
    free_dedup_keys publish_copies publish_drafts save saved forget_checkpoints
    scan add_tallies
    long_lease
    sleepers wake_sleepers held_first_attempts
    requeue requeue_checkpoints truncate_wal
    versions enable_features record
    endpoint_index key_index
    columns catalog outdated doctor_server
}
