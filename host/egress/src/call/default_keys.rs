//! Assigns the default idempotency key of a request, and the default ID of a broker message.
//!
//! A key never moves to a request with other content, since the target would drop that request as
//! a duplicate. A position would move: after a checkpoint, a cached login or a new version, another
//! write comes first. Headers are not content, because they may be random. See [`HeaderKeys`].

use std::collections::BTreeMap;
use std::sync::Arc;

use outboxd_core::header_keys::{HeaderKey, HeaderKeys};
use outboxd_core::transcript::checksum;
use parking_lot::Mutex;
use sha1::Sha1;
use sha2::{Digest as _, Sha256};
use uuid::Uuid;

/// The most keys that a step remembers, which is the highest value of `limits.requests`.
const KEYS_MAX: usize = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyRule {
    /// A step's first request has the step's key, and each later one `STEP-HASH-N`. N counts the
    /// requests with the same content.
    StepKeyFirst,
    /// Each request has the version 5 UUID of `STEP-HASH-N`, in the nil namespace.
    Content,
}

impl KeyRule {
    /// Returns the rule that may have made a key.
    pub fn of_key(key: &str) -> Option<KeyRule> {
        let start = Uuid::try_parse(key.get(..36)?).ok()?;
        let is_name_based = key.len() == 36 && start.get_version_num() == 5;
        Some(if is_name_based { KeyRule::Content } else { KeyRule::StepKeyFirst })
    }
}

/// The keys of a call.
pub struct DefaultKeys {
    rule: KeyRule,
    step_key: String,
    /// Those of the current step.
    issued: Vec<IssuedKey>,
    /// From earlier attempts and steps.
    recorded: HeaderKeys,
}

struct IssuedKey {
    key: String,
    /// The hashes of the method and the body, and of those with the URL.
    action: [u8; 32],
    content: [u8; 8],
    /// It has the checksums of all headers.
    identity: HeaderKey,
    /// Whether its headers have identified it as a write of an earlier attempt.
    is_recognized: bool,
    usage: Arc<Mutex<Usage>>,
}

impl IssuedKey {
    fn has_failed(&self) -> bool {
        *self.usage.lock() == Usage::Failed
    }

    fn reuse(&self) -> (String, KeyUse) {
        *self.usage.lock() = Usage::InFlight;
        (self.key.clone(), KeyUse(self.usage.clone()))
    }
}

#[derive(PartialEq)]
enum Usage {
    InFlight,
    Succeeded,
    Failed,
    /// The target has asked for the same request at this location.
    Redirected(String),
}

/// A request that holds a key. Dropping it without a response counts as a failure.
pub struct KeyUse(Arc<Mutex<Usage>>);

impl KeyUse {
    pub fn succeed(self) {
        *self.0.lock() = Usage::Succeeded;
    }

    pub fn end(self, status: u16, location: Option<&str>) {
        *self.0.lock() = match (status, location) {
            (307 | 308, Some(location)) if location.len() > 1 => Usage::Redirected(location.into()),
            (..400, _) => Usage::Succeeded,
            _ => Usage::Failed,
        };
    }
}

impl Drop for KeyUse {
    fn drop(&mut self) {
        let mut usage = self.0.lock();
        if *usage == Usage::InFlight {
            *usage = Usage::Failed;
        }
    }
}

impl DefaultKeys {
    pub fn new(rule: KeyRule, recorded: HeaderKeys) -> DefaultKeys {
        DefaultKeys { rule, step_key: String::new(), issued: Vec::new(), recorded }
    }

    /// Ends the call, and returns what its next attempt needs to know.
    pub fn finish(&mut self) -> HeaderKeys {
        self.end_step();
        std::mem::take(&mut self.recorded)
    }

    /// Records the step's writes that differ only in headers, and forgets its keys.
    fn end_step(&mut self) {
        let issued = std::mem::take(&mut self.issued);
        if issued.len() < 2 {
            return;
        }
        let mut by_content = BTreeMap::<_, Vec<_>>::new();
        for key in &issued {
            by_content.entry(key.content).or_default().push(key);
        }
        for equals in by_content.values() {
            let mut common = equals[0].identity.headers.clone();
            for key in equals {
                common.retain(|header| key.identity.headers.contains(header));
            }
            if equals.iter().all(|key| key.identity.headers == common) {
                continue;
            }
            for key in equals.iter().filter(|key| !key.is_recognized) {
                let mut identity = key.identity.clone();
                identity.headers.retain(|header| !common.contains(header));
                self.recorded.insert(identity);
            }
        }
    }

    /// Notes a request with a key of its own, whose response may influence the next one.
    pub fn skip(&mut self, step_key: &str) {
        self.enter(step_key);
    }

    /// Returns whether this is the step's first request.
    fn enter(&mut self, step_key: &str) -> bool {
        let is_first = self.step_key != step_key;
        if is_first {
            self.end_step();
            self.step_key = step_key.into();
        }
        is_first
    }

    /// Returns a request's key. One that repeats a failed request, or follows its redirect, gets
    /// that one's key.
    pub fn assign<'a>(
        &mut self,
        step_key: &str,
        method: &str,
        url: &str,
        headers: impl Iterator<Item = (&'a str, impl AsRef<str>)>,
        body: &[u8],
    ) -> (String, KeyUse) {
        let is_first = self.enter(step_key);
        let action = hash_action(method, body);
        let digest = Sha256::new().chain_update(action).chain_update(url).finalize();
        let content = std::array::from_fn(|index| digest[index]);
        let write = checksum(step_key.as_bytes()) ^ checksum(&digest);
        let headers = Vec::from_iter(headers.map(|(name, value)| {
            checksum(name.as_bytes()).rotate_left(16) ^ checksum(value.as_ref().as_bytes())
        }));
        let equals = Vec::from_iter(self.issued.iter().filter(|issued| issued.content == content));
        let failed = || equals.iter().copied().filter(|issued| issued.has_failed());
        let is_free = |number| equals.iter().all(|issued| issued.identity.number != number);
        let recognized = self.recorded.number_of(write, &headers, is_free);
        let is_redirected_here = |issued: &&IssuedKey| {
            issued.action == action
                && matches!(&*issued.usage.lock(), Usage::Redirected(to) if url.ends_with(to))
        };
        // A repeat may have other headers, such as a new date.
        let repeated = failed()
            .find(|issued| issued.identity.headers == headers)
            .or_else(|| failed().next().filter(|_| recognized.is_none()))
            .or_else(|| self.issued.iter().find(is_redirected_here));
        if let Some(issued) = repeated {
            return issued.reuse();
        }
        // Once headers have identified a write, they aren't random, so other ones mean a new write.
        let has_recognized = equals.iter().any(|issued| issued.is_recognized);
        let recorded_max = if has_recognized { self.recorded.number_max(write) } else { 0 };
        let number_max =
            equals.iter().map(|issued| issued.identity.number).fold(recorded_max, u32::max);
        let number = recognized.unwrap_or(number_max.saturating_add(1));
        let name = format!("{step_key}-{}-{number}", hex::encode(content));
        let key = match self.rule {
            KeyRule::StepKeyFirst if is_first => step_key.into(),
            KeyRule::StepKeyFirst => name,
            KeyRule::Content => uuid_of(&name).to_string(),
        };
        let usage = Arc::new(Mutex::new(Usage::InFlight));
        if self.issued.len() < KEYS_MAX {
            self.issued.push(IssuedKey {
                key: key.clone(),
                action,
                content,
                identity: HeaderKey { write, number, headers },
                is_recognized: recognized.is_some(),
                usage: usage.clone(),
            });
        }
        (key, KeyUse(usage))
    }
}

fn uuid_of(name: &str) -> Uuid {
    let digest = Sha1::new().chain_update(Uuid::nil()).chain_update(name).finalize();
    uuid::Builder::from_sha1_bytes(std::array::from_fn(|index| digest[index])).into_uuid()
}

/// A multipart body starts and ends with its boundary, which is random and so is left out.
fn hash_action(method: &str, body: &[u8]) -> [u8; 32] {
    let mut hash = Sha256::new().chain_update(method).chain_update("\n");
    let mut start = 0;
    if body.starts_with(b"--")
        && let Some(end) = memchr::memmem::find(body, b"\r\n")
        && body.trim_ascii_end().ends_with(&[&body[..end], b"--"].concat())
    {
        for at in memchr::memmem::find_iter(body, &body[..end]) {
            hash.update(&body[start..at]);
            start = at + end;
        }
    }
    hash.chain_update(&body[start..]).finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_HEADERS: [(&str, &str); 0] = [];

    fn new_keys(rule: KeyRule) -> DefaultKeys {
        DefaultKeys::new(rule, HeaderKeys::default())
    }

    /// Returns the keys of an attempt that sends the same body for each account, under a new token.
    fn attempt<const N: usize>(recorded: &mut HeaderKeys, accounts: [&str; N]) -> [String; N] {
        let mut keys = DefaultKeys::new(KeyRule::Content, recorded.clone());
        let token = Uuid::new_v4().to_string();
        let assigned = accounts.map(|account| {
            let headers = [("x-account", account), ("authorization", &token)];
            let (key, usage) = keys.assign("ID", "POST", "https://a/", headers.into_iter(), b"1");
            usage.end(200, None);
            key
        });
        *recorded = keys.finish();
        assigned
    }

    #[test]
    fn a_write_that_differs_only_in_a_header_keeps_its_key() {
        let recorded = &mut HeaderKeys::default();
        let [ann, bea] = attempt(recorded, ["ann", "bea"]);

        let [bea_again, cy] = attempt(recorded, ["bea", "cy"]);

        assert!(bea_again == bea && cy != ann && cy != bea);
        assert_eq!(attempt(recorded, ["cy"])[0], cy);
        assert_eq!(attempt(recorded, ["cy", "bea", "ann"]), [cy, bea, ann]);
    }

    #[test]
    fn writes_with_a_random_header_keep_their_keys_by_position() {
        let recorded = &mut HeaderKeys::default();
        let first = attempt(recorded, ["17", "52"]);

        assert_eq!(attempt(recorded, ["83", "40"]), first);
        assert_eq!(attempt(&mut HeaderKeys::default(), ["ann", "ann"]), first);
    }

    fn post(keys: &mut DefaultKeys, body: &str, status: u16) -> String {
        let (key, usage) =
            keys.assign("ID", "POST", "https://a/", NO_HEADERS.into_iter(), body.as_bytes());
        usage.end(status, None);
        key
    }

    fn after_a_lookup(body: &str) -> String {
        let mut keys = new_keys(KeyRule::StepKeyFirst);
        keys.skip("ID");
        post(&mut keys, body, 200)
    }

    #[test]
    fn only_the_repetition_of_a_failure_keeps_its_key() {
        let keys = &mut new_keys(KeyRule::StepKeyFirst);

        assert_eq!([post(keys, "a", 504), post(keys, "a", 200)], ["ID", "ID"]);
        assert!(post(keys, "a", 200).ends_with("-2"));
        let (key, in_flight) =
            keys.assign("ID", "POST", "https://a/", NO_HEADERS.into_iter(), b"b");
        assert_ne!(post(keys, "b", 200), key);
        drop(in_flight);
        assert_eq!(post(keys, "b", 200), key);
        assert_eq!(after_a_lookup("b"), key);
        assert_eq!(
            keys.assign("ID-s1", "POST", "https://a/", NO_HEADERS.into_iter(), b"b").0,
            "ID-s1"
        );
    }

    #[test]
    fn by_content_a_key_does_not_depend_on_what_came_before() {
        let [mut first_attempt, mut retry] = [KeyRule::Content; 2].map(new_keys);

        let keys = ["a", "b", "b"].map(|body| post(&mut first_attempt, body, 200));

        assert_eq!(post(&mut retry, "b", 200), keys[1]);
        assert!(keys[0] != keys[1] && keys[1] != keys[2]);
        assert_ne!(
            retry.assign("ID-s1", "POST", "https://a/", NO_HEADERS.into_iter(), b"b").0,
            keys[1]
        );
        assert_eq!(KeyRule::of_key(&keys[0]), Some(KeyRule::Content));
    }

    #[test]
    fn a_boundary_is_not_content_but_a_comment_is() {
        assert_eq!(
            after_a_lookup("--x\r\na\r\n--x--\r\n"),
            after_a_lookup("--y\r\na\r\n--y--\r\n")
        );
        assert_ne!(after_a_lookup("--x\r\na"), after_a_lookup("--y\r\na"));
    }
}
