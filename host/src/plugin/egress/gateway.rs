use std::sync::Arc;
use std::time::Duration;

use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};

use super::body::RequestBody;
use super::connector::Connector;
use super::exchanges::Exchanges;
use super::policy::EgressPolicy;
use super::script::Script;
use crate::brokers::Brokers;
use crate::plugin::secrets::Secrets;

const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// A plugin that runs more calls at once than this opens connections again and again.
const IDLE_PER_HOST_MAX: usize = 128;
const RESPONSE_HEADERS_MAX: usize = 128;
const RESPONSE_HEAD_BYTES_MAX: usize = 64 << 10;

/// The way out for the calls of one version: its policy, and a pool of connections of its own. Versions share no pool,
/// since a pooled connection skips the checks that opened it.
#[derive(Clone)]
pub(crate) struct Gateway {
    pub(super) policy: EgressPolicy,
    pub(super) secrets: Secrets,
    /// The texts of the manifest's `[settings]`.
    pub(super) settings: Arc<[String]>,
    pub(super) transport: Transport,
    /// Raw TCP connections are checked by its guard.
    pub(super) connector: Connector,
    pub(super) brokers: Brokers,
    /// Lists the exchanges, if somebody wants to see them.
    pub(super) exchanges: Option<Arc<Exchanges>>,
}

/// Carries requests to their targets.
#[derive(Clone)]
pub(super) enum Transport {
    Network(Client<Connector, RequestBody>),
    /// A golden message plays the targets.
    Script(Arc<Script>),
}

impl Gateway {
    /// HTTP/1.1 only. The client follows no redirect, and retries only requests that were never sent.
    pub(crate) fn new(
        policy: EgressPolicy,
        secrets: Secrets,
        settings: Arc<[String]>,
        connector: Connector,
        brokers: Brokers,
    ) -> Arc<Self> {
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_PER_HOST_MAX)
            .http1_max_headers(RESPONSE_HEADERS_MAX)
            .http1_max_buf_size(RESPONSE_HEAD_BYTES_MAX)
            // An odd line in the head does not tell whether the message has arrived.
            .http1_allow_obsolete_multiline_headers_in_responses(true)
            .http1_allow_spaces_after_header_name_in_responses(true)
            .http1_ignore_invalid_headers_in_responses(true)
            .set_host(true)
            .build(connector.clone());
        Arc::new(Gateway {
            policy,
            secrets,
            settings,
            transport: Transport::Network(client),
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
