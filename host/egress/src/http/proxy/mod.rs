//! The operator's outbound proxy. This file decides which connections go through it, and does no
//! I/O.
//!
//! Every connection through the proxy is a `CONNECT` tunnel, even for plain HTTP. The code for
//! pooling, resending and reading responses then works unchanged, and a plugin can never mistake
//! the proxy's error page for the target's response.
//!
//! By default, the relay resolves and checks a host name itself, and gives the proxy an address.
//! With `resolves_names`, the proxy gets the name instead.

mod exception;
mod rejections;
mod server;
pub(crate) mod tunnel;

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

pub use self::exception::ProxyException;
pub use self::server::Proxy;
use crate::guard::destination::{Destination, Host, Scheme};

/// The IPv6 address of EC2's metadata service, which is not link-local.
const EC2_METADATA: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254);

/// The settings of `[proxy]`. By default, every connection is direct.
#[derive(Clone, Debug, Default)]
pub struct Proxies {
    /// The proxy for `http://` targets.
    pub http: Option<Proxy>,
    /// The proxy for `https://` targets.
    pub https: Option<Proxy>,
    /// The targets that are reached directly.
    pub except: Vec<ProxyException>,
    /// The proxy resolves names, so SSRF protection for them is its job. Default false.
    pub resolves_names: bool,
}

impl Proxies {
    /// Returns the proxy if it should be given the destination's name, and resolve it itself.
    pub(crate) fn for_name(&self, destination: &Destination) -> Option<&Proxy> {
        let Host::Name(name) = &destination.host else { return None };
        // Localhost names are never passed on. The relay needs no name server for them, and they
        // could lead to its own listener.
        if self.resolves_names && !is_localhost(name) {
            self.for_destination(destination)
        } else {
            None
        }
    }

    /// Returns the proxy for one checked address of the destination, or `None` to connect directly.
    pub(crate) fn for_address(
        &self,
        destination: &Destination,
        address: SocketAddr,
    ) -> Option<&Proxy> {
        let proxy = self.for_destination(destination)?;
        let ip = address.ip().to_canonical();
        // Through a proxy on another machine, a link-local or loopback address would lead to that
        // machine's services and credentials. So a link-local address is always reached directly,
        // and a loopback address unless the proxy is on this machine.
        let is_this_machine = ip.is_loopback() || ip.is_unspecified();
        let is_wrong_through_proxy = is_this_machine && !is_loopback(&proxy.host);
        let is_excepted =
            self.except.iter().any(|exception| exception.matches(&Host::Ip(ip), address.port()));
        if is_link_local(ip) || is_wrong_through_proxy || is_excepted { None } else { Some(proxy) }
    }

    /// Returns the proxy for the destination's scheme, unless an exception matches the destination.
    pub fn for_destination(&self, destination: &Destination) -> Option<&Proxy> {
        let proxy = match destination.scheme {
            Scheme::Http => self.http.as_ref()?,
            Scheme::Https => self.https.as_ref()?,
        };
        let is_excepted = self
            .except
            .iter()
            .any(|exception| exception.matches(&destination.host, destination.port));
        if is_excepted { None } else { Some(proxy) }
    }
}

fn is_localhost(name: &str) -> bool {
    name == "localhost" || name.ends_with(".localhost")
}

fn is_loopback(host: &Host) -> bool {
    match host {
        Host::Name(name) => is_localhost(name),
        Host::Ip(ip) => ip.to_canonical().is_loopback(),
    }
}

fn is_link_local(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local() || ip == EC2_METADATA,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxies(url: &str, except: &[&str]) -> Proxies {
        let except = except.iter().map(|text| ProxyException::parse(text).unwrap()).collect();
        Proxies { https: Some(Proxy::parse(url).unwrap()), except, ..Proxies::default() }
    }

    fn destination(url: &str) -> Destination {
        Destination::of(&url.parse().unwrap()).unwrap()
    }

    fn is_proxied(proxies: &Proxies, url: &str, address: &str) -> bool {
        proxies.for_address(&destination(url), address.parse().unwrap()).is_some()
    }

    #[test]
    fn an_exception_applies_to_the_name_and_to_its_addresses() {
        let proxies = proxies("proxy.test:3128", &["internal.test", "10.0.0.0/8"]);

        assert!(is_proxied(&proxies, "https://a.test", "192.0.2.1:443"));
        assert!(!is_proxied(&proxies, "https://a.internal.test", "192.0.2.1:443"));
        assert!(!is_proxied(&proxies, "https://a.test", "10.1.2.3:443"));
        assert!(!is_proxied(&proxies, "http://a.test", "192.0.2.1:80"), "this scheme has no proxy");
    }

    #[test]
    fn an_address_of_this_machine_is_not_given_to_another() {
        let remote = proxies("proxy.test:3128", &[]);
        let local = proxies("localhost:3128", &[]);

        for address in ["127.0.0.1:443", "[::1]:443", "[::ffff:127.0.0.1]:443"] {
            assert!(!is_proxied(&remote, "https://a.test", address), "{address}");
            assert!(is_proxied(&local, "https://a.test", address), "{address}");
        }
        for address in ["169.254.0.1:443", "[fe80::1]:443"] {
            assert!(!is_proxied(&local, "https://a.test", address), "{address}");
        }
    }

    #[test]
    fn the_proxy_gets_a_name_only_if_the_check_is_delegated() {
        let checking = proxies("proxy.test:3128", &[]);
        let delegating = Proxies { resolves_names: true, ..checking.clone() };

        assert!(checking.for_name(&destination("https://a.test")).is_none());
        assert!(delegating.for_name(&destination("https://a.test")).is_some());
        for checked in ["https://10.0.0.1", "https://localhost", "https://a.localhost"] {
            assert!(delegating.for_name(&destination(checked)).is_none(), "{checked}");
        }
    }
}
