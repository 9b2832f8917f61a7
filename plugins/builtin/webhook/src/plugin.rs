//! The plugin's handler: reads the settings, signs and sends one request, and returns its outcome
//! to the host.

use std::time::{SystemTime, UNIX_EPOCH};

use outboxd_lean as _;
use outboxd_placeholders::Fields;

use crate::envelope::{TEST_TOPIC, data_of, envelope};
use crate::response::{Response, Verdict, verdict};
use crate::settings::{Format, Settings};
use crate::signature::{Signatures, signed_content};
use crate::slack;

wit_bindgen::generate!({ path: "../../../wit/v1", world: "plugin", generate_all });

use exports::outboxd::plugin::handler::{Failure, Guest, Message};
use outboxd::plugin::context;
use outboxd::plugin::http::{HttpError, Request, send};
use outboxd::plugin::messages::Retry;
use outboxd::plugin::secrets::{SignError, ed25519, hmac_sha256};
use wasi::config::store;

/// How long a key is paused if the target throttles without sending `Retry-After`.
const KEY_PAUSE_MS: u64 = 5_000;

struct Webhook;

export!(Webhook);

impl Guest for Webhook {
    fn handle(mut message: Message) -> Result<(), Failure> {
        let entries = store::get_all()
            .map_err(|error| retry(format!("settings cannot be read: {error:?}")))?;
        // If the settings are invalid, the message is retried, since an operator can fix them.
        let settings = Settings::parse(entries).map_err(retry)?;
        let now = SystemTime::now();
        let timestamp =
            now.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs()).to_string();

        let format = host_header(&message, &settings, "outboxd-format");
        let format = settings.format_for(format).map_err(Failure::Cancel)?;
        if let Some(body) = formatted(&message, &settings, format)? {
            message.payload = body;
        }
        let signatures = signatures(&message, &settings, &timestamp)?;
        let request = Request {
            method: settings.method().into(),
            url: settings.url.url(&fields(&message)).map_err(Failure::Cancel)?,
            headers: headers(&message, &settings, format, timestamp, &signatures)?,
            body: message.payload,
            timeout_ms: Some(settings.timeout_ms(context::deadline_ms())),
        };
        let response = send(&request).map_err(|error| retry(no_response(error)))?;
        if settings.accepted.contains(&response.status) {
            return Ok(());
        }

        let response =
            Response { status: response.status, headers: &response.headers, body: &response.body };
        let with_hint = |reason: String| match signatures.hint(response.status) {
            Some(hint) => format!("{reason} ({hint})"),
            None => reason,
        };
        match verdict(&response, settings.on_4xx, now) {
            Verdict::Delivered => Ok(()),
            Verdict::Retry { reason, after_ms } => {
                Err(Failure::Retry(Retry { reason: with_hint(reason), after_ms }))
            }
            Verdict::Throttled { reason, after_ms } => {
                context::pause_key(after_ms.unwrap_or(KEY_PAUSE_MS));
                Err(Failure::Retry(Retry { reason, after_ms }))
            }
            Verdict::Cancel(reason) => Err(Failure::Cancel(with_hint(reason))),
        }
    }
}

/// Returns a header that the host sets for an endpoint. In other messages, a producer could set it.
fn host_header<'a>(message: &'a Message, settings: &Settings, name: &str) -> Option<&'a str> {
    let found = message.headers.iter().find(|(known, _)| known == name);
    found.filter(|_| settings.is_for_endpoints).map(|(_, value)| value.as_str())
}

/// Returns the request's body, unless that is the payload.
fn formatted(
    message: &Message,
    settings: &Settings,
    format: Format,
) -> Result<Option<Vec<u8>>, Failure> {
    let tested_type = host_header(message, settings, "outboxd-test");
    Ok(match format {
        Format::Payload => None,
        Format::Slack => {
            let summary = host_header(message, settings, "outboxd-summary");
            Some(slack::body(summary.unwrap_or(&message.topic), tested_type.is_some()))
        }
        Format::Standard => {
            let content_type = fields(message).content_type().map_err(Failure::Cancel)?;
            let event_type =
                settings.event_type.as_ref().map(|event_type| event_type.text(&fields(message)));
            let event_type = event_type.transpose().map_err(Failure::Cancel)?;
            let event_type = event_type.as_deref().unwrap_or(&message.topic);
            let is_example = tested_type.is_some_and(|name| name != TEST_TOPIC);
            let payload = &message.payload;
            let data = if is_example { payload } else { data_of(&message.topic, payload) };
            Some(envelope(event_type, message.created_at_ms, data, content_type, is_example))
        }
    })
}

fn fields(message: &Message) -> Fields<'_> {
    Fields {
        id: &message.id,
        topic: &message.topic,
        key: message.key.as_deref(),
        headers: &message.headers,
        outbox: context::outbox,
    }
}

fn headers(
    message: &Message,
    settings: &Settings,
    format: Format,
    timestamp: String,
    signatures: &Signatures,
) -> Result<Vec<(String, String)>, Failure> {
    let header = |name: &str, value: String| (name.to_string(), value);
    let content_type = fields(message).content_type().map_err(Failure::Cancel)?;
    let content_type =
        content_type.filter(|_| format == Format::Payload).unwrap_or("application/json");
    let mut headers = vec![
        header("content-type", content_type.into()),
        header("user-agent", concat!("outboxd-webhook/", env!("CARGO_PKG_VERSION")).into()),
        header("idempotency-key", context::idempotency_key()),
        header("webhook-id", message.id.clone()),
        header("webhook-timestamp", timestamp),
    ];
    headers.extend(signatures.header().map(|signatures| header("webhook-signature", signatures)));
    headers.extend(context::traceparent().map(|parent| header("traceparent", parent)));
    for (name, value) in &settings.headers {
        let value = value.header(&fields(message)).map_err(Failure::Cancel)?;
        headers.retain(|(known, _)| known != name);
        headers.push((name.clone(), value));
    }
    Ok(headers)
}

fn signatures(
    message: &Message,
    settings: &Settings,
    timestamp: &str,
) -> Result<Signatures, Failure> {
    let mut signatures = Signatures::default();
    if settings.secrets.is_empty() {
        return Ok(signatures);
    }
    let content = signed_content(&message.id, timestamp, &message.payload);
    for secret in &settings.secrets {
        // The plugin can't read the secret, so it tries HMAC first. The host refuses that for an
        // Ed25519 private key, which starts with `whsk_`.
        let signed = match hmac_sha256(secret, &content) {
            Err(SignError::WrongKind) => {
                ed25519(secret, &content).map(|signature| signatures.add_ed25519(&signature))
            }
            mac => mac.map(|mac| {
                // With this prefix on the secret's name, the host decodes the key from base64.
                let decoded = hmac_sha256(&["whsec_", secret].concat(), &content).ok();
                signatures.add_hmac(secret, &mac, decoded.as_deref());
            }),
        };
        signed.map_err(|error| retry(not_signed(secret, error)))?;
    }
    Ok(signatures)
}

fn retry(reason: String) -> Failure {
    Failure::Retry(Retry { reason, after_ms: None })
}

fn not_signed(secret: &str, error: SignError) -> String {
    match error {
        SignError::Unavailable => {
            format!(
                "no secret {secret:?}: set it in [secrets] of outboxd.toml and grant it in [grants.secrets] of the manifest"
            )
        }
        SignError::WrongKind => {
            format!(
                "secret {secret:?} is not a valid key: whsec_… and whsk_… are followed by base64"
            )
        }
    }
}

fn no_response(error: HttpError) -> String {
    match error {
        HttpError::Denied(what) => format!("denied: {what}"),
        HttpError::Dns => "no response: the host's name could not be resolved".into(),
        HttpError::Connect => "no response: connection refused or unreachable".into(),
        HttpError::Tls => "no response: the TLS handshake failed".into(),
        HttpError::Timeout => "the request timed out".into(),
        HttpError::TooLarge => "the response was too large".into(),
        HttpError::Protocol(what) => format!("invalid response: {what}"),
    }
}
