//! Checks that running a plugin again sends what the record of the real attempt says was sent. It
//! does no I/O.
//!
//! That *replay* has another clock, other random numbers and stand-ins for secrets, so parts of its
//! requests can never match the record. To find those parts, a second replay, the *control*, varies
//! all of these again. Whatever differs between the two replays is not compared with the record.
//!
//! An *exchange* is a request or a send to a broker, with its response. Redaction has replaced
//! secrets with [`MASK`], and parts of URLs with `***`.

use outboxd_base::redact::{MASK, is_missing_credential};
use outboxd_core::transcript::{Content, Exchange};
use outboxd_plugin::egress::KeyRule;

use super::playback::STAND_IN;

/// These headers are not compared, because a relay that exports traces sets them anew for each
/// attempt.
const TRACE_HEADERS: [&str; 2] = ["traceparent", "tracestate"];
const KEY_HEADER: &str = "idempotency-key";

/// Returns the name of the first part of an exchange that the replay doesn't reproduce, or `None`
/// if it matches.
pub(super) fn mismatch(
    recorded: &Exchange,
    replayed: &Exchange,
    control: &Exchange,
) -> Option<&'static str> {
    let all = [recorded, replayed, control];
    // Split each URL into words, so that its segments are compared one by one.
    let destinations = all.map(|exchange| exchange.to.replace(['/', '?'], " "));
    // A replay doesn't know the URL of a customer's endpoint, so that is not compared.
    let has_same_url =
        recorded.endpoint || texts_match(destinations.each_ref().map(String::as_str));
    if recorded.broker != replayed.broker || !has_same_url {
        return Some("destination");
    }
    // `sent` is a checksum of the body. It can only be compared if both replays send the same body.
    if recorded.sent.is_some() && recorded.sent != replayed.sent && replayed.sent == control.sent {
        return Some("body");
    }
    // Only a full record has the body and the headers.
    let [Some(recorded), Some(replayed), Some(control)] =
        all.map(|exchange| exchange.content.as_deref())
    else {
        return None;
    };
    let all = [recorded, replayed, control];
    let texts = |field: fn(&Content) -> &Option<String>| {
        all.map(|content| field(content).as_deref().unwrap_or_default())
    };
    // A body that equals the message's payload is not stored. `payload` has its checksum instead.
    let is_body_unknown = recorded.body_cut && recorded.body.is_none();
    if !is_body_unknown
        && (recorded.payload != replayed.payload || !texts_match(texts(|content| &content.body)))
    {
        return Some("body");
    }
    if !texts_match(texts(|content| &content.key)) || !texts_match(texts(|content| &content.id)) {
        return Some("key or ID");
    }
    let names = recorded.headers.iter().chain(&replayed.headers).map(|(name, _)| name.as_str());
    // A stored attempt may have keys of another form.
    let rules = all.map(|content| KeyRule::of_key(header(content, KEY_HEADER)));
    let has_other_rule =
        matches!(rules, [Some(recorded), Some(replayed), _] if recorded != replayed);
    let mut compared = names
        .filter(|name| !(TRACE_HEADERS.contains(name) || (*name == KEY_HEADER && has_other_rule)));
    compared.any(|name| !texts_match(all.map(|content| header(content, name)))).then_some("header")
}

/// Returns whether the recorded response may have masked an ID that the handler knows from
/// elsewhere, such as a setting. The handler would not recognize that ID in the replayed response.
pub(super) fn may_hide_known_id(recorded: &Exchange, replayed_url: &str) -> bool {
    let has_id_in_url = recorded.to.contains("/***");
    // An ID that the handler took from an earlier response would be a stand-in in the replay.
    let is_id_from_elsewhere = !replayed_url.contains(STAND_IN);
    let has_masked_response =
        recorded.response.as_ref().is_some_and(|response| response.contains(MASK));
    has_id_in_url && is_id_from_elsewhere && has_masked_response
}

/// Returns whether a request is certainly the recorded one. Unlike [`mismatch`], it tolerates
/// neither a timestamp nor a masked query parameter.
pub(super) fn is_identical(recorded: &Exchange, replayed: &Exchange) -> bool {
    let has_masked_parameter = recorded.to.contains("=***");
    recorded.to == replayed.to && !has_masked_parameter && recorded.sent == replayed.sent
}

fn header<'a>(content: &'a Content, wanted: &str) -> &'a str {
    content.headers.iter().find(|(name, _)| name == wanted).map_or("", |(_, value)| value)
}

/// Returns whether a replayed text matches the recorded one. `texts` are those of the record, the
/// replay and the control. They are compared word by word, so that a timestamp doesn't hide a
/// changed amount next to it.
fn texts_match(texts: [&str; 3]) -> bool {
    let is_separator = |char: char| char.is_whitespace() || "\",<>&;|".contains(char);
    let is_truncated = |text: &str| text.ends_with('…');
    let is_masked = |word: &str| word.contains(MASK) || word.contains("***");
    let [recorded_text, replayed_text, _] = texts;
    let [recorded_words, replayed_words, control_words] =
        texts.map(|text| Vec::from_iter(text.split(is_separator).filter(|word| !word.is_empty())));
    // A fully masked value matches anything but a missing value, such as `undefined`.
    if recorded_words == [MASK] {
        return !is_missing_credential(replayed_text);
    }
    // A word may differ from the record if it also differs between the replays, or if it is
    // truncated or masked.
    let words_match = recorded_words.iter().zip(&replayed_words).enumerate().all(
        |(index, (recorded, replayed))| {
            recorded == replayed
                || control_words.get(index) != Some(replayed)
                || is_truncated(recorded)
                || is_truncated(replayed)
                || is_masked(replayed)
                || (is_masked(recorded) && !is_missing_credential(replayed))
        },
    );
    let may_differ_in_length = is_truncated(recorded_text) || is_truncated(replayed_text);
    words_match && (recorded_words.len() == replayed_words.len() || may_differ_in_length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_may_differ_from_the_record_only_if_it_varies_or_is_masked_or_truncated() {
        for (texts, expected) in [
            (
                [
                    "<at>1</at><sum>180</sum>",
                    "<at>2</at><sum>180</sum>",
                    "<at>3</at><sum>180</sum>",
                ],
                true,
            ),
            (
                [
                    "<at>1</at><sum>180</sum>",
                    "<at>2</at><sum>200</sum>",
                    "<at>3</at><sum>200</sum>",
                ],
                false,
            ),
            (["at=1&sum=180", "at=2", "at=3"], false),
            (["at=1&note=lo…", "at=2&note=long", "at=3&note=long"], true),
            ([r#"{"id":"[secret]"}"#, r#"{"id":"a"}"#, r#"{"id":"a"}"#], true),
            ([r#"{"id":"[secret]"}"#, r#"{"id":"undefined"}"#, r#"{"id":"undefined"}"#], false),
            (["[secret]", "Bearer undefined", "Bearer undefined"], false),
        ] {
            assert_eq!(texts_match(texts), expected, "{texts:?}");
        }
    }
}
