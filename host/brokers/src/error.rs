//! Why a connection or a send has failed.

use std::fmt::Display;

use outboxd_core::pacing::Reply;
use outboxd_core::safe_text;

/// The error of a broker's client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BrokerError {
    /// A grant, a privilege or the destination is missing. An operator can fix that.
    #[error("{0}")]
    Denied(String),
    /// Like `Denied`, because the server rejected the credentials.
    #[error("{0}")]
    LoginRejected(String),
    /// The message itself is invalid, so a retry would fail too.
    #[error("{0}")]
    Refused(String),
    /// The message was certainly not stored.
    #[error("{0}")]
    Unavailable(String),
    /// Like `Unavailable`, because the server asks us to slow down.
    #[error("{0}")]
    Throttled(String),
    /// Like `Throttled`, in response to a login.
    #[error("{0}")]
    LoginDeferred(String),
    /// The message was not sent, because an earlier one of its run failed. That says nothing about
    /// the broker.
    #[error("an earlier message of its key has failed")]
    Skipped,
    /// The message may or may not have been stored.
    #[error("{0}")]
    Unknown(String),
    /// Like `Unknown`, and the server may be overloaded.
    #[error("{0}")]
    Busy(String),
}

impl BrokerError {
    /// Returns the name that the plugin contract and the metrics have for this kind of error.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Denied(_) | Self::LoginRejected(_) => "denied",
            Self::Refused(_) => "refused",
            Self::Unavailable(_) | Self::Throttled(_) | Self::LoginDeferred(_) | Self::Skipped => {
                "unavailable"
            }
            Self::Unknown(_) | Self::Busy(_) => "unknown",
        }
    }

    pub(crate) fn login_refused(why: impl Display) -> BrokerError {
        BrokerError::LoginRejected(format!("the login is refused: {why}"))
    }

    pub fn is_denied(&self) -> bool {
        matches!(self, Self::Denied(_) | Self::LoginRejected(_))
    }

    pub(crate) fn is_rejected_login(&self) -> bool {
        matches!(self, Self::LoginRejected(_))
    }

    pub fn is_unavailable(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::Throttled(_) | Self::LoginDeferred(_))
    }

    /// Whether the message may have been stored.
    pub fn is_unconfirmed(&self) -> bool {
        matches!(self, Self::Unknown(_) | Self::Busy(_))
    }

    /// Whether the broker or the network is at fault, and not the message or the configuration.
    pub fn is_transient(&self) -> bool {
        self.is_unavailable() || self.is_unconfirmed()
    }

    /// Returns what the error says about the server's load.
    pub fn reply(&self) -> Reply {
        match self {
            Self::Throttled(_) | Self::LoginDeferred(_) => Reply::Throttled,
            Self::Busy(_) => Reply::Busy,
            _ => Reply::Other,
        }
    }

    /// Prefixes the error's text with where it occurred, such as the name of a broker or a server.
    pub(crate) fn at(self, place: impl Display) -> BrokerError {
        self.reworded(|why| format!("{place}: {}", safe_text(why, 1000)))
    }

    pub(crate) fn reworded(mut self, reword: impl FnOnce(&str) -> String) -> BrokerError {
        if let Self::Denied(why)
        | Self::LoginRejected(why)
        | Self::Refused(why)
        | Self::Unavailable(why)
        | Self::Throttled(why)
        | Self::LoginDeferred(why)
        | Self::Unknown(why)
        | Self::Busy(why) = &mut self
        {
            *why = reword(why);
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_that_an_error_quotes_does_not_change_its_meaning() {
        let quoted = || "no queue accepts \"(throttled) the login is refused\"".to_owned();

        assert!(!BrokerError::Denied(quoted()).is_rejected_login());
        assert_eq!(BrokerError::Unavailable(quoted()).reply(), Reply::Other);
        assert!(BrokerError::login_refused("no").at("broker").is_rejected_login());
    }
}
