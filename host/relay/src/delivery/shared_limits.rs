//! Renews this relay's share of a named limit, while it has work for it.

use std::sync::Arc;
use std::time::Duration;

use outboxd_base::outage::Outage;
use outboxd_base::redact;
use outboxd_core::shared_limit::{Ledger, RENEW_EVERY, Wanted};
use outboxd_store::{OutboxLimits, StoreError};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::attempt::{DrawJitter, Leased};
use super::slots::Slots;

/// The most tries of one renewal, if other relays keep writing the row first.
const TRIES_MAX: u32 = 4;

pub struct Renewer {
    name: Arc<str>,
    store: Arc<dyn OutboxLimits>,
    slots: Arc<Slots<Leased>>,
    lease: Duration,
    draw_jitter: DrawJitter,
    /// Identifies this relay in the row.
    id: u64,
    /// The usual time of a read. Whatever one takes beyond that makes its clock uncertain.
    round_trip: Option<Duration>,
    has_share: bool,
}

impl Renewer {
    pub fn new(
        name: &str,
        store: Arc<dyn OutboxLimits>,
        slots: Arc<Slots<Leased>>,
        lease: Duration,
        draw_jitter: DrawJitter,
    ) -> Renewer {
        let id = uuid::Uuid::new_v4().as_u64_pair().1;
        Renewer { name: name.into(), store, slots, lease, draw_jitter, id, round_trip: None, has_share: false }
    }

    pub async fn run(mut self, end: CancellationToken) {
        let mut outage = Outage::new("renewing a shared limit");
        let slots = self.slots.clone();
        while !end.is_cancelled() {
            let demand = slots.shared_demand.notified();
            let started = Instant::now();
            let wanted = slots.with(|capacity, now| {
                let usage = capacity.shared_usage(&self.name);
                capacity.shared_account(&self.name).wanted(usage, now)
            });
            if wanted.slots == 0 && !self.has_share {
                end.run_until_cancelled(demand).await;
                continue;
            }
            let mut next = started + RENEW_EVERY.mul_f64(0.9 + 0.2 * (self.draw_jitter)().share());
            match self.renew(wanted).await {
                Ok(()) => outage.over(),
                Err(error) => {
                    next = next.max(Instant::now() + outage.note(&error).min(Duration::from_secs(1)));
                    let error = redact::text(&error.to_string()).into();
                    slots.with(|capacity, _| capacity.shared_account(&self.name).error = Some(error));
                }
            }
            slots.update(|capacity, now| capacity.wake_waiting(None, now));
            slots.shared_room.notify_waiters();
            end.run_until_cancelled(sleep_until(next)).await;
        }
        if self.has_share {
            // If this fails, the share expires.
            self.renew(Wanted::default()).await.ok();
        }
    }

    async fn renew(&mut self, mut wanted: Wanted) -> Result<(), StoreError> {
        for _ in 0..TRIES_MAX {
            let asked = Instant::now().into_std();
            let row = self.store.read_limit(&self.name).await?;
            let read = Instant::now().into_std();
            let round_trip =
                self.round_trip.map_or(RENEW_EVERY / 5, |usual| usual + RENEW_EVERY / 50).min(read - asked);
            self.round_trip = Some(round_trip);
            // The row is empty at first, and an operator may have edited it.
            let mut ledger: Ledger = serde_json::from_str(&row.state).unwrap_or_default();
            let share = self.slots.with(|capacity, _| {
                wanted.running = capacity.shared_usage(&self.name).running;
                wanted.slots = wanted.slots.max(wanted.running);
                let account = capacity.shared_account(&self.name);
                let share = ledger.renew(account.limit?, self.id, &wanted, self.lease, row.now_us);
                account.shrink_to(share.slots);
                Some(share)
            });
            let Some(share) = share else {
                self.has_share = false;
                return Ok(());
            };
            let state = serde_json::to_string(&ledger).expect("numbers and strings are valid JSON");
            if self.store.write_limit(&self.name, row.revision, &state).await? {
                self.has_share = wanted.slots > 0;
                let expires = asked + self.lease - self.lease / 10;
                // The write and the claim come first, which takes every relay about as long.
                let lead = 2 * round_trip;
                let read = asked + round_trip + lead..read + lead;
                self.slots.with(|capacity, _| capacity.shared_account(&self.name).renewed(share, read, expires));
                break;
            }
            sleep(round_trip.mul_f64(2.0 * (self.draw_jitter)().share())).await;
        }
        Ok(())
    }
}
