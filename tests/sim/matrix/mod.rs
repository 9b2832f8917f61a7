//! Runs real relays, with the settings of a new project, against simulated targets.
//!
//! A *cell* of the matrix is one combination of a target, a call duration, a load, a number of
//! relays, a shape of topic and a number of slots. `invariants.rs` checks what must hold in every
//! cell, and `benchmark.rs` compares the cells with a plain queue.

mod benchmark;
mod cell;
mod invariants;
mod load;
mod pacing;
mod plain;
mod plugin;
mod scenario;
mod shared_limits;
mod target;

use std::sync::Arc;

use outboxd_base::plugins::Route;
use outboxd_core::PAYLOAD_BYTES_MAX_DEFAULT;
use outboxd_fakes::MemoryStore;
use outboxd_relay::delivery::Dispatcher;
use outboxd_relay::delivery::RelayOptions;
use outboxd_store::OnDelivered;
use tokio_util::sync::CancellationToken;

use self::cell::Cell;
use self::target::{Figures, Target};
use crate::assembly::dispatcher;
use crate::faults::Random;

fn store() -> Arc<MemoryStore> {
    Arc::new(MemoryStore::new(PAYLOAD_BYTES_MAX_DEFAULT, OnDelivered::Delete))
}

fn dispatcher_for(routes: Vec<Route>, random: &Random) -> Arc<Dispatcher> {
    dispatcher(outboxd_fakes::plugins(Arc::new(routes)), &RelayOptions::default(), random)
}

/// Starts a relay, which runs until the token is cancelled.
fn start(route: Route, store: &Arc<MemoryStore>, random: &Random) -> CancellationToken {
    let relay = dispatcher_for(vec![route], random).relay(store.clone(), None);
    let shutdown = CancellationToken::new();
    let token = shutdown.clone();
    tokio::spawn(async move { relay.run(token).await });
    shutdown
}

async fn run(cell: Cell) -> Figures {
    deliver(cell).figures().await
}

/// Starts the producer and the relays of a cell.
fn deliver(cell: Cell) -> Arc<Target> {
    let target = Arc::new(Target::new(cell));
    let store = store();
    let random = Random::new(cell.seed);
    tokio::spawn(plugin::publish("shop", target.clone(), store.clone()));
    for _ in 0..cell.relays {
        start(plugin::route("shop", &target), &store, &random);
    }
    target
}

/// Returns whether a name has all of the words in `OUTBOXD_MATRIX`.
fn has_selected_words(name: &impl ToString) -> bool {
    let words = std::env::var("OUTBOXD_MATRIX").unwrap_or_default();
    words.split_whitespace().all(|word| name.to_string().split(' ').any(|own| own == word))
}
