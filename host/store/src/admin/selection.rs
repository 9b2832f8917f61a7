//! Selects the messages that an operator's action changes.
//!
//! Every selection is first resolved to a list of IDs. The statements take only that list, so they
//! cannot change more messages than were found.

use outboxd_core::{MessageId, Reason, State};

use super::records::{OutboxRecords, Search};
use crate::OutboxError;

/// The messages that an operation changes.
#[derive(Clone, Debug)]
pub enum Selection {
    /// Messages that the operator named, in any state.
    Ids(Vec<MessageId>),
    /// The result of a search for `states`. A discard skips messages that have left those states
    /// since.
    InStates { ids: Vec<MessageId>, states: Vec<State> },
    /// Short for `InStates` with pending and held.
    Found(Vec<MessageId>),
    /// The messages that match when the operation starts. A field that is `None` matches
    /// everything. However, a redrive includes discarded messages only if `reason` names them, a
    /// discard includes only waiting messages, and `retry_now` includes only those that are due
    /// later.
    Matching { topic: Option<String>, reason: Option<Reason> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Redrive,
    Discard,
    RetryNow,
}

impl Selection {
    /// Returns the selected IDs, and the states in which a discard may still change those messages.
    pub async fn resolve(
        &self,
        store: &dyn OutboxRecords,
        operation: Operation,
    ) -> Result<(Vec<MessageId>, Vec<State>), OutboxError> {
        const UNLIMITED: u32 = i32::MAX as u32;
        let waiting = || vec![State::Pending, State::Held];
        let (ids, mut states) = match self {
            Selection::Ids(ids) => (ids.clone(), State::ALL.into()),
            Selection::InStates { ids, states } => (ids.clone(), states.clone()),
            Selection::Found(ids) => (ids.clone(), waiting()),
            Selection::Matching { topic, reason } => {
                let search = Search {
                    states: if operation == Operation::Redrive {
                        vec![State::Dead]
                    } else {
                        waiting()
                    },
                    topics: Vec::from_iter(topic.clone()),
                    reasons: Vec::from_iter(*reason),
                    // `failed` leaves out discarded messages.
                    failed: operation == Operation::Redrive && reason.is_none(),
                    not_due: operation == Operation::RetryNow,
                    oldest_first: true,
                    ..Search::default()
                };
                (store.scan(&search, UNLIMITED, UNLIMITED).await?.ids, search.states)
            }
        };
        states.retain(|state| *state != State::Delivered);
        Ok((ids, states))
    }
}
