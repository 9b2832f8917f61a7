use std::collections::HashMap;

use outboxd_plugin::{Failure, Message, Outcomes, Value, cancel, http, json, setting};

/// The API responds with the rows that it rejected: {"errors": {"ID": "reason"}}
#[derive(serde::Deserialize)]
struct Rejected {
    errors: HashMap<String, String>,
}

pub fn deliver_all(messages: &[Message]) -> Result<Outcomes, Failure> {
    let mut rows = vec![];
    for message in messages {
        rows.push(json!({ "id": message.id, "data": message.json::<Value>()? }));
    }
    let response = http::post(&format!("{}/rows", setting("api")?)).json(&rows)?.send()?;
    response.accepted()?;
    let Rejected { errors } = response.json()?;
    Ok(messages
        .iter()
        .map(|message| errors.get(&message.id).map_or(Ok(()), |why| Err(cancel(why))))
        .collect())
}
