//! Builds what all outboxes of a relay deliver to: the plugins, with their metrics and traces.

use std::net::SocketAddr;
use std::sync::Arc;
#[cfg(feature = "otel")]
use std::time::Duration;

use outboxd_base::handler::{Handlers, adapt};
use outboxd_base::platform;
use outboxd_brokers::Brokers;
use outboxd_core::Jitter;
use outboxd_core::connection::SeenAddresses;
use outboxd_plugin::{MissingInsert, PluginHost, PluginOptions};
use outboxd_relay::delivery::Dispatcher;
use outboxd_store::Store;
use tracing::warn;

use super::loading::{Loading, RequiredPlugins};
use super::options::{plugin_options_beside, relay_options};
use super::shared_limits::SharedLimits;
use super::tasks::Tasks;
use crate::process::proxy;
use outboxd_config::{Config, WrongSettings};
#[cfg(feature = "otel")]
use outboxd_relay::traces::{CollectorTls, Traces};

/// Longest time that spans may take to reach their collector once the relay has stopped. Later ones are lost.
#[cfg(feature = "otel")]
const TRACES_END: Duration = Duration::from_secs(1);

/// The memory that automatic concurrency may fill with instances, if that of the machine is unknown. Bytes.
const MEMORY_BUDGET_DEFAULT: u64 = 1 << 30;

pub struct Delivery {
    pub plugins: Arc<PluginHost>,
    pub loading: Loading,
    pub dispatcher: Arc<Dispatcher>,
    /// The dispatcher, for those who only look up routes.
    pub handlers: Arc<dyn Handlers>,
    pub brokers: Brokers,
    /// The addresses of all outboxes, which plugins cannot reach.
    pub databases: SeenAddresses,
    #[cfg(feature = "otel")]
    traces: Option<Traces>,
}

impl Delivery {
    /// Starts loading the plugins, and keeps them from reaching `admin_address`. `store` is the only
    /// outbox. With several, a plugin is not rejected for a privilege that one of them lacks.
    pub fn prepare(
        config: &Config,
        store: Option<&Store>,
        admin_address: Option<SocketAddr>,
        required: RequiredPlugins,
    ) -> anyhow::Result<Delivery> {
        if let Some(ignored) = proxy::ignored(&config.proxies) {
            warn!("{ignored}; {}", proxy::ADVICE);
        }
        for entry in config.proxies.except.iter().filter(|entry| !entry.is_understood()) {
            warn!(
                "ignoring {:?} in NO_PROXY; write a domain, an address or a network such as 10.0.0.0/8",
                entry.to_string()
            );
        }
        config.secret_files.secrets.iter().for_each(|(name, secret)| crate::rotation::warn_of_spaces(name, secret));
        let databases = store.map(|store| store.seen_addresses.clone()).unwrap_or_default();
        databases.add(store.iter().flat_map(|store| store.addresses.iter().copied()));
        let options = plugin_options_beside(config, admin_address.into_iter().collect(), &databases);
        let options = PluginOptions { missing_insert: store.map(missing_insert), ..options };
        let brokers = options.sandbox.brokers.clone();
        brokers.connect();
        let plugins = PluginHost::start(options).map_err(WrongSettings::one)?;
        plugins.holds().send_modify(|holds| holds.is_enabled = config.environment.is_some());

        let relay = relay_options(config);
        if relay.concurrency < config.relay.concurrency {
            warn!(
                "relay.concurrency is {}, but the sandbox's pool has room for {} calls; run more relays, or set pooling = \"off\"",
                config.relay.concurrency, relay.concurrency
            );
        }
        let memory_budget = platform::memory_bytes().map_or(MEMORY_BUDGET_DEFAULT, |bytes| bytes / 2);
        let handlers = plugins.handlers();
        #[cfg(feature = "otel")]
        let traces = start_traces(config).map_err(WrongSettings::one)?;
        #[cfg(feature = "otel")]
        let handlers = match &traces {
            Some(traces) => traces.around(handlers),
            None => handlers,
        };
        let draw_jitter = Arc::new(|| Jitter::new(fastrand::f64()));
        let dispatcher = Dispatcher::new(adapt(handlers), relay.settings(memory_budget), draw_jitter);
        Ok(Delivery {
            loading: Loading::start(plugins.clone(), required),
            plugins,
            handlers: dispatcher.clone(),
            dispatcher,
            brokers,
            databases,
            #[cfg(feature = "otel")]
            traces,
        })
    }

    pub fn shared_limits(&self, single: Option<&Store>, tasks: &Tasks) -> SharedLimits {
        SharedLimits::new(self.dispatcher.clone(), self.databases.clone(), single, tasks)
    }

    /// Sends the spans that are left to their collector.
    pub async fn finish_traces(&mut self) {
        #[cfg(feature = "otel")]
        if let Some(traces) = self.traces.take() {
            traces.finish(TRACES_END).await;
        }
    }
}

/// The collector's certificate is verified like a target's.
#[cfg(feature = "otel")]
fn start_traces(config: &Config) -> Result<Option<Traces>, String> {
    let Some(collector) = &config.traces else { return Ok(None) };
    warn_unless("otlp", &["OTEL_TRACES_EXPORTER"]);
    warn_unless("http/protobuf", &["OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL"]);
    let config = outboxd_egress::client_config(&config.roots)?;
    Traces::start_with_tls(collector, CollectorTls { config, describe: outboxd_egress::describe_tls_error }).map(Some)
}

/// Warns if the first of these variables that is set asks for something other than `supported`.
#[cfg(feature = "otel")]
fn warn_unless(supported: &str, variables: &[&str]) {
    let value = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    if let Some((name, value)) = variables.iter().find_map(|name| Some((name, value(name)?)))
        && !value.trim().eq_ignore_ascii_case(supported)
    {
        warn!("ignoring {name}={value:?}: outboxd exports traces only as {supported:?}");
    }
}

/// A database that does not answer refuses no plugin: a missing right then fails the attempts that need it.
fn missing_insert(store: &Store) -> MissingInsert {
    let outbox = store.outbox.clone();
    Arc::new(move || {
        let outbox = outbox.clone();
        Box::pin(async move { outbox.missing_insert().await.unwrap_or_default() })
    })
}
