//! The places of a cluster's keys, as its nodes tell them.

/// Another node to ask.
#[derive(Debug, PartialEq, Eq)]
pub struct Redirect {
    pub address: String,
    /// For this command only, and after `ASKING`: the key is on its way there.
    pub once: bool,
}

impl Redirect {
    /// Reads `MOVED 3999 10.0.0.7:6381`, or `ASK …`, said by the node at `asked`. A node that knows no name of the other one
    /// leaves it out: it is the same then, at another port.
    pub fn parse(error: &str, asked: &str) -> Option<Redirect> {
        let mut words = error.split(' ');
        let once = match words.next()? {
            "MOVED" => false,
            "ASK" => true,
            _ => return None,
        };
        let (host, port) = words.nth(1)?.rsplit_once(':')?;
        let host = match host {
            "" => asked.rsplit_once(':')?.0.to_owned(),
            address if address.contains(':') && !address.starts_with('[') => format!("[{address}]"),
            name => name.to_owned(),
        };
        Some(Redirect { address: format!("{host}:{port}"), once })
    }
}

/// The key under which a message is remembered. A cluster keeps it beside the stream, since the stream's name is its hash tag.
pub fn memory_key(stream: &str, id: &str) -> String {
    format!("{{{stream}}}:outboxd:{id}")
}

/// The same for a stream that has a hash tag in its own name, as in `events{eu}`: a cluster looks at that alone.
pub fn tagged_memory_key(stream: &str, id: &str) -> Option<String> {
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

        assert_eq!(Redirect::parse("MOVED 3999 10.0.0.7:6381", "redis.internal:6379"), moved("10.0.0.7:6381"));
        assert_eq!(Redirect::parse("MOVED 3999 :6381", "redis.internal:6379"), moved("redis.internal:6381"));
        assert_eq!(Redirect::parse("MOVED 3999 fd00::7:6381", "redis.internal:6379"), moved("[fd00::7]:6381"));
        let asked = Redirect { address: "b.internal:6379".into(), once: true };
        assert_eq!(Redirect::parse("ASK 3999 b.internal:6379", "redis.internal:6379"), Some(asked));
    }

    #[test]
    fn other_errors_lead_nowhere() {
        for error in
            ["", "MOVED", "MOVED 3999", "MOVED 3999 nowhere", "READONLY You can't write against a read only replica."]
        {
            assert_eq!(Redirect::parse(error, "redis.internal:6379"), None, "{error}");
        }
    }

    #[test]
    fn a_tag_in_the_streams_name_is_the_keys_too() {
        assert_eq!(memory_key("events", "7"), "{events}:outboxd:7");
        assert_eq!(tagged_memory_key("events{eu}.{x}", "7").unwrap(), "{eu}:events{eu}.{x}:outboxd:7");
        assert!(
            ["events", "events{}", "events{eu", "}events{"].iter().all(|name| tagged_memory_key(name, "7").is_none())
        );
    }
}
