//! Finds and opens the outboxes that the configuration and `--outbox` select.
//!
//! Several outboxes are returned as an `Across`. Its `targets` are the outboxes that can be used,
//! and `unavailable` has an error for each of the others, so that one failing database doesn't stop
//! a command. Each `Target` has an outbox's name and a `handle`, which is its configuration until
//! it is opened, and then its store. Commands that change an outbox go through `change.rs`.

use std::path::Path;
use std::time::Duration;

use anyhow::{anyhow, bail};
use futures::future::join_all;
use outboxd_admin::operations::across::{Across, Target, Unavailable};
use outboxd_admin::operations::filter::IdPart;
use outboxd_admin::operations::find;
use outboxd_core::MessageId;
use outboxd_store::{
    Notify, OutboxAdmin, OutboxError, ServerOptions, Servers, Store, StoreOptions,
};

use super::options::Global;
use super::output;
use super::settings::load_for_command;
use outboxd_config::{
    Cluster, Config, DATABASE_DEFAULT, OutboxConfig, OutboxSource, WrongSettings,
};
use outboxd_daemon::{Watcher, outbox_options};

/// How long to wait for each of several outboxes to respond before it counts as unavailable.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// A relay's own timeout shrinks with its lease, but a command holds no lease and may count many
/// messages.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(10);
/// The most outboxes that an error or a note lists by name.
const NAMES_SHOWN_MAX: usize = 10;

/// Returns the outbox if the settings select exactly one, without any I/O. A discovered outbox is
/// built from its name without running the query, so you can inspect it after it was removed or
/// while the query fails.
pub fn single_selected(config: &Config) -> anyhow::Result<Option<OutboxConfig>> {
    Ok(match &config.outboxes[..] {
        // Without `[outboxes]`, the settings name a single database.
        [] => Some(config.single_outbox()),
        [OutboxSource::Fixed(outbox)] => Some((**outbox).clone()),
        // `only` is set if `--outbox` names one of the outboxes that the query discovers.
        [OutboxSource::Discovered(discovery)] => match discovery.only.as_deref() {
            Some(name) => Some(discovery.outbox(name).map_err(WrongSettings::one)?),
            None => None,
        },
        _ => None,
    })
}

/// The error for a command that needs one outbox when there are several. `alternative` is appended
/// to the advice.
pub fn ambiguous_error(config: &Config, alternative: &str) -> anyhow::Error {
    let name = |source: &OutboxSource| match source {
        OutboxSource::Fixed(outbox) => outbox.name.clone(),
        OutboxSource::Discovered(_) => format!("{}/NAME", source.name()),
        OutboxSource::Citus(_) => format!("{}/SHARD", source.name()),
    };
    let names: Vec<String> = config.outboxes.iter().take(NAMES_SHOWN_MAX).map(name).collect();
    WrongSettings::one(format!(
        "there are several outboxes; choose one with --outbox ({}){alternative}",
        names.join(", ")
    ))
}

/// Returns the Citus cluster, if it is the only selected entry of `[outboxes]`.
pub fn citus_cluster(config: &Config) -> Option<&Cluster> {
    match &config.outboxes[..] {
        [OutboxSource::Citus(cluster)] => Some(&**cluster),
        _ => None,
    }
}

/// Reads the configuration, and returns it with the one outbox that the command applies to. Fails
/// if there are several.
pub async fn require_single(global: &Global) -> anyhow::Result<(Config, OutboxConfig)> {
    let config = load_for_command(global)?;
    let is_one_shard = citus_cluster(&config).is_some_and(|cluster| cluster.only.is_some());
    if is_one_shard {
        // Only the cluster knows where the shard is. If it lists none, its problems say why.
        let (mut listed, warnings) = list_with_warnings(&config).await?;
        let failures = listed.unavailable.into_iter().map(|problem| problem.error);
        let problems: Vec<String> =
            warnings.into_iter().map(|(_, warning)| warning).chain(failures).collect();
        let shard = listed.targets.pop().ok_or_else(|| anyhow!(problems.join("; ")))?;
        return Ok((config, shard.handle));
    }
    let outbox = single_selected(&config)?.ok_or_else(|| ambiguous_error(&config, ""))?;
    if outbox.discovered_as.is_some() {
        // The command works without the discovery query, but relays don't, so warn if that fails.
        for problem in list(&config).await?.unavailable {
            output::note(&format!(
                "relays may not deliver from {}: {}",
                outbox.name, problem.error
            ));
        }
    }
    Ok((config, outbox))
}

/// Opens the outbox for a single command, which gets an error at once if the database is
/// unavailable.
pub async fn connect(global: &Global) -> anyhow::Result<Store> {
    let (config, outbox) = require_single(global).await?;
    let store = connect_to(global, &config, &outbox).await?;
    require_current_schema(&*store.admin).await?;
    Ok(store)
}

/// Fails if the outbox's schema is too old or too new for this binary. If the version can't be read
/// for a permanent reason, such as a missing outbox, the command itself explains that better.
pub async fn require_current_schema(store: &dyn OutboxAdmin) -> Result<(), OutboxError> {
    match store.schema_error().await {
        Ok(Some(error)) => Err(error),
        Err(error) if error.is_temporary() => Err(error),
        _ => Ok(()),
    }
}

pub async fn connect_to(
    global: &Global,
    config: &Config,
    outbox: &OutboxConfig,
) -> anyhow::Result<Store> {
    let exists = |file: &str| Path::new(file).exists();
    // The user is probably in the wrong folder, and a new, empty outbox would mislead them.
    if global.config.is_none()
        && outbox.database == DATABASE_DEFAULT
        && !exists("outboxd.toml")
        && !exists("outbox.db")
    {
        return Err(WrongSettings::one(
            "this folder holds neither outboxd.toml nor outbox.db; name the relay's configuration with --config or \
             OUTBOXD_CONFIG, or create an outbox here with \"outboxd migrate\"",
        ));
    }
    Ok(Store::connect(&command_options(config, outbox)?).await?)
}

/// Returns the store options for a command, which doesn't listen for notifications.
pub fn command_options(config: &Config, outbox: &OutboxConfig) -> anyhow::Result<StoreOptions> {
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

/// Lists the outboxes of `[outboxes]`, and returns the warnings as pairs of an entry's name and a
/// message. An entry whose query fails counts as one unavailable outbox.
pub async fn list_with_warnings(
    config: &Config,
) -> anyhow::Result<(Across<OutboxConfig>, Vec<(&str, String)>)> {
    // A `Watcher` lists the outboxes of one entry. It gets the store options unchanged.
    let watchers =
        config.outboxes.iter().map(|source| Watcher::new(config, source, |options| options));
    let watchers = watchers.collect::<anyhow::Result<Vec<Watcher>>>()?;
    let mut listed = Across::new(vec![], vec![]);
    let mut warnings = Vec::new();
    let listings = join_all(watchers.iter().map(Watcher::list)).await;
    for (source, listing) in config.outboxes.iter().zip(listings) {
        let target = |handle: OutboxConfig| Target {
            name: handle.name.clone(),
            server: handle.server(),
            handle,
        };
        match listing {
            Ok(listing) => {
                listed.targets.extend(listing.outboxes.into_iter().map(target));
                warnings
                    .extend(listing.rejected.into_iter().map(|warning| (source.name(), warning)));
            }
            Err(error) => {
                listed.unavailable.push(Unavailable { outbox: source.name().into(), error })
            }
        }
    }
    Ok((listed, warnings))
}

/// Returns a budget of connections for each database server, which its outboxes share.
fn servers(config: &Config) -> Servers {
    Servers::new(ServerOptions {
        connections_max: config.connections_per_server,
        ..ServerOptions::default()
    })
}

/// Moves the outboxes whose database doesn't respond to `unavailable`. They are checked
/// concurrently, within the connection limit, so that several hanging databases cost only one
/// timeout. Other errors are left for the command, which explains them better.
async fn drop_unavailable(config: &Config, listed: &mut Across<OutboxConfig>) {
    let servers = &servers(config);
    let check = |outbox: Target<OutboxConfig>| async move {
        let error = match command_options(config, &outbox.handle) {
            Ok(options) => servers.responds(&options, RESPONSE_TIMEOUT).await.err(),
            Err(_) => None,
        };
        (outbox, error)
    };
    for (outbox, error) in
        join_all(std::mem::take(&mut listed.targets).into_iter().map(check)).await
    {
        match error {
            Some(error) if error.is_unavailable() => {
                listed
                    .unavailable
                    .push(Unavailable { outbox: outbox.name, error: error.to_string() });
            }
            _ => listed.targets.push(outbox),
        }
    }
}

/// Connects to the listed outboxes, within the connection limit. An outbox becomes unavailable if
/// it doesn't respond, or if it is a second name for the same table.
pub async fn open(config: &Config, mut listed: Across<OutboxConfig>) -> Across<Store> {
    drop_unavailable(config, &mut listed).await;
    let servers = &servers(config);
    let connect = |outbox: OutboxConfig| async move {
        let options = command_options(config, &outbox)
            .map_err(|error| OutboxError::broken(error.to_string()))?;
        servers.connect_as(&outbox.name, &options).await
    };
    listed.patience = Some(RESPONSE_TIMEOUT);
    // `all` connects to each outbox, with `patience` as its timeout. Its error can be ignored,
    // because it moves every outbox that fails to `unavailable`.
    let opened = listed.all(connect).await.unwrap_or_default();
    Across::new(opened, listed.unavailable)
}

/// Keeps the listed outboxes whose database responds and is writable, for commands that open
/// connections of their own.
pub async fn keep_writable(
    config: &Config,
    mut listed: Across<OutboxConfig>,
) -> Across<OutboxConfig> {
    drop_unavailable(config, &mut listed).await;
    let probe = |outbox: OutboxConfig| async move {
        let options = command_options(config, &outbox)
            .map_err(|error| OutboxError::broken(error.to_string()))?;
        // A server that is read-only counts as unavailable here.
        match outboxd_store::find_primary(&options).await {
            Err(error) if error.is_unavailable() => Err(error),
            // The command itself explains other errors better.
            _ => Ok(()),
        }
    };
    listed.patience = Some(RESPONSE_TIMEOUT);
    // As in `open`, the outboxes that fail move to `unavailable`.
    let _ = listed.each(probe, |_, ()| {}).await;
    Across::new(listed.targets, listed.unavailable)
}

/// Opens all selected outboxes, for a command that only reads. The command should call
/// [`note_unavailable`] afterwards.
pub async fn open_all(global: &Global) -> anyhow::Result<Across<Store>> {
    let config = load_for_command(global)?;
    let Some(outbox) = single_selected(&config)? else {
        let listed = list(&config).await?;
        let mut opened = open(&config, listed).await;
        let check = |store: Store| async move { require_current_schema(&*store.admin).await };
        opened.patience = Some(RESPONSE_TIMEOUT);
        // As in `open`, the outboxes that fail move to `unavailable`.
        let _ = opened.each(check, |_, ()| {}).await;
        return Ok(Across::new(opened.targets, opened.unavailable));
    };
    // An outbox has a name only if it comes from `[outboxes]`.
    let name = if config.outboxes.is_empty() { String::new() } else { outbox.name };
    Ok(Across::new(
        vec![Target { name, server: String::new(), handle: connect(global).await? }],
        vec![],
    ))
}

/// Tells the user which outboxes are missing from the result.
pub fn note_unavailable(unavailable: &[Unavailable]) {
    for Unavailable { outbox, error } in unavailable.iter().take(NAMES_SHOWN_MAX) {
        output::note(&format!("{outbox} is left out: {error}"));
    }
    if unavailable.len() > NAMES_SHOWN_MAX {
        output::note(&format!(
            "{} more are left out; \"outboxd stats\" lists them",
            unavailable.len() - NAMES_SHOWN_MAX
        ));
    }
}

/// Returns the store if there is exactly one outbox. Commands use this for hints that would be too
/// expensive for several outboxes, because they count all messages.
pub fn single_store(across: &Across<Store>) -> Option<&dyn OutboxAdmin> {
    match (&across.targets[..], &across.unavailable[..]) {
        ([target], []) => Some(&*target.handle.admin),
        _ => None,
    }
}

/// Finds the outbox of a message, and its full ID.
pub async fn locate_message(
    across: &mut Across<Store>,
    id: &IdPart,
) -> anyhow::Result<(Target<Store>, MessageId)> {
    if let Some(store) = single_store(across) {
        // This fails if the store does, and also unless exactly one message matches.
        return Ok((across.targets[0].clone(), find::one(store, id).await??));
    }
    let found = across.locate(id).await?;
    let unsearched = across
        .unavailable
        .first()
        .map(|Unavailable { outbox, error }| format!("{outbox} was not searched: {error}"));
    match (&found[..], unsearched) {
        ([(first_outbox, first), (second_outbox, second), ..], _) => Err(anyhow!(
            "{id} fits several messages, among them {first} in {} and {second} in {}; pass the full ID, or --outbox",
            first_outbox.name,
            second_outbox.name
        )),
        // A shortened ID may also match a message in the outbox that was not searched.
        ([(outbox, full)], Some(unsearched)) if id.whole().is_none() => Err(anyhow!(
            "{id} fits {full} in {}, but {unsearched}; pass the full ID, or --outbox",
            outbox.name
        )),
        ([found], _) => Ok(found.clone()),
        ([], None) => Err(anyhow!("no outbox has a message {id}")),
        ([], Some(unsearched)) => Err(anyhow!("message {id} was not found, but {unsearched}")),
    }
}

/// Prints each outbox's error, and fails if there is any.
pub fn fail_if_any(failed: &[Unavailable]) -> anyhow::Result<()> {
    for Unavailable { outbox, error } in failed {
        output::note(&format!("{outbox}: {error}"));
    }
    match failed.len() {
        0 => Ok(()),
        count => bail!("outboxes that failed: {count}; the others are done"),
    }
}

/// Adds the name of the database to an error that came from the outbox.
pub fn add_database_context(global: &Global, error: anyhow::Error) -> anyhow::Error {
    let is_store_error = error.chain().any(|cause| {
        cause.is::<OutboxError>() || cause.is::<outboxd_admin::operations::bulk::ChangeError>()
    });
    match load_for_command(global).and_then(|config| single_selected(&config)) {
        Ok(Some(outbox)) if is_store_error => error.context(outbox.described()),
        _ => error,
    }
}

/// Returns the names of the entries with a discovery query that `--outbox` selects as a whole.
/// Their queries may find more outboxes later.
pub fn discovering_entries(global: &Global) -> anyhow::Result<Vec<String>> {
    let config = load_for_command(global)?;
    let is_selected = |name: &str| {
        global.outbox.as_deref().is_some_and(|selected| selected == "*" || selected == name)
    };
    let entries =
        config.outboxes.iter().filter(|source| matches!(source, OutboxSource::Discovered(_)));
    Ok(entries.map(|entry| entry.name().to_owned()).filter(|name| is_selected(name)).collect())
}
