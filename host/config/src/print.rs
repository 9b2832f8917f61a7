//! Formats the effective configuration for `outboxd run --check`.
//!
//! The result is an `outboxd.toml` with every key and its value. Secrets are left out, and comments
//! say which of them are set.

use std::fmt::Display;
use std::time::Duration;

use outboxd_admin::portal::PortalOptions;
use outboxd_brokers::{BrokerOptions, Protocol};
use outboxd_egress::{Proxies, RootsBase};
use outboxd_plugin::{Pooling, Watch};
use outboxd_store::{Notify, Pooler, SqliteSynchronous};

use super::database_name::without_password;
use super::{Config, LimitConfig, MigrateMode, OutboxConfig, OutboxSource};

/// Formats all settings: those of [`configuration`], then `[retention.topics]` and `[limits]`.
pub fn settings(config: &Config) -> String {
    let mut lines =
        vec![configuration(config) + &super::topic_retention::to_toml(&config.topic_retention)];
    lines.extend(config.limits.iter().flat_map(|(name, limit)| limit_lines(name, limit)));
    lines.join("\n")
}

/// Formats the top-level keys, and the sections except those that a reload replaces as a whole.
pub fn configuration(config: &Config) -> String {
    let Config { relay, retry, retention, ceiling, roots, trust, .. } = config;
    let number_or_auto =
        |number: Option<usize>| number.map_or(quoted("auto"), |number| number.to_string());
    // With `[outboxes]`, the database's keys are printed in each entry instead of at the top.
    let has_outboxes = !config.outboxes.is_empty();
    let mut lines = if has_outboxes { vec![] } else { location_lines(&config.single_outbox()) };
    lines.extend([
        format!("plugins = {}", quoted(config.plugins.display())),
        format!(
            "admin = {}",
            quoted(config.admin.map_or("off".into(), |address| address.to_string()))
        ),
        match config.admin_token {
            Some(_) => "# admin_token: set".into(),
            None if config.is_admin_open => "admin_token = \"none\"".into(),
            None => "# admin_token: generated".into(),
        },
        format!(
            "# admin_read_only_token: {}",
            if config.admin_read_only_token.is_some() { "set" } else { "none" }
        ),
        format!("admin_prefix = {}", quoted(&config.admin_prefix)),
    ]);
    if !has_outboxes {
        lines.extend(connection_lines(&config.single_outbox()));
    }
    if let Some(name) = &config.environment {
        lines.push(format!("environment = {}", quoted(name)));
    }
    if !config.endpoint_keys.ids().is_empty() {
        lines.push(format!("# endpoint_keys: {}", config.endpoint_keys.ids().join(", ")));
    }
    if let Some(collector) = &config.traces {
        lines.push(format!("traces = {}", quoted(collector)));
    }
    let pooling = match config.pooling {
        Pooling::Auto => "auto",
        Pooling::On => "on",
        Pooling::Off => "off",
    };
    let watch = match config.watch {
        Watch::Auto => "auto",
        Watch::Poll => "poll",
        Watch::Off => "off",
    };
    let synchronous = match config.sqlite_synchronous {
        SqliteSynchronous::Full => "full",
        SqliteSynchronous::Normal => "normal",
    };
    lines.extend([
        format!("sqlite_synchronous = {}", quoted(synchronous)),
        format!("payload_max = \"{}B\"", config.payload_max),
        format!("watch = {}", quoted(watch)),
        format!("pooling = {}", quoted(pooling)),
        String::new(),
        "[relay]".into(),
        format!("concurrency = {}", number_or_auto(relay.concurrency.fixed())),
        format!("poll_interval = {}", quoted_duration(relay.poll_interval)),
        format!("round_interval = {}", quoted_duration(relay.round_interval)),
        format!("threads = {}", number_or_auto(config.threads)),
        config.memory.map_or("# memory: the machine's limit".into(), |bytes| {
            format!("memory = \"{bytes}B\"")
        }),
        format!("lease = {}", quoted_duration(relay.lease)),
        format!("grace = {}", quoted_duration(relay.grace)),
        format!("notify = {}", config.notify == Notify::Listen),
        format!("max_lapses = {}", relay.max_lapses),
        format!("# statement timeout: {}", quoted_duration(config.statement_timeout())),
    ]);
    if has_outboxes {
        lines.push(format!("connections_per_server = {}", config.connections_per_server));
    }
    lines.extend([
        String::new(),
        "[retry]".into(),
        format!("max_attempts = {}", retry.max_attempts),
        format!("base = {}", quoted_duration(retry.backoff.base)),
        format!("max = {}", quoted_duration(retry.backoff.max)),
        format!("jitter = {:?}", retry.backoff.jitter),
        String::new(),
        "[retention]".into(),
        format!(
            "delivered = {}",
            retention.delivered.map_or_else(|| quoted("never"), quoted_duration)
        ),
        format!("dead = {}", retention.dead.map_or_else(|| quoted("never"), quoted_duration)),
        String::new(),
        "[sandbox]".into(),
        format!("hosts = {}", list(&ceiling.hosts)),
        format!("private_networks = {}", list(&ceiling.private_networks)),
        format!("tcp = {}", list(&ceiling.tcp)),
        format!("read_secrets = {}", list(config.secrets.readable())),
        format!("memory = \"{}B\"", ceiling.memory),
        format!("cpu = {}", quoted_duration(ceiling.cpu)),
        format!("deadline = {}", quoted_duration(ceiling.deadline)),
        format!(
            "tls_roots = {}",
            quoted(if roots.base == RootsBase::Webpki { "webpki" } else { "native" })
        ),
        format!("extra_ca = {}", list(roots.extra_ca.iter().map(|path| path.display()))),
    ]);
    for (name, origins) in ceiling.credentials.iter() {
        lines.push(format!("credentials.{} = {}", quoted(name), list(origins)));
    }
    lines.extend(proxy_lines(&config.proxies));
    lines.extend(config.portal.iter().flat_map(portal_lines));
    lines.extend([
        String::new(),
        "[trust]".into(),
        format!("require_pins = {}", trust.require_pins),
    ]);
    lines.extend(trust.minisign_key.iter().map(|key| format!("minisign_key = {}", quoted(key))));
    if !trust.pins.is_empty() {
        lines.extend([String::new(), "[trust.pins]".into()]);
        lines.extend(
            trust
                .pins
                .iter()
                .map(|(name, digests)| format!("{} = {}", quoted(name), list(digests))),
        );
    }
    for name in config.secrets.names() {
        lines.push(format!("# secret {}: set", quoted(name)));
    }
    for name in config.credentials.names() {
        lines.extend(
            config
                .credentials
                .options(&name)
                .map(|options| format!("# credential {name:?}: {options}")),
        );
    }
    // The overrides' values are not shown, because a URL among them may be a credential.
    lines.extend(
        config
            .plugin_settings
            .overrides
            .keys()
            .map(|name| format!("# overrides of plugin {}: set", quoted(name))),
    );
    lines.extend(config.brokers.iter().flat_map(|(name, options)| broker_lines(name, options)));
    lines.extend(config.outboxes.iter().flat_map(outbox_entry_lines));
    lines.join("\n")
}

fn portal_lines(portal: &PortalOptions) -> Vec<String> {
    let mut lines = vec![
        String::new(),
        "[portal]".into(),
        format!("listen = {}", quoted(portal.listen)),
        format!("url = {}", quoted(&portal.url)),
        format!("# keys: {}", portal.keys.get().len()),
        format!("title = {}", quoted(&portal.title)),
    ];
    lines.extend(portal.return_url.iter().map(|url| format!("return_url = {}", quoted(&url.url))));
    lines.extend(portal.plugin.iter().map(|name| format!("plugin = {}", quoted(name))));
    lines
}

fn location_lines(outbox: &OutboxConfig) -> Vec<String> {
    vec![
        format!("database = {}", quoted(without_password(&outbox.database))),
        format!("table = {}", quoted(&outbox.table)),
    ]
}

fn connection_lines(outbox: &OutboxConfig) -> Vec<String> {
    let mut lines = vec![
        format!(
            "migrate = {}",
            quoted(if outbox.migrate == MigrateMode::Auto { "auto" } else { "off" })
        ),
        format!(
            "pooler = {}",
            quoted(if outbox.pooler == Pooler::None { "none" } else { "transaction" })
        ),
    ];
    if let Some(credential) = &outbox.database_credential {
        lines.push(format!("# database_credential: {:?}", credential.name));
        lines.extend(
            credential.region.iter().map(|region| format!("# database_region: {region:?}")),
        );
    }
    lines.extend(
        outbox
            .listen_database
            .iter()
            .map(|url| format!("listen_database = {}", quoted(without_password(url)))),
    );
    lines
}

fn outbox_entry_lines(source: &OutboxSource) -> Vec<String> {
    let name = source.name();
    let outbox = source.settings();
    let mut lines = [
        vec![String::new(), format!("[outboxes.{name}]")],
        location_lines(outbox),
        connection_lines(outbox),
    ]
    .concat();
    if let OutboxSource::Discovered(discovery) = source {
        lines.extend([
            String::new(),
            format!("[outboxes.{name}.discover]"),
            format!("database = {}", quoted(without_password(&discovery.control.database))),
            format!("query = {}", quoted(&discovery.query)),
            format!("interval = {}", quoted_duration(discovery.interval)),
        ]);
    }
    if let OutboxSource::Citus(cluster) = source {
        lines.extend([
            String::new(),
            format!("[outboxes.{name}.citus]"),
            format!("colocate_with = {}", quoted(&cluster.colocate_with)),
            format!("interval = {}", quoted_duration(cluster.interval)),
        ]);
    }
    lines
}

fn limit_lines(name: &str, limit: &LimitConfig) -> Vec<String> {
    let mut lines = vec![String::new(), format!("[limits.{name}]")];
    lines.extend(limit.rate.iter().map(|(_, text)| format!("rate = {}", quoted(text))));
    lines.extend(limit.concurrency.map(|calls| format!("concurrency = {calls}")));
    lines.extend(limit.outbox.iter().map(|outbox| format!("outbox = {}", quoted(&outbox.name))));
    lines
}

fn proxy_lines(proxies: &Proxies) -> Vec<String> {
    let Some(first_proxy) = proxies.https.as_ref().or(proxies.http.as_ref()) else { return vec![] };
    let [http, https] =
        [&proxies.http, &proxies.https].map(|proxy| proxy.as_ref().map_or("none".into(), quoted));
    // Only environment variables can set different proxies for the two schemes.
    let url_line = if http == https {
        format!("url = {https}")
    } else {
        format!("from_environment = true # http: {http}, https: {https}")
    };
    let mut lines = vec![String::new(), "[proxy]".into(), url_line];
    lines.extend(first_proxy.user.iter().map(|user| format!("# user: {user:?}")));
    lines.push(format!("except = {}", list(&proxies.except)));
    lines.push(format!(
        "resolve = {}",
        quoted(if proxies.resolves_names { "proxy" } else { "relay" })
    ));
    lines
}

fn broker_lines(name: &str, options: &BrokerOptions) -> Vec<String> {
    let mut lines = vec![
        String::new(),
        format!("[brokers.{name}]"),
        format!("url = {}", quoted(options.url())),
        format!("timeout = {}", quoted_duration(options.timeout)),
        format!("message_max = \"{}B\"", options.message_bytes_max),
        format!("destinations = {}", list(&options.destinations)),
        format!("private_networks = {}", list(&options.private_networks)),
        format!("tls = {}", options.tls.is_some()),
    ];
    let tls = options.tls.clone().unwrap_or_default();
    let (certificate, private_key) = tls.identity.unzip();
    for (key, path) in
        [("ca", tls.ca), ("certificate", certificate), ("certificate_key", private_key)]
    {
        lines.extend(path.map(|path| format!("{key} = {}", quoted(path.display()))));
    }
    lines.extend(options.login.load().user.iter().map(|user| format!("# user: {user:?}")));
    if let Some(credential) = &options.credential {
        lines.push(format!("# credential: {:?}", credential.name()));
        lines.extend(credential.region().map(|region| format!("# region: {region:?}")));
    }
    match options.protocol {
        Protocol::Kafka => {
            let kafka = &options.kafka;
            if options.credential.is_none() {
                lines.push(format!("mechanism = {}", quoted(options.mechanism)));
            }
            lines.extend([
                format!("client_id = {}", quoted(&kafka.client_id)),
                format!("compression = {}", quoted(kafka.compression)),
            ]);
            let property =
                |(name, value)| format!("properties.{} = {}", quoted(name), quoted(value));
            lines.extend(kafka.properties.iter().map(property));
        }
        Protocol::Amqp => lines.push(format!("mandatory = {}", options.mandatory)),
        Protocol::Nats => lines.extend([
            format!("inbox_prefix = {}", quoted(&options.nats.inbox_prefix)),
            format!("tls_first = {}", options.nats.tls_first),
        ]),
        Protocol::Smtp => {
            let smtp = &options.smtp;
            lines.push(format!("connections = {}", smtp.connections));
            lines.push(format!("partial_delivery = {}", smtp.partial_delivery));
            lines.extend(smtp.ehlo_name.iter().map(|name| format!("ehlo_name = {}", quoted(name))));
        }
        Protocol::Redis => {
            let redis = &options.redis;
            let remember = quoted_duration(redis.remember);
            lines.extend(redis.length.map(|length| format!("length = {length}")));
            lines.push(match redis.remember_writes {
                writes if writes != redis.remember => format!(
                    "# remember: {remember} for streams, and {} for jobs and other writes",
                    quoted_duration(writes)
                ),
                _ => format!("remember = {remember}"),
            });
            lines.extend(
                redis.sentinel.iter().map(|primary| format!("sentinel = {}", quoted(primary))),
            );
            lines.extend(
                options
                    .login
                    .load()
                    .sentinel_user
                    .iter()
                    .map(|user| format!("# sentinel_user: {user:?}")),
            );
        }
    }
    lines
}

pub(super) fn quoted_duration(duration: Duration) -> String {
    quoted(humantime::format_duration(duration))
}

fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    format!("[{}]", items.into_iter().map(quoted).collect::<Vec<_>>().join(", "))
}

pub(super) fn quoted(text: impl Display) -> String {
    toml::Value::String(text.to_string()).to_string()
}
