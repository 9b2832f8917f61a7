//! The state of the admin server on a relay with several outboxes (`[outboxes]`), which the code
//! calls a fleet.

mod outboxes;

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use metrics_exporter_prometheus::PrometheusHandle;
use outboxd_base::plugins::Plugins;
use outboxd_brokers::Brokers;
use outboxd_plugin::PluginInfo;
use secrecy::SecretString;

pub use self::outboxes::{NotOpen, Outbox, Outboxes};
pub(crate) use self::outboxes::{OutboxStatus, SelectedOutboxes};
use crate::RelayInfo;
use crate::operations::format::sentence;
use crate::problems::{self, RelayProblem};

/// The state that all outboxes share. Most fields mean the same as in [`crate::Admin`].
#[derive(Clone)]
pub struct FleetAdmin {
    pub token: Arc<ArcSwapOption<SecretString>>,
    pub read_only_token: Arc<ArcSwapOption<SecretString>>,
    pub version: &'static str,
    pub environment: Option<String>,
    pub metrics: PrometheusHandle,
    pub handlers: Arc<dyn Plugins>,
    pub plugins: Arc<dyn Fn() -> Vec<PluginInfo> + Send + Sync>,
    pub brokers: Brokers,
    pub outboxes: Outboxes,
}

impl FleetAdmin {
    /// Lists the problems of the selected outboxes, and those of the relay.
    pub(crate) fn problems(&self, selection: &SelectedOutboxes) -> Vec<RelayProblem> {
        let discovery = selection.discovery_errors.iter().map(|(line, severity)| RelayProblem {
            severity: *severity,
            ..RelayProblem::new("discovery", sentence(line) + ".")
        });
        let mut problems = Vec::from_iter(discovery);
        if selection.outboxes.is_empty() {
            problems.push(RelayProblem::new("discovery", "No outbox has been discovered yet."));
        }
        problems.extend(selection.outboxes.iter().flat_map(|outbox| outbox.problems()));
        problems.extend(problems::of_process(&self.handlers, &(self.plugins)(), &self.brokers));
        problems
    }

    /// Describes the relay without a database or table, since each outbox has its own.
    pub(crate) fn relay(&self) -> RelayInfo {
        RelayInfo {
            version: self.version,
            database: String::new(),
            table: String::new(),
            environment: self.environment.clone(),
        }
    }
}

/// What a request's `outbox=` parameter selected. The router adds it to the request's extensions.
#[derive(Clone, Default)]
pub(crate) struct OutboxScope {
    /// The name of an outbox, or of an entry of `[outboxes]` that discovers outboxes. `None`
    /// selects all.
    pub name: Option<String>,
    /// The outbox, if `name` is that of a single one.
    pub outbox: Option<Arc<Outbox>>,
}
