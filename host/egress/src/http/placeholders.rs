//! Finds the placeholders of secrets in a request, and tells them from text that only looks like one.
//!
//! An SDK that has chosen a random marker needs no such test, since no message or response can contain its placeholders.
//! Anybody can write `{{secret:NAME}}`, so that form counts only if it can't have come from outside the plugin.

use std::borrow::Cow;

use http::HeaderName;
use memchr::memmem;
use outboxd_core::{Message, is_credential_name};

use super::percent;
use crate::call::blame;
use crate::call::budget::CallEgress;
use crate::call::error::EgressError;
use crate::call::gateway::Transport;

pub(super) const OPEN: &str = "{{secret:";
const CLOSE: &str = "}}";
/// How a percent-encoded brace begins.
pub(super) const ESCAPED_BRACE: &str = "%7";

/// A segment of a string: one placeholder, or literal text.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Piece<'a> {
    Text(&'a str),
    Secret(&'a str),
}

/// Returns `{{secret:NAME}}`.
pub(crate) fn literal(name: &str) -> String {
    [OPEN, name, CLOSE].concat()
}

/// Joins the pieces as test cases and the history show them.
pub(super) fn written(pieces: &[Piece<'_>]) -> String {
    let text = |piece: &Piece<'_>| match piece {
        Piece::Text(text) => (*text).to_owned(),
        Piece::Secret(name) => literal(name),
    };
    pieces.iter().map(text).collect()
}

/// Splits a string at its placeholders. Returns `None` if there are none.
fn split<'a>(text: &'a str, open: &str, close: &str) -> Option<Vec<Piece<'a>>> {
    let (mut pieces, mut rest) = (vec![], text);
    while let Some((before, after)) = rest.split_once(open) {
        let Some((name, after)) = after.split_once(close) else { break };
        pieces.extend([Piece::Text(before), Piece::Secret(name)]);
        rest = after;
    }
    (!pieces.is_empty()).then(|| pieces.into_iter().chain([Piece::Text(rest)]).collect())
}

/// Returns whether the text contains `wanted`, as it is or percent-encoded.
pub(super) fn mentions(text: &[u8], wanted: &str) -> bool {
    let contains = |text: &[u8]| memmem::find(text, wanted.as_bytes()).is_some();
    let has_escaped_brace = || memmem::find(text, ESCAPED_BRACE.as_bytes()).is_some();
    contains(text) || (has_escaped_brace() && contains(&percent::decoded(&String::from_utf8_lossy(text))))
}

impl CallEgress {
    /// Implements the contract's `secrets.set-marker`.
    pub fn set_marker(&self, marker: String) {
        *self.marker.lock() = Some(marker);
    }

    /// Splits a string at its placeholders. Returns `None` if there are none.
    pub(super) fn placeholders<'a>(&self, text: &'a str) -> Option<Vec<Piece<'a>>> {
        match self.marker.lock().as_deref() {
            None => split(text, OPEN, CLOSE),
            Some("") => None,
            Some(marker) => split(text, marker, marker),
        }
    }

    /// Returns a URL with each placeholder as `{{secret:NAME}}`, which is the same in every instance.
    pub fn shown_url<'a>(&self, url: &'a str) -> Cow<'a, str> {
        self.placeholders(url).map_or(url.into(), |pieces| written(&pieces).into())
    }

    /// Records the placeholders in a response or a checkpoint, which the plugin may copy into a request.
    pub fn note_received(&self, text: &[u8]) {
        let granted = &self.gateway.policy.secrets;
        if !granted.is_empty() && self.marker.lock().is_none() && mentions(text, OPEN) {
            let named = granted.keys().filter(|name| mentions(text, &literal(name)));
            self.received_placeholders.lock().extend(named.cloned());
        }
    }

    /// Returns whether `{{secret:NAME}}` came from a message, a response or a checkpoint.
    pub(super) fn is_data(&self, name: &str) -> bool {
        self.received_placeholders.lock().contains(name)
            || self.any_message_value(|value| mentions(value.as_bytes(), &literal(name)))
    }

    pub(super) fn any_message_value(&self, matches: impl Fn(&str) -> bool) -> bool {
        let has_one =
            |message: &Message| matches(&message.topic) || blame::values(message).iter().any(|value| matches(value));
        self.messages().any(has_one)
    }

    /// Checks that the plugin or its settings put a placeholder into the URL, or into `header`.
    pub(super) fn check_source(&self, name: &str, header: Option<(&HeaderName, &str)>) -> Result<(), EgressError> {
        if self.marker.lock().is_some() {
            return Ok(());
        }
        // In a test case, that is also what reading the secret returns.
        if self.received_placeholders.lock().contains(name) && matches!(self.gateway.transport, Transport::Network(_)) {
            return Err(EgressError::Denied("a response or a checkpoint cannot supply a secret's placeholder".into()));
        }
        let placeholder = literal(name);
        // A payload that merely mentions the placeholder must not keep the plugin from authenticating.
        let may_be_copied = |(header, text): (&HeaderName, &str)| {
            !is_credential_name(header.as_str())
                || self.any_message_value(|value| value.contains(&placeholder) && text.contains(value))
        };
        let is_in_settings = || self.gateway.settings.iter().any(|setting| setting.contains(&placeholder));
        let is_in_message =
            || !is_in_settings() && (self.message_asks_for(&placeholder) || self.may_be_joined(&placeholder));
        match header.is_none_or(may_be_copied) && is_in_message() {
            true => Err(EgressError::Denied("a message cannot supply a secret's placeholder".into())),
            false => Ok(()),
        }
    }

    /// Returns whether a value of a message ends with the start of `text`, so that joining its fields could spell that.
    fn may_be_joined(&self, text: &str) -> bool {
        self.any_message_value(|value| {
            (1..text.len()).filter_map(|end| text.get(..end)).any(|start| value.ends_with(start))
        })
    }

    /// Restores each `{{secret:NAME}}` that a URL library has escaped.
    pub(super) fn unescaped<'a>(&self, url: &'a str) -> Cow<'a, str> {
        let is_escaped = url.contains("%7B%7Bsecret") && self.marker.lock().is_none();
        if !is_escaped {
            return url.into();
        }
        let names = self
            .gateway
            .policy
            .secrets
            .keys()
            .filter(|name| !self.is_data(name) && !self.may_be_joined(&literal(name)));
        let forms = names
            .flat_map(|name| [":", "%3A"].map(|colon| (format!("%7B%7Bsecret{colon}{name}%7D%7D"), literal(name))));
        forms.fold(url.to_owned(), |url, (escaped, placeholder)| url.replace(&escaped, &placeholder)).into()
    }
}

#[cfg(test)]
mod tests {
    use super::Piece::{Secret, Text};
    use super::*;

    #[test]
    fn a_string_is_split_at_its_complete_placeholders() {
        let pieces = split("a {{secret:A}}{{secret:B}} {{secret:C", OPEN, CLOSE).unwrap();

        assert_eq!(pieces, [Text("a "), Secret("A"), Text(""), Secret("B"), Text(" {{secret:C")]);
        assert_eq!(split("{{secret:A", OPEN, CLOSE), None);
        assert_eq!(written(&split("k=M1AM1&", "M1", "M1").unwrap()), "k={{secret:A}}&");
    }
}
