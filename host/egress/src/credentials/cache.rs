//! The token cache of one credential. It decides whether a request uses the current token, starts a
//! fetch, waits for one, or fails. It does no I/O.
//!
//! All requests share one fetch. A token is refreshed before it expires, or early if it may have
//! been revoked, and stays in use until the new one arrives. After a failed fetch, the next one
//! waits for a backoff delay. During that delay, requests without a usable token fail at once.

use std::sync::Arc;
use std::time::Duration;

use outboxd_brokers::login_backoff::LoginBackoff;
use tokio::sync::watch;
use tokio::time::Instant;

use super::client::FetchError;
use super::replacements::{self, Replacements, Resource};
use super::token::{Freshness, Token};

/// The backoff delay after a failed fetch doubles between these bounds.
const BACKOFF_MIN: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// A token endpoint's `Retry-After` is capped at this.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);

pub(super) type FetchResult = Result<Arc<Token>, String>;
/// The two ends of a fetch's channel, which holds `None` until the fetch has ended.
pub(super) type FetchSender = watch::Sender<Option<FetchResult>>;
type FetchReceiver = watch::Receiver<Option<FetchResult>>;

#[derive(Default)]
pub(super) struct Cache {
    token: Option<Arc<Token>>,
    /// Receives the result of the fetch in flight. The channel is closed if the fetch was
    /// abandoned, because its tokio runtime has ended.
    fetch: Option<FetchReceiver>,
    /// The last error, and the earliest time for another fetch.
    last_failure: Option<(FetchError, Instant)>,
    /// The number of fetches in a row that have failed.
    failure_count: u32,
    /// The backoff for when the token endpoint rejects the credential's secret. Repeating that too
    /// often could lock the account.
    login_backoff: LoginBackoff,
    /// Limits how often a target's 401 causes a new token to be fetched.
    pub(super) replacements: Replacements,
    /// When `note_possible_revocation` last requested a refresh.
    revocation_noted_at: Option<Instant>,
    /// Set if the token may have been revoked. It stays in use until the new one arrives.
    needs_early_refresh: bool,
}

/// The result of asking the cache for a token: a token or an error now, or a fetch to wait for.
pub(super) enum TokenLookup {
    Ready(FetchResult),
    Pending(FetchReceiver),
}

impl Cache {
    /// Looks for a usable token other than `except`, which is one that the caller wants replaced.
    /// If this also returns a sender, the caller must start a fetch and send its result there.
    pub(super) fn look_up(
        &mut self,
        except: Option<&Arc<Token>>,
        now: Instant,
    ) -> (TokenLookup, Option<FetchSender>) {
        let freshness = self.token.as_ref().map_or(Freshness::Expired, |token| token.freshness());
        let is_excepted = except.is_some_and(|token| self.is_current(token));
        let is_usable = freshness != Freshness::Expired && !is_excepted;
        let usable_token = if is_usable { self.token.clone() } else { None };
        let needs_refresh = freshness != Freshness::Fresh || self.needs_early_refresh;
        let backoff = self.last_failure.as_ref().filter(|(_, until)| now < *until);
        match (usable_token, backoff) {
            (Some(token), _) if !needs_refresh => (TokenLookup::Ready(Ok(token)), None),
            // A fetch is needed, but has to wait for the backoff delay.
            (Some(token), Some(_)) => (TokenLookup::Ready(Ok(token)), None),
            (None, Some((error, _))) => (TokenLookup::Ready(Err(error.why.clone())), None),
            // A fetch is needed now. The request waits for it only if there is no usable token.
            (usable_token, None) => {
                let (receiver, sender) = self.join_or_create_fetch();
                match usable_token {
                    Some(token) => (TokenLookup::Ready(Ok(token)), sender),
                    None => (TokenLookup::Pending(receiver), sender),
                }
            }
        }
    }

    /// Returns the receiver of the fetch in flight. If there is none, it creates the channel for a
    /// new fetch, and also returns its sender.
    fn join_or_create_fetch(&mut self) -> (FetchReceiver, Option<FetchSender>) {
        // `has_changed` fails if the channel is closed, which means that the fetch was abandoned.
        if let Some(receiver) = self.fetch.clone().filter(|fetch| fetch.has_changed().is_ok()) {
            return (receiver, None);
        }
        let (sender, receiver) = watch::channel(None);
        self.fetch = Some(receiver.clone());
        (receiver, Some(sender))
    }

    /// Records the result of a fetch. After a failure, the current token stays in use until it
    /// expires.
    pub(super) fn record(&mut self, fetched: &Result<Arc<Token>, FetchError>, now: Instant) {
        self.fetch = None;
        match fetched {
            Ok(token) => {
                self.token = Some(token.clone());
                self.needs_early_refresh = false;
                self.end_backoff();
            }
            Err(error) => {
                // The cap only keeps the shift from overflowing.
                let doublings = self.failure_count.min(16);
                let delay = BACKOFF_MIN.saturating_mul(1 << doublings).min(BACKOFF_MAX);
                let backoff_ends =
                    if error.is_rejection { self.login_backoff.note(now) } else { now + delay };
                let retry_after_ends = now + error.retry_after.min(RETRY_AFTER_MAX);
                self.last_failure = Some((error.clone(), backoff_ends.max(retry_after_ends)));
                self.failure_count = self.failure_count.saturating_add(1);
            }
        }
    }

    /// Records that `resource`, a target's origin and path, responded 401 to `token`. Returns
    /// whether the request should wait for another token.
    pub(super) fn reject(&mut self, token: &Arc<Token>, resource: Resource, now: Instant) -> bool {
        // The token has already been replaced.
        if !self.is_current(token) {
            return true;
        }
        // `admit` limits how often a 401 causes a refresh. One that is already due isn't counted
        // again.
        if !self.needs_early_refresh {
            self.needs_early_refresh = self.replacements.admit(resource, now);
        }
        self.needs_early_refresh
    }

    /// Records a failure that `token` may or may not have caused, such as a 400 or 403 from AWS.
    /// This triggers an early refresh, at most once per [`replacements::INTERVAL_MIN`].
    pub(super) fn note_possible_revocation(&mut self, token: &Arc<Token>, now: Instant) {
        let has_interval_passed =
            self.revocation_noted_at.is_none_or(|last| now >= last + replacements::INTERVAL_MIN);
        if self.is_current(token) && has_interval_passed {
            self.needs_early_refresh = true;
            self.revocation_noted_at = Some(now);
        }
    }

    /// Records that a broker or database rejected a login with `token`. This needs no rate limit,
    /// because rejected logins have their own backoff.
    pub(super) fn reject_login(&mut self, token: &Arc<Token>) {
        self.needs_early_refresh |= self.is_current(token);
    }

    fn is_current(&self, token: &Arc<Token>) -> bool {
        self.token.as_ref().is_some_and(|current| Arc::ptr_eq(current, token))
    }

    pub(super) fn current(&self) -> Option<Arc<Token>> {
        self.token.clone()
    }

    /// The current token, if it is about to be replaced because it may have been revoked.
    pub(super) fn token_to_replace(&self) -> Option<Arc<Token>> {
        if self.needs_early_refresh { self.token.clone() } else { None }
    }

    /// Whether the token endpoint rejected the credential's secret in the last fetch.
    pub(super) fn is_rejected(&self) -> bool {
        self.last_failure.as_ref().is_some_and(|(error, _)| error.is_rejection)
    }

    /// Allows a fetch immediately.
    pub(super) fn end_backoff(&mut self) {
        self.last_failure = None;
        self.failure_count = 0;
        self.login_backoff = LoginBackoff::default();
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::super::token::AuthData;
    use super::*;

    /// A token with a lifetime of 100 seconds.
    fn token(age_s: u64) -> Arc<Token> {
        let requested = (Instant::now(), SystemTime::now() - Duration::from_secs(age_s));
        Arc::new(Token::new(
            AuthData::header("Bearer", "t").unwrap(),
            Duration::from_secs(100),
            requested,
        ))
    }

    /// Returns what a request gets, and whether it starts a fetch. That fetch is abandoned.
    fn look_up(cache: &mut Cache, now: Instant) -> (&'static str, bool) {
        look_up_except(cache, None, now)
    }

    fn look_up_except(
        cache: &mut Cache,
        except: Option<&Arc<Token>>,
        now: Instant,
    ) -> (&'static str, bool) {
        let (lookup, sender) = cache.look_up(except, now);
        let result = match lookup {
            TokenLookup::Ready(Ok(_)) => "token",
            TokenLookup::Ready(Err(_)) => "error",
            TokenLookup::Pending(_) => "wait",
        };
        (result, sender.is_some())
    }

    #[test]
    fn requests_share_a_fetch_until_it_is_abandoned() {
        let mut cache = Cache::default();
        let now = Instant::now();
        let (_, fetch) = cache.look_up(None, now);

        assert_eq!(look_up(&mut cache, now), ("wait", false));
        drop(fetch);
        assert_eq!(look_up(&mut cache, now), ("wait", true));
    }

    #[test]
    fn a_token_that_is_due_stays_in_use_while_its_refresh_fails() {
        let mut cache = Cache::default();
        let now = Instant::now();
        cache.record(&Ok(token(70)), now);
        assert_eq!(look_up(&mut cache, now), ("token", true));

        cache.record(&Err("down".into()), now);

        assert_eq!(look_up(&mut cache, now), ("token", false));
        assert_eq!(look_up(&mut cache, now + BACKOFF_MIN), ("token", true));
    }

    #[test]
    fn failed_fetches_back_off_until_a_secret_changes() {
        let mut cache = Cache::default();
        let now = Instant::now();
        (0..40).for_each(|_| cache.record(&Err("down".into()), now));

        assert_eq!(look_up(&mut cache, now + BACKOFF_MAX / 2), ("error", false));
        assert_eq!(look_up(&mut cache, now + BACKOFF_MAX), ("wait", true));
        cache.end_backoff();
        assert_eq!(look_up(&mut cache, now), ("wait", true));
    }

    #[test]
    fn a_possibly_revoked_token_is_refreshed_in_the_background_once_per_interval() {
        let mut cache = Cache::default();
        let now = Instant::now();
        let first = token(0);
        let second = token(0);
        cache.record(&Ok(first.clone()), now);

        cache.note_possible_revocation(&first, now);
        assert_eq!(look_up(&mut cache, now), ("token", true));
        cache.record(&Ok(second.clone()), now);
        cache.note_possible_revocation(&second, now);
        assert_eq!(look_up(&mut cache, now), ("token", false));
    }

    #[test]
    fn rejections_replace_one_token_per_interval() {
        let mut cache = Cache::default();
        let now = Instant::now();
        let first = token(0);
        let second = token(0);
        let resource = Resource::of(&"api", "/");
        cache.record(&Ok(first.clone()), now);
        assert!(cache.reject(&first, resource, now));
        cache.record(&Ok(second.clone()), now);

        assert!(
            cache.reject(&first, resource, now),
            "a late response to the first token is resent with the second"
        );
        assert!(!cache.reject(&second, resource, now));
        assert_eq!(look_up(&mut cache, now), ("token", false));
        assert!(cache.reject(&second, resource, now + replacements::INTERVAL_MIN));
        assert_eq!(look_up_except(&mut cache, Some(&second), now), ("wait", true));
    }

    #[test]
    fn a_rejected_token_stays_in_use_for_other_requests_until_it_is_replaced() {
        let now = Instant::now();
        let first = token(0);
        for is_login in [false, true] {
            let mut cache = Cache::default();
            cache.record(&Ok(first.clone()), now);

            match is_login {
                true => cache.reject_login(&first),
                false => assert!(cache.reject(&first, Resource::of(&"api", "/"), now)),
            }
            assert_eq!(look_up(&mut cache, now), ("token", true));
            cache.record(&Err("down".into()), now);

            assert_eq!(look_up(&mut cache, now), ("token", false));
            assert_eq!(look_up_except(&mut cache, Some(&first), now), ("error", false));
        }
    }

    #[test]
    fn a_rejected_secret_is_tried_five_times_in_ten_minutes_and_retry_after_is_followed() {
        let fetches = |error: FetchError| {
            let mut cache = Cache::default();
            let start = Instant::now();
            let mut fetches = 0;
            for now in (0..600).map(|second| start + Duration::from_secs(second)) {
                if look_up(&mut cache, now).1 {
                    cache.record(&Err(error.clone()), now);
                    fetches += 1;
                }
            }
            cache.end_backoff();
            assert_eq!(look_up(&mut cache, start), ("wait", true));
            fetches
        };

        assert_eq!(fetches(FetchError { is_rejection: true, .."401".into() }), 5);
        assert_eq!(
            fetches(FetchError { retry_after: Duration::from_secs(400), .."429".into() }),
            2
        );
        assert_eq!(fetches(FetchError { retry_after: Duration::MAX, .."429".into() }), 1);
    }
}
