//! The status of a plugin, as the admin API and the CLI show it.

use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};

use serde::Serialize;

use super::reload::Problem;
use super::serving::Plugin;

/// A plugin and its status on this relay.
#[derive(Clone, Debug, Serialize, utoipa::ToSchema)]
pub struct PluginInfo {
    pub name: String,
    pub file: String,
    /// The live version, or else the version that is loading or was rejected.
    pub digest: Option<String>,
    /// The version that was live before, if the plugin was reloaded.
    pub previous: Option<String>,
    pub topics: Vec<String>,
    pub hosts: Vec<String>,
    pub private_networks: Vec<String>,
    pub tcp: Vec<String>,
    /// As `BROKER/DESTINATION`.
    pub brokers: Vec<String>,
    /// Names only.
    pub secrets: Vec<String>,
    /// Names only.
    pub credentials: Vec<String>,
    /// The limits of one call. None if no version is live.
    pub limits: Option<LimitsInfo>,
    /// `live`, `canary` (a newer version gets a share of the calls), `parked`, `loading` or `bad`
    /// (rejected). The last two have no live version.
    pub state: &'static str,
    /// The canary version.
    pub canary: Option<CanaryInfo>,
    /// Why the file in the folder was rejected. If the state is `live`, the previous version is
    /// still in use.
    pub error: Option<String>,
    /// Milliseconds since the epoch.
    pub loaded_at_ms: Option<u64>,
    pub calls: u64,
    /// Calls that failed by the plugin's own fault.
    pub faults: u64,
    pub last_error: Option<String>,
}

/// The limits of one call, by its plugin's manifest.
#[derive(Clone, Debug, Serialize, utoipa::ToSchema)]
pub struct LimitsInfo {
    pub memory_bytes: u64,
    pub cpu_ms: u64,
    pub deadline_ms: u64,
    /// The most concurrent calls.
    pub concurrency: usize,
}

/// A canary version, with its calls and faults so far.
#[derive(Clone, Debug, Serialize, utoipa::ToSchema)]
pub struct CanaryInfo {
    pub digest: String,
    pub calls: u64,
    pub faults: u64,
}

impl PluginInfo {
    /// Describes a plugin that has a live version.
    pub(super) fn running(plugin: &Plugin) -> PluginInfo {
        let version = &plugin.version;
        let manifest = &version.manifest;
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        PluginInfo {
            name: version.name.to_string(),
            file: plugin.file.display().to_string(),
            digest: Some(version.digest().to_string()),
            previous: version.previous.get().map(|digest| digest.to_string()),
            topics: manifest.topics.iter().map(ToString::to_string).collect(),
            hosts: manifest.grants.hosts.iter().map(ToString::to_string).collect(),
            private_networks: manifest
                .grants
                .private_networks
                .iter()
                .map(ToString::to_string)
                .collect(),
            tcp: manifest.grants.tcp.iter().map(ToString::to_string).collect(),
            brokers: manifest.grants.broker_destinations(),
            secrets: manifest.grants.secrets.keys().cloned().collect(),
            credentials: manifest
                .grants
                .credentials
                .iter()
                .map(|grant| grant.name.clone())
                .collect(),
            limits: Some(LimitsInfo {
                memory_bytes: manifest.limits.memory,
                cpu_ms: ms(manifest.limits.cpu),
                deadline_ms: ms(manifest.limits.deadline),
                concurrency: plugin.concurrency,
            }),
            state: match (version.is_parked(), &plugin.canary) {
                (true, _) => "parked",
                (false, Some(_)) => "canary",
                (false, None) => "live",
            },
            canary: plugin.canary.as_ref().map(|canary| {
                let (calls, faults) = canary.progress.calls_and_faults();
                CanaryInfo { digest: canary.version.digest().to_string(), calls, faults }
            }),
            error: None,
            loaded_at_ms: plugin.loaded_at.duration_since(UNIX_EPOCH).ok().map(ms),
            calls: version.stats.calls.load(Ordering::Relaxed),
            faults: version.stats.faults.load(Ordering::Relaxed),
            last_error: version.stats.last_error(),
        }
    }

    /// Returns whether a version of the plugin gets messages.
    pub fn is_live(&self) -> bool {
        !matches!(self.state, "loading" | "bad")
    }

    /// Returns whether the plugin has no live version yet, and is loading.
    pub fn is_loading(&self) -> bool {
        self.state == "loading"
    }

    pub(super) fn rejected(name: String, Problem { file, digest, error }: Problem) -> PluginInfo {
        PluginInfo { state: "bad", error: Some(error), ..PluginInfo::loading(name, file, digest) }
    }

    pub(super) fn loading(name: String, file: String, digest: Option<String>) -> PluginInfo {
        PluginInfo {
            name,
            file,
            digest,
            previous: None,
            topics: vec![],
            hosts: vec![],
            private_networks: vec![],
            tcp: vec![],
            brokers: vec![],
            secrets: vec![],
            credentials: vec![],
            limits: None,
            state: "loading",
            canary: None,
            error: None,
            loaded_at_ms: None,
            calls: 0,
            faults: 0,
            last_error: None,
        }
    }
}
