//! The CPU time of a message. Unlike a rate it hardly depends on the other work of the machine.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use crate::stage::Outbox;

/// The CPU time of this process so far.
pub fn own() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// The CPU time of the server for the open connections to this outbox. Zero except on PostgreSQL.
pub async fn of_server(outbox: &Outbox) -> Duration {
    if !outbox.url.starts_with("postgres") {
        return Duration::ZERO;
    }
    let query = "select pid from pg_stat_activity
        where datname = current_database() and backend_type = 'client backend' and pid <> pg_backend_pid()";
    let pids: Vec<i32> =
        sqlx::query_scalar(query).fetch_all(&mut outbox.connection().await).await.expect("asked");
    pids.into_iter().map(of_process).sum()
}

/// The CPU time of all threads that a process has now.
pub fn of_threads(pid: u32) -> Duration {
    let threads =
        std::fs::read_dir(format!("/proc/{pid}/task")).expect("the process runs").flatten();
    threads.filter_map(|thread| thread.file_name().to_str()?.parse().ok()).map(of_process).sum()
}

/// The first number of schedstat is nanoseconds on a core. Zero for a process or thread that has
/// ended.
pub fn of_process(pid: i32) -> Duration {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/schedstat")).unwrap_or_default();
    Duration::from_nanos(stat.split(' ').next().and_then(|nanos| nanos.parse().ok()).unwrap_or(0))
}

/// The CPU time of a process and its children, including those that have ended, as PostgreSQL's
/// connections do.
pub fn with_children(pid: u32) -> Duration {
    /// The unit of the times in `/proc/PID/stat`.
    const TICK: Duration = Duration::from_millis(10);
    let ticks = |entry: std::fs::DirEntry| {
        let own = entry.file_name().to_str()?.parse::<u32>().ok()?;
        let stat = entry.path().join("stat");
        let stat = std::fs::read_to_string(stat).ok()?;
        // After the name come the state, the parent, and from the twelfth field on the four times.
        let fields: Vec<u32> =
            stat.rsplit_once(") ")?.1.split(' ').map(|field| field.parse().unwrap_or(0)).collect();
        (own == pid || fields[1] == pid).then(|| fields[11..15].iter().sum::<u32>())
    };
    TICK * std::fs::read_dir("/proc").expect("Linux").flatten().filter_map(ticks).sum::<u32>()
}

pub fn micros(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e6
}
