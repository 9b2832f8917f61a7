use std::time::Duration;

use outboxd_plugin::{
    Failure, Message, broker, http, idempotency_key, outbox, save, saved, setting,
};

#[derive(serde::Deserialize, serde::Serialize)]
struct Payment {
    id: String,
}

pub fn deliver(message: &Message) -> Result<(), Failure> {
    let payment: Payment = match saved()? {
        Some(payment) => payment,
        None => {
            let request = http::post(&format!("{}/payments", setting("api")?));
            let request = request.header("idempotency-key", idempotency_key("payment"));
            let response = request
                .header("content-type", "application/json")
                .body(&*message.payload)
                .send()?;
            response.accepted()?;
            let payment = response.json()?;
            save(&payment)?;
            payment
        }
    };
    broker::to("events", "payments")
        .key(&payment.id)
        .header("shop", "eu")
        .json(&payment)?
        .send()?;
    let receipt =
        outbox::message("mail.receipt", &payment)?.key(&payment.id).header("language", "de");
    receipt.delay(Duration::from_secs(60)).publish();
    Ok(())
}
