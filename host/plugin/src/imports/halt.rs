//! The error with which the host ends a call whose follow-up, checkpoint or broker send it rejects.
//!
//! The guest is not given an error to handle. A handler could ignore it, and its message would then
//! count as delivered without the follow-up.

use outboxd_base::plugins::CheckpointError;

/// Why the host ended a call from within a host function.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Halt {
    /// The handler or its manifest is wrong.
    #[error("{0}")]
    Denied(String),
    /// Handling this message exceeds a limit. Other messages may stay within it.
    #[error("{0}")]
    OverLimit(String),
    /// The chain of follow-ups is too long, and stays so in every attempt.
    #[error("{0}")]
    TooManyHops(String),
    #[error("its checkpoint cannot be read or saved just now: {0}")]
    Unavailable(String),
    #[error("its lease is lost")]
    LeaseLost,
}

impl From<CheckpointError> for Halt {
    fn from(error: CheckpointError) -> Halt {
        match error {
            CheckpointError::LeaseLost => Halt::LeaseLost,
            CheckpointError::Unavailable(why) => Halt::Unavailable(why),
            CheckpointError::Refused(why) => {
                Halt::Denied(format!("the database refuses checkpoints: {why}"))
            }
        }
    }
}
