//! Replaces a working connection when it is old, its credentials change, or a server's name moves
//! to another address. The new connection opens first. If that fails, messages continue on the old
//! one.
//!
//! Kafka needs care. A write that timed out may still arrive later, and Kafka rejects it only if
//! the newer writes came from the same client. So its connection is kept while such a late write is
//! possible, unless the credentials have changed.
//!
//! A [`Session`] is one connection with its statistics. The broker's [`Link`] holds the session
//! that sends currently use, and its `route` has the broker's settings.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use outboxd_base::outage::Outage;
use outboxd_core::connection::BROKER_AGE_MAX;
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

use super::connection::catch_panic;
use super::link::{Link, State};
use super::rejections::{LoginRejections, SecretsVersion};
use super::route::Route;
use super::session::Session;

/// Age, credentials and addresses are compared this often.
const INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reason {
    Credentials,
    Address,
    Age,
}

/// The addresses of each server in the URL. A failed lookup leaves its set empty.
type Addresses = Vec<BTreeSet<SocketAddr>>;

/// The last login that the broker rejected.
struct RejectedLogin {
    /// Identifies the secrets that the login used.
    secrets: SecretsVersion,
    /// The end of the delay before these secrets may be tried again.
    until: Instant,
    /// [`Session::send_count`] at that time.
    send_count: u64,
}

impl RejectedLogin {
    /// Whether it is too early to log in with `secrets`. Rejected secrets are tried again only
    /// after their delay, and only if the connection has been used since, so that an idle relay
    /// doesn't get the account locked.
    fn blocks_login(&self, secrets: SecretsVersion, old: &Session) -> bool {
        if self.secrets != secrets {
            return false;
        }
        let is_in_backoff = Instant::now() < self.until;
        let is_unused_since = self.send_count == old.send_count();
        is_in_backoff || is_unused_since
    }
}

/// Waits until `old` has been replaced in the link, and returns its successor.
pub(crate) async fn renew(link: &Link, old: &Session, name: &str) -> Arc<Session> {
    // Logs when renewals start to fail, and when they work again.
    let mut outage = Outage::new(format!("renewing the connection to broker {name:?}"));
    let mut dns_histories: Vec<DnsHistory> =
        look_up(&link.route).await.into_iter().map(DnsHistory::new).collect();
    let mut rejections = LoginRejections::default();
    let mut last_rejected = None::<RejectedLogin>;
    loop {
        sleep(INTERVAL).await;
        // The fingerprint is a hash of the user, the passwords and the TLS files as they are now.
        let reason = if link.route.options.fingerprint() != old.credentials {
            Reason::Credentials
        } else if any_has_moved(&mut dns_histories, &look_up(&link.route).await) {
            Reason::Address
        } else if old.opened.elapsed() >= BROKER_AGE_MAX {
            Reason::Age
        } else {
            continue;
        };
        let secrets = SecretsVersion::of(&link.route);
        let send_count = old.send_count();
        if !may_replace(old, reason)
            || last_rejected.as_ref().is_some_and(|login| login.blocks_login(secrets, old))
        {
            continue;
        }
        let new = match catch_panic(Session::open(link.route.clone())).await {
            Ok(new) => new,
            Err(error) => {
                outage.note(&error);
                // This is `None` unless the login was rejected or deferred, or the credential got
                // no token.
                let next_login_at = rejections.record(&link.route, secrets, &error);
                last_rejected =
                    next_login_at.map(|until| RejectedLogin { secrets, until, send_count });
                continue;
            }
        };
        outage.over();
        if hand_over(link, old, &new, reason).await {
            debug!(broker = name, ?reason, "renewed the connection");
            return new;
        }
    }
}

/// Whether `old` may be replaced now. New credentials never wait, because the old ones may already
/// be failing every send.
fn may_replace(old: &Session, reason: Reason) -> bool {
    match reason {
        Reason::Credentials => true,
        // `must_fence_late_write` is true while a late write to Kafka is possible.
        Reason::Address => !old.must_fence_late_write(),
        // An obstacle, such as RabbitMQ's memory alarm, is known only to this connection. A new one
        // to the same server would hide it until the next message runs into it.
        Reason::Age => !old.must_fence_late_write() && old.connection.obstacle().is_none(),
    }
}

/// Makes `new` the link's session. Returns false if that isn't safe yet.
async fn hand_over(link: &Link, old: &Session, new: &Arc<Session>, reason: Reason) -> bool {
    // On Kafka, a send that is in flight could still time out and become a late write. So wait
    // until none is in flight. New sends are blocked meanwhile, which is why the wait is short.
    let must_drain = old.connection.fences_late_writes();
    let drain_limit = link.route.options.timeout / 2;
    let drained_guard =
        if must_drain { timeout(drain_limit, link.in_flight.write()).await.ok() } else { None };
    let has_failed_to_drain = must_drain && drained_guard.is_none();
    if has_failed_to_drain && reason != Reason::Credentials {
        return false;
    }
    // Check again, because a send may have timed out since `renew` checked.
    if !may_replace(old, reason) {
        return false;
    }
    link.state.send_replace(State::Up(new.clone()));
    true
}

async fn look_up(route: &Route) -> Addresses {
    let found = join_all(
        route.options.servers.iter().map(|server| route.within_limit(route.resolve(server))),
    )
    .await;
    found.into_iter().map(|lookup| lookup.unwrap_or_default().into_iter().collect()).collect()
}

/// Records the latest lookups, and returns whether any server has moved.
fn any_has_moved(dns_histories: &mut [DnsHistory], found: &Addresses) -> bool {
    dns_histories.iter_mut().zip(found).for_each(|(history, found)| history.record(found));
    dns_histories.iter().any(|history| history.has_moved)
}

/// Tracks the lookups of one server's name, to detect that it has moved.
struct DnsHistory {
    /// The result of the first successful lookup. The connection may be using any of these.
    first: BTreeSet<SocketAddr>,
    /// The addresses of `first` that were missing from the last successful lookup.
    missing: BTreeSet<SocketAddr>,
    has_moved: bool,
}

impl DnsHistory {
    fn new(first: BTreeSet<SocketAddr>) -> DnsHistory {
        DnsHistory { first, missing: BTreeSet::new(), has_moved: false }
    }

    /// An address counts as gone after two lookups in a row, since some name servers return a
    /// changing subset.
    fn record(&mut self, found: &BTreeSet<SocketAddr>) {
        let has_lookup_failed = found.is_empty();
        if has_lookup_failed {
            return;
        }
        if self.first.is_empty() {
            self.first.clone_from(found);
            return;
        }
        let missing_now = &self.first - found;
        self.has_moved = missing_now.iter().any(|address| self.missing.contains(address));
        self.missing = missing_now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::{Connection, LATE_WRITE_MAX};
    use crate::{BrokerError, BrokerOptions, Outgoing};

    /// A connection that fences late writes, and whose sends time out.
    struct Fake {
        is_blocked: bool,
    }

    #[async_trait::async_trait]
    impl Connection for Fake {
        async fn send(&self, _: &Outgoing) -> Result<(), BrokerError> {
            sleep(Duration::from_secs(6)).await;
            Err(BrokerError::Unknown("timed out".into()))
        }

        async fn check(&self) -> Result<(), BrokerError> {
            Ok(())
        }

        fn is_lost(&self) -> bool {
            false
        }

        fn fences_late_writes(&self) -> bool {
            true
        }

        fn obstacle(&self) -> Option<BrokerError> {
            self.is_blocked.then(|| BrokerError::Unavailable("blocked".into()))
        }
    }

    #[test]
    fn an_obstacle_postpones_only_the_renewal_for_age() {
        let credentials = BrokerOptions::from_url("amqp://a").unwrap().fingerprint();
        let blocked = Session::new(Arc::new(Fake { is_blocked: true }), credentials);

        let allowed = [Reason::Age, Reason::Address, Reason::Credentials]
            .map(|reason| may_replace(&blocked, reason));

        assert_eq!(allowed, [false, true, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_producer_is_kept_while_a_write_may_still_arrive_unless_its_credentials_changed() {
        let options = BrokerOptions::from_url("kafka://127.0.0.1").unwrap();
        let [old, new] = [(); 2]
            .map(|()| Session::new(Arc::new(Fake { is_blocked: false }), options.fingerprint()));
        let link = Link::new(Route { options, guard: Arc::new(|_| Ok(())) });
        let message = Outgoing::default();
        link.state.send_replace(State::Up(old.clone()));

        let (_, in_flight) =
            tokio::join!(biased; link.send(&message), hand_over(&link, &old, &new, Reason::Age));
        let after_timeout = hand_over(&link, &old, &new, Reason::Address).await;
        let for_credentials = hand_over(&link, &old, &new, Reason::Credentials).await;
        sleep(LATE_WRITE_MAX).await;
        let later = hand_over(&link, &old, &new, Reason::Age).await;

        assert_eq!([in_flight, after_timeout, for_credentials, later], [false, false, true, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn rejected_secrets_are_tried_again_only_after_their_delay_and_for_a_connection_in_use() {
        let route = |url| Route {
            options: BrokerOptions::from_url(url).unwrap(),
            guard: Arc::new(|_| Ok(())),
        };
        let wrong = route("amqp://u:wrong@a");
        let changed = route("amqp://u:changed@a");
        let old = Session::new(Arc::new(Fake { is_blocked: false }), wrong.options.fingerprint());
        let secrets = SecretsVersion::of(&wrong);
        let delay = Duration::from_secs(60);
        let [soon, late] = [Duration::ZERO, delay].map(|delay| RejectedLogin {
            secrets,
            until: Instant::now() + delay,
            send_count: 0,
        });
        assert!(
            soon.blocks_login(secrets, &old)
                && !late.blocks_login(SecretsVersion::of(&changed), &old)
        );

        old.send(&Outgoing::default(), delay).await.ok();

        assert!(!soon.blocks_login(secrets, &old) && late.blocks_login(secrets, &old));
    }

    /// Whether a name has moved after these lookups, of which an empty one has failed.
    fn has_moved(lookups: &[&[u8]]) -> bool {
        let mut history = DnsHistory::new(BTreeSet::new());
        for hosts in lookups {
            history.record(
                &hosts.iter().map(|host| SocketAddr::from(([10, 0, 0, *host], 1))).collect(),
            );
        }
        history.has_moved
    }

    #[test]
    fn a_name_has_moved_when_two_lookups_in_a_row_lack_one_of_its_addresses() {
        assert!(has_moved(&[&[1], &[2], &[2]]));
        assert!(has_moved(&[&[1, 2], &[2], &[2, 3]]));
        assert!(!has_moved(&[&[1], &[2]]));
        assert!(!has_moved(&[&[1, 2], &[2, 3], &[1, 3]]));
    }

    #[test]
    fn a_failed_lookup_is_no_move_and_hides_none() {
        assert!(!has_moved(&[&[1], &[], &[]]));
        assert!(has_moved(&[&[], &[1], &[2], &[], &[2]]));
    }
}
