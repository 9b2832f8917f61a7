//! What a running portal knows: its settings, its plugin and its outboxes.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use outboxd_base::times::now_ms;
use outboxd_plugin::Manifest;
use outboxd_relay::metrics::Recent;
use outboxd_store::OutboxAdmin;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::failure::Failure;
use super::limits::{DATABASE_USERS_MAX, DatabaseAccess, Quotas};
use super::offer::Offer;
use super::options::PortalOptions;
use super::token::{Claims, TokenError};

type ListPlugins = Box<dyn Fn() -> Vec<(String, Manifest)> + Send + Sync>;

pub struct Portal {
    pub(super) options: PortalOptions,
    pub(super) quotas: Quotas,
    has_several_outboxes: bool,
    plugins: OnceLock<ListPlugins>,
    /// The open outboxes by name. A relay's only outbox has none.
    outboxes: Mutex<HashMap<Option<String>, Outbox>>,
    database_users: Arc<Semaphore>,
}

#[derive(Clone)]
pub(super) struct Outbox {
    pub store: Arc<dyn OutboxAdmin>,
    pub recent: Arc<Recent>,
    database_user: Arc<Semaphore>,
}

impl Portal {
    /// The portal is unavailable until it has its plugins and an outbox.
    pub fn new(options: PortalOptions, has_several_outboxes: bool) -> Arc<Portal> {
        Arc::new(Portal {
            options,
            quotas: Quotas::default(),
            has_several_outboxes,
            plugins: OnceLock::new(),
            outboxes: Mutex::default(),
            database_users: Arc::new(Semaphore::new(DATABASE_USERS_MAX)),
        })
    }

    /// `list` returns the names and manifests of the plugins with endpoints, as they are now.
    pub fn set_plugins(&self, list: impl Fn() -> Vec<(String, Manifest)> + Send + Sync + 'static) {
        self.plugins.get_or_init(|| Box::new(list));
    }

    pub fn add_outbox(&self, name: Option<&str>, store: Arc<dyn OutboxAdmin>, recent: Arc<Recent>) {
        let outbox = Outbox { store, recent, database_user: Arc::new(Semaphore::new(1)) };
        self.outboxes.lock().insert(name.map(Into::into), outbox);
    }

    pub fn remove_outbox(&self, name: &str) {
        self.outboxes.lock().remove(&Some(name.to_owned()));
    }

    pub(super) fn verify(&self, token: &str) -> Result<Claims, TokenError> {
        let claims = Claims::verify(token, &self.options, now_ms())?;
        match (self.has_several_outboxes, &claims.outbox) {
            (true, None) => Err(TokenError::Invalid("it has no \"outbox\"".into())),
            (false, Some(_)) => Err(TokenError::Invalid("it must not have \"outbox\"".into())),
            _ => Ok(claims),
        }
    }

    pub(super) fn offer(&self) -> Result<Offer, Failure> {
        let list = self.plugins.get().ok_or_else(Failure::unavailable)?;
        Offer::choose(list(), self.options.plugin.as_deref()).map_err(Failure::internal)
    }

    /// Returns the token's outbox, once this request may use its database.
    pub(super) async fn outbox(
        &self,
        claims: &Claims,
    ) -> Result<(Outbox, DatabaseAccess), Failure> {
        let outbox = self.outboxes.lock().get(&claims.outbox).cloned().ok_or_else(|| {
            let name = claims.outbox.as_deref().unwrap_or("default");
            Failure::internal(format!("no outbox {name:?} is open"))
        })?;
        // The outbox belongs to another environment or schema version, which the relay reports.
        if outbox.recent.stop_reasons.mismatch.borrow().is_some() {
            return Err(Failure::unavailable());
        }
        let semaphores = [outbox.database_user.clone(), self.database_users.clone()];
        Ok((outbox, DatabaseAccess::wait_for(semaphores).await?))
    }
}
