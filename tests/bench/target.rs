//! A receiver of webhooks. It has its own thread, so that its CPU time can be subtracted from the
//! senders'.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hmac::{Hmac, KeyInit as _, Mac as _};
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;

use crate::cpu;

pub const KEY: &str = "the benchmark's key of 32 bytes.";
/// Starts the query of requests that have no signature. It may continue with `&takes=MILLISECONDS`
/// and `&accepts=REQUESTS`.
pub const UNSIGNED: &str = "unsigned";
/// One signature in this many is checked: the target shares its cores with the senders.
const CHECK_EVERY: u64 = 100;

pub struct Target {
    pub url: String,
    thread: i32,
    counts: Arc<Counts>,
}

#[derive(Default)]
struct Counts {
    received: AtomicU64,
    refused: AtomicU64,
    in_flight: AtomicU64,
}

impl Target {
    /// Starts a target that serves until the process ends.
    pub fn start() -> Target {
        let (sender, receiver) = mpsc::channel();
        std::thread::Builder::new()
            .name("target".into())
            .spawn(move || serve(sender))
            .expect("a thread");
        receiver.recv().expect("the target starts")
    }

    pub fn cpu(&self) -> Duration {
        cpu::of_process(self.thread)
    }

    /// Returns the number of accepted requests since the previous call, and resets it.
    pub fn take_received(&self) -> u64 {
        self.counts.received.swap(0, Relaxed)
    }

    pub fn refused(&self) -> u64 {
        self.counts.refused.load(Relaxed)
    }
}

#[tokio::main(flavor = "current_thread")]
async fn serve(sender: mpsc::Sender<Target>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let url = format!("http://{}/hook", listener.local_addr().expect("an address"));
    let folder = std::fs::read_link("/proc/thread-self").expect("Linux");
    let thread =
        folder.file_name().and_then(|id| id.to_str()?.parse().ok()).expect("a thread's id");
    let counts = Arc::<Counts>::default();
    sender.send(Target { url, thread, counts: counts.clone() }).expect("the benchmark waits");
    while let Ok((stream, _)) = listener.accept().await {
        let counts = counts.clone();
        let service = hyper::service::service_fn(move |request| respond(request, counts.clone()));
        tokio::spawn(
            hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service),
        );
    }
}

async fn respond(
    request: Request<Incoming>,
    counts: Arc<Counts>,
) -> hyper::Result<Response<String>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await?.to_bytes();
    let query = head.uri.query().unwrap_or_default();
    let option =
        |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name)?.parse::<u64>().ok());
    if option("accepts=").is_some_and(|most| counts.in_flight.load(Relaxed) >= most) {
        counts.refused.fetch_add(1, Relaxed);
        return Ok(Response::builder().status(429).body(String::new()).expect("a response"));
    }
    if let Some(takes) = option("takes=") {
        counts.in_flight.fetch_add(1, Relaxed);
        tokio::time::sleep(Duration::from_millis(takes)).await;
        counts.in_flight.fetch_sub(1, Relaxed);
    }
    if counts.received.fetch_add(1, Relaxed).is_multiple_of(CHECK_EVERY)
        && !query.starts_with(UNSIGNED)
    {
        let header = |name: &str| head.headers[name].to_str().expect("text");
        assert_eq!(
            header("webhook-signature"),
            signature(header("webhook-id"), header("webhook-timestamp"), &body)
        );
    }
    Ok(Response::new("ok".into()))
}

/// The signature of Standard Webhooks.
pub fn signature(id: &str, timestamp: &str, body: &[u8]) -> String {
    let mac = Hmac::<sha2::Sha256>::new_from_slice(KEY.as_bytes()).expect("any length");
    let mac =
        mac.chain_update(format!("{id}.{timestamp}.")).chain_update(body).finalize().into_bytes();
    format!("v1,{}", BASE64_STANDARD.encode(mac))
}
