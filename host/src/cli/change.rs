//! Opens outboxes for the commands that change them, and keeps those commands away from the
//! outboxes of other environments.
//!
//! An outbox can be *stamped* with the name of the environment that it belongs to, such as
//! `production`. [`Owner`] says whether that is ours, another one, or none. If the configuration
//! names an environment, a command refuses to change an outbox that belongs to another, whichever
//! setting supplied the URL.
//!
//! An entry of `[outboxes]` can have a query that *discovers* outboxes, which are named
//! `ENTRY/NAME`. Those of one entry are *siblings*, and one without a stamp inherits its siblings'
//! owner.

use std::collections::BTreeMap;

use anyhow::{Context as _, anyhow};
use outboxd_admin::operations::OperationError;
use outboxd_admin::operations::across::{Across, Target, Unavailable};
use outboxd_admin::operations::environment::{Owner, refusal};
use outboxd_admin::operations::filter::IdPart;
use outboxd_core::MessageId;
use outboxd_store::{OutboxAdmin, OutboxError, Store};
use tokio::sync::Mutex;

use super::options::Global;
use super::settings::load_for_command;
use super::{outbox, output};
use outboxd_config::{Config, OutboxConfig, WrongSettings};

/// What a command does to an outbox, which decides what is checked before it runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// It only reads, so the owner is not checked.
    None,
    Reversible,
    /// It deletes, discards or resends messages, or stops relays. So the command first prints which
    /// database it uses.
    Destructive,
}

impl Effect {
    pub fn destructive_unless(is_dry_run: bool) -> Effect {
        if is_dry_run { Effect::None } else { Effect::Destructive }
    }
}

/// Opens outboxes and checks their owner.
pub struct ChangeGuard<'a> {
    global: &'a Global,
    pub config: Config,
    /// The owner that discovered outboxes inherit, for each entry of `[outboxes]`. It is read only
    /// once, so that a command's own changes don't affect it.
    inherited_owners: Mutex<BTreeMap<String, Owner>>,
}

impl ChangeGuard<'_> {
    pub fn new(global: &Global) -> anyhow::Result<ChangeGuard<'_>> {
        Ok(ChangeGuard::with_config(global, load_for_command(global)?))
    }

    pub fn with_config(global: &Global, config: Config) -> ChangeGuard<'_> {
        ChangeGuard { global, config, inherited_owners: Mutex::default() }
    }

    /// Like [`Self::open_selected`], but refuses to open several outboxes unless `--outbox` asks
    /// for that.
    pub async fn open_explicitly_selected(&self) -> anyhow::Result<Across<(OutboxConfig, Store)>> {
        let has_several = outbox::single_selected(&self.config)?.is_none();
        if has_several && self.global.outbox.is_none() {
            return Err(outbox::ambiguous_error(&self.config, ", or change all with --outbox '*'"));
        }
        self.open_selected().await
    }

    /// Opens the outboxes that the settings select. Each is a [`Target`], whose `handle` has its
    /// configuration and its store. If the settings select exactly one, its name is left empty.
    async fn open_selected(&self) -> anyhow::Result<Across<(OutboxConfig, Store)>> {
        if outbox::single_selected(&self.config)?.is_some() {
            let only = Target {
                name: String::new(),
                server: String::new(),
                handle: self.open_one().await?,
            };
            return Ok(Across::new(vec![only], vec![]));
        }
        // Opening replaces each outbox's configuration with its store, so keep a copy of the
        // former.
        let listed = outbox::list(&self.config).await?;
        let configs = BTreeMap::from_iter(
            listed.targets.iter().map(|target| (target.name.clone(), target.handle.clone())),
        );
        let Across { targets, unavailable, .. } = outbox::open(&self.config, listed).await;
        let targets = targets.into_iter().map(|Target { name, server, handle: store }| Target {
            handle: (configs[&name].clone(), store),
            name,
            server,
        });
        Ok(Across::new(targets.collect(), unavailable))
    }

    async fn open_one(&self) -> anyhow::Result<(OutboxConfig, Store)> {
        let (config, outbox_config) = outbox::require_single(self.global).await?;
        let store = outbox::connect_to(self.global, &config, &outbox_config).await?;
        Ok((outbox_config, store))
    }

    /// Returns the outbox's owner, from its own stamp or else from its siblings' stamps.
    pub async fn owner(
        &self,
        outbox_config: &OutboxConfig,
        store: &dyn OutboxAdmin,
    ) -> anyhow::Result<Owner> {
        match Owner::read(store, self.config.environment.as_deref()).await? {
            Owner::Nobody => self.inherited_owner(outbox_config).await,
            owner => Ok(owner),
        }
    }

    /// Returns the owner that a discovered outbox inherits from its siblings. Other outboxes
    /// inherit none. Siblings that can't be read are left out.
    pub async fn inherited_owner(&self, outbox_config: &OutboxConfig) -> anyhow::Result<Owner> {
        if outbox_config.discovered_as.is_none() {
            return Ok(Owner::Nobody);
        }
        let Some((entry, _)) = outbox_config.name.split_once('/') else { return Ok(Owner::Nobody) };
        let mut cache = self.inherited_owners.lock().await;
        if !cache.contains_key(entry) {
            // Select the whole entry, as `--outbox ENTRY` does.
            let config =
                load_for_command(&Global { outbox: Some(entry.into()), ..self.global.clone() })?;
            let (listed, _warnings) = outbox::list_with_warnings(&config).await?;
            let mut siblings = outbox::open(&config, listed).await;
            let environment = config.environment.as_deref();
            let results = siblings
                .all(|store: Store| async move { Owner::read(&*store.admin, environment).await })
                .await
                .unwrap_or_default();
            let owners = results.iter().map(|Target { handle: owner, .. }| owner);
            cache.insert(entry.into(), Owner::inherited(owners));
        }
        Ok(cache[entry].clone())
    }

    /// Fails if the command would change an outbox of another environment. Before a destructive
    /// change, it also prints the database's name.
    async fn check_owner(
        &self,
        outbox_config: &OutboxConfig,
        store: &dyn OutboxAdmin,
        effect: Effect,
    ) -> anyhow::Result<()> {
        let environment = self.config.environment.as_deref();
        if effect != Effect::None
            && environment.is_some()
            && let Owner::Other(stamp) = self.owner(outbox_config, store).await?
        {
            return Err(refusal(&stamp, environment).into());
        }
        if effect == Effect::Destructive {
            note_database(outbox_config);
        }
        Ok(())
    }

    /// Fails if a discovered outbox's siblings belong to another environment.
    pub async fn check_siblings(&self, outbox_config: &OutboxConfig) -> anyhow::Result<()> {
        let Some(environment) = self.config.environment.as_deref() else { return Ok(()) };
        let Owner::Other(stamp) = self.inherited_owner(outbox_config).await? else { return Ok(()) };
        Err(refusal(&stamp, Some(environment)).into())
    }

    /// Checks the owner for `publish` and `migrate`, which open their own connections.
    ///
    /// If the stamp can't be read, that is an error only when the server is unavailable or locked.
    /// Other errors are ignored: the command itself explains a missing outbox, and a producer's
    /// role may lack the privilege to read the stamp.
    pub async fn check_owner_if_readable(
        &self,
        outbox_config: &OutboxConfig,
    ) -> anyhow::Result<()> {
        let Some(environment) = self.config.environment.as_deref() else { return Ok(()) };
        let store = Store::connect(&outbox::command_options(&self.config, outbox_config)?).await?;
        match self.owner(outbox_config, &*store.admin).await {
            Ok(Owner::Other(stamp)) => {
                Err(refusal(&stamp, Some(environment))).context("nothing was changed")
            }
            Ok(_) => Ok(()),
            Err(error) => {
                // SQLite reports a missing file as unavailable, but that is only a missing outbox.
                let is_sqlite = outbox_config.server().is_empty();
                let is_temporary = error.downcast_ref().is_some_and(OutboxError::is_temporary);
                if is_temporary && !is_sqlite { Err(error) } else { Ok(()) }
            }
        }
    }
}

/// Prints which table and database the command is about to change.
pub fn note_database(outbox_config: &OutboxConfig) {
    output::note(&format!(
        "this changes table {} in {}",
        outbox_config.table,
        outbox_config.described()
    ));
}

/// Opens the one outbox that a command changes.
pub async fn open_store(global: &Global, effect: Effect) -> anyhow::Result<Store> {
    let guard = ChangeGuard::new(global)?;
    let (outbox_config, store) = guard.open_one().await?;
    outbox::require_current_schema(&*store.admin).await?;
    guard.check_owner(&outbox_config, &*store.admin, effect).await?;
    Ok(store)
}

/// Runs `work` on each selected outbox, after checking its owner and its schema's version.
pub async fn for_each_outbox(
    global: &Global,
    effect: Effect,
    work: impl AsyncFn(&dyn OutboxAdmin) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    for_each_checked_by(global, effect, outbox::require_current_schema, work).await
}

/// Like [`for_each_outbox`], for the stamps, which `migrate` checks before it upgrades an outbox.
pub async fn for_each_outbox_of_any_version(
    global: &Global,
    effect: Effect,
    work: impl AsyncFn(&dyn OutboxAdmin) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    for_each_checked_by(global, effect, async |_| Ok(()), work).await
}

async fn for_each_checked_by(
    global: &Global,
    effect: Effect,
    check_schema: impl AsyncFn(&dyn OutboxAdmin) -> Result<(), OutboxError>,
    work: impl AsyncFn(&dyn OutboxAdmin) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let guard = ChangeGuard::new(global)?;
    let check_and_work = async |outbox_config: &OutboxConfig, store: &dyn OutboxAdmin| {
        check_schema(store).await?;
        guard.check_owner(outbox_config, store, effect).await?;
        work(store).await
    };
    run_sequentially(guard.open_explicitly_selected().await?, check_and_work).await
}

/// Runs `work` on one outbox after another, and prints each one's name above its output. A failure
/// in one outbox doesn't stop the others, and is reported at the end.
pub async fn run_sequentially(
    outboxes: Across<(OutboxConfig, Store)>,
    work: impl AsyncFn(&OutboxConfig, &dyn OutboxAdmin) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    // The outboxes that could not be opened have failed already.
    let Across { targets, unavailable: mut failed, .. } = outboxes;
    for Target { name, handle: (outbox_config, store), .. } in targets {
        // An outbox without a name is the only one.
        if name.is_empty() {
            return work(&outbox_config, &*store.admin).await;
        }
        output::line(format!("{name}:"));
        if let Err(error) = work(&outbox_config, &*store.admin).await {
            failed.push(Unavailable { outbox: name, error: format!("{error:#}") });
        }
    }
    outbox::fail_if_any(&failed)
}

/// Finds the messages whose full or shortened IDs are `parts`. Then it runs `work` on each outbox
/// that contains some of them, with their full IDs.
pub async fn for_message_ids(
    global: &Global,
    effect: Effect,
    parts: &[IdPart],
    work: impl AsyncFn(&dyn OutboxAdmin, Vec<MessageId>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let guard = ChangeGuard::new(global)?;
    // An ID identifies its outbox, so `--outbox` is not required.
    let Across { targets, unavailable, .. } = guard.open_selected().await?;
    let stores = targets.iter().map(|Target { name, server, handle: (_, store) }| Target {
        name: name.clone(),
        server: server.clone(),
        handle: store.clone(),
    });
    let mut stores = Across::new(stores.collect(), unavailable);
    let mut ids_by_outbox = BTreeMap::<String, Vec<MessageId>>::new();
    for part in parts {
        let (target, id) = outbox::locate_message(&mut stores, part).await?;
        ids_by_outbox.entry(target.name).or_default().push(id);
    }

    // A failure in one outbox doesn't stop the others. The first error is returned at the end.
    let mut result = Ok(());
    for Target { name, handle: (outbox_config, store), .. } in targets {
        let Some(ids) = ids_by_outbox.remove(&name) else { continue };
        let has_named_outboxes = !guard.config.outboxes.is_empty();
        if has_named_outboxes {
            output::line(format!("{}:", outbox_config.name));
        }
        let check_and_work = async {
            outbox::require_current_schema(&*store.admin).await?;
            guard.check_owner(&outbox_config, &*store.admin, effect).await?;
            work(&*store.admin, ids).await
        };
        result = result.and(check_and_work.await);
    }
    result
}

/// Converts an operation's error into a command's. An invalid request gets exit code 2.
pub fn command_error(error: OperationError) -> anyhow::Error {
    match error {
        OperationError::Invalid(why) => WrongSettings::one(why),
        OperationError::NotFound(why) | OperationError::Conflict(why) => anyhow!(why),
        OperationError::Store(error) => error.into(),
    }
}
