//! Runs the same query on many outboxes, a few at a time.
//!
//! An outbox that fails or hangs is reported as unavailable. The other outboxes of its server are
//! still queried, because a connection pooler can have working and hung databases at one address.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use outboxd_store::OutboxError;
use serde::Serialize;
use tokio::time::{Instant, timeout};

/// The most outboxes of one server that are queried at once.
const PER_SERVER_MAX: usize = 4;
/// The most outboxes that are queried at once, over all servers.
const RUNNING_MAX: usize = 128;

/// An outbox to query.
#[derive(Clone)]
pub struct Target<S> {
    /// Empty if the configuration has a single `database`.
    pub name: String,
    /// Identifies the database server. Empty for a SQLite file.
    pub server: String,
    /// Gives access to the outbox, as a store does. In the result of [`Across::all`], it holds the
    /// query's result instead.
    pub handle: S,
}

/// An outbox that is missing from a result.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, utoipa::ToSchema)]
pub struct Unavailable {
    pub outbox: String,
    pub error: String,
}

/// An item with the name of its outbox, which is empty and omitted with a single `database`.
#[derive(Clone, Debug, Serialize)]
pub struct Named<T> {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub outbox: String,
    #[serde(flatten)]
    pub item: T,
}

/// A set of outboxes. An outbox that fails moves from `targets` to `unavailable`, so that a second
/// query does not wait for it again.
pub struct Across<S> {
    pub targets: Vec<Target<S>>,
    pub unavailable: Vec<Unavailable>,
    /// The timeout for each outbox. Only set it for work that is safe to cancel halfway.
    pub patience: Option<Duration>,
    /// No query starts after this time.
    pub deadline: Option<Instant>,
}

/// The queries for one database server.
#[derive(Default)]
struct ServerQueue {
    /// The indexes in `targets` of the outboxes that have not been queried yet.
    waiting: VecDeque<usize>,
    running: usize,
}

impl<S: Clone> Across<S> {
    pub fn new(targets: Vec<Target<S>>, unavailable: Vec<Unavailable>) -> Self {
        Across { targets, unavailable, patience: None, deadline: None }
    }

    /// Runs `work` for each outbox, and passes each result to `on_result` as it arrives. Fails only
    /// if no outbox responds.
    pub async fn each<T, Work>(
        &mut self,
        work: impl Fn(S) -> Work,
        mut on_result: impl FnMut(Target<S>, T),
    ) -> Result<(), OutboxError>
    where
        Work: Future<Output = Result<T, OutboxError>>,
    {
        let mut servers: BTreeMap<String, ServerQueue> = BTreeMap::new();
        for (index, target) in self.targets.iter().enumerate() {
            servers.entry(target.server.clone()).or_default().waiting.push_back(index);
        }
        let mut queries = FuturesUnordered::new();
        let mut failed = BTreeMap::new();
        loop {
            // Start as many queries as the limits allow.
            let is_past_deadline = self.deadline.is_some_and(|deadline| Instant::now() >= deadline);
            for server in servers.values_mut() {
                while !is_past_deadline
                    && queries.len() < RUNNING_MAX
                    && server.running < PER_SERVER_MAX
                    && let Some(index) = server.waiting.pop_front()
                {
                    server.running += 1;
                    queries.push(run_with_timeout(
                        index,
                        work(self.targets[index].handle.clone()),
                        self.patience,
                    ));
                }
            }
            // Then wait for one to finish, which makes room for the next.
            let Some((index, result)) = queries.next().await else { break };
            let target = &self.targets[index];
            servers.entry(target.server.clone()).or_default().running -= 1;
            match result {
                Ok(found) => on_result(target.clone(), found),
                Err(error) => {
                    failed.insert(index, error);
                }
            }
        }
        // Outboxes are still waiting only if the deadline has passed.
        for index in servers.into_values().flat_map(|server| server.waiting) {
            let why = "the request timed out before it reached this outbox; select fewer outboxes";
            failed.insert(index, OutboxError::broken(why));
        }
        self.mark_unavailable(failed)
    }

    /// Moves the outboxes that failed to `unavailable`, and returns an error if no outbox is left.
    /// `failed` has their errors by index in `targets`.
    fn mark_unavailable(
        &mut self,
        failed: BTreeMap<usize, OutboxError>,
    ) -> Result<(), OutboxError> {
        for (index, target) in std::mem::take(&mut self.targets).into_iter().enumerate() {
            match failed.get(&index) {
                Some(error) => self
                    .unavailable
                    .push(Unavailable { outbox: target.name, error: error.to_string() }),
                None => self.targets.push(target),
            }
        }
        self.unavailable.sort();
        if !self.targets.is_empty() {
            return Ok(());
        }
        let first_error = failed.into_values().next();
        match (&self.unavailable[..], first_error) {
            // The error of the only outbox is passed on unchanged.
            ([_], Some(error)) => Err(error),
            ([], _) => Err(OutboxError::unavailable("there is no outbox yet")),
            ([Unavailable { outbox, error }, ..], _) => {
                Err(OutboxError::unavailable(format!("no outbox responds; {outbox}: {error}")))
            }
        }
    }

    /// Runs `work` for each outbox, and returns the results sorted by the outbox's name.
    pub async fn all<T, Work>(
        &mut self,
        work: impl Fn(S) -> Work,
    ) -> Result<Vec<Target<T>>, OutboxError>
    where
        Work: Future<Output = Result<T, OutboxError>>,
    {
        let mut all = Vec::new();
        self.each(work, |Target { name, server, .. }, result| {
            all.push(Target { name, server, handle: result })
        })
        .await?;
        all.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(all)
    }

    /// Merges the lists that `work` returns, and keeps the first `limit` items when sorted by
    /// `key`. With a single outbox, the list is not sorted again.
    pub async fn first<T, K: Ord, Work>(
        &mut self,
        limit: usize,
        key: fn(&T) -> K,
        work: impl Fn(S) -> Work,
    ) -> Result<Vec<Named<T>>, OutboxError>
    where
        Work: Future<Output = Result<Vec<T>, OutboxError>>,
    {
        let mut first = Vec::<Named<T>>::new();
        let is_single_outbox = self.targets.len() == 1;
        self.each(work, |target, items| {
            first.extend(items.into_iter().map(|item| Named { outbox: target.name.clone(), item }));
            if !is_single_outbox {
                first.sort_by(|a, b| (key(&a.item), &a.outbox).cmp(&(key(&b.item), &b.outbox)));
            }
            first.truncate(limit);
        })
        .await?;
        Ok(first)
    }
}

/// Returns `index` with the result, so that the caller knows which outbox has responded.
async fn run_with_timeout<T>(
    index: usize,
    work: impl Future<Output = Result<T, OutboxError>>,
    patience: Option<Duration>,
) -> (usize, Result<T, OutboxError>) {
    let result = match patience {
        Some(patience) => timeout(patience, work).await.unwrap_or_else(|_| {
            Err(OutboxError::unavailable(format!("no response within {} s", patience.as_secs())))
        }),
        None => work.await,
    };
    (index, result)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);

    /// Outboxes whose handle is how long they take to respond.
    fn outboxes(servers: &[(&str, usize, Duration)]) -> Across<Duration> {
        let targets = servers.iter().flat_map(|&(server, count, handle)| {
            (0..count).map(move |number| Target {
                name: format!("{server}{number}"),
                server: server.into(),
                handle,
            })
        });
        Across { patience: Some(TIMEOUT), ..Across::new(targets.collect(), vec![]) }
    }

    async fn respond(after: Duration) -> Result<(), OutboxError> {
        tokio::time::sleep(after).await;
        Ok(())
    }

    #[tokio::test(start_paused = true)]
    async fn a_hung_server_does_not_delay_other_servers() {
        let mut across =
            outboxes(&[("hung", 1000, TIMEOUT * 100), ("healthy", 1000, Duration::from_millis(1))]);
        let started = Instant::now();
        across.deadline = Some(started + TIMEOUT);

        let found = across.all(respond).await.unwrap();

        assert_eq!((found.len(), across.unavailable.len()), (1000, 1000));
        assert!(found.iter().all(|target| target.server == "healthy"));
        assert!(started.elapsed() < TIMEOUT * 2);
    }

    #[tokio::test(start_paused = true)]
    async fn hung_outboxes_do_not_fail_the_other_outboxes_of_their_server() {
        let mut across = outboxes(&[
            ("a", 3 * PER_SERVER_MAX, TIMEOUT * 100),
            ("a", 50, Duration::from_secs(1)),
        ]);

        assert_eq!(across.all(respond).await.unwrap().len(), 50);
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_gets_a_few_queries_at_a_time_until_the_deadline() {
        let mut across = outboxes(&[("a", 100, Duration::from_secs(1))]);
        across.deadline = Some(Instant::now() + Duration::from_millis(2500));
        let queried = Cell::new(0);

        let counted = |after| {
            queried.set(queried.get() + 1);
            respond(after)
        };
        across.all(counted).await.unwrap();

        assert_eq!(queried.get(), 3 * PER_SERVER_MAX);
        assert!(across.unavailable[0].error.contains("timed out"));
    }

    #[tokio::test(start_paused = true)]
    async fn the_query_fails_if_no_outbox_responds() {
        let error =
            outboxes(&[("a", 2, TIMEOUT * 2)]).all(respond).await.err().unwrap().to_string();

        assert!(error.contains("no outbox responds; a0: "), "{error}");
    }
}
