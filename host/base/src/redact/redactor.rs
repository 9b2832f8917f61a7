//! Collects the credentials that pass through one plugin instance, and masks them in text.
//!
//! The host passes each request and response to a `watch_*` method. To *watch* a value is to
//! remember it, so that it is masked in whatever is redacted later, such as an error that echoes
//! the request. Each value has a [`Kind`]: a configured *secret*, a *credential* in a header or a
//! URL, a credential in a *field* of a body, or a *suspect*, which only looks like a credential.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use http::HeaderMap;
use outboxd_core::{MessageId, is_credential_name, query_names, url_credentials};
use parking_lot::Mutex;
use secrecy::{ExposeSecret, SecretString};

use super::configured::secret_parts;
use super::mask::{Search, apply_masks};
use super::patterns;
use super::uses::{self, Kind};
use super::values::{BYTES_MIN, Values};

/// A reused instance keeps this many values of each kind for its next message. The number is small
/// because each new value makes the redactor index all values of its kind again.
const RETAINED_MAX: usize = 8;
/// The oldest values of a kind are forgotten beyond this size. Bytes.
const WATCHED_BYTES_MAX: usize = 32 << 10;
/// The most names of query parameters that are remembered.
const PARAMETERS_MAX: usize = 64;
/// Only this much of a response is searched for tokens. Bytes.
const RESPONSE_BYTES_MAX: usize = 8 << 10;
/// How much of a binary request body is searched at a time.
const BINARY_PART_BYTES: usize = 128 << 10;

/// Redacts the configured secrets, and every credential that an instance has sent or received.
/// Clones share their state.
#[derive(Clone, Default)]
pub struct Redactor(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The credentials in the plugin's settings, from [`settings_credentials`].
    settings: Arc<Values>,
    /// The ID of the current message. It looks like a token, but operators need it.
    message_id: Option<MessageId>,
    /// One list for each [`Kind`], so that many values of one kind can't displace those of another.
    watched: [WatchList; 5],
    /// The path segments of this call that are IDs. See [`Redactor::trust_path`].
    path_ids: WatchList,
    /// The names of the requests' query parameters. The history masks their values, so an echo of
    /// them is masked too.
    parameters: BTreeSet<String>,
}

#[derive(Default)]
struct WatchList {
    /// The values, with the most recently seen at the back.
    values: VecDeque<String>,
    /// The total size of `values`.
    bytes: usize,
    /// The search index of `values`. It is built on first use, since many calls have no text to
    /// redact.
    index: Option<Values>,
}

impl Redactor {
    /// Prepares the redactor for a message.
    pub fn begin(&self, settings: &Arc<Values>, message_id: Option<MessageId>) {
        let mut state = self.0.lock();
        state.settings = settings.clone();
        state.message_id = message_id;
        state.path_ids = WatchList::default();
        for watched in &mut state.watched {
            while watched.values.len() > RETAINED_MAX {
                watched.forget_oldest();
            }
        }
    }

    /// Watches a secret that a request contains, even if it is an ordinary word.
    pub fn watch_secret(&self, secret: &SecretString) {
        let mut state = self.0.lock();
        secret_parts(secret.expose_secret())
            .into_iter()
            .for_each(|part| state.watch(Kind::Secret, part));
    }

    /// Watches the credentials in a URL, which may be malformed.
    pub fn watch_url(&self, url: &str) {
        let mut state = self.0.lock();
        uses::find_in_url(url, |kind, value| state.watch(kind, value));
        for name in query_names(url) {
            if state.parameters.len() < PARAMETERS_MAX && !state.parameters.contains(name) {
                state.parameters.insert(name.into());
            }
        }
    }

    /// Like [`Self::watch_url`], and also watches what [`super::endpoint_url`] masks.
    pub fn watch_endpoint_url(&self, url: &str) {
        self.watch_url(url);
        patterns::generated_parts(url).for_each(|part| self.0.lock().watch(Kind::Credential, part));
    }

    /// Stops guessing at the path of a request that a header authenticates. A segment stays masked
    /// if there is another reason, such as a setting or a response's field `token`.
    pub fn trust_path(&self, url: &str) {
        let mut state = self.0.lock();
        uses::find_in_url(url, |kind, value| {
            if kind == Kind::PathSegment {
                state.watched[kind as usize].remove(value);
                state.path_ids.add(value);
            }
        });
    }

    pub(super) fn is_path_id(&self, value: &str) -> bool {
        self.0.lock().path_ids.values.iter().any(|id| id == value)
    }

    /// Watches the values of headers such as `Authorization`, wherever the plugin got them from.
    pub fn watch_headers(&self, headers: &HeaderMap) {
        headers.iter().for_each(|(name, value)| self.watch_header(name.as_str(), value.as_bytes()));
    }

    /// Like [`Self::watch_headers`], for one header whose name is in lower case.
    pub fn watch_header(&self, name: &str, value: &[u8]) {
        uses::find_in_header(name, value, |kind, value| self.0.lock().watch(kind, value));
    }

    /// Watches the credentials in the fields of a body that is sent.
    pub fn watch_body(&self, body: &[u8]) {
        let watch = |text: &str| {
            uses::find_in_body(text, |kind, value| self.0.lock().watch(kind, value));
        };
        if let Ok(text) = str::from_utf8(body) {
            return watch(text);
        }
        // As a string, a whole binary file would take up to three times its size. So it is searched
        // in parts, which overlap.
        for start in (0..body.len()).step_by(BINARY_PART_BYTES / 16 * 15) {
            let end = body.len().min(start + BINARY_PART_BYTES);
            watch(&String::from_utf8_lossy(&body[start..end]));
            if end == body.len() {
                break;
            }
        }
    }

    /// Watches the tokens that a response hands out.
    pub fn watch_response(&self, body: &[u8]) {
        let text = String::from_utf8_lossy(&body[..body.len().min(RESPONSE_BYTES_MAX)]);
        self.watch_suspects(
            patterns::credential_fields(&text).chain(patterns::jwt_signatures(&text)),
        );
    }

    /// Like [`Self::watch_response`], but also watches values with spaces. In an error response,
    /// those are usually sentences about a field, such as `"password": "is too short"`.
    pub fn watch_successful_response(&self, body: &[u8]) {
        let text = String::from_utf8_lossy(&body[..body.len().min(RESPONSE_BYTES_MAX)]);
        self.watch_suspects(
            patterns::all_credential_fields(&text).chain(patterns::jwt_signatures(&text)),
        );
    }

    fn watch_suspects<'a>(&self, values: impl Iterator<Item = &'a str>) {
        values.for_each(|value| self.0.lock().watch(Kind::Suspect, value));
    }

    /// Masks all watched values, the configured secrets, and whatever its place in the text shows
    /// to be a credential, such as the password in a URL.
    pub fn redact(&self, text: &str) -> String {
        let never_readable = |_: &str| false;
        apply_masks(text, &self.find(text, &Values::default(), &never_readable)).into_owned()
    }

    /// Returns the ranges to mask. A suspect is left out if `is_readable` returns true for it.
    pub(super) fn find(
        &self,
        text: &str,
        extra_suspects: &Values,
        is_readable: &dyn Fn(&str) -> bool,
    ) -> Vec<Range<usize>> {
        let State { settings, watched, parameters, .. } = &mut *self.0.lock();
        // The lists are in the order of `Kind`'s variants.
        let [secrets, credentials, fields, suspects, segments] =
            watched.each_mut().map(WatchList::index);
        Search {
            credentials: &[&**settings, secrets, credentials, fields],
            suspects: &[suspects, segments, extra_suspects],
            parameters,
        }
        .find(text, is_readable)
    }
}

/// Returns the credentials that are written into a plugin's settings: in URLs, and under names such
/// as `header.authorization`. Such a setting usually names a secret instead, and names must stay
/// readable.
pub fn settings_credentials(settings: &BTreeMap<String, String>) -> Values {
    // Names look like `STRIPE_KEY_2` or `stripe`. A token mixes cases, or has digits and no `_`.
    let looks_like_secret_name = |value: &str| {
        let has_both_cases =
            value.contains(char::is_lowercase) && value.contains(char::is_uppercase);
        !has_both_cases && (value.contains('_') || !value.contains(char::is_numeric))
    };
    let mut credentials = Vec::new();
    for (name, value) in settings {
        let value = patterns::without_scheme(value);
        let is_placeholder = value.contains("{{");
        if value.contains("://") {
            credentials.extend(url_credentials(value));
        } else if is_credential_name(name) && !looks_like_secret_name(value) && !is_placeholder {
            credentials.push(value);
        }
    }
    Values::of(credentials)
}

impl State {
    /// Remembers a value, unless it is too short to search for. Except for a secret, it also skips
    /// a word such as `undefined`, and a value that starts with the message's ID.
    fn watch(&mut self, kind: Kind, value: &str) {
        let is_harmless = || {
            uses::is_missing_credential(value)
                || self.message_id.is_some_and(|id| value.starts_with(&id.to_string()))
        };
        if value.len() >= BYTES_MIN && (kind == Kind::Secret || !is_harmless()) {
            self.watched[kind as usize].add(value);
        }
    }
}

impl WatchList {
    /// Adds a value, or moves a known one to the back so that it is forgotten last.
    fn add(&mut self, value: &str) {
        if let Some(at) = self.values.iter().position(|known| known == value)
            && let Some(known) = self.values.remove(at)
        {
            self.values.push_back(known);
            return;
        }
        while self.bytes + value.len() > WATCHED_BYTES_MAX && !self.values.is_empty() {
            self.forget_oldest();
        }
        self.bytes += value.len();
        self.values.push_back(value.into());
        self.index = None;
    }

    fn remove(&mut self, value: &str) {
        if let Some(at) = self.values.iter().position(|known| known == value) {
            self.values.remove(at);
            self.bytes -= value.len();
            self.index = None;
        }
    }

    fn forget_oldest(&mut self) {
        self.bytes -= self.values.pop_front().map_or(0, |oldest| oldest.len());
    }

    fn index(&mut self) -> &Values {
        self.index.get_or_insert_with(|| Values::of(&self.values))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whatever_the_history_masks_in_a_url_is_masked_in_its_echo() {
        let redactor = Redactor::default();
        redactor
            .watch_url("https://a.example/hooks/Abcdefghij0123456789?tenant=acme-inc&key=hunter2");

        let shown = redactor
            .redact("no route for /hooks/Abcdefghij0123456789?tenant=acme-inc; hunter2 is wrong");

        assert_eq!(shown, "no route for /hooks/[secret]?tenant=[secret]; [secret] is wrong");
    }

    #[test]
    fn a_credential_is_found_anywhere_in_a_large_binary_body() {
        for offset in [0, BINARY_PART_BYTES - 20, 3 * BINARY_PART_BYTES] {
            let redactor = Redactor::default();
            let field = br#" {"password":"correct-horse-battery"} "#;

            redactor.watch_body(&[&vec![0xff; offset][..], field, &[0xff; 100]].concat());

            assert_eq!(redactor.redact("correct-horse-battery"), "[secret]", "{offset}");
        }
    }

    #[test]
    fn tokens_that_a_plugin_fetches_or_sends_itself_are_masked() {
        let redactor = Redactor::default();
        redactor.watch_response(br#"{"access_token":"ya29\/fetched","expires_in":3600}"#);
        redactor.watch_headers(&HeaderMap::from_iter([
            (http::header::AUTHORIZATION, "Bearer written-by-hand".parse().unwrap()),
            (http::header::CONTENT_TYPE, "application/json".parse().unwrap()),
        ]));

        let shown = redactor.redact("ya29/fetched, Bearer written-by-hand, application/json");

        assert_eq!(shown, "[secret], Bearer [secret], application/json");
    }

    #[test]
    fn a_credential_in_the_settings_is_masked_and_the_name_of_a_secret_is_not() {
        let settings = [
            ("header.authorization", "Bearer {abc123"),
            ("secret", "KEY_2024"),
            ("table", "events2024"),
        ];
        let redactor = Redactor::default();
        let settings = settings.map(|(name, value)| (name.into(), value.into())).into();
        redactor.begin(&Arc::new(settings_credentials(&settings)), None);

        assert_eq!(
            redactor.redact("Bearer {abc123, KEY_2024, events2024"),
            "Bearer [secret], KEY_2024, events2024"
        );
    }

    #[test]
    fn the_message_id_is_not_taken_for_a_token() {
        let redactor = Redactor::default();
        let id = uuid::Uuid::now_v7();
        redactor.begin(&Arc::default(), Some(MessageId(id)));
        redactor.watch_url(&format!("https://a.example/orders/_create/{id}"));

        assert_eq!(redactor.redact(&format!("{id} exists")), format!("{id} exists"));
    }

    #[test]
    fn a_call_keeps_a_bounded_number_of_values() {
        let redactor = Redactor::default();
        (0..1000).for_each(|n| redactor.watch_url(&format!("https://a.example/?token={n:x>100}")));

        assert!(
            redactor
                .0
                .lock()
                .watched
                .iter()
                .flat_map(|watched| &watched.values)
                .map(String::len)
                .sum::<usize>()
                <= WATCHED_BYTES_MAX
        );
        assert_eq!(redactor.redact("token xxxxxxxxx999"), "token [secret]");
    }
}
