//! The claim algorithm that all databases share.
//!
//! A claim has one *lane* for each topic, which says how many messages to take from it. In a topic
//! without per-key limits, the claim simply leases the oldest due messages.
//!
//! In a topic that is ordered or limited by key, a message can only be leased once it has one of
//! its key's slots. *Arranging* the keys assigns those slots (`key_slots.rs`). That costs extra
//! statements, so a claim first leases what already has a slot. If that is too little, it arranges
//! the keys and leases again. In a stream of new keys nothing has a slot yet, so it arranges first.
//!
//! Two kinds of slots are involved. A key's slots limit the messages of that key. A lane's `slots`
//! are the most messages to claim, and `idle` is how many of those the relay could start at once.
//!
//! Both steps read only a window of the topic's oldest due messages. `lookahead.rs` finds the keys
//! that are further back.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

use async_trait::async_trait;
use outboxd_core::due_bounds::{DueBounds, Starts};
use outboxd_core::failure::{Pick, Position, Previous};
use outboxd_core::{Claim, Lane, Order};
use parking_lot::Mutex;

use crate::delivery::Claimed;
use crate::key_slots::{ArrangeMode, is_backlog};
use crate::lookahead::{Edge, Lookahead, claim_ahead};
use crate::{ClaimTerms, OutboxError};

/// While the relay is saturated, keys are still arranged once in this many claims. Otherwise a new
/// key would never get a slot during a backlog.
const ARRANGE_EVERY: u32 = 16;

/// The most topics that are remembered as streams of new keys.
const STREAMS_MAX: usize = 1000;

/// A claimed message, with what is stored about its earlier attempts.
pub type ClaimedMessage = (Claim, Previous);

/// The state that a store keeps between claims.
#[derive(Default)]
pub struct ClaimState {
    claims_since_arranging: AtomicU32,
    /// Whether any key changed when keys were last arranged. If so, more new keys probably follow,
    /// and they should get slots before the relay runs out of work.
    found_new_keys: AtomicBool,
    /// The topics whose last claim found messages only by arranging, and left none behind.
    streams: Mutex<HashSet<Arc<str>>>,
    /// Where to start reading each topic. Delivered messages leave dead entries (old row versions)
    /// at the start of the index of due messages, which are slow to read through.
    pub(crate) bounds: Mutex<DueBounds>,
    /// Set once `polling.rs` has told `bounds` which topics were busy before this relay started. It
    /// learns that from the rollups, which are the counts for the charts.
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
            // A settle takes only the next messages of its own keys. See step 5 of `claim`.
            let takes_any = false;
            self.bounds.lock().claimed(&topic, count, takes_any);
        }
    }
}

/// The operations that [`claim`] needs from a database. Each reads a topic's due messages from the
/// given start position onwards.
#[async_trait]
pub trait ClaimOperations: Sync {
    /// Leases due messages. A message with a key is only taken if it has a slot.
    async fn lease_due(
        &self,
        lanes: &[Lane],
        terms: ClaimTerms,
        starts: &Starts,
    ) -> Result<Vec<ClaimedMessage>, OutboxError>;

    /// Gives free slots to waiting messages, and holds the other due messages. Returns the
    /// number of *changes*: the keys that changed, plus the messages that are now held.
    ///
    /// It reads the keys of the due messages that `pick` allows, and the keys with a free slot. The
    /// free keys are read from [`ClaimState::bounds_of`] onwards, not from `starts`.
    async fn arrange(
        &self,
        lanes: &[Lane],
        mode: ArrangeMode,
        pick: Pick,
        starts: &Starts,
    ) -> Result<u64, OutboxError>;

    /// Returns the position at which the window described by `edge` starts, or `None` if too few
    /// messages are due.
    async fn window_start(
        &self,
        topic: &str,
        start: Position,
        edge: Edge,
    ) -> Result<Option<Position>, OutboxError>;

    fn state(&self) -> &ClaimState;
}

/// Claims messages for these lanes. The result's `more` says whether another claim may find more.
///
/// Once any message is leased, later errors are ignored. Returning an error would drop that
/// message, which would then be stuck until its lease expires.
pub async fn claim(
    store: &impl ClaimOperations,
    lanes: &[Lane],
    terms: ClaimTerms,
) -> Result<Claimed, OutboxError> {
    let state = store.state();
    let starts = state.bounds_of(lanes);
    // A lookahead is for lanes with keys, and not for a claim that takes only first attempts.
    let lookahead_lanes: Vec<&Lane> = if terms.only_first() {
        Vec::new()
    } else {
        lanes.iter().filter(|lane| has_key_limits(lane)).collect()
    };

    // 1. From time to time, first read one lane beyond its oldest window.
    let first_lane = state.lookahead.lock().next_lane(&lookahead_lanes);
    let (mut claims, _may_find_more) = match first_lane {
        Some(lane) => {
            claim_ahead(store, lane, terms, ArrangeMode::Busy, starts.of(&lane.topic)).await
        }
        None => (Vec::new(), false),
    };

    // 2. Fill the lanes from their oldest windows. If keys changed there, another claim may find
    //    more.
    let oldest = match claim_oldest(store, &unfilled_lanes(lanes, &claims), terms, &starts).await {
        Ok(oldest) => oldest,
        Err(error) if claims.is_empty() => return Err(error),
        Err(_) => Claimed::default(),
    };
    let Claimed { claims: oldest_claims, more: keys_changed, mut searched_topics } = oldest;
    claims.extend(oldest_claims);
    let counts = count_by_topic(&claims);
    let claimed_in = |lane: &Lane| counts.get(&lane.topic).copied().unwrap_or(0);

    // 3. Note whether due messages were left behind, which decides when step 1 runs next.
    if !lookahead_lanes.is_empty() {
        let mut lookahead = state.lookahead.lock();
        lookahead.has_backlog = lookahead_lanes.iter().any(|lane| {
            let is_filled =
                claimed_in(lane) >= lane.slots && !searched_topics.contains(&lane.topic);
            let is_still_arranging = keys_changed && claimed_in(lane) == 0;
            is_filled || is_still_arranging || is_ordered_and_busy(lane)
        });
        lookahead.is_idle = claims.is_empty();
    }

    // 4. If a lane has idle slots but yielded nothing, and no key changed, then nothing in its
    //    oldest window can start. So look further back.
    let mut more = keys_changed;
    for lane in lookahead_lanes {
        if lane.idle > 0 && claimed_in(lane) == 0 && !keys_changed {
            let (further, may_find_more) =
                claim_ahead(store, lane, terms, ArrangeMode::Idle, starts.of(&lane.topic)).await;
            claims.extend(further);
            if may_find_more {
                more = true;
                searched_topics.retain(|topic| *topic != lane.topic);
            }
        }
    }

    // 5. Report the claims to `bounds`. `takes_any` says that nothing restricted which due messages
    //    this claim could take. If the oldest one is still there at the next poll, claims must be
    //    skipping it, as they do a locked row, so `bounds` moves the topic's start past it.
    let mut bounds = state.bounds.lock();
    let skips_messages_that_lost_a_lease = terms.lapses_max == 0;
    let skips_some_messages = terms.only_first() || skips_messages_that_lost_a_lease;
    for lane in lanes.iter().filter(|lane| lane.slots > 0) {
        // A poll may have moved the start back meanwhile, to messages that this claim didn't read.
        let current_start = bounds.starts([&lane.topic].into_iter()).of(&lane.topic);
        let has_read_from_start = starts.of(&lane.topic) <= current_start;
        let takes_any = has_read_from_start && lane.order == Order::None && !skips_some_messages;
        bounds.claimed(&lane.topic, claimed_in(lane), takes_any);
    }
    claims.sort_by_key(|(claim, _)| claim.message.id);
    Ok(Claimed { claims, more, searched_topics })
}

/// Claims from the window of each lane's oldest due messages. The result's `more` says whether any
/// key changed.
///
/// It leases the messages that can start already. Then it arranges the keys of the lanes that need
/// it, and leases again.
async fn claim_oldest(
    store: &impl ClaimOperations,
    lanes: &[Lane],
    terms: ClaimTerms,
    starts: &Starts,
) -> Result<Claimed, OutboxError> {
    if lanes.is_empty() {
        return Ok(Claimed::default());
    }
    let state = store.state();
    // A lane with idle slots and no claims is always arranged below.
    let (streams, others): (Vec<Lane>, Vec<Lane>) = lanes.iter().cloned().partition(|lane| {
        has_key_limits(lane) && state.streams.lock().remove(&lane.topic) && lane.idle > 0
    });
    let mut claims = match others.is_empty() {
        true => Vec::new(),
        false => store.lease_due(&others, terms, starts).await?,
    };
    let had_slots = count_by_topic(&claims);
    let (to_arrange, mode) = choose_lanes_to_arrange(state, lanes, &claims);
    if to_arrange.is_empty() {
        return Ok(Claimed { claims, ..Claimed::default() });
    }
    // While the relay is saturated, a retry that gets a slot might not start for a long time. So if
    // a key has one slot left over, a first attempt gets it. `Pick::OLDEST` would favor a retry.
    let prefers_first_attempts = mode == ArrangeMode::Busy && terms.pick == Pick::OLDEST;
    let pick =
        if prefers_first_attempts { Pick::Any { favors_retries: false } } else { terms.pick };
    let changes = match store.arrange(&to_arrange, mode, pick, starts).await {
        Ok(changes) => changes,
        Err(error) if claims.is_empty() => return Err(error),
        Err(_) => 0,
    };
    let keys_changed = changes > 0;
    let has_looked_for_new_keys = mode != ArrangeMode::SlotsFreed;
    if has_looked_for_new_keys {
        state.claims_since_arranging.store(0, Relaxed);
        state.found_new_keys.store(keys_changed, Relaxed);
    }
    let unfilled = unfilled_lanes(&to_arrange, &claims);
    if (keys_changed || !streams.is_empty()) && !unfilled.is_empty() {
        match store.lease_due(&unfilled, terms, starts).await {
            Ok(leased) => claims.extend(leased),
            Err(error) if claims.is_empty() => return Err(error),
            Err(_) => {}
        }
    }
    // A busy relay doesn't hold the messages that can't start, so they may fill the window.
    let has_seen_all = match mode {
        ArrangeMode::Idle => true,
        ArrangeMode::Busy => {
            !claims.is_empty() && claims.iter().all(|(_, previous)| !previous.blocks_key)
        }
        ArrangeMode::SlotsFreed => false,
    };
    let mut searched_topics = Vec::new();
    if has_seen_all && !is_backlog(changes + claims.len() as u64, &to_arrange) {
        searched_topics.extend(to_arrange.into_iter().map(|lane| lane.topic));
    }
    let mut streams = state.streams.lock();
    if streams.len() > STREAMS_MAX {
        streams.clear();
    }
    let is_stream = |topic: &&Arc<str>| keys_changed && !had_slots.contains_key(*topic);
    streams.extend(searched_topics.iter().filter(is_stream).cloned());
    Ok(Claimed { claims, more: keys_changed, searched_topics })
}

/// Chooses whose keys to arrange after `claims` were leased, and how. Also counts the claim towards
/// [`ARRANGE_EVERY`].
fn choose_lanes_to_arrange(
    state: &ClaimState,
    lanes: &[Lane],
    claims: &[ClaimedMessage],
) -> (Vec<Lane>, ArrangeMode) {
    let counts = count_by_topic(claims);
    let claimed_in = |lane: &Lane| counts.get(&lane.topic).copied().unwrap_or(0);
    let is_unfilled = |lane: &Lane| claimed_in(lane) < lane.slots;
    // A lane is *idle* if it yielded fewer messages than could start at once, and otherwise *busy*.
    // If any lanes are idle, only those are arranged.
    let keyed_lanes = lanes.iter().filter(|lane| has_key_limits(lane));
    let (idle, mut busy): (Vec<Lane>, Vec<Lane>) =
        keyed_lanes.cloned().partition(|lane| claimed_in(lane) < lane.idle);
    if !idle.is_empty() {
        return (idle, ArrangeMode::Idle);
    }
    // Busy lanes are arranged if new keys may be waiting for a slot.
    let expects_new_keys = state.found_new_keys.load(Relaxed) && busy.iter().any(is_unfilled);
    let ordered_lane_yielded_nothing =
        busy.iter().any(|lane| is_ordered_and_busy(lane) && claimed_in(lane) == 0);
    if expects_new_keys || ordered_lane_yielded_nothing {
        return (busy, ArrangeMode::Busy);
    }
    // They are also arranged periodically.
    if !busy.is_empty() && state.claims_since_arranging.fetch_add(1, Relaxed) >= ARRANGE_EVERY {
        return (busy, ArrangeMode::Busy);
    }
    // Otherwise, only the freed slots of limited keys are passed on.
    busy.retain(|lane| matches!(lane.order, Order::Limited { .. }) && is_unfilled(lane));
    (busy, ArrangeMode::SlotsFreed)
}

/// Returns the lanes that these claims have not filled, each with its remaining slots.
fn unfilled_lanes(lanes: &[Lane], claims: &[ClaimedMessage]) -> Vec<Lane> {
    let counts = count_by_topic(claims);
    let unfilled = lanes.iter().map(|lane| {
        let claimed = counts.get(&lane.topic).copied().unwrap_or(0);
        Lane {
            slots: lane.slots.saturating_sub(claimed),
            idle: lane.idle.saturating_sub(claimed),
            ..lane.clone()
        }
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

/// Whether the lane is ordered or limited by key, and asks for any messages.
fn has_key_limits(lane: &Lane) -> bool {
    lane.order != Order::None && lane.slots > 0
}

/// Splits the non-empty lanes into those without and those with per-key limits. Each kind has its
/// own statement.
pub fn split_by_key_limits(lanes: &[Lane]) -> (Vec<Lane>, Vec<Lane>) {
    lanes.iter().filter(|lane| lane.slots > 0).cloned().partition(|lane| lane.order == Order::None)
}
