//! Resolves host names.
//!
//! The system's resolver blocks a thread and can't be cancelled. If no name server responds, that
//! lasts half a minute. Requests for the same name therefore share one lookup, so a tenant with a
//! broken name uses one thread however many messages it has. Nothing is cached: each new connection
//! sees the current addresses.

use std::collections::HashMap;
use std::future::Future;
use std::io;
use std::net::{IpAddr, ToSocketAddrs as _};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use outboxd_core::machine::Shortage;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, timeout_at};

use crate::call::error::EgressError;

/// The number of different names that one plugin version may look up at once. Each takes a thread.
const NAMES_MAX: usize = 128;

/// Turns a name into addresses. Tests use this to replace the system's resolver.
pub trait Resolve: Send + Sync {
    fn resolve<'a>(
        &'a self,
        name: &'a str,
    ) -> Pin<Box<dyn Future<Output = io::Result<Vec<IpAddr>>> + Send + 'a>>;
}

/// The machine's own resolver.
pub struct SystemResolver;

impl Resolve for SystemResolver {
    fn resolve<'a>(
        &'a self,
        name: &'a str,
    ) -> Pin<Box<dyn Future<Output = io::Result<Vec<IpAddr>>> + Send + 'a>> {
        Box::pin(async move {
            let name = name.to_owned();
            let (sender, found) = oneshot::channel();
            // Tokio's blocking pool is bounded and shared, so one plugin's stuck lookups would
            // delay those of others.
            std::thread::Builder::new().name("dns".into()).spawn(move || {
                sender.send((name.as_str(), 0).to_socket_addrs()).ok();
            })?;
            Ok(found.await.map_err(io::Error::other)??.map(|address| address.ip()).collect())
        })
    }
}

/// Tells the relay's own shortage from a name that can't be resolved.
fn explain(name: &str, error: &io::Error) -> EgressError {
    match Shortage::of_start(error) {
        Some(shortage) => shortage.into(),
        None => EgressError::Dns(format!("{name}: {error}")),
    }
}

type Lookup = Shared<BoxFuture<'static, Result<Vec<IpAddr>, EgressError>>>;

/// The DNS lookups that one plugin version has in flight.
pub struct Lookups {
    resolver: Arc<dyn Resolve>,
    in_flight: Mutex<HashMap<String, Lookup>>,
    slots: Arc<Semaphore>,
    names_max: usize,
}

impl Lookups {
    pub fn new(resolver: Arc<dyn Resolve>) -> Arc<Self> {
        Lookups::with_limit(resolver, NAMES_MAX)
    }

    /// Uses at most this many threads.
    pub fn with_limit(resolver: Arc<dyn Resolve>, threads: usize) -> Arc<Self> {
        let names_max = threads.min(NAMES_MAX);
        Arc::new(Lookups {
            resolver,
            in_flight: Mutex::default(),
            slots: Arc::new(Semaphore::new(names_max)),
            names_max,
        })
    }

    /// Returns at least one address of `name`, within `limit`.
    pub(crate) async fn resolve(
        self: &Arc<Self>,
        name: &str,
        limit: Duration,
    ) -> Result<Vec<IpAddr>, EgressError> {
        let until = Instant::now() + limit;
        let failed = |why: &str| EgressError::Dns(format!("{name}: {why}"));
        let running = self.in_flight.lock().get(name).cloned();
        let lookup = match running {
            Some(lookup) => lookup,
            None => match timeout_at(until, self.slots.clone().acquire_owned()).await {
                Ok(Ok(slot)) => self.start(name, slot),
                _ if self.names_max < NAMES_MAX => return Err(Shortage::Processes.into()),
                _ => {
                    return Err(failed(&format!(
                        "this plugin is still waiting for {NAMES_MAX} other names"
                    )));
                }
            },
        };
        match timeout_at(until, lookup).await {
            Err(_) => Err(failed("no name server responded in time")),
            Ok(Err(error)) => Err(error),
            Ok(Ok(ips)) if ips.is_empty() => Err(failed("it has no address")),
            Ok(Ok(ips)) => Ok(ips),
        }
    }

    /// Starts a lookup, unless another request started it while this one waited for its slot.
    fn start(self: &Arc<Self>, name: &str, slot: OwnedSemaphorePermit) -> Lookup {
        let spawn = || {
            let lookups = self.clone();
            let name = name.to_owned();
            // The task keeps the slot until the resolver returns, even if nobody waits any more. It
            // also keeps the resolver's thread from inheriting the low priority of a long-running
            // call.
            let task = tokio::spawn(async move {
                let running = RunningLookup { lookups, name, _slot: slot };
                let found = running.lookups.resolver.resolve(&running.name).await;
                found.map_err(|error| explain(&running.name, &error))
            });
            // Pass a panic on to the call, as if it had done the lookup itself.
            let found = task.map(|joined| {
                joined.unwrap_or_else(|error| match error.try_into_panic() {
                    Ok(panic) => std::panic::resume_unwind(panic),
                    Err(aborted) => Err(EgressError::Dns(aborted.to_string())),
                })
            });
            found.boxed().shared()
        };
        self.in_flight.lock().entry(name.to_owned()).or_insert_with(spawn).clone()
    }
}

/// Removes a lookup from `in_flight` and frees its slot when its task ends for any reason.
struct RunningLookup {
    lookups: Arc<Lookups>,
    name: String,
    _slot: OwnedSemaphorePermit,
}

impl Drop for RunningLookup {
    fn drop(&mut self) {
        self.lookups.in_flight.lock().remove(&self.name);
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::future::join_all;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(10);

    /// Responds after as many seconds as the name's first label says.
    #[derive(Default)]
    struct Slow(AtomicUsize);

    impl Resolve for Slow {
        fn resolve<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<Vec<IpAddr>>> {
            self.0.fetch_add(1, Ordering::SeqCst);
            let seconds = name.split('.').next().unwrap().parse().unwrap();
            tokio::time::sleep(Duration::from_secs(seconds))
                .map(|()| Ok(vec![Ipv4Addr::LOCALHOST.into()]))
                .boxed()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_lookup_may_take_as_long_as_the_request_allows() {
        let lookups = Lookups::new(Arc::new(Slow::default()));

        assert!(lookups.resolve("9.test", LIMIT).await.is_ok());
        assert_eq!(
            lookups.resolve("11.test", LIMIT).await,
            Err(EgressError::Dns("11.test: no name server responded in time".into()))
        );
    }

    #[tokio::test(start_paused = true)]
    async fn requests_for_a_silent_name_share_one_lookup_and_fail_no_other_name() {
        let resolver = Arc::new(Slow::default());
        let lookups = Lookups::new(resolver.clone());

        join_all((0..2 * NAMES_MAX).map(|_| lookups.resolve("60.test", LIMIT))).await;

        assert_eq!(resolver.0.load(Ordering::SeqCst), 1);
        assert!(lookups.resolve("0.test", LIMIT).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_finished_lookup_is_not_reused() {
        let resolver = Arc::new(Slow::default());
        let lookups = Lookups::new(resolver.clone());

        for _ in 0..2 {
            lookups.resolve("1.test", LIMIT).await.unwrap();
        }

        assert_eq!(resolver.0.load(Ordering::SeqCst), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn abandoned_lookups_count_until_the_resolver_returns() {
        let lookups = Lookups::new(Arc::new(Slow::default()));
        let names: Vec<String> = (0..NAMES_MAX).map(|n| format!("25.{n}.test")).collect();
        join_all(names.iter().map(|name| lookups.resolve(name, LIMIT))).await;

        let error = lookups.resolve("0.test", LIMIT).await.unwrap_err();

        assert!(error.to_string().ends_with("still waiting for 128 other names"), "{error}");
        assert!(lookups.resolve("0.test", LIMIT).await.is_ok());
    }
}
