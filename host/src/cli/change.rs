//! Opens outboxes for the commands that change them, and keeps those commands away from the
//! outboxes of other environments.
//!
//! An outbox can be *stamped* with the name of an environment, such as `production`, which is then
//! its *owner*. If the configuration names an environment, a command refuses to change an outbox
//! that has another owner, whichever setting supplied the URL.
//!
//! A *tenant* is an outbox that a discovery query has found, and its *siblings* are the other
//! outboxes from the same query. A tenant without a stamp inherits its siblings' owner.

use std::collections::BTreeMap;

use anyhow::{Context as _, anyhow};
use outboxd_admin::operations::OperationError;
use outboxd_admin::operations::across::{Across, Target, Unavailable};
use outboxd_admin::operations::environment::{Owner, refusal};
use outboxd_admin::operations::filter::IdPart;
use outboxd_core::MessageId;
use outboxd_store::{OutboxAdmin, Store, StoreError};
use tokio::sync::Mutex;

use super::options::Global;
use super::settings::load_for_command;
use super::{outbox, output};
use crate::config::{Config, OutboxConfig, WrongSettings};

/// What a command does to an outbox, which decides what is checked before it runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// It only reads, so the owner is not checked.
    None,
    Reversible,
    /// It deletes, discards or resends messages, so the command first prints which database it
    /// uses.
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
    /// The owner that tenants inherit, for each entry of `[outboxes]`. It is read only once, so
    /// that a command's own changes don't affect it.
    inherited_owners: Mutex<BTreeMap<String, Owner>>,
}

impl ChangeGuard<'_> {
    pub fn new(global: &Global) -> anyhow::Result<ChangeGuard<'_>> {
        Ok(ChangeGuard { global, config: load_for_command(global)?, inherited_owners: Mutex::default() })
    }

    /// Opens the outboxes to change. There are several only if `--outbox` asks for that.
    pub async fn open_selected(&self) -> anyhow::Result<Across<(OutboxConfig, Store)>> {
        if outbox::single_selected(&self.config)?.is_none() && self.global.outbox.is_none() {
            return Err(outbox::ambiguous_error(&self.config, ", or change all with --outbox '*'"));
        }
        self.open_all().await
    }

    /// Opens every selected outbox. If the settings select exactly one, its name is left empty.
    async fn open_all(&self) -> anyhow::Result<Across<(OutboxConfig, Store)>> {
        if outbox::single_selected(&self.config)?.is_some() {
            let handle = self.open_one().await?;
            return Ok(Across::new(vec![Target { name: String::new(), server: String::new(), handle }], vec![]));
        }
        let listed = outbox::list(&self.config).await?;
        let settings =
            BTreeMap::from_iter(listed.targets.iter().map(|target| (target.name.clone(), target.handle.clone())));
        let Across { targets, unavailable, .. } = outbox::open(&self.config, listed).await;
        let targets = targets.into_iter().map(|Target { name, server, handle }| Target {
            handle: (settings[&name].clone(), handle),
            name,
            server,
        });
        Ok(Across::new(targets.collect(), unavailable))
    }

    async fn open_one(&self) -> anyhow::Result<(OutboxConfig, Store)> {
        let (config, outbox) = outbox::require_single(self.global).await?;
        let store = outbox::connect_to(self.global, &config, &outbox).await?;
        Ok((outbox, store))
    }

    /// Returns the outbox's owner, from its own stamp or else from its siblings' stamps.
    pub async fn owner(&self, outbox: &OutboxConfig, store: &dyn OutboxAdmin) -> anyhow::Result<Owner> {
        match Owner::read(store, self.config.environment.as_deref()).await? {
            Owner::Nobody => self.inherited_owner(outbox).await,
            owner => Ok(owner),
        }
    }

    /// Returns the owner that a tenant inherits from its siblings. Other outboxes inherit none.
    pub async fn inherited_owner(&self, outbox: &OutboxConfig) -> anyhow::Result<Owner> {
        let Some((entry, _)) = outbox.name.split_once('/').filter(|_| outbox.discovered_as.is_some()) else {
            return Ok(Owner::Nobody);
        };
        let mut cache = self.inherited_owners.lock().await;
        if !cache.contains_key(entry) {
            let config = load_for_command(&Global { outbox: Some(entry.into()), ..self.global.clone() })?;
            let mut siblings = outbox::open(&config, outbox::list_with_warnings(&config).await?.0).await;
            let environment = config.environment.as_deref();
            let owners = siblings
                .all(|store: Store| async move { Owner::read(&*store.admin, environment).await })
                .await
                .unwrap_or_default();
            cache.insert(entry.into(), Owner::inherited(owners.iter().map(|owner| &owner.handle)));
        }
        Ok(cache[entry].clone())
    }

    /// Fails if the command would change an outbox of another environment. Before a destructive
    /// change, it also prints the database's name.
    async fn check_owner(&self, outbox: &OutboxConfig, store: &dyn OutboxAdmin, effect: Effect) -> anyhow::Result<()> {
        let environment = self.config.environment.as_deref();
        if effect != Effect::None
            && environment.is_some()
            && let Owner::Other(stamp) = self.owner(outbox, store).await?
        {
            return Err(refusal(&stamp, environment).into());
        }
        if effect == Effect::Destructive {
            note_database(outbox);
        }
        Ok(())
    }

    /// Fails if a tenant's siblings belong to another environment. Unavailable databases are not an
    /// error, because a relay waits for them.
    pub async fn check_siblings(&self, tenant: &OutboxConfig) -> anyhow::Result<()> {
        let Some(environment) = self.config.environment.as_deref() else { return Ok(()) };
        let Owner::Other(stamp) = self.inherited_owner(tenant).await? else { return Ok(()) };
        Err(refusal(&stamp, Some(environment)).into())
    }

    /// Checks the owner for `publish` and `migrate`, which open their own connections.
    ///
    /// If the stamp can't be read, that is an error only when the server is unavailable or locked.
    /// The command itself explains a missing outbox, and a producer's role may lack the privilege
    /// to read the stamp.
    pub async fn check_owner_if_readable(&self, outbox: &OutboxConfig) -> anyhow::Result<()> {
        let Some(environment) = self.config.environment.as_deref() else { return Ok(()) };
        let store = Store::connect(&outbox::command_options(&self.config, outbox)?).await?;
        match self.owner(outbox, &*store.admin).await {
            Ok(Owner::Other(stamp)) => Err(refusal(&stamp, Some(environment))).context("nothing was changed"),
            // SQLite reports a missing file as unavailable.
            Err(error)
                if !outbox.server().is_empty()
                    && matches!(error.downcast_ref(), Some(StoreError::Unavailable(_) | StoreError::Locked(_))) =>
            {
                Err(error)
            }
            _ => Ok(()),
        }
    }
}

/// Prints which table and database the command is about to change.
pub fn note_database(outbox: &OutboxConfig) {
    output::note(&format!("this changes table {} in {}", outbox.table, outbox.described()));
}

/// Opens the one outbox that a command changes.
pub async fn open_store(global: &Global, effect: Effect) -> anyhow::Result<Store> {
    let guard = ChangeGuard::new(global)?;
    let (outbox, store) = guard.open_one().await?;
    guard.check_owner(&outbox, &*store.admin, effect).await?;
    Ok(store)
}

/// Runs `work` on each selected outbox, after checking its owner.
pub async fn for_each_outbox(
    global: &Global,
    effect: Effect,
    work: impl AsyncFn(&dyn OutboxAdmin) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let guard = ChangeGuard::new(global)?;
    let checked = async |outbox: &OutboxConfig, store: &dyn OutboxAdmin| {
        guard.check_owner(outbox, store, effect).await?;
        work(store).await
    };
    run_sequentially(guard.open_selected().await?, checked).await
}

/// Runs `work` on one outbox after another, and prints each one's name above its output. A failure
/// in one outbox doesn't stop the others, and is reported at the end.
pub async fn run_sequentially(
    outboxes: Across<(OutboxConfig, Store)>,
    work: impl AsyncFn(&OutboxConfig, &dyn OutboxAdmin) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let Across { targets, mut unavailable, .. } = outboxes;
    for Target { name, handle: (outbox, store), .. } in targets {
        // An outbox without a name is the only one.
        if name.is_empty() {
            return work(&outbox, &*store.admin).await;
        }
        output::line(format!("{name}:"));
        if let Err(error) = work(&outbox, &*store.admin).await {
            unavailable.push(Unavailable { outbox: name, error: format!("{error:#}") });
        }
    }
    outbox::fail_if_any(&unavailable)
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
    let Across { targets, unavailable, .. } = guard.open_all().await?;
    let stores = targets.iter().map(|Target { name, server, handle }| Target {
        name: name.clone(),
        server: server.clone(),
        handle: handle.1.clone(),
    });
    let mut stores = Across::new(stores.collect(), unavailable);
    let mut found = BTreeMap::<String, Vec<MessageId>>::new();
    for part in parts {
        let (target, id) = outbox::locate_message(&mut stores, part).await?;
        found.entry(target.name).or_default().push(id);
    }
    let mut result = Ok(());
    for Target { name, handle: (outbox, store), .. } in targets {
        let Some(ids) = found.remove(&name) else { continue };
        if !guard.config.outboxes.is_empty() {
            output::line(format!("{}:", outbox.name));
        }
        let done = async {
            guard.check_owner(&outbox, &*store.admin, effect).await?;
            work(&*store.admin, ids).await
        };
        result = result.and(done.await);
    }
    result
}

/// Converts an operation's error into a command's. An invalid request gets exit code 2.
pub fn command_error(error: OperationError) -> anyhow::Error {
    match error {
        OperationError::Invalid(why) => WrongSettings::one(why),
        OperationError::NotFound(why) => anyhow!(why),
        OperationError::Store(error) => error.into(),
    }
}
