//! Checks that the relay's database role may do what a plugin's new version needs, so that it
//! doesn't replace one that delivers.
//!
//! If a database doesn't respond, the check passes. A missing privilege then fails the attempts
//! that need it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use outboxd_plugin::{CheckPrivileges, Manifest};
use outboxd_store::{Feature, OutboxAdmin};
use parking_lot::Mutex;

use crate::limit_store::LimitStore;

#[derive(Default)]
pub struct PrivilegeCheck {
    outboxes: Mutex<Vec<Weak<dyn OutboxAdmin>>>,
    /// Where each shared limit is stored, by its name.
    limits: Mutex<BTreeMap<String, Arc<LimitStore>>>,
}

impl PrivilegeCheck {
    pub fn add_outbox(&self, outbox: &Arc<dyn OutboxAdmin>) {
        let mut outboxes = self.outboxes.lock();
        outboxes.retain(|outbox| outbox.strong_count() > 0);
        outboxes.push(Arc::downgrade(outbox));
    }

    pub fn add_limit(&self, name: &str, store: Arc<LimitStore>) {
        self.limits.lock().insert(name.into(), store);
    }

    /// Returns the missing grants only if every outbox lacks some. One misconfigured outbox must
    /// not stop the deploys of the others.
    async fn missing_in_outboxes(&self, feature: Feature) -> Option<String> {
        let outboxes = Vec::from_iter(self.outboxes.lock().iter().filter_map(Weak::upgrade));
        let mut missing = None;
        for outbox in outboxes {
            missing = Some(outbox.missing_privileges(feature).await.ok()??);
        }
        missing
    }

    async fn missing_for_limit(&self, name: &str) -> Option<String> {
        let store = self.limits.lock().get(name)?.clone();
        store.outbox().await.ok()?.missing_privileges(Feature::SharedLimits).await.ok()?
    }
}

/// Returns the features that a manifest needs in its outboxes, each with the key that asks for it.
fn needs(manifest: &Manifest) -> Vec<(Feature, &'static str)> {
    let needs = [
        (Feature::FollowUps, manifest.inserts_by()),
        (Feature::Schedules, (!manifest.schedules.is_empty()).then_some("[schedule]")),
        (Feature::Endpoints, manifest.endpoints.is_some().then_some("endpoints")),
    ];
    needs.into_iter().filter_map(|(feature, key)| Some((feature, key?))).collect()
}

#[async_trait]
impl CheckPrivileges for PrivilegeCheck {
    async fn check(&self, new: &Manifest, running: Option<&Manifest>) -> Result<(), String> {
        let refuse = |key: &str, grants: String| {
            Err(format!("{key} needs a privilege that the relay's role lacks; run \"{grants}\""))
        };
        for (feature, key) in needs(new) {
            // A first version can be of use without the others. But it would call its handler
            // before it learns that it can't insert the follow-ups.
            let is_checked = match running {
                Some(running) => !needs(running).iter().any(|(known, _)| *known == feature),
                None => feature == Feature::FollowUps,
            };
            if is_checked && let Some(grants) = self.missing_in_outboxes(feature).await {
                return refuse(key, grants);
            }
        }
        if running.is_some_and(|running| running.shared_limit != new.shared_limit)
            && let Some(name) = &new.shared_limit
            && let Some(grants) = self.missing_for_limit(name).await
        {
            return refuse("limits.shared", grants);
        }
        Ok(())
    }
}
