//! Stands in for the sandbox and the HTTP client. It uses the real pacing of a call.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use outboxd_base::plugins::pacing::CallPacing;
use outboxd_base::plugins::{
    CallControl, CallResult, Handler, OpenBatch, PluginLimits, Route, Scaling,
};
use outboxd_core::failure::{Dependency, Previous, SlotUse};
use outboxd_core::pacing::{Destination, Reply};
use outboxd_core::{
    Admission, BatchLimits, Blame, Claim, Outcome, Reason, RetryPolicy, Target as Health,
};
use outboxd_fakes::{MemoryMessage, MemoryStore};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{sleep, sleep_until};

use super::cell::{BATCH, Shape};
use super::target::{FAST_RESPONSE, Response, Target};

/// The time to claim a message and start an instance.
const START: Duration = Duration::from_millis(2);
const BATCH_WAIT: Duration = Duration::from_millis(10);

struct Plugin {
    target: Arc<Target>,
    /// The messages that wait for a batch: first attempts, and retries.
    collected: [Mutex<Vec<Member>>; 2],
    batch_calls: Semaphore,
    /// As in the plugin host's collector, batches of retries can't take all of the calls.
    retry_calls: Semaphore,
}

type Member = (usize, oneshot::Sender<CallResult>);

/// Returns the plugin `name` of one relay.
pub fn route(name: &str, target: &Arc<Target>) -> Route {
    let cell = target.cell;
    let batch = (cell.shape == Shape::Batches).then_some(BatchLimits {
        count: BATCH,
        bytes: 1 << 20,
        wait: BATCH_WAIT,
        runs: false,
    });
    let scaling = Scaling { deadline: cell.timeout() + Duration::from_secs(2) };
    let scaling = cell.is_automatic().then_some(scaling);
    let batch_calls = Semaphore::new(cell.first_slots());
    Route {
        plugin: name.into(),
        handler: Arc::new(Plugin {
            target: target.clone(),
            collected: Default::default(),
            batch_calls,
            retry_calls: Semaphore::new(
                SlotUse { slots: cell.first_slots(), retries: 0 }.retry_room(),
            ),
        }),
        policy: Arc::new(RetryPolicy::default()),
        limits: PluginLimits {
            concurrency: cell.first_slots(),
            scaling,
            batch,
            has_several_servers: cell.shape == Shape::Endpoints
                || cell.has("hosts")
                || cell.has("wildcard"),
            at_most_once: cell.at_most_once,
            ..PluginLimits::default()
        },
        order: cell.order(),
        spacing: Duration::ZERO,
        admission: Admission::Open,
    }
}

/// Publishes each of the target's messages on time, for the plugin `name`.
pub async fn publish(name: &'static str, target: Arc<Target>, store: Arc<MemoryStore>) {
    publish_to_all(name, target, vec![store]).await;
}

pub fn topic(name: &str, shape: Shape) -> String {
    if shape == Shape::Endpoints { outboxd_core::endpoint_topic(name) } else { name.into() }
}

/// Returns which of several outboxes a message is in.
pub fn outbox_of(target: &Target, number: usize, outboxes: usize) -> usize {
    target.messages[number].key.unwrap_or(number) % outboxes
}

pub async fn publish_to_all(
    name: &'static str,
    target: Arc<Target>,
    stores: Vec<Arc<MemoryStore>>,
) {
    let topic = topic(name, target.cell.shape);
    for (number, message) in target.messages.iter().enumerate() {
        if message.published > 0.0 {
            sleep_until(target.started + Duration::from_secs_f64(message.published)).await;
        }
        let key = message.key.map(|key| key.to_string());
        stores[outbox_of(&target, number, stores.len())].put(MemoryMessage {
            topic: topic.clone(),
            key,
            payload: number.to_string().into(),
            ..MemoryMessage::default()
        });
    }
}

#[async_trait]
impl Handler for Plugin {
    async fn attempt(
        &self,
        claim: &Arc<Claim>,
        previous: &Previous,
        call: CallControl,
    ) -> CallResult {
        let number =
            String::from_utf8_lossy(claim.message.payload.as_bytes()).parse().expect("a number");
        let pacing = call.pacing.as_ref().expect("a new project is paced");
        if self.target.cell.shape != Shape::Batches {
            return self.call(&[number], claim.message.key.as_deref(), pacing).await;
        }
        let collected =
            || self.collected[usize::from(previous.is_retry)].lock().expect("not poisoned");
        let (respond, mut response) = oneshot::channel();
        collected().push((number, respond));
        sleep(BATCH_WAIT).await;
        loop {
            let slot = async {
                let retry_permit = self.retry_calls.acquire_many(previous.is_retry.into()).await;
                (retry_permit, self.batch_calls.acquire().await)
            };
            let _slot = tokio::select! {
                biased;
                result = &mut response => return result.unwrap_or_else(|_| interrupted()),
                slot = slot, if collected().iter().any(|(own, _)| *own == number) => slot,
            };
            let gate = call.batch_gate.as_ref().expect("the plugin takes batches");
            if collected().iter().any(|(own, _)| *own == number) {
                let is_full = collected().len() >= BATCH;
                gate.wait_for_paced_requests(OpenBatch { is_retry: previous.is_retry, is_full })
                    .await;
            }
            if !collected().iter().any(|(own, _)| *own == number) {
                continue;
            }
            let count = collected().len().min(BATCH);
            let (numbers, senders): (Vec<_>, Vec<_>) = collected().drain(..count).unzip();
            let mut result: CallResult = match gate.enter(count).await {
                Err(outcome) => CallResult::new(outcome),
                _permit => self.call(&numbers, None, &pacing.for_batch()).await,
            };
            result.batch_backoff = Some(Arc::default());
            for (number, respond) in numbers.into_iter().zip(senders) {
                let mut result = result.clone();
                if self.target.is_bad(number) && result.outcome == Outcome::Success {
                    result.outcome = retry();
                }
                respond.send(result).ok();
            }
        }
    }

    fn threads(&self) -> Option<tokio::runtime::Handle> {
        None
    }
}

impl Plugin {
    async fn call(&self, numbers: &[usize], key: Option<&str>, pacing: &CallPacing) -> CallResult {
        let cell = &self.target.cell;
        let has_own_path =
            cell.has("tenant") && !cell.has("hidden") && cell.shape != Shape::Batches;
        let tenant = self.target.messages[numbers[0]].tenant;
        let path = if has_own_path { tenant.to_string() } else { String::new() };
        let (server, to) =
            match key.filter(|_| cell.shape == Shape::Endpoints).map(Dependency::endpoint) {
                Some(endpoint) => (endpoint, Destination::endpoint(endpoint)),
                None => {
                    let origin = Dependency::origin(&if cell.has("hosts") { tenant } else { 0 });
                    (origin, Destination::new(origin, None, &path, key))
                }
            };
        let patience = cell.timeout() / 2;
        let send = async {
            sleep(START).await;
            if cell.has("twice") {
                let first = pacing
                    .begin(
                        Destination::new(Dependency::origin(&"crm"), None, "", key),
                        true,
                        patience,
                    )
                    .await;
                sleep(FAST_RESPONSE).await;
                pacing.end(first, Reply::Accepted);
            }
            if cell.at_most_once {
                pacing.admit_write(server).await;
            }
            let request = pacing.begin(to, true, patience).await;
            let response = self.target.request(numbers).await;
            pacing.end(
                request,
                response.status.map_or(Reply::Other, |status| {
                    Reply::of_http(status, response.retry_after.is_some())
                }),
            );
            response
        };
        let mut is_in_doubt = false;
        let Response { status, retry_after } = tokio::select! {
            biased;
            response = send => {
                is_in_doubt = cell.at_most_once && response.leaves_doubt();
                response
            }
            () = pacing.held_back() => {
                self.target.state().holds += numbers.len();
                Response { status: None, retry_after: None }
            }
        };
        let target = retry_after.map_or(
            if matches!(status, Some(..500)) { Health::Answered } else { Health::Failed },
            Health::AsksForRest,
        );
        let outcome = if status == Some(200) { Outcome::Success } else { retry() };
        let handled =
            CallResult { http_status: status, target, retry_after, ..CallResult::new(outcome) };
        let mut result = CallResult { paced: pacing.finish(false), ..handled };
        result.doubt = is_in_doubt.then(|| "the target may have acted".into());
        result.contacts.add(server);
        result
    }
}

/// The result of a call that the relay has stopped.
pub fn interrupted() -> CallResult {
    let error = "stopped".into();
    let outcome = Outcome::Fault { reason: Reason::Interrupted, error, blame: Blame::Host };
    CallResult::new(outcome)
}

fn retry() -> Outcome {
    Outcome::Retry { error: "refused".into(), after: None }
}
