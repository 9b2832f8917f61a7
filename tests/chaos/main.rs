//! Chaos: the real binary on real databases is killed, paused, cut off and stopped, while producers publish and often
//! roll back. A checker then compares every message with the promises. See `docs/concepts/guarantees.md`.
//!
//! `OUTBOXD_CHAOS_SEED=N` repeats the faults of a run. `OUTBOXD_CHAOS_MINUTES=M` repeats rounds for that long, and
//! prints their totals.

mod checker;
mod faults;
mod nemesis;
mod other_language;
mod producer;
mod round;
mod scenario;
mod seed;
mod server;
mod sink;
mod stage;
mod standstill;
mod truth;
mod verdict;

mod cancel;
mod clock;
mod mysql;
mod poison;
mod postgres;
mod promptness;
mod scarcity;
mod soak;
mod sqlite;
mod upgrade;
