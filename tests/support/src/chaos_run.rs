//! Decides how long a chaos test runs, and prints its totals.

use std::fmt;
use std::io::Write as _;
use std::time::{Duration, Instant};

/// One run of a chaos test. `OUTBOXD_CHAOS_MINUTES` makes it a long run. It prints its totals when
/// it is dropped, even after a panic.
pub struct ChaosRun {
    suite: String,
    began: Instant,
    length: Option<Duration>,
    pub seeds: String,
    pub sums: Sums,
}

#[derive(Default)]
pub struct Sums {
    pub kills: usize,
    pub database_crashes: usize,
    pub messages: usize,
    pub lost: usize,
    /// Messages that were delivered although their transaction did not commit.
    pub ghosts: usize,
    pub duplicates: usize,
    /// None if the test does not look for the causes of duplicates.
    pub unexplained: Option<usize>,
}

impl ChaosRun {
    pub fn begin(suite: &str) -> ChaosRun {
        let minutes = std::env::var("OUTBOXD_CHAOS_MINUTES").ok();
        let minutes = minutes
            .map(|text| text.trim().parse::<f64>().expect("OUTBOXD_CHAOS_MINUTES is a number"));
        let length = minutes.map(|minutes| Duration::from_secs_f64(minutes * 60.0));
        ChaosRun {
            suite: suite.into(),
            began: Instant::now(),
            length,
            seeds: String::new(),
            sums: Sums::default(),
        }
    }

    /// Whether this is a long run that still has time left.
    pub fn continues(&self) -> bool {
        self.length.is_some_and(|length| self.began.elapsed() < length)
    }
}

impl fmt::Display for ChaosRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Sums { kills, database_crashes, messages, lost, ghosts, duplicates, unexplained } =
            self.sums;
        write!(
            f,
            "chaos totals of {}: {kills} kills, {database_crashes} database crashes, ",
            self.suite
        )?;
        write!(f, "{messages} messages, {lost} lost, {ghosts} ghosts, {duplicates} duplicates")?;
        if let Some(unexplained) = unexplained {
            write!(f, ", {unexplained} unexplained")?;
        }
        if !self.seeds.is_empty() {
            write!(f, ", seeds {}", self.seeds)?;
        }
        Ok(())
    }
}

impl Drop for ChaosRun {
    fn drop(&mut self) {
        let line = format!("{self}\n");
        if self.length.is_some() {
            // The test harness would hide what `print!` writes in a test that passes.
            std::io::stderr().write_all(line.as_bytes()).ok();
        } else {
            print!("{line}");
        }
    }
}
