//! Reads durations and sizes that must be greater than zero.

use std::time::Duration;

use outboxd_base::toml_reader::Reader;

pub(super) fn positive_duration(reader: &Reader, key: &str) -> Option<Duration> {
    let duration = reader.duration(key)?;
    if duration.is_zero() {
        reader.error(key, "must be longer than zero");
    }
    Some(duration)
}

/// Reads a size above zero. A user may write zero to mean "no limit", but every message would fail.
pub(super) fn positive_size(reader: &Reader, key: &str) -> Option<u64> {
    let size = reader.size(key)?;
    if size == 0 {
        reader.error(key, "must be larger than zero");
    }
    Some(size)
}
