//! Redacts the record of an attempt, which has its requests and responses. Anyone who can read the
//! record can also read the message. So values that occur in the message stay readable, unless they
//! are known to be credentials. A *suspect* is a value that only looks like a credential.

use std::cell::{OnceCell, RefCell};

use memchr::memmem;
use outboxd_core::{Message, request_line_with, url_credentials};

use super::escapes::unescaped;
use super::mask::apply_masks;
use super::patterns::{self, MASK};
use super::redactor::Redactor;
use super::uses::{self, Kind};
use super::values::{BYTES_MIN, Values, WINDOW};

/// The most masks in one body that get a number. See [`RecordRedactor::body`].
const NUMBERED_MASKS_MAX: usize = 32;

/// The most occurrences of a short value in a message that are checked for being a whole word.
const MATCHES_MAX: usize = 200;

/// Redacts the record of one call. Use it only after the call has ended, because a later request
/// may reveal that a value in an earlier response is a credential.
pub struct RecordRedactor<'a> {
    redactor: &'a Redactor,
    /// `None` if the record doesn't belong to a single message, as in a batch.
    message: Option<&'a Message>,
    /// The message's ID, topic, payload, key and header values, as one normalized string. It is
    /// built on first use, because most records have no suspect and never need it.
    message_values: OnceCell<String>,
    /// The distinct values that were masked in bodies. A value's index is the number of its masks.
    masked_values: RefCell<Vec<String>>,
}

impl<'a> RecordRedactor<'a> {
    pub fn new(redactor: &'a Redactor, message: Option<&'a Message>) -> Self {
        RecordRedactor {
            redactor,
            message,
            message_values: OnceCell::new(),
            masked_values: RefCell::default(),
        }
    }

    /// Masks the credentials that the call has used, and the suspects that are not in the message.
    pub fn text(&self, text: &str) -> String {
        let no_extra_suspects = Values::default();
        let ranges =
            self.redactor.find(text, &no_extra_suspects, &|value| self.is_in_message(value));
        apply_masks(text, &ranges).into_owned()
    }

    /// Like [`Self::text`], and also masks what the body itself shows to be a credential: fields
    /// such as `password`, and tokens.
    ///
    /// Returns the redacted body, and a number for each of its first masks. Masks that hide the
    /// same value have the same number, so that a replay can use the same substitute for them.
    pub fn body(&self, text: &str) -> (String, Vec<u8>) {
        let in_urls = patterns::urls(text).flat_map(url_credentials);
        let suspects = Values::of(
            patterns::credential_fields(text).chain(patterns::jwt_signatures(text)).chain(in_urls),
        );
        let ranges = self.redactor.find(text, &suspects, &|value| self.is_in_message(value));
        let numbers = ranges
            .iter()
            .take(NUMBERED_MASKS_MAX)
            .map_while(|range| self.mask_number(&text[range.clone()]))
            .collect();
        (apply_masks(text, &ranges).into_owned(), numbers)
    }

    /// Redacts a header's value. It masks a credential or a signature, with which a reader could
    /// repeat the request. A secret's placeholder stays readable.
    pub fn header(&self, name: &str, value: &str) -> String {
        let name = name.to_ascii_lowercase();
        let is_sensitive = match uses::kind_of_header(&name) {
            _ if uses::is_signature(&name) => true,
            Some(Kind::Suspect | Kind::PathSegment) => !self.is_in_message(value),
            Some(Kind::Secret | Kind::Credential | Kind::Field) => true,
            None => false,
        };
        // Whether the whole value is `{{secret:NAME}}`, apart from a scheme such as `Bearer`.
        let after_prefix = patterns::without_scheme(value).strip_prefix("{{secret:");
        let is_placeholder = after_prefix
            .and_then(|rest| rest.split_once("}}"))
            .is_some_and(|(_, rest)| rest.is_empty());
        // A missing credential, such as `Bearer undefined`, stays readable too.
        if is_sensitive && !is_placeholder && !uses::is_missing_credential(value) {
            return MASK.into();
        }
        let (redacted, _mask_numbers) = self.body(value);
        redacted
    }

    /// Formats a request's method and URL, and hides the query values and tokens that aren't in the
    /// message. Pass the result through [`Self::text`] too.
    pub fn request_line(&self, method: &str, url: &str) -> String {
        request_line_with(method, url, &|value| {
            self.redactor.is_path_id(value) || self.is_in_message(value)
        })
    }

    /// Returns the number of a masked value, and assigns the next one if the value is new.
    fn mask_number(&self, value: &str) -> Option<u8> {
        let value = unescaped(value);
        let mut masked_values = self.masked_values.borrow_mut();
        let known = masked_values.iter().position(|known| *known == value);
        let number = u8::try_from(known.unwrap_or(masked_values.len())).ok()?;
        if known.is_none() {
            masked_values.push(value.into_owned());
        }
        Some(number)
    }

    /// Whether the message contains the value. A value also counts if it only adds a short label to
    /// a value of the message, as `invoice-ID.pdf` does to an ID.
    fn is_in_message(&self, value: &str) -> bool {
        let Some(message) = self.message else { return false };
        let values = self.message_values.get_or_init(|| values_of(message));
        let value = normalize(value);
        let only_adds_a_label = || {
            let (in_message, not_in_message): (Vec<_>, Vec<_>) = value
                .split(['-', '_', '.', '/', ' '])
                .partition(|word| contains_value(values, word));
            // One word must be a value of the message with at least `BYTES_MIN` (6) bytes.
            let has_value_of_message = in_message.iter().any(|word| word.len() >= BYTES_MIN);
            // The rest is the label. It consists of words and of short parts such as `v2`, and has
            // fewer than `WINDOW` (12) bytes, which is too short for a token.
            has_value_of_message
                && not_in_message
                    .iter()
                    .all(|word| word.chars().all(char::is_alphabetic) || word.len() <= 2)
                && not_in_message.concat().len() < WINDOW
        };
        contains_value(values, &value) || only_adds_a_label()
    }
}

fn values_of(message: &Message) -> String {
    let id = message.shown_id().to_string();
    let payload = String::from_utf8_lossy(message.payload.as_bytes());
    let headers = message.headers.iter().map(|(_, value)| value.as_str());
    let values =
        [&*id, &*message.topic, &*payload].into_iter().chain(message.key.as_deref()).chain(headers);
    Vec::from_iter(values.map(normalize)).join("\n")
}

/// Decodes escapes, lowercases, and turns `+` into a space, so that different encodings of a value
/// are equal.
fn normalize(text: &str) -> String {
    unescaped(text).to_ascii_lowercase().replace('+', " ")
}

/// Whether `text` contains `value`. A value that is shorter than [`WINDOW`] must be a whole word,
/// or any PIN would be found in some longer number.
fn contains_value(text: &str, value: &str) -> bool {
    let is_whole_word = |at: usize| {
        !text[..at].ends_with(char::is_alphanumeric)
            && !text[at + value.len()..].starts_with(char::is_alphanumeric)
    };
    let mut matches = memmem::find_iter(text.as_bytes(), value).take(MATCHES_MAX);
    let is_long = value.len() >= WINDOW;
    !value.is_empty() && matches.any(|at| is_long || is_whole_word(at))
}

#[cfg(test)]
mod tests {
    use outboxd_core::{MessageId, Payload};

    use super::*;

    fn message(payload: &str) -> Message {
        let payload = Payload::Bytes(payload.into());
        Message {
            id: MessageId(uuid::Uuid::nil()),
            topic: "t".into(),
            key: None,
            payload,
            headers: vec![],
            created_at_ms: 0,
        }
    }

    #[test]
    fn an_id_of_the_message_is_readable_beside_a_fetched_one_that_starts_like_it() {
        let redactor = Redactor::default();
        let message = message(r#"{"payment":"pi_3MtwBwLkdIwHu7ix28a3tqPa"}"#);
        redactor.watch_url(
            "https://a.example/ch_3MtwBwLkdIwHu7ix0snN0B15/receipt-pi_3MtwBwLkdIwHu7ix28a3tqPa.pdf",
        );
        let text = "ch_3MtwBwLkdIwHu7ix0snN0B15 pays pi_3MtwBwLkdIwHu7ix28a3tqPa";

        assert_eq!(
            RecordRedactor::new(&redactor, Some(&message)).text(text),
            "[secret] pays pi_3MtwBwLkdIwHu7ix28a3tqPa"
        );
        assert_eq!(RecordRedactor::new(&redactor, None).text(text), "[secret] pays [secret]");
    }

    #[test]
    fn a_request_line_has_only_the_query_values_of_the_message() {
        let redactor = Redactor::default();
        let message = message(r#"{"name":"Ann Lée","phone":"5551234","token":"abc"}"#);

        let line = RecordRedactor::new(&redactor, Some(&message))
            .request_line("GET", "https://a.example?name=Ann+L%C3%A9e&pin=1234&token=abc");

        assert_eq!(line, "GET https://a.example?name=Ann+L%C3%A9e&pin=***&token=***");
    }

    #[test]
    fn a_credential_that_contains_a_value_of_the_message_is_masked() {
        let redactor = Redactor::default();
        let message = message(r#"{"user":"tenant42"}"#);
        let record = RecordRedactor::new(&redactor, Some(&message));

        assert_eq!(
            record.request_line("GET", "https://a?auth=tenant42:horse"),
            "GET https://a?auth=***"
        );
        assert_eq!(
            record.body(r#"{"api_key":"tenant42-7H2K-9QW3"}"#).0,
            r#"{"api_key":"[secret]"}"#
        );
    }

    #[test]
    fn a_missing_credential_is_shown() {
        let redactor = Redactor::default();
        redactor.watch_header("authorization", b"Bearer undefined");

        assert_eq!(
            RecordRedactor::new(&redactor, None).header("authorization", "Bearer undefined"),
            "Bearer undefined"
        );
    }
}
