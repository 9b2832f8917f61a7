//! Renews this relay's share of a limit that all relays share, for as long as it has messages for
//! that limit.
//!
//! The limit is one row in the database. A renewal reads the row, lets the [`Ledger`] in it compute
//! this relay's share, and writes the row back unless another relay has changed it meanwhile.
//! `capacity/shared.rs` decides what to ask for, and uses the share.

use std::sync::Arc;
use std::time::Duration;

use outboxd_base::outage::Outage;
use outboxd_base::redact;
use outboxd_core::shared_limit::{Ledger, RENEW_EVERY, ShareRequest};
use outboxd_store::{OutboxLimits, StoreError};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::attempt::{DrawJitter, LeasedMessage};
use super::slots::SlotPool;

/// The most tries of one renewal, if other relays keep writing the row first.
const TRIES_MAX: u32 = 4;

/// The task that renews the share of one limit.
pub struct Renewer {
    name: Arc<str>,
    store: Arc<dyn OutboxLimits>,
    slots: Arc<SlotPool<LeasedMessage>>,
    lease: Duration,
    draw_jitter: DrawJitter,
    /// Identifies this relay in the row.
    id: u64,
    /// How long a read of the row usually takes. If one takes longer, the excess is how uncertain
    /// its reading of the database's clock is.
    round_trip: Option<Duration>,
    has_share: bool,
}

impl Renewer {
    pub fn new(
        name: &str,
        store: Arc<dyn OutboxLimits>,
        slots: Arc<SlotPool<LeasedMessage>>,
        lease: Duration,
        draw_jitter: DrawJitter,
    ) -> Renewer {
        let id = uuid::Uuid::new_v4().as_u64_pair().1;
        Renewer { name: name.into(), store, slots, lease, draw_jitter, id, round_trip: None, has_share: false }
    }

    /// Renews the share until `end` is cancelled, and then gives it up.
    pub async fn run(mut self, end: CancellationToken) {
        let mut outage = Outage::new("renewing a shared limit");
        let slots = self.slots.clone();
        while !end.is_cancelled() {
            let needed = slots.shared_limit_needed.notified();
            let started = Instant::now();
            let wanted = slots.with(|capacity, now| {
                let usage = capacity.shared_usage(&self.name);
                capacity.shared_account(&self.name).end_period(usage, now)
            });
            if wanted.slots == 0 && !self.has_share {
                end.run_until_cancelled(needed).await;
                continue;
            }
            // The jitter keeps relays from writing the row at the same moment.
            let mut next_renewal = started + RENEW_EVERY.mul_f64(0.9 + 0.2 * (self.draw_jitter)().share());
            match self.renew(wanted).await {
                Ok(()) => outage.over(),
                Err(error) => {
                    next_renewal = next_renewal.max(Instant::now() + outage.note(&error).min(Duration::from_secs(1)));
                    let error = redact::text(&error.to_string()).into();
                    slots.with(|capacity, _| capacity.shared_account(&self.name).error = Some(error));
                }
            }
            slots.update(|capacity, now| capacity.wake_waiting(None, now));
            slots.shared_limit_may_have_room.notify_waiters();
            end.run_until_cancelled(sleep_until(next_renewal)).await;
        }
        if self.has_share {
            // If this fails, the share expires.
            self.renew(ShareRequest::default()).await.ok();
        }
    }

    /// Renews the share once. If other relays write the row first in every try, the old share
    /// stays, and that is no error.
    async fn renew(&mut self, mut wanted: ShareRequest) -> Result<(), StoreError> {
        for _ in 0..TRIES_MAX {
            let requested_at = Instant::now().into_std();
            let row = self.store.read_limit(&self.name).await?;
            let responded_at = Instant::now().into_std();
            // The estimate drops to a faster read at once, but rises only slowly.
            let round_trip_max = self.round_trip.map_or(RENEW_EVERY / 5, |usual| usual + RENEW_EVERY / 50);
            let round_trip = round_trip_max.min(responded_at - requested_at);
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
            // The limit is not defined in the configuration.
            let Some(share) = share else {
                self.has_share = false;
                return Ok(());
            };
            let state = serde_json::to_string(&ledger).expect("numbers and strings are valid JSON");
            if self.store.write_limit(&self.name, row.revision, &state).await? {
                self.has_share = wanted.slots > 0;
                // Like a lease, the share is trusted for nine tenths of its duration.
                let expires = requested_at + self.lease - self.lease / 10;
                // A start time can be used only after this write and a claim, so all are shifted by
                // two round trips. That takes every relay about equally long.
                let lead = 2 * round_trip;
                let clock_read = (requested_at + round_trip + lead)..(responded_at + lead);
                self.slots.with(|capacity, _| capacity.shared_account(&self.name).apply_renewal(share, clock_read, expires));
                break;
            }
            sleep(round_trip.mul_f64(2.0 * (self.draw_jitter)().share())).await;
        }
        Ok(())
    }
}
