//! PostgreSQL 15 and later.
//!
//! A connection plans each statement once, because planning takes longer than a small claim. The table may be empty at
//! that moment, so each statement is written to allow only one plan. `tests/store/planner_keys.rs` fills the table
//! after the plans are made.

mod admin;
mod adopt;
pub mod citus;
mod claimed;
mod connect;
mod doctor;
mod driver;
mod effects;
mod exposure;
mod group;
mod migrate;
mod notices;
mod objects;
mod outbox;
mod past_refused;
pub(crate) mod relays;
mod repair;
mod sequence;
mod session;
mod settings;
mod settle;
mod shared;
mod shared_listener;
mod subscription;
mod turns;
mod vacuum;
mod wake;

pub(crate) use connect::Postgres;
pub(crate) use doctor::examine;
pub(crate) use driver::{addresses, connector};
pub(crate) use migrate::{LOCK_TIMEOUT, check_version, enable_features, index_keys, migrate, print};
pub(crate) use repair::repair;
pub(crate) use session::Session;
pub(crate) use shared::Shared;

crate::statement::statements! {
    due_topics claim repair_rows set_aside renew settle settle_delete settle_delete_keyless settle_update_keyless release error_chars_max
    claim_by_key window_start read_turns write_turns free_discarded unorder
    sleep awake poll
    discard purge_delivered purge_dead
    publish_copies publish_drafts save saved forget_checkpoints lacks_privilege
    scan scan_failures add_tallies
    long_lease
    sleepers wake_sleepers held_first_attempts
    requeue requeue_checkpoints payload_is_bytea
    versions enable_features record
    endpoints_hidden endpoint_index endpoint_index_invalid key_index
    vacuum vacuum_pages
    was_emptied
    columns catalog details routine_settings outdated row_security sequence advance_sequence unpublished_columns relays doctor_server doctor_table oldest_snapshot
}

impl Statements {
    /// The statements that deliver from an outbox.
    fn of(options: &crate::StoreOptions) -> Self {
        match &options.shard {
            Some(shard) => citus::statements::of_shard(&options.table, shard),
            None => Statements::new(&crate::statement::Names::postgres(&options.table)),
        }
    }
}
