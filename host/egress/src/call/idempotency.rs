//! Detects an idempotency key that changes between the attempts of a message, which lets a target act twice.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::time::{Duration, Instant};

use outboxd_core::{MessageId, request_line};

/// The most requests of one call that are compared.
const REQUESTS_MAX: usize = 32;
/// The most failed messages that one plugin version remembers. A handler makes its mistake on every message, so a sample
/// finds it.
const MESSAGES_MAX: usize = 1024;
/// After this long, a message makes room for others. Another relay may have finished it.
const AGE_MAX: Duration = Duration::from_secs(3600);
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// The requests of one call that carry an idempotency key.
#[derive(Default)]
pub struct SentKeys {
    /// The number of the last checkpoint. A later step may call the same URL for something else.
    pub step: u32,
    sent: Vec<(Fingerprint, String)>,
}

/// Hashes of a request's step, method and URL, and of its key.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Fingerprint {
    request: u64,
    key: u64,
}

impl SentKeys {
    /// Records a request if it has a key and may change something.
    pub fn note<'a>(
        &mut self,
        method: &str,
        url: &impl ToString,
        mut headers: impl Iterator<Item = (&'a str, &'a [u8])>,
    ) {
        if matches!(method, "GET" | "HEAD" | "OPTIONS") || self.sent.len() >= REQUESTS_MAX {
            return;
        }
        let Some(first) = headers.find(|(name, _)| is_idempotency_header(name)) else { return };
        // An SDK may add its default key next to a vendor's own header.
        let key = headers
            .filter(|(name, _)| is_idempotency_header(name))
            .fold(hash(first.1), |key, (_, value)| key ^ hash((1, value)));
        let url = url.to_string();
        let line = [method, " ", &url[..url.floor_char_boundary(1 << 10)]].concat();
        self.sent.push((Fingerprint { request: hash((self.step, method, url)), key }, line));
    }

    pub fn is_empty(&self) -> bool {
        self.sent.is_empty()
    }

    /// Returns a warning if a request of this call had another key in the `earlier` call.
    pub fn changed_since(&self, earlier: &SentKeys) -> Option<String> {
        self.warning(&earlier.fingerprints())
    }

    fn fingerprints(&self) -> Vec<Fingerprint> {
        self.sent.iter().map(|(fingerprint, _)| *fingerprint).collect()
    }

    /// A key has changed if a new one takes the place of one that is not sent again. A retry that skips some requests to
    /// a URL, or gets further than the last attempt, changes none.
    fn warning(&self, earlier: &[Fingerprint]) -> Option<String> {
        let now = self.fingerprints();
        let replaces_a_key = |at: &usize| {
            let is_same_request = |other: &&Fingerprint| other.request == now[*at].request;
            let replaced =
                earlier.iter().filter(is_same_request).nth(now[..*at].iter().filter(is_same_request).count());
            !earlier.contains(&now[*at]) && replaced.is_some_and(|replaced| !now.contains(replaced))
        };
        let (method, url) = self.sent[(0..now.len()).find(replaces_a_key)?].1.split_once(' ')?;
        Some(format!(
            "the idempotency key of {} changes on a retry, so the target may act twice; send the SDK's \
             idempotencyKey(\"NAME\") as the key (idempotency_key in Python, Rust and C)",
            request_line(method, url)
        ))
    }
}

pub fn is_idempotency_header(name: &str) -> bool {
    ["idempotency-key", "x-idempotency-key", "paypal-request-id"].iter().any(|key| name.eq_ignore_ascii_case(key))
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// The keys that one plugin version sent for messages that will be retried.
#[derive(Default)]
pub struct KeyHistory {
    messages: HashMap<MessageId, (Instant, Vec<Fingerprint>)>,
    warned_at: Option<Instant>,
}

impl KeyHistory {
    /// Records an attempt. Returns a warning if it changed a key, but at most one every ten minutes.
    pub fn note(&mut self, message: MessageId, keys: &SentKeys, is_retried: bool, now: Instant) -> Option<String> {
        let earlier = self.messages.remove(&message);
        if is_retried {
            if self.messages.len() >= MESSAGES_MAX {
                self.messages.retain(|_, (at, _)| now.duration_since(*at) < AGE_MAX);
            }
            if self.messages.len() < MESSAGES_MAX {
                self.messages.insert(message, (now, keys.fingerprints()));
            }
        }
        let may_warn = self.warned_at.is_none_or(|at| now.duration_since(at) >= WARNING_INTERVAL);
        let warning = keys.warning(&earlier.filter(|_| may_warn)?.1)?;
        self.warned_at = Some(now);
        Some(warning)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses requests that are written as `METHOD PATH KEY`, and `save` for a checkpoint.
    fn sent(requests: &[&str]) -> SentKeys {
        let mut keys = SentKeys::default();
        for request in requests {
            match request.split(' ').collect::<Vec<_>>()[..] {
                [method, path, key] => {
                    let headers = [("accept", &b"*/*"[..]), ("Idempotency-Key", key.as_bytes())];
                    keys.note(method, &format!("https://a.example{path}"), headers.into_iter());
                }
                _ => keys.step += 1,
            }
        }
        keys
    }

    #[test]
    fn a_random_or_shifted_key_is_found() {
        for (first, second) in [
            (&["POST /charges a"][..], &["POST /charges b"][..]),
            (&["POST /token ID", "POST /charges ID-2"], &["POST /charges ID"]),
            (&["POST /charges a", "POST /charges b"], &["POST /charges a", "POST /charges c"]),
        ] {
            let warning = sent(second).changed_since(&sent(first)).unwrap();

            assert!(warning.starts_with("the idempotency key of POST https://a.example/charges changes"), "{warning}");
        }
    }

    #[test]
    fn reads_skipped_requests_and_later_steps_change_no_key() {
        for (first, second) in [
            (&["GET /charges a"][..], &["GET /charges b"][..]),
            (&["POST /charges a"], &["POST /charges a", "POST /charges b"]),
            (&["POST /charges a", "POST /charges b"], &["POST /charges b", "POST /charges c"]),
            (&["POST /charges a", "save"], &["save", "POST /charges b"]),
            (&["POST /charges a"], &["POST /refunds b"]),
        ] {
            assert_eq!(sent(second).changed_since(&sent(first)), None, "{first:?}");
        }
    }

    #[test]
    fn the_history_is_bounded_and_warns_rarely() {
        let (mut history, start) = (KeyHistory::default(), Instant::now());
        let id = |number: usize| format!("00000000-0000-0000-0000-{number:012}").parse().map(MessageId).unwrap();
        let (first, second) = (sent(&["POST /charges a"]), sent(&["POST /charges b"]));

        for number in 0..2 * MESSAGES_MAX {
            assert_eq!(history.note(id(number), &first, true, start), None);
        }

        assert_eq!(history.messages.len(), MESSAGES_MAX);
        assert!(history.note(id(0), &second, true, start).is_some());
        assert!(history.note(id(1), &second, true, start).is_none());
        assert!(history.note(id(2), &second, true, start + WARNING_INTERVAL).is_some());
        history.note(id(5000), &first, true, start + 2 * AGE_MAX);
        assert_eq!(history.messages.len(), 1);
    }
}
