//! Follow-ups and checkpoints.

use super::outboxd::plugin::context::{idempotency_key, save, saved};
use super::outboxd::plugin::http::{Request, send};
use super::outboxd::plugin::outbox::{self, NewMessage};
use super::{Failure, Message, Order, retry};

/// Publishes "payload", or a text of "bytes", to "topic", a number of "times", and does what "then"
/// says. With a "content_type", the "bytes" count up from 0.
pub fn publish(order: &Order) -> Result<(), Failure> {
    let text =
        order.optional_number("bytes").map(|bytes| format!("{:?}", "x".repeat(bytes as usize)));
    let mut message = NewMessage {
        topic: order.text("topic", "next").into(),
        key: Some("k".into()),
        payload: text.unwrap_or_else(|| order.text("payload", "{}").into()).into_bytes(),
        headers: vec![("from".into(), "verbs".into())],
        delay_ms: order.number("ms", 0),
    };
    let content_type = order.text("content_type", "");
    if !content_type.is_empty() {
        message.payload = (0..=255).cycle().take(order.number("bytes", 0) as usize).collect();
        message.headers.push(("outboxd-content-type".into(), content_type.into()));
    }
    (0..order.number("times", 1)).for_each(|_| outbox::publish(&message));
    match order.text("then", "succeed") {
        "retry" => Err(retry("after a publish", Some(1))),
        "cancel" => Err(Failure::Cancel("after a publish".into())),
        "save" => save_many(1, 1),
        _ => Ok(()),
    }
}

/// Publishes the message once more, to `topic`.
pub fn forward(message: &Message, topic: &str) -> Result<(), Failure> {
    let Message { key, payload, headers, .. } = message.clone();
    outbox::publish(&NewMessage { topic: topic.into(), key, payload, headers, delay_ms: 0 });
    Ok(())
}

pub fn save_many(times: u64, bytes: u64) -> Result<(), Failure> {
    (0..times).for_each(|time| save(&vec![time as u8; bytes as usize]));
    Ok(())
}

/// POSTs the payload to "url"/1 and "url"/2, with a checkpoint between them, and forwards the
/// message to "topic". It saves in every attempt, as careless handlers do.
pub fn steps(message: &Message, order: &Order) -> Result<(), Failure> {
    let post = |step: u8| {
        let url = format!("{}/{step}", order.text("url", ""));
        let headers = vec![("idempotency-key".into(), idempotency_key())];
        match send(&Request {
            method: "POST".into(),
            url,
            headers,
            body: message.payload.clone(),
            timeout_ms: None,
        }) {
            Ok(response) if response.status < 300 => Ok(()),
            answer => Err(retry(&format!("step {step}: {answer:?}"), None)),
        }
    };
    if saved().is_none() {
        post(1)?;
    }
    save(b"charged");
    post(2)?;
    forward(message, order.text("topic", "next"))
}
