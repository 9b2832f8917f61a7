//! What `outboxd migrate` does around the upgrade of an existing outbox.
//!
//! Only a backup undoes an upgrade, and relays before schema 9 don't deliver afterwards. So the
//! command first makes sure that the new relay would.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, bail};
use outboxd_admin::operations::environment::{
    UNSTAMPED, UNSTAMPED_ADVICE, allows_capture, has_attempts,
};
use outboxd_store::{Migrated, OutboxAdmin, OutboxError, Store};
use tokio::sync::OnceCell;

use super::options::Global;
use super::outbox;
use super::plugin::check_folder;
use outboxd_config::{Config, OutboxConfig};

/// How long a running relay may still claim after an upgrade. Its last check of the outbox is valid
/// for a second, and the settles of 0.7.0 may claim their keys' next messages a little longer.
const RELAYS_STOP_WITHIN: Duration = Duration::from_secs(2);

/// The upgrades of one run of the command.
pub struct Upgrades<'a> {
    global: &'a Global,
    config: &'a Config,
    /// All outboxes share the plugins, so they are checked once.
    plugin_errors: OnceCell<Vec<String>>,
    stops_relays: AtomicBool,
}

impl<'a> Upgrades<'a> {
    pub fn new(global: &'a Global, config: &'a Config) -> Self {
        Upgrades {
            global,
            config,
            plugin_errors: OnceCell::new(),
            stops_relays: AtomicBool::new(false),
        }
    }

    /// Fails if the outbox has an older schema, and the new relay would refuse it or a plugin.
    pub async fn check(&self, outbox: &OutboxConfig) -> anyhow::Result<()> {
        let store = Store::connect(&outbox::command_options(self.config, outbox)?).await?.admin;
        match outbox::require_current_schema(&*store).await {
            Err(error) if error.needs_upgrade() => {}
            // SQLite reports a missing file as unavailable, but that is only a missing outbox.
            Err(error) if error.is_temporary() && !outbox.server().is_empty() => {
                return Err(error).context("cannot migrate");
            }
            // The migration creates a missing outbox, and explains any other problem.
            _ => return Ok(()),
        }
        if self.lacks_stamp(&*store).await? {
            bail!(
                "nothing was changed, since the new relay would not start: {UNSTAMPED}; {UNSTAMPED_ADVICE}"
            );
        }
        let errors = self.plugin_errors.get_or_try_init(|| self.check_plugins()).await?;
        if let Some(first) = errors.first() {
            bail!(
                "nothing was changed, since the new relay would not load every plugin: {first}; fix all that \"outboxd plugin check {}\" lists",
                self.config.plugins.display()
            );
        }
        Ok(())
    }

    /// Whether a relay of the configured environment would take the outbox for a copy.
    async fn lacks_stamp(&self, store: &dyn OutboxAdmin) -> Result<bool, OutboxError> {
        let environment = self.config.environment.as_deref();
        if environment.is_none_or(allows_capture) || !store.environments().await?.is_empty() {
            return Ok(false);
        }
        match has_attempts(store).await {
            // A role that migrates needn't be able to read the messages.
            Err(error) if error.is_broken() => Ok(false),
            found => found,
        }
    }

    /// A job that only migrates may have no plugin folder, or an empty one.
    async fn check_plugins(&self) -> anyhow::Result<Vec<String>> {
        let dir = &self.config.plugins;
        let is_empty = dir.read_dir().is_ok_and(|mut entries| entries.next().is_none());
        if is_empty || !dir.is_dir() {
            return Ok(Vec::new());
        }
        check_folder::errors(self.global, dir).await
    }

    pub fn note(&self, migrated: Migrated) {
        self.stops_relays.fetch_or(migrated.stops_older_relays(), Ordering::Relaxed);
    }

    /// Waits until the relays that were left running claim nothing more.
    pub async fn finish(&self) {
        if self.stops_relays.load(Ordering::Relaxed) {
            tokio::time::sleep(RELAYS_STOP_WITHIN).await;
        }
    }
}
