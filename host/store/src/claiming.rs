//! The claim algorithm that all databases share. It assigns per-key slots first if too few messages can start.
//!
//! One claim in 16 does so even when the relay is busy, so new keys do not starve.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use async_trait::async_trait;
use outboxd_core::failure::{Past, Pick};
use outboxd_core::{Claim, Lane, Order};

use crate::turns::ArrangeMode;
use crate::{ClaimTerms, Claimed, StoreError};

/// While the relay is saturated, keys are arranged once in this many claims. Otherwise a new key would never get a slot
/// during a backlog.
const ARRANGE_EVERY: u32 = 16;

/// A claimed message with its past.
pub(crate) type Taken = (Claim, Past);

/// The operations that [`claim`] needs from a database.
#[async_trait]
pub(crate) trait Claims: Sync {
    /// Leases due messages. A message with a key is only taken if it has a slot.
    async fn take(&self, lanes: &[Lane], terms: ClaimTerms) -> Result<Vec<Taken>, StoreError>;

    /// Gives free slots to waiting messages and holds the other due ones. It finds keys among the due messages of
    /// `pick`. Returns how many keys changed.
    async fn arrange(&self, lanes: &[Lane], mode: ArrangeMode, pick: Pick) -> Result<u64, StoreError>;

    /// Number of claims since keys were last arranged.
    fn unarranged(&self) -> &AtomicU32;
}

/// Claims messages. If a lane returns fewer than could start immediately, this arranges its keys and claims again.
pub(crate) async fn claim(
    store: &impl Claims,
    lanes: &[Lane],
    terms: ClaimTerms,
) -> Result<(Claimed, Vec<Past>), StoreError> {
    let mut claims = store.take(lanes, terms).await?;
    let found = found(&claims);
    let found = |lane: &Lane| found.get(&lane.topic).copied().unwrap_or(0);
    let by_key = lanes.iter().filter(|lane| lane.order != Order::None && lane.slots > 0);
    let (idle, busy): (Vec<Lane>, Vec<Lane>) = by_key.cloned().partition(|lane| found(lane) < lane.idle);
    let is_short = |lane: &&Lane| matches!(lane.order, Order::Limited { .. }) && found(lane) < lane.slots;
    let (asked, mode) = if !idle.is_empty() {
        (idle, ArrangeMode::Idle)
    } else if !busy.is_empty() && store.unarranged().fetch_add(1, Relaxed) >= ARRANGE_EVERY {
        (busy, ArrangeMode::Busy)
    } else {
        (busy.iter().filter(is_short).cloned().collect(), ArrangeMode::Ended)
    };
    if asked.is_empty() {
        return Ok(claimed(claims, false));
    }
    if mode != ArrangeMode::Ended {
        store.unarranged().store(0, Relaxed);
    }
    // Return the messages that are already claimed even on an error, or their leases would expire.
    // While the relay is saturated, a retry might keep a slot for long without using it.
    let is_saturated = mode == ArrangeMode::Busy && terms.pick == Pick::OLDEST;
    let pick = if is_saturated { Pick::Any { favors_retries: false } } else { terms.pick };
    let changed = match store.arrange(&asked, mode, pick).await {
        Err(error) if claims.is_empty() => return Err(error),
        changed => changed.unwrap_or(0),
    };
    if changed > 0 {
        let left: Vec<Lane> =
            asked.into_iter().map(|lane| Lane { slots: lane.slots.saturating_sub(found(&lane)), ..lane }).collect();
        match store.take(&left, terms).await {
            Err(error) if claims.is_empty() => return Err(error),
            more => claims.extend(more.unwrap_or_default()),
        }
        claims.sort_unstable_by_key(|(claim, _)| claim.message.id);
    }
    Ok(claimed(claims, changed > 0))
}

fn claimed(taken: Vec<Taken>, more: bool) -> (Claimed, Vec<Past>) {
    let (claims, pasts) = taken.into_iter().unzip();
    (Claimed { claims, more }, pasts)
}

/// Counts the claims of each topic.
fn found(claims: &[Taken]) -> HashMap<Arc<str>, u32> {
    let mut found = HashMap::new();
    for (claim, _) in claims {
        *found.entry(claim.message.topic.clone()).or_default() += 1;
    }
    found
}

/// Splits the non-empty lanes into those without and those with per-key limits. Each kind has its own statement.
pub(crate) fn by_kind(lanes: &[Lane]) -> (Vec<Lane>, Vec<Lane>) {
    lanes.iter().filter(|lane| lane.slots > 0).cloned().partition(|lane| lane.order == Order::None)
}
