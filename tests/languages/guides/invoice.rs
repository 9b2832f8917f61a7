use outboxd_plugin::{
    Failure, Message, cancel, http, idempotency_key, json, retry, secret, setting,
};

#[derive(serde::Deserialize)]
pub struct Order {
    id: String,
    email: String,
    total: f64,
}

#[derive(serde::Deserialize)]
struct Created {
    id: String,
}

pub fn deliver(order: Order, _message: &Message) -> Result<(), Failure> {
    let api = setting("api")?;
    // This key is the same on every attempt of the message.
    let request = http::post(&format!("{api}/customers"))
        .header("idempotency-key", idempotency_key("customer"));
    let customer = create(request.json(&json!({ "email": order.email }))?)?;

    // Derive the key from the order, so that two messages for one order create only one invoice.
    let request = http::post(&format!("{api}/invoices"))
        .header("idempotency-key", format!("invoice-{}", order.id));
    create(request.json(&json!({ "customer": customer.id, "total": order.total }))?)?;
    Ok(())
}

fn create(request: http::Request) -> Result<Created, Failure> {
    let response =
        request.header("authorization", format!("Bearer {}", secret("BILLING_KEY"))).send()?;
    match response.status {
        // Some APIs report errors with a 200, so require an ID in the response.
        200..=299 => response.json(),
        // The order is invalid, so retrying would not help.
        422 => Err(cancel(format!("HTTP 422: {}", response.text()))),
        // Retry everything else, including 429 and a 401 that clears once the token is fixed.
        status => Err(retry(format!("HTTP {status}: {}", response.text()), response.retry_after())),
    }
}
