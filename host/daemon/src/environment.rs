//! Keeps a relay from delivering or changing anything in another environment's outbox.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use outboxd_admin::operations::environment::{Owner, refusal};
use outboxd_config::{Config, OutboxConfig};
use outboxd_store::{OutboxAdmin, StoreError};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::info;

/// A tenant without a stamp waits for its siblings' stamps until none has been read for this long, since a database may hang.
const SIBLING_WAIT_MAX: Duration = Duration::from_secs(2);

/// The stamps of the discovered outboxes, by name. One that has not been read yet is `None`.
#[derive(Clone, Default)]
pub struct Tenants(watch::Sender<BTreeMap<String, Option<Owner>>>);

impl Tenants {
    /// Call it before any of the added outboxes is opened.
    pub fn update(&self, added: &[OutboxConfig], removed: &[String]) {
        self.0.send_if_modified(|tenants| {
            removed.iter().for_each(|name| drop(tenants.remove(name)));
            tenants.extend(added.iter().map(|outbox| (outbox.name.clone(), None)));
            false
        });
    }

    /// Notes that nobody has to wait for this outbox, whether or not it could be opened.
    pub fn tried(&self, name: &str) {
        self.0.send_if_modified(|tenants| {
            tenants.get_mut(name).filter(|owner| owner.is_none()).map(|owner| *owner = Some(Owner::Nobody)).is_some()
        });
    }

    fn note(&self, name: &str, owner: &Owner) {
        self.0.send_if_modified(|tenants| {
            tenants.get_mut(name).is_some_and(|known| known.replace(owner.clone()).is_none())
        });
    }

    fn siblings(&self, name: &str) -> Vec<Option<Owner>> {
        let entry = name.split('/').next();
        self.0
            .borrow()
            .iter()
            .filter(|(other, _)| other.split('/').next() == entry)
            .map(|(_, owner)| owner.clone())
            .collect()
    }

    async fn wait_for_siblings(&self, name: &str) {
        let mut changes = self.0.subscribe();
        let is_open = |siblings: Vec<Option<Owner>>| siblings.contains(&None) && !siblings.contains(&Some(Owner::Us));
        while is_open(self.siblings(name)) && timeout(SIBLING_WAIT_MAX, changes.changed()).await.is_ok() {
            // Thousands may be waiting, and each would look at all others after each read.
            tokio::time::sleep(SIBLING_WAIT_MAX / 10).await;
        }
    }
}

/// Checks the stamp of one outbox.
#[derive(Clone)]
pub struct StampGuard {
    store: Arc<dyn OutboxAdmin>,
    environment: Option<String>,
    /// The outbox's name among its siblings.
    tenant: Option<(String, Tenants)>,
}

impl StampGuard {
    pub fn new(store: Arc<dyn OutboxAdmin>, config: &Config) -> StampGuard {
        StampGuard { store, environment: config.environment.clone(), tenant: None }
    }

    /// Makes a discovered outbox without a stamp follow its siblings, if the relay has an environment.
    pub fn among(self, tenants: &Tenants, outbox: &OutboxConfig) -> StampGuard {
        let has_siblings = outbox.discovered_as.is_some() && self.environment.is_some();
        StampGuard { tenant: has_siblings.then(|| (outbox.name.clone(), tenants.clone())), ..self }
    }

    /// The outbox may not exist yet, so any other error is left to the migration.
    pub async fn check_before_migrating(&self) -> Result<(), StoreError> {
        if self.environment.is_some()
            && let Ok(Owner::Other(stamp)) = self.read().await
        {
            return Err(refusal(&stamp, self.environment.as_deref()));
        }
        Ok(())
    }

    pub async fn check_at_start(&self) -> Result<(), StoreError> {
        if let Some((name, tenants)) = &self.tenant
            && self.read().await? == Owner::Nobody
        {
            tenants.wait_for_siblings(name).await;
        }
        self.refusal().await?.map_or(Ok(()), Err)
    }

    /// Returns the error if the outbox belongs to another environment.
    pub async fn refusal(&self) -> Result<Option<StoreError>, StoreError> {
        let mut owner = self.read().await?;
        if let (Owner::Nobody, Some((name, tenants))) = (&owner, &self.tenant) {
            owner = Owner::inherited(tenants.siblings(name).iter().flatten());
            // If this fails, its siblings' stamps still protect it.
            if owner == Owner::Us && self.store.stamp(self.environment.as_deref()).await.is_ok() {
                info!("the outbox was stamped with the environment of its siblings");
            }
        }
        let Owner::Other(stamp) = owner else { return Ok(None) };
        Ok(Some(refusal(&stamp, self.environment.as_deref())))
    }

    async fn read(&self) -> Result<Owner, StoreError> {
        let owner = Owner::read(&*self.store, self.environment.as_deref()).await?;
        self.tenant.iter().for_each(|(name, tenants)| tenants.note(name, &owner));
        Ok(owner)
    }
}
