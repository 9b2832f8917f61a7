//! Compares the idempotency keys of a test case with those of its retry, for `plugin test`. It
//! warns about two mistakes:
//!
//! - The key changes on a retry, so the target may act twice.
//! - The body changes on a retry under the same key, so the target may reject the request
//!   permanently.

use std::hash::{DefaultHasher, Hash, Hasher as _};

use outboxd_core::masked_request_line;

/// The most requests of one call that are compared.
const REQUESTS_MAX: usize = 32;
/// The most bytes of a URL that are kept for a warning.
const URL_BYTES_MAX: usize = 1 << 10;
const OPT_OUT: &str = "; if it is intended, set warnings.idempotency_key = false in the manifest";

/// The requests of one call that carry an idempotency key.
#[derive(Default)]
pub struct SentKeys {
    /// Each request, with its method and URL for a warning.
    sent: Vec<(Fingerprint, String)>,
}

/// The hashes by which a request is compared.
#[derive(Clone, Copy)]
struct Fingerprint {
    /// The hash of the request's *operation*: its step, method and URL.
    operation: u64,
    key: KeyHash,
    /// The checksum of the body. `None` if it is unknown, or expected to differ on a retry.
    body: Option<u32>,
}

/// The hash of a request's idempotency headers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct KeyHash(u64);

impl KeyHash {
    /// Returns `None` if the request has no idempotency key, or only reads.
    pub(super) fn of<'a>(
        method: &str,
        headers: impl Iterator<Item = (&'a str, &'a [u8])>,
    ) -> Option<KeyHash> {
        if matches!(method, "GET" | "HEAD" | "OPTIONS") {
            return None;
        }
        // There may be several such headers, because an SDK may add its default key next to a
        // vendor's own header. Adding their hashes makes their order irrelevant.
        headers
            .filter(|(name, _)| is_idempotency_header(name))
            .map(hash)
            .reduce(u64::wrapping_add)
            .map(KeyHash)
    }
}

impl Fingerprint {
    fn has_same_operation_and_key(&self, other: &Fingerprint) -> bool {
        self.operation == other.operation && self.key == other.key
    }
}

impl SentKeys {
    /// `step` is the number of the last checkpoint. A later step may call the same URL for
    /// something else.
    pub(super) fn add(
        &mut self,
        step: u32,
        method: &str,
        url: &str,
        key: KeyHash,
        body: Option<u32>,
    ) {
        if self.sent.len() < REQUESTS_MAX {
            let line = [method, " ", &url[..url.floor_char_boundary(URL_BYTES_MAX)]].concat();
            self.sent.push((Fingerprint { operation: hash((step, method, url)), key, body }, line));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.sent.is_empty()
    }

    /// Returns a warning if a request of this call had another key or body in the `earlier` call.
    pub fn changed_since(&self, earlier: &SentKeys) -> Option<String> {
        Some(self.mistake(&earlier.fingerprints())? + OPT_OUT)
    }

    fn fingerprints(&self) -> Vec<Fingerprint> {
        self.sent.iter().map(|(fingerprint, _)| *fingerprint).collect()
    }

    fn mistake(&self, earlier: &[Fingerprint]) -> Option<String> {
        let current = self.fingerprints();
        let line = |index: usize| masked_request_line(&self.sent[index].1);
        if let Some(line) = find_changed_key(&current, earlier).map(line) {
            return Some(format!(
                "the idempotency key of {line} changes on a retry, so the target may act twice; send the SDK's \
                 idempotencyKey(\"NAME\") as the key (idempotency_key in Python, Rust and C), with another name for each write"
            ));
        }
        if let Some(line) =
            current.iter().position(|request| has_changed_body(request, earlier)).map(line)
        {
            return Some(format!(
                "the body of {line} changes on a retry under the same idempotency key, so the target may reject it for good; \
                 take times and IDs from the message, or save them in a checkpoint first"
            ));
        }
        None
    }
}

/// Returns the position of a `current` request whose key has changed since the `earlier` call.
///
/// A request's *counterpart* is the earlier call's first request of the same operation if it is the
/// first itself, the second if it is the second, and so on. Different keys alone prove nothing,
/// because a retry may skip requests or get further. So the key must be new, and the counterpart's
/// key must be gone.
fn find_changed_key(current: &[Fingerprint], earlier: &[Fingerprint]) -> Option<usize> {
    for (index, request) in current.iter().enumerate() {
        let is_same_operation = |other: &&Fingerprint| other.operation == request.operation;
        let occurrence = current[..index].iter().filter(is_same_operation).count();
        let Some(counterpart) = earlier.iter().filter(is_same_operation).nth(occurrence) else {
            continue;
        };
        let is_key_new = !earlier.iter().any(|other| other.has_same_operation_and_key(request));
        let is_old_key_gone =
            !current.iter().any(|other| other.has_same_operation_and_key(counterpart));
        if is_key_new && is_old_key_gone {
            return Some(index);
        }
    }
    None
}

/// Returns whether the `earlier` call sent this request under the same key, but only with other
/// bodies.
fn has_changed_body(request: &Fingerprint, earlier: &[Fingerprint]) -> bool {
    let Some(body) = request.body else { return false };
    let earlier_bodies = || {
        earlier
            .iter()
            .filter(|other| other.has_same_operation_and_key(request))
            .filter_map(|other| other.body)
    };
    let was_sent_before = earlier_bodies().next().is_some();
    was_sent_before && earlier_bodies().all(|other| other != body)
}

pub fn is_idempotency_header(name: &str) -> bool {
    ["idempotency-key", "x-idempotency-key", "paypal-request-id"]
        .iter()
        .any(|key| name.eq_ignore_ascii_case(key))
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses requests that are written as `METHOD PATH KEY`, and `save` for a checkpoint.
    fn sent(requests: &[&str]) -> SentKeys {
        let mut keys = SentKeys::default();
        let mut step = 0;
        for request in requests {
            match request.split(' ').collect::<Vec<_>>()[..] {
                [method, path, key] => {
                    let headers = [("accept", &b"*/*"[..]), ("Idempotency-Key", key.as_bytes())];
                    if let Some(key) = KeyHash::of(method, headers.into_iter()) {
                        keys.add(step, method, &format!("https://a.example{path}"), key, None);
                    }
                }
                _ => step += 1,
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

            assert!(
                warning
                    .starts_with("the idempotency key of POST https://a.example/charges changes"),
                "{warning}"
            );
        }
    }

    #[test]
    fn another_body_under_the_same_key_is_found() {
        let sent = |bodies: &[Option<u32>]| {
            let mut keys = SentKeys::default();
            bodies
                .iter()
                .for_each(|body| keys.add(0, "POST", "https://a.example", KeyHash(1), *body));
            keys
        };

        assert!(
            sent(&[Some(2)])
                .changed_since(&sent(&[Some(1)]))
                .unwrap()
                .starts_with("the body of POST")
        );
        assert_eq!(sent(&[Some(1), Some(1)]).changed_since(&sent(&[Some(1)])), None);
        assert_eq!(sent(&[Some(1)]).changed_since(&sent(&[None])), None);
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
}
