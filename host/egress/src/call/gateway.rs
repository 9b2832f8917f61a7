//! The egress state that all calls of one plugin version share.

use std::collections::BTreeMap;
use std::sync::Arc;

use outboxd_base::redact::{Values, settings_credentials};
use outboxd_brokers::Brokers;

use super::exchanges::Exchanges;
use super::request_record::Lines;
use crate::credentials::Credentials;
use crate::guard::policy::EgressPolicy;
use crate::http::certificate_pools::CertificatePools;
use crate::http::connector::Connector;
use crate::http::pool::{Pool, Pools};
use crate::http::signature::SignatureFormat;
use crate::mock::http::Script;
use crate::secrets::Secrets;

/// The policy, secrets and connections of one plugin version.
#[derive(Clone)]
pub struct Gateway {
    pub(crate) policy: EgressPolicy,
    pub(crate) secrets: Secrets,
    pub(crate) named_credentials: Credentials,
    pub(crate) certificate_pools: Arc<CertificatePools>,
    /// The string values in the manifest's `[settings]`.
    pub(crate) settings: Arc<[String]>,
    /// The credentials among them.
    pub(crate) credentials: Arc<Values>,
    pub(crate) transport: Transport,
    /// Opens HTTP connections. Its address checks also apply to raw TCP.
    pub(crate) connector: Connector,
    pub(crate) endpoint_route: Option<EndpointRoute>,
    pub(crate) endpoint_signature: Option<SignatureFormat>,
    pub(crate) brokers: Brokers,
    /// Records the exchanges, if recording is enabled.
    pub(crate) exchanges: Option<Arc<Exchanges>>,
    /// Records have headers and bodies.
    pub(crate) records_in_full: bool,
    /// `retry.at_most_once`.
    pub(crate) at_most_once: bool,
    pub(crate) lines: Arc<Lines>,
}

/// Carries requests to their targets.
#[derive(Clone)]
pub(crate) enum Transport {
    Network(Arc<Pool>),
    /// A test case supplies mock responses.
    Script(Arc<Script>),
}

/// The way to endpoints that have grants of their own.
#[derive(Clone)]
pub(crate) struct EndpointRoute {
    pub(crate) policy: EgressPolicy,
    pub(crate) connector: Connector,
    /// A connection that the handler has opened to a private address must not carry a customer's request.
    pub(crate) pool: Arc<Pool>,
}

impl Gateway {
    pub fn new(
        policy: EgressPolicy,
        secrets: Secrets,
        named_credentials: Credentials,
        settings: &BTreeMap<String, String>,
        connector: Connector,
        pools: Arc<Pools>,
        brokers: Brokers,
    ) -> Arc<Self> {
        Arc::new(Gateway {
            policy,
            secrets,
            named_credentials,
            certificate_pools: Arc::default(),
            settings: settings.values().cloned().collect(),
            credentials: Arc::new(settings_credentials(settings)),
            transport: Transport::Network(Pool::new(pools)),
            connector,
            endpoint_route: None,
            endpoint_signature: None,
            brokers,
            exchanges: None,
            records_in_full: false,
            at_most_once: false,
            lines: Arc::default(),
        })
    }

    /// Returns a gateway with the same grant and scripted responses. Secret placeholders are not filled in, and
    /// no credential is applied.
    pub fn rehearsal(&self, script: Arc<Script>) -> Arc<Self> {
        Arc::new(Gateway { transport: Transport::Script(script), exchanges: None, ..self.clone() })
    }

    /// Returns a gateway with the same grant that records every exchange.
    pub fn watched(&self, exchanges: Arc<Exchanges>) -> Arc<Self> {
        Arc::new(Gateway { exchanges: Some(exchanges), records_in_full: true, ..self.clone() })
    }

    /// Returns a gateway whose records have headers and bodies.
    #[doc(hidden)]
    pub fn with_full_records(&self) -> Arc<Self> {
        Arc::new(Gateway { records_in_full: true, ..self.clone() })
    }

    /// Returns a gateway that never resends a write.
    #[doc(hidden)]
    pub fn at_most_once(&self) -> Arc<Self> {
        Arc::new(Gateway { at_most_once: true, ..self.clone() })
    }

    /// Returns what a comparison makes of the guest's clock.
    #[doc(hidden)]
    pub fn replay(&self) -> Option<crate::Replay> {
        if let Transport::Script(script) = &self.transport { script.replay } else { None }
    }
}
