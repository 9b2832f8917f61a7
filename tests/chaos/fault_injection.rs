//! Injects the faults of a round. Each relay gets its own shuffled list of faults, and the database
//! gets another. The lists and their timing follow from the seed.

use std::collections::VecDeque;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use fastrand::Rng;
use outboxd_test_support::proxy::{Behavior, Proxy};

use crate::faults::{FaultKind, FaultLog};
use crate::seed::Seed;
use crate::server::Server;
use crate::stage::{Relay, lease};

/// The number of faults of each kind in one round.
#[derive(Clone, Copy, Debug)]
pub struct FaultCounts {
    pub kills: usize,
    pub pauses: usize,
    pub shutdowns: usize,
    pub swaps: usize,
    pub database_kills: usize,
    pub database_crashes: usize,
    pub database_stops: usize,
    pub database_freezes: usize,
    pub backend_terminations: usize,
    pub cuts: usize,
    pub blackholes: usize,
    pub half_opens: usize,
    pub delays: usize,
    pub swallowed_replies: usize,
}

impl FaultCounts {
    pub const NONE: FaultCounts = FaultCounts {
        kills: 0,
        pauses: 0,
        shutdowns: 0,
        swaps: 0,
        database_kills: 0,
        database_crashes: 0,
        database_stops: 0,
        database_freezes: 0,
        backend_terminations: 0,
        cuts: 0,
        blackholes: 0,
        half_opens: 0,
        delays: 0,
        swallowed_replies: 0,
    };

    /// Returns the share of the faults that relay `number` of `count` gets, in random order.
    fn of_relay(&self, number: usize, count: usize, rng: &mut Rng) -> VecDeque<FaultKind> {
        let share = |total: usize| total / count + usize::from(number < total % count);
        shuffled(
            &[
                (FaultKind::Killed, share(self.kills)),
                (FaultKind::Paused, share(self.pauses)),
                (FaultKind::ShutDown, share(self.shutdowns)),
                (FaultKind::Swapped, share(self.swaps)),
            ],
            rng,
        )
    }

    fn of_database(&self, rng: &mut Rng) -> VecDeque<FaultKind> {
        shuffled(
            &[
                (FaultKind::DatabaseKilled, self.database_kills),
                (FaultKind::DatabaseCrashed, self.database_crashes),
                (FaultKind::DatabaseStopped, self.database_stops),
                (FaultKind::DatabaseFrozen, self.database_freezes),
                (FaultKind::BackendsTerminated, self.backend_terminations),
                (FaultKind::Cut, self.cuts),
                (FaultKind::Blackhole, self.blackholes),
                (FaultKind::HalfOpen, self.half_opens),
                (FaultKind::Delayed, self.delays),
                (FaultKind::RepliesSwallowed, self.swallowed_replies),
            ],
            rng,
        )
    }
}

fn shuffled(counts_by_kind: &[(FaultKind, usize)], rng: &mut Rng) -> VecDeque<FaultKind> {
    let mut faults: Vec<FaultKind> = counts_by_kind
        .iter()
        .flat_map(|(kind, count)| std::iter::repeat_n(*kind, *count))
        .collect();
    rng.shuffle(&mut faults);
    faults.into()
}

/// The time after which no further fault starts, even if some are left.
#[derive(Clone, Copy)]
pub struct Deadline(pub Instant);

impl Deadline {
    fn has_passed(self) -> bool {
        Instant::now() >= self.0
    }
}

/// Injects one relay's faults. `count` is the number of relays. The relay is running before and
/// afterwards.
pub fn inject_relay_faults(
    relay: &mut Relay<'_>,
    count: usize,
    counts: &FaultCounts,
    seed: Seed,
    deadline: Deadline,
) {
    let mut rng = seed.stream(&format!("relay {}", relay.number));
    for kind in counts.of_relay(relay.number as usize, count, &mut rng) {
        let wait = Duration::from_millis(rng.u64(50..600));
        let pause = lease() + Duration::from_millis(rng.u64(200..1_500));
        if deadline.has_passed() {
            return;
        }
        sleep(wait);
        match kind {
            FaultKind::Killed => {
                relay.kill();
                relay.start();
            }
            FaultKind::Paused => relay.pause(pause),
            FaultKind::Swapped => relay.swap_plugins(),
            _ => {
                let status = relay.shut_down();
                // A status without a code means that the signal killed the relay: it came before
                // the relay listened for it, and so before any claim.
                assert!(
                    matches!(status.code(), Some(0) | None),
                    "relay {}: {status} after SIGTERM",
                    relay.number
                );
                relay.start();
            }
        }
    }
}

/// Injects the faults of the database server and of the network in front of it. Both work again
/// afterwards.
pub fn inject_database_faults(
    server: &Server,
    faults: &FaultLog,
    counts: &FaultCounts,
    seed: Seed,
    deadline: Deadline,
) {
    let mut rng = seed.stream("database");
    let proxy = &server.proxy;
    for kind in counts.of_database(&mut rng) {
        let wait = Duration::from_millis(rng.u64(500..4_000));
        // The fault lasts longer than a statement may take, which is half a lease plus the margin
        // for noticing a frozen server.
        let long = lease() / 3 + Duration::from_millis(rng.u64(2_200..3_500));
        let bytes = rng.u64(0..2_000);
        if deadline.has_passed() {
            return;
        }
        sleep(wait);
        let from = SystemTime::now();
        match kind {
            FaultKind::DatabaseKilled | FaultKind::DatabaseCrashed | FaultKind::DatabaseStopped => {
                server.restart(kind)
            }
            FaultKind::DatabaseFrozen => server.freeze(long),
            FaultKind::BackendsTerminated => server.terminate_backends(),
            FaultKind::Cut => proxy.cut(),
            FaultKind::HalfOpen => proxy.half_open(),
            FaultKind::Blackhole => apply_to_proxy(proxy, Behavior::Blackhole, long),
            FaultKind::Delayed => {
                apply_to_proxy(proxy, Behavior::Delay(Duration::from_secs(2)), long)
            }
            FaultKind::RepliesSwallowed => {
                apply_to_proxy(proxy, Behavior::SwallowReplies { after_bytes: bytes }, long / 3)
            }
            _ => unreachable!("in no deck of a database"),
        }
        faults.record(kind, None, from);
    }
}

fn apply_to_proxy(proxy: &Proxy, fashion: Behavior, duration: Duration) {
    proxy.behave(fashion);
    // The sleep is the fault itself, not a wait for an event.
    sleep(duration);
    proxy.behave(Behavior::Forward);
}
