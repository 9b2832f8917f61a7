//! Ends a call whose follow-up or checkpoint is rejected.
//!
//! These functions return no error to the guest. A handler could ignore one, and its message would then be delivered
//! without the follow-up.

use outboxd_base::plugins::CheckpointError;

/// Why the host ended a call during `publish`, `save` or `saved`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Halt {
    /// The handler or its manifest is wrong.
    #[error("{0}")]
    Denied(String),
    /// This message leads to more than a limit allows. Other messages may pass.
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
            CheckpointError::Refused(why) => Halt::Denied(format!("the database refuses checkpoints: {why}")),
        }
    }
}
