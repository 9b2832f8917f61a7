//! `graphile-drain DATABASE COUNT URL KEY BODY` sends signed webhooks from the crate
//! graphile_worker, with the settings of that crate's own benchmark.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant, UNIX_EPOCH};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use cpu_time::ProcessTime;
use graphile_worker::{
    IntoTaskHandlerResult, LocalQueueConfig, TaskHandler, WorkerContext, WorkerOptions,
};
use hmac::{Hmac, KeyInit as _, Mac as _};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Bytes;
use hyper::{Request, Uri};
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::TokioExecutor;
use serde::{Deserialize, Serialize};
use sqlx::postgres::PgPoolOptions;
use tokio::sync::Notify;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
static WEBHOOK: LazyLock<Webhook> = LazyLock::new(Webhook::new);
static LEFT: AtomicUsize = AtomicUsize::new(0);
static ALL_SENT: Notify = Notify::const_new();

const INTERVAL: Duration = Duration::from_millis(5);
const FILL: &str = "select count(*) from graphile_worker.add_jobs(array(
    select json_populate_record(null::graphile_worker.job_spec, json_build_object('identifier', 'send', 'payload', $2::json))
    from generate_series(1, $1::int)))";

#[derive(Deserialize, Serialize)]
struct SendWebhook {
    key: String,
    n: u64,
    note: String,
}

impl TaskHandler for SendWebhook {
    const IDENTIFIER: &'static str = "send";

    async fn run(self, context: WorkerContext) -> impl IntoTaskHandlerResult {
        WEBHOOK.post(*context.job().id()).await;
        if LEFT.fetch_sub(1, Relaxed) == 1 {
            ALL_SENT.notify_one();
        }
    }
}

struct Webhook {
    client: Client<HttpConnector, Full<Bytes>>,
    url: Uri,
    signer: Hmac<sha2::Sha256>,
    body: String,
}

impl Webhook {
    fn new() -> Webhook {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        Webhook {
            client: Client::builder(TokioExecutor::new()).build(connector),
            url: argument(3).parse().expect("a URL"),
            signer: Hmac::new_from_slice(argument(4).as_bytes()).expect("any length"),
            body: argument(5),
        }
    }

    async fn post(&self, id: i64) {
        let now = UNIX_EPOCH.elapsed().expect("after 1970").as_secs();
        let signature =
            self.signer.clone().chain_update(format!("{id}.{now}.{}", self.body)).finalize();
        let request = Request::post(&self.url)
            .header("content-type", "application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", now)
            .header(
                "webhook-signature",
                format!("v1,{}", BASE64_STANDARD.encode(signature.into_bytes())),
            )
            .body(Full::from(self.body.clone()));
        let response = self.client.request(request.expect("a request")).await.expect("a response");
        response.into_body().collect().await.expect("a body");
    }
}

fn argument(position: usize) -> String {
    std::env::args().nth(position).expect("usage: graphile-drain DATABASE COUNT URL KEY BODY")
}

#[tokio::main]
async fn main() {
    let count: i32 = argument(2).parse().expect("a count");
    LEFT.store(count as usize, Relaxed);
    let pool =
        PgPoolOptions::new().max_connections(20).connect(&argument(1)).await.expect("a database");
    let options = WorkerOptions::default()
        .pg_pool(pool.clone())
        .schema("graphile_worker")
        .define_job::<SendWebhook>()
        .listen_os_shutdown_signals(false)
        .concurrency(500)
        .poll_interval(INTERVAL)
        .complete_job_batch_delay(INTERVAL)
        .local_queue(LocalQueueConfig::default().with_size(5000));
    let worker = options.init().await.expect("a worker");
    sqlx::query(FILL).bind(count).bind(&WEBHOOK.body).execute(&pool).await.expect("jobs");
    for statement in ["vacuum analyze", "checkpoint"] {
        sqlx::raw_sql(statement).execute(&pool).await.expect("a superuser");
    }

    let started = Instant::now();
    let cpu = ProcessTime::now();
    tokio::select! {
        ended = worker.run() => panic!("the worker stopped early: {ended:?}"),
        sent = tokio::time::timeout(Duration::from_secs(600), ALL_SENT.notified()) => sent.expect("all were sent"),
    }
    let per_second = f64::from(count) / started.elapsed().as_secs_f64();
    let cpu = cpu.elapsed().as_micros() as f64 / f64::from(count);
    println!(r#"{{"per_second": {per_second}, "cpu": {cpu}}}"#);
    std::process::exit(0)
}
