//! The URLs of brokers, and the checks of messages to them.

use outboxd_brokers::{BrokerOptions, Outgoing, Protocol};

use crate::assert_readable;

/// The text has a URL, a destination, an id, a key and headers, with `|` between them.
pub fn try_one(text: &str) {
    let mut parts = text.split('|').map(str::to_owned);
    let options = match BrokerOptions::from_url(&parts.next().unwrap_or_default()) {
        Ok(options) => options,
        Err(error) => return assert_readable(&error),
    };
    let shown = options.url();
    assert!(!shown.contains('@'), "{shown:?} shows a login");
    let again = BrokerOptions::from_url(&shown).expect(&shown);
    assert_eq!(
        (again.protocol, again.servers, again.vhost),
        (options.protocol, options.servers, options.vhost)
    );
    assert_readable(&shown);

    let (Some(destination), Some(id), key) = (parts.next(), parts.next(), parts.next()) else {
        return;
    };
    let headers = std::iter::from_fn(|| parts.next().zip(parts.next())).collect();
    let message = Outgoing { destination, id, key, headers, ..Outgoing::default() };
    match message.check(options.protocol) {
        Err(error) => assert_readable(&error.to_string()),
        // NATS speaks in lines: a space or a line break would command the server.
        Ok(()) if options.protocol == Protocol::Nats => {
            assert!(!message.destination.contains([' ', '\t', '\r', '\n']));
            for (name, value) in message.wire_headers(Protocol::Nats) {
                assert!(!name.contains(['\r', '\n', ':']) && !value.contains(['\r', '\n']));
                assert!(
                    !name.to_ascii_lowercase().starts_with("nats-")
                        || (&*name, value) == ("Nats-Msg-Id", &message.id)
                );
            }
        }
        Ok(()) => assert!(
            message
                .wire_headers(options.protocol)
                .all(|(name, _)| options.protocol != Protocol::Amqp || name.len() <= 255)
        ),
    }
}
