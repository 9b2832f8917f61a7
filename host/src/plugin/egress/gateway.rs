use std::collections::BTreeMap;
use std::sync::Arc;

use super::connector::Connector;
use super::exchanges::Exchanges;
use super::policy::EgressPolicy;
use super::pool::Pool;
use super::script::Script;
use crate::brokers::Brokers;
use crate::plugin::secrets::Secrets;
use crate::redact::{Values, settings_credentials};

/// The way out for the calls of one version: its policy, and a pool of connections of its own. Versions share no pool,
/// since a pooled connection skips the checks that opened it.
#[derive(Clone)]
pub(crate) struct Gateway {
    pub(super) policy: EgressPolicy,
    pub(super) secrets: Secrets,
    /// The texts of the manifest's `[settings]`.
    pub(super) settings: Arc<[String]>,
    /// The credentials among them.
    pub(super) credentials: Arc<Values>,
    pub(super) transport: Transport,
    /// Opens connections of HTTP. Its guard checks raw TCP too.
    pub(super) connector: Connector,
    pub(super) brokers: Brokers,
    /// Lists the exchanges, if somebody wants to see them.
    pub(super) exchanges: Option<Arc<Exchanges>>,
}

/// Carries requests to their targets.
#[derive(Clone)]
pub(super) enum Transport {
    Network(Arc<Pool>),
    /// A golden message plays the targets.
    Script(Arc<Script>),
}

impl Gateway {
    pub(crate) fn new(
        policy: EgressPolicy,
        secrets: Secrets,
        settings: &BTreeMap<String, String>,
        connector: Connector,
        brokers: Brokers,
    ) -> Arc<Self> {
        Arc::new(Gateway {
            policy,
            secrets,
            settings: settings.values().cloned().collect(),
            credentials: Arc::new(settings_credentials(settings)),
            transport: Transport::Network(Arc::default()),
            connector,
            brokers,
            exchanges: None,
        })
    }

    /// The same grant with targets that answer from a script. Secrets stay placeholders.
    pub(crate) fn rehearsal(&self, script: Arc<Script>) -> Arc<Self> {
        Arc::new(Gateway { transport: Transport::Script(script), exchanges: None, ..self.clone() })
    }

    /// The same grant, with every exchange listed.
    pub(crate) fn watched(&self, exchanges: Arc<Exchanges>) -> Arc<Self> {
        Arc::new(Gateway { exchanges: Some(exchanges), ..self.clone() })
    }
}
