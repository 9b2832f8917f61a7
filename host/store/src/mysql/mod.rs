//! MySQL and MariaDB, by the same statements.
//!
//! An update returns no rows here, so each operation is a short transaction: lock rows, then write them by their ids. Locks
//! follow the plan, so each statement names its index. An `order by` names the whole index, or MySQL sorts all rows; its
//! columns are compared with `_binary` texts, or MariaDB does.

mod admin;
mod claim;
mod connect;
mod counts;
mod doctor;
mod driver;
mod effects;
mod literal;
mod migrate;
mod outbox;
mod privileges;
mod procedures;
mod repair;
mod sample;
mod search;
mod server;
mod session;
mod shared;
mod turns;
mod wake;

pub(crate) use connect::MySql;
pub(crate) use doctor::examine;
pub(crate) use driver::connector;
pub(crate) use migrate::{check_version, enable_features, migrate, migrate_explicitly, print};
pub(crate) use repair::repair;
pub(crate) use shared::Shared;

crate::statement::statements! {
    "sql/delivery": claim claim_by_key claimed lease start window_start renew held settle
        settle_moment settle_delete set_aside invalid_topic sleepers lock_sleepers;
    "sql/polling": due_topics due_topic poll latest;
    "sql/keys": add_keys lock_keys free_keys forget_keys depth has_turn due write_turns
        first_waiting read_messages read_held held_first_attempts hold let_go unorder unorder_keys;
    "sql/follow_ups": publish_draft publish_copies new_copy copy_dedup_key free_dedup_keys;
    "sql/messages": discard choose lock purge;
    "sql/search": scan scope matches matches_recipient has_header contains;
    "sql/replay": requeue;
    "sql/stats": add_tallies span few_messages phases undelivered;
    "sql/retention": finished old_replacements;
    "sql/schema": versions record lock_migrations catalog procedure_comment record_revision
        recorded_revision copy_grants;
    "sql/diagnostics": doctor_server oldest_snapshot;
    "sql/connection": identity session require_writable;
    "../database/sql/checkpoints": save saved;
    "../database/sql/schema": enable_features;

    instead_of_shared {
        "sql/shared_limits": add_limit;
        "sql/control": pause resume stamp stamps unstamp;
    }
}
