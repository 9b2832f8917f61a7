//! Collects the credentials that pass through one plugin instance.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use http::HeaderMap;
use outboxd_core::{MessageId, is_credential_name, query_names, url_credentials};
use parking_lot::Mutex;
use secrecy::{ExposeSecret, SecretString};

use super::configured::secret_parts;
use super::values::{BYTES_MIN, Values};
use super::{mask, patterns};

/// A reused instance keeps this many values for its next message. Each message may add one, and all are indexed again then.
const KEPT_MAX: usize = 8;
/// The oldest values of a call are forgotten beyond this size. Bytes.
const WATCHED_BYTES_MAX: usize = 32 << 10;
const PARAMETERS_MAX: usize = 64;
/// Only this much of a response is searched for tokens. Bytes.
const RESPONSE_BYTES_MAX: usize = 8 << 10;

/// Redacts the configured secrets, and every credential that an instance has sent or received. Clones share their state.
#[derive(Clone, Default)]
pub struct Redactor(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// See [`settings_credentials`].
    settings: Arc<Values>,
    /// The ID of the current message. It looks like a token, but operators need it.
    message_id: Option<MessageId>,
    watched: VecDeque<String>,
    watched_bytes: usize,
    /// Built from `watched` on first use, since many calls have no text to redact.
    values: Option<Values>,
    /// The query parameters of the requests. The history masks their values, so an echo of them is masked too.
    parameters: BTreeSet<String>,
}

impl Redactor {
    /// Prepares the redactor for a message.
    pub fn begin(&self, settings: &Arc<Values>, message_id: Option<MessageId>) {
        let mut state = self.0.lock();
        (state.settings, state.message_id) = (settings.clone(), message_id);
        while state.watched.len() > KEPT_MAX {
            state.forget_oldest();
        }
    }

    /// Redacts a secret that a request contains, even if it is an ordinary word.
    pub fn watch_secret(&self, secret: &SecretString) {
        self.0.lock().watch(secret_parts(secret.expose_secret()));
    }

    /// Redacts the credentials in a URL, which may be malformed.
    pub fn watch_url(&self, url: &str) {
        let mut state = self.0.lock();
        state.watch(url_credentials(url));
        for name in query_names(url) {
            if state.parameters.len() < PARAMETERS_MAX && !state.parameters.contains(name) {
                state.parameters.insert(name.into());
            }
        }
    }

    /// Redacts the values of headers such as `Authorization`, which the plugin may have from anywhere.
    pub fn watch_headers(&self, headers: &HeaderMap) {
        for (_, value) in headers.iter().filter(|(name, _)| is_credential_name(name.as_str())) {
            let value = String::from_utf8_lossy(value.as_bytes());
            self.0.lock().watch([patterns::without_scheme(&value)].into_iter().filter(|value| !value.contains("{{")));
        }
    }

    /// Redacts the tokens that a response hands out.
    pub fn watch_response(&self, body: &[u8]) {
        let text = String::from_utf8_lossy(&body[..body.len().min(RESPONSE_BYTES_MAX)]);
        self.0.lock().watch(patterns::credential_fields(&text).chain(patterns::jwt_signatures(&text)));
    }

    /// The same for a successful response, in which a password may have spaces.
    #[doc(hidden)]
    pub fn watch_successful_response(&self, body: &[u8]) {
        let text = String::from_utf8_lossy(&body[..body.len().min(RESPONSE_BYTES_MAX)]);
        self.0.lock().watch(patterns::all_credential_fields(&text).chain(patterns::jwt_signatures(&text)));
    }

    /// Also redacts what a body or a header gives away by its own form: fields such as `password`, and tokens.
    #[doc(hidden)]
    pub fn redact_content(&self, text: &str) -> String {
        if !text.contains([':', '.', '<']) {
            return self.redact(text);
        }
        let State { settings, watched, values, parameters, message_id, .. } = &mut *self.0.lock();
        let id = message_id.map(|id| id.to_string());
        let in_urls = patterns::urls(text).flat_map(url_credentials);
        let found = patterns::credential_fields(text).chain(patterns::jwt_signatures(text)).chain(in_urls);
        let found = Values::of(found.filter(|value| id.as_ref().is_none_or(|id| !value.starts_with(id))));
        let values = values.get_or_insert_with(|| Values::of(&*watched));
        mask::with(text, &[settings, values, &found], parameters).into_owned()
    }

    pub fn redact(&self, text: &str) -> String {
        let State { settings, watched, values, parameters, .. } = &mut *self.0.lock();
        let values = values.get_or_insert_with(|| Values::of(&*watched));
        mask::with(text, &[settings, values], parameters).into_owned()
    }
}

/// Returns the credentials that are written into a plugin's settings: in URLs, and under names such as
/// `header.authorization`. Such a setting usually names a secret instead, and names must stay readable.
pub fn settings_credentials(settings: &BTreeMap<String, String>) -> Values {
    let is_name = |value: &str| {
        let has_both_cases = value.contains(char::is_lowercase) && value.contains(char::is_uppercase);
        !has_both_cases && (value.contains('_') || !value.contains(char::is_numeric))
    };
    Values::of(settings.iter().flat_map(|(name, value)| match patterns::without_scheme(value) {
        url if url.contains("://") => url_credentials(url),
        value if is_credential_name(name) && !is_name(value) && !value.contains("{{") => vec![value],
        _ => Vec::new(),
    }))
}

impl State {
    fn forget_oldest(&mut self) {
        self.watched_bytes -= self.watched.pop_front().map_or(0, |oldest| oldest.len());
    }

    fn watch<'a>(&mut self, values: impl IntoIterator<Item = &'a str>) {
        for value in values {
            let is_known = value.len() < BYTES_MIN || self.watched.iter().any(|known| known == value);
            if is_known || self.message_id.is_some_and(|id| value.starts_with(&id.to_string())) {
                continue;
            }
            while self.watched_bytes + value.len() > WATCHED_BYTES_MAX && !self.watched.is_empty() {
                self.forget_oldest();
            }
            self.watched_bytes += value.len();
            self.watched.push_back(value.into());
            self.values = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whatever_the_history_masks_in_a_url_is_masked_in_its_echo() {
        let redactor = Redactor::default();
        redactor.watch_url("https://a.example/hooks/Abcdefghij0123456789?tenant=acme-inc&key=hunter2");

        let shown = redactor.redact("no route for /hooks/Abcdefghij0123456789?tenant=acme-inc; hunter2 is wrong");

        assert_eq!(shown, "no route for /hooks/[secret]?tenant=[secret]; [secret] is wrong");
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
        let settings = [("header.authorization", "Bearer {abc123"), ("secret", "KEY_2024"), ("table", "events2024")];
        let redactor = Redactor::default();
        let settings = settings.map(|(name, value)| (name.into(), value.into())).into();
        redactor.begin(&Arc::new(settings_credentials(&settings)), None);

        assert_eq!(redactor.redact("Bearer {abc123, KEY_2024, events2024"), "Bearer [secret], KEY_2024, events2024");
    }

    #[test]
    fn the_message_id_is_not_taken_for_a_token() {
        let (redactor, id) = (Redactor::default(), uuid::Uuid::now_v7());
        redactor.begin(&Arc::default(), Some(MessageId(id)));
        redactor.watch_url(&format!("https://a.example/orders/_create/{id}"));

        assert_eq!(redactor.redact(&format!("{id} exists")), format!("{id} exists"));
    }

    #[test]
    fn a_call_keeps_a_bounded_number_of_values() {
        let redactor = Redactor::default();
        (0..1000).for_each(|n| redactor.watch_url(&format!("https://a.example/?token={n:x>100}")));

        assert!(redactor.0.lock().watched.iter().map(String::len).sum::<usize>() <= WATCHED_BYTES_MAX);
        assert_eq!(redactor.redact("token xxxxxxxxx999"), "token [secret]");
    }
}
