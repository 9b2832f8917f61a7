//! Projects the size of the outbox table, and checks that delivered messages are purged in time.

use std::time::Duration;

use indicatif::DecimalBytes;
use outboxd_admin::operations::format::counted;
use outboxd_base::times::span;
use outboxd_store::{Finding, Kept, OutboxAdmin, OutboxError, Period};

const CHECK: &str = "retention";
const DAY: Duration = Duration::from_secs(24 * 3600);
/// How long a message may outlive its retention before purging counts as behind.
const PURGED_WITHIN: Duration = Duration::from_secs(3600);

pub async fn examine(
    store: &dyn OutboxAdmin,
    retention: Option<Duration>,
) -> Result<Finding, OutboxError> {
    let delivered = store.kept().await?;
    // The rollups are the counts for the admin UI's charts. A role may lack the privilege to read
    // them. The size is then not projected.
    let rollups = store.tallies(Period::Day).await.unwrap_or_default().rows;
    let per_day = rollups
        .iter()
        .fold(0_u64, |sum, (_, tally)| sum.saturating_add(tally.delivered.unsigned_abs()));
    Ok(assess(retention, delivered, per_day))
}

/// Builds the finding. `delivered` has the age of the oldest delivered message and the average size
/// of recent ones, and `per_day` is the number of deliveries in the last day.
fn assess(retention: Option<Duration>, delivered: Option<Kept>, per_day: u64) -> Finding {
    let format_span = |time: Duration| span(time.as_millis().try_into().unwrap_or(u64::MAX));
    let mut found = match retention {
        Some(Duration::ZERO) => "messages are deleted on delivery".to_owned(),
        Some(retention) => format!("delivered messages are kept for {}", format_span(retention)),
        None => "delivered messages are kept forever".to_owned(),
    };
    let Some(delivered) = delivered else { return Finding::ok(CHECK, found) };
    if per_day > 0 && retention != Some(Duration::ZERO) {
        let bytes_per_day = per_day as f64 * stored_bytes(delivered.content_bytes);
        // If messages are kept forever, the size has no limit, so report one day's growth.
        let bytes =
            DecimalBytes((bytes_per_day * retention.unwrap_or(DAY).div_duration_f64(DAY)) as u64);
        let period = if retention.is_none() { " more each day" } else { "" };
        let rate = counted(per_day, "message");
        found +=
            &format!("; at the last 24 hours' rate of {rate}, they take about {bytes}{period}");
    }
    match retention {
        Some(retention) if delivered.oldest > retention.saturating_add(PURGED_WITHIN) => {
            Finding::warn(
                CHECK,
                format!(
                    "purging is behind: the oldest was delivered {} ago, but {found}",
                    format_span(delivered.oldest)
                ),
                // Without the flag, the command deletes by its own default instead of the
                // retention.
                format!(
                    "check that a relay runs without --once and look for \"purg\" in its log, or run \"outboxd purge --older-than {}\"",
                    flag_value(retention)
                ),
            )
        }
        _ => Finding::ok(CHECK, found),
    }
}

/// Formats a duration without rounding or spaces, so that it can be passed to a flag.
fn flag_value(time: Duration) -> String {
    humantime::format_duration(time).to_string().replace(' ', "")
}

/// Estimates a message's bytes on disk: its content, the other columns, index entries, and the free
/// space in pages.
fn stored_bytes(content_bytes: u64) -> f64 {
    1.25 * content_bytes as f64 + 230.0
}

#[cfg(test)]
mod tests {
    use outboxd_store::Verdict;

    use super::*;

    fn kept(oldest: Duration) -> Option<Kept> {
        Some(Kept { oldest, content_bytes: 616 })
    }

    #[test]
    fn the_size_is_projected_from_the_rate_and_the_retention() {
        let found = |retention| assess(retention, kept(Duration::ZERO), 1_000_000).found;

        assert!(
            found(Some(7 * DAY)).ends_with("rate of 1,000,000 messages, they take about 7.00 GB")
        );
        assert!(found(Some(DAY / 4)).ends_with("about 250.00 MB"));
        assert!(found(None).ends_with("about 1.00 GB more each day"));
        assert_eq!(found(Some(Duration::ZERO)), "messages are deleted on delivery");
        assert_eq!(assess(None, None, 5).found, "delivered messages are kept forever");
    }

    #[test]
    fn the_advised_command_deletes_exactly_what_has_outlived_the_retention() {
        for retention in [Duration::ZERO, 30 * DAY, 90 * DAY, 400 * DAY + Duration::from_millis(1)]
        {
            let advice = assess(Some(retention), kept(1000 * DAY), 0).advice.unwrap();

            let flag =
                advice.split_once("outboxd purge --older-than ").unwrap().1.trim_end_matches('"');
            assert!(!flag.contains(' '), "{flag}");
            assert_eq!(humantime::parse_duration(flag), Ok(retention));
        }
    }

    #[test]
    fn purging_is_behind_an_hour_after_the_retention() {
        let verdict = |retention, oldest| assess(retention, kept(oldest), 0).verdict;

        assert_eq!(verdict(Some(DAY), DAY + PURGED_WITHIN), Verdict::Ok);
        assert_eq!(verdict(Some(DAY), DAY + 2 * PURGED_WITHIN), Verdict::Warn);
        assert_eq!(verdict(Some(Duration::ZERO), DAY), Verdict::Warn);
        assert_eq!(verdict(Some(Duration::MAX), DAY), Verdict::Ok);
        assert_eq!(verdict(None, 1000 * DAY), Verdict::Ok);
    }
}
