//! The outbox store's contract: every behaviour is one test body, run on every database.

mod backend;
mod draft;

/// People's commands: look, redrive, discard, purge, pause.
mod admin;
/// Tables that were made by somebody else.
mod adopt;
/// Binary payloads.
mod binary;
/// Dead letters in order by key.
mod blocked_keys;
/// Cancelling messages.
mod cancel;
/// Cancel and replace beside other transactions.
mod cancel_copies;
mod cancel_race;
/// The size of a table after many messages.
mod churn;
/// The messages that a claim takes or leaves.
mod claim;
/// A server whose clock is not this machine's.
mod clocks;
/// The producers' conformance suite, on the Rust client.
mod conformance;
/// The connection to a server: URLs, poolers, versions, and the rights of a role.
mod connecting;
/// A dedup key lets one message in.
mod dedup;
mod deploys;
/// Random sequences of operations: the stores answer alike.
mod differential;
/// `outbox_publish()` from other languages.
mod drivers;
/// Follow-ups and checkpoints.
mod effects;
/// Customers' webhook endpoints.
mod endpoints;
/// The switch for features that older relays would mishandle.
mod exports;
/// A database that is away, frozen, locked or read-only.
mod faults;
mod features;
/// Order by key.
mod keys;
/// Order by key, raced for.
mod keys_race;
/// Queries beside many delivered messages.
mod large;
/// Leases: renewed, lost, given back.
mod lease;
/// Limits by key.
mod limits;
/// Limits by key, raced for.
mod limits_race;
/// Keys behind backlogs and locked rows.
mod lookahead;
/// The ways in which MySQL and MariaDB differ.
mod mysql;
/// The table's name.
mod names;
/// Odd rows beside good ones.
mod odd_rows;
/// The random operations that all stores perform.
mod operations;
/// The cost of statements.
mod planner;
/// The cost of the statements that order and limit by key.
mod planner_keys;
/// The cost of statements on SQLite.
mod planner_sqlite;
/// Behind PgBouncer.
mod pooler;
/// Several processes on one SQLite file.
mod processes;
/// Producers that race for a dedup key.
mod races;
/// Searches, changes by people, and tallies.
mod records;
/// Rows that a database refuses to write.
mod refused;
mod repair;
/// Latest wins.
mod replace;
/// Delivered messages that are sent again.
mod replay;
/// Keys that rest.
mod rests;
/// First attempts, waits and dead-letter events.
mod retries;
/// The last ticks of schedules.
mod schedules;
/// Migrations, and the rows that the table refuses.
mod schema;
/// Many outboxes that share connections and a poll.
mod servers;
/// The values that a settle writes.
mod settle;
mod shared_limits;
/// Open snapshots.
mod snapshot;
/// SQLite's system calls, made to fail.
#[cfg(target_os = "linux")]
mod sqlite_calls;
mod stable_ids;
mod successors;
/// Every operation, disturbed at each of its steps.
mod sweep;
/// The Rust client's test helpers.
mod test_helpers;
/// The moment at which the next message of a key gets its turn.
mod turns;
/// Vacuums by the store.
mod vacuum;
/// Another version of PostgreSQL.
mod versions;
/// Waking a relay that sleeps.
mod wake;
