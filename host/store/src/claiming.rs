//! The claim algorithm that all databases share.
//!
//! A claim has one *lane* for each topic, which says how many messages to take from it. In a topic
//! without per-key limits, the claim simply leases the oldest due messages.
//!
//! In a topic that is ordered or limited by key, a message can only be leased once it has one of
//! its key's slots. *Arranging* the keys assigns those slots (`key_slots.rs`). That costs extra
//! statements, so a claim first leases what already has a slot. If that is too little, it arranges
//! the keys and leases again.
//!
//! Both steps read only a window of the topic's oldest due messages. `lookahead.rs` finds the keys
//! that are further back.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

use async_trait::async_trait;
use outboxd_core::due_bounds::{DueBounds, Starts};
use outboxd_core::failure::{Pick, Position, Previous};
use outboxd_core::{Claim, Lane, Order};
use parking_lot::Mutex;

use crate::delivery::Claimed;
use crate::lookahead::{Edge, Lookahead, claim_ahead};
use crate::key_slots::ArrangeMode;
use crate::{ClaimTerms, StoreError};

/// While the relay is saturated, keys are still arranged once in this many claims. Otherwise a new
/// key would never get a slot during a backlog.
const ARRANGE_EVERY: u32 = 16;

/// A claimed message, with what is stored about its earlier attempts.
pub(crate) type ClaimedMessage = (Claim, Previous);

/// The state that a store keeps between claims.
#[derive(Default)]
pub(crate) struct ClaimState {
    claims_since_arranging: AtomicU32,
    /// Whether any key changed when keys were last arranged. If so, more new keys probably follow,
    /// and they should get slots before the relay runs out of work.
    found_new_keys: AtomicBool,
    /// Where to start reading each topic, in order to skip dead index entries.
    pub(crate) bounds: Mutex<DueBounds>,
    /// Set once the rollups have been read into `bounds` (see `polling.rs`).
    pub(crate) rollups_read: tokio::sync::OnceCell<()>,
    pub(crate) lookahead: Mutex<Lookahead>,
}

impl ClaimState {
    /// Returns the positions from which to read the due messages and the free keys of these lanes.
    pub(crate) fn bounds_of(&self, lanes: &[Lane]) -> Starts {
        self.bounds.lock().starts(lanes.iter().map(|lane| &lane.topic))
    }

    /// Counts the messages that a settle has claimed, since they too leave dead index entries.
    pub(crate) fn count_successors(&self, successors: &[ClaimedMessage]) {
        for (topic, count) in count_by_topic(successors) {
            self.bounds.lock().claimed(&topic, count, false);
        }
    }
}

/// The operations that [`claim`] needs from a database. Each reads a topic's due messages from the
/// given start position onwards.
#[async_trait]
pub(crate) trait ClaimOperations: Sync {
    /// Leases due messages. A message with a key is only taken if it has a slot.
    async fn lease_due(&self, lanes: &[Lane], terms: ClaimTerms, starts: &Starts) -> Result<Vec<ClaimedMessage>, StoreError>;

    /// Gives free slots to waiting messages, and holds the other due messages. Returns how many
    /// keys changed.
    ///
    /// It reads the keys of the due messages that `pick` allows, and the keys with a free slot. The
    /// free keys are read from [`ClaimState::bounds_of`] onwards, not from `starts`.
    async fn arrange(&self, lanes: &[Lane], mode: ArrangeMode, pick: Pick, starts: &Starts) -> Result<u64, StoreError>;

    /// Returns the position at which the window described by `edge` starts, or `None` if too few
    /// messages are due.
    async fn window_start(&self, topic: &str, start: Position, edge: Edge) -> Result<Option<Position>, StoreError>;

    fn state(&self) -> &ClaimState;
}

/// Claims messages for these lanes.
///
/// Once any message is leased, later errors are ignored. Returning an error would drop that
/// message, which would then be stuck until its lease expires.
pub(crate) async fn claim(store: &impl ClaimOperations, lanes: &[Lane], terms: ClaimTerms) -> Result<Claimed, StoreError> {
    let state = store.state();
    let starts = state.bounds_of(lanes);
    let keyed_lanes = Vec::from_iter(lanes.iter().filter(|lane| has_key_limits(lane) && !terms.only_first()));
    // From time to time, one lane is first read beyond its oldest window.
    let lookahead_lane = state.lookahead.lock().next_lane(&keyed_lanes);
    let mut claims = match lookahead_lane {
        Some(lane) => claim_ahead(store, lane, terms, ArrangeMode::Busy, starts.of(&lane.topic)).await.0,
        None => Vec::new(),
    };
    let mut more = match claim_oldest(store, &unfilled_lanes(lanes, &claims), terms, &starts).await {
        Ok((oldest, more)) => {
            claims.extend(oldest);
            more
        }
        Err(error) if claims.is_empty() => return Err(error),
        Err(_) => false,
    };
    let counts = count_by_topic(&claims);
    let claimed_in = |lane: &Lane| counts.get(&lane.topic).copied().unwrap_or(0);
    if !keyed_lanes.is_empty() {
        let mut lookahead = state.lookahead.lock();
        let has_backlog =
            |lane: &&Lane| claimed_in(lane) >= lane.slots || (more && claimed_in(lane) == 0) || is_ordered_and_busy(lane);
        lookahead.has_backlog = keyed_lanes.iter().any(has_backlog);
        lookahead.is_idle = claims.is_empty();
    }
    // These topics are due and have idle slots, but nothing in their oldest window can start. So
    // look further back.
    for lane in Vec::from_iter(keyed_lanes.into_iter().filter(|lane| !more && lane.idle > 0 && claimed_in(lane) == 0)) {
        let (further, may_find_more) = claim_ahead(store, lane, terms, ArrangeMode::Idle, starts.of(&lane.topic)).await;
        claims.extend(further);
        more |= may_find_more;
    }
    let mut bounds = state.bounds.lock();
    for lane in lanes.iter().filter(|lane| lane.slots > 0) {
        // Another poll may have moved the start back meanwhile.
        let read_from_start = starts.of(&lane.topic) <= bounds.starts([&lane.topic].into_iter()).of(&lane.topic);
        let takes_any = read_from_start && lane.order == Order::None && !terms.only_first() && terms.lapses_max > 0;
        bounds.claimed(&lane.topic, claimed_in(lane), takes_any);
    }
    claims.sort_by_key(|(claim, _)| claim.message.id);
    Ok(Claimed { claims, more })
}

/// Claims from the window of each lane's oldest due messages, and also returns whether any key
/// changed.
///
/// If a lane yields fewer messages than could start immediately, this arranges its keys and claims
/// again.
async fn claim_oldest(
    store: &impl ClaimOperations,
    lanes: &[Lane],
    terms: ClaimTerms,
    starts: &Starts,
) -> Result<(Vec<ClaimedMessage>, bool), StoreError> {
    if lanes.is_empty() {
        return Ok(Default::default());
    }
    let ClaimState { claims_since_arranging, found_new_keys, .. } = store.state();
    let mut claims = store.lease_due(lanes, terms, starts).await?;
    let counts = count_by_topic(&claims);
    let claimed_in = |lane: &Lane| counts.get(&lane.topic).copied().unwrap_or(0);
    let keyed_lanes = lanes.iter().filter(|lane| has_key_limits(lane));
    let (idle, busy): (Vec<Lane>, Vec<Lane>) = keyed_lanes.cloned().partition(|lane| claimed_in(lane) < lane.idle);
    let is_limited_and_unfilled = |lane: &&Lane| matches!(lane.order, Order::Limited { .. }) && claimed_in(lane) < lane.slots;
    let expects_new_keys = (found_new_keys.load(Relaxed) && busy.iter().any(|lane| claimed_in(lane) < lane.slots))
        || busy.iter().any(|lane| is_ordered_and_busy(lane) && claimed_in(lane) == 0);
    // Choose which lanes to arrange. Lanes with idle capacity come first. Busy lanes are arranged
    // when new keys are expected, or periodically. Otherwise, only the freed slots of limited keys
    // are passed on.
    let (to_arrange, mode) = if !idle.is_empty() {
        (idle, ArrangeMode::Idle)
    } else if expects_new_keys || (!busy.is_empty() && claims_since_arranging.fetch_add(1, Relaxed) >= ARRANGE_EVERY) {
        (busy, ArrangeMode::Busy)
    } else {
        (busy.iter().filter(is_limited_and_unfilled).cloned().collect(), ArrangeMode::SlotsFreed)
    };
    if to_arrange.is_empty() {
        return Ok((claims, false));
    }
    // While the relay is saturated, a retry that gets a slot might not start for a long time, so
    // first attempts are preferred.
    let is_saturated = mode == ArrangeMode::Busy && terms.pick == Pick::OLDEST;
    let pick = if is_saturated { Pick::Any { favors_retries: false } } else { terms.pick };
    let changed = match store.arrange(&to_arrange, mode, pick, starts).await {
        Err(error) if claims.is_empty() => return Err(error),
        changed => changed.unwrap_or(0),
    };
    if mode != ArrangeMode::SlotsFreed {
        claims_since_arranging.store(0, Relaxed);
        found_new_keys.store(changed > 0, Relaxed);
    }
    let unfilled = unfilled_lanes(&to_arrange, &claims);
    if changed > 0 && !unfilled.is_empty() {
        match store.lease_due(&unfilled, terms, starts).await {
            Err(error) if claims.is_empty() => return Err(error),
            more => claims.extend(more.unwrap_or_default()),
        }
    }
    Ok((claims, changed > 0))
}

/// Returns the lanes that these claims have not filled, each with its remaining slots.
fn unfilled_lanes(lanes: &[Lane], claims: &[ClaimedMessage]) -> Vec<Lane> {
    let counts = count_by_topic(claims);
    let unfilled = lanes.iter().map(|lane| {
        let claimed = counts.get(&lane.topic).copied().unwrap_or(0);
        Lane { slots: lane.slots.saturating_sub(claimed), idle: lane.idle.saturating_sub(claimed), ..lane.clone() }
    });
    unfilled.filter(|lane| lane.slots > 0).collect()
}

/// Counts the claims of each topic.
fn count_by_topic(claims: &[ClaimedMessage]) -> HashMap<Arc<str>, u32> {
    let mut counts = HashMap::new();
    for (claim, _) in claims {
        *counts.entry(claim.message.topic.clone()).or_default() += 1;
    }
    counts
}

/// Whether the lane is ordered and has no idle slots. Settles then claim most of its messages
/// (`successors.rs`), so a claim finds few of them, however long the backlog is.
fn is_ordered_and_busy(lane: &Lane) -> bool {
    matches!(lane.order, Order::ByKey { .. }) && lane.idle == 0
}

fn has_key_limits(lane: &Lane) -> bool {
    lane.order != Order::None && lane.slots > 0
}

/// Splits the non-empty lanes into those without and those with per-key limits. Each kind has its own statement.
pub(crate) fn split_by_key_limits(lanes: &[Lane]) -> (Vec<Lane>, Vec<Lane>) {
    lanes.iter().filter(|lane| lane.slots > 0).cloned().partition(|lane| lane.order == Order::None)
}
