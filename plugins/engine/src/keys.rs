//! Generates the default idempotency key of each HTTP request, unless the relay assigns it.
//!
//! A request must get the same key on every attempt. Sequential requests are numbered. Concurrent
//! ones may start in a different order on a retry, so they are identified by a hash of their
//! content.

use std::cell::RefCell;

use sha1::{Digest as _, Sha1};

use crate::bindings::outboxd::plugin::context;
use crate::bindings::wasi::config::store;
use crate::secrets;

/// The part of a call between two checkpoints.
#[derive(Default)]
struct Step {
    key: String,
    /// How many numbered requests this step has made.
    requests: u32,
    /// Whether the timing of the running code depends on a race with a request. That is so after a
    /// response while other requests are in flight, and in a timer that overlapped a request.
    is_overlapping: bool,
    /// The hashes of the requests whose order depends on how fast their targets were.
    unordered: Vec<String>,
}

thread_local! {
    static STEP: RefCell<Step> = RefCell::default();
}

/// Restarts the count, so that a retry sends the same keys in an instance that is reused.
pub fn begin_call() {
    STEP.take();
}

pub fn set_overlapping(is_overlapping: bool) {
    STEP.with_borrow_mut(|step| step.is_overlapping = is_overlapping);
}

/// Returns the next request's key: `KEY`, `KEY-2`, `KEY-3`. Each step counts from 1, so a retry
/// that skips earlier steps sends the same keys.
///
/// Once the order can differ between attempts, a number could belong to a different request on a
/// retry, and the target would drop that request as a duplicate. From then on, the key is
/// `KEY-HASH-N`, where N counts the requests with the same content.
pub fn next(method: &str, url: &str, body: &[u8]) -> String {
    if let Ok(Some(placeholder)) = store::get("outboxd:default-key") {
        return placeholder;
    }
    let key = context::idempotency_key();
    STEP.with_borrow_mut(|step| {
        if step.key != key {
            *step =
                Step { key: key.clone(), is_overlapping: step.is_overlapping, ..Step::default() };
        }
        if step.is_overlapping || !step.unordered.is_empty() {
            let request_line = format!("{method} {}\n", secrets::without_marker(url));
            // A multipart body starts with its boundary, which is random. The hash leaves those
            // lines out.
            let lines = body.split(|byte| matches!(byte, b'\r' | b'\n'));
            let boundary = lines.clone().next().filter(|first| first.starts_with(b"--"));
            let lines =
                lines.filter(|line| boundary.is_none_or(|boundary| !line.starts_with(boundary)));
            let hash = lines
                .fold(Sha1::new().chain_update(request_line), |hash, line| {
                    hash.chain_update(line).chain_update("\n")
                })
                .finalize();
            let hash: String = hash[..8].iter().map(|byte| format!("{byte:02x}")).collect();
            step.unordered.push(hash.clone());
            return format!(
                "{key}-{hash}-{}",
                step.unordered.iter().filter(|other| **other == hash).count()
            );
        }
        step.requests += 1;
        if step.requests == 1 { key } else { format!("{key}-{}", step.requests) }
    })
}
