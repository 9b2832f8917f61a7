//! SSRF protection: decides which IP addresses a plugin may connect to.
//!
//! 1. The relay's own listeners and its database are always refused.
//! 2. A public address is allowed.
//! 3. Any other address must be in a granted private network, or be written literally in a grant.
//!
//! An IPv6 address can embed an IPv4 address, as in `::ffff:127.0.0.1`. The rules apply to each
//! embedded address too.

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use outboxd_base::ip::{embedded_ipv4, is_public, usable};
use outboxd_core::connection::SeenAddresses;

use super::destination::{Destination, Host, HostPattern};
use super::policy::ManifestName;

/// Checks the IP address of a connection, after its host name was resolved.
#[derive(Clone, Debug, Default)]
pub struct AddressGuard {
    /// Granted networks that are not public.
    pub private_networks: Vec<IpNet>,
    /// The relay's own listeners and the database, which are refused regardless of any grant.
    pub refused: Vec<SocketAddr>,
    /// The addresses that the database has moved to since the relay started. They are always
    /// refused too.
    pub database: SeenAddresses,
    /// The grants that name an IP address. A URL may use such an address with the granted scheme
    /// and port, but a host name that resolves to it gets no such exception.
    pub literals: Vec<HostPattern>,
    /// The manifest's name, for error messages.
    pub manifest: ManifestName,
    /// The private networks that outboxd.toml allows a manifest to grant, for error messages.
    pub grantable_networks: Vec<IpNet>,
    /// Whether customers choose the addresses, for error messages.
    pub is_for_endpoints: bool,
}

impl AddressGuard {
    /// Checks that a connection to `destination` may be opened at `address`; the error says why
    /// not.
    pub fn check_for(&self, destination: &Destination, address: SocketAddr) -> Result<(), String> {
        let is_literal = matches!(destination.host, Host::Ip(_));
        let is_granted_literally =
            is_literal && self.literals.iter().any(|pattern| pattern.matches(destination));
        if is_granted_literally {
            return self.check_refused(address);
        }
        self.check(address)
    }

    /// Returns those addresses of a name that may be tried. Fails if any of them is the relay's own
    /// listener or its database. One that fails `check` also refuses the whole name, unless
    /// all addresses of the other IP version are in granted private networks. So granting
    /// `127.0.0.1` allows `localhost`, although it also resolves to `::1` (see [`usable`]).
    pub(crate) fn usable(
        &self,
        addresses: Vec<SocketAddr>,
        check: impl Fn(SocketAddr) -> Result<(), String>,
    ) -> Result<Vec<SocketAddr>, String> {
        addresses.iter().try_for_each(|address| self.check_refused(*address))?;
        usable(addresses, check)
    }

    /// Fails if the address is the relay's own listener or its database. This is the only check for
    /// an address that is granted literally.
    pub(crate) fn check_refused(&self, address: SocketAddr) -> Result<(), String> {
        // `embedded_ipv4` also returns the address itself.
        if embedded_ipv4(address.ip()).into_iter().any(|ip| self.is_refused(ip, address.port())) {
            return Err(format!("{address} is the relay's own listener or its database"));
        }
        Ok(())
    }

    /// Checks that `address` is public or in a granted network, and isn't the relay's own listener
    /// or its database.
    pub fn check(&self, address: SocketAddr) -> Result<(), String> {
        self.check_with(address, |ip| self.how_to_grant(ip))
    }

    /// Like [`Self::check`], for a server of the broker `name`. Manifests don't apply to the
    /// relay's own connections, so the error points to outboxd.toml.
    pub fn check_broker(&self, name: &str, address: SocketAddr) -> Result<(), String> {
        self.check_with(address, |ip| {
            format!(
                "to allow it, add \"{ip}\" to private_networks of brokers.{name} in outboxd.toml"
            )
        })
    }

    fn check_with(
        &self,
        address: SocketAddr,
        how_to_grant: impl Fn(IpAddr) -> String,
    ) -> Result<(), String> {
        self.check_refused(address)?;
        for ip in embedded_ipv4(address.ip()) {
            if !is_public(ip) && !self.private_networks.iter().any(|network| network.contains(&ip))
            {
                return Err(format!("{address} is not a public address; {}", how_to_grant(ip)));
            }
        }
        Ok(())
    }

    /// Returns advice for an error: which line to add to which files in order to allow `ip`.
    fn how_to_grant(&self, ip: IpAddr) -> String {
        if self.is_for_endpoints {
            return super::policy::ENDPOINT_ADVICE.into();
        }
        let grantable = self.grantable_networks.iter().find(|network| network.contains(&ip));
        let network = grantable.copied().unwrap_or(IpNet::from(ip));
        let line = format!(
            "to allow it, add \"{network}\" to private_networks in [grants] of {}",
            self.manifest
        );
        match grantable {
            Some(_) => line,
            None => format!("{line}, and in [sandbox] of outboxd.toml"),
        }
    }

    /// Returns whether a connection to `ip` and `port` could reach the relay's own listener or its
    /// database.
    fn is_refused(&self, ip: IpAddr, port: u16) -> bool {
        let may_reach = |refused: &SocketAddr| {
            let refused_ip = refused.ip().to_canonical();
            // A listener on 0.0.0.0 or `::` may be reached through any private address.
            let reaches_wildcard = refused_ip.is_unspecified() && !is_public(ip);
            // A connection to 0.0.0.0 or `::` goes to this machine's loopback address.
            let reaches_loopback = refused_ip.is_loopback() && ip.is_unspecified();
            refused_ip == ip || reaches_wildcard || reaches_loopback
        };
        let matches = |refused: &SocketAddr| refused.port() == port && may_reach(refused);
        self.refused.iter().any(matches) || self.database.any(matches)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_admitted(guard: &AddressGuard, address: &str) -> bool {
        guard.check(SocketAddr::new(address.parse().expect(address), 443)).is_ok()
    }

    #[test]
    fn a_private_address_is_refused_in_every_notation() {
        let guard = AddressGuard::default();
        let private = "0.0.0.0 0.1.2.3 10.0.0.1 10.255.255.255 100.64.0.1 100.127.255.255 127.0.0.1 127.1.2.3 169.254.169.254 \
            169.254.0.1 168.63.129.16 172.16.0.1 172.31.255.255 192.0.0.1 192.0.2.1 192.88.99.1 192.168.0.1 198.18.0.1 198.19.255.255 \
            198.51.100.7 203.0.113.9 224.0.0.1 239.255.255.255 240.0.0.1 255.255.255.255 \
            :: ::1 ::2 ::127.0.0.1 ::8.8.8.8 ::ffff:127.0.0.1 ::ffff:10.0.0.1 ::ffff:169.254.169.254 ::ffff:0:127.0.0.1 \
            64:ff9b::7f00:1 64:ff9b::a9fe:a9fe 64:ff9b::10.1.2.3 64:ff9b:1::1 64:ff9b:1::8.8.8.8 2002:7f00:1:: 2002:a9fe:a9fe:: \
            2002:c0a8:101::1 2001:0:7f00:1:: 2001:0:808:808:0:0:80ff:fffe 2001:0:808:808:0:0:5601:5601 2001:db8::1 2001:2::1 \
            2001:10::1 2001:20::1 2001:1::1 3fff::1 fc00::1 fd00:ec2::254 fdff::1 fe80::1 fec0::1 ff02::1 ff0e::1 100::1 \
            4000::1 5f00::1 8000::1 2606:4700::5efe:127.0.0.1 2606:4700::0:5efe:10.0.0.1 2606:4700::200:5efe:192.168.1.1";
        for address in private.split_whitespace() {
            assert!(!is_admitted(&guard, address), "{address} was admitted");
        }
    }

    #[test]
    fn only_an_internal_name_may_have_an_address_family_that_is_not_granted() {
        let guard = AddressGuard {
            private_networks: vec!["127.0.0.0/24".parse().unwrap(), "fd00::/64".parse().unwrap()],
            refused: vec!["127.0.0.9:80".parse().unwrap()],
            ..AddressGuard::default()
        };
        let addresses =
            |ips: &str| ips.split(' ').map(|ip| SocketAddr::new(ip.parse().unwrap(), 80)).collect();

        for (found, expected) in [
            ("::1 127.0.0.1", Some("127.0.0.1")),
            ("10.0.0.1 fd00::1", Some("fd00::1")),
            ("fd00::1 127.0.0.1", Some("fd00::1 127.0.0.1")),
            ("::1 1.1.1.1", None),
            ("127.0.0.1 127.0.1.1", None),
            ("127.0.0.1 ::ffff:10.0.0.1", None),
            ("fd00::1 127.0.0.9", None),
            ("::1", None),
        ] {
            let usable = guard.usable(addresses(found), |address| guard.check(address));

            assert_eq!(usable.ok(), expected.map(addresses), "{found}");
        }
    }

    #[test]
    fn public_addresses_are_admitted() {
        let guard = AddressGuard::default();
        let public = "1.1.1.1 8.8.8.8 9.255.255.255 11.0.0.0 100.63.255.255 100.128.0.0 126.255.255.255 128.0.0.1 \
            169.253.255.255 169.255.0.1 172.15.255.255 172.32.0.1 192.0.1.1 192.167.1.1 192.169.1.1 198.17.1.1 198.20.1.1 \
            223.255.255.255 ::ffff:8.8.8.8 64:ff9b::8.8.8.8 2606:4700::1111 2a00:1450::1 2002:808:808::1 2001:4860:4860::8888";
        for address in public.split_whitespace() {
            assert!(
                is_admitted(&guard, address),
                "{address} was refused: {:?}",
                guard.check(SocketAddr::new(address.parse().unwrap(), 443))
            );
        }
    }

    #[test]
    fn only_a_granted_network_is_admitted_also_when_mapped_to_ipv6() {
        let guard = AddressGuard {
            private_networks: vec!["127.0.0.0/8".parse().unwrap()],
            ..AddressGuard::default()
        };

        assert!(is_admitted(&guard, "127.0.0.1"));
        assert!(is_admitted(&guard, "::ffff:127.0.0.1"));
        assert!(!is_admitted(&guard, "10.0.0.1"));
        assert!(!is_admitted(&guard, "::1"));
    }

    #[test]
    fn the_relays_own_listener_and_the_database_are_never_admitted() {
        let guard = AddressGuard {
            private_networks: vec!["0.0.0.0/0".parse().unwrap(), "::/0".parse().unwrap()],
            refused: vec![
                "127.0.0.1:443".parse().unwrap(),
                "10.0.0.5:443".parse().unwrap(),
                "[::1]:443".parse().unwrap(),
            ],
            ..AddressGuard::default()
        };

        for address in [
            "127.0.0.1",
            "::ffff:127.0.0.1",
            "0.0.0.0",
            "10.0.0.5",
            "64:ff9b::10.0.0.5",
            "::1",
            "::",
        ] {
            assert!(!is_admitted(&guard, address), "{address}");
        }
        assert!(is_admitted(&guard, "10.0.0.6"));
        assert!(guard.check("127.0.0.1:444".parse().unwrap()).is_ok());
    }

    #[test]
    fn a_wildcard_listener_is_refused_on_every_private_address() {
        let guard = AddressGuard {
            private_networks: vec!["0.0.0.0/0".parse().unwrap()],
            refused: vec!["0.0.0.0:443".parse().unwrap()],
            ..AddressGuard::default()
        };

        assert!(!is_admitted(&guard, "127.0.0.1"));
        assert!(!is_admitted(&guard, "192.168.1.7"));
    }

    #[test]
    fn an_address_that_is_granted_literally_is_reached_as_written_and_not_by_a_name() {
        let literals = vec![HostPattern::parse("http://127.0.0.1:9000").unwrap()];
        let guard = AddressGuard { literals, ..AddressGuard::default() };
        let reaches = |url: &str, address: &str| {
            let destination = Destination::of(&url.parse().unwrap()).unwrap();
            guard.check_for(&destination, address.parse().unwrap()).is_ok()
        };

        assert!(reaches("http://127.0.0.1:9000/", "127.0.0.1:9000"));
        assert!(!reaches("http://127.0.0.1:9001/", "127.0.0.1:9001"));
        assert!(!reaches("https://127.0.0.1:9000/", "127.0.0.1:9000"));
        assert!(!reaches("http://localhost:9000/", "127.0.0.1:9000"));
    }
}
