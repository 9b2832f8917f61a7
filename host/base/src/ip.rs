//! Classifies IP addresses for the SSRF protection of both HTTP requests and broker connections.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// Returns the addresses of a name that may be tried. All of them have passed `check`.
///
/// One refused address refuses the name, since a mix of public and private addresses suggests an
/// attack. The exception is an internal dual-stack name such as `localhost`: if all its addresses
/// of one family are in granted private networks, the other family is ignored.
pub fn usable(
    addresses: Vec<SocketAddr>,
    check: impl Fn(SocketAddr) -> Result<(), String>,
) -> Result<Vec<SocketAddr>, String> {
    let (v4, v6): (Vec<_>, Vec<_>) =
        addresses.iter().partition(|address| address.ip().to_canonical().is_ipv4());
    let checked = v4.iter().chain(&v6).try_for_each(|address| check(*address));
    let Err(refusal) = checked else { return Ok(addresses) };
    // Try the exception. A private address passes `check` only if its network was granted.
    let is_granted_private =
        |address: &SocketAddr| !is_public(address.ip().to_canonical()) && check(*address).is_ok();
    [v4, v6]
        .into_iter()
        .find(|family| !family.is_empty() && family.iter().all(is_granted_private))
        .ok_or(refusal)
}

/// Returns the address itself, and each IPv4 address that a gateway could translate it to. SSRF
/// protection must allow all of them.
///
/// This covers IPv4-mapped and IPv4-compatible addresses, SIIT, NAT64, 6to4, Teredo and ISATAP.
pub fn embedded_ipv4(ip: IpAddr) -> Vec<IpAddr> {
    let IpAddr::V6(v6) = ip else { return vec![ip] };
    let segments = v6.segments();
    let low = ipv4_from_segments(segments[6], segments[7]);
    match segments {
        // ::1 and :: are not IPv4-compatible addresses, although they have that prefix.
        [0, 0, 0, 0, 0, 0, 0, 0 | 1] => vec![ip],
        // IPv4-mapped. The kernel sends these as IPv4, so only that address matters.
        [0, 0, 0, 0, 0, 0xffff, ..] => vec![low],
        // IPv4-compatible, and SIIT.
        [0, 0, 0, 0, 0, 0, ..] | [0, 0, 0, 0, 0xffff, 0, ..] => vec![ip, low],
        // NAT64.
        [0x64, 0xff9b, 0, 0, 0, 0, ..] | [0x64, 0xff9b, 1, ..] => vec![ip, low],
        // 6to4.
        [0x2002, high, next, ..] => vec![ip, ipv4_from_segments(high, next)],
        // Teredo has the server's address, and the client's with its bits inverted.
        [0x2001, 0, server, next, ..] => vec![
            ip,
            ipv4_from_segments(server, next),
            ipv4_from_segments(!segments[6], !segments[7]),
        ],
        // ISATAP.
        [_, _, _, _, 0 | 0x0200, 0x5efe, ..] => vec![ip, low],
        _ => vec![ip],
    }
}

fn ipv4_from_segments(high: u16, low: u16) -> IpAddr {
    let [a, b] = high.to_be_bytes();
    let [c, d] = low.to_be_bytes();
    IpAddr::V4(Ipv4Addr::new(a, b, c, d))
}

/// Whether an address belongs to the internet, and not to this machine, a private network or a
/// reserved range.
pub fn is_public(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => is_public_v4(ip),
        IpAddr::V6(ip) => is_public_v6(ip),
    }
}

fn is_public_v4(ip: Ipv4Addr) -> bool {
    !matches!(
        ip.octets(),
        [0 | 10 | 127, ..]                  // this network, private, loopback
        | [100, 64..=127, ..]               // carrier-grade NAT
        | [168, 63, 129, 16]                // Azure's host, as its machines see it
        | [169, 254, ..]                    // link-local: cloud metadata
        | [172, 16..=31, ..]
        | [192, 0, 0 | 2, _]                // protocol assignments, documentation
        | [192, 88, 99, _]                  // 6to4 relays
        | [192, 168, ..]
        | [198, 18 | 19, ..]                // benchmarks
        | [198, 51, 100, _]
        | [203, 0, 113, _]                  // documentation
        | [224..=255, ..] // multicast, reserved, broadcast
    )
}

fn is_public_v6(ip: Ipv6Addr) -> bool {
    match ip.segments() {
        // NAT64's well-known prefix. The caller also checks the IPv4 address in it
        // (`embedded_ipv4`).
        [0x64, 0xff9b, 0, 0, 0, 0, ..] => true,
        [0x2001, 0, ..] => true,           // Teredo, likewise
        [0x2001, 2..=0x01ff, ..] => false, // protocol assignments, benchmarks, ORCHID
        [0x2001, 1, ..] => false,
        [0x2001, 0xdb8, ..] => false,      // documentation
        [0x3fff, 0..=0x0fff, ..] => false, // documentation
        // Global unicast. The rest is loopback, unique local, link-local, site-local, multicast or
        // reserved.
        [first, ..] => (0x2000..=0x3fff).contains(&first),
    }
}
