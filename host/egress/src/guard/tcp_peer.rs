//! Parses the entries of a manifest's `tcp` grant.

use std::fmt;

use super::destination::{Host, parse_port, split_port};

/// A peer for raw TCP connections: one host and one port, as in `redis.internal:6379`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TcpPeer {
    host: Host,
    port: u16,
}

impl TcpPeer {
    /// Parses one entry of `tcp`. Wildcards are not supported: each peer must be granted
    /// explicitly.
    pub fn parse(text: &str) -> Result<Self, String> {
        let advice = "write it as \"host:port\"";
        if text.contains("://") {
            return Err(format!("{text:?} has a scheme; {advice}"));
        }
        let (host, port) = split_port(text)?;
        let port = port.ok_or_else(|| format!("{text:?} names no port; {advice}"))?;
        Ok(TcpPeer { host: Host::parse(host)?, port: parse_port(port)? })
    }

    pub(crate) fn host(&self) -> &Host {
        &self.host
    }

    pub(crate) fn port(&self) -> u16 {
        self.port
    }

    pub(crate) fn is_named(&self, name: &str) -> bool {
        matches!(&self.host, Host::Name(peer_name) if peer_name == name)
    }
}

impl fmt::Display for TcpPeer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_one_host_and_one_port() {
        for text in
            ["redis.internal:6379", "10.0.0.7:4222", "[::1]:6379", "xn--bcher-kva.example:1"]
        {
            assert_eq!(TcpPeer::parse(text).map(|peer| peer.to_string()), Ok(text.to_owned()));
        }
        assert_eq!(TcpPeer::parse("REDIS:6379").unwrap().to_string(), "redis:6379");
    }

    #[test]
    fn malformed_and_ambiguous_peers_are_rejected() {
        for text in [
            "",
            ":",
            ":6379",
            "redis",
            "redis:",
            "redis:0",
            "redis:65536",
            "redis:+1",
            "redis:6379x",
            "redis:6379:6379",
            "redis://redis:6379",
            "tcp://redis:6379",
            "//redis:6379",
            "u@redis:6379",
            "redis:6379/0",
            "*:6379",
            "*.internal:6379",
            "redis:*",
            "127.1:6379",
            "0x7f.0.0.1:6379",
            "2130706433:6379",
            "0177.0.0.1:6379",
            "::1:6379",
            "[::1]6379",
            "[::1",
            "[127.0.0.1]:6379",
            "[fe80::1%25eth0]:6379",
            "redis .internal:6379",
            "redis\t:6379",
            "redis.:6379",
            "..:6379",
            "redis:６３７９",
            "ｒedis:6379",
            "127.0.0.1\u{3002}1:6379",
            "redis:6379 ",
        ] {
            assert!(TcpPeer::parse(text).is_err(), "{text:?} was read");
        }
    }
}
