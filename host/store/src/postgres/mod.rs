//! PostgreSQL 15 and later.

mod admin;
mod adopt;
mod cancellations;
pub mod citus;
mod claimed;
mod connect;
mod doctor;
mod driver;
mod effects;
mod endpoints;
mod migrate;
mod notices;
mod outbox;
mod past_refused;
mod records;
mod replay;
mod schedules;
mod session;
mod settings;
mod shared;
mod shared_listener;
mod subscription;
mod turns;
mod vacuum;
mod wake;

pub(crate) use connect::Postgres;
pub(crate) use doctor::examine;
pub(crate) use driver::{addresses, connector};
pub(crate) use migrate::{LOCK_TIMEOUT, check_version, enable_features, migrate, print};
pub(crate) use shared::Shared;

crate::table::statements! {
    due_topics claim repair_rows set_aside renew settle settle_delete settle_delete_keyless settle_update_keyless release error_chars_max
    claim_by_key read_turns write_turns free_discarded keys skip_key resume_key ordered_topics unorder spaced
    sleep awake poll
    list show kept stats redrive discard retry_now purge_delivered purge_dead pause resume ping
    publish_copies publish_drafts save saved forget_checkpoints missing_insert
    scan scan_failures listed statuses checkpoint take_back keep interventions add_tallies tallies
    cancellations cancel_remove cancel_free_keys cancel_copies cancel_forget long_lease purge_replacements
    sleepers wake_sleepers held_first_attempts
    replay_facts oldest_delivery requeue requeue_checkpoints insert_copies
    waits key_wait endpoint_counts
    versions applied enable_features record
    endpoint_of_tenants endpoint_targets endpoint_show endpoint_list endpoint_deliveries endpoint_health endpoint_publish
    endpoint_add endpoint_update endpoint_rotate endpoint_disable endpoint_enable endpoint_delete endpoint_grant endpoint_index endpoint_index_invalid
    schedules register_schedule publish_tick
    vacuum vacuum_pages
    columns outdated row_security sequence doctor_server doctor_table oldest_snapshot
}

impl Statements {
    /// The statements that deliver from an outbox.
    fn of(options: &crate::StoreOptions) -> Self {
        match &options.shard {
            Some(shard) => citus::statements::of_shard(&options.table, shard),
            None => Statements::new(&crate::table::Names::postgres(&options.table)),
        }
    }
}
