//! Adds each message to a Redis stream, without duplicates.
//!
//! With the setting `broker`, it sends through the relay's connection. With `address`, it connects
//! by itself (see `direct.rs`).

mod cluster;
mod direct;
mod resp;

use outboxd_plugin::broker::{self, Outgoing, Protocol};
use outboxd_plugin::{Failure, Message, optional_setting, retry, setting};

outboxd_plugin::raw_handler!(deliver);

/// The settings that only apply with `address`. With `broker`, they would have no effect.
const DIRECT_ONLY: [&str; 4] = ["length", "remember_seconds", "user", "password"];

fn deliver(message: &Message) -> Result<(), Failure> {
    let stream = optional_setting("stream").unwrap_or_else(|| message.topic.clone());
    match optional_setting("address") {
        Some(addresses) => direct::deliver(message, stream, &addresses),
        None => deliver_through_broker(message, stream, &setting("broker")?),
    }
}

fn deliver_through_broker(message: &Message, stream: String, broker: &str) -> Result<(), Failure> {
    if let Some(name) = DIRECT_ONLY.into_iter().find(|name| optional_setting(name).is_some()) {
        return Err(retry(
            format!("setting `{name}` has no effect with `broker`: use [brokers] of outboxd.toml"),
            None,
        ));
    }
    if broker::protocol_of(broker).is_some_and(|protocol| protocol != Protocol::Redis) {
        return Err(retry(
            format!("broker {broker:?} is not a Redis broker: use component = \"builtin:broker\""),
            None,
        ));
    }
    // The key is passed as a field, so that an entry's fields have the same order as with
    // `address`.
    let entry = Outgoing {
        destination: stream,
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
