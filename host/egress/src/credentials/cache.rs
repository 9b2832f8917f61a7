//! Decides whether a request uses the current token, starts a fetch, waits for one, or fails. It does no I/O.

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
/// The longest `Retry-After` of a token endpoint that is followed.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);

pub(super) type Fetched = Result<Arc<Token>, String>;

#[derive(Default)]
pub(super) struct Cache {
    token: Option<Arc<Token>>,
    /// Receives the result of the fetch in flight. It is closed if that fetch's runtime has ended.
    fetch: Option<watch::Receiver<Option<Fetched>>>,
    /// The last error, and the earliest time for another fetch.
    failure: Option<(FetchError, Instant)>,
    failures: u32,
    logins: LoginBackoff,
    pub(super) replacements: Replacements,
    doubted_at: Option<Instant>,
    /// The token may have been revoked, and is refreshed early. It stays in use until its successor arrives.
    is_doubted: bool,
}

/// What a request gets.
pub(super) enum Lookup {
    Ready(Fetched),
    Pending(watch::Receiver<Option<Fetched>>),
}

impl Cache {
    /// Never returns `except`. If this also returns a sender, the caller must start a fetch and send its result.
    pub(super) fn look_up(
        &mut self,
        except: Option<&Arc<Token>>,
        now: Instant,
    ) -> (Lookup, Option<watch::Sender<Option<Fetched>>>) {
        let freshness = self.token.as_ref().map_or(Freshness::Expired, |token| token.freshness());
        let is_excepted = except.is_some_and(|token| self.is_current(token));
        let usable = self.token.clone().filter(|_| freshness != Freshness::Expired && !is_excepted);
        let backoff = self.failure.as_ref().filter(|(_, until)| now < *until);
        match (usable, backoff) {
            (Some(token), _) if freshness == Freshness::Fresh && !self.is_doubted => (Lookup::Ready(Ok(token)), None),
            (Some(token), Some(_)) => (Lookup::Ready(Ok(token)), None),
            (None, Some((error, _))) => (Lookup::Ready(Err(error.why.clone())), None),
            (usable, None) => {
                let (receiver, sender) = match self.fetch.clone().filter(|fetch| fetch.has_changed().is_ok()) {
                    Some(receiver) => (receiver, None),
                    None => {
                        let (sender, receiver) = watch::channel(None);
                        (self.fetch.insert(receiver).clone(), Some(sender))
                    }
                };
                (usable.map_or(Lookup::Pending(receiver), |token| Lookup::Ready(Ok(token))), sender)
            }
        }
    }

    /// Records the result of a fetch. After a failure, the current token stays in use until it expires.
    pub(super) fn record(&mut self, fetched: &Result<Arc<Token>, FetchError>, now: Instant) {
        self.fetch = None;
        self.is_doubted &= fetched.is_err();
        match fetched {
            Ok(token) => {
                self.token = Some(token.clone());
                self.end_backoff();
            }
            Err(error) => {
                let delay = BACKOFF_MIN.saturating_mul(1 << self.failures.min(16)).min(BACKOFF_MAX);
                let until = if error.is_rejection { self.logins.note(now) } else { now + delay };
                let requested = now + error.retry_after.min(RETRY_AFTER_MAX);
                self.failure = Some((error.clone(), until.max(requested)));
                self.failures = self.failures.saturating_add(1);
            }
        }
    }

    /// Records that `resource` responded 401 to `token`. Returns whether the request should wait for another token.
    pub(super) fn reject(&mut self, token: &Arc<Token>, resource: Resource, now: Instant) -> bool {
        if !self.is_current(token) {
            return true;
        }
        self.is_doubted = self.is_doubted || self.replacements.admit(resource, now);
        self.is_doubted
    }

    /// Records a failure that `token` may or may not have caused.
    pub(super) fn doubt(&mut self, token: &Arc<Token>, now: Instant) {
        if self.is_current(token) && self.doubted_at.is_none_or(|last| now >= last + replacements::INTERVAL_MIN) {
            (self.is_doubted, self.doubted_at) = (true, Some(now));
        }
    }

    /// Records that a server rejected a login with `token`. The logins' own backoff limits the fetches.
    pub(super) fn reject_login(&mut self, token: &Arc<Token>) {
        self.is_doubted |= self.is_current(token);
    }

    fn is_current(&self, token: &Arc<Token>) -> bool {
        self.token.as_ref().is_some_and(|current| Arc::ptr_eq(current, token))
    }

    pub(super) fn current(&self) -> Option<Arc<Token>> {
        self.token.clone()
    }

    /// The current token, if it is about to be replaced because it may have been revoked.
    pub(super) fn doubted(&self) -> Option<Arc<Token>> {
        self.token.clone().filter(|_| self.is_doubted)
    }

    /// Whether the endpoint rejected the credential's secret in the last fetch.
    pub(super) fn is_rejected(&self) -> bool {
        self.failure.as_ref().is_some_and(|(error, _)| error.is_rejection)
    }

    /// Allows a fetch immediately.
    pub(super) fn end_backoff(&mut self) {
        (self.failure, self.failures, self.logins) = (None, 0, LoginBackoff::default());
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::super::token::Proof;
    use super::*;

    /// A token with a lifetime of 100 seconds.
    fn token(age_s: u64) -> Arc<Token> {
        let requested = (Instant::now(), SystemTime::now() - Duration::from_secs(age_s));
        Arc::new(Token::new(Proof::header("Bearer", "t").unwrap(), Duration::from_secs(100), requested))
    }

    /// Returns what a request gets, and whether it starts a fetch. That fetch is abandoned.
    fn look_up(cache: &mut Cache, now: Instant) -> (&'static str, bool) {
        look_up_except(cache, None, now)
    }

    fn look_up_except(cache: &mut Cache, except: Option<&Arc<Token>>, now: Instant) -> (&'static str, bool) {
        let (lookup, sender) = cache.look_up(except, now);
        let got = match lookup {
            Lookup::Ready(Ok(_)) => "token",
            Lookup::Ready(Err(_)) => "error",
            Lookup::Pending(_) => "wait",
        };
        (got, sender.is_some())
    }

    #[test]
    fn requests_share_a_fetch_until_it_is_abandoned() {
        let (mut cache, now) = (Cache::default(), Instant::now());
        let (_, fetch) = cache.look_up(None, now);

        assert_eq!(look_up(&mut cache, now), ("wait", false));
        drop(fetch);
        assert_eq!(look_up(&mut cache, now), ("wait", true));
    }

    #[test]
    fn a_token_that_is_due_stays_in_use_while_its_refresh_fails() {
        let (mut cache, now) = (Cache::default(), Instant::now());
        cache.record(&Ok(token(70)), now);
        assert_eq!(look_up(&mut cache, now), ("token", true));

        cache.record(&Err("down".into()), now);

        assert_eq!(look_up(&mut cache, now), ("token", false));
        assert_eq!(look_up(&mut cache, now + BACKOFF_MIN), ("token", true));
    }

    #[test]
    fn failed_fetches_back_off_until_a_secret_changes() {
        let (mut cache, now) = (Cache::default(), Instant::now());
        (0..40).for_each(|_| cache.record(&Err("down".into()), now));

        assert_eq!(look_up(&mut cache, now + BACKOFF_MAX / 2), ("error", false));
        assert_eq!(look_up(&mut cache, now + BACKOFF_MAX), ("wait", true));
        cache.end_backoff();
        assert_eq!(look_up(&mut cache, now), ("wait", true));
    }

    #[test]
    fn a_doubted_token_is_refreshed_in_the_background_once_per_interval() {
        let (mut cache, now, first, second) = (Cache::default(), Instant::now(), token(0), token(0));
        cache.record(&Ok(first.clone()), now);

        cache.doubt(&first, now);
        assert_eq!(look_up(&mut cache, now), ("token", true));
        cache.record(&Ok(second.clone()), now);
        cache.doubt(&second, now);
        assert_eq!(look_up(&mut cache, now), ("token", false));
    }

    #[test]
    fn rejections_replace_one_token_per_interval() {
        let (mut cache, now, first, second) = (Cache::default(), Instant::now(), token(0), token(0));
        let resource = Resource::of(&"api", "/");
        cache.record(&Ok(first.clone()), now);
        assert!(cache.reject(&first, resource, now));
        cache.record(&Ok(second.clone()), now);

        assert!(cache.reject(&first, resource, now), "a late response to the first token is resent with the second");
        assert!(!cache.reject(&second, resource, now));
        assert_eq!(look_up(&mut cache, now), ("token", false));
        assert!(cache.reject(&second, resource, now + replacements::INTERVAL_MIN));
        assert_eq!(look_up_except(&mut cache, Some(&second), now), ("wait", true));
    }

    #[test]
    fn a_rejected_token_stays_in_use_for_others_until_it_has_a_successor() {
        let (now, first) = (Instant::now(), token(0));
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
            let (mut cache, start, mut fetches) = (Cache::default(), Instant::now(), 0);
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
        assert_eq!(fetches(FetchError { retry_after: Duration::from_secs(400), .."429".into() }), 2);
        assert_eq!(fetches(FetchError { retry_after: Duration::MAX, .."429".into() }), 1);
    }
}
