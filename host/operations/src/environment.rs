//! Prevents deliveries from a copy of a database, such as a production dump that was restored in
//! staging.
//!
//! A relay stores the name of its environment in a new outbox. That name is the outbox's *stamp*.
//! A dump copies the stamp too, and a relay refuses an outbox whose stamp differs from its own
//! configured environment.

use outboxd_core::State;
use outboxd_store::{
    EndpointChange, EndpointFilter, EndpointState, MessageFilter, OperatorChange, OutboxAdmin,
    OutboxError, Period, Search, Selection,
};

use super::bulk::{self, Change, ChangeError, Done};
use super::find;

/// The longest name of an environment. Characters.
pub const NAME_CHARS_MAX: usize = 100;

/// Returns whether `run --capture` may mark this environment's messages as delivered.
pub fn allows_capture(environment: &str) -> bool {
    matches!(environment, "development" | "test")
}

/// Returns whether a relay has delivered from the outbox. Retention may have deleted the messages,
/// so the records of plugin versions and the rollups count too.
pub async fn has_delivered(store: &dyn OutboxAdmin) -> Result<bool, OutboxError> {
    let delivered = MessageFilter { state: Some(State::Delivered), topic: None, reason: None };
    if !store.list(&delivered, None, 1).await?.is_empty() || !store.proofs().await?.is_empty() {
        return Ok(true);
    }
    // A role may lack the privilege to read the rollups.
    let rollups = store.tallies(Period::Day).await.unwrap_or_default();
    Ok(rollups.rows.iter().any(|(_, rollup)| rollup.delivered > 0))
}

/// Returns whether any message has had an attempt. Without a stamp, such an outbox may be a copy.
pub async fn has_attempts(store: &dyn OutboxAdmin) -> Result<bool, OutboxError> {
    let failed = Search { failed: true, ..Search::default() };
    let in_flight = Search { states: vec![State::Processing], ..Search::default() };
    Ok(has_delivered(store).await?
        || !find::all(store, &in_flight.into(), None, 1).await?.is_empty()
        || !find::all(store, &failed.into(), None, 1).await?.is_empty())
}

/// Why a relay doesn't start on an outbox that [`has_attempts`], and what to do.
pub const UNSTAMPED: &str =
    "the outbox has been used and has no stamp, so it may be a copy from another environment";
pub const UNSTAMPED_ADVICE: &str = "if it is this environment's own, run \"outboxd environment stamp\", after which relays of other \
    environments, or of none, refuse it; if it is a copy, run \"OUTBOXD_ENVIRONMENT=original outboxd environment stamp\" and then \
    \"outboxd environment adopt --discard-waiting --disable-endpoints\"";

/// The environment that an outbox belongs to, relative to the configured one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The outbox has no stamp.
    Nobody,
    /// Its stamp is the configured environment.
    Us,
    /// It is stamped with this other environment.
    Other(String),
}

impl Owner {
    pub async fn read(
        store: &dyn OutboxAdmin,
        environment: Option<&str>,
    ) -> Result<Owner, OutboxError> {
        let stamps = store.environments().await?;
        Ok(match stamps.iter().find(|stamp| Some(stamp.as_str()) != environment) {
            Some(stamp) => Owner::Other(stamp.clone()),
            None if stamps.is_empty() => Owner::Nobody,
            None => Owner::Us,
        })
    }

    /// Returns the environment, if it is another one.
    pub fn other(self) -> Option<String> {
        if let Owner::Other(stamp) = self { Some(stamp) } else { None }
    }

    /// Returns the owner of a discovered outbox that has no stamp, given the owners of the outboxes
    /// that were discovered with it. If those include both us and another environment, it has none.
    pub fn inherited<'a>(mut siblings: impl Iterator<Item = &'a Owner> + Clone) -> Owner {
        let other = siblings.clone().find(|owner| matches!(owner, Owner::Other(_)));
        let us = siblings.find(|owner| **owner == Owner::Us);
        match (us, other) {
            (Some(owner), None) | (None, Some(owner)) => owner.clone(),
            _ => Owner::Nobody,
        }
    }
}

/// Returns the error for an outbox that is stamped with another environment.
pub fn refusal(stamp: &str, environment: Option<&str>) -> OutboxError {
    let own =
        environment.map_or("no environment".into(), |name| format!("the environment {name:?}"));
    let advice = advice(stamp, environment);
    OutboxError::broken(format!(
        "the outbox belongs to the environment {stamp:?}, but this configuration has {own}; {advice}"
    ))
}

/// Says what to do about an outbox that is stamped with another environment.
pub fn advice(stamp: &str, environment: Option<&str>) -> String {
    // Such a stamp on a real outbox comes from a laptop, and discarding would lose its messages.
    if allows_capture(stamp) && !environment.is_some_and(allows_capture) {
        return format!(
            "if it was stamped by mistake, stop any \"run --capture\", and run \"OUTBOXD_ENVIRONMENT={stamp} outboxd replay --captured\" \
             and then \"outboxd environment adopt\", which lose nothing; otherwise set environment = {stamp:?}"
        );
    }
    let own_environment = if environment.is_some() { "" } else { "set another environment and " };
    format!(
        "if the database is a copy, {own_environment}run \"outboxd environment adopt --discard-waiting --disable-endpoints\"; \
         if it is the original, set environment = {stamp:?}, and relays then send its messages to their real targets"
    )
}

/// Discards every unfinished message, and returns how many.
pub async fn discard_waiting(
    store: &dyn OutboxAdmin,
    progress: &(dyn Fn(u64) + Sync),
) -> Result<u64, ChangeError> {
    let states = vec![State::Pending, State::Processing, State::Held];
    let ids = find::all(
        store,
        &Search { states: states.clone(), ..Search::default() }.into(),
        None,
        usize::MAX,
    )
    .await?;
    Ok(bulk::change(
        store,
        Change::Discard,
        &Selection::InStates { ids, states },
        u64::MAX,
        progress,
    )
    .await?
    .changed)
}

pub async fn has_enabled_endpoints(store: &dyn OutboxAdmin) -> Result<bool, OutboxError> {
    let enabled = EndpointFilter { tenant: None, state: Some(EndpointState::Enabled) };
    Ok(!store.list_endpoints(&enabled, None, 1).await?.is_empty())
}

/// Disables every enabled endpoint, and returns how many.
pub async fn disable_endpoints(store: &dyn OutboxAdmin) -> Result<u64, OutboxError> {
    let enabled = EndpointFilter { tenant: None, state: Some(EndpointState::Enabled) };
    let disable =
        EndpointChange::Disable { reason: "the outbox is a copy from another environment".into() };
    let mut after = None;
    let mut count = 0;
    loop {
        let mut page = store.list_endpoints(&enabled, after.as_deref(), bulk::BATCH).await?;
        for endpoint in &page {
            let change = OperatorChange::Endpoint {
                id: &endpoint.id,
                updated_at_ms: None,
                change: &disable,
                resume_in: &[],
            };
            count += Done::from(store.apply(change, None).await?).changed;
        }
        let Some(last) = page.pop() else { return Ok(count) };
        after = Some(last.id);
    }
}
