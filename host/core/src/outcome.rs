use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// The result of one attempt: the plugin's answer, or what the host saw instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Success,
    /// `after` is the wait that the plugin asks for; the policy limits it.
    Retry {
        error: String,
        after: Option<Duration>,
    },
    Cancel {
        error: String,
    },
    /// The plugin gave no answer: trap, deadline, cpu, memory, … `blame` says whether the attempt counts.
    Fault {
        reason: Reason,
        error: String,
        blame: Blame,
    },
    /// The host does not hand the message over: exhausted, crashed, too large, expired.
    /// It also ends a chain of follow-ups that is too long.
    Refused {
        reason: Reason,
        error: String,
    },
}

/// The party at fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blame {
    /// The message: a healthy plugin failed on it, and the attempt is spent.
    Message,
    /// The plugin: this version fails on everything, its topic is parked, and the attempt is given back.
    Plugin,
    /// The host: shutdown, overload or no plugin. The attempt is given back.
    Host,
}

macro_rules! reasons {
    ($($(#[$doc:meta])* $variant:ident = $text:literal,)*) => {
        /// The cause why an attempt did not deliver, as the host saw it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Reason {
            $($(#[$doc])* $variant,)*
        }

        impl Reason {
            pub const ALL: &[Reason] = &[$(Reason::$variant,)*];

            /// The word in the table, in metrics and in messages to people.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Reason::$variant => $text,)*
                }
            }
        }
    };
}

reasons! {
    /// The plugin asked for another try.
    Retry = "retry",
    /// The plugin gave the message up.
    Cancelled = "cancelled",
    /// The plugin trapped, panicked or exited.
    Trap = "trap",
    /// The call took longer than its wall deadline.
    Deadline = "deadline",
    /// The call spent its CPU budget.
    Cpu = "cpu",
    /// The call asked for more memory than its limit.
    Memory = "memory",
    /// The plugin failed after the host refused it a destination or a secret, or its follow-up or checkpoint was
    /// refused.
    Denied = "denied",
    /// The message had no attempts left when it was claimed.
    Exhausted = "exhausted",
    /// The message's leases lapsed too often without a settle: it probably kills its relay.
    Crashed = "crashed",
    /// The payload is larger than the limit.
    TooLarge = "too-large",
    /// The message's `expires_at` had passed.
    Expired = "expired",
    /// The relay stopped before the call ended.
    Interrupted = "interrupted",
    /// The host had no room for the call.
    Overload = "overload",
    /// The plugin of the topic went away between claim and call.
    Unrouted = "unrouted",
    /// The host itself failed during the call: a bug of outboxd.
    Panic = "panic",
    /// The lease of the attempt before was lost without a result. A message that was claimed again keeps this reason
    /// until the new attempt is settled.
    Lapsed = "lapsed",
    /// A person discarded the message.
    Discarded = "discarded",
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
