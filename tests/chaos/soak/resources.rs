//! Samples what a relay and its database use, to see whether it grows.

use std::time::{Duration, Instant};
use std::{fmt, fs, thread};

use outboxd_test_support::sql::number;

/// Tenths of the run, from 0. The first of these is after the warm-up.
const BEFORE_FAULTS: usize = 1;
const AFTER_BAD_DEPLOY: usize = 5;

/// Each resource, and the tenth that the last one is compared with. The sandbox's pool keeps the memory of as many instances as
/// have run at once, which is most while the bad deploy's backlog drains.
const RESOURCES: [(&str, usize); 4] = [
    ("host memory in MiB", BEFORE_FAULTS),
    ("instance memory in MiB", AFTER_BAD_DEPLOY),
    ("file descriptors", BEFORE_FAULTS),
    ("database connections", BEFORE_FAULTS),
];

/// One sample per second, in the order of `RESOURCES`.
pub struct Samples(Vec<[u64; 4]>);

impl Samples {
    pub fn take(pid: u32, database: &str, until: Instant) -> Samples {
        const CONNECTIONS: &str = "select count(*) from pg_stat_activity where datname = current_database()";
        let mut samples = Vec::new();
        while Instant::now() < until {
            let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).expect("the relay runs").count();
            let (host, instances) = memory_mib(pid);
            samples.push([host, instances, descriptors as u64, number(database, CONNECTIONS) as u64]);
            thread::sleep(Duration::from_secs(1));
        }
        Samples(samples)
    }

    /// Names what has grown. What the recovery from a fault needed may stay in pools.
    pub fn problems(&self) -> Vec<String> {
        let grew = |(index, (name, baseline)): (usize, (&str, usize))| {
            let medians = self.medians(index);
            (medians[9] > medians[baseline] * 3 / 2 + 8).then(|| format!("{name} grew: {medians:?}"))
        };
        RESOURCES.into_iter().enumerate().filter_map(grew).collect()
    }

    /// Returns the median of each tenth of the run.
    fn medians(&self, index: usize) -> Vec<u64> {
        let median = |samples: &[[u64; 4]]| {
            let mut values: Vec<_> = samples.iter().map(|sample| sample[index]).collect();
            values.sort_unstable();
            values[values.len() / 2]
        };
        self.0.chunks_exact(self.0.len() / 10).take(10).map(median).collect()
    }
}

/// Returns the proportional set size of the host and of the instances, whose memories are writable mappings of a compiled plugin.
fn memory_mib(pid: u32) -> (u64, u64) {
    let mappings = fs::read_to_string(format!("/proc/{pid}/smaps")).expect("the relay runs");
    let mut host_kib = 0;
    let mut instances_kib = 0;
    for mapping in mappings.split("VmFlags:") {
        let size = mapping.split_once("\nPss:").and_then(|(_, rest)| rest.split_whitespace().next());
        let kib: u64 = size.map_or(0, |size| size.parse().expect("a size"));
        if mapping.contains(" rw-p ") && mapping.contains(".cwasm") {
            instances_kib += kib;
        } else {
            host_kib += kib;
        }
    }
    (host_kib / 1024, instances_kib / 1024)
}

impl fmt::Display for Samples {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        RESOURCES
            .iter()
            .enumerate()
            .try_for_each(|(index, (name, _))| writeln!(formatter, "{name}: {:?}", self.medians(index)))
    }
}
