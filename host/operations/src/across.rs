//! Asks many outboxes the same question, a few at a time. One that fails or hangs is reported, and says nothing
//! about the others: a pooler can have working and hung databases at one address.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use outboxd_store::StoreError;
use serde::Serialize;
use tokio::time::{Instant, timeout};

/// The most outboxes of one server that are asked at once.
const PER_SERVER_MAX: usize = 4;
/// The most outboxes that are asked at once.
const RUNNING_MAX: usize = 128;

/// An outbox, with whatever gives access to it.
#[derive(Clone)]
pub struct Target<S> {
    /// Empty if the configuration has a single `database`.
    pub name: String,
    /// Equal for the outboxes of one server. Empty for a file.
    pub server: String,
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

/// A set of outboxes. One that fails moves from `targets` to `unavailable`, so a second question does not wait for it again.
pub struct Across<S> {
    pub targets: Vec<Target<S>>,
    pub unavailable: Vec<Unavailable>,
    /// The longest wait for one outbox. Only set it for work that may be dropped halfway.
    pub patience: Option<Duration>,
    /// No outbox is asked after this time.
    pub deadline: Option<Instant>,
}

#[derive(Default)]
struct Server {
    /// Indexes of targets.
    waiting: VecDeque<usize>,
    running: usize,
}

impl<S: Clone> Across<S> {
    pub fn new(targets: Vec<Target<S>>, unavailable: Vec<Unavailable>) -> Self {
        Across { targets, unavailable, patience: None, deadline: None }
    }

    /// Runs `work` for each outbox, and passes the results to `take` as they come. Fails only if none responds.
    pub async fn each<T, Work>(
        &mut self,
        work: impl Fn(S) -> Work,
        mut take: impl FnMut(Target<S>, T),
    ) -> Result<(), StoreError>
    where
        Work: Future<Output = Result<T, StoreError>>,
    {
        let mut servers: BTreeMap<String, Server> = BTreeMap::new();
        for (index, target) in self.targets.iter().enumerate() {
            servers.entry(target.server.clone()).or_default().waiting.push_back(index);
        }
        let (mut running, mut failed) = (FuturesUnordered::new(), BTreeMap::new());
        loop {
            let is_late = self.deadline.is_some_and(|deadline| Instant::now() >= deadline);
            for server in servers.values_mut() {
                while !is_late
                    && running.len() < RUNNING_MAX
                    && server.running < PER_SERVER_MAX
                    && let Some(index) = server.waiting.pop_front()
                {
                    server.running += 1;
                    running.push(ask(index, work(self.targets[index].handle.clone()), self.patience));
                }
            }
            let Some((index, result)) = running.next().await else { break };
            let target = &self.targets[index];
            servers.entry(target.server.clone()).or_default().running -= 1;
            match result {
                Ok(found) => take(target.clone(), found),
                Err(error) => drop(failed.insert(index, error)),
            }
        }
        let error =
            || StoreError::Broken("the request timed out before it reached this outbox; select fewer outboxes".into());
        failed.extend(servers.into_values().flat_map(|server| server.waiting).map(|index| (index, error())));
        self.drop_failed(failed)
    }

    fn drop_failed(&mut self, failed: BTreeMap<usize, StoreError>) -> Result<(), StoreError> {
        for (index, target) in std::mem::take(&mut self.targets).into_iter().enumerate() {
            match failed.get(&index) {
                Some(error) => self.unavailable.push(Unavailable { outbox: target.name, error: error.to_string() }),
                None => self.targets.push(target),
            }
        }
        self.unavailable.sort();
        match (&self.unavailable[..], failed.into_values().next()) {
            _ if !self.targets.is_empty() => Ok(()),
            ([_], Some(error)) => Err(error),
            ([], _) => Err(StoreError::Unavailable("there is no outbox yet".into())),
            ([Unavailable { outbox, error }, ..], _) => {
                Err(StoreError::Unavailable(format!("no outbox responds; {outbox}: {error}")))
            }
        }
    }

    /// Returns the result of `work` for each outbox that responds, by name.
    pub async fn all<T, Work>(&mut self, work: impl Fn(S) -> Work) -> Result<Vec<Target<T>>, StoreError>
    where
        Work: Future<Output = Result<T, StoreError>>,
    {
        let mut all = Vec::new();
        self.each(work, |Target { name, server, .. }, handle| all.push(Target { name, server, handle })).await?;
        all.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(all)
    }

    /// Merges the outboxes' lists into the first `limit` items by `key`. The list of a single outbox keeps its order.
    pub async fn first<T, K: Ord, Work>(
        &mut self,
        limit: usize,
        key: fn(&T) -> K,
        work: impl Fn(S) -> Work,
    ) -> Result<Vec<Named<T>>, StoreError>
    where
        Work: Future<Output = Result<Vec<T>, StoreError>>,
    {
        let (mut first, is_alone) = (Vec::<Named<T>>::new(), self.targets.len() == 1);
        self.each(work, |target, items| {
            first.extend(items.into_iter().map(|item| Named { outbox: target.name.clone(), item }));
            if !is_alone {
                first.sort_by(|a, b| (key(&a.item), &a.outbox).cmp(&(key(&b.item), &b.outbox)));
            }
            first.truncate(limit);
        })
        .await?;
        Ok(first)
    }
}

async fn ask<T>(
    index: usize,
    work: impl Future<Output = Result<T, StoreError>>,
    patience: Option<Duration>,
) -> (usize, Result<T, StoreError>) {
    let result = match patience {
        Some(patience) => timeout(patience, work)
            .await
            .unwrap_or_else(|_| Err(StoreError::Unavailable(format!("no response within {} s", patience.as_secs())))),
        None => work.await,
    };
    (index, result)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(5);

    /// Outboxes whose handle is how long they take to respond.
    fn outboxes(servers: &[(&str, usize, Duration)]) -> Across<Duration> {
        let targets = servers.iter().flat_map(|&(server, count, handle)| {
            (0..count).map(move |number| Target { name: format!("{server}{number}"), server: server.into(), handle })
        });
        Across { patience: Some(PATIENCE), ..Across::new(targets.collect(), vec![]) }
    }

    async fn respond(after: Duration) -> Result<(), StoreError> {
        tokio::time::sleep(after).await;
        Ok(())
    }

    #[tokio::test(start_paused = true)]
    async fn a_frozen_server_holds_up_no_other() {
        let mut across = outboxes(&[("frozen", 1000, PATIENCE * 100), ("well", 1000, Duration::from_millis(1))]);
        let started = Instant::now();
        across.deadline = Some(started + PATIENCE);

        let found = across.all(respond).await.unwrap();

        assert_eq!((found.len(), across.unavailable.len()), (1000, 1000));
        assert!(found.iter().all(|target| target.server == "well"));
        assert!(started.elapsed() < PATIENCE * 2);
    }

    #[tokio::test(start_paused = true)]
    async fn hung_outboxes_do_not_condemn_their_server() {
        let mut across = outboxes(&[("a", 3 * PER_SERVER_MAX, PATIENCE * 100), ("a", 50, Duration::from_secs(1))]);

        assert_eq!(across.all(respond).await.unwrap().len(), 50);
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_gets_a_few_questions_at_a_time_until_the_deadline() {
        let mut across = outboxes(&[("a", 100, Duration::from_secs(1))]);
        across.deadline = Some(Instant::now() + Duration::from_millis(2500));
        let asked = Cell::new(0);

        let counted = |after| {
            asked.set(asked.get() + 1);
            respond(after)
        };
        across.all(counted).await.unwrap();

        assert_eq!(asked.get(), 3 * PER_SERVER_MAX);
        assert!(across.unavailable[0].error.contains("timed out"));
    }

    #[tokio::test(start_paused = true)]
    async fn it_is_an_error_if_none_responds() {
        let error = outboxes(&[("a", 2, PATIENCE * 2)]).all(respond).await.err().unwrap().to_string();

        assert!(error.contains("no outbox responds; a0: "), "{error}");
    }
}
