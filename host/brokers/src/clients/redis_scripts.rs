//! What Redis runs for a message: it adds an entry to a stream, or runs a list of commands. To skip
//! duplicates, the message's ID is also stored in a key that expires.

use redis::{Cmd, Value};

use crate::duplicates;
use crate::error::BrokerError;
use crate::message::Outgoing;
use crate::options::{Protocol, RedisOptions};
use crate::redis_write::RedisWrite;

/// A Lua script that adds an entry unless the message is a duplicate. `KEYS` are the stream and the
/// dedup key. `ARGV` are the dedup key's lifetime in milliseconds, the stream's length, and the
/// entry's fields.
///
/// A script is not rolled back, so the dedup key is written last: a key without its entry would
/// lose the message. The first line tests for the key with `SET … XX`, which also fails early if
/// the user may not write it.
const ADD_ONCE: &str = "\
if redis.call('set', KEYS[2], '', 'XX', 'KEEPTTL') then return 'duplicate' end
local entry = redis.call('xadd', KEYS[1], 'MAXLEN', '~', ARGV[2], '*', unpack(ARGV, 3))
redis.call('set', KEYS[2], '', 'PX', ARGV[1])
return entry";

/// Like [`ADD_ONCE`], for commands. `KEYS` are their keys, and then the dedup key unless its
/// lifetime is 0. `ARGV` are that lifetime, the hash and the field of each of the two
/// conditions, the type of each key, and each command after its number of words.
const WRITE_ONCE: &str = "\
local count, dedup, commands = #KEYS, ARGV[1] ~= '0' and KEYS[#KEYS], {}
if dedup then
  if redis.call('set', dedup, '', 'XX', 'KEEPTTL') then return 'duplicate' end
  count = count - 1
end
for i = 1, count do
  local found = ARGV[5 + i] ~= '' and redis.call('type', KEYS[i]).ok
  if found and found ~= 'none' and found ~= ARGV[5 + i] then
    return { err = 'WRONGTYPE the key ' .. KEYS[i] .. ' is a ' .. found .. ', not a ' .. ARGV[5 + i] }
  end
  if KEYS[i] == ARGV[4] and found == 'hash' and redis.call('hexists', ARGV[4], ARGV[5]) == 0 then return 'duplicate' end
end
if ARGV[2] ~= '' and redis.call('hexists', ARGV[2], ARGV[3]) == 1 then
  return { err = 'BUSY waiting while ' .. ARGV[2] .. ' has the field ' .. ARGV[3] }
end
local at = 6 + count
while ARGV[at] do
  local command = { unpack(ARGV, at + 1, at + ARGV[at]) }
  if redis.acl_check_cmd and not redis.acl_check_cmd(unpack(command)) then
    return { err = 'NOPERM this user may not run ' .. command[1] }
  end
  commands[#commands + 1], at = command, at + 1 + #command
end
for _, command in ipairs(commands) do redis.call(unpack(command)) end
if dedup then redis.call('set', dedup, '', 'PX', ARGV[1]) end
return 'written'";

pub(super) fn command_for(
    message: &Outgoing,
    options: &RedisOptions,
    is_cluster: bool,
) -> Result<Cmd, BrokerError> {
    let lifetime_ms = options.remember.as_millis() as u64;
    if RedisWrite::is_marked(message) {
        let lifetime_ms = options.remember_writes.as_millis() as u64;
        return write_once(
            &RedisWrite::parse(message.body())?,
            &message.id,
            lifetime_ms,
            is_cluster,
        );
    }
    let stream = &message.destination;
    let mut add = Cmd::new();
    match lifetime_ms {
        // Deduplication is turned off.
        0 => add.arg(("XADD", stream, "MAXLEN", "~", options.length, "*")),
        // 2 is the number of the script's `KEYS`.
        _ => add.arg((
            "EVAL",
            ADD_ONCE,
            2,
            stream,
            dedup_key(stream, &message.id, is_cluster)?,
            lifetime_ms,
            options.length,
        )),
    };
    for (name, value) in message.wire_headers(Protocol::Redis) {
        add.arg(&*name).arg(value);
    }
    add.arg("payload").arg(message.body());
    Ok(add)
}

fn write_once(
    write: &RedisWrite,
    id: &str,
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
    let dedup_key = (lifetime_ms > 0).then(|| dedup_key(last_key, id, is_cluster)).transpose()?;
    let keys = Vec::from_iter(write.keys.keys().chain(&dedup_key));
    let types = Vec::from_iter(write.keys.values().map(|key_type| key_type.unwrap_or_default()));
    let conditions =
        [&write.unless, &write.duplicate_until].map(|it| it.clone().unwrap_or_default());
    let mut eval = Cmd::new();
    eval.arg(("EVAL", WRITE_ONCE, keys.len(), keys, lifetime_ms, conditions.concat(), types));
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

pub(super) fn result_of(id: &str, reply: &Value) -> Result<(), BrokerError> {
    if matches!(reply, Value::BulkString(text) if text == b"duplicate") {
        duplicates::note(id);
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
