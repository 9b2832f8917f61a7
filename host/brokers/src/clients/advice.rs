//! Names the likely cause of a failed connection to RabbitMQ, NATS or Redis. Their clients report
//! only the symptom when the two sides disagree about TLS.

use crate::options::{BrokerOptions, Protocol};

/// Returns what to check, if the client's error points to TLS.
pub(super) fn about_tls(error: &str, options: &BrokerOptions) -> Option<&'static str> {
    let error = error.to_lowercase();
    let has = |words: &str| error.contains(words);
    let is_closed =
        ["connection reset", "broken pipe", "end of file", "is not amqp"].into_iter().any(has);
    let is_silent = has("no response");
    match options.protocol {
        Protocol::Kafka | Protocol::Smtp => None,
        // A server with `handshake_first` waits for the handshake, while the client waits for the
        // greeting.
        Protocol::Nats if is_silent && !options.nats.tls_first => {
            Some("if the server has handshake_first, set tls_first = true")
        }
        _ if options.tls.is_none() => is_closed.then_some("check whether it requires TLS"),
        // From here on, the client uses TLS. Redis without TLS takes the handshake for the start of
        // a command, and waits for the rest.
        Protocol::Redis if is_silent => {
            Some("if the server is running, check that this port uses TLS")
        }
        _ if has("corrupt message") || has("does not offer") => {
            Some("check that this port uses TLS")
        }
        _ => (is_closed || has("fatal alert"))
            .then_some("check whether it requires a client certificate"),
    }
}
