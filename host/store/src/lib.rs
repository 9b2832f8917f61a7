//! Storage for the outbox: PostgreSQL, MySQL and SQLite.
//!
//! Relays use [`delivery::DeliveryStore`], and operators use [`OutboxAdmin`]. Each database has a
//! folder with its own SQL. The tests in `tests/store` run the same scenarios on all of them.
//!
//! This crate knows nothing about plugins, HTTP or configuration files. The only messages that it
//! inserts are those that outboxd publishes itself, such as follow-ups. Producers publish with
//! `outboxd-client`.

pub mod admin;
pub mod cancellations;
pub mod change;
pub mod claiming;
mod connect;
mod connection_health;
mod connections;
mod connector;
mod database;
pub mod delivery;
mod deploys;
mod discovery;
mod doctor;
mod due;
pub mod effects;
pub mod endpoints;
mod error;
mod from_row;
mod invalid_topics;
mod job;
pub mod key_claim;
pub mod key_rows;
pub mod key_updates;
pub mod lookahead;
mod migrate;
mod mysql;
mod objects;
mod options;
mod polling;
mod postgres;
mod privileges;
mod refusals;
mod removal;
pub mod retries;
pub mod row;
mod schedules;
mod schema;
mod servers;
mod shared_limits;
mod sqlite;
mod stable_ids;
mod statement;
mod table;
pub mod text;
mod tls;
pub mod wake;

pub use admin::contents::{FinishedMessage, OutboxContents, Remnant};
pub use admin::delivered_summary::Kept;
pub use admin::operator_changes::{OperatorChange, OutboxChanges};
pub use admin::progress::{Event, Fact, FailedMessage, Progress};
pub use admin::recipient_search::{Copies, RecipientSearch};
pub use admin::records::{
    Extent, Intervention, Listed, MessageStatus, OutboxRecords, Scanned, Search,
};
pub use admin::replay::{NewCopy, OutboxReplay, ReplayFacts, Requeue};
pub use admin::rollups::{Period, Tallies, Tally, TallySheet};
pub use admin::submissions::{OutboxSubmissions, Submission};
pub use admin::waits::{EndpointCounts, KeyWait, TopicWaits};
pub use admin::whole_words::contains_whole_words;
pub use admin::{
    Changed, Finished, HistoryEntry, KEY_DEPTH_MAX, KeyFilter, KeyState, KeySummary, Listening,
    MessageDetail, MessageFilter, MessageSummary, Operation, OutboxAdmin, Selection,
    SnapshotHolder, SpacedTopic, TopicStats,
};
pub use connect::{Primary, Store, check_url, find_primary};
pub use deploys::{OutboxDeploys, PauseChange, Paused, PluginPause};
pub use discovery::query_names;
pub use doctor::{Finding, Verdict, examine};
pub use due::{Due, DueTopic};
pub use endpoints::sealing::{EndpointKeys, KeyUse, SealedPage, Sealing};
pub use endpoints::{
    Deliveries, Endpoint, EndpointChange, EndpointDelivery, EndpointFilter, EndpointState,
    EndpointTarget, NewEndpoint, OutboxEndpoints, new_endpoint_id, new_endpoint_secret,
};
pub use error::{ErrorCause, ErrorClass, OutboxError};
pub use migrate::{
    PendingProcedures, Printed, Procedures, check_version, index_keys, migrate, migrate_explicitly,
    print_migrations, repair,
};
pub use options::{
    Notify, OnDelivered, PasswordSource, Pooler, SqliteSynchronous, StoreOptions, UrlReader,
};
pub use outboxd_core::TableName;
pub use postgres::citus;
pub use postgres::relays::{foreign_relay, name_connections};
pub use removal::{MessagesTable, print_removal};
pub use retries::{ClaimTerms, SleeperPage};
pub use schedules::{OutboxSchedules, StoredSchedule, StoredSchedules, Tick};
pub use schema::{Migrated, UPGRADE_ENVIRONMENT};
pub use servers::poll::{Member, Poller, Probe};
pub use servers::{Prepare, SERVER_CONNECTIONS_MIN, ServerOptions, Servers};
pub use shared_limits::{OutboxLimits, StoredLimit};
pub use {
    connect::classify_error,
    doctor::examine_for,
    privileges::{Feature, Privileges},
};
