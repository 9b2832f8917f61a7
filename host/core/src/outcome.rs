//! The outcome of an attempt, and the reasons why one can fail.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// The result of one attempt: what the plugin returned, or what the host observed instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Success,
    /// `after` is the delay that the plugin asks for. The retry policy caps it.
    Retry {
        error: String,
        after: Option<Duration>,
    },
    Cancel {
        error: String,
    },
    /// The plugin did not return, for example after a trap or a timeout. `blame` decides whether
    /// the attempt counts.
    Fault {
        reason: Reason,
        error: String,
        blame: Blame,
    },
    /// The host dead-letters the message itself, for example because it has expired, or because a
    /// retry could only repeat its writes.
    Refused {
        reason: Reason,
        error: String,
    },
}

impl Outcome {
    /// Returns the name that test cases and `plugin invoke` use, the error, and the requested retry
    /// delay.
    pub fn parts(&self) -> (&'static str, Option<&str>, Option<Duration>) {
        match self {
            Outcome::Success => ("success", None, None),
            Outcome::Retry { error, after } => ("retry", Some(error), *after),
            Outcome::Cancel { error } => ("cancel", Some(error), None),
            Outcome::Fault { error, .. } | Outcome::Refused { error, .. } => {
                ("fault", Some(error), None)
            }
        }
    }
}

/// The party at fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blame {
    /// A healthy plugin failed on this message. The attempt counts.
    Message,
    /// This plugin version fails on everything, and is parked. The attempt does not count.
    Plugin,
    /// The relay is shutting down, is overloaded, or has no plugin. The attempt does not count.
    Host,
}

macro_rules! reasons {
    ($($(#[$doc:meta])* $variant:ident = $text:literal,)*) => {
        /// What went wrong in an attempt, as determined by the host.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Reason {
            $($(#[$doc])* $variant,)*
        }

        impl Reason {
            pub const ALL: &[Reason] = &[$(Reason::$variant,)*];

            /// Returns the name that is used in the table, in metrics and in output.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Reason::$variant => $text,)*
                }
            }
        }
    };
}

reasons! {
    /// The plugin asked for a retry.
    Retry = "retry",
    /// The plugin cancelled the message.
    Cancelled = "cancelled",
    /// The plugin trapped, panicked or exited.
    Trap = "trap",
    /// The call took longer than its wall deadline.
    Deadline = "deadline",
    /// The call spent its CPU budget.
    Cpu = "cpu",
    /// The call asked for more memory than its limit.
    Memory = "memory",
    /// The plugin failed after the host refused it a destination or a secret, or its follow-up or
    /// checkpoint was refused.
    Denied = "denied",
    /// The message had no attempts left when it was claimed.
    Exhausted = "exhausted",
    /// The message's lease expired too often, so it probably kills its relay.
    Crashed = "crashed",
    /// The payload is larger than the limit.
    TooLarge = "too-large",
    /// The message's `expires_at` had passed.
    Expired = "expired",
    /// The relay stopped before the call ended.
    Interrupted = "interrupted",
    /// The host had no capacity for the call.
    Overload = "overload",
    /// The topic's plugin was removed between the claim and the call.
    Unrouted = "unrouted",
    /// The host panicked during the call, which is a bug in outboxd.
    Panic = "panic",
    /// The previous attempt's lease expired without a result. The message keeps this reason until
    /// the new attempt is settled.
    Lapsed = "lapsed",
    /// An operator discarded the message, or its endpoint no longer receives it.
    Discarded = "discarded",
    /// The message names no tenant, or the endpoint of a copy was deleted or is another tenant's.
    NoEndpoint = "no-endpoint",
    /// The endpoint of a copy is disabled.
    EndpointDisabled = "endpoint-disabled",
    /// The endpoint of a copy has a malformed config, or a format that the manifest doesn't list.
    EndpointInvalid = "endpoint-invalid",
    /// The message was delivered although one of its handler's writes had failed.
    Partial = "partial",
}

impl FromStr for Reason {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Reason::ALL.iter().copied().find(|reason| reason.as_str() == text).ok_or_else(|| {
            let known: Vec<&str> = Reason::ALL.iter().map(|reason| reason.as_str()).collect();
            format!("reason {text:?} is not one of {}", known.join(", "))
        })
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
