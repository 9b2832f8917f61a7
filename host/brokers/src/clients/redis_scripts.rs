//! What Redis runs for a message: it adds an entry to a stream, or runs a list of commands. To skip
//! duplicates, the message's ID is also stored in a key that expires.

use std::sync::{LazyLock, Once};

use redis::{Cmd, Value};

use crate::error::BrokerError;
use crate::message::Outgoing;
use crate::options::{Protocol, RedisOptions};
use crate::redis_write::RedisWrite;

static ADD_ONCE: LazyLock<String> = LazyLock::new(|| compact(include_str!("redis_add.lua")));
static WRITE_ONCE: LazyLock<String> = LazyLock::new(|| compact(include_str!("redis_write.lua")));

/// Removes comments and indentation, because Redis receives and hashes a script with each message.
fn compact(script: &str) -> String {
    Vec::from_iter(script.lines().map(str::trim).filter(|line| !line.starts_with("--"))).join("\n")
}

pub(super) fn command_for(
    message: &Outgoing,
    options: &RedisOptions,
    is_cluster: bool,
) -> Result<Cmd, BrokerError> {
    let lifetime_ms = options.remember.as_millis() as u64;
    if message.is_commands {
        let lifetime_ms = options.remember_writes.as_millis() as u64;
        return write_once(&RedisWrite::parse(message.body())?, message, lifetime_ms, is_cluster);
    }
    let stream = &message.destination;
    let mut add = Cmd::new();
    match options.length {
        Some(length) if lifetime_ms == 0 => add.arg(("XADD", stream, "MAXLEN", "~", length, "*")),
        length => {
            let dedup_key = dedup_key(stream, &message.dedup_id(), is_cluster)?;
            let keys = if lifetime_ms > 0 { &[stream, &dedup_key][..] } else { &[stream] };
            let length = length.map(|length| length.to_string()).unwrap_or_default();
            add.arg(("EVAL", &*ADD_ONCE, keys.len(), keys, lifetime_ms, length))
        }
    };
    for (name, value) in message.wire_headers(Protocol::Redis) {
        add.arg(&*name).arg(value);
    }
    add.arg("payload").arg(message.body());
    Ok(add)
}

fn write_once(
    write: &RedisWrite,
    message: &Outgoing,
    lifetime_ms: u64,
    is_cluster: bool,
) -> Result<Cmd, BrokerError> {
    let last_key = write.commands.last().map_or("", |command| &command[1]);
    let has_other_slot =
        |key: &&String| hash_tag(key).unwrap_or(key) != hash_tag(last_key).unwrap_or(last_key);
    if is_cluster && let Some(key) = write.keys.keys().find(has_other_slot) {
        return Err(BrokerError::Denied(format!(
            "on a cluster, {key:?} and {last_key:?} need the same slot; give them one hash tag, such as {{jobs}}"
        )));
    }
    let lifetime_ms = if write.only_deletes() { 0 } else { lifetime_ms };
    let dedup_key = (lifetime_ms > 0)
        .then(|| dedup_key(last_key, &message.dedup_id(), is_cluster))
        .transpose()?;
    let keys = Vec::from_iter(write.keys.keys().chain(&dedup_key));
    let types = Vec::from_iter(write.keys.values().map(|key_type| key_type.unwrap_or_default()));
    let conditions =
        [&write.unless, &write.duplicate_until].map(|it| it.clone().unwrap_or_default());
    let mut eval = Cmd::new();
    eval.arg(("EVAL", &*WRITE_ONCE, keys.len(), keys, lifetime_ms, conditions.concat()));
    eval.arg((message.dedup.is_undone, types));
    for command in &write.commands {
        eval.arg(command.len()).arg(command);
    }
    Ok(eval)
}

/// Returns the part of a key in braces, by which a cluster places it.
fn hash_tag(key: &str) -> Option<&str> {
    Some(key.split_once('{')?.1.split_once('}')?.0).filter(|tag| !tag.is_empty())
}

/// Returns the key that records a message's ID, such as `{orders}:outboxd:ID` for the key `orders`.
/// On a cluster, both are on the same node.
fn dedup_key(key: &str, id: &str, is_cluster: bool) -> Result<String, BrokerError> {
    match hash_tag(key) {
        // Hosted services have shards without calling themselves a cluster.
        Some(tag) => Ok(format!("{{{tag}}}:{key}:outboxd:{id}")),
        // A name with a closing brace can't be a hash tag.
        None if !is_cluster || !key.contains('}') => Ok(format!("{{{key}}}:outboxd:{id}")),
        None => Err(BrokerError::Refused(format!(
            "{key:?} has a brace that closes no hash tag; remove it"
        ))),
    }
}

pub(super) fn result_of(message: &Outgoing, mut reply: &Value) -> Result<(), BrokerError> {
    if let Some([entry, Value::BulkString(why)]) = reply.as_sequence() {
        static WARNING: Once = Once::new();
        WARNING.call_once(|| {
            tracing::warn!(
                "a Redis stream cannot be trimmed: {}; allow +xlen +xinfo|groups +xpending +xtrim on Redis 6.2 or later, or set the broker's length",
                outboxd_core::one_line(&String::from_utf8_lossy(why), 200)
            );
        });
        reply = entry;
    }
    if matches!(reply, Value::BulkString(text) if text == b"duplicate") {
        message.note_duplicate();
    }
    if is_stored(reply) {
        Ok(())
    } else {
        Err(BrokerError::Unknown("the reply does not confirm the write".into()))
    }
}

/// Whether a reply is the ID of a new entry, or a script's confirmation. A proxy may
/// send other replies.
fn is_stored(reply: &Value) -> bool {
    let text = redis::from_redis_value_ref::<String>(reply).unwrap_or_default();
    let is_number = |part: &str| part.parse::<u64>().is_ok();
    matches!(&*text, "duplicate" | "written")
        || text.split_once('-').is_some_and(|(ms, sequence)| is_number(ms) && is_number(sequence))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_is_stored_in_its_keys_slot_even_if_the_server_hides_its_shards() {
        for (key, tag) in [("{bull}:a:wait", "bull"), ("celery", "celery")] {
            assert_eq!(hash_tag(&dedup_key(key, "7", false).unwrap()), Some(tag));
        }
    }

    #[test]
    fn only_an_entry_or_a_known_id_counts_as_stored() {
        let text = |text: &str| Value::BulkString(text.into());

        assert!([text("1700000000000-0"), text("duplicate")].iter().all(is_stored));
        for reply in [
            Value::Nil,
            Value::Okay,
            Value::SimpleString("QUEUED".into()),
            Value::Int(1),
            text(""),
            text("-"),
        ] {
            assert!(!is_stored(&reply), "{reply:?}");
        }
    }
}
