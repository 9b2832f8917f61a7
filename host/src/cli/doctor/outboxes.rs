//! Checks every outbox of `[outboxes]`, and the queries and Citus clusters that list them.
//!
//! An outbox's *stamp* is the name of its environment, which is stored in its database. A relay
//! refuses an outbox with another environment's stamp. A discovered outbox without a stamp inherits
//! that of the others from the same query.

use std::collections::BTreeMap;
use std::time::Duration;

use outboxd_admin::operations::across::{Across, Named, Unavailable};
use outboxd_store::{Finding, OutboxError, Verdict, citus};

use super::database;
use super::manifests::PluginFolder;
use crate::cli::change::ChangeGuard;
use crate::cli::options::Global;
use crate::cli::outbox;
use outboxd_config::{Cluster, Config, LimitConfig, OutboxConfig, OutboxSource};
use outboxd_daemon::outbox_options;

const CHECK: &str = "outbox";

/// Returns the findings, sorted by outbox. Those about a query or a cluster have no outbox name.
/// `snapshot_max` is the age at which an open transaction's snapshot gets a warning.
pub async fn examine(
    global: &Global,
    config: &Config,
    limits: &BTreeMap<String, LimitConfig>,
    folder: &PluginFolder,
    snapshot_max: Duration,
) -> anyhow::Result<Vec<Named<Finding>>> {
    let (listed, rejections) = outbox::list_with_warnings(config).await?;

    // Check each outbox. One that can't be checked moves to `across.unavailable`.
    let mut across = outbox::keep_writable(config, listed).await;
    let examine = |outbox: OutboxConfig| async move {
        let options = outbox_options(config, &outbox)
            .map_err(|error| OutboxError::broken(error.to_string()))?;
        database::examine(options, config, folder, &folder.features(&outbox, limits), snapshot_max)
            .await
    };
    // This is sorted by outbox, and each element's `handle` has that outbox's findings.
    let examined = across.all(examine).await.unwrap_or_default();
    let findings_of =
        |name: &str| match examined.binary_search_by(|outbox| outbox.name.as_str().cmp(name)) {
            Ok(index) => &examined[index].handle[..],
            Err(_) => &[][..],
        };

    let mut findings = inherited_stamps(global, &across).await?;
    // An outbox that is itself stamped with another environment already has this finding, so drop
    // the duplicate.
    findings.retain(|inherited| {
        findings_of(&inherited.outbox).iter().all(|finding| finding.check != inherited.item.check)
    });

    // Check the queries and clusters. Each rejection says why a row or a shard that an entry of
    // `[outboxes]` has listed is not used as an outbox.
    for (entry, found) in rejections {
        let item = match config.outboxes.iter().find(|source| source.name() == entry) {
            Some(OutboxSource::Citus(_)) => {
                Finding::fail("shards", found, "relays deliver from the other shards only")
            }
            _ => Finding::warn("discovery", found, "check the query and its table"),
        };
        findings.push(Named { outbox: String::new(), item });
    }
    for source in &config.outboxes {
        if let OutboxSource::Citus(cluster) = source {
            let found = examine_cluster(config, cluster, folder).await?;
            findings.extend(found.into_iter().map(|item| Named { outbox: String::new(), item }));
        }
    }

    // Open the outboxes that have no failure, which detects two names for the same table. Report
    // those together with the ones that were unavailable before.
    across.targets.retain(|outbox| {
        findings_of(&outbox.name).iter().all(|finding| finding.verdict != Verdict::Fail)
    });
    for Unavailable { outbox, error } in outbox::open(config, across).await.unavailable {
        findings.push(Named {
            outbox,
            item: Finding::fail(
                CHECK,
                error,
                "fix it: relays deliver from the other outboxes only",
            ),
        });
    }
    for outbox in examined {
        findings.extend(
            outbox.handle.into_iter().map(|item| Named { outbox: outbox.name.clone(), item }),
        );
    }
    findings.sort_by(|a, b| a.outbox.cmp(&b.outbox));
    Ok(findings)
}

/// Reports the discovered outboxes that a relay would refuse because other outboxes from the same
/// query are stamped with another environment.
async fn inherited_stamps(
    global: &Global,
    outboxes: &Across<OutboxConfig>,
) -> anyhow::Result<Vec<Named<Finding>>> {
    let guard = ChangeGuard::new(global)?;
    if guard.config.environment.is_none() {
        return Ok(Vec::new());
    }
    let mut findings = Vec::new();
    for outbox in &outboxes.targets {
        if let Some(other_stamp) = guard.inherited_owner(&outbox.handle).await?.other() {
            findings.push(Named {
                outbox: outbox.name.clone(),
                item: database::other_environment(
                    &other_stamp,
                    guard.config.environment.as_deref(),
                ),
            });
        }
    }
    Ok(findings)
}

/// Checks what applies to a whole Citus cluster: co-location, and that no schedule publishes to it.
async fn examine_cluster(
    config: &Config,
    cluster: &Cluster,
    folder: &PluginFolder,
) -> anyhow::Result<Vec<Finding>> {
    let options = outbox_options(config, &cluster.coordinator)?;
    let colocation = citus::examine_cluster(&options, &cluster.colocate_with).await;
    let mut findings =
        vec![colocation.unwrap_or_else(|error| Finding::unknown("co-location", &error))];
    for schedule in folder.plugins.iter().flat_map(|manifest| &manifest.schedules) {
        // A schedule names an entry of `[outboxes]`, or one of its outboxes as `ENTRY/NAME`.
        let entry = schedule.outbox.as_deref().and_then(|outbox| outbox.split('/').next());
        if entry == Some(cluster.coordinator.name.as_str()) {
            let found = format!(
                "{:?} is not published: outboxd does not support schedules on Citus",
                schedule.name
            );
            findings.push(Finding::fail("schedules", found, "name another outbox in it"));
        }
    }
    Ok(findings)
}
