//! Parses and formats times and durations for operators. A *moment* is a point in time, in
//! milliseconds since the Unix epoch.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
/// The start of the year 10000, which RFC 3339 cannot represent.
const YEAR_10000_MS: u64 = 253_402_300_800_000;

/// Returns the current moment by this machine's clock.
pub fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis() as i64)
}

/// Parses `2h` (that long before now), `02:14` (the latest occurrence of that time of day),
/// `2026-11-30` or `2026-11-30T02:14:05Z`. All are in UTC.
pub fn parse_moment(text: &str, now_ms: i64) -> Option<i64> {
    let text = without_suffixes(text);
    if let Ok(ago) = humantime::parse_duration(text) {
        return Some(now_ms.saturating_sub(i64::try_from(ago.as_millis()).unwrap_or(i64::MAX)));
    }
    if let Some(date) = parse_date(text) {
        return Some(date);
    }
    let since_last_occurrence_ms = (now_ms - parse_time_of_day(text)?).rem_euclid(DAY_MS);
    Some(now_ms - since_last_occurrence_ms)
}

/// Parses the end of a range that starts at `since`.
///
/// This is like [`parse_moment`], except that a time of day can mean its next occurrence instead of
/// its latest one. For example, at 10:10 the range from `10:00` to `10:20` ends today, not
/// yesterday.
pub fn parse_range_end(text: &str, since: Option<&str>, now_ms: i64) -> Option<i64> {
    let latest = parse_moment(text, now_ms)?;
    let is_time_of_day = parse_time_of_day(text).is_some();
    if !is_time_of_day {
        return Some(latest);
    }
    let next = latest.saturating_add(DAY_MS);
    let use_next = match since.and_then(|since| parse_moment(since, now_ms)) {
        // The latest occurrence would end the range before it starts. Use the next one if that
        // is today, or within 12 hours of the start. Otherwise the times are probably swapped,
        // which must stay an error instead of becoming almost a whole day.
        Some(start) if start >= latest => {
            next / DAY_MS == now_ms / DAY_MS || next - start <= DAY_MS / 2
        }
        // Use the next occurrence if it is within an hour. But if the start is a time of day
        // too, the two already form a valid range.
        _ => since.and_then(parse_time_of_day).is_none() && next - now_ms <= HOUR_MS,
    };
    Some(if use_next { next } else { latest })
}

fn without_suffixes(text: &str) -> &str {
    text.trim().trim_end_matches(" UTC").trim_end_matches(" ago").trim_end_matches('Z')
}

/// Parses a date and a time, in which the seconds or the whole time may be missing.
fn parse_date(text: &str) -> Option<i64> {
    let parse = |padding: &&str| humantime::parse_rfc3339_weak(&format!("{text}{padding}")).ok();
    let time = ["", ":00", "T00:00:00"].iter().find_map(parse)?;
    Some(time.duration_since(UNIX_EPOCH).ok()?.as_millis() as i64)
}

/// Returns the milliseconds since midnight.
fn parse_time_of_day(text: &str) -> Option<i64> {
    parse_date(&format!("1970-01-01T{}", without_suffixes(text)))
}

/// Formats a moment in UTC as `02:14:05`, with its date unless that is today's.
pub fn clock(ms_since_epoch: i64) -> String {
    let timestamp = moment(ms_since_epoch);
    match timestamp.trim_end_matches('Z').split_once('T') {
        Some((_, time)) if ms_since_epoch / DAY_MS == now_ms() / DAY_MS => time.into(),
        Some((date, time)) => format!("{date} {time}"),
        None => timestamp,
    }
}

/// Formats a moment like [`clock`], without the seconds.
pub fn minute(ms_since_epoch: i64) -> String {
    let clock = clock(ms_since_epoch);
    clock.rsplit_once(':').map_or(clock.as_str(), |(minute, _)| minute).into()
}

/// Formats a moment as `2026-11-30T01:02:03Z`.
pub fn moment(ms_since_epoch: i64) -> String {
    let Ok(ms) = u64::try_from(ms_since_epoch) else { return "before 1970".into() };
    match UNIX_EPOCH.checked_add(Duration::from_millis(ms)) {
        Some(time) if ms < YEAR_10000_MS => humantime::format_rfc3339_seconds(time).to_string(),
        _ => "after 9999".into(),
    }
}

/// Formats a span of time in its two largest units, for example `2h 5m`.
pub fn span(ms: u64) -> String {
    let rounded =
        if ms < 1000 { Duration::from_millis(ms) } else { Duration::from_secs(ms / 1000) };
    humantime::format_duration(rounded).to_string().split(' ').take(2).collect::<Vec<_>>().join(" ")
}

/// Formats a moment as `5m ago` or `in 5m`, by the clock of this machine.
pub fn relative(ms_since_epoch: i64) -> String {
    match ms_since_epoch.saturating_sub(now_ms()) {
        ahead if ahead > 0 => format!("in {}", span(ahead.unsigned_abs())),
        behind => format!("{} ago", span(behind.unsigned_abs())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_of_day_means_its_latest_one() {
        let read = |text| parse_moment(text, DAY_MS + 3 * 3_600_000).map(moment);

        assert_eq!(read("02:14").unwrap(), "1970-01-02T02:14:00Z");
        assert_eq!(read("23:00:05 UTC").unwrap(), "1970-01-01T23:00:05Z");
        assert_eq!(read("2h").unwrap(), "1970-01-02T01:00:00Z");
        assert_eq!(read("2026-11-30").unwrap(), "2026-11-30T00:00:00Z");
        assert_eq!(read("2026-11-30 02:14").unwrap(), "2026-11-30T02:14:00Z");
        assert_eq!(
            ["yesterday", "25:00", "2026-11-30T02:14:00+02:00", ""].map(read),
            [None, None, None, None]
        );
    }

    #[test]
    fn a_range_can_end_at_a_later_time_of_day() {
        for (now, since, until, expected) in [
            ("10:10", Some("10:00"), "10:20", "02T10:20"),
            ("10:10", Some("2h"), "23:00", "02T23:00"),
            ("10:10", None, "10:20", "02T10:20"),
            ("10:10", Some("3d"), "10:20", "02T10:20"),
            ("23:55", Some("23:45"), "00:05", "03T00:05"),
            ("00:05", Some("23:55"), "00:15", "02T00:15"),
            ("10:10", None, "18:00", "01T18:00"),
            ("10:10", Some("10:15"), "10:20", "01T10:20"),
            ("10:10", Some("10:05"), "10:00", "02T10:00"),
            ("10:10", Some("1h"), "2h", "02T08:10"),
        ] {
            let now_ms = parse_moment(&format!("2026-03-02T{now}"), 0).unwrap();

            let end = parse_range_end(until, since, now_ms).map(moment);

            assert_eq!(
                end,
                Some(format!("2026-03-{expected}:00Z")),
                "{since:?} to {until} at {now}"
            );
        }
    }

    #[test]
    fn a_span_has_its_two_largest_units() {
        assert_eq!(span(350), "350ms");
        assert_eq!(span(7_503_000), "2h 5m");
    }

    #[test]
    fn a_moment_beyond_the_calendar_is_written_in_words() {
        assert_eq!(moment(0), "1970-01-01T00:00:00Z");
        assert_eq!(moment(i64::MAX), "after 9999");
        assert_eq!(moment(-1), "before 1970");
        assert!(relative(i64::MIN).ends_with(" ago"));
        assert!(relative(i64::MAX).starts_with("in "));
    }
}
