//! Lists the result of each request and broker message of a call, from which
//! [`outboxd_core::success`] decides whether a success delivers the message. Unlike the call's
//! record, this list is complete, so its entries are small.

use http::{Method, StatusCode};
use outboxd_brokers::{BrokerError, Outgoing};
use outboxd_core::success::{Purpose, Response, Sent};
use outboxd_core::transcript::checksum;
use serde::Deserialize;

use super::request_record::RequestRecord;
use super::state::CallEgress;

/// No budget limits what the host refuses, so a list of this length gets no more failures.
const SENT_MAX: usize = 20_000;
const SERVER_BYTES_MAX: usize = 255;

#[derive(Default)]
pub struct SentList {
    pub sent: Vec<Sent>,
    pub has_sent_over_tcp: bool,
    /// The length of `sent` at the latest checkpoint.
    saved_len: usize,
    has_sent_over_tcp_since_save: bool,
    has_failed_send: bool,
}

impl SentList {
    /// Returns whether a target has accepted a write that the next attempt would repeat.
    pub fn has_unsaved_write(&self) -> bool {
        self.has_sent_over_tcp_since_save
            || self.sent[self.saved_len..].iter().any(Sent::is_accepted)
    }

    pub(super) fn note_checkpoint(&mut self) {
        self.saved_len = self.sent.len();
        self.has_sent_over_tcp_since_save = false;
    }

    /// Adds a request that has no response yet, and returns its index.
    pub(crate) fn start(&mut self, method: &Method, url: &str, is_for_endpoint: bool) -> usize {
        self.sent.push(Sent {
            purpose: if method.is_safe() { Purpose::Read } else { Purpose::Write },
            server: server_of(url).into(),
            address: checksum(url.as_bytes()),
            content: 0,
            is_for_endpoint,
            response: Response::None,
        });
        self.sent.len() - 1
    }
}

/// The entry of a request in flight. Dropping it adds the request's content, so that one which the
/// guest has aborted can be recognized when it is sent again.
pub(crate) struct PendingEntry<'a> {
    pub(crate) egress: &'a CallEgress,
    pub(crate) index: usize,
    pub(crate) record: &'a RequestRecord,
}

impl PendingEntry<'_> {
    pub(crate) fn end(self, status: Option<StatusCode>) {
        if let Some(status) = status {
            self.update(|sent| sent.response = Response::Status(status.as_u16()));
        }
    }

    /// The list is gone if the request has outlived its call.
    fn update(&self, change: impl FnOnce(&mut Sent)) {
        self.egress.sent.lock().sent.get_mut(self.index).map(change);
    }
}

impl Drop for PendingEntry<'_> {
    fn drop(&mut self) {
        let record = self.record;
        if record.method.is_safe() {
            return;
        }
        let body = record.body_checksum().unwrap_or_default();
        let is_for_token = record.with_request_body(|body| asks_for_token(&record.url, body));
        self.update(|sent| {
            sent.content = checksum(record.method.as_str().as_bytes()) ^ body;
            sent.purpose = if is_for_token { Purpose::Token } else { Purpose::Write };
        });
    }
}

impl CallEgress {
    /// Removes and returns the list.
    pub fn take_sent(&self) -> SentList {
        std::mem::take(&mut self.sent.lock())
    }

    /// Notes a request that can't be parsed.
    pub fn note_invalid(&self, method: &Method) {
        let is_for_endpoint = false;
        self.note_unsent(method, "", is_for_endpoint);
    }

    /// Notes a request or a connection that the host has refused.
    pub(crate) fn note_unsent(&self, method: &Method, url: &str, is_for_endpoint: bool) {
        let mut list = self.sent.lock();
        if list.sent.len() < SENT_MAX {
            list.start(method, url, is_for_endpoint);
        }
    }

    pub fn note_sent_over_tcp(&self) {
        let mut list = self.sent.lock();
        list.has_sent_over_tcp = true;
        list.has_sent_over_tcp_since_save = true;
    }

    pub(crate) fn note_sends(
        &self,
        broker: &str,
        messages: &[Outgoing],
        results: &[Result<(), BrokerError>],
    ) {
        let list = &mut *self.sent.lock();
        let mut has_confirmed = false;
        for (message, result) in messages.iter().zip(results) {
            let has_room = list.sent.len() < SENT_MAX;
            // One confirmation stands for all, unless another may be the repeat of a failed send.
            let is_needed = match result {
                Ok(()) => !has_confirmed || (list.has_failed_send && has_room),
                Err(_) => has_room,
            };
            has_confirmed |= result.is_ok();
            list.has_failed_send |= result.is_err();
            if is_needed {
                list.sent.push(Sent {
                    purpose: Purpose::Write,
                    server: truncated(broker).into(),
                    address: checksum(message.destination.as_bytes()),
                    // The ID depends on the content, unless the handler has set it.
                    content: checksum(message.id.as_bytes()),
                    is_for_endpoint: false,
                    response: if result.is_ok() {
                        Response::Confirmed
                    } else {
                        Response::Unconfirmed
                    },
                });
            }
        }
    }
}

/// Returns a URL's host and port. That is empty if the URL starts with a secret.
fn server_of(url: &str) -> &str {
    let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"));
    let authority = rest.and_then(|rest| rest.split(['/', '?', '#']).next());
    truncated(authority.and_then(|authority| authority.rsplit('@').next()).unwrap_or_default())
}

fn truncated(name: &str) -> &str {
    &name[..name.floor_char_boundary(SERVER_BYTES_MAX)]
}

/// Returns whether a request has OAuth's parameter `grant_type`. The same word in a value doesn't
/// count.
fn asks_for_token(url: &str, body: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct TokenRequest {
        grant_type: String,
    }

    let contains = |text: &[u8], part: &[u8]| memchr::memmem::find(text, part).is_some();
    let has_parameter = |form: &[u8]| {
        let mut parameters = form_urlencoded::parse(form);
        !form.contains(&b' ')
            && parameters.any(|(name, value)| name == "grant_type" && is_oauth_grant(&value))
    };
    let is_in_body = contains(body, b"grant_type")
        && match body.trim_ascii_start() {
            [b'{', ..] => serde_json::from_slice::<TokenRequest>(body)
                .is_ok_and(|request| is_oauth_grant(&request.grant_type)),
            [b'-', b'-', ..] => contains(body, b"form-data; name=\"grant_type\""),
            _ => has_parameter(body),
        };
    is_in_body || url.split_once('?').is_some_and(|(_, query)| has_parameter(query.as_bytes()))
}

/// Business data can have a `grant_type` too, as a stock grant does. OAuth's are URIs, or are named
/// after what they exchange.
fn is_oauth_grant(grant_type: &str) -> bool {
    let words = [":", "credential", "token", "code", "password"];
    words.iter().any(|word| grant_type.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_parameter_makes_a_request_one_for_a_token() {
        for (query, body, is_for_token) in [
            ("", "grant_type=client_credentials&scope=a", true),
            ("", r#"{"client_id": "a", "grant_type": "refresh_token"}"#, true),
            ("?client_id=a&grant_type=client_credentials", "", true),
            ("", r#"{"comment": "a&grant_type=b"}"#, false),
            ("", r#"{"event": {"grant_type": "password"}}"#, false),
            ("", r#"{"employee": 7, "grant_type": "ISO"}"#, false),
            (
                "",
                "--a\r\nContent-Disposition: form-data; name=\"grant_type\"\r\n\r\npassword",
                true,
            ),
            ("?q=grant_type", "text=grant_type%3Da", false),
            ("", "please add &grant_type=password", false),
        ] {
            let url = format!("https://a.example/{query}");

            assert_eq!(asks_for_token(&url, body.as_bytes()), is_for_token, "{query} {body}");
        }
    }
}
