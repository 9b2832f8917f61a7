//! Exposes the host functions of the plugin contract (`wit/v1/plugin.wit`) to JavaScript.
//! `runtime/host.ts` has their types.

use rquickjs::{Ctx, Error, Exception, IntoJs, Object, Result, Value};

use crate::bindings::outboxd::plugin::messages::Message;
use crate::bindings::outboxd::plugin::{brokers, context, http, outbox, secrets};
use crate::bindings::wasi::config::store;
use crate::bindings::wasi::logging::logging::{self, Level};
use crate::secrets::with_marker;
use crate::values::{self, Bytes, Pairs, Text};

pub fn define(host: &Object<'_>) -> Result<()> {
    values::define(host, "maxAttempts", context::max_attempts)?;
    values::define(host, "deadlineMs", || context::deadline_ms() as f64)?;
    values::define(host, "stepKey", context::idempotency_key)?;
    values::define(host, "traceparent", context::traceparent)?;
    values::define(host, "outbox", context::outbox)?;
    values::define(host, "pauseKey", |ms: f64| context::pause_key(ms as u64))?;
    values::define(host, "save", |checkpoint: Bytes| context::save(&checkpoint.0))?;
    values::define(host, "saved", || context::saved().map(Bytes))?;
    values::define(host, "hmacSha256", |ctx: Ctx<'_>, secret: Text, data: Bytes| {
        signature(&ctx, secrets::hmac_sha256(&secret.0, &data.0))
    })?;
    values::define(host, "ed25519", |ctx: Ctx<'_>, secret: Text, data: Bytes| {
        signature(&ctx, secrets::ed25519(&secret.0, &data.0))
    })?;
    values::define(host, "sendRequest", send_request)?;
    values::define(host, "sendToBroker", send_to_broker)?;
    values::define(host, "sendAllToBroker", send_all_to_broker)?;
    values::define(host, "protocolOf", protocol_of)?;
    values::define(host, "publish", publish)?;
    values::define(host, "setting", |name: Text| {
        store::get(&name.0).ok().flatten().map(with_marker)
    })?;
    values::define(host, "settings", || {
        Pairs(
            store::get_all()
                .unwrap_or_default()
                .into_iter()
                .map(|(name, value)| (name, with_marker(value)))
                .collect(),
        )
    })?;
    values::define(host, "log", log)
}

/// Converts a message to a JavaScript object.
pub fn message<'js>(ctx: &Ctx<'js>, message: Message) -> Result<Object<'js>> {
    let object = Object::new(ctx.clone())?;
    object.set("id", message.id)?;
    object.set("topic", message.topic)?;
    object.set("key", message.key)?;
    object.set("payload", Bytes(message.payload))?;
    object.set("headers", Pairs(message.headers))?;
    object.set("attempt", message.attempt)?;
    object.set("createdAtMs", message.created_at_ms as f64)?;
    Ok(object)
}

fn send_request<'js>(ctx: Ctx<'js>, request: Object<'js>) -> Result<Object<'js>> {
    let request = http::Request {
        method: request.get::<_, Text>("method")?.0,
        url: request.get::<_, Text>("url")?.0,
        headers: request.get::<_, Pairs>("headers")?.0,
        body: request.get::<_, Bytes>("body")?.0,
        timeout_ms: request.get::<_, Option<f64>>("timeoutMs")?.map(|ms| ms as u64),
    };
    let response = http::send(&request).map_err(|error| throw_http_error(&ctx, error))?;
    let object = Object::new(ctx)?;
    object.set("status", response.status)?;
    object.set("headers", Pairs(response.headers))?;
    object.set("body", Bytes(response.body))?;
    Ok(object)
}

pub fn throw_http_error(ctx: &Ctx<'_>, error: http::HttpError) -> Error {
    match error {
        http::HttpError::Denied(reason) => throw_case(ctx, "denied", Some(reason)),
        http::HttpError::Dns => throw_case(ctx, "dns", None),
        http::HttpError::Connect => throw_case(ctx, "connect", None),
        http::HttpError::Tls => throw_case(ctx, "tls", None),
        http::HttpError::Timeout => throw_case(ctx, "timeout", None),
        http::HttpError::TooLarge => throw_case(ctx, "too-large", None),
        http::HttpError::Protocol(reason) => throw_case(ctx, "protocol", Some(reason)),
    }
}

fn send_to_broker<'js>(ctx: Ctx<'js>, broker: Text, message: Object<'js>) -> Result<()> {
    brokers::send(&broker.0, &outgoing(&message)?).map_err(|error| throw_send_error(&ctx, error))
}

/// Returns for each message the error that `send_to_broker` would throw, if any.
fn send_all_to_broker<'js>(
    ctx: Ctx<'js>,
    broker: Text,
    messages: Vec<Object<'js>>,
) -> Result<Vec<Option<Value<'js>>>> {
    let messages = messages.iter().map(outgoing).collect::<Result<Vec<_>>>()?;
    let caught = |error| {
        throw_send_error(&ctx, error);
        ctx.catch()
    };
    Ok(brokers::send_all(&broker.0, &messages)
        .into_iter()
        .map(|sent| sent.err().map(caught))
        .collect())
}

fn outgoing(message: &Object<'_>) -> Result<brokers::Outgoing> {
    Ok(brokers::Outgoing {
        destination: message.get::<_, Text>("destination")?.0,
        key: message.get::<_, Option<Text>>("key")?.map(|text| text.0),
        id: message.get::<_, Option<Text>>("id")?.map(|text| text.0),
        headers: message.get::<_, Pairs>("headers")?.0,
        body: message.get::<_, Option<Bytes>>("body")?.map(|bytes| bytes.0),
    })
}

fn throw_send_error(ctx: &Ctx<'_>, error: brokers::SendError) -> Error {
    match error {
        brokers::SendError::Denied(reason) => throw_case(ctx, "denied", Some(reason)),
        brokers::SendError::Refused(reason) => throw_case(ctx, "refused", Some(reason)),
        brokers::SendError::Unavailable(reason) => throw_case(ctx, "unavailable", Some(reason)),
        brokers::SendError::Unknown(reason) => throw_case(ctx, "unknown", Some(reason)),
    }
}

fn protocol_of(broker: Text) -> Option<&'static str> {
    brokers::protocol_of(&broker.0).map(|protocol| match protocol {
        brokers::Protocol::Kafka => "kafka",
        brokers::Protocol::Amqp => "amqp",
        brokers::Protocol::Nats => "nats",
        brokers::Protocol::Redis => "redis",
    })
}

fn publish(message: Object<'_>) -> Result<()> {
    outbox::publish(&outbox::NewMessage {
        topic: message.get::<_, Text>("topic")?.0,
        key: message.get::<_, Option<Text>>("key")?.map(|text| text.0),
        payload: message.get::<_, Bytes>("payload")?.0,
        headers: message.get::<_, Pairs>("headers")?.0,
        delay_ms: message.get::<_, f64>("delayMs")? as u64,
    });
    Ok(())
}

fn log(level: Text, context: Text, message: Text) {
    let level = match level.0.as_str() {
        "trace" => Level::Trace,
        "debug" => Level::Debug,
        "warn" => Level::Warn,
        "error" => Level::Error,
        "critical" => Level::Critical,
        _ => Level::Info,
    };
    logging::log(level, &context.0, &message.0);
}

fn signature(
    ctx: &Ctx<'_>,
    signed: std::result::Result<Vec<u8>, secrets::SignError>,
) -> Result<Bytes> {
    signed.map(Bytes).map_err(|error| {
        let (case, message) = match error {
            secrets::SignError::Unavailable => {
                ("unavailable", "the secret is not granted or does not exist")
            }
            secrets::SignError::WrongKind => {
                ("wrong-kind", "the secret is not a valid key for this algorithm")
            }
        };
        throw(ctx, &format!("{case}: {message}"), case)
    })
}

/// Throws an error whose `payload` is a case of a WIT variant, as `{ tag, val }`.
fn throw_case(ctx: &Ctx<'_>, tag: &str, reason: Option<String>) -> Error {
    let message =
        reason.as_ref().map_or_else(|| tag.to_owned(), |reason| format!("{tag}: {reason}"));
    let payload = Object::new(ctx.clone()).and_then(|payload| {
        payload.set("tag", tag)?;
        payload.set("val", reason)?;
        Ok(payload)
    });
    throw(ctx, &message, payload)
}

/// Throws an `Error` that has the contract's error as its `payload`, as the bindings of other
/// JavaScript toolchains do.
fn throw<'js>(ctx: &Ctx<'js>, message: &str, payload: impl IntoJs<'js>) -> Error {
    let error = Exception::from_message(ctx.clone(), message);
    match error.and_then(|error| error.set("payload", payload).map(|()| error)) {
        Ok(error) => error.throw(),
        Err(error) => error,
    }
}
