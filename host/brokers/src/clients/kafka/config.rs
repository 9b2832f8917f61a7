//! Converts a broker's options, which its [`Route`] has, to the settings of librdkafka.

use std::sync::Arc;

use rdkafka::ClientConfig;
use rdkafka::config::RDKafkaLogLevel;
use secrecy::ExposeSecret as _;

use super::tokens::Tokens;
use super::window::SharedThrottle;
use crate::error::BrokerError;
use crate::route::Route;

/// Room for key, headers and framing beside the largest body. Bytes.
const ENVELOPE_BYTES: u64 = 128 << 10;

/// Everything that is needed to create a client.
#[derive(Clone)]
pub(super) struct Config {
    pub(super) properties: ClientConfig,
    /// Keeps an OAuth token fresh. It is set if the broker logs in with a named credential.
    pub(super) tokens: Option<Arc<Tokens>>,
    /// A quota applies to all producers together, so they share this.
    pub(super) throttle: Arc<SharedThrottle>,
}

impl Config {
    pub(super) async fn of(route: &Route) -> Result<Config, BrokerError> {
        let tokens = Tokens::start(route).await?;
        Ok(Config { properties: properties(route)?, tokens, throttle: Arc::default() })
    }

    pub(super) fn with(&self, name: &str, value: &str) -> Config {
        let mut config = self.clone();
        config.properties.set(name, value);
        config
    }
}

fn properties(route: &Route) -> Result<ClientConfig, BrokerError> {
    let options = &route.options;
    let tls = route.tls()?;
    let login = route.options.current_login();
    // A record that times out while it is in flight is stored twice. So by default it outlasts the
    // 11 s for which a quota can stall a client. It also outlasts a silent connection, and is sent
    // again on the next one, where Kafka recognizes it.
    let message_timeout = options.timeout * 3 / 2;
    let socket_timeout_ms = route.response_limit().as_millis().to_string();
    let security = if tls.is_some() { "ssl" } else { "plaintext" };
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", options.server_list())
        .set("security.protocol", security)
        .set("client.id", &options.kafka.client_id)
        .set("compression.codec", options.kafka.compression)
        .set("acks", "all")
        .set("enable.idempotence", "true")
        // This assigns a key to the same partition as Java's client does.
        .set("partitioner", "murmur2_random")
        // Each caller waits for its confirmation, so a longer wait gathers no more messages.
        .set("linger.ms", "0")
        .set("socket.nagle.disable", "true")
        .set("socket.keepalive.enable", "true")
        // The client outlives outages, so it has to close silent connections itself.
        .set("socket.timeout.ms", &socket_timeout_ms)
        .set("socket.connection.setup.timeout.ms", &socket_timeout_ms)
        .set("api.version.request.timeout.ms", &socket_timeout_ms)
        .set("request.timeout.ms", &socket_timeout_ms)
        .set("reconnect.backoff.max.ms", "1000")
        .set("enable.metrics.push", "false")
        // The statistics are the only way to learn for how long Kafka throttles this client.
        .set("statistics.interval.ms", "500")
        .set("message.max.bytes", (options.message_bytes_max + ENVELOPE_BYTES).to_string())
        .set("message.timeout.ms", message_timeout.as_millis().to_string())
        // Otherwise this client would bring back deleted topics when it refreshes their metadata.
        // `topics.rs` has a missing topic created through another client, and waits for it.
        .set("allow.auto.create.topics", "false")
        .set("topic.metadata.propagation.max.ms", "0")
        // Some failures of a connection appear only in the log.
        .set_log_level(RDKafkaLogLevel::Info);
    for (name, value) in &options.kafka.properties {
        config.set(name, value);
    }
    if let Some(tls) = tls {
        config.set("ssl.ca.pem", tls.authorities_pem);
        if let Some((certificate, key)) = tls.identity_pem {
            config.set("ssl.certificate.pem", certificate).set("ssl.key.pem", key);
        }
    }
    if options.credential.is_some() {
        config
            .set("security.protocol", format!("sasl_{security}"))
            .set("sasl.mechanism", "OAUTHBEARER");
    } else if let (Some(user), Some(password)) = (&login.user, &login.password) {
        config
            .set("security.protocol", format!("sasl_{security}"))
            .set("sasl.mechanism", options.mechanism.to_ascii_uppercase())
            .set("sasl.username", user)
            .set("sasl.password", password.expose_secret());
    }
    Ok(config)
}
