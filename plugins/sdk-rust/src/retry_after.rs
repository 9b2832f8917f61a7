//! Parses the `retry-after` header.

use std::time::{Duration, SystemTime};

use httpdate::parse_http_date;

/// Returns the wait that a `retry-after` header asks for, in seconds or until a date. A date is
/// compared with the response's own `date` header, so that clock skew does no harm, or with `now`
/// if there is none. A past date gives a wait of zero.
pub(crate) fn wait(retry_after: &str, date: Option<&str>, now: SystemTime) -> Option<Duration> {
    if let Ok(seconds) = retry_after.trim().parse() {
        return Some(Duration::from_secs(seconds));
    }
    let until = parse_http_date(retry_after).ok()?;
    let now = date.and_then(|date| parse_http_date(date).ok()).unwrap_or(now);
    Some(until.duration_since(now).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_a_number_of_seconds_or_a_date() {
        let now = parse_http_date("Wed, 21 Oct 2015 07:28:00 GMT").unwrap();
        for (retry_after, date, seconds) in [
            (" 30 ", None, Some(30)),
            ("0", None, Some(0)),
            ("Wed, 21 Oct 2015 07:29:00 GMT", None, Some(60)),
            ("Wednesday, 21-Oct-15 07:29:00 GMT", None, Some(60)),
            ("Wed Oct 21 07:29:00 2015", None, Some(60)),
            ("Wed, 21 Oct 2015 07:00:00 GMT", None, Some(0)),
            // The target's clock is an hour ahead of this machine's.
            ("Wed, 21 Oct 2015 08:29:00 GMT", Some("Wed, 21 Oct 2015 08:28:00 GMT"), Some(60)),
            ("Wed, 21 Oct 2015 07:29:00 GMT", Some("yesterday"), Some(60)),
            ("", None, None),
            ("soon", None, None),
            ("-1", None, None),
            ("1.5", None, None),
            ("99999999999999999999999", None, None),
        ] {
            assert_eq!(
                wait(retry_after, date, now),
                seconds.map(Duration::from_secs),
                "{retry_after} at {date:?}"
            );
        }
    }
}
