//! The one list of the ways in which a request uses a value as a credential.
//!
//! Each `find_in_*` function reads one part of a request. It passes every credential there to a
//! callback, with its [`Kind`].
//!
//! Names are the main evidence. `is_credential_name` accepts those that leave no doubt, such as
//! `access_token`, and `may_name_credential` those that may also name an ordinary ID, such as
//! `session`. `is_credential_parameter` extends the first with names such as `key` and `code`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use outboxd_core::{
    ends_with_word, is_credential_name, is_credential_parameter, query_parameters, url_credentials,
    url_password,
};

use super::patterns::{self, without_scheme};
use super::values::BYTES_MIN;

/// The most credentials that are taken from one body. A batch of push notifications has hundreds of
/// tokens, which would displace the credentials of other requests.
const FIELDS_MAX: usize = 64;

/// Why a value is masked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A configured secret that a request contains.
    Secret,
    /// A credential in a header or a URL.
    Credential,
    /// A credential in a field of a body.
    Field,
    /// A value that looks like a credential, but may be an ordinary ID. Unlike the other kinds, it
    /// stays readable in a message's history if it occurs in that message.
    Suspect,
    /// A suspect in a URL's path. It turns out to be an ID if a header authenticates the request.
    PathSegment,
}

/// Classifies the value of a header by its name, which is in lower case. Returns `None` for an
/// ordinary header.
pub(super) fn kind_of_header(name: &str) -> Option<Kind> {
    let has_word = |words: [&str; 2]| name.split(['-', '_']).any(|word| words.contains(&word));
    let is_key =
        name.ends_with("-key") && !name.contains("idempotency") && !name.starts_with("outboxd-");
    if is_credential_name(name)
        || has_word(["auth", "session"])
        || patterns::may_name_credential(name)
    {
        Some(Kind::Credential)
    } else if is_key || (is_credential_parameter(name) && !is_signature(name)) {
        Some(Kind::Suspect)
    } else {
        None
    }
}

/// Whether a header holds a signature. A signature is computed anew for each request, so it is
/// found by its name, and never searched for by its value.
pub(super) fn is_signature(header: &str) -> bool {
    ends_with_word(header, "signature")
        || header.split(['-', '_']).any(|word| matches!(word, "signature" | "sig" | "hmac"))
}

/// Whether a value is what a programming language prints for a credential that the handler doesn't
/// have, as in `Bearer undefined`.
pub fn is_missing_credential(value: &str) -> bool {
    const WORDS: [&str; 8] =
        ["", "Bearer", "undefined", "null", "None", "<nil>", "[object Object]", "[object Promise]"];
    WORDS.contains(&without_scheme(value).trim())
}

/// Finds the credentials in a header, including the user and the password of Basic authentication.
pub(super) fn find_in_header(name: &str, value: &[u8], mut on_found: impl FnMut(Kind, &str)) {
    let Some(kind) = kind_of_header(name) else { return };
    let value = String::from_utf8_lossy(value);
    let credential = without_scheme(&value);
    let is_placeholder = value.contains("{{");
    // If the name leaves a doubt, as `x-session` does, the value must also look like a token.
    let is_credential = is_credential_name(name) || patterns::looks_generated(credential);
    if is_placeholder || !is_credential {
        return;
    }
    on_found(kind, credential);
    // The value may have several parts, such as cookies or the parameters of another scheme.
    let parts =
        credential.split([';', ',', '=', '"', ' ']).filter(|part| part.len() < credential.len());
    parts
        .filter(|part| patterns::looks_generated(part))
        .for_each(|part| on_found(Kind::Suspect, part));
    match decode_basic_auth(&value).as_deref().and_then(|login| login.split_once(':')) {
        // Many APIs take their key as the user, with an empty or dummy password.
        Some((user, password)) if password.len() < BYTES_MIN => on_found(kind, user),
        Some((user, password)) => {
            on_found(kind, password);
            if patterns::looks_generated(user) {
                on_found(Kind::Suspect, user);
            }
        }
        None => {}
    }
}

fn decode_basic_auth(header: &str) -> Option<String> {
    let (_, encoded) =
        header.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"))?;
    String::from_utf8(STANDARD_NO_PAD.decode(encoded.trim().trim_end_matches('=')).ok()?).ok()
}

/// Finds the credentials in a URL, which may be malformed.
pub(super) fn find_in_url(url: &str, mut on_found: impl FnMut(Kind, &str)) {
    let values_named = |is_named: fn(&str) -> bool| {
        query_parameters(url).filter(move |(name, _)| is_named(name)).map(|(_, value)| value)
    };
    // `url_credentials` returns the values that may be credentials. One is certain if it is the
    // URL's password, or if its parameter has a name such as `token`.
    for value in url_credentials(url) {
        let is_certain = url_password(url) == Some(value)
            || values_named(is_credential_name).any(|named| named == value);
        let is_in_path = url
            .split(['?', '#'])
            .next()
            .is_some_and(|start| start.split('/').any(|segment| segment == value));
        let suspect = if is_in_path { Kind::PathSegment } else { Kind::Suspect };
        on_found(if is_certain { Kind::Credential } else { suspect }, value);
    }
    let suspects = values_named(patterns::may_name_credential)
        .filter(|value| patterns::looks_generated(value));
    suspects.for_each(|value| on_found(Kind::Suspect, value));
}

/// Finds the credentials in a JSON, XML or form body, which may be truncated.
pub(super) fn find_in_body(text: &str, mut on_found: impl FnMut(Kind, &str)) {
    let kind_of_field = |name: &str, value: &str| {
        // A `key` that is short, or has a slash or a dot, usually names an object or a file.
        let is_key = name == "key" && value.len() >= 16 && !value.contains(['/', '.']);
        let is_suspect =
            (is_key || patterns::may_name_credential(name)) && patterns::looks_generated(value);
        if is_credential_name(name) {
            Some(Kind::Field)
        } else if is_suspect {
            Some(Kind::Suspect)
        } else {
            None
        }
    };
    let fields = patterns::fields(text).chain(patterns::form_fields(text));
    let credentials = fields
        .filter_map(|(name, value)| Some((kind_of_field(name, value)?, without_scheme(value))));
    credentials.take(FIELDS_MAX).for_each(|(kind, value)| on_found(kind, value));
}
