//! Support for Redis Cluster: parses its redirects, and names keys so that they are stored on the
//! same node as their stream.

/// The node to send a command to.
#[derive(Debug, PartialEq, Eq)]
pub struct Redirect {
    pub address: String,
    /// True for an `ASK` redirect: the key is being migrated to this node. Only this command goes
    /// there, and `ASKING` must precede it.
    pub once: bool,
}

impl Redirect {
    /// Parses an error such as `MOVED 3999 10.0.0.7:6381` or `ASK …`, which came from the node at
    /// `current_address`. If the error has no host, it means another port on that node's host.
    pub fn parse(error: &str, current_address: &str) -> Option<Redirect> {
        let mut words = error.split(' ');
        let once = match words.next()? {
            "MOVED" => false,
            "ASK" => true,
            _ => return None,
        };
        let (host, port) = words.nth(1)?.rsplit_once(':')?;
        let host = match host {
            "" => current_address.rsplit_once(':')?.0.to_owned(),
            address if address.contains(':') && !address.starts_with('[') => format!("[{address}]"),
            name => name.to_owned(),
        };
        Some(Redirect { address: format!("{host}:{port}"), once })
    }
}

/// Returns the Redis key that records that a message was added. The stream's name is its hash tag,
/// so a cluster stores it on the same node as the stream.
pub fn dedup_key(stream: &str, id: &str) -> String {
    format!("{{{stream}}}:outboxd:{id}")
}

/// Like [`dedup_key`], for a stream whose name has a hash tag, such as `events{eu}`. A cluster then
/// hashes only that tag. Returns `None` if there is no tag.
pub fn tagged_dedup_key(stream: &str, id: &str) -> Option<String> {
    let (_, rest) = stream.split_once('{')?;
    let (tag, _) = rest.split_once('}').filter(|(tag, _)| !tag.is_empty())?;
    Some(format!("{{{tag}}}:{stream}:outboxd:{id}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_are_read_with_and_without_a_host() {
        let moved = |address: &str| Some(Redirect { address: address.into(), once: false });

        assert_eq!(
            Redirect::parse("MOVED 3999 10.0.0.7:6381", "redis.internal:6379"),
            moved("10.0.0.7:6381")
        );
        assert_eq!(
            Redirect::parse("MOVED 3999 :6381", "redis.internal:6379"),
            moved("redis.internal:6381")
        );
        assert_eq!(
            Redirect::parse("MOVED 3999 fd00::7:6381", "redis.internal:6379"),
            moved("[fd00::7]:6381")
        );
        let ask = Redirect { address: "b.internal:6379".into(), once: true };
        assert_eq!(Redirect::parse("ASK 3999 b.internal:6379", "redis.internal:6379"), Some(ask));
    }

    #[test]
    fn other_errors_are_not_redirects() {
        for error in [
            "",
            "MOVED",
            "MOVED 3999",
            "MOVED 3999 nowhere",
            "READONLY You can't write against a read only replica.",
        ] {
            assert_eq!(Redirect::parse(error, "redis.internal:6379"), None, "{error}");
        }
    }

    #[test]
    fn the_dedup_key_has_the_streams_hash_tag() {
        assert_eq!(dedup_key("events", "7"), "{events}:outboxd:7");
        assert_eq!(
            tagged_dedup_key("events{eu}.{x}", "7").unwrap(),
            "{eu}:events{eu}.{x}:outboxd:7"
        );
        assert!(
            ["events", "events{}", "events{eu", "}events{"]
                .iter()
                .all(|name| tagged_dedup_key(name, "7").is_none())
        );
    }
}
