//! The listener of the customer portal. It responds that it is unavailable until the relay runs.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context as _;
use outboxd_admin::portal::{self, Portal};
use outboxd_config::Config;
use tokio::net::TcpListener;
use tracing::info;

use super::delivery::Delivery;
use super::tasks::Tasks;

pub struct PortalServer {
    pub address: SocketAddr,
    portal: Arc<Portal>,
}

impl PortalServer {
    /// Returns `None` if the configuration has no `[portal]`.
    pub async fn open(config: &Config, tasks: &Tasks) -> anyhow::Result<Option<PortalServer>> {
        let Some(options) = &config.portal else { return Ok(None) };
        let listener = TcpListener::bind(options.listen).await.with_context(|| {
            format!("cannot serve the portal at {}; change portal.listen", options.listen)
        })?;
        let address = listener.local_addr()?;
        let has_several_outboxes = !config.outboxes.is_empty();
        let portal = Portal::new(options.clone(), has_several_outboxes);
        tasks.start(|end| portal::serve(listener, portal.clone(), end));
        info!("the customer portal {} listens on {address}", options.url);
        Ok(Some(PortalServer { address, portal }))
    }

    pub fn with_plugins(self, delivery: &Delivery) -> Arc<Portal> {
        let plugins = delivery.plugins.clone();
        self.portal.set_plugins(move || plugins.endpoint_manifests());
        self.portal
    }
}
