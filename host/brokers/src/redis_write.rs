//! A list of write commands for Redis, which is the JSON body of a send.
//!
//! Redis doesn't roll back a script. So each command is checked here in full, and the script checks
//! the keys' types before its first write.

use std::collections::BTreeMap;

use outboxd_core::one_line;
use serde::Deserialize;

use crate::BrokerError;
use crate::surrogates::well_formed;

/// A plugin sends commands to its broker's name with this suffix. Unlike a header or a destination,
/// that name never comes from a producer, and no grant for streams covers it.
pub const BROKER_SUFFIX: &str = ":commands";

/// Every deduplication key contains this.
const RESERVED: &str = ":outboxd:";
const WORDS_MAX: usize = 1000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RedisWrite {
    pub commands: Vec<Vec<String>>,
    /// A hash and a field. Nothing is written while that field exists.
    pub unless: Option<[String; 2]>,
    /// A hash and a field. The write is a duplicate while that hash exists without the field.
    pub duplicate_until: Option<[String; 2]>,
    /// Each key, with the type that it must have if it exists.
    #[serde(skip)]
    pub keys: BTreeMap<String, Option<&'static str>>,
}

impl RedisWrite {
    pub fn parse(body: &[u8]) -> Result<RedisWrite, BrokerError> {
        let parsed = serde_json::from_slice(&well_formed(body)).map_err(|error| error.to_string());
        parsed.and_then(RedisWrite::checked).map_err(|why| {
            BrokerError::Refused(format!(
                "invalid commands for Redis: {}; see docs/reference/redis.md",
                one_line(&why, 300)
            ))
        })
    }

    fn checked(mut self) -> Result<RedisWrite, String> {
        if !(1..=WORDS_MAX).contains(&self.commands.iter().map(Vec::len).sum()) {
            return Err(format!("they must have 1 to {WORDS_MAX} words together"));
        }
        let conditions = self.unless.iter().chain(&self.duplicate_until);
        self.keys.extend(conditions.map(|[hash, _]| (hash.clone(), Some("hash"))));
        for command in &mut self.commands {
            let [name, _, ..] = &mut command[..] else {
                return Err("a command needs a name and a key".into());
            };
            name.make_ascii_uppercase();
            let (keys, key_type) = match is_delete(command) {
                true => (&command[1..], None),
                false => (&command[1..2], key_type(&command[0], &command[2..])?),
            };
            for key in keys {
                let known = self.keys.entry(key.clone()).or_default();
                if key_type.is_some_and(|key_type| *known.get_or_insert(key_type) != key_type) {
                    return Err(format!("they use the key {key:?} as two types"));
                }
            }
        }
        match self.keys.keys().find(|key| key.is_empty() || key.contains(RESERVED)) {
            Some(key) => {
                Err(format!("the key {key:?} is empty or contains {RESERVED:?}, which is reserved"))
            }
            None => Ok(self),
        }
    }

    /// Deleting twice does no harm, so it needs no deduplication key.
    pub fn only_deletes(&self) -> bool {
        self.commands.iter().all(|command| is_delete(command))
    }
}

fn is_delete(command: &[String]) -> bool {
    matches!(&*command[0], "DEL" | "UNLINK")
}

/// Checks the words after a command's key, and returns the type that the key needs.
fn key_type(name: &str, words: &[String]) -> Result<Option<&'static str>, String> {
    let is = |word: &String, expected: &str| word.eq_ignore_ascii_case(expected);
    let is_count = |word: &String| {
        word.parse()
            .is_ok_and(|number: u64| (1..1 << 48).contains(&number) && number.to_string() == *word)
    };
    let is_score =
        |word: &String| word == "0" || word == "0.0" || word.parse().is_ok_and(f64::is_normal);
    let are_pairs = |words: &[String]| !words.is_empty() && words.len().is_multiple_of(2);
    let (key_type, is_valid) = match (name, words) {
        ("EXPIRE" | "PEXPIRE", [time]) if is_count(time) => return Ok(None),
        ("SET", [_]) => ("string", true),
        ("SET", [_, unit, time]) => {
            ("string", (is(unit, "EX") || is(unit, "PX")) && is_count(time))
        }
        ("LPUSH" | "RPUSH", [_, ..]) => ("list", true),
        ("SADD" | "SREM", [_, ..]) => ("set", true),
        ("HSET", _) => ("hash", are_pairs(words)),
        ("HDEL", [_, ..]) => ("hash", true),
        ("ZADD", _) => ("zset", are_pairs(words) && words.iter().step_by(2).all(is_score)),
        ("ZREM", [_, ..]) => ("zset", true),
        ("XADD", [id, fields @ ..]) if id == "*" => ("stream", are_pairs(fields)),
        ("XADD", [trim, about, length, id, fields @ ..]) => (
            "stream",
            is(trim, "MAXLEN")
                && about == "~"
                && is_count(length)
                && id == "*"
                && are_pairs(fields),
        ),
        _ => ("", false),
    };
    if is_valid {
        Ok(Some(key_type))
    } else {
        Err(format!("{name:?} is not allowed, or not with these arguments"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn keys(commands: &str) -> Option<String> {
        let commands = Vec::from_iter(
            commands.split(';').map(|command| Vec::from_iter(command.split_whitespace())),
        );
        let write =
            RedisWrite::parse(json!({ "commands": commands }).to_string().as_bytes()).ok()?;
        Some(write.keys.into_keys().collect())
    }

    #[test]
    fn every_key_is_found() {
        assert_eq!(keys("del a b; SET c 1 ex 5; ZADD d 1.5 m; XADD e MAXLEN ~ 9 * f v; EXPIRE f 5; HSET a f v").unwrap(), "abcdef");
    }

    #[test]
    fn what_could_read_reach_another_key_or_fail_halfway_is_refused() {
        for commands in [
            "",
            "DEL",
            "DEL a;",
            "GET a",
            "EVAL a 0",
            "PUBLISH a b",
            "RENAME a b",
            "FLUSHALL SYNC",
            "SET a 1 GET",
            "SET a 1 EX 0",
            "SET a 1 EX +5",
            "HSET a f",
            "ZADD a nan m",
            "ZADD a 1e-999 m",
            "XADD a 1-1 f v",
            "LPUSH a",
            "LPUSH a 1; SADD a 1",
            "DEL a {a}:outboxd:7",
        ] {
            assert_eq!(keys(commands), None, "{commands}");
        }
    }
}
