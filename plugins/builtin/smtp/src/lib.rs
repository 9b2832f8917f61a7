//! Sends each message as an email through an SMTP server of the relay. Only this file calls the
//! host, so `cargo test` runs the others on any machine.

mod email;
mod settings;

use outboxd_plugin::{Failure, Message, broker, cancel, retry};

use crate::settings::Settings;

outboxd_plugin::raw_handler!(deliver);

fn deliver(message: &Message) -> Result<(), Failure> {
    // An operator can fix the settings, so they are no reason to give up on a message.
    let entries = outboxd_plugin::settings()?;
    let unknown = email::unknown_fields(message, &entries);
    let settings = Settings::parse(entries).map_err(|why| retry(why, None))?;
    let name = &settings.broker;
    // The plugin interface has no `Protocol` for SMTP, so a broker that has one is not an SMTP
    // server.
    if broker::protocol_of(name).is_some() {
        let advice = format!(
            r#"give it an smtp:// URL; in a test case, add "brokers": {{{name:?}: "smtp"}}"#
        );
        return Err(retry(format!("broker {name:?} is not an SMTP server: {advice}"), None));
    }
    if !unknown.is_empty() && !settings.allows_unknown_fields {
        let advice = "fix the payload, or set allow_unknown_fields = true to send it without them";
        return Err(retry(format!("an email has no fields {unknown:?}: {advice}"), None));
    }
    broker::send(name, &email::outgoing(message, &settings).map_err(cancel)?)
}
