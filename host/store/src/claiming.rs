//! The claim algorithm that all databases share.
//!
//! A claim has one *lane* for each topic, which says how many messages to take from it. In a topic
//! without per-key limits, one statement leases the oldest due messages. In a topic that is ordered
//! or limited by key, the claim reads some keys, plans their changes, and writes those
//! (`key_claim.rs`).
//!
//! Two kinds of slots are involved. A key's slots limit the messages of that key. A lane's `slots`
//! are the most messages to claim, and `idle` is how many of those the relay could start at once.
//!
//! A claim reads only a window of the topic's oldest due messages. `lookahead.rs` finds the keys
//! that are further back.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use outboxd_core::due_bounds::{DueBounds, Starts};
use outboxd_core::failure::{Position, Previous};
use outboxd_core::{Claim, Lane, Order};
use parking_lot::Mutex;

use crate::delivery::Claimed;
use crate::key_rows::KeySearch;
use crate::lookahead::{Edge, Lookahead, claim_ahead};
use crate::{ClaimTerms, OutboxError};

/// A claimed message, with what is stored about its earlier attempts.
pub type ClaimedMessage = (Claim, Previous);

/// The state that a store keeps between claims.
#[derive(Default)]
pub struct ClaimState {
    /// Where to start reading each topic. Delivered messages leave dead entries (old row versions)
    /// at the start of the index of due messages, which are slow to read through.
    pub(crate) bounds: Mutex<DueBounds>,
    /// Set once `polling.rs` has told `bounds` which topics were busy before this relay started. It
    /// learns that from the rollups, which are the counts for the charts.
    pub(crate) rollups_read: tokio::sync::OnceCell<()>,
    pub(crate) lookahead: Mutex<Lookahead>,
}

/// The operations that [`claim`] needs from a database.
#[async_trait]
pub trait ClaimOperations: Sync {
    /// Leases due messages in topics without per-key limits. It reads each from its start on.
    async fn lease_due(
        &self,
        lanes: &[Lane],
        terms: ClaimTerms,
        starts: &Starts,
    ) -> Result<Vec<ClaimedMessage>, OutboxError>;

    /// Reads keys, and takes what a [`crate::key_claim::KeyClaim`] plans for them.
    async fn claim_keys(
        &self,
        searches: &[KeySearch],
        terms: ClaimTerms,
    ) -> Result<Claimed, OutboxError>;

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
    let starts = state.bounds.lock().starts(lanes.iter().map(|lane| &lane.topic));
    let (plain, keyed): (Vec<Lane>, Vec<Lane>) = lanes
        .iter()
        .filter(|lane| lane.slots > 0)
        .cloned()
        .partition(|lane| lane.order == Order::None);
    // A claim that takes only first attempts doesn't look ahead.
    let lookahead_lanes = if terms.only_first() { &[] } else { &keyed[..] };
    let mut claimed = Claimed::default();

    // 1. From time to time, first read one lane beyond its oldest window, without holding messages.
    let first_lane = state.lookahead.lock().next_lane(lookahead_lanes);
    if let Some(lane) = first_lane {
        let lane = Lane { idle: 0, ..lane.clone() };
        claimed = claim_ahead(store, &lane, terms, starts.of(&lane.topic)).await;
        claimed.more = false;
    }

    // 2. Fill the lanes from their oldest windows.
    if !plain.is_empty() {
        match store.lease_due(&plain, terms, &starts).await {
            Ok(claims) => claimed.claims.extend(claims),
            Err(error) if claimed.claims.is_empty() => return Err(error),
            Err(_) => {}
        }
    }
    match claim_oldest_windows(store, unfilled_lanes(&keyed, &claimed), &starts, terms).await {
        Ok(oldest) => claimed.extend(oldest),
        Err(error) if claimed.claims.is_empty() => return Err(error),
        Err(_) => {}
    }
    let keys_changed = claimed.more;
    let counts = count_by_topic(claimed.claims.iter().map(|(claim, _)| claim));
    let claimed_in = |lane: &Lane| counts.get(&lane.topic).copied().unwrap_or(0);

    // 3. Note whether due messages were left behind, which decides when step 1 runs next.
    let unsearched = Vec::from_iter(
        lookahead_lanes.iter().filter(|lane| !claimed.searched_topics.contains(&lane.topic)),
    );
    if !lookahead_lanes.is_empty() {
        let mut lookahead = state.lookahead.lock();
        lookahead.has_backlog = !unsearched.is_empty();
        lookahead.is_idle = claimed.claims.is_empty();
    }

    // 4. If a lane has idle slots but yielded nothing, and no key changed, then nothing in its
    //    oldest window can start. So look further back.
    for lane in unsearched {
        if lane.idle > 0 && claimed_in(lane) == 0 && !keys_changed {
            claimed.extend(claim_ahead(store, lane, terms, starts.of(&lane.topic)).await);
        }
    }

    // 5. Report the claims to `bounds`. `takes_any` says that nothing restricted which due messages
    //    this claim could take. If the oldest one is still there at the next poll, claims must be
    //    skipping it, as they do a locked row, so `bounds` moves the topic's start past it.
    let leased = count_by_topic(claimed.all());
    let mut bounds = state.bounds.lock();
    let skips_messages_that_lost_a_lease = terms.lapses_max == 0;
    let skips_some_messages = terms.only_first() || skips_messages_that_lost_a_lease;
    for lane in lanes.iter().filter(|lane| lane.slots > 0) {
        // A poll may have moved the start back meanwhile, to messages that this claim didn't read.
        let current_start = bounds.starts([&lane.topic].into_iter()).of(&lane.topic);
        let has_read_from_start = starts.of(&lane.topic) <= current_start;
        let takes_any = has_read_from_start && lane.order == Order::None && !skips_some_messages;
        bounds.claimed(&lane.topic, leased.get(&lane.topic).copied().unwrap_or(0), takes_any);
    }
    claimed.claims.sort_by_key(|(claim, _)| claim.message.id);
    Ok(claimed)
}

/// Reads the fewest keys that could fill the lanes. If that leaves a lane half empty, it reads
/// more: limited keys may have few messages each, or another relay may have taken the first ones.
async fn claim_oldest_windows(
    store: &impl ClaimOperations,
    mut lanes: Vec<Lane>,
    starts: &Starts,
    terms: ClaimTerms,
) -> Result<Claimed, OutboxError> {
    let search = |lane: &Lane| KeySearch::new(lane.clone(), starts.of(&lane.topic));
    let searches = lanes.iter().map(search).map(KeySearch::of_fewest_keys).collect();
    let mut claimed = claim_window(store, searches, terms).await?;

    let has_large_headers = claimed.all().any(|claim| claim.message.has_large_headers());
    if claimed.may_find_more_keys && !has_large_headers {
        let counts = count_by_topic(claimed.all());
        lanes.retain(|lane| {
            !lane.runs.is_batched
                && counts.get(&lane.topic).is_some_and(|count| 2 * count < lane.slots)
                && !claimed.searched_topics.contains(&lane.topic)
        });
        let searches = unfilled_lanes(&lanes, &claimed).iter().map(search).collect();
        claimed.extend(claim_window(store, searches, terms).await.unwrap_or_default());
    }
    Ok(claimed)
}

/// Claims from the windows of these searches. If their first keys yield nothing, for example
/// because their messages are locked, it reads the whole windows.
async fn claim_window(
    store: &impl ClaimOperations,
    mut searches: Vec<KeySearch>,
    terms: ClaimTerms,
) -> Result<Claimed, OutboxError> {
    if searches.is_empty() {
        return Ok(Claimed::default());
    }
    let claimed = store.claim_keys(&searches, terms).await?;
    if !claimed.claims.is_empty() || claimed.more || !claimed.may_find_more_keys {
        return Ok(claimed);
    }
    searches.iter_mut().for_each(|search| search.keys_max += search.window);
    store.claim_keys(&searches, terms).await
}

/// Returns the lanes that a claim has not filled, each with its remaining slots.
fn unfilled_lanes(lanes: &[Lane], claimed: &Claimed) -> Vec<Lane> {
    let counts = count_by_topic(claimed.claims.iter().map(|(claim, _)| claim));
    let followers = claimed.followers.values().map(Vec::len).sum::<usize>() as u32;
    let unfilled = lanes.iter().cloned().map(|mut lane| {
        if let Some(count) = counts.get(&lane.topic) {
            lane.slots = lane.slots.saturating_sub(*count);
            lane.idle = lane.idle.saturating_sub(*count);
            lane.runs.messages = lane.runs.messages.saturating_sub(count + followers);
            if lane.runs.is_batched && followers > 0 {
                lane.slots = lane.slots.min(lane.runs.messages);
            }
        }
        lane
    });
    unfilled.filter(|lane| lane.slots > 0).collect()
}

fn count_by_topic<'a>(claims: impl Iterator<Item = &'a Claim>) -> HashMap<Arc<str>, u32> {
    let mut counts = HashMap::new();
    for claim in claims {
        *counts.entry(claim.message.topic.clone()).or_default() += 1;
    }
    counts
}
