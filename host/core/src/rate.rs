//! A token bucket for a plugin's rate limit.

use std::time::Duration;

/// A rate limit in calls per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rate(f64);

impl Rate {
    /// Returns `None` unless `calls` is finite and positive.
    pub fn per_second(calls: f64) -> Option<Rate> {
        (calls.is_finite() && calls > 0.0).then_some(Rate(calls))
    }

    /// Returns the time between two calls.
    pub fn interval(self) -> Duration {
        Duration::from_secs_f64((1.0 / self.0).min(u32::MAX.into()))
    }

    /// Returns the bucket's capacity: a tenth of a second's worth of calls, and at least one.
    pub fn burst(self) -> usize {
        ((self.0 / 10.0) as usize).max(1)
    }
}

/// A token bucket that refills at its [`Rate`], up to one burst.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bucket {
    rate: Rate,
    tokens: f64,
}

impl Bucket {
    pub fn full(rate: Rate) -> Self {
        Bucket { rate, tokens: rate.burst() as f64 }
    }

    pub fn rate(&self) -> Rate {
        self.rate
    }

    /// Adds the tokens that accrued during `elapsed`.
    pub fn fill(&mut self, elapsed: Duration) {
        self.tokens =
            (self.tokens + elapsed.as_secs_f64() * self.rate.0).min(self.rate.burst() as f64);
    }

    /// Returns the number of whole tokens, which is how many calls may start now.
    pub fn whole(&self) -> usize {
        self.tokens.max(0.0) as usize
    }

    /// Takes a token for a call that starts.
    pub fn take(&mut self) {
        self.tokens -= 1.0;
    }

    /// Returns the time until a call may start, rounded up to milliseconds.
    pub fn until_next(&self) -> Duration {
        let missing = (1.0 - self.tokens).max(0.0);
        Duration::from_millis((missing / self.rate.0 * 1000.0).ceil() as u64)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_more_calls_start_than_the_rate_and_a_burst_allow(
            calls in 0.1..500.0f64, steps in prop::collection::vec((0u64..2000, 0usize..100), 1..50),
        ) {
            let rate = Rate::per_second(calls).unwrap();
            let mut bucket = Bucket::full(rate);
            let mut seconds = 0.0;
            let mut started = 0usize;
            for (ms, wanted) in steps {
                seconds += ms as f64 / 1000.0;
                bucket.fill(Duration::from_millis(ms));
                for _ in 0..wanted.min(bucket.whole()) {
                    bucket.take();
                    started += 1;
                }
                prop_assert!(started as f64 <= rate.burst() as f64 + calls * seconds + 1e-6);
            }
        }

        #[test]
        fn a_call_may_start_once_until_next_has_passed(calls in 0.1..500.0f64) {
            let mut bucket = Bucket::full(Rate::per_second(calls).unwrap());
            while bucket.whole() > 0 {
                bucket.take();
            }

            bucket.fill(bucket.until_next());

            prop_assert!(bucket.whole() >= 1);
        }
    }

    #[test]
    fn an_idle_bucket_holds_no_more_than_a_burst() {
        let mut bucket = Bucket::full(Rate::per_second(100.0).unwrap());
        bucket.fill(Duration::from_secs(3600));

        assert_eq!(bucket.whole(), 10);
        assert_eq!(Bucket::full(Rate::per_second(0.5).unwrap()).whole(), 1);
        assert!(
            [0.0, -1.0, f64::NAN, f64::INFINITY]
                .iter()
                .all(|calls| Rate::per_second(*calls).is_none())
        );
    }
}
