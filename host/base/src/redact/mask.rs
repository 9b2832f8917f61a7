//! Searches a text for credentials and replaces them. A *suspect* is a value that only looks like a
//! credential, and may be an ordinary ID.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;

use outboxd_core::url_credentials;

use super::configured::CONFIGURED;
use super::escapes;
use super::patterns::{self, MASK};
use super::uses::{self, Kind};
use super::values::Values;

/// Redacts configured secrets, passwords in URLs, and the value in pairs such as `password=abc`.
pub fn text(text: &str) -> Cow<'_, str> {
    redact_values(text, &Values::default())
}

/// Like [`text`], and also redacts every part of a URL that looks like a token. Use it for text
/// that quotes a URL which no [`super::Redactor`] has seen.
pub fn text_with_urls(text: &str) -> Cow<'_, str> {
    redact_values(text, &Values::of(patterns::urls(text).flat_map(url_credentials)))
}

/// Masks what may be a token in a customer's URL. Customers can't declare their secrets, so a
/// short one counts too.
pub fn endpoint_url(url: &str) -> Cow<'_, str> {
    let ranges = patterns::generated_parts(url).map(|part| patterns::range_in(url, part));
    apply_masks(url, &Vec::from_iter(ranges))
}

/// Returns a customer's URL as operators see it, and as a sealed endpoint stores it.
pub fn masked_endpoint_url(url: &str) -> String {
    text_with_urls(&endpoint_url(url)).into_owned()
}

/// Like [`text_with_urls`], and also redacts JSON fields such as `access_token`. For data that a
/// plugin stored verbatim.
pub fn stored_by_plugin(text: &str) -> Cow<'_, str> {
    let values =
        patterns::credential_fields(text).chain(patterns::urls(text).flat_map(url_credentials));
    redact_values(text, &Values::of(values))
}

/// Redacts a request body that equals the message's payload, for the record of that message.
/// Only configured secrets and fields such as `access_token` are masked. Suspects stay readable,
/// since they are all in the message.
pub fn sent_payload(text: &str) -> Cow<'_, str> {
    let mut field_values = Vec::new();
    uses::find_in_body(text, |kind, value| {
        if kind == Kind::Field {
            field_values.push(value.to_owned());
        }
    });
    let search = Search {
        credentials: &[&Values::of(field_values)],
        suspects: &[],
        parameters: &BTreeSet::new(),
    };
    let always_readable = |_: &str| true;
    apply_masks(text, &search.find(text, &always_readable))
}

/// Like [`text`], and also masks `values`.
fn redact_values<'a>(text: &'a str, values: &Values) -> Cow<'a, str> {
    let search = Search { credentials: &[values], suspects: &[], parameters: &BTreeSet::new() };
    let never_readable = |_: &str| false;
    apply_masks(text, &search.find(text, &never_readable))
}

/// What to look for. Every search also masks the configured secrets, and treats passwords in URLs
/// and the values in pairs such as `password=abc` as suspects.
pub(super) struct Search<'a> {
    /// Values that are always masked.
    pub credentials: &'a [&'a Values],
    /// Values that are masked unless the caller says that they may stay readable.
    pub suspects: &'a [&'a Values],
    /// The names of query parameters whose values are suspects.
    pub parameters: &'a BTreeSet<String>,
}

impl Search<'_> {
    /// Returns the ranges to mask, in order. A suspect is left out if `is_readable` returns true
    /// for it.
    pub(super) fn find(&self, text: &str, is_readable: &dyn Fn(&str) -> bool) -> Vec<Range<usize>> {
        let configured = CONFIGURED.load();
        let mut found = Vec::new();
        // Search the text itself, and again after decoding each level of its escapes.
        for layer in escapes::layers(text) {
            let mut suspects = patterns::credential_ranges(&layer.text, self.parameters);
            suspects.extend(self.suspects.iter().flat_map(|values| values.find(&layer.text)));
            // A long value is found in pieces. Merge them, so that `is_readable` sees all of it.
            let mut ranges = merge_ranges(&layer.text, suspects);
            ranges.retain(|range| !is_readable(&layer.text[range.clone()]));
            let credentials = self.credentials.iter().copied().chain([&**configured]);
            ranges.extend(credentials.flat_map(|values| values.find(&layer.text)));
            found.extend(ranges.into_iter().map(|range| layer.original_range(range)));
        }
        merge_ranges(text, found)
    }
}

/// Widens ranges to whole characters, and joins those that overlap or touch.
fn merge_ranges(text: &str, mut ranges: Vec<Range<usize>>) -> Vec<Range<usize>> {
    ranges.sort_unstable_by_key(|range| range.start);
    let mut merged: Vec<Range<usize>> = Vec::new();
    for range in ranges {
        let range = text.floor_char_boundary(range.start)..text.ceil_char_boundary(range.end);
        match merged.last_mut() {
            Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
            _ => merged.push(range),
        }
    }
    merged
}

/// Replaces each of the ranges, which are in order, with a mask.
pub(super) fn apply_masks<'a>(text: &'a str, ranges: &[Range<usize>]) -> Cow<'a, str> {
    if ranges.is_empty() {
        return text.into();
    }
    let mut redacted = String::new();
    let mut copied_to = 0;
    for range in ranges {
        redacted.extend([&text[copied_to..range.start], MASK]);
        copied_to = range.end;
    }
    (redacted + &text[copied_to..]).into()
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD_NO_PAD;
    use proptest::prelude::*;

    use super::*;
    use crate::redact::configured::searchable_secrets;

    fn redacted(secret: &str, text: &str) -> String {
        redact_values(text, &searchable_secrets([secret])).into_owned()
    }

    /// Ways in which targets and plugins quote a value.
    const ENCODINGS: [fn(&str) -> String; 8] = [
        str::to_owned,
        str::to_ascii_uppercase,
        |text| text.bytes().map(|byte| format!("%{byte:02x}")).collect(),
        |text| serde_json::Value::from(text).to_string().replace('/', "\\/"),
        |text| text.encode_utf16().map(|unit| format!("\\u{unit:04x}")).collect(),
        |text| format!("{text:?}"),
        |text| {
            text.replace('&', "&amp;")
                .replace('"', "&quot;")
                .replace('+', "&#43;")
                .replace('/', "&#x2F;")
        },
        |text| text.replace(' ', "+"),
    ];

    proptest! {
        #[test]
        fn a_secret_is_masked_after_any_two_encodings(
            secret in "[JQXZ]{3}([ +/=&\"<'äß😀][JQXZ]{3}){1,8}",
            inner in 0..ENCODINGS.len(),
            // Only the secret itself changes its case, never an escape.
            outer in 2..ENCODINGS.len(),
        ) {
            let quoted = ENCODINGS[outer](&ENCODINGS[inner](&secret));

            let shown = redacted(&secret, &format!("rejected: {quoted}; try again"));

            prop_assert!(shown.starts_with("rejected: ") && shown.ends_with("; try again"), "{shown}");
            let visible: String = escapes::layers(&shown).last().unwrap().text.replace(MASK, "");
            prop_assert!(shown.contains(MASK) && !visible.contains(['J', 'Q', 'X', 'Z']), "{quoted} became {shown}");
        }

        #[test]
        fn any_text_can_be_redacted(secret in "\\PC{0,20}", text in "([%\\\\&#;:/@?=u{}xd8é…]|\\PC){0,60}") {
            let text = format!("{text}{secret}{text}");

            prop_assert!(redacted(&secret, &text).len() <= text.len() * MASK.len());
            prop_assert!(text_with_urls(&text).len() <= text.len() * MASK.len());
        }
    }

    #[test]
    fn a_truncated_secret_is_masked() {
        for (text, shown) in [
            ("Bearer s3cr3t-value-0123456789!", "Bearer [secret]!"),
            ("Bearer s3cr3t-valu", "Bearer [secret]"),
            ("Bearer s3cr3t… [no response]", "Bearer [secret]… [no response]"),
            ("key=s3cr3t%2…", "key=[secret]%2…"),
            ("key s3cr3t-v... is invalid", "key [secret]... is invalid"),
            ("in the middle: value-012345.", "in the middle: [secret]."),
            ("456789, and more", "[secret], and more"),
            ("a s3cr3t is none", "a s3cr3t is none"),
            ("", ""),
        ] {
            assert_eq!(redacted("s3cr3t-value-0123456789", text), shown);
        }
    }

    #[test]
    fn a_secret_is_masked_inside_base64() {
        for user in ["a", "ab", "abc"] {
            let header = STANDARD_NO_PAD.encode(format!("{user}:s3cr3t-value-0123456789\n"));

            let shown = redacted("s3cr3t-value-0123456789", &header);

            assert!(shown.contains(MASK) && shown.len() <= MASK.len() + 12, "{shown}");
        }
    }

    #[test]
    fn each_line_of_a_secret_is_masked_and_its_punctuation_is_not() {
        let secret = "{\n  \"private_key\": \"MIIEvQIBADANBgkqhkiG\"\n}\n";

        assert_eq!(redacted(secret, "{ key MIIEvQIBADANBgkqhkiG }"), "{ key [secret] }");
    }

    #[test]
    fn the_host_of_a_secret_url_stays_readable() {
        let secret = "https://hooks.example.com/T0/B0/abc?v=1";

        let shown = redacted(secret, "https://hooks.example.com has no /T0/B0/abc");

        assert_eq!(shown, "https://hooks.example.com has no [secret]");
        assert_eq!(
            redacted("https://crm.example.com/orders", "crm/orders.created"),
            "crm/orders.created"
        );
    }

    #[test]
    fn a_password_that_is_an_ordinary_word_is_masked_only_as_a_password() {
        let shown = redacted("postgres", "postgres://postgres:postgres@db/shop");

        assert_eq!(shown, "postgres://postgres:[secret]@db/shop");
    }

    #[test]
    fn a_token_that_a_plugin_stored_is_masked() {
        let checkpoint = r#"{"access_token":"madeUpTok123456789abc","charge":"ch_1"}"#;

        assert_eq!(stored_by_plugin(checkpoint), r#"{"access_token":"[secret]","charge":"ch_1"}"#);
    }

    #[test]
    fn a_token_in_a_path_is_masked_on_request() {
        let error = "\"https://a.example/hooks/Abcdefghij0123456789\" has more than a host";

        assert_eq!(text(error), error);
        assert_eq!(
            text_with_urls(error),
            "\"https://a.example/hooks/[secret]\" has more than a host"
        );
    }
}
