//! Samples what a relay and its database use, to see whether it grows.

use std::time::{Duration, Instant};
use std::{fmt, fs, thread};

use outboxd_test_support::process::proportional_mib;
use outboxd_test_support::sql::number;

const NAMES: [&str; 3] = ["memory in MiB", "file descriptors", "database connections"];

/// One sample per second, in the order of `NAMES`.
pub struct Samples(Vec<[u64; 3]>);

impl Samples {
    pub fn take(pid: u32, database: &str, until: Instant) -> Samples {
        const CONNECTIONS: &str =
            "select count(*) from pg_stat_activity where datname = current_database()";
        let mut samples = Vec::new();
        while Instant::now() < until {
            let descriptors =
                fs::read_dir(format!("/proc/{pid}/fd")).expect("the relay runs").count();
            samples.push([
                proportional_mib(pid) as u64,
                descriptors as u64,
                number(database, CONNECTIONS) as u64,
            ]);
            thread::sleep(Duration::from_secs(1));
        }
        Samples(samples)
    }

    /// Compares the last tenth of the run with the second, which is after the warm-up and before
    /// the faults. What the recovery from a fault needed may stay in pools.
    pub fn problems(&self) -> Vec<String> {
        let grew = |(index, name): (usize, &str)| {
            let medians = self.medians(index);
            (medians[9] > medians[1] * 3 / 2 + 8).then(|| format!("{name} grew: {medians:?}"))
        };
        NAMES.into_iter().enumerate().filter_map(grew).collect()
    }

    /// Returns the median of each tenth of the run.
    fn medians(&self, index: usize) -> Vec<u64> {
        let median = |samples: &[[u64; 3]]| {
            let mut values: Vec<_> = samples.iter().map(|sample| sample[index]).collect();
            values.sort_unstable();
            values[values.len() / 2]
        };
        self.0.chunks_exact(self.0.len() / 10).take(10).map(median).collect()
    }
}

impl fmt::Display for Samples {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        NAMES
            .iter()
            .enumerate()
            .try_for_each(|(index, name)| writeln!(formatter, "{name}: {:?}", self.medians(index)))
    }
}
