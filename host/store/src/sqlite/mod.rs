//! SQLite, in one file that several processes may use.

mod admin;
mod cancellations;
mod connect;
mod doctor;
mod effects;
mod endpoints;
mod file;
mod migrate;
mod outbox;
mod records;
mod replay;
mod schedules;
mod shared;
mod turns;
mod wake;

pub(crate) use connect::Sqlite;
pub(crate) use doctor::examine;
pub(crate) use migrate::{check_version, enable_features, migrate, print};
pub(crate) use shared::{Files, Shared};

crate::table::statements! {
    due_topics invalid_topic claim renew held settle settle_delete settle_unordered release
    claim_by_key add_keys read_turns write_turns forget_keys let_go hold
    keys skip_key resume_key resume_head ordered_topics unorder unorder_keys spaced
    list list_undelivered backlog show kept stats redrive discard retry_now purge_delivered purge_dead pause resume ping
    free_dedup_keys publish_copies publish_drafts save saved forget_checkpoints
    scan listed statuses checkpoint take_back keep interventions add_tallies tallies
    cancellations cancel_remove cancel_free_keys cancel_copies cancel_forget long_lease purge_replacements
    sleepers wake_sleepers held_first_attempts
    replay_facts oldest_delivery requeue requeue_checkpoints insert_copies
    waits key_wait endpoint_counts
    versions applied enable_features record
    endpoint_of_tenants endpoint_targets endpoint_show endpoint_list endpoint_deliveries endpoint_health endpoint_publish
    endpoint_add endpoint_update endpoint_rotate endpoint_disable endpoint_enable endpoint_delete endpoint_index
    schedules register_schedule record_tick publish_tick
    columns outdated doctor_server doctor_table
}
