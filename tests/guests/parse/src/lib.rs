//! Reads its message as JSON and succeeds, built like a project from `plugin new`. `tests/bench`
//! measures it, and the same handler in other languages.

use outboxd_plugin::{Failure, Message, Value, cancel};

outboxd_plugin::handler!(deliver);

fn deliver(order: Value, _message: &Message) -> Result<(), Failure> {
    if order["do"] == "succeed" { Ok(()) } else { Err(cancel("no such message was sent")) }
}
