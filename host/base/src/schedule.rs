//! Schedules: a cron expression in a time zone, and the message that each tick publishes.
//!
//! Nothing here reads a clock. Times are milliseconds since the epoch, and callers take them from
//! the database's clock.

use std::time::Duration;

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{Timestamp, ZonedDateTime};
use outboxd_core::{Draft, one_line};

use crate::toml_reader::nearest;

/// The header that holds the name of a tick's schedule.
pub const SCHEDULE_HEADER: &str = "outboxd-schedule";
/// The header that holds the time of a tick.
pub const SCHEDULED_AT_HEADER: &str = outboxd_core::SCHEDULED_AT_HEADER;

const EXPRESSION_BYTES_MAX: usize = 500;

/// A recurring message.
#[derive(Clone, Debug, PartialEq)]
pub struct Schedule {
    /// `PLUGIN`, or `PLUGIN/NAME` for a named schedule.
    pub name: String,
    pub timetable: Timetable,
    pub topic: String,
    /// The payload as JSON. By default, it contains the schedule's name and the time of the tick.
    pub payload: Option<String>,
    /// How long after its tick a message expires.
    pub expires: Option<Duration>,
    /// The outbox that gets the ticks, if the relay has several. It can also name an entry of
    /// `[outboxes]` that discovers outboxes, which then all get the ticks.
    pub outbox: Option<String>,
}

impl Schedule {
    /// Returns whether this schedule publishes to `outbox`. A discovered outbox is named
    /// `ENTRY/NAME`.
    pub fn names(&self, outbox: &str) -> bool {
        let entry = outbox.split_once('/').map(|(entry, _)| entry);
        self.outbox
            .as_deref()
            .is_some_and(|configured| configured == outbox || Some(configured) == entry)
    }

    /// Returns the message of one tick. Its key is the schedule's name, so that runs of an ordered
    /// plugin never overlap.
    pub fn message(&self, tick_ms: i64) -> Draft {
        let at = self.timetable.local(tick_ms);
        let default =
            || serde_json::json!({ "schedule": self.name, "scheduled_at": at }).to_string();
        Draft {
            topic: self.topic.clone(),
            key: Some(self.name.clone()),
            payload: self.payload.clone().unwrap_or_else(default),
            headers: [
                (SCHEDULE_HEADER.into(), self.name.clone()),
                (SCHEDULED_AT_HEADER.into(), at),
            ]
            .into(),
            ..Draft::default()
        }
    }
}

/// The times at which a schedule ticks.
#[derive(Clone, Debug, PartialEq)]
pub struct Timetable {
    cron: Cron,
    expression: String,
    zone: TimeZone,
}

impl Timetable {
    /// Parses a cron expression, whose times are in UTC.
    pub fn parse(expression: &str) -> Result<Timetable, String> {
        const EXAMPLE: &str =
            "write minute, hour, day, month and weekday, as in \"30 3 * * MON-FRI\"";
        if expression.len() > EXPRESSION_BYTES_MAX {
            return Err(format!(
                "has {} bytes; the limit is {EXPRESSION_BYTES_MAX}",
                expression.len()
            ));
        }
        let expression = expression.split_whitespace().collect::<Vec<_>>().join(" ");
        if expression.starts_with("TZ=") || expression.starts_with("CRON_TZ=") {
            return Err(format!(
                "{expression:?} contains a time zone; move it to the key `timezone`"
            ));
        }
        // By default, croner would skip or repeat `30 2,14 * * *` when the clocks change.
        let parser = CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard);
        let parser =
            parser.seconds(Seconds::Optional).year(Year::Disallowed).sloppy_ranges(true).build();
        let cron = parser.parse(&expression).map_err(|error| {
            let why = one_line(error.to_string().trim_end_matches('.'), 200);
            format!("{expression:?} is not a valid cron expression ({why}); {EXAMPLE}")
        })?;
        let timetable = Timetable { cron, expression, zone: TimeZone::UTC };
        match timetable.next_after(0) {
            Some(_) => Ok(timetable),
            None => {
                Err(format!("{:?} never matches; check its day and month", timetable.expression))
            }
        }
    }

    /// Moves the times to an IANA time zone. The system's rules are preferred, since they are
    /// updated more often than this binary.
    pub fn in_zone(self, name: &str) -> Result<Timetable, String> {
        let bundled = TimeZoneDatabase::bundled();
        // Accept only the bundled names. The system's `localtime` could be a different zone on each
        // relay.
        let Some(bundled_zone) = bundled.get(name).ok().filter(|zone| !zone.is_unknown()) else {
            let hint = match similar_zone(name, &bundled) {
                // Without a slash it is an abbreviation or a city, for which a guess would mislead.
                Some(similar) if name.contains('/') => format!("did you mean {similar:?}?"),
                _ => "use an IANA name such as \"Europe/Berlin\"".into(),
            };
            return Err(format!("{:?} is not a known time zone; {hint}", one_line(name, 80)));
        };
        Ok(Timetable { zone: TimeZone::get(name).unwrap_or(bundled_zone), ..self })
    }

    /// Returns an error if a step is longer than its field's range, as in `*/90 * * * *`.
    pub fn overlong_step(&self) -> Option<String> {
        // Each field's unit, its number of values, and the period after which they repeat.
        let units = [
            ("weekday", 7, "week"),
            ("month", 12, "year"),
            ("day", 31, "month"),
            ("hour", 24, "day"),
            ("minute", 60, "hour"),
            ("second", 60, "minute"),
        ];
        // Pair the fields with their units from the end, because the seconds are optional.
        let expression = &self.expression;
        for (field, (unit, count, period)) in expression.split(' ').rev().zip(units) {
            let mut steps =
                field.split(',').filter_map(|part| part.split_once('/')?.1.parse::<u32>().ok());
            if let Some(step) = steps.find(|step| *step > count) {
                return Some(format!(
                    "{expression:?} does not run every {step} {unit}s, because a step starts again each {period}; list the times instead"
                ));
            }
        }
        None
    }

    pub fn expression(&self) -> &str {
        &self.expression
    }

    pub fn zone(&self) -> &str {
        self.zone.iana_name().unwrap_or("UTC")
    }

    /// Returns the first tick after `ms`.
    pub fn next_after(&self, ms: i64) -> Option<i64> {
        let start = self.whole_second(ms)?;
        let include_start = false;
        let next = self.cron.find_next_occurrence(&start, include_start).ok()?;
        Some(next.timestamp().as_millisecond())
    }

    /// Returns the latest tick that is after `after_ms` and not after `now_ms`.
    pub fn latest(&self, after_ms: i64, now_ms: i64) -> Option<i64> {
        let first_due_after = |ms| self.next_after(ms).filter(|tick| *tick <= now_ms);
        // This is a binary search between `latest`, which is a due tick, and `upper_bound`, after
        // which none is due. It only searches forward, so it agrees with `next_after` even when the
        // clocks change.
        let mut latest = first_due_after(after_ms)?;
        let mut upper_bound = now_ms;
        while let Some(next_tick) = first_due_after(latest) {
            let middle = next_tick + (upper_bound - next_tick) / 2;
            match first_due_after(middle) {
                Some(tick) => latest = tick,
                None => {
                    latest = next_tick;
                    upper_bound = middle;
                }
            }
        }
        Some(latest)
    }

    /// Formats a time in this zone, as `2026-03-29T03:00:00+02:00`.
    pub fn local(&self, ms: i64) -> String {
        let Ok(at) = Timestamp::from_millisecond(ms) else { return crate::times::moment(ms) };
        at.display_with_offset(self.zone.to_offset(at)).to_string()
    }

    /// Rounds a time down to a whole second, in this zone.
    fn whole_second(&self, ms: i64) -> Option<ZonedDateTime> {
        Some(
            Timestamp::from_millisecond(ms - ms.rem_euclid(1000))
                .ok()?
                .to_zoned_datetime(self.zone.clone()),
        )
    }
}

/// Finds the name of the zone that is most like `name`, ignoring case.
fn similar_zone(name: &str, database: &TimeZoneDatabase) -> Option<String> {
    let zones: Vec<String> = database.available().map(|zone| zone.as_str().to_owned()).collect();
    let lowercase: Vec<String> = zones.iter().map(|zone| zone.to_lowercase()).collect();
    let similar = nearest(name, lowercase.iter().map(String::as_str))?;
    zones.into_iter().find(|zone| zone.eq_ignore_ascii_case(similar))
}

/// Shown as `0 3 * * * (Europe/Berlin)`. The outbox stores this to detect a change of the schedule.
impl std::fmt::Display for Timetable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ({})", self.expression, self.zone())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn timetable(cron: &str, zone: &str) -> Timetable {
        Timetable::parse(cron).unwrap().in_zone(zone).unwrap()
    }

    fn ms(time: &str) -> i64 {
        time.parse::<Timestamp>().unwrap().as_millisecond()
    }

    fn ticks(cron: &str, zone: &str, from: &str, count: usize) -> Vec<String> {
        let timetable = timetable(cron, zone);
        let ticks = std::iter::successors(Some(ms(from)), |tick| timetable.next_after(*tick));
        ticks.skip(1).take(count).map(|tick| timetable.local(tick)).collect()
    }

    #[test]
    fn a_fixed_time_that_the_clocks_skip_runs_right_after_the_change() {
        assert_eq!(
            ticks("30 2 * * *", "Europe/Berlin", "2026-03-28T00:00:00Z", 3),
            ["2026-03-28T02:30:00+01:00", "2026-03-29T03:00:00+02:00", "2026-03-30T02:30:00+02:00"]
        );
        assert_eq!(
            ticks("30 2,14 * * *", "America/New_York", "2026-03-08T00:00:00Z", 2),
            ["2026-03-08T03:00:00-04:00", "2026-03-08T14:30:00-04:00"]
        );
        // Chile skips midnight, and Lord Howe Island half an hour.
        assert_eq!(
            ticks("@daily", "America/Santiago", "2026-09-05T12:00:00Z", 1),
            ["2026-09-06T01:00:00-03:00"]
        );
        assert_eq!(
            ticks("15 2 * * *", "Australia/Lord_Howe", "2026-10-03T00:00:00Z", 1),
            ["2026-10-04T02:30:00+11:00"]
        );
    }

    #[test]
    fn a_fixed_time_that_the_clocks_repeat_runs_once() {
        assert_eq!(
            ticks("30 2 * * *", "Europe/Berlin", "2026-10-24T12:00:00Z", 2),
            ["2026-10-25T02:30:00+02:00", "2026-10-26T02:30:00+01:00"]
        );
        assert_eq!(
            ticks("30 1,13 * * *", "America/New_York", "2026-11-01T00:00:00Z", 2),
            ["2026-11-01T01:30:00-04:00", "2026-11-01T13:30:00-05:00"]
        );
        // A relay that starts during the repeated hour must not run it again.
        let berlin = timetable("30 2 * * *", "Europe/Berlin");
        assert_eq!(
            berlin.latest(ms("2026-10-25T02:30:00+02:00"), ms("2026-10-25T02:45:00+01:00")),
            None
        );
    }

    #[test]
    fn an_interval_keeps_its_pace_when_the_clocks_change() {
        for (cron, step) in
            [("* * * * *", 60_000), ("*/30 * * * *", 1_800_000), ("@hourly", 3_600_000)]
        {
            let timetable = timetable(cron, "America/Los_Angeles");
            for start in ["2026-03-08T08:00:00Z", "2026-11-01T07:00:00Z"].map(ms) {
                for tick in (start..start + 4 * 3_600_000).step_by(step as usize) {
                    assert_eq!(
                        timetable.next_after(tick),
                        Some(tick + step),
                        "{cron} at {}",
                        timetable.local(tick)
                    );
                }
            }
        }
    }

    #[test]
    fn a_step_that_is_longer_than_its_field_is_a_mistake() {
        let warning = |cron| timetable(cron, "UTC").overlong_step();

        assert!(
            warning("*/90 * * * *")
                .unwrap()
                .contains("every 90 minutes, because a step starts again each hour")
        );
        assert!(warning("0 0 */36 * * *").unwrap().contains("every 36 hours"));
        assert_eq!([warning("*/60 */24 * * *"), warning("@daily")], [None, None]);
    }

    #[test]
    fn expressions_mean_what_they_do_in_a_crontab() {
        let from = "2026-12-26T10:00:00.500Z";
        for (cron, expected) in [
            ("0 0 * * 7", "2026-12-27T00:00:00+00:00"),
            (" 0\t9  * * mon-fri ", "2026-12-28T09:00:00+00:00"),
            ("0 0 1 * MON", "2026-12-28T00:00:00+00:00"),
            ("0 0 L * *", "2026-12-31T00:00:00+00:00"),
            ("0 0 29 2 *", "2028-02-29T00:00:00+00:00"),
            ("5/15 * * * *", "2026-12-26T10:05:00+00:00"),
            ("* * * * * *", "2026-12-26T10:00:01+00:00"),
        ] {
            assert_eq!(ticks(cron, "UTC", from, 1), [expected], "{cron}");
        }
    }

    #[test]
    fn an_invalid_expression_or_zone_gets_one_line_with_the_fix() {
        for (cron, words) in [
            ("", "as in"),
            ("0 3 * *", "as in"),
            ("61 * * * *", "as in"),
            ("*/0 * * * *", "as in"),
            ("@reboot", "as in"),
            ("0 12 * * ? *", "as in"),
            ("0 0 12 * * * 2030", "as in"),
            ("0 0 30 2 *", "never matches"),
            ("CRON_TZ=Asia/Tokyo 0 3 * * *", "move it to the key `timezone`"),
            (&"1,".repeat(300), "the limit is 500"),
        ] {
            let error = Timetable::parse(cron).unwrap_err();
            assert!(error.contains(words) && !error.contains('\n'), "{cron}: {error}");
        }
        for (zone, words) in [
            ("Europe/Berlinn", "did you mean \"Europe/Berlin\"?"),
            ("CEST", "use an IANA name"),
            ("+02:00", "use an IANA name"),
            ("localtime", "use an IANA name"),
            ("../../etc/localtime", "use an IANA name"),
            ("Etc/Unknown", "is not a known time zone"),
        ] {
            let error = Timetable::parse("@daily").unwrap().in_zone(zone).unwrap_err();
            assert!(error.contains(words), "{zone}: {error}");
        }
    }

    #[test]
    fn the_latest_of_a_years_ticks_is_found_without_visiting_them() {
        let now = ms("2026-12-26T10:00:07.900Z");

        assert_eq!(
            timetable("* * * * * *", "UTC").latest(ms("2025-12-26T00:00:00Z"), now),
            Some(now - 900)
        );
    }

    proptest! {
        #[test]
        fn the_latest_tick_is_the_last_one_that_a_running_relay_would_publish(
            cron in prop::sample::select(vec!["30 2 * * *", "0,30 1-3 * * *", "*/20 * * * *", "@hourly", "0 */2 * * *"]),
            change in prop::sample::select(vec!["2026-03-29T01:00:00Z", "2026-10-25T01:00:00Z"]),
            before in 0..30_000_000_i64,
            downtime in 0..60_000_000_i64,
        ) {
            let timetable = timetable(cron, "Europe/Berlin");
            let after = ms(change) - before;
            let all = std::iter::successors(timetable.next_after(after), |tick| timetable.next_after(*tick));

            let expected = all.take_while(|tick| *tick <= after + downtime).last();

            prop_assert_eq!(timetable.latest(after, after + downtime), expected);
        }
    }
}
