//! Delivery and commands end to end, with the real binary. Nothing here needs a broker client or
//! another language.
//!
//! The store's suite compares the databases, so most tests here use
//! [`Stage::any`](outboxd_test_support::stage::Stage::any), and one or two for each feature run on
//! all three.

mod admin_token;
mod at_most_once;
mod backoff;
mod bad_input;
mod bad_targets;
mod batches;
mod binary;
mod cli;
mod cli_edge_cases;
mod clock;
mod combinations;
mod database_outages;
mod deliver;
mod demo;
mod deploys;
mod docs;
mod doctor;
mod endpoints;
mod environments;
mod error_sources;
mod event_types;
mod existing_tables;
mod failures;
mod fairness;
mod feature_pairs;
mod first_minutes;
mod fleet;
mod follow_ups;
mod guidance;
mod health;
mod hosted;
mod hot_reloads;
mod incident_drill;
mod isolation;
mod json;
mod keys;
mod layering;
mod leaks;
mod limits;
mod message_details;
mod misconfigured_database;
mod mistakes;
mod on_call;
mod operations;
mod operator_view;
mod outbox_commands;
mod outcomes;
mod oversize;
mod own_outbox;
mod pacing;
mod pauses;
mod plugin_commands;
mod plugin_folder;
mod plugin_list;
mod privileges;
mod problems;
mod production;
mod publish_mysql;
mod readme;
mod records;
mod redaction;
mod replacements;
mod replay;
mod restores;
mod rounds;
mod schedules;
mod schema_upgrade;
mod secret_leaks;
mod service;
mod shared_limits;
mod shutdown;
mod simulated_responses;
mod source_plugins;
mod stable_ids;
mod stored_data;
mod wake;
mod webhook;

/// Makes a test of each behavior on each database.
macro_rules! on_every_database {
    ($($behavior:ident,)*) => {
        mod sqlite {
            $(#[test] fn $behavior() { super::$behavior(outboxd_test_support::stage::Stage::sqlite()); })*
        }
        mod mysql {
            $(#[test]
            #[ignore = "needs MariaDB"]
            fn $behavior() { super::$behavior(outboxd_test_support::stage::Stage::mysql()); })*
        }
        mod postgres {
            $(#[test]
            #[ignore = "needs PostgreSQL"]
            fn $behavior() { super::$behavior(outboxd_test_support::stage::Stage::postgres()); })*
        }
    };
}
use on_every_database;
