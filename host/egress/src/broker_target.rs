//! Tells a message for a broker from commands for Redis, by the name that the plugin sends it to.

use std::borrow::Cow;

pub use outboxd_brokers::redis_write::BROKER_SUFFIX;
use outboxd_brokers::{Outgoing, Protocol};
use serde::de::IgnoredAny;

use crate::call::state::CallEgress;

pub struct BrokerTarget<'a> {
    /// The name in `[brokers]` of outboxd.toml.
    pub broker: &'a str,
    pub takes_commands: bool,
}

impl BrokerTarget<'_> {
    pub fn of(name: &str) -> BrokerTarget<'_> {
        let stripped = name.strip_suffix(BROKER_SUFFIX);
        BrokerTarget { broker: stripped.unwrap_or(name), takes_commands: stripped.is_some() }
    }

    /// The table of the manifest that grants it.
    pub(crate) fn grant(&self) -> &'static str {
        if self.takes_commands { "[grants.redis]" } else { "[grants.brokers]" }
    }
}

impl CallEgress {
    /// Returns an admitted message as the broker's client gets it.
    pub(crate) fn for_client<'a>(
        &self,
        name: &str,
        protocol: Protocol,
        message: &'a Outgoing,
    ) -> Cow<'a, Outgoing> {
        let mut message = Cow::Borrowed(message);
        let target = BrokerTarget::of(name);
        if target.takes_commands {
            message.to_mut().is_commands = true;
        } else if protocol == Protocol::Amqp
            && !message.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("content-type"))
            && serde_json::from_slice::<IgnoredAny>(message.body()).is_ok()
        {
            message.to_mut().headers.push(("content-type".into(), "application/json".into()));
        }
        message
    }
}
