//! The claim algorithm that all databases share. It assigns per-key slots first if too few messages can start.
//!
//! One claim in 16 does so even when the relay is busy, so new keys do not starve. `lookahead.rs` finds those that are
//! further back.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

use async_trait::async_trait;
use outboxd_core::due_bounds::{DueBounds, Starts};
use outboxd_core::failure::{Pick, Position, Previous};
use outboxd_core::{Claim, Lane, Order};
use parking_lot::Mutex;

use crate::delivery::Claimed;
use crate::lookahead::{Edge, Lookahead, look};
use crate::turns::ArrangeMode;
use crate::{ClaimTerms, StoreError};

/// While the relay is saturated, keys are arranged once in this many claims. Otherwise a new key would never get a slot
/// during a backlog.
const ARRANGE_EVERY: u32 = 16;

/// A claimed message with its past.
pub(crate) type Taken = (Claim, Previous);

/// What a store keeps from one claim to the next.
#[derive(Default)]
pub(crate) struct ClaimState {
    /// Number of claims since keys were last arranged.
    unarranged: AtomicU32,
    /// Whether that changed a key. More new keys probably follow then, which should get slots before the relay runs idle.
    found_keys: AtomicBool,
    pub(crate) bounds: Mutex<DueBounds>,
    /// Set once `bounds` has counted the claims in the rollups.
    pub(crate) rollups_read: tokio::sync::OnceCell<()>,
    pub(crate) lookahead: Mutex<Lookahead>,
}

impl ClaimState {
    /// Returns where the due messages and the free keys of these lanes begin.
    pub(crate) fn bounds_of(&self, lanes: &[Lane]) -> Starts {
        self.bounds.lock().starts(lanes.iter().map(|lane| &lane.topic))
    }

    /// Counts the messages that a settle has claimed, since they too leave dead index entries.
    pub(crate) fn count_successors(&self, successors: &[Taken]) {
        for (topic, count) in found(successors) {
            self.bounds.lock().claimed(&topic, count, false);
        }
    }
}

/// The operations that [`claim`] needs from a database. Each reads a topic's due messages from its start on.
#[async_trait]
pub(crate) trait Claims: Sync {
    /// Leases due messages. A message with a key is only taken if it has a slot.
    async fn take(&self, lanes: &[Lane], terms: ClaimTerms, starts: &Starts) -> Result<Vec<Taken>, StoreError>;

    /// Gives free slots to waiting messages and holds the other due ones. It finds keys among the due messages of
    /// `pick`, and reads the free keys from [`ClaimState::bounds_of`] on. Returns how many keys changed.
    async fn arrange(&self, lanes: &[Lane], mode: ArrangeMode, pick: Pick, starts: &Starts) -> Result<u64, StoreError>;

    /// Returns `None` if too few messages are due.
    async fn window_start(&self, topic: &str, start: Position, edge: Edge) -> Result<Option<Position>, StoreError>;

    fn state(&self) -> &ClaimState;
}

/// Claims messages. Once one is leased, no error is returned, or its lease would expire.
pub(crate) async fn claim(store: &impl Claims, lanes: &[Lane], terms: ClaimTerms) -> Result<Claimed, StoreError> {
    let state = store.state();
    let starts = state.bounds_of(lanes);
    let by_key = Vec::from_iter(lanes.iter().filter(|lane| is_by_key(lane) && !terms.only_first()));
    let turn = state.lookahead.lock().turn(&by_key);
    let mut claims = match turn {
        Some(lane) => look(store, lane, terms, ArrangeMode::Busy, starts.of(&lane.topic)).await.0,
        None => Vec::new(),
    };
    let mut more = match claim_oldest(store, &left(lanes, &claims), terms, &starts).await {
        Ok((oldest, more)) => {
            claims.extend(oldest);
            more
        }
        Err(error) if claims.is_empty() => return Err(error),
        Err(_) => false,
    };
    let found = found(&claims);
    let found = |lane: &Lane| found.get(&lane.topic).copied().unwrap_or(0);
    if !by_key.is_empty() {
        let mut lookahead = state.lookahead.lock();
        let has_backlog =
            |lane: &&Lane| found(lane) >= lane.slots || (more && found(lane) == 0) || is_busy_in_order(lane);
        lookahead.has_backlog = by_key.iter().any(has_backlog);
        lookahead.is_idle = claims.is_empty();
    }
    // Such a topic is due, but nothing in its oldest window can start.
    for lane in Vec::from_iter(by_key.into_iter().filter(|lane| !more && lane.idle > 0 && found(lane) == 0)) {
        let (further, may_find_more) = look(store, lane, terms, ArrangeMode::Idle, starts.of(&lane.topic)).await;
        claims.extend(further);
        more |= may_find_more;
    }
    let mut bounds = state.bounds.lock();
    for lane in lanes.iter().filter(|lane| lane.slots > 0) {
        // Another poll may have moved the start back meanwhile.
        let read_all = starts.of(&lane.topic) <= bounds.starts([&lane.topic].into_iter()).of(&lane.topic);
        let takes_any = read_all && lane.order == Order::None && !terms.only_first() && terms.lapses_max > 0;
        bounds.claimed(&lane.topic, found(lane), takes_any);
    }
    claims.sort_by_key(|(claim, _)| claim.message.id);
    Ok(Claimed { claims, more })
}

/// If a lane returns fewer than could start immediately, this arranges its keys and claims again. Also returns whether a
/// key changed.
async fn claim_oldest(
    store: &impl Claims,
    lanes: &[Lane],
    terms: ClaimTerms,
    starts: &Starts,
) -> Result<(Vec<Taken>, bool), StoreError> {
    if lanes.is_empty() {
        return Ok(Default::default());
    }
    let ClaimState { unarranged, found_keys, .. } = store.state();
    let mut claims = store.take(lanes, terms, starts).await?;
    let found = found(&claims);
    let found = |lane: &Lane| found.get(&lane.topic).copied().unwrap_or(0);
    let by_key = lanes.iter().filter(|lane| is_by_key(lane));
    let (idle, busy): (Vec<Lane>, Vec<Lane>) = by_key.cloned().partition(|lane| found(lane) < lane.idle);
    let is_short = |lane: &&Lane| matches!(lane.order, Order::Limited { .. }) && found(lane) < lane.slots;
    let expects_keys = (found_keys.load(Relaxed) && busy.iter().any(|lane| found(lane) < lane.slots))
        || busy.iter().any(|lane| is_busy_in_order(lane) && found(lane) == 0);
    let (asked, mode) = if !idle.is_empty() {
        (idle, ArrangeMode::Idle)
    } else if expects_keys || (!busy.is_empty() && unarranged.fetch_add(1, Relaxed) >= ARRANGE_EVERY) {
        (busy, ArrangeMode::Busy)
    } else {
        (busy.iter().filter(is_short).cloned().collect(), ArrangeMode::Ended)
    };
    if asked.is_empty() {
        return Ok((claims, false));
    }
    // While the relay is saturated, a retry might keep a slot for long without using it.
    let is_saturated = mode == ArrangeMode::Busy && terms.pick == Pick::OLDEST;
    let pick = if is_saturated { Pick::Any { favors_retries: false } } else { terms.pick };
    let changed = match store.arrange(&asked, mode, pick, starts).await {
        Err(error) if claims.is_empty() => return Err(error),
        changed => changed.unwrap_or(0),
    };
    if mode != ArrangeMode::Ended {
        unarranged.store(0, Relaxed);
        found_keys.store(changed > 0, Relaxed);
    }
    let left = left(&asked, &claims);
    if changed > 0 && !left.is_empty() {
        match store.take(&left, terms, starts).await {
            Err(error) if claims.is_empty() => return Err(error),
            more => claims.extend(more.unwrap_or_default()),
        }
    }
    Ok((claims, changed > 0))
}

/// Returns the lanes that still have slots after these claims.
fn left(lanes: &[Lane], claims: &[Taken]) -> Vec<Lane> {
    let found = found(claims);
    let left = lanes.iter().map(|lane| {
        let found = found.get(&lane.topic).copied().unwrap_or(0);
        Lane { slots: lane.slots.saturating_sub(found), idle: lane.idle.saturating_sub(found), ..lane.clone() }
    });
    left.filter(|lane| lane.slots > 0).collect()
}

/// Counts the claims of each topic.
fn found(claims: &[Taken]) -> HashMap<Arc<str>, u32> {
    let mut found = HashMap::new();
    for (claim, _) in claims {
        *found.entry(claim.message.topic.clone()).or_default() += 1;
    }
    found
}

/// Settles claim the next messages of such a lane, so its claims find little however long its backlog is.
fn is_busy_in_order(lane: &Lane) -> bool {
    matches!(lane.order, Order::ByKey { .. }) && lane.idle == 0
}

fn is_by_key(lane: &Lane) -> bool {
    lane.order != Order::None && lane.slots > 0
}

/// Splits the non-empty lanes into those without and those with per-key limits. Each kind has its own statement.
pub(crate) fn by_kind(lanes: &[Lane]) -> (Vec<Lane>, Vec<Lane>) {
    lanes.iter().filter(|lane| lane.slots > 0).cloned().partition(|lane| lane.order == Order::None)
}
