//! Assembles simulated relays as the binary does.

use std::sync::Arc;
use std::time::Duration;

use outboxd_base::plugins::Plugins;
use outboxd_core::Jitter;
use outboxd_relay::delivery::{Concurrency, Dispatcher, RelayOptions};

use crate::faults::Random;

pub const ROUND: Duration = Duration::from_millis(50);

/// Runs a simulation in virtual time, on one thread.
pub fn simulate<T>(run: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime")
        .block_on(run)
}

/// The default settings with this concurrency. A fixed one also gets short rounds.
pub fn options(concurrency: Concurrency) -> RelayOptions {
    let round_interval = if concurrency.fixed().is_some() { ROUND / 5 } else { ROUND };
    RelayOptions { concurrency, round_interval, ..RelayOptions::default() }
}

pub fn dispatcher(
    plugins: Arc<dyn Plugins>,
    options: &RelayOptions,
    random: &Random,
) -> Arc<Dispatcher> {
    let random = random.clone();
    Dispatcher::new(plugins, *options, Arc::new(move || Jitter::new(random.draw(|rng| rng.f64()))))
}

/// Runs one simulation for each input. The results are in no particular order.
pub fn on_all_cores<I: Sync, O: Send>(inputs: &[I], work: impl Fn(&I) -> O + Sync) -> Vec<O> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let work = &work;
    std::thread::scope(|scope| {
        let share = |first| inputs.iter().skip(first).step_by(cores);
        let start = |first| scope.spawn(move || Vec::from_iter(share(first).map(work)));
        let threads = Vec::from_iter((0..cores).map(start));
        threads
            .into_iter()
            .flat_map(|thread| thread.join().expect("no simulation panics"))
            .collect()
    })
}
