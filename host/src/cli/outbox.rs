//! Opens the outboxes that the settings and `--outbox` select.

use std::path::Path;
use std::time::Duration;

use anyhow::{anyhow, bail};
use futures::future::join_all;
use outboxd_admin::operations::across::{Across, Target, Unavailable};
use outboxd_admin::operations::filter::IdPart;
use outboxd_admin::operations::find;
use outboxd_core::MessageId;
use outboxd_store::{Notify, OutboxAdmin, ServerOptions, Servers, Store, StoreError, StoreOptions};

use super::options::Global;
use super::output;
use super::settings::load_plain;
use crate::config::{Cluster, Config, DATABASE_DEFAULT, OutboxConfig, OutboxSource, WrongSettings};
use crate::daemon::{Watcher, outbox_options};

/// The longest wait for the first response of an outbox among several.
const PATIENCE: Duration = Duration::from_secs(5);
/// A relay's own timeout shrinks with its lease, but a command holds no lease and may count many messages.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(10);
/// Most unavailable outboxes that are named one by one.
const NAMED_MAX: usize = 10;

/// The selected outbox, if the settings can mean only one. A discovered one is completed without its query, so that it can
/// be inspected after its removal or while the query fails.
pub fn only(config: &Config) -> anyhow::Result<Option<OutboxConfig>> {
    Ok(match &config.outboxes[..] {
        [] => Some(config.single_outbox()),
        [OutboxSource::Fixed(outbox)] => Some((**outbox).clone()),
        [OutboxSource::Discovered(discovery)] => {
            discovery.only.as_deref().map(|name| discovery.outbox(name)).transpose().map_err(WrongSettings::one)?
        }
        _ => None,
    })
}

pub fn ambiguous(config: &Config, or_else: &str) -> anyhow::Error {
    let name = |source: &OutboxSource| match source {
        OutboxSource::Fixed(outbox) => outbox.name.clone(),
        OutboxSource::Discovered(_) => format!("{}/NAME", source.name()),
        OutboxSource::Citus(_) => format!("{}/SHARD", source.name()),
    };
    let names: Vec<String> = config.outboxes.iter().take(NAMED_MAX).map(name).collect();
    WrongSettings::one(format!("there are several outboxes; choose one with --outbox ({}){or_else}", names.join(", ")))
}

/// The selected entry, if it is the only one and is on Citus.
pub fn cluster(config: &Config) -> Option<&Cluster> {
    match &config.outboxes[..] {
        [OutboxSource::Citus(cluster)] => Some(&**cluster),
        _ => None,
    }
}

/// Returns the settings of the one outbox that a command applies to.
pub async fn one(global: &Global) -> anyhow::Result<(Config, OutboxConfig)> {
    let config = load_plain(global)?;
    if cluster(&config).is_some_and(|cluster| cluster.only.is_some()) {
        let (mut listed, warnings) = list_with_warnings(&config).await?;
        let failures = listed.unavailable.into_iter().map(|problem| problem.error);
        let problems: Vec<String> = warnings.into_iter().map(|(_, warning)| warning).chain(failures).collect();
        let shard = listed.targets.pop().ok_or_else(|| anyhow!(problems.join("; ")))?;
        return Ok((config, shard.handle));
    }
    let outbox = only(&config)?.ok_or_else(|| ambiguous(&config, ""))?;
    if outbox.discovered_as.is_some() {
        for problem in list(&config).await?.unavailable {
            output::note(&format!("relays may not deliver from {}: {}", outbox.name, problem.error));
        }
    }
    Ok((config, outbox))
}

/// Opens the outbox for a single command, which gets an error at once if the database is unavailable.
pub async fn connect(global: &Global) -> anyhow::Result<Store> {
    let (config, outbox) = one(global).await?;
    connect_to(global, &config, &outbox).await
}

pub async fn connect_to(global: &Global, config: &Config, outbox: &OutboxConfig) -> anyhow::Result<Store> {
    let is_here = |file: &str| Path::new(file).exists();
    // A new, empty outbox would be a misleading answer to somebody who stands in the wrong folder.
    if global.config.is_none()
        && outbox.database == DATABASE_DEFAULT
        && !is_here("outboxd.toml")
        && !is_here("outbox.db")
    {
        return Err(WrongSettings::one(
            "this folder holds neither outboxd.toml nor outbox.db; name the relay's configuration with --config or \
             OUTBOXD_CONFIG, or create an outbox here with \"outboxd migrate\"",
        ));
    }
    Ok(Store::connect(&options(config, outbox)?).await?)
}

pub fn options(config: &Config, outbox: &OutboxConfig) -> anyhow::Result<StoreOptions> {
    Ok(StoreOptions {
        notify: Notify::PollOnly,
        statement_timeout: STATEMENT_TIMEOUT,
        ..outbox_options(config, outbox)?
    })
}

/// Lists the outboxes of `[outboxes]`, and prints why rows of a query were skipped.
pub async fn list(config: &Config) -> anyhow::Result<Across<OutboxConfig>> {
    let (listed, warnings) = list_with_warnings(config).await?;
    warnings.iter().for_each(|(_, warning)| output::note(warning));
    Ok(listed)
}

/// A query that fails counts as an unavailable outbox with the name of its entry. Each warning follows the name of its
/// entry.
pub async fn list_with_warnings(config: &Config) -> anyhow::Result<(Across<OutboxConfig>, Vec<(&str, String)>)> {
    let watchers = config.outboxes.iter().map(|source| Watcher::new(config, source, |options| options));
    let watchers = watchers.collect::<anyhow::Result<Vec<Watcher>>>()?;
    let (mut listed, mut warnings) = (Across::new(vec![], vec![]), Vec::new());
    for (source, listing) in config.outboxes.iter().zip(join_all(watchers.iter().map(Watcher::list)).await) {
        let target = |handle: OutboxConfig| Target { name: handle.name.clone(), server: handle.server(), handle };
        match listing {
            Ok(listing) => {
                listed.targets.extend(listing.outboxes.into_iter().map(target));
                warnings.extend(listing.rejected.into_iter().map(|warning| (source.name(), warning)));
            }
            Err(error) => listed.unavailable.push(Unavailable { outbox: source.name().into(), error }),
        }
    }
    Ok((listed, warnings))
}

fn servers(config: &Config) -> Servers {
    Servers::new(ServerOptions { connections_max: config.connections_per_server, ..ServerOptions::default() })
}

/// Leaves out the outboxes whose database is unavailable. All are checked at once, within the connection budget, so that
/// those that hang cost one wait together. The command itself explains other errors better.
async fn drop_unavailable(config: &Config, listed: &mut Across<OutboxConfig>) {
    let servers = &servers(config);
    let check = |outbox: Target<OutboxConfig>| async move {
        let error = match options(config, &outbox.handle) {
            Ok(options) => servers.responds(&options, PATIENCE).await.err(),
            Err(_) => None,
        };
        (outbox, error)
    };
    for (outbox, error) in join_all(std::mem::take(&mut listed.targets).into_iter().map(check)).await {
        match error {
            Some(error @ StoreError::Unavailable(_)) => {
                listed.unavailable.push(Unavailable { outbox: outbox.name, error: error.to_string() });
            }
            _ => listed.targets.push(outbox),
        }
    }
}

/// Connects to the listed outboxes, within the connection budget. Each of them responds, and is another table.
pub async fn open(config: &Config, mut listed: Across<OutboxConfig>) -> Across<Store> {
    drop_unavailable(config, &mut listed).await;
    let servers = &servers(config);
    let connect = |outbox: OutboxConfig| async move {
        let options = options(config, &outbox).map_err(|error| StoreError::Broken(error.to_string()))?;
        servers.connect_as(&outbox.name, &options).await
    };
    listed.patience = Some(PATIENCE);
    // Each error is in `unavailable` too.
    let opened = listed.all(connect).await.unwrap_or_default();
    Across::new(opened, listed.unavailable)
}

/// Keeps the listed outboxes whose database responds and is writable, for commands that open connections of their own.
pub async fn responding(config: &Config, mut listed: Across<OutboxConfig>) -> Across<OutboxConfig> {
    drop_unavailable(config, &mut listed).await;
    let probe = |outbox: OutboxConfig| async move {
        let options = options(config, &outbox).map_err(|error| StoreError::Broken(error.to_string()))?;
        match outboxd_store::primary_url(&options).await {
            Err(error @ StoreError::Unavailable(_)) => Err(error),
            // The command itself explains other errors better.
            _ => Ok(()),
        }
    };
    listed.patience = Some(PATIENCE);
    let _ = listed.each(probe, |_, ()| {}).await;
    Across::new(listed.targets, listed.unavailable)
}

/// Opens all selected outboxes, for a command that reads. End it with [`note_unavailable`].
pub async fn all(global: &Global) -> anyhow::Result<Across<Store>> {
    let config = load_plain(global)?;
    let Some(outbox) = only(&config)? else { return Ok(open(&config, list(&config).await?).await) };
    let name = if config.outboxes.is_empty() { String::new() } else { outbox.name };
    Ok(Across::new(vec![Target { name, server: String::new(), handle: connect(global).await? }], vec![]))
}

pub fn note_unavailable(unavailable: &[Unavailable]) {
    for Unavailable { outbox, error } in unavailable.iter().take(NAMED_MAX) {
        output::note(&format!("{outbox} is left out: {error}"));
    }
    if unavailable.len() > NAMED_MAX {
        output::note(&format!("{} more are left out; \"outboxd stats\" lists them", unavailable.len() - NAMED_MAX));
    }
}

/// The store, if there is only one. Hints that need a count of all messages are left out for several.
pub fn alone(across: &Across<Store>) -> Option<&dyn OutboxAdmin> {
    match (&across.targets[..], &across.unavailable[..]) {
        ([target], []) => Some(&*target.handle.admin),
        _ => None,
    }
}

/// Finds the outbox of a message, and its full ID.
pub async fn locate(across: &mut Across<Store>, id: &IdPart) -> anyhow::Result<(Target<Store>, MessageId)> {
    if let Some(store) = alone(across) {
        return Ok((across.targets[0].clone(), find::one(store, id).await??));
    }
    let found = across.locate(id).await?;
    let missing =
        across.unavailable.first().map(|Unavailable { outbox, error }| format!("{outbox} was not searched: {error}"));
    match (&found[..], missing) {
        ([(one, first), (other, second), ..], _) => Err(anyhow!(
            "{id} fits several messages, among them {first} in {} and {second} in {}; pass the full ID, or --outbox",
            one.name,
            other.name
        )),
        ([(outbox, full)], Some(missing)) if id.whole().is_none() => {
            Err(anyhow!("{id} fits {full} in {}, but {missing}; pass the full ID, or --outbox", outbox.name))
        }
        ([found], _) => Ok(found.clone()),
        ([], None) => Err(anyhow!("no outbox has a message {id}")),
        ([], Some(missing)) => Err(anyhow!("message {id} was not found, but {missing}")),
    }
}

/// Fails if a change did not succeed in every outbox.
pub fn fail_for(failed: &[Unavailable]) -> anyhow::Result<()> {
    for Unavailable { outbox, error } in failed {
        output::note(&format!("{outbox}: {error}"));
    }
    match failed.len() {
        0 => Ok(()),
        count => bail!("outboxes that failed: {count}; the others are done"),
    }
}

/// Adds the name of the database to an error that came from the outbox.
pub fn with_database(global: &Global, error: anyhow::Error) -> anyhow::Error {
    let is_of_the_outbox =
        error.chain().any(|cause| cause.is::<StoreError>() || cause.is::<outboxd_admin::operations::bulk::Broken>());
    match load_plain(global).and_then(|config| only(&config)) {
        Ok(Some(outbox)) if is_of_the_outbox => error.context(outbox.described()),
        _ => error,
    }
}

/// The entries that `--outbox` selects as a whole, and that may get further outboxes.
pub fn discovering_entries(global: &Global) -> anyhow::Result<Vec<String>> {
    let config = load_plain(global)?;
    let discovering =
        config.outboxes.iter().filter(|source| matches!(source, outboxd_config::OutboxSource::Discovered(_)));
    let names = discovering.map(|source| source.name().to_owned());
    Ok(names
        .filter(|name| global.outbox.as_ref().is_some_and(|selected| selected == "*" || selected == name))
        .collect())
}
