//! Gives access to the outbox that stores the state of a shared limit (`[limits]`).
//!
//! With several outboxes, this opens its own connection. The relay may not serve that outbox, or
//! may stop serving it while calls for other outboxes still need the limit.

use std::sync::Arc;

use async_trait::async_trait;
use outboxd_config::{Config, OutboxConfig};
use outboxd_core::connection::SeenAddresses;
use outboxd_store::{
    Notify, OutboxAdmin, OutboxError, OutboxLimits, Store, StoreOptions, StoredLimit,
};
use tokio::sync::OnceCell;

use crate::environment::EnvironmentGuard;
use crate::options::outbox_options;

pub enum LimitStore {
    /// The relay's only outbox.
    Single(Arc<dyn OutboxAdmin>),
    Named(Box<NamedOutbox>),
}

/// An outbox of `[outboxes]`. It is opened when a limit is first used.
pub struct NamedOutbox {
    config: Config,
    outbox: OutboxConfig,
    databases: SeenAddresses,
    opened: OnceCell<Arc<dyn OutboxAdmin>>,
}

impl LimitStore {
    pub fn named(config: &Config, outbox: &OutboxConfig, databases: SeenAddresses) -> LimitStore {
        LimitStore::Named(Box::new(NamedOutbox {
            config: config.clone(),
            outbox: outbox.clone(),
            databases,
            opened: OnceCell::new(),
        }))
    }

    pub async fn outbox(&self) -> Result<&dyn OutboxAdmin, OutboxError> {
        match self {
            LimitStore::Single(store) => Ok(&**store),
            LimitStore::Named(named) => {
                Ok(&**named.opened.get_or_try_init(|| named.open()).await?)
            }
        }
    }
}

impl NamedOutbox {
    async fn open(&self) -> Result<Arc<dyn OutboxAdmin>, OutboxError> {
        let options = outbox_options(&self.config, &self.outbox)
            .map_err(|error| OutboxError::broken(format!("{error:#}")))?;
        let options = StoreOptions {
            notify: Notify::PollOnly,
            seen_addresses: self.databases.clone(),
            ..options
        };
        let store = Store::connect(&options).await?.admin;
        // Refuse an outbox that belongs to another environment, such as a copy of production.
        EnvironmentGuard::new(store.clone(), &self.config).check_at_start().await?;
        Ok(store)
    }
}

#[async_trait]
impl OutboxLimits for LimitStore {
    async fn read_limit(&self, name: &str) -> Result<StoredLimit, OutboxError> {
        self.outbox().await?.read_limit(name).await
    }

    async fn write_limit(
        &self,
        name: &str,
        revision: i64,
        state: &str,
    ) -> Result<bool, OutboxError> {
        self.outbox().await?.write_limit(name, revision, state).await
    }
}
