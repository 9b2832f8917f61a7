//! Decides whether an endpoint receives an event, and what its handler gets.
//!
//! Fan-out, each attempt, replays and dry runs all ask here, so that they agree.

use crate::endpoint_rules::{
    ENDPOINT_HEADER, FORMAT_HEADER, SUMMARY_HEADER, TEST_HEADER, TEST_TOPIC, TOPIC_HEADER,
};
use crate::{
    EndpointConfig, EndpointCopy, EventTypes, Message, PayloadFields, Reason, Routing,
    TopicPattern, binary, one_line,
};

/// The start of the error of a webhook that was discarded because its endpoint has changed.
pub const NO_LONGER_RECEIVES: &str = "the endpoint no longer receives";

/// What a customer has chosen for an endpoint, as its row has it.
#[derive(Clone, Copy, Debug)]
pub struct EndpointChoices<'a> {
    pub topics: &'a [String],
    /// An [`EndpointConfig`] as JSON.
    pub config: &'a str,
}

/// The parts of an event that an endpoint chooses by.
pub struct EndpointEvent<'a> {
    pub topic: &'a str,
    /// The topic, unless the plugin has `event_type`.
    pub event_type: &'a str,
    /// A test event reaches its endpoint whatever that has chosen.
    pub is_test: bool,
    payload: PayloadFields<'a>,
}

impl<'a> EndpointEvent<'a> {
    /// `topic` is the one that the event was published to. The headers and the payload may be those
    /// of a copy.
    pub fn new(
        topic: &'a str,
        headers: &'a [(String, String)],
        payload: &'a [u8],
        types: Option<&EventTypes>,
    ) -> EndpointEvent<'a> {
        let has_header = |wanted: &str| headers.iter().any(|(name, _)| name == wanted);
        let is_binary = has_header(binary::CONTENT_TYPE_HEADER);
        EndpointEvent {
            topic,
            event_type: types.and_then(|types| types.of(topic, headers)).unwrap_or(topic),
            is_test: topic == TEST_TOPIC && has_header(ENDPOINT_HEADER),
            payload: PayloadFields::new(if is_binary { &[] } else { payload }),
        }
    }
}

impl EndpointChoices<'_> {
    /// Returns whether the endpoint gets a copy of the event. It does if its config is malformed,
    /// so that the event is not lost. That copy becomes a dead letter.
    pub fn wants(self, event: &EndpointEvent<'_>) -> bool {
        !matches!(self.admit(event), Err((Reason::Discarded, _)))
    }

    /// Returns the config with which the event is sent, or why it is not sent.
    fn admit(self, event: &EndpointEvent<'_>) -> Result<EndpointConfig, (Reason, String)> {
        // An endpoint that lists a topic by its name gets all of its types. An invalid pattern
        // matches nothing.
        let matches = |pattern: &String| {
            pattern == event.topic
                || TopicPattern::parse(pattern).is_ok_and(|it| it.matches(event.event_type))
        };
        if !event.is_test && !self.topics.iter().any(matches) {
            return Err((Reason::Discarded, format!("{NO_LONGER_RECEIVES} this event type")));
        }
        let config =
            EndpointConfig::parse(self.config).map_err(|error| (Reason::EndpointInvalid, error))?;
        if !event.is_test && !config.matches(&event.payload) {
            let error = format!("{NO_LONGER_RECEIVES} this event, because its filter has changed");
            return Err((Reason::Discarded, error));
        }
        Ok(config)
    }
}

impl Routing {
    /// Finds a format that the plugin offers. An import may have its name in capitals.
    fn format(&self, name: &str) -> Option<&String> {
        let exact = self.formats.iter().find(|format| *format == name);
        exact.or_else(|| self.formats.iter().find(|format| format.eq_ignore_ascii_case(name)))
    }

    /// Returns an endpoint's copy as the plugin's handler gets it, or why it becomes a dead letter
    /// without a call.
    pub fn webhook(
        &self,
        copy: &Message,
        choices: EndpointChoices<'_>,
    ) -> Result<Message, (Reason, String)> {
        let topic = copy.header(TOPIC_HEADER).unwrap_or(&copy.topic);
        let types = self.event_types.as_ref();
        let event = EndpointEvent::new(topic, &copy.headers, copy.payload.as_bytes(), types);
        let config = choices.admit(&event)?;
        let mut webhook = EndpointCopy::restore(copy);
        let mut added = Vec::new();
        let mut event_type = event.event_type;
        if event.is_test {
            // An example from the catalog looks like an event of its type.
            event_type = copy.header(TEST_HEADER).unwrap_or(TEST_TOPIC);
            added.push((TEST_HEADER, event_type.to_owned()));
            match types {
                Some(types) => added.push((&types.header, event_type.to_owned())),
                None => webhook.topic = event_type.into(),
            }
        }
        if let Some(format) = config.format {
            let Some(format) = self.format(&format) else {
                let error = format!(
                    "the endpoint has the format {:?}, which is not in endpoints.formats of plugin {}; change either, and redrive",
                    one_line(&format, 80),
                    self.plugin
                );
                return Err((Reason::EndpointInvalid, error));
            };
            added.push((FORMAT_HEADER, format.clone()));
            added.push((SUMMARY_HEADER, self.catalog.summary(event_type, &event.payload)));
        }
        for (name, value) in added {
            webhook.headers.retain(|(known, _)| known != name);
            webhook.headers.push((name.into(), value));
        }
        webhook.headers.sort();
        Ok(webhook)
    }
}
