//! What all calls of one plugin version share in order to send: its grants, secrets, connections
//! and brokers.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use outboxd_base::redact::{Values, settings_credentials};
use outboxd_brokers::Brokers;

use super::exchanges::Exchanges;
use super::request_record::RequestLineCache;
use crate::credentials::Credentials;
use crate::guard::policy::EgressPolicy;
use crate::http::certificate_pools::CertificatePools;
use crate::http::connector::Connector;
use crate::http::pool::{Pool, Pools};
use crate::http::signature::SignatureFormat;
use crate::mock::capture_mocks::CaptureMocks;
use crate::mock::http::Script;
use crate::secrets::Secrets;

/// The policy, secrets and connections of one plugin version.
#[derive(Clone)]
pub struct Gateway {
    pub(crate) policy: EgressPolicy,
    pub(crate) secrets: Secrets,
    pub(crate) plugin_settings: Arc<crate::PluginSettings>,
    /// The entries of `[credentials]` in outboxd.toml.
    pub(crate) named_credentials: Credentials,
    /// Separate connection pools for the credentials that are client certificates.
    pub(crate) certificate_pools: Arc<CertificatePools>,
    /// The string values in the manifest's `[settings]`.
    pub(crate) settings: Arc<[String]>,
    /// The credentials that are written into those settings, which must be redacted.
    pub(crate) credentials_in_settings: Arc<Values>,
    pub(crate) transport: Transport,
    pub(crate) capture_mocks: Arc<OnceLock<CaptureMocks>>,
    /// Opens HTTP connections. Its address checks also apply to raw TCP.
    pub(crate) connector: Connector,
    /// Set if customer endpoints have grants of their own.
    pub(crate) endpoint_route: Option<EndpointRoute>,
    /// A signature that requests to customer endpoints get in addition to the standard one.
    pub(crate) endpoint_signature: Option<SignatureFormat>,
    pub(crate) brokers: Brokers,
    /// Collects the requests and broker messages for the `outboxd plugin` commands to print.
    pub(crate) exchanges: Option<Arc<Exchanges>>,
    /// Whether the record of an attempt's requests includes their headers and bodies.
    pub(crate) records_in_full: bool,
    /// The manifest's `retry.at_most_once`.
    pub(crate) at_most_once: bool,
    /// Caches the redacted method and URL of requests, for those records.
    pub(crate) request_lines: Arc<RequestLineCache>,
}

/// Where requests go: to the network, or to mock targets.
#[derive(Clone)]
pub(crate) enum Transport {
    Network(Arc<Pool>),
    /// A test case supplies mock responses.
    Mock(Arc<Script>),
}

/// The connections to customer endpoints.
#[derive(Clone)]
pub(crate) struct EndpointRoute {
    pub(crate) connector: Connector,
    /// A separate pool, because a connection that the handler has opened to a private address must
    /// not carry a request to a customer's URL.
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
            plugin_settings: Arc::default(),
            secrets,
            named_credentials,
            certificate_pools: Arc::default(),
            settings: settings.values().cloned().collect(),
            credentials_in_settings: Arc::new(settings_credentials(settings)),
            transport: Transport::Network(Pool::new(pools)),
            capture_mocks: Arc::default(),
            connector,
            endpoint_route: None,
            endpoint_signature: None,
            brokers,
            exchanges: None,
            records_in_full: false,
            at_most_once: false,
            request_lines: Arc::default(),
        })
    }

    /// Returns a gateway that follows these settings, such as `run --capture`.
    pub fn with_plugin_settings(&self, plugin_settings: Arc<crate::PluginSettings>) -> Arc<Self> {
        Arc::new(Gateway { plugin_settings, ..self.clone() })
    }

    /// Returns a gateway with the same grants that gets mock responses from `script`. Secret
    /// placeholders are not filled in, and no credential is applied.
    pub fn rehearsal(&self, script: Arc<Script>) -> Arc<Self> {
        Arc::new(Gateway { transport: Transport::Mock(script), exchanges: None, ..self.clone() })
    }

    /// Returns a gateway with the same grants that lists every request and broker message in
    /// `exchanges`.
    pub fn watched(&self, exchanges: Arc<Exchanges>) -> Arc<Self> {
        Arc::new(Gateway { exchanges: Some(exchanges), records_in_full: true, ..self.clone() })
    }

    /// Sets the responses for `run --capture`, once the version has passed its test cases.
    pub fn set_capture_mocks(&self, mocks: CaptureMocks) {
        self.capture_mocks.get_or_init(|| mocks);
    }

    /// Returns a gateway whose records have headers and bodies.
    pub fn with_full_records(&self) -> Arc<Self> {
        Arc::new(Gateway { records_in_full: true, ..self.clone() })
    }

    /// Returns a gateway that never resends an email, or a request such as a `POST`.
    pub fn at_most_once(&self) -> Arc<Self> {
        Arc::new(Gateway { at_most_once: true, ..self.clone() })
    }

    /// Returns the settings that make a call repeatable, such as a fixed clock. They are set when
    /// two plugin versions are compared on mock responses, and are unrelated to `outboxd replay`.
    pub fn replay(&self) -> Option<crate::Replay> {
        if let Transport::Mock(script) = &self.transport { script.replay } else { None }
    }
}
