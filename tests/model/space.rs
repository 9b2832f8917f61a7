//! Explores every state of a model that is small enough to keep all its transitions in memory.

use std::collections::{BTreeSet, HashMap};
use std::fmt::Debug;
use std::hash::Hash;

pub trait Model: Clone + Debug + Eq + Hash {
    /// The events that may happen, each with the state after it.
    fn steps(&self) -> Vec<(&'static str, Self)>;
    /// The invariant that this state breaks.
    fn broken_invariant(&self) -> Option<&'static str>;
    fn is_finished(&self) -> bool;
}

/// Returns the events that occurred. Fails on a state that breaks an invariant, or that can't reach
/// an end without one of the `faults`.
pub fn explore<M: Model>(start: M, faults: &[&str]) -> Result<BTreeSet<&'static str>, String> {
    let mut comes_from = HashMap::from([(start.clone(), Vec::new())]);
    let mut waiting = vec![start];
    let mut events = BTreeSet::new();
    while let Some(state) = waiting.pop() {
        for (event, next) in state.steps() {
            if let Some(invariant) = next.broken_invariant() {
                return Err(format!("{invariant}: {event}\nfrom {state:?}\nto {next:?}"));
            }
            events.insert(event);
            if !comes_from.contains_key(&next) {
                waiting.push(next.clone());
            }
            comes_from
                .entry(next)
                .or_default()
                .extend((!faults.contains(&event)).then(|| state.clone()));
        }
    }
    println!("{} states", comes_from.len());
    waiting.extend(comes_from.keys().filter(|state| state.is_finished()).cloned());
    while let Some(state) = waiting.pop() {
        waiting.extend(comes_from.remove(&state).unwrap_or_default());
    }
    comes_from
        .keys()
        .next()
        .map_or(Ok(events), |stuck| Err(format!("nothing leads to an end from {stuck:?}")))
}
