//! The default idempotency keys of requests.

use std::cell::RefCell;

use sha1::{Digest as _, Sha1};

use crate::bindings::outboxd::plugin::context;
use crate::secrets;

/// The part of a call between two checkpoints.
#[derive(Default)]
struct Step {
    key: String,
    requests: u32,
    /// The code that runs now has raced a request: it follows a response while others are in flight, or a timer.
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

/// KEY, KEY-2, KEY-3. Each step counts from 1, so it sends the same keys in an attempt that skips earlier steps.
///
/// Once the order can differ between attempts, a number could name another request on a retry, which the target would drop
/// as a duplicate. The request's content replaces the number then.
pub fn next(method: &str, url: &str, body: &[u8]) -> String {
    let key = context::idempotency_key();
    STEP.with_borrow_mut(|step| {
        if step.key != key {
            *step = Step { key: key.clone(), is_overlapping: step.is_overlapping, ..Step::default() };
        }
        if step.is_overlapping || !step.unordered.is_empty() {
            let line = format!("{method} {}\n", secrets::without_marker(url));
            // A multipart body starts with its boundary, which is random.
            let lines = body.split(|byte| matches!(byte, b'\r' | b'\n'));
            let boundary = lines.clone().next().filter(|first| first.starts_with(b"--"));
            let lines = lines.filter(|line| boundary.is_none_or(|boundary| !line.starts_with(boundary)));
            let hash = lines
                .fold(Sha1::new().chain_update(line), |hash, line| hash.chain_update(line).chain_update("\n"))
                .finalize();
            let hash: String = hash[..8].iter().map(|byte| format!("{byte:02x}")).collect();
            step.unordered.push(hash.clone());
            return format!("{key}-{hash}-{}", step.unordered.iter().filter(|other| **other == hash).count());
        }
        step.requests += 1;
        if step.requests == 1 { key } else { format!("{key}-{}", step.requests) }
    })
}
