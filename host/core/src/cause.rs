//! Derives a short cause from a failed attempt, by which similar failures are grouped.

use crate::{Reason, one_line};

/// A cause is cut off after this many characters.
const CAUSE_CHARS_MAX: usize = 100;
/// Only this many characters at the start of an error affect its cause.
pub const CAUSE_ERROR_CHARS: usize = 200;

/// Details that are recorded only for an attempt that failed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Clues {
    /// The last request, as [`crate::request_line`] writes it.
    pub request: Option<String>,
    /// That request was sent, but got no response.
    pub unanswered: bool,
    pub trace_id: Option<String>,
}

/// Returns the cause of a failed attempt, such as `503 from hooks.example.com`.
///
/// A rejection's cause also has the error, since one status covers unrelated mistakes. If no target
/// is to blame, the cause is the reason and the error. Each value in the error that contains a
/// digit is replaced by `#`, so that IDs and amounts don't split a group of similar failures.
pub fn cause(reason: &str, error: &str, status: Option<u16>, clues: &Clues) -> String {
    let url = clues.request.as_deref().and_then(|line| line.split(' ').nth(1));
    let host = url.and_then(|url| {
        url.split_once("://").map_or(url, |(_, rest)| rest).split(['/', '?']).next()
    });
    let host = host.unwrap_or("its target");
    let may_be_caused_by_target =
        matches!(reason.parse(), Ok(Reason::Retry | Reason::Cancelled | Reason::Deadline));
    let start = unescape(&String::from_iter(error.chars().take(CAUSE_ERROR_CHARS)));
    let cause = match status {
        _ if may_be_caused_by_target && clues.unanswered => format!("no answer from {host}"),
        Some(status @ (400 | 402 | 403 | 409 | 422)) if may_be_caused_by_target => {
            format!("{status} from {host}: {}", rejection(&start, status))
        }
        Some(status @ 300..) if may_be_caused_by_target => format!("{status} from {host}"),
        // This error starts with the tenant's name, which masking doesn't remove. Replace it with a
        // fixed sentence, so that the failures of all tenants form one group.
        None if reason == Reason::EndpointDisabled.as_str() && error.starts_with("tenant ") => {
            format!("{reason}: endpoint # is disabled; enable it, and resend what it missed")
        }
        _ => format!("{reason}: {}", mask(&start)),
    };
    one_line(cause.trim_end_matches([':', ' ']), CAUSE_CHARS_MAX)
}

/// Returns whether the filter `wanted` selects `cause`. `422 from HOST` selects all of its errors,
/// and a `#` also stands for a status code.
pub fn cause_matches(wanted: &str, cause: &str) -> bool {
    let Some((start, error)) = cause.split_once(": ") else { return wanted == cause };
    let without_codes = || Vec::from_iter(error.split(' ').map(mask_values)).join(" ");
    wanted == cause
        || (wanted == start && start.parse::<Reason>().is_err())
        || (wanted.contains('#') && wanted == format!("{start}: {}", without_codes()))
}

/// Returns what a target has said about a request that it rejected. It leaves out the status and
/// JSON's punctuation, so that the words that differ fit into a cause.
fn rejection(error: &str, status: u16) -> String {
    let has_status = |(start, _): &(&str, &str)| start.contains(&format!(" {status}"));
    let body = error.split_once(": ").filter(has_status).map_or(error, |(_, body)| body);
    let words = mask(&body.replace(['{', '}', '[', ']', '"', ':', ','], " "));
    let is_field_name =
        |word: &&str| ["error", "errors", "message", "code", "type", "detail"].contains(word);
    let words = Vec::from_iter(
        words.split_whitespace().filter(|word| !body.starts_with('{') || !is_field_name(word)),
    );
    let details = words.join(" ");
    let is_only_status = body == error && error.ends_with(&format!(" with {status}"));
    if details.contains(char::is_alphabetic) && !is_only_status {
        details
    } else {
        "no details".into()
    }
}

/// Masks the values in an error, but keeps status codes, as in `status 503` and SMTP's `550 5.1.1`.
fn mask(error: &str) -> String {
    let words = Vec::from_iter(error.split_whitespace());
    let is_code =
        |word: &str| matches!(word.trim_end_matches([':', ',', ';']).parse(), Ok(100..600));
    let is_smtp_status = |at: usize| {
        words.get(at + 1).is_some_and(|next| {
            is_code(words[at])
                && next.len() <= 9
                && matches!(next.as_bytes(), [b'4' | b'5', b'.', b'0'..=b'9', b'.', ..])
        })
    };
    let is_status = |at: usize| {
        is_smtp_status(at)
            || (at > 0
                && (is_smtp_status(at - 1) || (words[at - 1] == "status" && is_code(words[at]))))
    };
    let masked = |at| if is_status(at) { words[at].to_owned() } else { mask_values(words[at]) };
    Vec::from_iter((0..words.len()).map(masked)).join(" ")
}

/// Returns the `reason` of a cause of the form `reason: error`, or `None` for other causes. The
/// error in such a cause may contain data from a message, whereas the reason never does.
pub fn reason_of_quoting_cause(cause: &str) -> Option<&str> {
    cause.split_once(": ").map(|(reason, _)| reason)
}

/// Replaces each *value* in a word by `#` if it contains a digit or is an email address. A value is
/// a run of letters, digits and the punctuation that occurs in IDs.
///
/// Masking the whole word would lose too much: compact JSON and Chinese have no spaces, so one word
/// can be the whole error.
fn mask_values(word: &str) -> String {
    /// The start of Thai in Unicode. The scripts before it separate their words by spaces.
    const UNSPACED_SCRIPTS_START: char = '\u{e00}';
    let is_spaced_alphanumeric =
        |char: char| char.is_alphanumeric() && char < UNSPACED_SCRIPTS_START;
    let is_separator = |char: char| !is_spaced_alphanumeric(char) && !"-_./+@%".contains(char);
    let has_digit = |text: &str| text.contains(|char: char| char.is_ascii_digit());
    let mut masked = String::new();
    for value_and_separator in word.split_inclusive(is_separator) {
        let value = value_and_separator.trim_end_matches(is_separator);
        let separator = &value_and_separator[value.len()..];
        let is_address = value
            .split_once('@')
            .is_some_and(|(user, host)| !user.is_empty() && host.contains('.'));
        masked.push_str(if is_address || has_digit(value) { "#" } else { value });
        masked.push_str(separator);
    }
    // A time or an IP address with a port is left as `#:#:#` or `(#:#)`. Shorten that to one `#`.
    let has_letters_left = masked.contains(char::is_alphabetic);
    if has_digit(word) && !has_letters_left { "#".into() } else { masked }
}

/// Decodes JSON's `\uXXXX` escapes. They contain digits, so an error that is written in escapes
/// would otherwise be masked completely.
fn unescape(mut text: &str) -> String {
    let mut plain = String::new();
    while let Some(next) = text.chars().next() {
        let (char, length) = crate::parse_unicode_escape(text).unwrap_or((next, next.len_utf8()));
        plain.push(char);
        text = &text[length..];
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_target_is_the_cause_only_of_a_retry_a_cancel_or_a_deadline() {
        let with_request =
            Clues { request: Some("POST https://a.example/7".into()), ..Clues::default() };
        let without_response = Clues { unanswered: true, ..with_request.clone() };

        assert_eq!(cause("retry", "busy", Some(503), &with_request), "503 from a.example");
        assert_eq!(cause("retry", "busy", Some(503), &Clues::default()), "503 from its target");
        assert_eq!(
            cause("deadline", "late", Some(200), &without_response),
            "no answer from a.example"
        );
        assert_eq!(
            cause("trap", "order 1042 has no total", Some(503), &with_request),
            "trap: order # has no total"
        );
        assert_eq!(cause("cancelled", "", Some(200), &with_request), "cancelled");
        let disabled = |error| cause("endpoint-disabled", error, None, &Clues::default());
        assert_eq!(
            disabled("tenant \"acme\" has a disabled endpoint"),
            disabled("endpoint \"ep_7\" is disabled; enable it, and resend what it missed")
        );
    }

    #[test]
    fn rejections_are_grouped_by_their_error_and_released_filters_still_match() {
        let rejected = |error| cause("cancelled", error, Some(422), &Clues::default());
        let invalid = rejected(r#"responded with 422: {"error": "order 7 is invalid"}"#);

        assert_eq!(invalid, "422 from its target: order # is invalid");
        assert!(cause_matches("422 from its target", &invalid));
        assert!(!cause_matches(&rejected(""), &invalid));
        assert!(cause_matches("trap: got status #", "trap: got status 503"));
        assert!(!cause_matches("trap", "trap: got status 503"));
    }

    #[test]
    fn only_the_values_of_an_error_are_masked() {
        for (error, expected) in [
            (r#"{"order":7,"error":"card_declined"}"#, r#"{"order":#,"error":"card_declined"}"#),
            ("no account for <ann@a.example>", "no account for <#>"),
            ("POST /7 got status 503", "POST # got status 503"),
            ("ann@a.example 550 5.1.1 user unknown", "# 550 5.1.1 user unknown"),
            ("订单9没有金额", "订单#没有金额"),
            (r"\u8ba2\u53559 in C:\users", r"订单# in C:\users"),
            ("id=550e8400-e29b-abcd-a716-446655440000;declined", "id=#;declined"),
            ("at 2026-11-30T02:14:05Z, (127.0.0.1:8080) - Müller7@a.example", "at # # - #"),
        ] {
            assert_eq!(cause("trap", error, None, &Clues::default()), format!("trap: {expected}"));
        }
    }
}
