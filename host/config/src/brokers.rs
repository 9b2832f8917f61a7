//! Reads `[brokers]`, the message brokers and mail servers that plugins can send to.
//!
//! The URL of an entry decides its protocol, and the protocol decides which other keys are read. A
//! key that belongs to another protocol is never read, so it is reported as unknown.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use outboxd_base::toml_reader::Reader;
use outboxd_brokers::{
    BrokerOptions, Login, LoginFile, LoginPart, Protocol, SmtpOptions, TlsFiles,
    check_kafka_property,
};
use outboxd_plugin::{destinations, networks};
use secrecy::{ExposeSecret as _, SecretString};

use super::positive::positive_size;
use super::server_credentials::DefinedCredentials;

/// The largest `message_max`, in bytes. Kafka closes a connection that sends a much larger request.
const MESSAGE_BYTES_MAX: u64 = 64 << 20;
/// The codecs that librdkafka is built with.
const CODECS: [&str; 4] = ["none", "gzip", "snappy", "lz4"];
const TIMEOUTS: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(300);

/// What reading `[brokers]` needs from the other sections of the configuration.
pub(super) struct Context<'a> {
    /// Reads the secret under a key, from its environment variable or file.
    pub(super) secret: &'a dyn Fn(&Reader, &str) -> Option<SecretString>,
    pub(super) credentials: &'a DefinedCredentials<'a>,
    /// Whether certificate files must be readable on this machine.
    pub(super) needs_files: bool,
    /// The `private_networks` of `[sandbox]`, which are the default for each broker.
    pub(super) private_networks: &'a [IpNet],
}

pub(super) fn brokers(reader: &Reader, context: &Context<'_>) -> BTreeMap<String, BrokerOptions> {
    let entry = |name: String| {
        let has_valid_chars =
            name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if !has_valid_chars || !(1..=64).contains(&name.len()) {
            reader.error(
                &name,
                "the name of a broker has 1 to 64 letters, digits, hyphens and underscores",
            );
        }
        if !reader.is_table(&name) {
            // `Reader::table` would quote the value in its error, and it may contain a password.
            reader.skip(&name);
            reader.error(&name, r#"must be a table; write NAME = { url = "kafka://HOST:9092" }"#);
            return None;
        }
        let options = read_broker(&reader.table(&name)?, context)?;
        Some((name, options))
    };
    reader.keys().into_iter().filter_map(entry).collect()
}

fn read_broker(reader: &Reader, context: &Context<'_>) -> Option<BrokerOptions> {
    let Some(mut options) = read_url(reader, context) else {
        // Without a URL there is no protocol, so no other key can be reported as unknown.
        reader.keys().iter().for_each(|key| reader.skip(key));
        return None;
    };
    // The login from the URL is replaced with one that includes the other keys.
    options.login.store(Arc::new(read_login(reader, &options, context)));
    if matches!(options.protocol, Protocol::Kafka | Protocol::Smtp) {
        options.credential = context.credentials.of_broker(reader, &options);
    }
    // This comes before the TLS settings, because `tls_first` affects them.
    if options.protocol == Protocol::Nats {
        read_nats(reader, &mut options);
    }
    // So far, `options.tls` is what the URL's scheme asks for. `smtp://` asks for STARTTLS, which
    // is only a default and may be turned off.
    let is_starttls = options.protocol == Protocol::Smtp && !options.smtp.tls_first;
    let url_requires_tls = options.tls.is_some() && !is_starttls;
    let requires_tls = url_requires_tls || options.nats.tls_first;
    options.tls = read_tls(reader, requires_tls, is_starttls);
    if context.needs_files
        && let Some(tls_files) = &options.tls
        && let Err(why) = tls_files.read()
    {
        reader.error("tls", why);
    }
    read_limits(reader, &mut options, context);
    match options.protocol {
        Protocol::Kafka => read_kafka(reader, &mut options),
        Protocol::Amqp => options.mandatory = reader.bool("mandatory").unwrap_or(options.mandatory),
        Protocol::Redis => {
            let redis = &mut options.redis;
            redis.length = reader.integer("length", 1..=i64::MAX as u64);
            if let Some(remember) = reader.duration("remember") {
                redis.remember = remember;
                redis.remember_writes = remember;
            }
            redis.sentinel = reader.string("sentinel");
        }
        Protocol::Smtp => read_smtp(reader, &mut options.smtp),
        Protocol::Nats => {}
    }
    Some(options)
}

fn read_kafka(reader: &Reader, options: &mut BrokerOptions) {
    let mechanism = reader.word("mechanism", &["plain", "scram-sha-256", "scram-sha-512"]);
    options.mechanism = mechanism.unwrap_or(options.mechanism);
    if let Some(id) = reader.string("client_id") {
        if !(1..=255).contains(&id.len()) || id.contains(char::is_control) {
            reader.error("client_id", "must have 1 to 255 bytes and no control character");
        }
        options.kafka.client_id = id;
    }
    if let Some(codec) = reader.string("compression") {
        match CODECS.into_iter().find(|known| *known == codec) {
            Some(codec) => options.kafka.compression = codec,
            None => {
                let problem =
                    if codec == "zstd" { "is not built into outboxd" } else { "is not a codec" };
                reader.error(
                    "compression",
                    format!("{codec:?} {problem}; use one of {}", CODECS.join(", ")),
                );
            }
        }
    }
    options.kafka.properties = kafka_properties(reader, options.timeout).unwrap_or_default();
}

fn kafka_properties(reader: &Reader, timeout: Duration) -> Option<BTreeMap<String, String>> {
    let table = reader.table("properties")?;
    let names = table.keys();
    // `check_kafka_property` reports unknown names, so the reader must not report them too.
    names.iter().for_each(|name| table.skip(name));
    // TOML reads an unquoted `linger.ms` as a table named `linger`.
    if let Some(name) = names.iter().find(|name| table.is_table(name)) {
        table.error(
            name,
            r#"is a table; put the whole name of a property in quotes, as in "linger.ms" = 5"#,
        );
        return None;
    }
    let properties = reader.map("properties")?;
    for (name, value) in &properties {
        if let Err(why) = check_kafka_property(name, value, timeout) {
            table.error(name, why);
        }
    }
    Some(properties)
}

fn read_nats(reader: &Reader, options: &mut BrokerOptions) {
    options.nats.tls_first = reader.bool("tls_first").unwrap_or(options.nats.tls_first);
    let Some(prefix) = reader.string("inbox_prefix") else { return };
    let is_subject_token = |word: &str| {
        !word.is_empty()
            && word.bytes().all(|byte| byte.is_ascii_graphic() && !b"*>".contains(&byte))
    };
    if prefix.len() > 255 || !prefix.split('.').all(is_subject_token) {
        let why = format!(
            r#"{prefix:?} is not a subject; write one such as "_INBOX_shop", without wildcards or a final dot"#
        );
        reader.error("inbox_prefix", why);
    }
    options.nats.inbox_prefix = prefix;
}

fn read_smtp(reader: &Reader, options: &mut SmtpOptions) {
    options.connections =
        reader.integer("connections", 1..=256).map_or(options.connections, |count| count as usize);
    options.partial_delivery = reader.bool("partial_delivery").unwrap_or(options.partial_delivery);
    options.ehlo_name = reader.string("ehlo_name");
    let is_name = |name: &str| {
        (1..=255).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_graphic())
    };
    if let Some(name) = options.ehlo_name.as_deref().filter(|name| !is_name(name)) {
        reader.error(
            "ehlo_name",
            format!(r#"{name:?} is not a host name; write one such as "relay.example.com""#),
        );
    }
}

/// Parses `url`, which is a string or a secret, into the broker's default options.
fn read_url(reader: &Reader, context: &Context<'_>) -> Option<BrokerOptions> {
    if !reader.has("url") {
        reader.error("url", "is required; write one such as \"kafka://HOST:9092\"");
    }
    // A secret is written as a table: `{ env = "NAME" }` or `{ file = "PATH" }`.
    let is_secret = reader.is_table("url");
    let url =
        if is_secret { (context.secret)(reader, "url")? } else { reader.string("url")?.into() };
    let options = BrokerOptions::from_url(url.expose_secret())
        .map_err(|why| reader.error("url", why))
        .ok()?;
    if let Some(feature) = options.protocol.missing_feature() {
        reader
            .error("url", format!("needs an outboxd that was built with its feature {feature:?}"));
    }
    Some(options)
}

/// Reads the broker's user name and secrets. Keys such as `user` and `password` override the values
/// in the URL.
fn read_login(reader: &Reader, options: &BrokerOptions, context: &Context<'_>) -> Login {
    let secret = |key| (context.secret)(reader, key);
    let mut login = Login::clone(&options.login.load());
    login.user = reader.string("user").or(login.user);
    login.password = secret("password").or(login.password);
    // A password that could not be read still counts as given.
    let has_password = login.password.is_some() || reader.has("password");
    match (&login.user, has_password) {
        // A named credential's tokens replace the password.
        _ if reader.has("credential") => {}
        (Some(_), false) => {
            reader.error("password", r#"is required beside a user; write { env = "NAME" }"#)
        }
        (None, true) if options.protocol != Protocol::Redis => {
            reader.error("user", "is required beside a password")
        }
        _ => {}
    }
    match options.protocol {
        Protocol::Nats => {
            login.token = secret("token").or(login.token);
            login.nkey = secret("nkey");
            login.credentials = secret("credentials");
            let alternatives = [&login.password, &login.token, &login.nkey, &login.credentials];
            if alternatives.iter().filter(|secret| secret.is_some()).count() > 1 {
                reader.error(
                    "url",
                    "has several credentials; keep one of password, token, nkey and credentials",
                );
            }
        }
        Protocol::Redis => {
            login.sentinel_user = reader.string("sentinel_user");
            login.sentinel_password = secret("sentinel_password");
            if login.sentinel_user.is_some() && !reader.has("sentinel_password") {
                reader.error(
                    "sentinel_password",
                    r#"is required beside sentinel_user; write { env = "NAME" }"#,
                );
            }
        }
        Protocol::Kafka | Protocol::Amqp | Protocol::Smtp => {}
    }
    login.files = login_files(reader, &login);
    login
}

/// Lists the files that the login came from, which are read again for each new connection. A value
/// comes from the file that its own key names. If it has no key, it comes from the file that
/// contains the URL.
fn login_files(reader: &Reader, login: &Login) -> Vec<LoginFile> {
    // Returns the path in `key = { file = "PATH" }`.
    let file_of =
        |key: &str| if reader.is_table(key) { reader.table(key)?.string("file") } else { None };
    let parts = [
        ("user", LoginPart::User, login.user.is_some()),
        ("password", LoginPart::Password, login.password.is_some()),
        ("token", LoginPart::Token, login.token.is_some()),
        ("nkey", LoginPart::Nkey, login.nkey.is_some()),
        ("credentials", LoginPart::Credentials, login.credentials.is_some()),
        ("sentinel_password", LoginPart::SentinelPassword, login.sentinel_password.is_some()),
    ];
    let mut files = Vec::new();
    for (key, part, is_set) in parts {
        let is_url = !reader.has(key);
        let source_key = if is_url { "url" } else { key };
        if is_set && let Some(path) = file_of(source_key) {
            files.push(LoginFile { part, path: path.into(), is_url });
        }
    }
    files
}

/// Reads the TLS settings, and returns `None` if TLS is off. If it `is_required`, `tls = false` is
/// an error. If it `is_default`, it is on unless that key turns it off.
fn read_tls(reader: &Reader, is_required: bool, is_default: bool) -> Option<TlsFiles> {
    let [ca, certificate, key] =
        ["ca", "certificate", "certificate_key"].map(|key| reader.string(key).map(PathBuf::from));
    if certificate.is_some() != key.is_some() {
        reader.error("certificate", "and certificate_key go together; write both");
    }
    let is_implied = is_required || ca.is_some() || certificate.is_some();
    let is_on = reader.bool("tls").unwrap_or(is_implied || is_default);
    if is_implied && !is_on {
        reader.error(
            "tls",
            "is false, but the URL, a certificate or tls_first asks for TLS; remove one of them",
        );
    }
    is_on.then(|| TlsFiles { ca, identity: certificate.zip(key) })
}

/// Reads the timeout, the largest message size, and the allowed destinations and networks.
fn read_limits(reader: &Reader, options: &mut BrokerOptions, context: &Context<'_>) {
    options.timeout = reader.duration("timeout").unwrap_or(options.timeout);
    if !TIMEOUTS.contains(&options.timeout) {
        reader.error("timeout", "must be between 1s and 5m");
    }
    options.message_bytes_max =
        positive_size(reader, "message_max").unwrap_or(options.message_bytes_max);
    if options.message_bytes_max > MESSAGE_BYTES_MAX {
        reader.error(
            "message_max",
            format!("must not be larger than {}MiB", MESSAGE_BYTES_MAX >> 20),
        );
    }
    if let Some(patterns) = reader.strings("destinations") {
        options.destinations = destinations(reader, "destinations", &patterns);
    }
    let configured = networks(reader, "private_networks");
    options.private_networks =
        if reader.has("private_networks") { configured } else { context.private_networks.to_vec() };
}
