//! Builds the configuration from all of its sources.
//!
//! A flag takes precedence over an environment variable, that over `outboxd.toml`, and that over
//! the default. Reading continues after an error, so that all errors are reported together.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use outboxd_base::toml_reader::{ConfigError, Reader};
use outboxd_core::{Backoff, PAYLOAD_BYTES_MAX_DEFAULT, RetryPolicy};
use outboxd_egress::Credentials;
use outboxd_plugin::{Pooling, Watch};
use outboxd_relay::delivery::Concurrency;
use outboxd_relay::delivery::RelayOptions;
use outboxd_relay::maintenance::purge::Retention;
use outboxd_store::{Notify, Pooler, SqliteSynchronous};

use super::database_choice::{self, ChosenDatabase};
use super::environment::Environment;
use super::positive::{positive_duration, positive_size};
use super::secret::{
    ReadSecret, SecretFiles, read_url_with, rereadable_file_path, secret, secret_if_available,
    secrets,
};
use super::server_credentials::DefinedCredentials;
use super::{
    Config, MigrateMode, Source, admin, brokers, credentials, limits, outboxes, plugin_overrides,
    proxy, sandbox, topic_retention, trust,
};

/// Settings from flags and `OUTBOXD_*` variables, which win over the file.
#[derive(Clone, Debug, Default)]
pub struct Overrides {
    pub database: Option<String>,
    pub table: Option<String>,
    pub plugins: Option<PathBuf>,
    pub admin: Option<String>,
    /// Narrows `[outboxes]` to an entry, or to one discovered outbox. `*` selects all.
    pub outbox: Option<String>,
}

/// Why the configuration is read, which decides whether secrets may be unavailable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Plugins will run, so every secret must have a value.
    Plugins,
    /// An operator inspects the outbox or tries a plugin, on a machine that may not have the
    /// secrets.
    Outbox,
}

/// Resolves the configuration. `file` is the text of `outboxd.toml`, with the name that errors
/// show.
///
/// A value whose name ends in `_from` says where a setting came from, as in `outboxd.toml:3`.
pub fn resolve(
    file: Option<(&Path, &str)>,
    overrides: Overrides,
    environment: &Environment,
    purpose: Purpose,
) -> Result<Config, Vec<ConfigError>> {
    let reader = match file {
        Some((path, text)) => Reader::parse(&path.display().to_string(), text)?,
        None => Reader::empty("outboxd"),
    };

    // This line is valid, and selects nothing.
    if let Some(version) = reader.string("defaults").filter(|version| version != "0.7") {
        let why = format!(
            "{version:?} is not supported, because there is one set of defaults; remove this line, after reading docs/guides/upgrading.md"
        );
        reader.error("defaults", why);
    }

    // Read the keys that flags can override. They are read even if a flag is given, or they would
    // be reported as unknown.
    let file_table = reader.string("table");
    let file_admin = reader.string("admin");
    let file_plugins = reader.string("plugins").map(PathBuf::from);
    let source_of = |key: &str, given: Option<&str>| Source::of(key, given, &reader, environment);
    let table_from = source_of("table", overrides.table.as_deref());
    let plugins_from =
        source_of("plugins", overrides.plugins.as_ref().and_then(|path| path.to_str()));
    let admin_from = source_of("admin", overrides.admin.as_deref());
    let has_database_override = overrides.database.is_some();
    // If `--database` overrides the file's URL, that URL's variable or file may be missing.
    let read_url: ReadSecret = if has_database_override { secret_if_available } else { secret };
    let ChosenDatabase { url: database, source: database_from, file: database_file } =
        database_choice::choose(&reader, overrides.database, environment, read_url);
    let admin_text = overrides.admin.or(file_admin);
    let admin =
        admin_address(&reader, &admin_from, admin_text.as_deref().unwrap_or("127.0.0.1:8787"));

    // Read the admin tokens. From here on, the purpose decides whether a missing secret is an
    // error.
    let read_secret: ReadSecret = match purpose {
        Purpose::Plugins => secret,
        Purpose::Outbox => secret_if_available,
    };
    let is_admin_open = admin::is_open(&reader, admin);
    let read_token = |key| read_secret(&reader, key, environment).map(admin::trim_newline);
    let admin_token = if is_admin_open { None } else { read_token("admin_token") };
    let admin_read_only_token = read_token(admin::READ_ONLY_TOKEN);
    admin::check_read_only_token(&reader, admin_read_only_token.as_ref(), admin_token.as_ref());

    let admin_tokens = [&admin_token, &admin_read_only_token];
    let portal = super::portal::read(&reader.section("portal"), environment, purpose, admin_tokens);

    // Read the sections that others depend on. `ceiling` is the global allowlist and limits, which
    // no manifest can exceed, and `roots` are the trusted TLS certificates.
    let relay_section = reader.section("relay");
    let sandbox_section = reader.section("sandbox");
    let ceiling = sandbox::ceiling(&sandbox_section);
    let roots = sandbox::roots(&sandbox_section);
    let proxies = Arc::new(proxy::proxies(&reader.section("proxy"), environment, read_secret));
    let secrets = secrets(&reader.section("secrets"), environment, read_secret);
    let plugin_settings =
        plugin_overrides::read(&reader.section("plugin"), environment, read_secret);
    let secrets =
        secrets.with_readable(sandbox_section.strings("read_secrets").unwrap_or_default());
    // A running relay reads these files again.
    let secret_files =
        SecretFiles::of(&reader, &secrets, admin_token.clone(), admin_read_only_token.clone());
    let runs_plugins = purpose == Purpose::Plugins;
    let credentials_context =
        credentials::Context { environment, read_secret, must_be_complete: runs_plugins };
    let credentials_section = reader.section("credentials");
    let credential_options = credentials::credentials(&credentials_section, credentials_context);
    let credentials = Credentials::new(credential_options, roots.clone(), proxies.clone());
    // A database or a broker can name a credential. It is usable if its secrets are available here.
    let defined_credentials =
        DefinedCredentials { section: &credentials_section, usable: &credentials };
    let brokers_context = brokers::Context {
        credentials: &defined_credentials,
        secret: &|reader, key| read_secret(reader, key, environment),
        needs_files: runs_plugins,
        private_networks: &ceiling.private_networks,
    };

    // Read the remaining keys.
    let has_outboxes = reader.is_table("outboxes") && !reader.section("outboxes").keys().is_empty();
    let environment_name = environment.get("OUTBOXD_ENVIRONMENT").filter(|name| !name.is_empty());
    let environment_name = environment_name.or(reader.string("environment"));
    let mut config = Config {
        outboxes: Vec::new(),
        ignores_outboxes: has_database_override && has_outboxes,
        connections_per_server: integer(&relay_section, "connections_per_server", 4..=10_000)
            .unwrap_or(20),
        database_credential: defined_credentials.of_database(&reader, &database),
        database,
        database_from,
        database_file,
        table: overrides.table.or(file_table).unwrap_or_else(|| "outbox".into()),
        table_from,
        plugins: overrides.plugins.or(file_plugins).unwrap_or_else(|| "plugins".into()),
        plugins_from,
        admin,
        admin_from,
        admin_token,
        is_admin_open,
        admin_read_only_token,
        admin_prefix: admin::prefix(&reader),
        portal,
        migrate: match reader.word("migrate", &["auto", "off"]) {
            Some("off") => MigrateMode::Off,
            _ => MigrateMode::Auto,
        },
        pooler: match reader.word("pooler", &["none", "transaction"]) {
            Some("transaction") => Pooler::Transaction,
            _ => Pooler::None,
        },
        listen_database: read_url_with(read_url, &reader, "listen_database", environment),
        listen_database_file: rereadable_file_path(&reader, "listen_database"),
        sqlite_synchronous: match reader.word("sqlite_synchronous", &["full", "normal"]) {
            Some("normal") => SqliteSynchronous::Normal,
            _ => SqliteSynchronous::Full,
        },
        payload_max: positive_size(&reader, "payload_max").unwrap_or(PAYLOAD_BYTES_MAX_DEFAULT),
        watch: match reader.word("watch", &["auto", "poll", "off"]) {
            Some("poll") => Watch::Poll,
            Some("off") => Watch::Off,
            _ => Watch::Auto,
        },
        trust: trust::trust(&reader.section("trust")),
        pooling: match reader.word("pooling", &["auto", "on", "off"]) {
            Some("on") => Pooling::On,
            Some("off") => Pooling::Off,
            _ => Pooling::Auto,
        },
        relay: relay(&relay_section),
        threads: number_or_auto(&relay_section, "threads", 1..=1024),
        memory: memory_limit(&relay_section),
        limits: Default::default(),
        topic_retention: Default::default(),
        notify: if relay_section.bool("notify").unwrap_or(true) {
            Notify::Listen
        } else {
            Notify::PollOnly
        },
        retry: retry(&reader.section("retry")),
        retention: retention(&reader.section("retention")),
        has_chosen_retention: reader.section("retention").has("delivered"),
        brokers: brokers::brokers(&reader.section("brokers"), &brokers_context),
        ceiling,
        roots,
        proxies,
        secrets,
        endpoint_keys: super::endpoint_keys::read(
            &reader,
            environment,
            purpose,
            environment_name.as_deref(),
        ),
        plugin_settings: Arc::new(plugin_settings),
        secret_files,
        credentials: credentials.clone(),
        environment: environment_name,
        traces: super::traces::collector(&reader, environment),
    };

    // Read the sections that take defaults or limits from `config`.
    let top_level = &config.single_outbox();
    let selected = overrides.outbox.as_deref();
    let outboxes_context = outboxes::Context {
        environment,
        credentials: &defined_credentials,
        top_level,
        has_database_override,
        selected,
    };
    config.outboxes = outboxes::outboxes(&reader, &outboxes_context);
    config.topic_retention =
        topic_retention::read(&reader.section("retention").section("topics"), config.retention);
    config.limits = limits::read(&reader, &outboxes_context, &config.outboxes, runs_plugins);

    // This fails with all errors so far, and with every key that nothing has read.
    reader.finish()?;
    Ok(config)
}

fn admin_address(reader: &Reader, from: &Source, text: &str) -> Option<SocketAddr> {
    if text == "off" {
        return None;
    }
    let address = text.parse().ok();
    if address.is_none() {
        let why = format!(
            "{text:?}, from {from}, is not an address; write one such as \"127.0.0.1:8787\", or \"off\""
        );
        reader.error("admin", why);
    }
    address
}

fn relay(reader: &Reader) -> RelayOptions {
    let defaults = RelayOptions::default();
    let options = RelayOptions {
        concurrency: number_or_auto(reader, "concurrency", 1..=10_000)
            .map_or(defaults.concurrency, Concurrency::Fixed),
        poll_interval: positive_duration(reader, "poll_interval").unwrap_or(defaults.poll_interval),
        lease: positive_duration(reader, "lease").unwrap_or(defaults.lease),
        grace: reader.duration("grace").unwrap_or(defaults.grace),
        max_lapses: integer(reader, "max_lapses", 2..=1000)
            .map_or(defaults.max_lapses, |n| n as u32),
        ..defaults
    };
    if options.lease < Duration::from_secs(1) {
        reader.error("lease", "must be at least 1s, since it is renewed three times in its length");
    }
    RelayOptions { round_interval: round_interval(reader, &options), ..options }
}

fn round_interval(reader: &Reader, relay: &RelayOptions) -> Duration {
    const MIN: Duration = Duration::from_millis(5);
    let Some(interval) = reader.duration("round_interval") else {
        // A busy relay should not poll less often than a quiet one.
        return relay.round_interval.min(relay.poll_interval).max(MIN);
    };
    // A result's lease is not renewed while it waits for a round.
    if interval < MIN || interval > relay.lease / 10 {
        reader.error("round_interval", "must be at least 5ms, and at most a tenth of lease");
    }
    interval
}

/// Returns `None` for `"auto"`, which is the default.
fn number_or_auto(
    reader: &Reader,
    key: &str,
    range: std::ops::RangeInclusive<usize>,
) -> Option<usize> {
    if reader.is_string(key) {
        reader.word(key, &["auto"]).and(None)
    } else {
        integer(reader, key, range)
    }
}

fn retention(reader: &Reader) -> Retention {
    let defaults = Retention::default();
    Retention {
        delivered: reader.duration_or_never("delivered").unwrap_or(defaults.delivered),
        dead: reader.duration_or_never("dead").unwrap_or(defaults.dead),
    }
}

fn retry(reader: &Reader) -> RetryPolicy {
    let defaults = RetryPolicy::default();
    let policy = RetryPolicy {
        max_attempts: integer(reader, "max_attempts", 1..=u32::MAX as usize)
            .map_or(defaults.max_attempts, |n| n as u32),
        pause: defaults.pause,
        backoff: Backoff {
            base: positive_duration(reader, "base").unwrap_or(defaults.backoff.base),
            max: positive_duration(reader, "max").unwrap_or(defaults.backoff.max),
            jitter: reader.number("jitter", 0.0..=1.0).unwrap_or(defaults.backoff.jitter),
        },
    };
    if policy.backoff.base > policy.backoff.max {
        reader.error("base", "must not be longer than max");
    }
    policy
}

fn integer(reader: &Reader, key: &str, range: std::ops::RangeInclusive<usize>) -> Option<usize> {
    let number = reader.integer(key, *range.start() as u64..=*range.end() as u64)?;
    usize::try_from(number).ok()
}

fn memory_limit(relay: &Reader) -> Option<u64> {
    let bytes = relay.size("memory")?;
    if bytes < 32 << 20 {
        relay.error("memory", "must be at least 32MiB");
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resolve;

    fn errors(text: &str) -> Vec<String> {
        let environment = Environment::from_iter([("KEY".to_owned(), "s3cret-canary".to_owned())]);
        match resolve(
            Some((Path::new("outboxd.toml"), text)),
            Overrides::default(),
            &environment,
            Purpose::Plugins,
        ) {
            Ok(_) => vec![],
            Err(errors) => errors.iter().map(ToString::to_string).collect(),
        }
    }

    fn resolved(text: &str) -> Config {
        resolve(
            Some((Path::new("outboxd.toml"), text)),
            Overrides::default(),
            &Environment::default(),
            Purpose::Plugins,
        )
        .expect("valid")
    }

    #[test]
    fn the_defaults_are_an_sqlite_file_and_a_plugins_folder() {
        let config = resolve(None, Overrides::default(), &Environment::default(), Purpose::Plugins)
            .expect("defaults are valid");

        assert_eq!(config.database, "sqlite:outbox.db");
        assert_eq!(config.table, "outbox");
        assert_eq!(config.plugins, Path::new("plugins"));
        assert_eq!(config.admin, "127.0.0.1:8787".parse().ok());
        assert_eq!(config.retry.max_attempts, 25);
    }

    #[test]
    fn the_defaults_key_selects_nothing_and_a_setting_wins() {
        let automatic = Concurrency::AUTOMATIC;
        for (text, concurrency, round_ms) in [
            ("", automatic, 50),
            ("defaults = '0.7'", automatic, 50),
            ("relay = { concurrency = 8, round_interval = '1s' }", Concurrency::Fixed(8), 1000),
            ("relay.poll_interval = '20ms'", automatic, 20),
        ] {
            let file = Some((Path::new("outboxd.toml"), text));

            let settings =
                resolve(file, Overrides::default(), &Environment::default(), Purpose::Plugins)
                    .expect("valid");

            assert_eq!(settings.relay.concurrency, concurrency, "{text}");
            assert_eq!(settings.relay.round_interval.as_millis(), round_ms, "{text}");
        }
    }

    #[test]
    fn other_defaults_and_rounds_out_of_range_are_refused() {
        for (text, expected) in [
            ("defaults = '0.6'", r#"defaults: "0.6" is not supported"#),
            ("relay.round_interval = '0s'", "must be at least 5ms"),
            ("relay.round_interval = '4s'", "at most a tenth of lease"),
        ] {
            let errors = errors(text);

            assert!(errors.len() == 1 && errors[0].contains(expected), "{errors:?}");
        }
    }

    #[test]
    fn every_mistake_is_reported_at_once_with_line_and_nearest_key() {
        let errors = errors(
            "databse = \"sqlite:a.db\"\n[relay]\nconcurency = 3\nlease = \"soon\"\n[retry]\nmax_attempts = 0\n",
        );

        assert_eq!(errors.len(), 4, "{errors:#?}");
        assert!(
            errors[0].starts_with("outboxd.toml:1: ") && errors[0].contains("\"database\""),
            "{errors:#?}"
        );
        assert!(
            errors[1].starts_with("outboxd.toml:3: ") && errors[1].contains("\"concurrency\""),
            "{errors:#?}"
        );
        assert!(errors[2].starts_with("outboxd.toml:4: relay.lease: "), "{errors:#?}");
        assert!(errors[3].starts_with("outboxd.toml:6: retry.max_attempts: "), "{errors:#?}");
    }

    #[test]
    fn a_limit_of_zero_is_refused() {
        let errors = errors(
            "payload_max = \"0B\"\n[sandbox]\nmemory = \"0B\"\ncpu = \"0s\"\ndeadline = \"0s\"\n",
        );

        assert_eq!(errors.len(), 4, "{errors:#?}");
        assert!(errors.iter().all(|error| error.ends_with("than zero")), "{errors:#?}");
    }

    #[test]
    fn a_flag_overrides_the_environment_and_the_file() {
        let file = Some((Path::new("outboxd.toml"), "database = \"sqlite:file.db\""));
        let environment = Environment::from_iter([(
            "DATABASE_URL".to_owned(),
            "sqlite:environment.db".to_owned(),
        )]);
        let flag = Overrides { database: Some("sqlite:flag.db".into()), ..Overrides::default() };

        let by_flag = resolve(file, flag, &environment, Purpose::Plugins).expect("valid");

        assert_eq!(by_flag.database, "sqlite:flag.db");
    }

    #[test]
    fn a_literal_secret_is_refused_without_being_shown() {
        let errors =
            errors("[secrets]\nSHOP_KEY = \"s3cret-canary\"\nOTHER = { env = \"MISSING\" }\n");

        assert_eq!(errors.len(), 2, "{errors:#?}");
        assert!(errors[0].contains("must not hold the secret itself"), "{errors:#?}");
        assert!(errors.iter().all(|error| !error.contains("s3cret-canary")), "{errors:#?}");
    }

    #[test]
    fn an_empty_secret_is_refused() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), "\n").expect("written");
        let text = format!(
            "admin_token = {{ env = \"EMPTY\" }}\n[secrets]\nSHOP_KEY = {{ file = {:?} }}\n",
            file.path()
        );
        let environment = Environment::from_iter([("EMPTY".to_owned(), String::new())]);
        let file = Some((Path::new("outboxd.toml"), text.as_str()));

        let errors = resolve(file, Overrides::default(), &environment, Purpose::Plugins)
            .expect_err("both are refused");

        let errors: Vec<String> = errors.iter().map(ToString::to_string).collect();
        assert!(
            errors[0].contains("\"EMPTY\" is empty") && errors[1].contains("is empty"),
            "{errors:#?}"
        );
    }

    #[test]
    fn a_time_above_100_years_is_refused() {
        let errors = errors("[relay]\nlease = \"500000000000y\"\n[retention]\ndead = \"101y\"\n");

        assert_eq!(errors.len(), 2, "{errors:#?}");
        assert!(errors.iter().all(|error| error.contains("100 years")), "{errors:#?}");
    }

    #[test]
    fn no_debug_output_shows_a_secret() {
        let environment = Environment::from_iter([("KEY".to_owned(), "s3cret-canary".to_owned())]);
        let text = "admin_token = { env = \"KEY\" }\n[secrets]\nSHOP_KEY = { env = \"KEY\" }\n";

        let config = resolve(
            Some((Path::new("outboxd.toml"), text)),
            Overrides::default(),
            &environment,
            Purpose::Plugins,
        )
        .expect("valid");

        assert!(!format!("{config:?}").contains("s3cret-canary"));
    }

    #[test]
    fn only_a_loopback_address_can_do_without_a_token() {
        let errors = errors("admin = '0.0.0.0:8787'\nadmin_token = 'none'");

        assert!(errors.len() == 1 && errors[0].contains("admin_token"), "{errors:#?}");
    }

    #[test]
    fn a_read_only_token_requires_an_admin_token_with_another_value() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "s3cret").unwrap();
        let token = |key: &str| format!("{key} = {{ file = {:?} }}\n", file.path());

        let alone = errors(&(token("admin_read_only_token") + "admin_token = 'none'"));
        let same = errors(&(token("admin_token") + &token("admin_read_only_token")));

        assert!(alone.len() == 1 && alone[0].contains("has no effect"), "{alone:#?}");
        assert!(same.len() == 1 && same[0].contains("same value"), "{same:#?}");
    }

    #[test]
    fn retention_may_be_never_or_zero() {
        let config = resolved("[retention]\ndelivered = \"0s\"\ndead = \"never\"\n");

        assert_eq!(config.retention, Retention { delivered: Some(Duration::ZERO), dead: None });
    }

    #[test]
    fn commands_that_run_no_plugins_work_without_secrets() {
        let text = "admin = \"0.0.0.0:80\"\nadmin_token = { env = \"MISSING\" }\n\
            [secrets]\nSHOP_KEY = { env = \"MISSING\" }\nMAIL_KEY = { env = \"MAIL_KEY\" }\n";
        let file = Some((Path::new("outboxd.toml"), text));
        let environment: Environment =
            [("MAIL_KEY".to_owned(), "value".to_owned())].into_iter().collect();

        let for_command =
            resolve(file, Overrides::default(), &environment, Purpose::Outbox).expect("valid");
        let for_relay = resolve(file, Overrides::default(), &environment, Purpose::Plugins);

        assert_eq!(for_command.secrets.names(), ["MAIL_KEY"]);
        assert!(for_relay.is_err());
    }
}
