//! Decides a message's outcome from the target's HTTP response.

use std::time::SystemTime;

use crate::settings::On4xx;

/// How many characters of a response's body an error quotes.
const EXCERPT_MAX: usize = 200;

/// The longest wait that a target may ask for: one day. The topic's retry policy may limit it
/// further.
const RETRY_AFTER_MAX_MS: u64 = 24 * 60 * 60 * 1_000;

/// The outcome of the attempt.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Delivered,
    Retry {
        reason: String,
        after_ms: Option<u64>,
    },
    /// Retry, and also pause the other messages with the same key, because the target needs time.
    Throttled {
        reason: String,
        after_ms: Option<u64>,
    },
    Cancel(String),
}

/// A target's response, with any status.
pub struct Response<'a> {
    pub status: u16,
    pub headers: &'a [(String, String)],
    pub body: &'a [u8],
}

/// Classifies a response as Standard Webhooks recommends. Only 410 means that the endpoint is gone
/// for good. Any other failure may be fixed while the message waits, so it is retried by default. A
/// status that asks the sender to slow down is retried whatever `on_4xx` says.
pub fn verdict(response: &Response, on_4xx: On4xx, now: SystemTime) -> Verdict {
    if (200..=299).contains(&response.status) {
        return Verdict::Delivered;
    }
    let reason = describe(response);
    match response.status {
        410 => Verdict::Cancel(reason),
        408 | 425 | 429 => {
            Verdict::Throttled { reason, after_ms: requested_wait_ms(response, now) }
        }
        // Without `Retry-After`, the host's circuit breaker decides whether to pause the key.
        502..=504 => match requested_wait_ms(response, now) {
            None => Verdict::Retry { reason, after_ms: None },
            after_ms => Verdict::Throttled { reason, after_ms },
        },
        // GitHub throttles this way. The host reads the quota's reset, and pauses the key.
        403 if asks_to_wait(response, now) => {
            Verdict::Retry { reason, after_ms: requested_wait_ms(response, now) }
        }
        400..=499 if on_4xx == On4xx::Cancel => Verdict::Cancel(reason),
        _ => Verdict::Retry { reason, after_ms: requested_wait_ms(response, now) },
    }
}

/// Whether the response has `Retry-After`, or says that no quota remains.
fn asks_to_wait(response: &Response, now: SystemTime) -> bool {
    let is_used_up = |(name, value): &(String, String)| match &*name.to_ascii_lowercase() {
        "x-ratelimit-remaining" | "x-rate-limit-remaining" | "ratelimit-remaining" => {
            value.trim().parse() == Ok(0.0)
        }
        "ratelimit" => value.split([',', ';']).any(|parameter| parameter.trim() == "r=0"),
        _ => false,
    };
    requested_wait_ms(response, now).is_some() || response.headers.iter().any(is_used_up)
}

/// Returns the wait of the first valid `Retry-After` header.
fn requested_wait_ms(response: &Response, now: SystemTime) -> Option<u64> {
    let headers =
        response.headers.iter().filter(|(name, _)| name.eq_ignore_ascii_case("retry-after"));
    headers.filter_map(|(_, value)| retry_after_ms(value, now)).next()
}

/// Converts a `Retry-After` value, in seconds or as a date, to milliseconds from `now`, up to one
/// day. Returns `None` for an invalid value, zero or a past date, so that the host's backoff
/// applies.
pub fn retry_after_ms(value: &str, now: SystemTime) -> Option<u64> {
    let value = value.trim();
    let wait_ms = if !value.is_empty() && value.bytes().all(|b| b.is_ascii_digit()) {
        // A number that overflows counts as the longest wait.
        value.parse::<u64>().unwrap_or(u64::MAX).saturating_mul(1_000)
    } else {
        let until = httpdate::parse_http_date(value).ok()?;
        u64::try_from(until.duration_since(now).ok()?.as_millis()).unwrap_or(u64::MAX)
    };
    (wait_ms > 0).then_some(wait_ms.min(RETRY_AFTER_MAX_MS))
}

fn describe(response: &Response) -> String {
    let hint = match response.status {
        300..=399 => " (redirects are not followed: put the final address into `url`)",
        _ => "",
    };
    match excerpt(response.body) {
        text if text.is_empty() => format!("responded with {}{hint}", response.status),
        text => format!("responded with {}{hint}: {text}", response.status),
    }
}

/// The beginning of a body on one line, without control characters.
fn excerpt(body: &[u8]) -> String {
    // A character has at most four bytes. Twice that leaves room for white space that is collapsed.
    let head = String::from_utf8_lossy(&body[..body.len().min(8 * EXCERPT_MAX)]);
    let words: Vec<&str> = head
        .split(|c: char| c.is_whitespace() || c.is_control())
        .filter(|w| !w.is_empty())
        .collect();
    let line = words.join(" ");
    match line.char_indices().nth(EXCERPT_MAX) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn verdict_for(status: u16) -> Verdict {
        verdict(
            &Response { status, headers: &[], body: b"" },
            On4xx::default(),
            SystemTime::UNIX_EPOCH,
        )
    }

    fn is_retry(verdict: &Verdict) -> bool {
        matches!(verdict, Verdict::Retry { after_ms: None, .. })
    }

    fn is_cancel(verdict: &Verdict) -> bool {
        matches!(verdict, Verdict::Cancel(_))
    }

    #[test]
    fn any_2xx_is_delivered() {
        assert!(
            [200, 201, 202, 204, 299]
                .iter()
                .all(|status| verdict_for(*status) == Verdict::Delivered)
        );
    }

    #[test]
    fn gone_is_cancelled_whatever_the_settings_say() {
        let gone = Response { status: 410, headers: &[], body: b"" };

        assert!(is_cancel(&verdict(&gone, On4xx::Retry, SystemTime::UNIX_EPOCH)));
    }

    #[test]
    fn statuses_408_425_and_429_are_throttled() {
        let throttles =
            |status| matches!(verdict_for(status), Verdict::Throttled { after_ms: None, .. });

        assert!([408, 425, 429].into_iter().all(throttles));
    }

    #[test]
    fn a_502_503_or_504_is_throttled_only_with_retry_after() {
        let headers = [("Retry-After".to_string(), "3".to_string())];

        for status in [502, 503, 504] {
            let asks = Response { status, headers: &headers, body: b"" };
            let throttled = Verdict::Throttled {
                reason: format!("responded with {status}"),
                after_ms: Some(3_000),
            };
            assert_eq!(verdict(&asks, On4xx::Cancel, SystemTime::UNIX_EPOCH), throttled);
            assert!(is_retry(&verdict_for(status)), "{status}");
        }
    }

    #[test]
    fn a_403_that_throttles_is_never_cancelled() {
        let is_cancelled = |name: &str, value: &str| {
            let response =
                Response { status: 403, headers: &[(name.into(), value.into())], body: b"" };
            is_cancel(&verdict(&response, On4xx::Cancel, SystemTime::UNIX_EPOCH))
        };

        assert!(!is_cancelled("Retry-After", "3") && !is_cancelled("X-RateLimit-Remaining", "0"));
        assert!(!is_cancelled("ratelimit", "\"hour\";r=0;t=9"));
        assert!(is_cancelled("X-RateLimit-Remaining", "7"));
    }

    #[test]
    fn other_4xx_are_retried_unless_the_settings_say_cancel() {
        for status in [400, 401, 403, 404, 409, 413, 422, 451] {
            let refused = Response { status, headers: &[], body: b"" };
            assert!(is_retry(&verdict_for(status)), "{status}");
            assert!(
                is_cancel(&verdict(&refused, On4xx::Cancel, SystemTime::UNIX_EPOCH)),
                "{status}"
            );
        }
    }

    #[test]
    fn server_errors_redirects_and_odd_statuses_are_retried() {
        assert!(
            [100, 101, 301, 302, 307, 308, 500, 501, 505, 599, 600, 999]
                .iter()
                .all(|status| is_retry(&verdict_for(*status)))
        );
    }

    #[test]
    fn the_error_quotes_status_and_body_on_one_line() {
        let body = "database\r\n\tis \0 down".as_bytes();
        let response = Response { status: 500, headers: &[], body };

        let verdict = verdict(&response, On4xx::Cancel, SystemTime::UNIX_EPOCH);

        assert_eq!(
            verdict,
            Verdict::Retry {
                reason: "responded with 500: database is down".into(),
                after_ms: None
            }
        );
    }

    #[test]
    fn a_long_or_binary_body_is_truncated_between_characters() {
        let long = "é".repeat(5_000);

        assert_eq!(excerpt(long.as_bytes()).chars().count(), EXCERPT_MAX + 1);
        assert!(excerpt(&[0xff, 0xfe, 0xc3]).chars().all(|c| c == char::REPLACEMENT_CHARACTER));
    }

    #[test]
    fn retry_after_is_read_as_seconds_or_as_a_date() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(784_111_770);

        assert_eq!(retry_after_ms(" 120 ", now), Some(120_000));
        assert_eq!(retry_after_ms("Sun, 06 Nov 1994 08:49:37 GMT", now), Some(7_000));
        assert_eq!(retry_after_ms("Sunday, 06-Nov-94 08:49:37 GMT", now), Some(7_000));
        assert_eq!(retry_after_ms("99999999999999999999999999", now), Some(RETRY_AFTER_MAX_MS));
        assert_eq!(retry_after_ms("Fri, 31 Dec 9999 23:59:59 GMT", now), Some(RETRY_AFTER_MAX_MS));
    }

    #[test]
    fn an_invalid_zero_or_past_retry_after_is_ignored() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(2_000_000_000);

        for value in ["", "0", "-1", "1.5", "soon", "+3", "Sun, 06 Nov 1994 08:49:37 GMT"] {
            assert_eq!(retry_after_ms(value, now), None, "{value:?}");
        }
    }

    #[test]
    fn the_first_valid_retry_after_wins() {
        let headers = [("retry-after", "junk"), ("Retry-After", "3"), ("retry-after", "9")];
        let headers = headers.map(|(name, value)| (name.to_string(), value.to_string()));
        let response = Response { status: 503, headers: &headers, body: b"" };

        let verdict = verdict(&response, On4xx::Cancel, SystemTime::UNIX_EPOCH);

        assert_eq!(
            verdict,
            Verdict::Throttled { reason: "responded with 503".into(), after_ms: Some(3_000) }
        );
    }
}
