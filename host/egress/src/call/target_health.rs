//! Tracks the health of a call's targets. It decides whether the message's key is paused, for
//! `Retry-After` or by the circuit breaker.
//!
//! Each response gives a [`HealthSignal`], and [`TargetStatus`] combines them into one [`Target`]
//! for the call:
//!
//! - `Unseen`: nothing is known about the target.
//! - `Answered`: it responded, so it is healthy even if it rejected the request.
//! - `Failed`: it couldn't be reached, timed out or responded with 5xx.
//! - `AsksForRest`: it throttled the request, and asked for a pause.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::header::{HeaderMap, RETRY_AFTER};
use http::{HeaderValue, StatusCode};
use outboxd_core::Target;
use outboxd_core::pacing::Reply;
use parking_lot::Mutex;

use super::error::EgressError;
use super::quota;

/// What one response says about the health of its target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct HealthSignal {
    pub(crate) target: Target,
    /// The delay that the target requested before a retry. `None` after a success.
    pub(crate) retry_after: Option<Duration>,
}

impl HealthSignal {
    /// Interprets a response. Also returns what it says about the target's load, for pacing.
    /// `Retry-After` is ignored on a success, which is never retried.
    pub(crate) fn of(
        status: StatusCode,
        headers: &HeaderMap,
        now: SystemTime,
    ) -> (HealthSignal, Reply) {
        if status.is_success() {
            return (Target::Answered.into(), Reply::Accepted);
        }
        let requested_delay = retry_after(headers, now);
        let used_up = quota::used_up(headers, now);
        let asks_to_wait = requested_delay.is_some() || used_up.is_some();
        let reply = Reply::of_http(status.as_u16(), asks_to_wait);
        let is_throttled = reply == Reply::Throttled;
        // Any response may report a used-up quota. Only a throttled request must wait for its
        // reset.
        let quota_resets_in =
            if is_throttled { used_up.and_then(|used_up| used_up.resets_in) } else { None };
        let retry_after = requested_delay.or(quota_resets_in);
        let target = match retry_after {
            Some(time) if is_throttled => Target::AsksForRest(time),
            _ if status.is_server_error() => Target::Failed,
            _ => Target::Answered,
        };
        (HealthSignal { target, retry_after }, reply)
    }
}

/// Returns the delay of the first valid `Retry-After` header.
pub(super) fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    headers.get_all(RETRY_AFTER).iter().find_map(|value| parse_retry_after(value, now))
}

impl From<Target> for HealthSignal {
    fn from(target: Target) -> Self {
        HealthSignal { target, retry_after: None }
    }
}

/// Returns whether a request failed because its target is unhealthy, rather than because of the
/// guest or its grant.
pub(crate) fn is_target_failure(error: &EgressError) -> bool {
    match error {
        EgressError::Dns(_)
        | EgressError::Connect(_)
        | EgressError::ConnectTimeout
        | EgressError::Tls(_)
        | EgressError::Certificate(_)
        | EgressError::FirstByteTimeout
        | EgressError::BetweenBytesTimeout
        | EgressError::Timeout
        | EgressError::UploadCut(_)
        | EgressError::Closed(_)
        | EgressError::Protocol(_) => true,
        EgressError::Denied(_)
        | EgressError::Unavailable(_)
        | EgressError::RequestsSpent
        | EgressError::UrlTooLong
        | EgressError::HeadersTooLarge
        | EgressError::UploadSpent
        | EgressError::DownloadSpent
        | EgressError::BodyLength
        | EgressError::Malformed(_) => false,
    }
}

/// The result of an attempt to open a raw TCP connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TcpAttempt {
    Connected,
    Failed,
}

/// The combined health of a call's targets. The last conclusive request decides, but a requested
/// pause is kept regardless of later responses.
#[derive(Debug, Default)]
pub(crate) struct TargetStatus {
    /// The health according to the last conclusive request.
    last: Target,
    /// The number of [`PendingResponse`]s.
    pending_responses: usize,
    /// The longest pause that a target requested.
    requested_pause: Option<Duration>,
    /// The longest `Retry-After`.
    retry_after: Option<Duration>,
    /// The last raw TCP connection failed, and no target has responded since.
    tcp_failed: bool,
}

impl TargetStatus {
    /// Records the result of a request. `Unseen` changes nothing.
    pub(crate) fn update(&mut self, signal: impl Into<HealthSignal>) {
        let HealthSignal { target, retry_after } = signal.into();
        self.retry_after = self.retry_after.max(retry_after);
        match target {
            Target::Unseen => {}
            Target::Failed => self.last = Target::Failed,
            Target::Answered | Target::AsksForRest(_) => {
                self.last = Target::Answered;
                self.tcp_failed = false;
            }
        }
        if let Target::AsksForRest(time) = target {
            self.requested_pause = self.requested_pause.max(Some(time));
        }
    }

    /// Records a raw TCP connection attempt. A successful one only clears earlier lookup and
    /// connection failures, because the host can't interpret the bytes that follow.
    pub(crate) fn note_tcp_attempt(&mut self, attempt: TcpAttempt) {
        self.tcp_failed = attempt == TcpAttempt::Failed;
    }

    /// Records an error. Requests that the host refused change nothing.
    pub(crate) fn note(&mut self, error: &EgressError) {
        if is_target_failure(error) {
            self.last = Target::Failed;
        }
    }

    /// Returns the combined health. A response that is still pending counts as a failure.
    pub(crate) fn target(&self) -> Target {
        let last =
            if self.pending_responses > 0 || self.tcp_failed { Target::Failed } else { self.last };
        self.requested_pause.map_or(last, Target::AsksForRest)
    }

    pub(crate) fn retry_after(&self) -> Option<Duration> {
        self.retry_after
    }
}

/// A response that a request is waiting for. The target counts as failed until it arrives, because
/// the call may end first. If this is dropped without a call to `end`, the target stays failed.
pub(crate) struct PendingResponse {
    target_status: Arc<Mutex<TargetStatus>>,
    signal: HealthSignal,
}

impl PendingResponse {
    pub(crate) fn new(target_status: &Arc<Mutex<TargetStatus>>) -> Self {
        target_status.lock().pending_responses += 1;
        PendingResponse { target_status: target_status.clone(), signal: Target::Failed.into() }
    }

    /// Ends the wait with the response's signal. Pass `Unseen` if it is inconclusive or its error
    /// is already recorded.
    pub(crate) fn end(mut self, signal: impl Into<HealthSignal>) {
        // `self` is dropped on return, which records the signal.
        self.signal = signal.into();
    }
}

impl Drop for PendingResponse {
    fn drop(&mut self) {
        let mut target_status = self.target_status.lock();
        target_status.pending_responses -= 1;
        target_status.update(self.signal);
    }
}

/// Parses `Retry-After` as seconds or a date. Invalid values, zero and past dates are ignored. The
/// standard has no fractions, but some APIs send them.
pub(crate) fn parse_retry_after(value: &HeaderValue, now: SystemTime) -> Option<Duration> {
    let value = value.to_str().ok()?.trim();
    let time = if value.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        // A number that does not fit means "very long".
        Duration::from_secs_f64(value.parse::<f64>().ok()?.min(u32::MAX.into()))
    } else {
        httpdate::parse_http_date(value).ok()?.duration_since(now).ok()?
    };
    Some(time).filter(|time| !time.is_zero())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signal(status: u16, retry_after: &str) -> HealthSignal {
        let mut headers = HeaderMap::new();
        headers.insert(RETRY_AFTER, retry_after.parse().unwrap());
        HealthSignal::of(StatusCode::from_u16(status).unwrap(), &headers, SystemTime::UNIX_EPOCH).0
    }

    fn health(status: u16, retry_after: &str) -> Target {
        signal(status, retry_after).target
    }

    #[test]
    fn retry_after_counts_except_on_a_success_and_the_longest_wins() {
        let seconds = |seconds| Some(Duration::from_secs(seconds));
        for code in [301, 403, 413, 429, 500, 503] {
            assert_eq!(signal(code, "7").retry_after, seconds(7), "{code}");
        }
        assert_eq!((signal(200, "7").retry_after, signal(429, "0").retry_after), (None, None));

        let mut status = TargetStatus::default();
        for response in [signal(403, "3"), signal(503, "9"), signal(429, "5"), signal(200, "60")] {
            status.update(response);
        }

        assert_eq!(status.retry_after(), seconds(9));
    }

    #[test]
    fn only_a_throttling_response_pauses_a_key() {
        assert_eq!(health(429, "7"), Target::AsksForRest(Duration::from_secs(7)));
        assert_eq!(health(429, "2.5"), Target::AsksForRest(Duration::from_millis(2500)));
        assert_eq!(
            health(503, "Thu, 01 Jan 1970 00:01:00 GMT"),
            Target::AsksForRest(Duration::from_secs(60))
        );
        assert_eq!(
            (health(200, "7"), health(404, "7"), health(500, "7")),
            (Target::Answered, Target::Answered, Target::Failed)
        );
    }

    #[test]
    fn the_reset_of_a_used_up_quota_counts_like_retry_after_if_the_status_can_mean_throttling() {
        let mut headers = HeaderMap::new();
        headers.insert("x-ratelimit-remaining", 0.into());
        headers.insert("x-ratelimit-reset", 30.into());
        let read = |status| HealthSignal::of(status, &headers, SystemTime::UNIX_EPOCH);
        let wait = Duration::from_secs(30);

        let throttled = HealthSignal { target: Target::AsksForRest(wait), retry_after: Some(wait) };
        assert_eq!(read(StatusCode::FORBIDDEN), (throttled, Reply::Throttled));
        assert_eq!(read(StatusCode::NOT_FOUND), (Target::Answered.into(), Reply::Other));
        assert_eq!(read(StatusCode::OK), (Target::Answered.into(), Reply::Accepted));
    }

    #[test]
    fn an_invalid_retry_after_is_ignored() {
        for invalid in ["", "0", "0.0", ".", "1.2.3", "-1", "soon", "Thu, 01 Jan 1969 00:00:00 GMT"]
        {
            assert_eq!(
                (health(429, invalid), health(503, invalid)),
                (Target::Answered, Target::Failed),
                "{invalid:?}"
            );
        }
        assert!(matches!(health(429, "99999999999999999999999"), Target::AsksForRest(_)));
    }

    #[test]
    fn a_mistake_of_the_guest_does_not_change_the_targets_health() {
        let why = || "why".to_string();
        let target_failures = [
            EgressError::Dns(why()),
            EgressError::Connect(why()),
            EgressError::ConnectTimeout,
            EgressError::Tls(why()),
            EgressError::Certificate(why()),
            EgressError::FirstByteTimeout,
            EgressError::BetweenBytesTimeout,
            EgressError::Timeout,
            EgressError::UploadCut(200),
            EgressError::Protocol(why()),
        ];
        let inconclusive = [
            EgressError::Denied(why()),
            EgressError::RequestsSpent,
            EgressError::UrlTooLong,
            EgressError::HeadersTooLarge,
            EgressError::UploadSpent,
            EgressError::DownloadSpent,
            EgressError::BodyLength,
            EgressError::Malformed(why()),
        ];

        for before in [Target::Unseen, Target::Answered, Target::Failed] {
            let after = |error: &EgressError| {
                let mut status = TargetStatus { last: before, ..TargetStatus::default() };
                status.note(error);
                status.target()
            };
            assert!(
                target_failures.iter().all(|error| after(error) == Target::Failed),
                "after {before:?}"
            );
            assert!(inconclusive.iter().all(|error| after(error) == before), "after {before:?}");
        }
    }

    #[test]
    fn the_longest_requested_pause_is_kept_despite_later_responses() {
        let seconds = |seconds| Target::AsksForRest(Duration::from_secs(seconds));
        let mut status = TargetStatus::default();
        for target in [seconds(7), seconds(3), Target::Answered] {
            status.update(target);
        }

        status.note(&EgressError::BetweenBytesTimeout);

        assert_eq!(status.target(), seconds(7));
    }

    #[test]
    fn a_target_counts_as_failed_until_its_response_arrives() {
        let status = Arc::<Mutex<TargetStatus>>::default();
        let target = || status.lock().target();
        let hangs = PendingResponse::new(&status);
        let responds = PendingResponse::new(&status);

        responds.end(Target::Answered);
        assert_eq!(target(), Target::Failed);

        hangs.end(Target::Unseen);
        assert_eq!(target(), Target::Answered);
    }

    #[test]
    fn a_target_stays_failed_if_a_request_is_abandoned() {
        let status = Arc::<Mutex<TargetStatus>>::default();
        let hangs = PendingResponse::new(&status);
        let responds = PendingResponse::new(&status);

        responds.end(Target::Answered);
        drop(hangs);

        assert_eq!(status.lock().target(), Target::Failed);
    }

    #[test]
    fn a_refused_request_does_not_override_a_concurrent_response() {
        let status = Arc::<Mutex<TargetStatus>>::default();
        let responds = PendingResponse::new(&status);
        let refused = PendingResponse::new(&status);

        responds.end(Target::Answered);
        status.lock().note(&EgressError::BodyLength);
        refused.end(Target::Unseen);

        assert_eq!(status.lock().target(), Target::Answered);
    }

    #[test]
    fn a_response_clears_an_earlier_tcp_failure() {
        let mut status = TargetStatus::default();
        status.note_tcp_attempt(TcpAttempt::Failed);

        status.update(Target::Failed);
        assert_eq!(status.target(), Target::Failed);

        status.update(Target::Answered);
        assert_eq!(status.target(), Target::Answered);
    }

    #[test]
    fn a_tcp_connection_clears_only_an_earlier_tcp_failure() {
        for before in [Target::Unseen, Target::Answered, Target::Failed] {
            let mut status = TargetStatus { last: before, ..TargetStatus::default() };

            status.note_tcp_attempt(TcpAttempt::Failed);
            assert_eq!(status.target(), Target::Failed);

            status.note_tcp_attempt(TcpAttempt::Connected);
            assert_eq!(status.target(), before);
        }
    }
}
