//! Parses `NAME.toml`, the manifest of a plugin: its topics, grants, limits and settings.
//!
//! The parsers report mistakes to a [`Reader`] and continue, so that the user sees all errors at
//! once. Grants and limits are checked against `[sandbox]` of outboxd.toml, whose type is
//! [`Ceiling`].

mod at_most_once;
mod batch;
mod credentials;
mod dead_letter;
mod endpoint_options;
mod endpoints;
mod event_types;
mod grants;
mod jobs;
mod order;
mod rollout;
mod schedules;
mod settings;
mod topics;

use std::collections::BTreeMap;
use std::time::Duration;

use outboxd_base::schedule::Schedule;
use outboxd_core::EventTypes;
use outboxd_core::{
    Backoff, BatchLimits, EndpointPolicy, Order, Rate, RetryPolicy, Subscription, TopicPattern,
};
use outboxd_egress::EndpointOptions;

pub use self::credentials::credential_allowlist;
pub use self::grants::{Ceiling, Grants, destinations, networks, peers};
pub use self::rollout::Rollout;
use crate::embedded::builtin;
use crate::limits::{Limits, MEMORY_BYTES_MAX};
use outboxd_base::toml_reader::{ConfigError, Reader};

/// The set of functions that a plugin may import.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    /// All of WASI 0.2, with an empty environment and no files. Language runtimes need it to load.
    #[default]
    Std,
    /// Only the plugin interface, clocks, random numbers and stdio. Files, sockets, environment and
    /// exit cannot be imported.
    Minimal,
}

/// A parsed manifest. A plugin without one handles the topic `NAME` and has no grants.
#[derive(Clone, Debug)]
pub struct Manifest {
    /// The topics that the plugin owns, including those of its fan-out copies.
    pub topics: Vec<TopicPattern>,
    /// The topics that it subscribes to.
    pub subscriptions: Vec<Subscription>,
    /// Set if it delivers to the customer endpoints in the database.
    pub endpoints: Option<EndpointPolicy>,
    /// `grants.publish`: the topics that it may publish follow-ups to.
    pub publish: Vec<TopicPattern>,
    pub schedules: Vec<Schedule>,
    pub profile: Profile,
    pub grants: Grants,
    pub limits: Limits,
    /// The maximum number of concurrent calls, if the manifest sets it.
    pub concurrency: Option<usize>,
    pub retry: RetryPolicy,
    /// How messages with the same key are ordered or limited.
    pub order: Order,
    /// The minimum interval between the starts of a key's calls, from `limits.per_key_rate`.
    /// Default zero.
    pub spacing: Duration,
    /// `limits.rate`: the plugin's rate limit on each relay. Default: none.
    pub rate: Option<Rate>,
    /// How many messages one instance handles. Default 1, which gives each message a fresh
    /// instance.
    pub reuse: u32,
    pub rollout: Rollout,
    /// `[batch]`. Default: one message per call.
    pub batch: Option<BatchLimits>,
    /// The values that `wasi:config/store` returns.
    pub settings: BTreeMap<String, String>,
    /// `retry.dead_letter_topic`.
    pub dead_letter_topic: Option<String>,
    pub endpoint_options: EndpointOptions,
    /// `grants.read_secrets`: the secrets whose values the plugin may read.
    pub read_secrets: Vec<String>,
    /// The manifest says `ordered = false`, `order_per_topic = true`, or limits each key.
    pub accepts_reordering: bool,
    /// The plugin's previous name, whose waiting copies it delivers.
    pub renamed_from: Option<String>,
    /// `record = "full"`: attempts keep their headers, bodies and log lines.
    pub records_in_full: bool,
    /// `limits.pacing`. By default, it is on with automatic concurrency.
    pub pacing: Option<bool>,
    /// `limits.shared`: the name of a limit in outboxd.toml.
    pub shared_limit: Option<std::sync::Arc<str>>,
    /// `event_type` and `subscribe_types`.
    pub event_types: Option<EventTypes>,
    /// `retry.at_most_once`: a write that may have arrived is not repeated.
    pub at_most_once: bool,
    /// The key `component`, such as `builtin:webhook`.
    pub component: Option<String>,
    pub silenced: SilencedWarnings,
}

/// What `[warnings]` has turned off.
#[derive(Clone, Copy, Debug, Default)]
pub struct SilencedWarnings {
    pub unhandled_failure: bool,
    pub idempotency_key: bool,
    pub settings: bool,
}

impl Manifest {
    /// Parses a manifest, and checks it against the global allowlist and limits in `sandbox`.
    /// Errors cite `file`.
    pub fn parse(
        file: &str,
        text: &str,
        plugin_name: &str,
        sandbox: &Ceiling,
        default_retry: &RetryPolicy,
    ) -> Result<Manifest, Vec<ConfigError>> {
        Manifest::read(&Reader::parse(file, text)?, plugin_name, sandbox, default_retry)
    }

    pub fn is_built_in(&self, name: &str) -> bool {
        self.component
            .as_ref()
            .is_some_and(|component| component.strip_prefix("builtin:") == Some(name))
    }

    /// Returns whether calls may go to more than one origin, broker or customer endpoint. The
    /// built-in webhook has only one if no message can change its URL's origin.
    pub fn has_several_servers(&self) -> bool {
        let url = self.settings.get("url").filter(|_| self.endpoints.is_none());
        let server = url.and_then(|url| url.split_once("://")?.1.split('/').next());
        let is_fixed =
            self.is_built_in("webhook") && server.is_some_and(|server| !server.contains('{'));
        !is_fixed && self.grants.has_several_servers()
    }

    /// Returns which messages the plugin `name` gets, including the copies under its former name.
    pub fn routing(&self, name: &str) -> outboxd_core::Routing {
        self.routing_with_former_name(name, self.renamed_from.as_deref())
    }

    pub fn routing_with_former_name(
        &self,
        name: &str,
        former: Option<&str>,
    ) -> outboxd_core::Routing {
        let mut topics = self.topics.clone();
        if let Some(former) = former.filter(|former| *former != name) {
            topics.extend(self.subscriptions.iter().map(|it| it.copies(former)));
            topics.extend(
                self.endpoints
                    .as_ref()
                    .map(|_| TopicPattern::Exact(outboxd_core::endpoint_topic(former))),
            );
        }
        outboxd_core::Routing {
            plugin: name.into(),
            topics,
            subscriptions: self.subscriptions.clone(),
            tenant: self.endpoints.as_ref().map(|policy| policy.tenant.clone()),
            event_types: self.event_types.clone(),
            formats: self.endpoints.as_ref().map(|it| it.formats.clone()).unwrap_or_default(),
            catalog: self.endpoints.as_ref().map(|it| it.catalog.clone()).unwrap_or_default(),
        }
    }

    /// Returns the topic for a test message that has none: the first exact topic, or else the
    /// plugin's name.
    pub fn default_topic<'a>(&'a self, name: &'a str) -> &'a str {
        let exact = self.topics.iter().find_map(|topic| match topic {
            TopicPattern::Exact(topic) => Some(topic.as_str()),
            TopicPattern::Prefix(_) => None,
        });
        exact.unwrap_or(name)
    }

    /// Returns a warning for each grant that is probably incomplete.
    pub fn warnings(&self) -> Vec<String> {
        self.grants.localhost_warning().into_iter().chain(jobs::warning(self)).collect()
    }

    /// Returns an error for each setting that won't do what its author expects. Call it after the
    /// overrides are applied, since they may replace such a setting.
    pub fn mistakes_in_settings(&self) -> Vec<String> {
        settings::mistakes(&self.settings)
    }

    /// Returns the manifest key that requires the insert privilege, if there is one.
    pub fn inserts_by(&self) -> Option<&'static str> {
        let keys = [
            ("[grants] publish", !self.publish.is_empty()),
            ("subscribe", !self.subscriptions.is_empty()),
            ("[schedule]", !self.schedules.is_empty()),
            ("endpoints", self.endpoints.is_some()),
            ("[retry] dead_letter_topic", self.dead_letter_topic.is_some()),
        ];
        keys.into_iter().find(|(_, is_set)| *is_set).map(|(key, _)| key)
    }

    fn read(
        reader: &Reader,
        plugin_name: &str,
        sandbox: &Ceiling,
        default_retry: &RetryPolicy,
    ) -> Result<Manifest, Vec<ConfigError>> {
        if let Some(Err(why)) = reader.string("component").map(|name| builtin::check(&name)) {
            reader.error("component", why);
        }
        let profile = match reader.word("profile", &["std", "minimal"]) {
            Some("minimal") => Profile::Minimal,
            _ => Profile::Std,
        };
        let mut grants = grants::grants(&reader.section("grants"), sandbox);
        let read_secrets = reader.section("grants").strings("read_secrets").unwrap_or_default();
        // A plugin that may read a secret may also sign with it. That needs an entry in
        // `grants.secrets`, whose list of hosts can be empty.
        for name in &read_secrets {
            grants.secrets.entry(name.clone()).or_default();
        }
        if profile == Profile::Minimal && !grants.tcp.is_empty() {
            reader
                .section("grants")
                .error("tcp", "the profile \"minimal\" has no sockets; leave `profile` out");
        }
        let (topics, subscriptions) = topics::handled(reader, plugin_name);
        let publish = topics::granted(&reader.section("grants"));
        // A schedule may not publish to the topics of fan-out copies. Those are last in `topics`,
        // one for each subscription.
        let topics_without_copies = &topics[..topics.len() - subscriptions.len()];
        let schedules = schedules::read(reader, plugin_name, topics_without_copies, &publish);
        let sources = topics_without_copies.iter().chain(subscriptions.iter().map(|it| &it.0));
        let has_one_source = matches!(Vec::from_iter(sources)[..], [TopicPattern::Exact(_)]);
        let limits = reader.section("limits");
        let warnings = reader.section("warnings");
        let mut manifest = Manifest {
            topics,
            subscriptions,
            endpoints: endpoints::policy(reader),
            publish,
            schedules,
            profile,
            grants,
            concurrency: limits.integer("concurrency", 1..=1000).map(|number| number as usize),
            limits: read_limits(&limits, sandbox),
            retry: read_retry(&reader.section("retry"), default_retry),
            order: order::order(reader, &limits),
            spacing: order::per_key_interval(&limits),
            rate: order::rate(&limits),
            reuse: reader
                .section("instances")
                .integer("reuse", 1..=1_000_000)
                .map_or(1, |number| number as u32),
            rollout: Rollout::read(&reader.section("rollout")),
            batch: None,
            settings: settings::read(reader),
            dead_letter_topic: dead_letter::read(reader),
            endpoint_options: endpoint_options::read(reader),
            read_secrets,
            accepts_reordering: reader.bool("order_per_topic") == Some(true)
                || reader.bool("ordered") == Some(false)
                || limits.has("per_key")
                || limits.has("per_key_rate"),
            renamed_from: reader.string("renamed_from").inspect(|name| {
                if let Err(why) = crate::check_name(name) {
                    reader.error("renamed_from", why);
                }
            }),
            records_in_full: reader.word("record", &["summary", "full"]) == Some("full"),
            pacing: limits.bool("pacing"),
            shared_limit: limits.string("shared").map(Into::into),
            event_types: event_types::read(reader),
            at_most_once: reader.section("retry").bool("at_most_once") == Some(true),
            component: reader.string("component"),
            silenced: SilencedWarnings {
                // A built-in plugin checks every response.
                unhandled_failure: warnings.bool("unhandled_failure") == Some(false)
                    || reader.has("component"),
                idempotency_key: warnings.bool("idempotency_key") == Some(false),
                settings: warnings.bool("settings") == Some(false),
            },
        };

        // The remaining defaults and checks depend on the keys that were read above.
        if sends_only_email(reader, &manifest.grants) && !reader.section("limits").has("deadline") {
            manifest.limits.deadline = EMAIL_DEADLINE_DEFAULT.min(sandbox.deadline);
        }
        if !has_one_source {
            order::check_several_topics(reader, &manifest);
        }
        batch::add(reader, &mut manifest);
        // `endpoints` implies a topic for the copies, a limit per endpoint, hosts and the setting
        // `url`.
        endpoints::apply_defaults(&mut manifest, reader, plugin_name, sandbox);
        if let Some(types) = &manifest.event_types {
            // The default of the setting `type` makes a built-in plugin send the event type.
            event_types::add_setting(&mut manifest.settings, reader, types);
        }
        if manifest.at_most_once {
            at_most_once::check(&manifest, reader);
        }
        reader.finish()?;
        Ok(manifest)
    }
}

/// The default deadline of a plugin that only sends email. A mail server may take minutes to
/// confirm an email, and a relay that gives up sooner sends it again.
const EMAIL_DEADLINE_DEFAULT: Duration = Duration::from_secs(300);

/// Returns whether the plugin's only targets are mail servers. Those are granted like brokers, but
/// their destinations are sender addresses, with an `@`. A plugin with other targets doesn't
/// qualify, because the longer deadline would also lengthen its HTTP timeouts.
fn sends_only_email(reader: &Reader, grants: &Grants) -> bool {
    let destinations: Vec<String> =
        grants.brokers.values().flatten().map(ToString::to_string).collect();
    let are_senders = !destinations.is_empty()
        && destinations.iter().all(|destination| destination.contains('@'));
    let has_other_targets =
        !grants.hosts.is_empty() || !grants.tcp.is_empty() || reader.has("endpoints");
    let is_smtp_plugin = reader.string("component").as_deref() == Some("builtin:smtp");
    is_smtp_plugin || (are_senders && !has_other_targets)
}

/// Reads the budgets of one call from `[limits]`.
fn read_limits(reader: &Reader, sandbox: &Ceiling) -> Limits {
    let mut limits = Limits::default();
    // The defaults must not exceed the global limits either.
    limits.memory = limits.memory.min(sandbox.memory);
    limits.cpu = limits.cpu.min(sandbox.cpu);
    limits.deadline = limits.deadline.min(sandbox.deadline);
    if let Some(memory) = reader.size("memory") {
        let max = sandbox.memory.min(MEMORY_BYTES_MAX);
        let min = 64 << 10;
        if !(min..=max).contains(&memory) {
            reader.error(
                "memory",
                format!("must be between 64KiB and [sandbox] memory, {} MiB", max >> 20),
            );
        }
        limits.memory = memory.min(max);
    }
    limits.cpu = bounded_time(reader, "cpu", sandbox.cpu, limits.cpu);
    limits.deadline = bounded_time(reader, "deadline", sandbox.deadline, limits.deadline);
    let count_up_to = |key: &str, max: u64, default: u32| {
        reader.integer(key, 0..=max).map_or(default, |number| number as u32)
    };
    limits.requests = count_up_to("requests", 10_000, limits.requests);
    limits.requests_at_once = count_up_to("requests_at_once", 64, limits.requests_at_once);
    limits.log_lines = count_up_to("log_lines", 100_000, limits.log_lines);
    limits.publishes = count_up_to("publishes", 1000, limits.publishes);
    limits.hops = count_up_to("hops", 1_000_000, limits.hops);
    let size_up_to = |key: &str, max: u64, default: u64| match reader.size(key) {
        Some(size) if size > max => {
            reader.error(key, format!("at most {} MiB", max >> 20));
            default
        }
        Some(size) => size,
        None => default,
    };
    limits.upload = size_up_to("upload", 256 << 20, limits.upload);
    limits.download = size_up_to("download", 256 << 20, limits.download);
    limits.log_bytes = size_up_to("log_bytes", 16 << 20, limits.log_bytes);
    limits
}

/// Reads a duration that must be between 1 ms and `max`.
fn bounded_time(reader: &Reader, key: &str, max: Duration, default: Duration) -> Duration {
    let Some(time) = reader.duration(key) else { return default };
    if time < Duration::from_millis(1) || time > max {
        let max = humantime::format_duration(max);
        reader.error(key, format!("must be between 1ms and [sandbox] {key}, {max}"));
    }
    time.min(max)
}

fn read_retry(reader: &Reader, default: &RetryPolicy) -> RetryPolicy {
    let backoff = Backoff {
        base: reader.duration("base").unwrap_or(default.backoff.base),
        max: reader.duration("max").unwrap_or(default.backoff.max),
        jitter: reader.number("jitter", 0.0..=1.0).unwrap_or(default.backoff.jitter),
    };
    if backoff.base > backoff.max {
        reader.error("base", "must not be longer than retry.max");
    }
    let max_attempts = reader
        .integer("max_attempts", 1..=1_000_000)
        .map_or(default.max_attempts, |number| number as u32);
    RetryPolicy { max_attempts, backoff, ..default.clone() }
}

#[cfg(test)]
mod tests {
    use outboxd_core::OnDead;

    use super::*;
    use outboxd_egress::{HostPattern, TcpPeer};

    fn parse_with(sandbox: &Ceiling, text: &str) -> Result<Manifest, Vec<String>> {
        Manifest::parse("shop.toml", text, "shop", sandbox, &RetryPolicy::default())
            .map_err(|errors| errors.iter().map(ConfigError::to_string).collect())
    }

    pub(super) fn parse(text: &str) -> Result<Manifest, Vec<String>> {
        parse_with(&Ceiling::default(), text)
    }

    #[test]
    fn without_a_manifest_a_plugin_handles_its_name_and_has_no_grants() {
        let manifest = parse("").unwrap();

        assert_eq!(manifest.topics, [TopicPattern::Exact("shop".into())]);
        assert!(manifest.grants.hosts.is_empty() && manifest.grants.secrets.is_empty());
        assert_eq!(manifest.limits, Limits::default());
        assert_eq!(manifest.reuse, 1);
    }

    #[test]
    fn every_key_of_the_manual_is_read() {
        let manifest = parse(
            r#"
            component = "builtin:webhook"
            topics = ["orders.*", "invoice.paid"]
            profile = "minimal"
            ordered = true
            on_dead = "skip"
            [grants]
            hosts = ["https://hooks.example.com", "https://*.example.net:8443"]
            private_networks = []
            tcp = []
            [grants.secrets]
            SHOP_KEY = ["https://hooks.example.com"]
            SIGN_ONLY = []
            [limits]
            concurrency = 16
            rate = "100/s"
            per_key_rate = "5/s"
            memory = "128MiB"
            cpu = "2s"
            deadline = "30s"
            requests = 3
            requests_at_once = 2
            upload = "1MiB"
            download = "2MiB"
            log_bytes = "1KiB"
            log_lines = 5
            [retry]
            max_attempts = 20
            base = "2s"
            max = "1m"
            jitter = 0.5
            [instances]
            reuse = 10
            [rollout]
            canary = 0.1
            calls = 50
            faults = 0.2
            [settings]
            url = "https://hooks.example.com/orders"
            batch = 3
            "#,
        )
        .unwrap();

        assert_eq!(manifest.concurrency, Some(16));
        assert_eq!(manifest.rate, Rate::per_second(100.0));
        assert_eq!(manifest.spacing, Duration::from_millis(200));
        assert_eq!(manifest.limits.memory, 128 << 20);
        assert_eq!(manifest.retry.max_attempts, 20);
        assert_eq!(manifest.grants.secrets.len(), 2);
        assert_eq!(manifest.settings["batch"], "3");
        assert_eq!(manifest.profile, Profile::Minimal);
        assert_eq!(manifest.order, Order::ByKey { on_dead: OnDead::Skip });
        assert_eq!(manifest.rollout, Rollout { canary: 0.1, calls: 50, faults: 0.2 });
    }

    #[test]
    fn a_host_that_the_sandbox_refuses_is_the_only_error_about_its_secrets_and_credentials() {
        let grants = ["hosts", "secrets.KEY", "credentials.crm"]
            .map(|key| format!("grants.{key} = ['https://10.9.8.7']"));

        let errors = parse(&grants.join("\n")).unwrap_err();

        assert!(errors.len() == 1 && errors[0].contains("is not a public address"), "{errors:#?}");
    }

    #[test]
    fn a_variable_in_a_setting_is_a_mistake() {
        for value in ["{ env = 'URL' }", "{ file = 'url' }"] {
            let errors = parse(&format!("settings.url = {value}")).unwrap_err();
            assert!(
                errors.len() == 1 && errors[0].contains("[plugin.NAME] of outboxd.toml"),
                "{errors:#?}"
            );
        }
        for (value, count) in
            [("${URL}/a", 1), ("${URL:-a}", 1), ("$SHOP_URL", 1), ("${total}", 0), ("$5 or $US", 0)]
        {
            assert_eq!(
                parse(&format!("settings.url = '{value}'")).unwrap().mistakes_in_settings().len(),
                count,
                "{value}"
            );
        }
    }

    #[test]
    fn all_errors_are_reported_at_once_with_file_line_and_key() {
        let errors = parse(
            "topics = [\"a.*\", \"a.b\"]\n[grants]\nhosts = [\"*\", \"example.com\"]\nprivate_networks = [\"10.0.0.0/8\"]\n\
             [limits]\nmemory = \"1GiB\"\ncpu = \"1h\"\nconcurency = 4\n[grants.secrets]\nK = [\"https://b.example\"]\n",
        )
        .unwrap_err();

        let found = |line: &str, expected: &str| {
            errors.iter().any(|error| error.starts_with(line) && error.contains(expected))
        };
        assert!(found("shop.toml:1: topics", "overlap"), "{errors:#?}");
        assert!(found("shop.toml:3: grants.hosts", "bare"), "{errors:#?}");
        assert!(found("shop.toml:3: grants.hosts", "no scheme"), "{errors:#?}");
        assert!(found("shop.toml:4: grants.private_networks", "is not allowed by"), "{errors:#?}");
        assert!(found("shop.toml:6: limits.memory", "256 MiB"), "{errors:#?}");
        assert!(found("shop.toml:7: limits.cpu", "10s"), "{errors:#?}");
        assert!(found("shop.toml:8: unknown key \"concurency\"", "\"concurrency\""), "{errors:#?}");
        assert!(found("shop.toml:", "is not in grants.hosts"), "{errors:#?}");
    }

    #[test]
    fn a_literal_private_address_only_needs_to_be_allowed_by_the_sandbox() {
        let text = "[grants]\nhosts = [\"http://127.0.0.1:9000\"]\n";
        let errors = parse(text).unwrap_err();
        assert!(
            errors[0].contains("add \"127.0.0.1/32\" to [sandbox] private_networks"),
            "{errors:?}"
        );

        let sandbox = Ceiling {
            private_networks: vec!["127.0.0.0/8".parse().unwrap()],
            ..Ceiling::default()
        };
        let manifest = parse_with(&sandbox, text).unwrap();

        let destination =
            outboxd_egress::Destination::of(&"http://127.0.0.1:9000".parse().unwrap()).unwrap();
        let guard = manifest.grants.guard(&[]);
        assert!(guard.check_for(&destination, "127.0.0.1:9000".parse().unwrap()).is_ok());
        assert!(guard.check("127.0.0.1:9000".parse().unwrap()).is_err());
    }

    #[test]
    fn localhost_without_a_loopback_network_gives_a_warning() {
        let sandbox = Ceiling {
            private_networks: vec!["0.0.0.0/0".parse().unwrap(), "::/0".parse().unwrap()],
            tcp: vec![TcpPeer::parse("localhost:6379").unwrap()],
            ..Ceiling::default()
        };
        for (grants, count) in [
            ("hosts = ['http://localhost:9000']", 1),
            ("hosts = ['https://localhost']\nprivate_networks = ['10.0.0.0/8']", 1),
            ("tcp = ['localhost:6379']", 1),
            ("hosts = ['http://localhost:*']\nprivate_networks = ['127.0.0.0/8']", 0),
            ("hosts = ['http://localhost:*']\nprivate_networks = ['::1/128']", 0),
            ("hosts = ['http://127.0.0.1:9000', 'https://localhost.example.com']", 0),
        ] {
            let manifest = parse_with(&sandbox, &format!("[grants]\n{grants}")).unwrap();

            assert_eq!(manifest.warnings().len(), count, "{grants}");
        }
    }

    #[test]
    fn raw_tcp_can_only_be_granted_to_peers_that_the_sandbox_lists() {
        let sandbox = Ceiling {
            tcp: vec![TcpPeer::parse("redis.internal:6379").unwrap()],
            ..Ceiling::default()
        };
        let granted = |peer: &str| parse_with(&sandbox, &format!("[grants]\ntcp = [\"{peer}\"]"));

        assert_eq!(granted("redis.internal:6379").unwrap().grants.tcp, sandbox.tcp);
        for (peer, expected) in [
            ("redis.internal:6380", "add \"redis.internal:6380\""),
            ("10.0.0.7:6379", "not allowed by [sandbox] tcp"),
            ("redis.internal", "names no port"),
            ("redis://redis.internal:6379", "has a scheme"),
            ("*.internal:6379", "not a valid host name"),
        ] {
            let errors = granted(peer).unwrap_err();
            assert!(
                errors[0].starts_with("shop.toml:2: grants.tcp") && errors[0].contains(expected),
                "{errors:?}"
            );
        }
        let minimal = "profile = \"minimal\"\n[grants]\ntcp = [\"redis.internal:6379\"]";
        assert!(parse_with(&sandbox, minimal).unwrap_err()[0].contains("no sockets"));
    }

    #[test]
    fn a_manifest_cannot_exceed_the_sandbox_allowlist_and_limits() {
        let hosts = vec![HostPattern::parse("https://*.example.com").unwrap()];
        let sandbox = Ceiling { hosts, memory: 32 << 20, ..Ceiling::default() };

        assert!(parse_with(&sandbox, "[grants]\nhosts = [\"https://a.example.com\"]").is_ok());
        assert!(parse_with(&sandbox, "[grants]\nhosts = [\"https://*\"]").is_err());
        assert_eq!(parse_with(&sandbox, "").unwrap().limits.memory, 32 << 20);
    }

    #[test]
    fn a_webhook_with_a_fixed_origin_has_one_server_despite_a_wildcard_grant() {
        const WEBHOOK: &str = "component = 'builtin:webhook'\n";
        for (component, keys, has_several) in [
            (WEBHOOK, "settings.url = 'https://api.shop.test/{key}'", false),
            (WEBHOOK, "settings.url = 'https://{key}.shop.test/orders'", true),
            (WEBHOOK, "endpoints.tenant = '{key}'", true),
            ("", "settings.url = 'https://api.shop.test/orders'", true),
        ] {
            let text = format!("{component}grants.hosts = ['https://*.shop.test']\n{keys}");

            let manifest = parse(&text).unwrap();

            assert_eq!(manifest.has_several_servers(), has_several, "{text}");
        }
    }
}
