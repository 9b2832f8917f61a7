//! The settings, grants and clock that a test case runs with. It must pass on every relay and at any later time.

use std::sync::Arc;
use std::time::Duration;

use outboxd_egress::HostPattern;

use super::Golden;
use crate::manifest::Manifest;
use crate::runtime::{GuestCode, Sandbox};
use crate::serving::Version;

impl Golden {
    /// Returns the clocks of which one must let the case pass, in milliseconds since the epoch. `None` is the real one.
    pub(super) fn clocks(&self) -> Vec<Option<u64>> {
        let created =
            self.message.iter().chain(self.messages.iter().flatten()).map(|message| message.created_at_ms).max();
        match (self.now_ms, created) {
            (None, Some(1..)) => vec![None, created],
            (now_ms, _) => vec![now_ms],
        }
    }

    pub(super) fn code(
        &self,
        sandbox: &Sandbox,
        version: &Version,
        clock: Option<u64>,
    ) -> Result<Arc<GuestCode>, String> {
        if version.as_written.is_none() && self.settings.is_empty() && clock.is_none() {
            return Ok(version.code.clone());
        }
        let Manifest { settings, grants, .. } = version.as_written.clone().unwrap_or_else(|| version.manifest.clone());
        let mut manifest = Manifest { settings, grants, ..version.manifest.clone() };
        manifest.settings.extend(self.settings.clone());
        // The case's own URLs stay allowed when the manifest's hosts change.
        for host in self.settings.values().filter_map(|value| origin(value)) {
            let bound = manifest.grants.secrets.values_mut().filter(|hosts| !hosts.is_empty());
            bound.chain([&mut manifest.grants.hosts]).for_each(|hosts| hosts.push(host.clone()));
        }
        let mut code = version.code.relink(sandbox, &manifest, sandbox.secrets.clone())?;
        code.setup.clock_start = clock.map(Duration::from_millis);
        Ok(Arc::new(code))
    }
}

fn origin(url: &str) -> Option<HostPattern> {
    let (scheme, rest) = url.split_once("://")?;
    HostPattern::parse(&format!("{scheme}://{}", rest.split(['/', '?']).next()?)).ok()
}
