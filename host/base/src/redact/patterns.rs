//! Finds credentials by their position, name or shape, without knowing their values.
//!
//! The text is often truncated or quoted in other text, so these functions scan it instead of
//! parsing it.

use std::collections::BTreeSet;
use std::ops::Range;

use outboxd_core::{ends_with_word, is_credential_name, is_credential_parameter, url_password};

use super::values::{BYTES_MIN, WINDOW};

/// The text that replaces each credential.
pub const MASK: &str = outboxd_core::endpoint_rules::MASK;
/// The length of an MD5 digest in hex, which is the shortest signature in use.
const SIGNATURE_BYTES_MIN: usize = 32;
/// Longer text before a `=` or `:` is not a name. Bytes.
const NAME_BYTES_MAX: usize = 64;

/// Returns the ranges of the passwords in URLs, and of the value in each `name=value` whose name is
/// that of a credential. In a URL's query, the names in `parameters` count too.
pub(super) fn credential_ranges(text: &str, parameters: &BTreeSet<String>) -> Vec<Range<usize>> {
    // `url_password` returns the user if there is no password. Here that is usually just a name, as
    // in `postgres://shop@db`, so keep only what follows a colon.
    let passwords = urls(text).filter_map(url_password).map(|password| range_in(text, password));
    let mut found: Vec<_> =
        passwords.filter(|password| text[..password.start].ends_with(':')).collect();
    let mut previous_value_end = 0;
    for (at, _) in text.match_indices('=') {
        let is_inside_previous_value = at < previous_value_end;
        if is_inside_previous_value {
            continue;
        }
        let name = name_at_end(&text[..at]);
        let is_in_query = text[..at - name.len()].ends_with(['?', '&']);
        let is_credential =
            if is_in_query { is_credential_parameter(name) } else { is_credential_name(name) };
        let is_listed_parameter = is_in_query && parameters.contains(name);
        if !is_credential && !is_listed_parameter {
            continue;
        }
        let value = value_at_start(&text[at + 1..]);
        previous_value_end = range_in(text, value).end;
        // A short value of a listed parameter, as in `page=2`, is no credential.
        if is_credential || value.len() >= BYTES_MIN {
            found.push(range_in(text, value));
        }
    }
    found.extend(echoed_signatures(text).map(|signature| range_in(text, signature)));
    found.retain(|range| !is_harmless(&text[range.clone()]));
    found
}

/// Returns the values of headers such as `webhook-signature` that a target has echoed, as JSON or
/// as lines. Whoever has one can repeat its request.
fn echoed_signatures(text: &str) -> impl Iterator<Item = &str> {
    let names = ["ignature", "IGNATURE"].into_iter().flat_map(|name| text.match_indices(name));
    names.flat_map(|(at, name)| {
        let rest = text[at + name.len()..]
            .trim_start_matches(|char: char| char == '-' || char.is_ascii_digit());
        let value = rest.trim_start_matches(['"', '\'']).strip_prefix(':').unwrap_or_default();
        let words =
            value.trim_start_matches([' ', '[', '"', '\'']).split([' ', '"', '\'', '\r', '\n']);
        words.take_while(|word| word.len() >= SIGNATURE_BYTES_MIN)
    })
}

/// Returns the path segments and query values of a URL that aren't plain words.
pub(super) fn generated_parts(url: &str) -> impl Iterator<Item = &str> {
    let before_query = url.split(['?', '#']).next().unwrap_or_default();
    let values = outboxd_core::query_parameters(url).map(|(_, value)| value);
    before_query.split('/').skip(3).chain(values).filter(|part| looks_generated(part))
}

/// Returns the value that follows a `=`, without its quotes.
fn value_at_start(text: &str) -> &str {
    // A quote that is followed by a space or punctuation doesn't open a value. It closes a string
    // that ends with the `=`, as in `"/x?token=", …`.
    let is_opening = |rest: &&str| !rest.starts_with([' ', ',', ':', ';', ')', '}', ']']);
    for quote in ['"', '\''] {
        if let Some(rest) = text.strip_prefix(quote).filter(is_opening) {
            return &rest[..rest.find([quote, '\n']).unwrap_or(rest.len())];
        }
    }
    let end = text.find(|char| char == '&' || ends_word(char)).unwrap_or(text.len());
    text[..end].trim_end_matches([',', ';', ':', '.', ')'])
}

/// Whether a value is empty, a placeholder, already masked, or an example such as the word
/// `password`.
fn is_harmless(value: &str) -> bool {
    ["", "***", "…", "password", "PASSWORD", "undefined"].contains(&value)
        || value.starts_with(MASK)
        || value.starts_with('{')
}

/// Returns the URLs in a text.
pub(super) fn urls(text: &str) -> impl Iterator<Item = &str> {
    // Most texts have no URL, and needn't be split.
    let text = if text.contains("://") { text } else { "" };
    text.split(ends_word).flat_map(|word| {
        // A word may contain several URLs, as in a list of servers or a redirect parameter. Each
        // starts at its scheme, and ends where the next one starts.
        let starts = move || {
            word.match_indices("://").map(move |(at, _)| at - name_at_end(&word[..at]).len())
        };
        let ends = starts().skip(1).chain([word.len()]);
        starts().zip(ends).map(move |(start, end)| &word[start..end])
    })
}

/// Whether a field with this name often holds a credential, but sometimes an ordinary ID.
pub(super) fn may_name_credential(name: &str) -> bool {
    const ENDINGS: [&str; 11] = [
        "session",
        "sessionid",
        "sessionkey",
        "auth",
        "authkey",
        "jwt",
        "credential",
        "assertion",
        "passphrase",
        "secretstring",
        "secretvalue",
    ];
    ENDINGS.iter().any(|word| ends_with_word(name, word))
}

/// Whether a value looks like a generated token, rather than a word or an email address. It needs
/// [`BYTES_MIN`] (6) bytes, and a digit, an inner capital or more than [`WINDOW`] (12) letters.
pub(super) fn looks_generated(value: &str) -> bool {
    let has_inner_capital =
        value.chars().skip(1).any(char::is_uppercase) && value.contains(char::is_lowercase);
    let is_long_run_of_letters =
        value.len() > WINDOW && value.bytes().all(|byte| byte.is_ascii_alphabetic());
    let has_digit = value.contains(|char: char| char.is_ascii_digit());
    let is_unlike_a_word = has_digit || has_inner_capital || is_long_run_of_letters;
    value.len() >= BYTES_MIN && !value.contains('@') && is_unlike_a_word
}

/// Returns the values of JSON fields and XML elements that hold credentials, such as an OAuth
/// response's `access_token`. The text may be truncated.
pub(super) fn all_credential_fields(text: &str) -> impl Iterator<Item = &str> {
    let is_credential = |(name, value): &(&str, &str)| {
        is_credential_name(name) || (may_name_credential(name) && looks_generated(value))
    };
    fields(text)
        .filter(is_credential)
        .map(|(_, value)| without_scheme(value))
        .filter(|value| *value != "undefined")
}

/// Like [`all_credential_fields`], for a text that may be a validation error. There, a value with
/// spaces is a sentence about the field, such as "is too short", unless it is a PEM key.
pub(super) fn credential_fields(text: &str) -> impl Iterator<Item = &str> {
    all_credential_fields(text)
        .filter(|value| !value.contains(' ') || value.starts_with("-----BEGIN"))
}

/// Returns the names and values of JSON's string fields and of XML's elements.
pub(super) fn fields(text: &str) -> impl Iterator<Item = (&str, &str)> {
    json_fields(text).chain(xml_fields(text))
}

/// Returns the names and values of string fields. The JSON may be inside a string of other JSON,
/// where its quotes are escaped.
fn json_fields(json: &str) -> impl Iterator<Item = (&str, &str)> {
    json.match_indices(':').filter_map(|(at, _)| {
        // A string field has a quote on each side of its colon, perhaps after backslashes.
        let before = json[..at].trim_end().strip_suffix('"')?.trim_end_matches('\\');
        let after = json[at + 1..].trim_start().trim_start_matches('\\').strip_prefix('"')?;
        let value = after.split('"').next()?.trim_end_matches('\\');
        Some((name_at_end(before), value))
    })
}

/// Returns the names and values of elements. A value that contains a quote is skipped, because it
/// is the rest of a JSON document that mentions something like `<token>`.
fn xml_fields(xml: &str) -> impl Iterator<Item = (&str, &str)> {
    xml.split('<').skip(1).filter_map(|element| {
        let (tag, value) = element.split_once('>')?;
        let is_opening = !tag.starts_with('/') && !tag.ends_with('/');
        let name = tag.split_whitespace().next()?;
        (is_opening && !value.contains('"')).then_some((name, value.trim()))
    })
}

/// Returns the names and values of a form, URL-encoded or multipart. The name of `user[password]`
/// is `password`.
pub(super) fn form_fields(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let may_be_url_encoded = !text.trim_start().starts_with(['{', '[', '<', '"', '-']);
    let url_encoded = if may_be_url_encoded { text } else { "" };
    let url_encoded_fields = url_encoded.split('&').filter_map(|pair| pair.split_once('='));
    let multipart = if text.starts_with("--") { text } else { "" };
    let multipart_fields = multipart.split("; name=\"").skip(1).filter_map(|part| {
        let (name, content) = part.split_once("\"\r\n\r\n")?;
        Some((name, content.lines().next()?))
    });
    let fields = url_encoded_fields.chain(multipart_fields);
    // `%5D` is an encoded `]`.
    fields.map(|(name, value)| {
        (name_at_end(name.trim_end_matches(']').trim_end_matches("%5D")), value)
    })
}

/// Removes the scheme from the value of an `Authorization` header.
pub(super) fn without_scheme(value: &str) -> &str {
    let is_scheme = |word: &str| {
        ["bearer", "basic", "token", "apikey"].iter().any(|s| word.eq_ignore_ascii_case(s))
    };
    value
        .split_once(' ')
        .filter(|(scheme, _)| is_scheme(scheme))
        .map_or(value, |(_, credential)| credential)
}

fn ends_word(char: char) -> bool {
    char.is_whitespace() || char.is_control() || matches!(char, '"' | '\'' | '<' | '>' | '\\' | '`')
}

/// Returns the letters, digits, hyphens and underscores at the end of a text.
fn name_at_end(text: &str) -> &str {
    let is_name_byte = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
    &text[text.len() - text.bytes().rev().take(NAME_BYTES_MAX).take_while(is_name_byte).count()..]
}

/// Returns the position of `part`, which must be a slice of `text`.
pub(super) fn range_in(text: &str, part: &str) -> Range<usize> {
    let start = part.as_ptr().addr() - text.as_ptr().addr();
    start..start + part.len()
}

/// Returns the signatures of the JSON Web Tokens in a text. The host signs them for plugins, and
/// whoever has one can use it.
pub(super) fn jwt_signatures(text: &str) -> impl Iterator<Item = &str> {
    let is_separator = |char: char| !char.is_ascii_alphanumeric() && !"-_.".contains(char);
    // A token is `HEADER.PAYLOAD.SIGNATURE`, and starts with `eyJ`, which is `{"` in base64. Most
    // texts have none, and needn't be split.
    let text = if text.contains("eyJ") { text } else { "" };
    let tokens = text.split(is_separator).filter(|word| word.starts_with("eyJ"));
    tokens.filter_map(|token| token.split('.').nth(2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_and_named_values_are_found() {
        for (text, expected) in [
            ("cannot reach \"amqp://shop:p@ss@mq:5672\"", &["p@ss"][..]),
            ("url=https://shop:pa/ss@a.example/x, again", &["pa/ss"]),
            ("GET /x?page=2&access_token=abc&sig=d%2Be, then", &["abc", "d%2Be"]),
            ("nats://u:one@a:4222,nats://u:two@b:4222", &["one", "two"]),
            ("password='a b' token=\"abc\" \"/x?token=\", key=\"order-7\"", &["a b", "abc"]),
            ("host=db Password=hunter2;", &["hunter2"]),
            ("/x?tenant=acme-inc&v=1&other=acme-inc", &["acme-inc"]),
            ("key=order-7 code=42 postgres://shop@db/shop http://a.example:80/@me", &[]),
            ("/x?token=***&key=[secret]&sig={{secret:SIG}} mysql://shop:…@db", &[]),
        ] {
            let found = credential_ranges(text, &["tenant".into(), "v".into()].into());

            assert_eq!(
                found.into_iter().map(|range| &text[range]).collect::<Vec<_>>(),
                expected,
                "{text}"
            );
        }
    }

    #[test]
    fn an_echoed_signature_is_found_and_a_complaint_is_not() {
        let signature = "v1,K5oZfzN95Z9UVu1EsfQmfVNQhnkZ2pj9o9NDN/H/pI4=";
        for (text, count) in [
            (format!(r#"{{"webhook-signature": "{signature} {signature}", "a": 1}}"#), 2),
            (format!("X-Hub-Signature-256: {signature}\r\nhost: a"), 1),
            (format!(r#"{{"HTTP_WEBHOOK_SIGNATURE":["{signature}"]}}"#), 1),
            ("invalid signature: no timestamp".into(), 0),
        ] {
            assert_eq!(Vec::from_iter(echoed_signatures(&text)), vec![signature; count], "{text}");
        }
    }

    #[test]
    fn credential_fields_are_found_in_truncated_json() {
        let json = r#"{"token_type":"bearer","password":"is too short","key":"a.png","access_token": "abc","id_token":"de"#;

        assert_eq!(credential_fields(json).collect::<Vec<_>>(), ["abc", "de"]);
    }

    #[test]
    fn credential_fields_are_found_as_servers_write_them() {
        for (text, expected) in [
            ("{\n  \"refresh_token\" : \"abc\"\n}", &["abc"][..]),
            (r#"{"SecretString":"{\"user\":\"shop\",\"password\":\"abc\"}"}"#, &["abc"]),
            (r#"{"private_key":"-----BEGIN KEY-----\nabc"}"#, &[r"-----BEGIN KEY-----\nabc"]),
            ("<a><SessionToken>abc</SessionToken>x<wsse:Password Type=\"text\">de", &["abc", "de"]),
            (r#"{"error":"expected Bearer <token>","code":"invalid"}"#, &[]),
            ("<Token/>abc<Password>is too short</Password>", &[]),
        ] {
            assert_eq!(credential_fields(text).collect::<Vec<_>>(), expected, "{text}");
        }
    }
}
