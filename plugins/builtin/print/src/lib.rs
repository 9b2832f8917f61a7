//! Logs each message, so that you can see what the relay would send. The host adds the topic, ID
//! and attempt to the line.

mod line;

use outboxd_plugin::{Failure, Message, log};

outboxd_plugin::raw_handler!(deliver);

fn deliver(message: &Message) -> Result<(), Failure> {
    log(line::line(message.key.as_deref(), &message.headers, &message.payload));
    Ok(())
}
