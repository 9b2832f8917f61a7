//! Limits how often a peer may send a wrong token.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

/// Most different wrong tokens of one peer within [`WITHIN`]. Then even the right one is refused. A repeat is no guess, and
/// a client with an outdated token must not lock out the others behind its proxy.
const WRONG_MAX: usize = 10;
pub const WITHIN: Duration = Duration::from_secs(60);

/// Most peers that are remembered. Guesses from further ones are not counted, so that memory stays bounded.
const PEERS_MAX: usize = 10_000;

/// Wrong tokens by peer.
#[derive(Default)]
pub struct TokenRateLimit(Mutex<HashMap<IpAddr, Wrong>>);

struct Wrong {
    since: Instant,
    digests: HashSet<[u8; 32]>,
}

impl TokenRateLimit {
    /// Whether `peer` may send another token now.
    pub fn may(&self, peer: IpAddr) -> bool {
        let wrong = self.0.lock();
        wrong.get(&network(peer)).is_none_or(|wrong| wrong.digests.len() < WRONG_MAX || is_over(wrong))
    }

    /// Notes a wrong token of `peer`.
    pub fn wrong(&self, peer: IpAddr, authorization: &[u8]) {
        let mut wrong = self.0.lock();
        if wrong.len() >= PEERS_MAX {
            wrong.retain(|_, wrong| !is_over(wrong));
        }
        let peer = network(peer);
        if wrong.len() >= PEERS_MAX && !wrong.contains_key(&peer) {
            return;
        }
        let now = Instant::now();
        let entry = wrong.entry(peer).or_insert(Wrong { since: now, digests: HashSet::new() });
        if is_over(entry) {
            *entry = Wrong { since: now, digests: HashSet::new() };
        }
        entry.digests.insert(Sha256::digest(authorization).into());
    }
}

fn is_over(wrong: &Wrong) -> bool {
    wrong.since.elapsed() >= WITHIN
}

/// Joins the addresses of an IPv6 /64, since one host may use them all.
pub(crate) fn network(peer: IpAddr) -> IpAddr {
    match peer.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX)).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_guesses_waits_and_the_others_do_not() {
        let guesses = TokenRateLimit::default();
        for n in 0..WRONG_MAX {
            assert!(guesses.may(peer("192.0.2.1")));
            guesses.wrong(peer("192.0.2.1"), &n.to_le_bytes());
        }

        assert!(!guesses.may(peer("192.0.2.1")));
        assert!(guesses.may(peer("192.0.2.2")));
        tokio::time::advance(WITHIN).await;
        assert!(guesses.may(peer("192.0.2.1")));
        guesses.wrong(peer("192.0.2.1"), b"a");
        assert!(guesses.may(peer("192.0.2.1")), "the count starts again");
    }

    #[tokio::test]
    async fn the_addresses_of_one_network_count_as_one() {
        let guesses = TokenRateLimit::default();
        for n in 0..WRONG_MAX {
            guesses.wrong(peer(&format!("2001:db8::{n:x}")), &n.to_le_bytes());
        }

        assert!(!guesses.may(peer("2001:db8::ffff")));
        assert!(guesses.may(peer("2001:db8:0:1::1")));
        assert!(guesses.may(peer("::ffff:192.0.2.1")));
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_of_addresses_takes_no_more_memory() {
        let guesses = TokenRateLimit::default();
        for n in 0..u32::try_from(PEERS_MAX).unwrap() + 100 {
            guesses.wrong(IpAddr::V4(n.into()), b"a");
        }
        assert_eq!(guesses.0.lock().len(), PEERS_MAX);

        tokio::time::advance(WITHIN).await;
        guesses.wrong(peer("192.0.2.1"), b"a");

        assert_eq!(guesses.0.lock().len(), 1);
    }
}
