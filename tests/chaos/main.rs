//! Chaos tests: the real binary on real databases is killed, paused, disconnected and stopped,
//! while producers publish and often roll back. A checker then compares every message with the
//! guarantees in `docs/concepts/guarantees.md`. See `README.md` for the faults and the results.
//!
//! The first group of modules is the harness, and `round.rs` is the place to start. The second
//! group has the tests.
//!
//! `OUTBOXD_SEED=N` repeats the faults of a run. `OUTBOXD_CHAOS_MINUTES=M` repeats rounds for
//! that long, and prints their totals.

mod checker;
mod database;
mod fault_injection;
mod faults;
mod producer;
mod python_producer;
mod round;
mod scenario;
mod seed;
mod server;
mod sink;
mod stage;
mod stalls;
mod verdict;

mod cancel;
mod clock;
mod mysql;
mod poison;
mod postgres;
mod recovery_time;
mod resource_exhaustion;
mod soak;
mod sqlite;
mod upgrade;
