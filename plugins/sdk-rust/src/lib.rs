//! The SDK for outboxd plugins in Rust. A handler is a function that takes a typed payload, and
//! returns `Ok` if it delivered the message, or a [`retry`] or [`cancel`] failure if it didn't.
//!
//! ```no_run
//! use outboxd_plugin::{Failure, Message, http, setting};
//!
//! #[derive(serde::Deserialize, serde::Serialize)]
//! struct Order { id: u64 }
//!
//! outboxd_plugin::handler!(deliver);
//!
//! fn deliver(order: Order, _: &Message) -> Result<(), Failure> {
//!     http::post(&setting("url")?).json(&order)?.send()?.accepted()
//! }
//! # fn main() {}
//! ```

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

#[doc(hidden)]
pub mod batch;
pub mod broker;
mod call;
pub mod http;
mod jwt;
#[cfg(all(feature = "lean-imports", target_family = "wasm"))]
mod lean_imports;
pub mod outbox;
pub mod redis;
mod retry_after;

#[doc(hidden)]
pub mod bindings {
    wit_bindgen::generate!({
        path: "../wit",
        world: "plugin",
        generate_all,
        pub_export_macro: true,
        default_bindings_module: "outboxd_plugin::bindings",
    });
}

pub use bindings::outboxd::plugin::context;
pub use bindings::outboxd::plugin::messages::{Failure, Message};
pub use bindings::outboxd::plugin::secrets;
pub use bindings::wasi::logging::logging;
#[doc(hidden)]
pub use call::run;
pub use jwt::sign_jwt;
pub use serde_json::{Value, json};

/// The header that marks a binary payload and holds its content type.
pub const CONTENT_TYPE_HEADER: &str = "outboxd-content-type";

/// A longer `traceparent` header is ignored, here and by the host.
const TRACEPARENT_BYTES_MAX: usize = 64;

/// The result for each message of a batch, in the same order.
pub type Outcomes = Vec<Result<(), Failure>>;

impl Message {
    /// Parses the payload as JSON. If it is not a `T`, the failure is a cancel.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        serde_json::from_slice(&self.payload).map_err(|error| {
            if self.is_binary() {
                cancel(format!(
                    "the payload is {}, but this plugin reads JSON: {error}",
                    self.content_type()
                ))
            } else {
                cancel(format!("the payload is in an unexpected format: {error}"))
            }
        })
    }

    /// Returns the [`idempotency_key`] of this message, also in a batch.
    pub fn idempotency_key(&self, name: &str) -> String {
        call::named_key(&self.id, name)
    }

    /// The W3C trace context to forward, also in a batch.
    pub fn traceparent(&self) -> Option<&str> {
        let header = self.headers.iter().find(|(name, _)| name.eq_ignore_ascii_case("traceparent"));
        header.map(|(_, value)| value.as_str()).filter(|value| value.len() <= TRACEPARENT_BYTES_MAX)
    }

    /// Whether the payload was published as bytes with a content type. Read those with
    /// [`raw_handler!`].
    pub fn is_binary(&self) -> bool {
        self.headers.iter().any(|(name, _)| name == CONTENT_TYPE_HEADER)
    }

    /// The content type of a binary payload, or `application/json`.
    pub fn content_type(&self) -> &str {
        let header = self.headers.iter().find(|(name, _)| name == CONTENT_TYPE_HEADER);
        header.map_or("application/json", |(_, value)| value)
    }
}

/// Makes a function the plugin's handler: `fn(T, &Message) -> Result<(), Failure>`. The payload is
/// read as a `T`.
#[macro_export]
macro_rules! handler {
    ($deliver:path) => {
        fn outboxd_typed(message: &$crate::Message) -> ::std::result::Result<(), $crate::Failure> {
            $crate::handle(message, $deliver)
        }

        $crate::raw_handler!(outboxd_typed);
    };
}

/// Like [`handler!`], for a function that reads the payload itself:
/// `fn(&Message) -> Result<(), Failure>`.
#[macro_export]
macro_rules! raw_handler {
    ($deliver:path) => {
        struct OutboxdHandler;

        impl $crate::bindings::exports::outboxd::plugin::handler::Guest for OutboxdHandler {
            fn handle(message: $crate::Message) -> ::std::result::Result<(), $crate::Failure> {
                $crate::run(|| $deliver(&message))
            }
        }

        $crate::bindings::export!(OutboxdHandler with_types_in $crate::bindings);
    };
}

/// Makes a function the plugin's batch handler: `fn(&[Message]) -> Result<Outcomes, Failure>`. It
/// receives the messages if the manifest has `[batch]`.
///
/// An `Err` with a retry applies to all messages. A cancel or a panic splits the batch, until the
/// message that causes it is alone. Without `[batch]`, the function gets one message at a time,
/// unless you write `batch_handler!(deliver_all, single = deliver)` with a function for
/// [`raw_handler!`].
#[macro_export]
macro_rules! batch_handler {
    ($deliver_all:path) => {
        fn outboxd_single(message: &$crate::Message) -> ::std::result::Result<(), $crate::Failure> {
            $crate::batch::alone(message, $deliver_all)
        }

        $crate::batch_handler!($deliver_all, single = outboxd_single);
    };
    ($deliver_all:path, single = $deliver:path) => {
        $crate::raw_handler!($deliver);

        impl $crate::batch::bindings::exports::outboxd::plugin::batch_handler::Guest for OutboxdHandler {
            fn accepts_batches() -> bool {
                true
            }

            fn handle_batch(messages: ::std::vec::Vec<$crate::Message>) -> $crate::Outcomes {
                $crate::batch::run(&messages, $deliver_all)
            }
        }

        $crate::batch::bindings::export_batch!(OutboxdHandler with_types_in $crate::batch::bindings);
    };
}

/// Parses the payload and calls `deliver`. If the payload is not a `T`, the failure is a cancel.
#[doc(hidden)]
pub fn handle<T: DeserializeOwned>(
    message: &Message,
    deliver: fn(T, &Message) -> Result<(), Failure>,
) -> Result<(), Failure> {
    deliver(message.json()?, message)
}

/// Saves `value` as the message's checkpoint, in JSON, so that a later attempt can read it with
/// [`saved`]. Requests after it get new idempotency keys. If the checkpoint cannot be written, the
/// host ends the attempt here.
pub fn save(value: &impl Serialize) -> Result<(), Failure> {
    context::save(&to_json("checkpoint", value)?);
    Ok(())
}

/// Returns this message's last checkpoint. Call it before the first request. If the checkpoint is
/// not a `T`, the failure is a retry, since another version of the plugin may be able to read it.
pub fn saved<T: DeserializeOwned>() -> Result<Option<T>, Failure> {
    let read = context::saved().map(|checkpoint| serde_json::from_slice(&checkpoint)).transpose();
    read.map_err(|error| retry(format!("the checkpoint has an unexpected format: {error}"), None))
}

/// Returns a placeholder for a secret, to use in a header:
/// `format!("Bearer {}", secret("API_KEY"))`. The host replaces it when it sends the request, if
/// the manifest grants the secret to the request's host.
pub fn secret(name: &str) -> String {
    format!("{{{{secret:{name}}}}}")
}

/// Returns a secret's value, for a body or a library that signs. The manifest and outboxd.toml must
/// both list it in `read_secrets`. Otherwise the message is retried.
pub fn read_secret(name: &str) -> Result<String, Failure> {
    secrets::read(name).map_err(|why| retry(why, None))
}

/// Returns a UUID that depends only on the message's ID and `name`, so it is the same on every
/// attempt. Pass it to an API as the idempotency key, with a different name for each operation.
/// Panics if `name` is empty, and in a batch, where you use [`Message::idempotency_key`].
pub fn idempotency_key(name: &str) -> String {
    assert!(!batch::is_running(), "in a batch, write message.idempotency_key({name:?})");
    call::named_key(&context::idempotency_key(), name)
}

/// Returns the name of the message's outbox, such as `tenants/acme`, or `None` if the relay has a
/// single `database`.
pub fn outbox_name() -> Option<String> {
    context::outbox()
}

/// Writes a line to the host's log.
pub fn log(line: impl AsRef<str>) {
    logging::log(logging::Level::Info, "", line.as_ref());
}

/// Returns a failure that dead-letters the message, with `reason` as its error. An operator can
/// redrive it.
#[must_use = "unless you return the failure, the message counts as delivered"]
pub fn cancel(reason: impl Into<String>) -> Failure {
    Failure::Cancel(truncated(reason.into()))
}

/// Returns a failure that retries the message after the given delay, or after the topic's backoff
/// delay if that is `None`.
#[must_use = "unless you return the failure, the message counts as delivered"]
pub fn retry(reason: impl Into<String>, after: Option<Duration>) -> Failure {
    let after_ms = after.map(milliseconds);
    Failure::Retry(bindings::outboxd::plugin::messages::Retry {
        reason: truncated(reason.into()),
        after_ms,
    })
}

/// Like [`retry`], and tells the relay that the target throttled the latest request, which had no
/// effect. Call it before the next request. The relay recognizes HTTP 429 by itself.
#[must_use = "unless you return the failure, the message counts as delivered"]
pub fn throttled(reason: impl Into<String>, after: Option<Duration>) -> Failure {
    report_throttled(after);
    retry(reason, after)
}

#[doc(hidden)]
pub fn report_throttled(after: Option<Duration>) {
    // A unit test has no host.
    if cfg!(target_family = "wasm") {
        let after_ms = after.map(|after| milliseconds(after).to_string());
        logging::log(logging::Level::Debug, "outboxd:throttled", &after_ms.unwrap_or_default());
    }
}

/// The host keeps this much of a reason. A reason of megabytes would end the call with a trap.
const REASON_BYTES_MAX: usize = 8 << 10;

fn truncated(mut reason: String) -> String {
    reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
    reason
}

/// Returns a value from the manifest's `[settings]`, if it is set.
pub fn optional_setting(name: &str) -> Option<String> {
    bindings::wasi::config::store::get(name).ok().flatten()
}

/// Returns a value from the manifest's `[settings]`. If it is missing, the failure is a retry,
/// since an operator can add it.
pub fn setting(name: &str) -> Result<String, Failure> {
    match bindings::wasi::config::store::get(name) {
        Ok(Some(value)) => Ok(value),
        Ok(None) => Err(retry(format!("the manifest has no {name:?} in [settings]"), None)),
        Err(error) => Err(retry(format!("settings cannot be read: {error:?}"), None)),
    }
}

/// All of `[settings]` in the manifest, as names and values.
pub fn settings() -> Result<Vec<(String, String)>, Failure> {
    bindings::wasi::config::store::get_all()
        .map_err(|error| retry(format!("settings cannot be read: {error:?}"), None))
}

fn to_json(what: &str, value: &impl Serialize) -> Result<Vec<u8>, Failure> {
    serde_json::to_vec(value)
        .map_err(|error| cancel(format!("the {what} is not valid JSON: {error}")))
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Adds a header, unless one with that name is already set.
fn add_default_header(headers: &mut Vec<(String, String)>, name: &str, value: String) {
    if !headers.iter().any(|(known, _)| known.eq_ignore_ascii_case(name)) {
        headers.push((name.into(), value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_a_placeholder_that_the_host_fills_in() {
        assert_eq!(format!("Bearer {}", secret("API_KEY")), "Bearer {{secret:API_KEY}}");
    }

    #[test]
    fn a_json_handler_names_the_content_type_of_a_binary_payload() {
        let headers = vec![(CONTENT_TYPE_HEADER.into(), "image/png".into())];
        let id = "m-1".into();
        let topic = "a".into();
        let message = Message {
            id,
            topic,
            key: None,
            payload: vec![0x89],
            headers,
            attempt: 1,
            created_at_ms: 0,
        };

        let failure = handle(&message, |_: u32, _| Ok(())).unwrap_err();

        assert!(
            matches!(failure, Failure::Cancel(reason) if reason.starts_with("the payload is image/png, but"))
        );
        assert_eq!(Message { headers: vec![], ..message }.content_type(), "application/json");
    }
}
