//! Cron expressions and time zones.

use outboxd_base::schedule::Timetable;

use crate::assert_readable;

/// The text has a cron expression, a time zone and a time in seconds, with `|` between them.
pub fn try_one(text: &str) {
    let mut parts = text.split('|');
    let expression = parts.next().unwrap_or_default();
    let zone = parts.next().unwrap_or("UTC");
    let now_ms =
        i64::from(parts.next().and_then(|seconds| seconds.parse::<u32>().ok()).unwrap_or(0)) * 1000;
    let timetable = match Timetable::parse(expression).and_then(|timetable| timetable.in_zone(zone))
    {
        Ok(timetable) => timetable,
        Err(error) => return assert_readable(&error),
    };
    let Some(tick) = timetable.next_after(now_ms) else { return };

    assert!(tick > now_ms, "{timetable} ticks at {tick} after {now_ms}");
    assert_eq!(timetable.latest(now_ms, tick), Some(tick), "{timetable} after {now_ms}");
    assert_eq!(timetable.latest(now_ms, tick - 1), None, "{timetable} after {now_ms}");
}
