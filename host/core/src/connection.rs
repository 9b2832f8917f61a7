//! Helpers for long-lived connections: their maximum age, and the addresses that a server has had.

use core::net::SocketAddr;
use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use crate::Jitter;

/// Returns how long a new connection may be used: 20 to 25 seconds.
///
/// Its replacement looks the host name up and reads the credentials again, so a DNS change or a
/// rotation takes effect within 30 seconds even if the old server keeps responding. The jitter
/// keeps a pool from reconnecting all at once.
pub fn age_max(jitter: Jitter) -> Duration {
    Duration::from_secs_f64(20.0 + 5.0 * jitter.share())
}

/// How long a broker's connection is used before it is replaced.
///
/// It is longer than [`age_max`] because each replacement costs Kafka a producer ID, which it
/// remembers for a day. To notice a change within 30 seconds anyway, the relay compares a broker's
/// addresses and credentials every 10 seconds.
pub const BROKER_AGE_MAX: Duration = Duration::from_secs(300);

/// Every address that a server has had since the relay started. The SSRF protection uses it to keep
/// plugins away from the database. Clones share the set.
#[derive(Clone, Debug, Default)]
pub struct SeenAddresses(Arc<RwLock<BTreeSet<SocketAddr>>>);

impl SeenAddresses {
    pub fn add(&self, addresses: impl IntoIterator<Item = SocketAddr>) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).extend(addresses);
    }

    pub fn any(&self, matches: impl FnMut(&SocketAddr) -> bool) -> bool {
        self.0.read().unwrap_or_else(PoisonError::into_inner).iter().any(matches)
    }
}
