//! MySQL and MariaDB, by the same statements.
//!
//! An update returns no rows here, so each operation is a short transaction: lock rows, then write them by their ids. Locks
//! follow the plan, so each statement names its index. An `order by` names the whole index, or MySQL sorts all rows; its
//! columns are compared with `_binary` texts, or MariaDB does.

mod admin;
mod cancellations;
mod claim;
mod connect;
mod doctor;
mod driver;
mod effects;
mod endpoints;
mod literal;
mod migrate;
mod outbox;
mod procedures;
mod records;
mod replay;
mod sample;
mod schedules;
mod server;
mod session;
mod shared;
mod turns;
mod wake;

pub(crate) use connect::MySql;
pub(crate) use doctor::examine;
pub(crate) use driver::connector;
pub(crate) use migrate::{check_version, enable_features, migrate, migrate_explicitly, print};
pub(crate) use shared::Shared;

crate::table::statements! {
    session require_writable due_topics latest claimed claim lease set_aside held renew settle_moment settle settle_delete
    has_turn due claim_by_key free_keys add_keys lock_keys first_waiting read_messages read_held
    lock let_go hold write_turns forget_keys
    keys depth skip_key resume_key ordered_topics unorder unorder_keys spaced
    summary list show kept span stats choose redrive discard retry_now finished purge pause resume oldest_snapshot
    free_dedup_keys publish_copy publish_draft save saved may_insert
    scan scope matches contains listed statuses checkpoint take_back keep interventions add_tallies tallies
    cancellations cancel_lock cancel_free_keys cancel_copies cancel_dead_copies cancel_record cancel_forget old_replacements purge_replacements
    sleepers lock_sleepers held_first_attempts
    replay_facts oldest_delivery requeue insert_copies
    waits key_wait endpoint_counts
    versions applied enable_features record lock_migrations procedure_comment record_revision recorded_revision copy_grants
    endpoint_of_tenants endpoint_targets endpoint_show endpoint_list endpoint_deliveries endpoint_health endpoint_publish
    endpoint_add endpoint_update endpoint_rotate endpoint_disable endpoint_enable endpoint_delete endpoint_grant
    schedules register_schedule record_tick publish_tick
    poll identity
    invalid_topic doctor_server doctor_rights doctor_indexes
}
