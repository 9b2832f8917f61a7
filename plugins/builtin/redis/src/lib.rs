//! Adds each message to a Redis stream, without duplicates.

use outboxd_plugin::broker::{self, Outgoing, Protocol};
use outboxd_plugin::{Failure, Message, optional_setting, retry, setting};

outboxd_plugin::raw_handler!(deliver);

/// Settings that belong to the broker. Here they would have no effect.
const BROKER_SETTINGS: [&str; 5] = ["address", "length", "remember_seconds", "user", "password"];

fn deliver(message: &Message) -> Result<(), Failure> {
    if let Some(name) = BROKER_SETTINGS.into_iter().find(|name| optional_setting(name).is_some()) {
        return Err(retry(
            format!(
                "remove the setting `{name}`: define the server in [brokers] of outboxd.toml, and name it in `broker`"
            ),
            None,
        ));
    }
    let broker = &setting("broker")?;
    if broker::protocol_of(broker).is_some_and(|protocol| protocol != Protocol::Redis) {
        return Err(retry(
            format!("broker {broker:?} is not a Redis broker: use component = \"builtin:broker\""),
            None,
        ));
    }
    // The key is passed as a field, so that it comes after `topic`.
    let entry = Outgoing {
        destination: optional_setting("stream").unwrap_or_else(|| message.topic.clone()),
        key: None,
        id: Some(message.id.clone()),
        headers: fields(message),
        body: Some(message.payload.clone()),
    };
    broker::send(broker, &entry)
}

/// The fields of an entry between `id` and `payload`.
fn fields(message: &Message) -> Vec<(String, String)> {
    let mut fields = vec![("topic".into(), message.topic.clone())];
    fields.extend(message.key.clone().map(|key| ("key".into(), key)));
    fields.push(("created_at_ms".into(), message.created_at_ms.to_string()));
    fields.extend(
        message.is_binary().then(|| ("content_type".into(), message.content_type().into())),
    );
    fields
}
