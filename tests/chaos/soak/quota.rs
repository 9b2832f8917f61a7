//! A target that accepts only so many requests per second, and throttles the others.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use outboxd_test_support::receiver::{Answer, Received, Receiver};

/// About three times the steady load.
const PER_SECOND: usize = 40;

pub struct MeteredTarget {
    pub receiver: Receiver,
    accepted: Arc<Mutex<Vec<Received>>>,
}

impl MeteredTarget {
    pub fn start() -> MeteredTarget {
        let target = MeteredTarget { receiver: Receiver::start(), accepted: Arc::default() };
        let accepted = target.accepted.clone();
        let started = Instant::now();
        target.receiver.answer(move |request| {
            let mut accepted = accepted.lock().expect("not poisoned");
            let second = |request: &Received| (request.at - started).as_secs();
            if accepted
                .iter()
                .rev()
                .take_while(|earlier| second(earlier) == second(request))
                .count()
                >= PER_SECOND
            {
                return Answer::status(429).header("retry-after", "1");
            }
            accepted.push(request.clone());
            Answer::status(if request.json()["bad"] == true { 500 } else { 200 })
                .after(Duration::from_millis(50))
        });
        target
    }

    /// Returns the requests that were not throttled.
    pub fn accepted(&self) -> Vec<Received> {
        self.accepted.lock().expect("not poisoned").clone()
    }

    pub fn throttled(&self) -> usize {
        self.receiver.count() - self.accepted().len()
    }
}
