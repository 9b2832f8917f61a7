//! Parses and matches the targets that bypass the proxy, in the syntax of `NO_PROXY`. It does no
//! I/O.

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;

use crate::guard::destination::{Host, parse_port, split_port};

/// `*`, a domain with its subdomains, an address or a network. A domain or an address may have a
/// port.
#[derive(Clone, Debug)]
pub struct ProxyException {
    /// The entry as the operator wrote it, for display.
    written: String,
    hosts: Hosts,
    port: Option<u16>,
}

#[derive(Clone, Debug)]
enum Hosts {
    All,
    /// The entry is not understood.
    None,
    Domain(String),
    Network(IpNet),
}

impl ProxyException {
    pub fn parse(text: &str) -> Result<ProxyException, String> {
        let (hosts, port) = parse(text).ok_or_else(|| {
            format!(r#"{text:?} is not a domain, an address or a network; write "example.com" or "10.0.0.0/8""#)
        })?;
        Ok(ProxyException { written: text.into(), hosts, port })
    }

    /// Parses an entry of the `NO_PROXY` variable. Other programs share that list and may use
    /// another syntax, so an entry that we don't understand matches nothing instead of failing.
    pub fn from_variable(text: &str) -> ProxyException {
        let (hosts, port) = parse(text).unwrap_or((Hosts::None, None));
        ProxyException { written: text.into(), hosts, port }
    }

    pub fn is_understood(&self) -> bool {
        !matches!(self.hosts, Hosts::None)
    }

    pub(super) fn matches(&self, host: &Host, port: u16) -> bool {
        let is_host = match (&self.hosts, host) {
            (Hosts::All, _) => true,
            (Hosts::Domain(domain), Host::Name(name)) => name
                .strip_suffix(domain.as_str())
                .is_some_and(|subdomain| subdomain.is_empty() || subdomain.ends_with('.')),
            (Hosts::Network(network), Host::Ip(ip)) => network.contains(&ip.to_canonical()),
            (Hosts::Domain(_), Host::Ip(_))
            | (Hosts::Network(_), Host::Name(_))
            | (Hosts::None, _) => false,
        };
        is_host && self.port.is_none_or(|own_port| own_port == port)
    }
}

fn parse(text: &str) -> Option<(Hosts, Option<u16>)> {
    if text == "*" {
        return Some((Hosts::All, None));
    }
    if let Ok(network) = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from))
    {
        return Some((Hosts::Network(network), None));
    }
    let (host, port) = split_port(text).ok()?;
    let hosts = match Host::parse(host.strip_prefix("*.").unwrap_or(host).trim_matches('.')).ok()? {
        Host::Name(name) => Hosts::Domain(name),
        Host::Ip(ip) => Hosts::Network(ip.into()),
    };
    Some((hosts, port.map(parse_port).transpose().ok()?))
}

impl fmt::Display for ProxyException {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_forms_of_no_proxy_are_understood() {
        for (exception, host, expected) in [
            ("*", "a.test", true),
            ("a.test", "a.test", true),
            ("A.test.", "b.a.test", true),
            (".a.test", "a.test", true),
            ("*.a.test", "b.a.test", true),
            ("a.test", "bada.test", false),
            ("a.test:443", "a.test", true),
            ("a.test:8443", "a.test", false),
            ("10.0.0.0/8", "10.1.2.3", true),
            ("10.0.0.1", "10.0.0.11", false),
            ("::1", "[::1]", true),
            ("[::1]:443", "[::1]", true),
        ] {
            let matches =
                ProxyException::parse(exception).unwrap().matches(&Host::parse(host).unwrap(), 443);

            assert_eq!(matches, expected, "{exception} {host}");
        }
        for wrong in ["", "10.*", "https://a.test", "10.0.0.0/33"] {
            assert!(ProxyException::parse(wrong).is_err(), "{wrong}");
        }
    }
}
