//! A message's lineage: whether it is a copy or a follow-up, and of which message.
//!
//! Lineage is stored in the topic and in headers. Only this module knows the format, apart from the
//! SQL that has to search for it.
//!
//! - A subscriber's copy has the topic `SUBSCRIBER/TOPIC`, the original's key, and the headers
//!   `outboxd-original` and `-stable-id`.
//! - An endpoint's copy has the topic `PLUGIN/@endpoints`, the endpoint's ID as its key, and the
//!   headers `outboxd-original`, `-topic`, `-key`, `-tenant` and `-via`.
//! - A follow-up with its cause's topic and key has the header `outboxd-series`.
//!
//! Producers' topics may contain a slash too, so a topic alone never proves that its messages are a
//! subscriber's copies.

use std::fmt;

use crate::follow_up::DEAD_LETTER_HEADER;
use crate::{Draft, Message, MessageId};

/// The header of a copy that holds the ID of the original.
pub const ORIGINAL_HEADER: &str = "outboxd-original";
/// The header of an endpoint copy that holds the original's topic.
pub const TOPIC_HEADER: &str = "outboxd-topic";
/// The header of an endpoint copy that holds the original's key, if it had one.
pub(crate) const KEY_HEADER: &str = "outboxd-key";
/// The header of an endpoint copy that holds the ID of the subscriber's copy that it was made from,
/// if any.
pub(crate) const VIA_HEADER: &str = "outboxd-via";
/// The header of a follow-up that holds the ID of the first message of its *series*: a chain of
/// follow-ups with the same topic and key, such as a reminder that schedules the next one.
pub(crate) const SERIES_HEADER: &str = "outboxd-series";
/// The header of a subscriber's copy that holds its *stable ID*, the ID that its handler sees. If
/// the copy is made again, as after a failover, it gets a new row ID but the same stable ID.
pub(crate) const STABLE_ID_HEADER: &str = "outboxd-stable-id";
/// The header of a message that was published with a replace key, and of its copies.
pub const REPLACE_KEY_HEADER: &str = "outboxd-replace-key";
/// The header that holds the time of a schedule's tick.
pub const SCHEDULED_AT_HEADER: &str = "outboxd-scheduled-at";
/// The end of the topic of a plugin's endpoint copies.
pub const COPY_TOPIC_SUFFIX: &str = "/@endpoints";

/// Separates the subscriber's name from the original topic. Plugin names cannot contain it.
pub(crate) const SEPARATOR: char = '/';

/// The message that the producer published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Original<'a> {
    pub id: &'a str,
    pub topic: &'a str,
    pub key: Option<&'a str>,
}

impl Original<'_> {
    /// Parses the ID. Returns `None` if a producer has written something else into the header.
    pub fn message_id(&self) -> Option<MessageId> {
        self.id.parse().ok().map(MessageId)
    }
}

/// A topic in the format that is used for copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyTopic<'a> {
    Subscriber { name: &'a str, original: &'a str },
    Endpoints { plugin: &'a str },
}

impl<'a> CopyTopic<'a> {
    pub fn parse(topic: &'a str) -> Option<CopyTopic<'a>> {
        match topic.strip_suffix(COPY_TOPIC_SUFFIX) {
            Some(plugin) => Some(CopyTopic::Endpoints { plugin }),
            None => topic
                .split_once(SEPARATOR)
                .map(|(name, original)| CopyTopic::Subscriber { name, original }),
        }
    }

    /// Returns the plugin that the copies were made for.
    pub fn plugin(self) -> &'a str {
        let (CopyTopic::Subscriber { name: plugin, .. } | CopyTopic::Endpoints { plugin }) = self;
        plugin
    }

    /// Returns the topic of the same copies for another plugin.
    pub fn for_plugin(self, plugin: &'a str) -> CopyTopic<'a> {
        match self {
            CopyTopic::Subscriber { original, .. } => {
                CopyTopic::Subscriber { name: plugin, original }
            }
            CopyTopic::Endpoints { .. } => CopyTopic::Endpoints { plugin },
        }
    }

    /// Returns whether `topic` is that of a plugin's endpoint copies.
    pub fn is_for_endpoints(topic: &str) -> bool {
        matches!(CopyTopic::parse(topic), Some(CopyTopic::Endpoints { .. }))
    }

    /// Returns the topic of the originals, if `topic` has the form of a subscriber's copies.
    pub fn original_of(topic: &'a str) -> Option<&'a str> {
        match CopyTopic::parse(topic)? {
            CopyTopic::Subscriber { original, .. } => Some(original),
            CopyTopic::Endpoints { .. } => None,
        }
    }
}

impl fmt::Display for CopyTopic<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CopyTopic::Subscriber { name, original } => write!(f, "{name}{SEPARATOR}{original}"),
            CopyTopic::Endpoints { plugin } => write!(f, "{plugin}{COPY_TOPIC_SUFFIX}"),
        }
    }
}

/// Whether a message is a copy, and for whom.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lineage<'a> {
    /// A producer, a handler or a schedule published it.
    Original,
    Copy {
        of: Original<'a>,
        subscriber: &'a str,
    },
    /// `via` is the ID of the subscriber's copy in between, if its plugin subscribes to the topic
    /// instead of owning it.
    EndpointCopy {
        of: Original<'a>,
        endpoint: &'a str,
        via: Option<&'a str>,
    },
}

impl<'a> Lineage<'a> {
    /// Decodes a stored message. `header` looks up a header by its name.
    pub fn decode(
        topic: &'a str,
        key: Option<&'a str>,
        header: impl Fn(&str) -> Option<&'a str>,
    ) -> Lineage<'a> {
        match (CopyTopic::parse(topic), header(ORIGINAL_HEADER)) {
            (Some(CopyTopic::Subscriber { name, original }), Some(id)) => {
                Lineage::Copy { of: Original { id, topic: original, key }, subscriber: name }
            }
            (Some(CopyTopic::Endpoints { .. }), Some(id)) => Lineage::EndpointCopy {
                of: Original {
                    id,
                    topic: header(TOPIC_HEADER).unwrap_or(topic),
                    key: header(KEY_HEADER),
                },
                endpoint: key.unwrap_or_default(),
                via: header(VIA_HEADER),
            },
            _ => Lineage::Original,
        }
    }

    pub fn of(message: &'a Message) -> Lineage<'a> {
        Lineage::decode(&message.topic, message.key.as_deref(), |name| message.header(name))
    }

    /// Returns the message that this one is a copy of.
    pub fn original(self) -> Option<Original<'a>> {
        match self {
            Lineage::Original => None,
            Lineage::Copy { of, .. } | Lineage::EndpointCopy { of, .. } => Some(of),
        }
    }

    /// Returns the header that marks a copy of the message `id`, which also finds its copies in a
    /// search.
    pub fn header_of_copies(id: MessageId) -> (String, String) {
        (ORIGINAL_HEADER.into(), id.to_string())
    }

    /// Returns the stable ID of a subscriber's copy. Returns `None` for any other message, which
    /// can only have inherited the header.
    pub fn stable_id(
        topic: &'a str,
        header: impl Fn(&str) -> Option<&'a str>,
    ) -> Option<MessageId> {
        let id = header(STABLE_ID_HEADER)?
            .parse()
            .ok()
            .map(MessageId)
            .filter(|id| id.may_be_stable())?;
        matches!(Lineage::decode(topic, None, header), Lineage::Copy { .. }).then_some(id)
    }

    /// Returns the header that gives a copy its stable ID, which also finds it in a search.
    pub fn header_of_stable_id(id: MessageId) -> (String, String) {
        (STABLE_ID_HEADER.into(), id.to_string())
    }

    /// Returns whether a message is a tick, or has inherited the headers of one.
    pub fn is_from_tick(header: impl Fn(&str) -> Option<&'a str>) -> bool {
        header(SCHEDULED_AT_HEADER).is_some()
    }

    /// Returns a string to search for in order to find all copies.
    pub fn text_of_copies() -> &'static str {
        ORIGINAL_HEADER
    }

    /// Returns a string to search for in order to find all *dead-letter events*, the messages that
    /// the relay publishes to announce a dead letter.
    pub fn text_of_dead_letter_events() -> &'static str {
        DEAD_LETTER_HEADER
    }

    /// Returns the ID of the dead letter that a dead-letter event or its copy is about. Returns
    /// `None` for a follow-up of an event, although that inherits the header.
    pub fn dead_letter_of(header: impl Fn(&str) -> Option<&'a str>) -> Option<MessageId> {
        let id = header(DEAD_LETTER_HEADER)?;
        let is_follow_up = header(Draft::CAUSE_HEADER).is_some();
        if is_follow_up { None } else { id.parse().ok().map(MessageId) }
    }

    /// Returns the header that finds the endpoints' copies of the messages with this key.
    pub fn header_of_key(key: &str) -> (String, String) {
        (KEY_HEADER.into(), key.into())
    }
}

impl MessageId {
    /// Returns whether this could be a copy's stable ID, which is a version 8 UUID.
    pub fn may_be_stable(self) -> bool {
        self.0.get_version_num() == 8
    }

    /// Returns the timestamp in the first 48 bits of an ID that outboxd has generated. Milliseconds
    /// since the epoch.
    pub fn time_ms(self) -> i64 {
        (self.0.as_u128() >> 80) as i64
    }
}

impl Message {
    /// Returns the ID that handlers and targets see.
    pub fn shown_id(&self) -> MessageId {
        Lineage::stable_id(&self.topic, |name| self.header(name)).unwrap_or(self.id)
    }

    /// Returns the headers that handlers see. The stable ID and the replace key are hidden, because
    /// a handler that passes its headers on would give them to another message.
    pub fn shown_headers(&self) -> impl Iterator<Item = &(String, String)> {
        self.headers
            .iter()
            .filter(|(name, _)| name != STABLE_ID_HEADER && name != REPLACE_KEY_HEADER)
    }
}

/// The messages whose cancellation also applies to this one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ancestors {
    /// The message that this one is a copy of.
    pub original: Option<MessageId>,
    /// The subscriber's copy that this endpoint copy was made from.
    pub via: Option<MessageId>,
    /// The first message of a series of follow-ups with one topic and key. A cancel by that key
    /// ends the series.
    pub series: Option<MessageId>,
}

impl Ancestors {
    /// Takes the same arguments as [`Lineage::decode`].
    pub fn decode<'a>(
        topic: &'a str,
        key: Option<&'a str>,
        header: impl Fn(&str) -> Option<&'a str>,
    ) -> Ancestors {
        let id = |text: Option<&str>| text?.parse().ok().map(MessageId);
        let lineage = Lineage::decode(topic, key, &header);
        Ancestors {
            original: lineage.original().and_then(|of| of.message_id()),
            via: if let Lineage::EndpointCopy { via, .. } = lineage { id(via) } else { None },
            series: id(header(SERIES_HEADER)),
        }
    }
}

/// Returns the ID of the series that a follow-up of `cause` with this topic and key belongs to. It
/// only belongs to one if it has a key, and has the same topic and key as `cause` or as the
/// original that `cause` is a copy of.
pub(crate) fn series(cause: &Message, topic: &str, key: Option<&str>) -> Option<String> {
    let key = key?;
    let own_id = cause.id.to_string();
    let itself = Original { id: &own_id, topic: &cause.topic, key: cause.key.as_deref() };
    let mut candidates = [Some(itself), Lineage::of(cause).original()].into_iter().flatten();
    let previous =
        candidates.find(|candidate| candidate.topic == topic && candidate.key == Some(key))?;
    // If `cause` is in no series yet, the previous message is the first of a new one.
    Some(cause.header(SERIES_HEADER).unwrap_or(previous.id).into())
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::Payload;

    fn message(topic: &str, key: &str, headers: &[(&str, &str)]) -> Message {
        Message {
            id: MessageId(Uuid::max()),
            topic: topic.into(),
            key: Some(key.into()),
            payload: Payload::Bytes(vec![]),
            headers: headers
                .iter()
                .map(|(name, value)| (name.to_string(), value.to_string()))
                .collect(),
            created_at_ms: 0,
        }
    }

    #[test]
    fn a_copy_needs_both_its_topic_and_its_header() {
        let of = Original { id: "1", topic: "shop/orders", key: Some("7") };
        let endpoint = [
            (ORIGINAL_HEADER, "1"),
            (TOPIC_HEADER, "shop/orders"),
            (KEY_HEADER, "7"),
            (VIA_HEADER, "2"),
        ];

        for (message, lineage) in [
            (message("eu/orders", "7", &[]), Lineage::Original),
            (message("orders", "7", &[(ORIGINAL_HEADER, "1")]), Lineage::Original),
            (
                message("crm/shop/orders", "7", &[(ORIGINAL_HEADER, "1")]),
                Lineage::Copy { of, subscriber: "crm" },
            ),
            (
                message("hooks/@endpoints", "ep", &endpoint),
                Lineage::EndpointCopy { of, endpoint: "ep", via: Some("2") },
            ),
        ] {
            assert_eq!(Lineage::of(&message), lineage);
        }
    }

    #[test]
    fn only_a_subscribers_copy_is_shown_under_the_id_in_its_header() {
        const STABLE: &str = "00000000-0000-8000-8000-000000000007";
        let headers = [(STABLE_ID_HEADER, STABLE), (ORIGINAL_HEADER, "1")];
        let copy = message("crm/orders", "7", &headers);

        assert_eq!(copy.shown_id().to_string(), STABLE);
        assert_eq!(copy.shown_headers().count(), 1);
        for other in [
            message("eu/orders", "7", &headers[..1]),
            message("hooks/@endpoints", "ep", &headers),
            message("crm/orders", "7", &[(STABLE_ID_HEADER, "x"), headers[1]]),
        ] {
            assert_eq!(other.shown_id(), other.id);
        }
    }

    #[test]
    fn a_series_keeps_its_first_id_and_ends_with_another_topic_or_key() {
        let first = message("remind", "7", &[]);
        let later = message("remind", "7", &[(SERIES_HEADER, "1")]);
        let copy = message("mail/remind", "7", &[(ORIGINAL_HEADER, "2")]);

        assert_eq!(series(&first, "remind", Some("7")), Some(first.id.to_string()));
        assert_eq!(series(&later, "remind", Some("7")), Some("1".into()));
        assert_eq!(series(&copy, "remind", Some("7")), Some("2".into()));
        assert_eq!(series(&later, "remind", Some("8")), None);
        assert_eq!(series(&later, "paid", Some("7")), None);
    }
}
