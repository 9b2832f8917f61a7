//! Tracks an activity that is retried until it works. It logs the start and the end of an outage
//! instead of each failure, and can list the outage among the relay's problems while it lasts.

use std::fmt::Display;
use std::time::Duration;

use tokio::time::Instant;
use tracing::{info, warn};

use crate::problems::Report;

#[derive(Debug)]
pub struct Outage {
    activity: String,
    /// When the current outage began. `None` while the activity works.
    since: Option<Instant>,
    failures: u32,
    report: Option<Report>,
}

impl Outage {
    /// `activity` is the start of the log lines, for example "reaching the database".
    pub fn new(activity: impl Into<String>) -> Self {
        Outage { activity: activity.into(), since: None, failures: 0, report: None }
    }

    /// Like [`Outage::new`], but also lists the latest failure as a problem, through `report`.
    pub fn reported(report: Report, activity: impl Into<String>) -> Self {
        Outage { report: Some(report), ..Outage::new(activity) }
    }

    /// Records a success or a failure.
    pub fn track<T>(&mut self, result: &Result<T, impl Display>) {
        match result {
            Ok(_) => self.over(),
            Err(error) => _ = self.note(error),
        }
    }

    /// Records a failure and returns the backoff delay, which doubles from 50 ms up to 1 s.
    pub fn note(&mut self, error: &dyn Display) -> Duration {
        let delay = Duration::from_millis(50)
            .saturating_mul(1 << self.failures.min(8))
            .min(Duration::from_secs(1));
        self.failures = self.failures.saturating_add(1);
        if let Some(report) = &self.report {
            report.set(Some(format!("{} fails: {error}", self.activity)));
        }
        if self.since.is_none() {
            self.since = Some(Instant::now());
            warn!("{} fails: {error}; retrying", self.activity);
        }
        delay
    }

    /// Records a success, which ends the outage.
    pub fn over(&mut self) {
        if let Some(since) = self.since.take() {
            self.report.iter().for_each(|report| report.set(None));
            info!(
                "{} works again after {:.1} s and {} failures",
                self.activity,
                since.elapsed().as_secs_f64(),
                self.failures
            );
        }
        self.failures = 0;
    }
}
