//! Implements the records of deploys for the memory store.

use std::collections::BTreeSet;

use async_trait::async_trait;
use outboxd_core::{MessageId, State};

use super::MemoryStore;
use outboxd_store::{Feature, OutboxDeploys, OutboxError, PauseChange, PluginPause};

#[derive(Default)]
pub(super) struct Deploys {
    pauses: Vec<PluginPause>,
    proofs: BTreeSet<(String, String)>,
    /// Pairs of an environment and a plugin.
    loaded: BTreeSet<(String, String)>,
    sightings: BTreeSet<String>,
}

#[async_trait]
impl OutboxDeploys for MemoryStore {
    async fn plugin_pauses(&self) -> Result<Vec<PluginPause>, OutboxError> {
        Ok(self.table().deploys.pauses.clone())
    }

    async fn change_pauses(
        &self,
        required: Option<&PluginPause>,
        changes: &[PauseChange],
    ) -> Result<bool, OutboxError> {
        let mut table = self.table();
        if required.is_some_and(|pause| !table.deploys.pauses.contains(pause)) {
            return Ok(false);
        }
        for change in changes {
            match change {
                PauseChange::Add(pause) if table.deploys.pauses.contains(pause) => {}
                PauseChange::Add(pause) => table.deploys.pauses.push(pause.clone()),
                PauseChange::Remove(pause) => table.deploys.pauses.retain(|other| other != pause),
                PauseChange::PauseTopic(topic) => _ = table.paused.insert(topic.clone()),
                PauseChange::ResumeTopic(topic) => _ = table.paused.remove(topic),
            }
        }
        self.signal.raise();
        Ok(true)
    }

    /// This store has no roles.
    async fn missing_privileges(&self, _: Feature) -> Result<Option<String>, OutboxError> {
        Ok(None)
    }

    async fn proofs(&self) -> Result<Vec<(String, String)>, OutboxError> {
        Ok(self.table().deploys.proofs.iter().cloned().collect())
    }

    async fn add_proof(&self, plugin: &str, id: &str) -> Result<(), OutboxError> {
        self.table().deploys.proofs.insert((plugin.into(), id.into()));
        Ok(())
    }

    async fn loaded_plugins(&self, environment: &str) -> Result<Vec<String>, OutboxError> {
        let table = self.table();
        let loaded = table.deploys.loaded.iter().filter(|(name, _)| name == environment);
        Ok(loaded.map(|(_, plugin)| plugin.clone()).collect())
    }

    async fn add_loaded_plugin(&self, environment: &str, plugin: &str) -> Result<(), OutboxError> {
        self.table().deploys.loaded.insert((environment.into(), plugin.into()));
        Ok(())
    }

    async fn sightings(&self) -> Result<(i64, Vec<String>), OutboxError> {
        let table = self.table();
        Ok((table.now(), table.deploys.sightings.iter().cloned().collect()))
    }

    async fn change_sightings(&self, add: &[String], remove: &[String]) -> Result<(), OutboxError> {
        let sightings = &mut self.table().deploys.sightings;
        sightings.extend(add.iter().cloned());
        sightings.retain(|record| !remove.contains(record));
        Ok(())
    }

    async fn may_have_backlog(
        &self,
        topic: &str,
        key: &str,
        before: MessageId,
    ) -> Result<bool, OutboxError> {
        let table = self.table();
        Ok(table.rows.range(..before).any(|(id, row)| {
            let is_finished = row.state == State::Delivered
                || (row.state == State::Dead && !table.blocks_its_key(*id));
            row.topic == topic && row.key.as_deref() == Some(key) && !is_finished
        }))
    }
}
