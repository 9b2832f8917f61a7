//! Keeps a relay from delivering or changing anything in another environment's outbox, such as a
//! copy of production.
//!
//! An outbox's *stamp* is the name of its environment, which is stored in its database. The
//! outboxes that one entry of `[outboxes]` discovers are *siblings*. One that has no stamp inherits
//! that of its siblings, so that a newly created outbox is protected too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use outboxd_admin::operations::environment::{
    Owner, UNSTAMPED, UNSTAMPED_ADVICE, allows_capture, has_attempts, refusal,
};
use outboxd_config::{Config, OutboxConfig};
use outboxd_store::{OutboxAdmin, OutboxError};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::info;

/// An outbox without a stamp waits for its siblings' stamps to be read. A database may hang, so it
/// stops waiting when no stamp has been read for this long.
const SIBLING_WAIT_MAX: Duration = Duration::from_secs(2);

/// The [`Owner`] of each outbox of one entry, by outbox name: whether its stamp is this relay's
/// environment, another one, or missing. It is `None` until the stamp has been read.
#[derive(Clone, Default)]
pub struct SiblingStamps(watch::Sender<BTreeMap<String, Option<Owner>>>);

impl SiblingStamps {
    /// Adds and removes outboxes. Call it before any of the added ones is opened, so that their
    /// siblings know to wait for them.
    pub fn update(&self, added: &[OutboxConfig], removed: &[String]) {
        self.0.send_if_modified(|stamps| {
            for name in removed {
                stamps.remove(name);
            }
            stamps.extend(added.iter().map(|outbox| (outbox.name.clone(), None)));
            // No stamp has been read, so don't wake the waiting siblings.
            false
        });
    }

    /// Stops the siblings from waiting for this outbox, whether or not it could be opened. An
    /// unread stamp then counts as no stamp.
    pub fn mark_attempted(&self, name: &str) {
        self.0.send_if_modified(|stamps| match stamps.get_mut(name) {
            Some(owner) if owner.is_none() => {
                *owner = Some(Owner::Nobody);
                true
            }
            _ => false,
        });
    }

    /// Stores an outbox's owner. Waiting siblings are only woken the first time.
    fn record(&self, name: &str, owner: &Owner) {
        self.0.send_if_modified(|stamps| {
            let Some(known) = stamps.get_mut(name) else { return false };
            let previous = known.replace(owner.clone());
            previous.is_none()
        });
    }

    fn owners(&self) -> Vec<Option<Owner>> {
        self.0.borrow().values().cloned().collect()
    }

    /// Waits until all siblings' stamps have been read, or one of them is this relay's.
    async fn wait_for_siblings(&self) {
        let mut changes = self.0.subscribe();
        let is_undecided = |siblings: Vec<Option<Owner>>| {
            siblings.contains(&None) && !siblings.contains(&Some(Owner::Us))
        };
        while is_undecided(self.owners())
            && timeout(SIBLING_WAIT_MAX, changes.changed()).await.is_ok()
        {
            // Thousands of outboxes may be waiting. Without this delay, each would scan all the
            // others every time a stamp is read.
            tokio::time::sleep(SIBLING_WAIT_MAX / 10).await;
        }
    }
}

/// Checks the stamp of one outbox.
#[derive(Clone)]
pub struct EnvironmentGuard {
    store: Arc<dyn OutboxAdmin>,
    environment: Option<String>,
    /// Set for `run --capture`, which never inherits a stamp either.
    needs_stamp: bool,
    /// The outbox's name and the shared stamps, if it can inherit a stamp from its siblings.
    siblings: Option<(String, SiblingStamps)>,
}

impl EnvironmentGuard {
    pub fn new(store: Arc<dyn OutboxAdmin>, config: &Config) -> EnvironmentGuard {
        EnvironmentGuard {
            store,
            environment: config.environment.clone(),
            needs_stamp: config.plugin_settings.capture.is_some(),
            siblings: None,
        }
    }

    /// Makes a discovered outbox without a stamp inherit that of its siblings, if the relay has an
    /// environment.
    pub fn with_siblings(self, stamps: &SiblingStamps, outbox: &OutboxConfig) -> EnvironmentGuard {
        let has_siblings =
            outbox.discovered_as.is_some() && self.environment.is_some() && !self.needs_stamp;
        EnvironmentGuard {
            siblings: has_siblings.then(|| (outbox.name.clone(), stamps.clone())),
            ..self
        }
    }

    /// Fails if the relay has an environment and the outbox is stamped with another. Errors of the
    /// query are ignored, because the outbox may not exist yet. The migration reports them.
    pub async fn check_before_migrating(&self) -> Result<(), OutboxError> {
        if self.needs_stamp {
            return self.check_at_start().await;
        }
        if self.environment.is_some()
            && let Ok(Owner::Other(stamp)) = self.read_owner().await
        {
            return Err(refusal(&stamp, self.environment.as_deref()));
        }
        Ok(())
    }

    /// Fails if the outbox belongs to another environment. An outbox without a stamp first waits
    /// for its siblings' stamps.
    pub async fn check_at_start(&self) -> Result<(), OutboxError> {
        if let Some((_, stamps)) = &self.siblings
            && self.read_owner().await? == Owner::Nobody
        {
            stamps.wait_for_siblings().await;
        }
        self.environment_error().await?.map_or(Ok(()), Err)
    }

    /// Returns `Ok(Some(error))` if the outbox may belong to another environment. One without a
    /// stamp is stamped if it is clearly this relay's.
    pub async fn environment_error(&self) -> Result<Option<OutboxError>, OutboxError> {
        let mut owner = self.read_owner().await?;
        if owner == Owner::Nobody && self.needs_stamp {
            let error = "--capture marks messages as delivered, and this outbox has no stamp; if nobody needs its messages, run \"outboxd environment stamp\"";
            return Ok(Some(OutboxError::broken(error)));
        }
        if owner == Owner::Nobody
            && let Some(environment) = self.environment.as_deref()
        {
            if let Some((_, stamps)) = &self.siblings {
                owner = Owner::inherited(stamps.owners().iter().flatten());
            }
            let is_ours = match owner {
                Owner::Other(_) => false,
                _ if allows_capture(environment) => owner == Owner::Us,
                // Our stamp on a sibling proves nothing: it may be the only unused one of a copy.
                _ if has_attempts(&*self.store).await? => {
                    // Another relay may have stamped it and started to deliver just now.
                    owner = self.read_owner().await?;
                    if owner == Owner::Nobody {
                        return Ok(Some(OutboxError::broken(format!(
                            "{UNSTAMPED}; {UNSTAMPED_ADVICE}"
                        ))));
                    }
                    false
                }
                _ => true,
            };
            if is_ours {
                self.store.stamp(Some(environment)).await?;
                info!("the outbox was stamped with the environment {environment:?}");
            }
        }
        let Owner::Other(stamp) = owner else { return Ok(None) };
        Ok(Some(refusal(&stamp, self.environment.as_deref())))
    }

    /// Reads the outbox's stamp, and shares the result with its siblings.
    async fn read_owner(&self) -> Result<Owner, OutboxError> {
        let owner = Owner::read(&*self.store, self.environment.as_deref()).await?;
        if let Some((name, stamps)) = &self.siblings {
            stamps.record(name, &owner);
        }
        Ok(owner)
    }
}
