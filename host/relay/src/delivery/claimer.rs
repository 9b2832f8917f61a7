//! Claims messages so that a plugin's retries leave slots for its first attempts.
//!
//! A claim takes the oldest messages up to the retries' share, which is usually all that it needs. If more are due, it
//! then takes only first attempts, and finally any others for the slots that are still spare.
//!
//! No index leads to first attempts, because every producer would pay for it. The bounded rate of waking keeps due
//! retries few.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use outboxd_core::failure::{Pick, RetryShare};
use outboxd_core::{Lane, Order};
use outboxd_store::delivery::{Claimed, DeliveryStore};
use outboxd_store::{ClaimTerms, StoreError};
use tokio::time::Instant;

use crate::capacity::Grant;

/// No index leads to first attempts, so a search for them reads every due retry. If that took this long and found too
/// few, it is left out for ten times as long, up to the second bound.
const SLOW_SEARCH: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(2));

/// A search of many topics ends after this time, since no other plugin gets messages meanwhile. The next one resumes it.
const SEARCH_MAX: Duration = Duration::from_millis(100);

/// Makes the claims of one outbox.
#[derive(Default)]
pub struct Claimer {
    /// Whether most of the oldest due messages were retries in the last claim.
    is_crowded: bool,
    /// Whether none of them was.
    is_healthy: bool,
    no_search_until: Option<Instant>,
    /// The topics that an unfinished search has passed.
    searched: HashSet<Arc<str>>,
}

/// The messages of a claim so far.
#[derive(Default)]
struct Taken {
    claimed: Claimed,
    by_topic: HashMap<Arc<str>, usize>,
    /// The topics that have nothing more due.
    drained: HashSet<Arc<str>>,
}

impl Claimer {
    /// Also returns the plugins whose slots it could not fill.
    pub async fn claim(
        &mut self,
        store: &dyn DeliveryStore,
        grants: &[Grant],
        terms: ClaimTerms,
    ) -> Result<(Claimed, Vec<Arc<str>>), StoreError> {
        let mut shares: Vec<(&Grant, RetryShare)> = grants.iter().map(|one| (one, self.share(one))).collect();
        let mut taken = Taken::default();
        let oldest = shares.iter().flat_map(|(grant, share)| grant.lanes(&grant.topics, share.contended, 0));
        taken.take(store, oldest.collect(), terms).await?;
        if !taken.claimed.claims.is_empty() {
            let retries = taken.claimed.claims.iter().filter(|(_, previous)| previous.past.is_retry).count();
            self.is_crowded = 2 * retries > taken.claimed.claims.len();
            self.is_healthy = retries == 0;
        }

        shares.retain(|(grant, share)| share.contended < grant.slots);
        let before: Vec<usize> = shares.iter().map(|(grant, _)| taken.count(grant)).collect();
        if !shares.is_empty() && self.no_search_until.is_none_or(|until| Instant::now() >= until) {
            let grants: Vec<&Grant> = shares.iter().map(|(grant, _)| *grant).collect();
            self.search(store, &grants, &mut taken, ClaimTerms { pick: Pick::FirstAttempts, ..terms }).await?;
        }
        let spare = shares.iter().zip(before).flat_map(|((grant, share), before)| {
            taken.lanes(grant, share.spare.saturating_sub(before), grant.topics.iter())
        });
        taken.take(store, spare.collect(), terms).await?;
        let drained = grants.iter().filter(|grant| taken.count(grant) < grant.slots);
        let drained = drained.map(|grant| grant.plugin.clone()).collect();
        Ok((taken.claimed, drained))
    }

    /// One statement is enough if retries are unlikely, or a plugin soon gets through them.
    fn share(&self, grant: &Grant) -> RetryShare {
        let expects_none = self.is_healthy && grant.retries.is_optional;
        let prefetches = grant.slots > grant.idle;
        match expects_none || (prefetches && !self.is_crowded) {
            true => RetryShare { contended: grant.slots, spare: grant.slots },
            false => grant.retries.share,
        }
    }

    /// Claims first attempts until the slots are full or all topics are searched. It starts with the topics that became
    /// due last, since retries keep theirs due for long.
    async fn search(
        &mut self,
        store: &dyn DeliveryStore,
        grants: &[&Grant],
        taken: &mut Taken,
        terms: ClaimTerms,
    ) -> Result<(), StoreError> {
        let started = Instant::now();
        while started.elapsed() < SEARCH_MAX {
            let left = |(topic, _): &&(Arc<str>, Order)| !self.searched.contains(topic);
            let lanes =
                grants.iter().flat_map(|one| taken.lanes(one, usize::MAX, one.topics.iter().rev().filter(left)));
            let lanes: Vec<Lane> = lanes.collect();
            if lanes.is_empty() {
                self.searched.clear();
                break;
            }
            self.searched.extend(lanes.iter().map(|lane| lane.topic.clone()));
            taken.take(store, lanes, terms).await?;
        }
        let (took, is_short) = (started.elapsed(), grants.iter().any(|grant| taken.count(grant) < grant.slots));
        self.no_search_until = (is_short && took >= SLOW_SEARCH.0).then(|| started + (10 * took).min(SLOW_SEARCH.1));
        Ok(())
    }
}

impl Taken {
    fn count(&self, grant: &Grant) -> usize {
        grant.topics.iter().filter_map(|(topic, _)| self.by_topic.get(topic)).sum()
    }

    /// Spreads at most so many of the plugin's remaining slots over these topics.
    fn lanes<'a>(&self, grant: &Grant, most: usize, topics: impl Iterator<Item = &'a (Arc<str>, Order)>) -> Vec<Lane> {
        let taken = self.count(grant);
        let slots = grant.slots.saturating_sub(taken).min(most);
        let topics: Vec<_> = topics.filter(|(topic, _)| !self.drained.contains(topic)).take(slots).cloned().collect();
        grant.lanes(&topics, slots, taken)
    }

    async fn take(&mut self, store: &dyn DeliveryStore, lanes: Vec<Lane>, terms: ClaimTerms) -> Result<(), StoreError> {
        if lanes.is_empty() {
            return Ok(());
        }
        let Claimed { mut claims, more } = match store.claim(&lanes, terms).await {
            Ok(claimed) => claimed,
            Err(error) if self.claimed.claims.is_empty() => return Err(error),
            // The messages that are leased already must not be dropped.
            Err(_) => Default::default(),
        };
        for Lane { topic, slots, .. } in lanes {
            let found = claims.iter().filter(|(claim, _)| claim.message.topic == topic).count();
            if found < slots as usize && terms.pick != Pick::FirstAttempts {
                self.drained.insert(topic.clone());
            }
            *self.by_topic.entry(topic).or_default() += found;
        }
        self.claimed.claims.append(&mut claims);
        self.claimed.more |= more;
        Ok(())
    }
}
