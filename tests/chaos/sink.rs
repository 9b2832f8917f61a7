//! The HTTP target of the relays. It records every request and syncs it to disk before it responds,
//! so it never forgets a delivery that it has confirmed.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use fastrand::Rng;
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot};
use uuid::Uuid;

use crate::faults::milliseconds;
use crate::stage::lease;

/// The header `x-sender` has this text, and then the number of the process.
pub const SENDER: &str = "incarnation-";
/// The percentage of requests that are refused and have to come again.
const REFUSED_PERCENT: u64 = 2;
/// One request in this many takes longer than a lease.
const SLOW_EVERY: u64 = 50;

/// One message of a request.
#[derive(Clone, Debug)]
pub struct Delivery {
    pub id: Uuid,
    /// The number of the relay process that sent it.
    pub incarnation: u32,
    pub at: SystemTime,
    /// When the sink responded. `None` until then, and if the sender was gone by that time.
    pub responded_at: Option<SystemTime>,
    /// Whether the sink accepted the message, even if its response never arrived.
    pub accepted: bool,
}

/// Chooses the reaction to a request before it is recorded, given the message's ID and the sender's
/// incarnation. `poison.rs` uses it to kill the sender.
pub type Hook = Box<dyn Fn(Uuid, u32) -> Reaction + Send + Sync>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reaction {
    Accept,
    /// The sink responds with an error that is worth a retry.
    Refuse,
    /// The sink neither records the request nor responds.
    Hang,
}

/// The target's server, on threads of its own until it is dropped.
pub struct Sink {
    address: SocketAddr,
    shared: Arc<Shared>,
    runtime: Option<Runtime>,
}

struct Shared {
    log: Mutex<DeliveryLog>,
    writer: mpsc::UnboundedSender<(String, oneshot::Sender<()>)>,
    /// The longest response time, except for the occasional slow request.
    response_time_max: Duration,
    hook: Mutex<Option<Hook>>,
}

#[derive(Default)]
struct DeliveryLog {
    deliveries: Vec<Delivery>,
    accepted: HashSet<Uuid>,
    /// The number of times that each message came.
    times: HashMap<Uuid, u64>,
}

impl Sink {
    /// Starts a sink that writes its records to `file`, and usually responds within
    /// `response_time_max`.
    pub fn start(file: &Path, response_time_max: Duration) -> Sink {
        let file = File::create(file).expect("the sink's file");
        let (writer, received) = mpsc::unbounded_channel();
        std::thread::Builder::new()
            .name("sink writes".into())
            .spawn(move || write(file, received))
            .expect("a thread");
        let shared = Arc::new(Shared {
            log: Mutex::default(),
            writer,
            response_time_max,
            hook: Mutex::new(None),
        });

        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("sink")
            .enable_all()
            .build()
            .expect("a runtime");
        let listener =
            std::net::TcpListener::bind("127.0.0.1:0").expect("a free port of 127.0.0.1");
        listener.set_nonblocking(true).expect("non-blocking");
        let address = listener.local_addr().expect("an address");
        let app = Router::new().route("/", post(receive)).with_state(shared.clone());
        runtime.spawn(async move {
            let listener = tokio::net::TcpListener::from_std(listener).expect("a listener");
            axum::serve(listener, app).await
        });
        Sink { address, shared, runtime: Some(runtime) }
    }

    pub fn url(&self) -> String {
        format!("http://{}/", self.address)
    }

    pub fn hook(&self, hook: Hook) {
        *lock(&self.shared.hook) = Some(hook);
    }

    pub fn deliveries(&self) -> Vec<Delivery> {
        lock(&self.shared.log).deliveries.clone()
    }

    /// Returns the messages that a process has sent, and for which it has got no response.
    pub fn awaiting_response(&self, incarnation: u32) -> Vec<Uuid> {
        let is_open = |delivery: &&Delivery| {
            delivery.incarnation == incarnation && delivery.responded_at.is_none()
        };
        lock(&self.shared.log)
            .deliveries
            .iter()
            .filter(is_open)
            .map(|delivery| delivery.id)
            .collect()
    }

    /// Returns the time of the first delivery at or after `since` that `matches`.
    pub fn first_since(
        &self,
        since: SystemTime,
        matches: impl Fn(&Delivery) -> bool,
    ) -> Option<SystemTime> {
        let log = lock(&self.shared.log);
        log.deliveries
            .iter()
            .filter(|delivery| delivery.at >= since && matches(delivery))
            .map(|delivery| delivery.at)
            .min()
    }

    pub fn accepted_counter(&self) -> AcceptedCounter {
        AcceptedCounter(self.shared.clone())
    }
}

/// Counts the different messages that were accepted.
pub struct AcceptedCounter(Arc<Shared>);

impl AcceptedCounter {
    pub fn count(&self) -> usize {
        lock(&self.0.log).accepted.len()
    }
}

impl Drop for Sink {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

async fn receive(State(shared): State<Arc<Shared>>, headers: HeaderMap) -> StatusCode {
    let at = SystemTime::now();
    let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
    // A batch has several IDs, and its first decides what happens.
    let ids: Option<Vec<Uuid>> =
        header("webhook-id").and_then(|text| text.split(',').map(|id| id.parse().ok()).collect());
    let incarnation = header("x-sender").and_then(|text| text.strip_prefix(SENDER)?.parse().ok());
    let Some((ids, incarnation)) = ids.zip(incarnation) else { return StatusCode::BAD_REQUEST };
    let id = ids[0];
    let reaction =
        lock(&shared.hook).as_ref().map_or(Reaction::Accept, |hook| hook(id, incarnation));
    if reaction == Reaction::Hang {
        std::future::pending::<()>().await;
    }
    let (indexes, accepted, random) = {
        let mut log = lock(&shared.log);
        let earlier = log.times.entry(id).or_default();
        *earlier += 1;
        // The last bytes of an ID are random. With the count, each delivery of a message gets
        // another number.
        let random = Rng::with_seed(id.as_u128() as u64 ^ *earlier).u64(..);
        let accepted = reaction == Reaction::Accept && random % 100 >= REFUSED_PERCENT;
        let start = log.deliveries.len();
        let delivery = |&id| Delivery { id, incarnation, at, responded_at: None, accepted };
        log.deliveries.extend(ids.iter().map(delivery));
        if accepted {
            log.accepted.extend(&ids);
        }
        (start..log.deliveries.len(), accepted, random)
    };
    let (written, is_written) = oneshot::channel();
    let line = |id| format!("{},{id},{incarnation},{accepted}\n", milliseconds(at));
    let _ = shared.writer.send((ids.iter().map(line).collect(), written));
    let _ = is_written.await;
    tokio::time::sleep(response_time(random / 100, shared.response_time_max)).await;
    for delivery in &mut lock(&shared.log).deliveries[indexes] {
        delivery.responded_at = Some(SystemTime::now());
    }
    if accepted { StatusCode::NO_CONTENT } else { StatusCode::SERVICE_UNAVAILABLE }
}

/// Returns how long a response takes: usually up to `response_time_max`, and sometimes longer than
/// a lease, so that relays have to renew leases.
fn response_time(random: u64, response_time_max: Duration) -> Duration {
    if random.is_multiple_of(SLOW_EVERY) {
        return lease().mul_f64(1.5);
    }
    let max_ms = u64::try_from(response_time_max.as_millis()).unwrap_or(1).max(1);
    Duration::from_millis(random / SLOW_EVERY % max_ms)
}

/// Writes all deliveries that have arrived, and syncs once for all of them.
fn write(mut file: File, mut received: mpsc::UnboundedReceiver<(String, oneshot::Sender<()>)>) {
    while let Some((line, written)) = received.blocking_recv() {
        let mut text = line;
        let mut waiting = vec![written];
        while let Ok((line, written)) = received.try_recv() {
            text.push_str(&line);
            waiting.push(written);
        }
        file.write_all(text.as_bytes()).expect("the sink's file is written");
        file.sync_data().expect("the sink's file is synced");
        for written in waiting {
            let _ = written.send(());
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
