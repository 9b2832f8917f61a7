use outboxd_plugin::{Failure, Message, cancel, http, idempotency_key, retry, setting};

#[derive(serde::Deserialize, serde::Serialize)]
struct Order {
    id: u64,
    total: f64,
}

outboxd_plugin::handler!(deliver);

fn deliver(order: Order, _message: &Message) -> Result<(), Failure> {
    if order.total < 0.0 {
        return Err(cancel("an order cannot cost less than nothing"));
    }
    let request = http::post(&setting("url")?).header("idempotency-key", idempotency_key("order"));
    let response = request.json(&order)?.send()?;
    match response.status {
        200..=299 => Ok(()),
        // Cancel only if the target rejects this order. Other errors, such as a 401, can clear.
        400 | 422 => Err(cancel(format!("HTTP {}: {}", response.status, response.text()))),
        // Retry after the target's Retry-After delay, or with the default backoff.
        status => Err(retry(format!("HTTP {status}"), response.retry_after())),
    }
}
