//! Slows down guessing of the admin token. A peer that sends too many wrong tokens is locked out
//! for the rest of a fixed time window.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

/// After this many different wrong tokens within [`WINDOW`], even a right token is rejected
/// if it is short.
///
/// Repeats of the same token count once. Otherwise a client with an outdated token would lock out
/// all others behind the same proxy.
const WRONG_TOKENS_MAX: usize = 10;
pub const WINDOW: Duration = Duration::from_secs(60);

/// Most peers that are remembered. Guesses from further ones are not counted, so that memory stays
/// bounded.
const PEERS_MAX: usize = 10_000;

/// Wrong tokens by peer.
#[derive(Default)]
pub struct TokenRateLimit(Mutex<HashMap<IpAddr, WrongTokens>>);

struct WrongTokens {
    window_start: Instant,
    digests: HashSet<[u8; 32]>,
}

impl TokenRateLimit {
    /// Whether `peer` may send another token now.
    pub fn allows(&self, peer: IpAddr) -> bool {
        let peers = self.0.lock();
        peers
            .get(&network(peer))
            .is_none_or(|wrong| wrong.digests.len() < WRONG_TOKENS_MAX || has_expired(wrong))
    }

    /// Notes a wrong token of `peer`.
    pub fn record_wrong_token(&self, peer: IpAddr, authorization: &[u8]) {
        let mut peers = self.0.lock();
        if peers.len() >= PEERS_MAX {
            peers.retain(|_, wrong| !has_expired(wrong));
        }
        let peer = network(peer);
        if peers.len() >= PEERS_MAX && !peers.contains_key(&peer) {
            return;
        }
        let now = Instant::now();
        let entry =
            peers.entry(peer).or_insert(WrongTokens { window_start: now, digests: HashSet::new() });
        if has_expired(entry) {
            *entry = WrongTokens { window_start: now, digests: HashSet::new() };
        }
        entry.digests.insert(Sha256::digest(authorization).into());
    }
}

fn has_expired(wrong: &WrongTokens) -> bool {
    wrong.window_start.elapsed() >= WINDOW
}

/// Returns the address under which a peer is counted. For IPv6 that is its /64 network, since one
/// host can use all addresses in it.
pub(crate) fn network(peer: IpAddr) -> IpAddr {
    match peer.to_canonical() {
        IpAddr::V6(address) => {
            Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX)).into()
        }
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
    async fn only_the_peer_that_guesses_is_locked_out() {
        let limit = TokenRateLimit::default();
        for n in 0..WRONG_TOKENS_MAX {
            assert!(limit.allows(peer("192.0.2.1")));
            limit.record_wrong_token(peer("192.0.2.1"), &n.to_le_bytes());
        }

        assert!(!limit.allows(peer("192.0.2.1")));
        assert!(limit.allows(peer("192.0.2.2")));
        tokio::time::advance(WINDOW).await;
        assert!(limit.allows(peer("192.0.2.1")));
        limit.record_wrong_token(peer("192.0.2.1"), b"a");
        assert!(limit.allows(peer("192.0.2.1")), "the count starts again");
    }

    #[tokio::test]
    async fn the_addresses_of_one_network_count_as_one() {
        let limit = TokenRateLimit::default();
        for n in 0..WRONG_TOKENS_MAX {
            limit.record_wrong_token(peer(&format!("2001:db8::{n:x}")), &n.to_le_bytes());
        }

        assert!(!limit.allows(peer("2001:db8::ffff")));
        assert!(limit.allows(peer("2001:db8:0:1::1")));
        assert!(limit.allows(peer("::ffff:192.0.2.1")));
    }

    #[tokio::test(start_paused = true)]
    async fn the_number_of_remembered_peers_is_bounded() {
        let limit = TokenRateLimit::default();
        for n in 0..u32::try_from(PEERS_MAX).unwrap() + 100 {
            limit.record_wrong_token(IpAddr::V4(n.into()), b"a");
        }
        assert_eq!(limit.0.lock().len(), PEERS_MAX);

        tokio::time::advance(WINDOW).await;
        limit.record_wrong_token(peer("192.0.2.1"), b"a");

        assert_eq!(limit.0.lock().len(), 1);
    }
}
