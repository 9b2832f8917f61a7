//! Marks the errors with which a server says "slow down". The released [`SendError`] can't get a variant for them.

use outboxd_core::pacing::Reply;

use crate::message::SendError;

const MARK: &str = "(throttled) ";

impl SendError {
    /// Marks the error if `is_throttled`.
    pub(crate) fn throttled_if(mut self, is_throttled: bool) -> SendError {
        if let (true, SendError::Unavailable(why) | SendError::Unknown(why)) = (is_throttled, &mut self) {
            why.insert_str(0, MARK);
        }
        self
    }

    /// Returns what the error says about the server's load.
    #[doc(hidden)]
    pub fn reply(&self) -> Reply {
        match self {
            SendError::Unavailable(why) if why.contains(MARK) => Reply::Throttled,
            SendError::Unknown(why) if why.contains(MARK) => Reply::Busy,
            _ => Reply::Other,
        }
    }
}
