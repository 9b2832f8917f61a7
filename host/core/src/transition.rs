//! The states of a message, and the transitions that an attempt can cause.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::Reason;

/// The state of a message's row. A `held` message waits for its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum State {
    Pending,
    Processing,
    Held,
    Delivered,
    Dead,
}

impl State {
    pub const ALL: [State; 5] =
        [State::Pending, State::Processing, State::Held, State::Delivered, State::Dead];

    /// Returns the value of the `state` column.
    pub fn as_str(self) -> &'static str {
        match self {
            State::Pending => "pending",
            State::Processing => "processing",
            State::Held => "held",
            State::Delivered => "delivered",
            State::Dead => "dead",
        }
    }

    /// Parses a value of the `state` column.
    pub fn parse(text: &str) -> Option<State> {
        State::ALL.into_iter().find(|state| state.as_str() == text)
    }
}

impl FromStr for State {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        State::parse(text).ok_or_else(|| {
            format!("state {text:?} is not one of {}", State::ALL.map(State::as_str).join(", "))
        })
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The new state of a message's row after an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Transition {
    Delivered,
    /// The message is retried after `after`. The attempt counts.
    Pending {
        after: Duration,
        reason: Reason,
        error: String,
    },
    /// The message is due again after `after`. The error is recorded, but the attempt does not
    /// count. It is written by `release`, not by `settle`.
    Released {
        after: Duration,
        reason: Reason,
        error: String,
    },
    /// The message is a dead letter. If the plugin cancelled it, the reason is `cancelled`.
    Dead {
        reason: Reason,
        error: String,
    },
}

impl Transition {
    /// Extends the delay so that it lasts at least as long as the key's pause.
    pub fn after_rest(mut self, pause: Duration) -> Transition {
        if let Transition::Pending { after, .. } | Transition::Released { after, .. } = &mut self {
            *after = pause.max(*after);
        }
        self
    }

    /// Returns the name that is used in the history and in metrics.
    pub fn result(&self) -> &'static str {
        match self {
            Transition::Delivered => "delivered",
            Transition::Pending { .. } => "retry",
            Transition::Released { .. } => "released",
            Transition::Dead { .. } => "dead",
        }
    }

    /// Reason and error, if the message was not delivered.
    pub fn cause(&self) -> Option<(Reason, &str)> {
        match self {
            Transition::Delivered => None,
            Transition::Pending { reason, error, .. }
            | Transition::Released { reason, error, .. }
            | Transition::Dead { reason, error } => Some((*reason, error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keys_pause_extends_a_retrys_delay_and_leaves_a_delivery_unchanged() {
        let short = Duration::from_secs(1);
        let long = Duration::from_secs(60);
        let retry =
            |after| Transition::Pending { after, reason: Reason::Retry, error: "later".into() };

        assert_eq!(retry(short).after_rest(long), retry(long));
        assert_eq!(retry(long).after_rest(short), retry(long));
        assert_eq!(Transition::Delivered.after_rest(long), Transition::Delivered);
    }
}
