//! Opens many outboxes within one connection budget per database server.
//!
//! Outboxes with the same URL share a database's connections (`pool.rs`), its poll (`poll.rs`) and its listener.
//! Databases with the same host and port share a budget (`budget.rs`, `admission.rs`), but can hang one by one
//! (`pool/check.rs`).
//!
//! A connection changes its purpose with `set`, because a database may have only one. Statements name their schema, so
//! no `search_path` is involved, and the driver's cache of 100 statements bounds the plans of many schemas.
//!
//! A table's identity includes the server's start time, not its system identifier, which copies of a server share.
//! Missing a duplicate is harmless, like running two relays, while a false one would leave an outbox unserved.

pub(crate) mod admission;
pub(crate) mod budget;
pub(crate) mod poll;
pub(crate) mod pool;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use outboxd_core::DatabaseKind;
use outboxd_core::connection::SeenAddresses;
use parking_lot::Mutex;
use sqlx::{MySqlConnection, PgConnection};
use tokio::sync::OnceCell;

use self::admission::Class;
use self::budget::{Budget, Slot};
use self::poll::Member;
use self::pool::ServerPool;
use crate::connections::Writable;
use crate::connector::{Driver, server_name};
use crate::{Migrated, Store, StoreError, StoreOptions, connect, mysql, postgres, sqlite};

/// The smallest budget: a settle, a spare, and two for other statements, so that one stuck outbox doesn't stop the rest.
pub const SERVER_CONNECTIONS_MIN: usize = 4;

/// The longest wait for a lock while an outbox has its turn to be opened. It then queues again.
const OPEN_LOCK_TIMEOUT: Duration = Duration::from_millis(100);

/// The settings of [`Servers`].
#[derive(Clone, Copy, Debug)]
pub struct ServerOptions {
    /// The most connections to one PostgreSQL or MySQL server. At least [`SERVER_CONNECTIONS_MIN`]. Default 20.
    pub connections_max: usize,
    /// How often idle outboxes are polled. Default 1 s.
    pub poll_interval: Duration,
}

impl Default for ServerOptions {
    fn default() -> Self {
        ServerOptions { connections_max: 20, poll_interval: Duration::from_secs(1) }
    }
}

/// What [`Servers::open`] does about the schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prepare {
    /// As [`crate::check_version`].
    Check,
    /// As [`crate::migrate()`].
    Migrate,
}

/// The database servers of a process with many outboxes. Clones share everything.
///
/// An outbox is closed by dropping its [`Store`], and a database's connections close with its last outbox.
#[derive(Clone)]
pub struct Servers(Arc<Registry>);

struct Registry {
    options: ServerOptions,
    postgres: Live<ServerPool<crate::postgres::Session>>,
    mysql: Live<ServerPool<MySqlConnection>>,
    sqlite: Live<sqlite::Files>,
    databases: Live<Entry>,
    /// The outbox of each table that is open, by the table's identity.
    owners: Mutex<HashMap<String, Arc<Owner>>>,
    /// The outbox in whose favor each name was rejected.
    rejected: Mutex<HashMap<String, Arc<Owner>>>,
}

/// An outbox that was opened by name.
struct Owner {
    name: String,
    options: StoreOptions,
    entry: Weak<Entry>,
    member: Weak<Member>,
}

/// What the outboxes of one database share.
#[async_trait]
pub(crate) trait SharedDatabase: Send + Sync {
    fn store(&self, options: &StoreOptions, member: Arc<Member>) -> Result<Store, StoreError>;

    fn budget(&self) -> &Budget;

    /// Waits for a slot for a connection that the caller opens itself.
    async fn vacancy(&self, class: Class) -> Slot;

    /// Waits for the database's first response, or for its return after a silence.
    async fn responds(&self, _limit: Duration) -> Result<(), StoreError> {
        Ok(())
    }

    /// The option that limits a wait for a lock.
    fn lock_timeout<'a>(&self, options: &'a mut StoreOptions) -> &'a mut Duration {
        &mut options.lock_timeout
    }

    /// Returns a string that is the same for every URL and name that leads to this table, which need not exist yet.
    async fn identity(&self, options: &StoreOptions) -> Result<String, StoreError>;

    /// Does what `prepare` asks for and returns the schema's version, unless that needs a migration. An outbox that is up
    /// to date must not wait for the migrations of others.
    async fn prepared(&self, options: &StoreOptions, prepare: Prepare) -> Result<Option<Migrated>, StoreError> {
        let _slot = self.vacancy(Class::Admin).await;
        match crate::check_version(options).await {
            checked if prepare == Prepare::Check => checked.map(Some),
            // This only installs MySQL's missing procedures.
            Ok(version) if version.from == version.to => crate::migrate(options).await.map(Some),
            // It would only hold up the migrations of others.
            Err(error @ (StoreError::Locked(_) | StoreError::Unavailable(_))) => Err(error),
            _ => Ok(None),
        }
    }
}

struct Entry {
    database: Box<dyn SharedDatabase>,
    addresses: OnceCell<Arc<[SocketAddr]>>,
    seen_addresses: SeenAddresses,
}

/// Values by name, for as long as somebody else holds them.
struct Live<T>(Mutex<HashMap<String, Weak<T>>>);

impl<T> Live<T> {
    fn new() -> Self {
        Live(Mutex::default())
    }

    fn get(&self, name: String, new: impl FnOnce() -> Result<T, StoreError>) -> Result<Arc<T>, StoreError> {
        let mut all = self.0.lock();
        if let Some(found) = all.get(&name).and_then(Weak::upgrade) {
            return Ok(found);
        }
        all.retain(|_, value| value.strong_count() > 0);
        let value = Arc::new(new()?);
        all.insert(name, Arc::downgrade(&value));
        Ok(value)
    }
}

impl Servers {
    pub fn new(options: ServerOptions) -> Self {
        let connections_max = options.connections_max.max(SERVER_CONNECTIONS_MIN);
        Servers(Arc::new(Registry {
            options: ServerOptions { connections_max, ..options },
            postgres: Live::new(),
            mysql: Live::new(),
            sqlite: Live::new(),
            databases: Live::new(),
            owners: Mutex::default(),
            rejected: Mutex::default(),
        }))
    }

    /// Like [`Store::connect`], it opens no connection yet.
    pub async fn connect(&self, options: &StoreOptions) -> Result<Store, StoreError> {
        Ok(self.join(&self.entry(options)?, options).await?.0)
    }

    /// Checks that the outbox's database responds within about `limit`, not counting its wait for a connection. Any number
    /// of calls may run at once: those for one database share a check, and one that hangs makes room for the others.
    pub async fn responds(&self, options: &StoreOptions, limit: Duration) -> Result<(), StoreError> {
        let entry = self.entry(options)?;
        entry.database.responds(limit).await
    }

    /// Connects, and asks the server which table this is. Fails while that table is open under another name.
    pub async fn connect_as(&self, name: &str, options: &StoreOptions) -> Result<Store, StoreError> {
        let entry = self.entry(options)?;
        entry.database.responds(options.give_up_after()).await?;
        let _turn = entry.database.budget().opens.acquire().await;
        self.join_as(name, &entry, options).await
    }

    /// Like [`Servers::connect_as`], and then checks or migrates the schema. Any number of calls may run at once, since
    /// they queue per server.
    pub async fn open(
        &self,
        name: &str,
        options: &StoreOptions,
        prepare: Prepare,
    ) -> Result<(Store, Migrated), StoreError> {
        let entry = self.entry(options)?;
        entry.database.responds(options.give_up_after()).await?;
        let turn = entry.database.budget().opens.acquire().await;
        let store = self.join_as(name, &entry, options).await?;
        drop(turn);
        Ok((store, self.prepare(options, prepare).await?))
    }

    /// Checks or migrates the schema of an outbox that is open.
    pub async fn prepare(&self, options: &StoreOptions, prepare: Prepare) -> Result<Migrated, StoreError> {
        let entry = self.entry(options)?;
        let mut turn = entry.database.budget().opens.acquire().await;
        let (mut impatient, started) = (options.clone(), Instant::now());
        let lock_timeout = std::mem::replace(entry.database.lock_timeout(&mut impatient), OPEN_LOCK_TIMEOUT);
        loop {
            let tried_at = Instant::now();
            match entry.database.prepared(&impatient, prepare).await {
                Ok(Some(migrated)) => return Ok(migrated),
                Ok(None) => break,
                // SQLite reports a lock as `Unavailable`.
                Err(StoreError::Locked(_) | StoreError::Unavailable(_))
                    if tried_at.elapsed() >= OPEN_LOCK_TIMEOUT && started.elapsed() < lock_timeout => {}
                Err(error) => return Err(error),
            }
            drop(turn);
            turn = entry.database.budget().opens.acquire().await;
        }
        drop(turn);
        let _turn = entry.database.budget().migrations.acquire().await;
        let _slot = entry.database.vacancy(Class::Migrate).await;
        crate::migrate(options).await
    }

    async fn join(&self, entry: &Arc<Entry>, options: &StoreOptions) -> Result<(Store, Arc<Member>), StoreError> {
        let addresses = entry.addresses.get_or_try_init(|| connect::addresses(options)).await?.clone();
        let member = Member::new(self.0.options.poll_interval, entry.clone());
        let store = entry.database.store(options, member.clone())?;
        Ok((Store { addresses, seen_addresses: entry.seen_addresses.clone(), ..store }, member))
    }

    async fn join_as(&self, name: &str, entry: &Arc<Entry>, options: &StoreOptions) -> Result<Store, StoreError> {
        let identity = entry.database.identity(options).await?;
        // A restart or a failover changes identities, so the outbox that had this table is asked again.
        let rival = self.0.rejected.lock().get(name).cloned().filter(|rival| rival.member.strong_count() > 0);
        if let Some((entry, rival)) = rival.and_then(|rival| Some((rival.entry.upgrade()?, rival))) {
            let identity = entry.database.identity(&rival.options).await?;
            self.0.owners.lock().insert(identity, rival);
        }
        let (store, member) = self.join(entry, options).await?;
        let mut owners = self.0.owners.lock();
        owners.retain(|_, owner| owner.member.strong_count() > 0);
        if let Some(other) = owners.get(&identity).filter(|other| other.name != name) {
            self.0.rejected.lock().insert(name.to_owned(), other.clone());
            return Err(StoreError::Broken(format!(
                "table {} is the same table as that of outbox {:?}; remove one of the two outboxes",
                options.table, other.name
            )));
        }
        self.0.rejected.lock().remove(name);
        let (entry, member) = (Arc::downgrade(entry), Arc::downgrade(&member));
        owners.insert(identity, Arc::new(Owner { name: name.to_owned(), options: options.clone(), entry, member }));
        Ok(store)
    }

    /// Finds or adds the database. URLs from different files are never shared, since only one of them may change.
    fn entry(&self, options: &StoreOptions) -> Result<Arc<Entry>, StoreError> {
        let Registry { options: ServerOptions { poll_interval, .. }, databases, .. } = &*self.0;
        let place = (&options.url, &options.listen_url, &options.url_files, options.password_source.is_some());
        let manner = (options.pooler, options.notify, options.sqlite_synchronous, options.statement_timeout);
        databases.get(format!("{place:?} {manner:?}"), || {
            let database: Box<dyn SharedDatabase> = match connect::kind(&options.url)? {
                DatabaseKind::Postgres => {
                    let server = self.server::<PgConnection, _>(&self.0.postgres, &options.url)?;
                    let direct = self.server::<PgConnection, _>(
                        &self.0.postgres,
                        options.listen_url.as_ref().unwrap_or(&options.url),
                    )?;
                    Box::new(postgres::Shared::new(options, server, direct, *poll_interval)?)
                }
                DatabaseKind::MySql => Box::new(mysql::Shared::new(
                    options,
                    self.server::<MySqlConnection, _>(&self.0.mysql, &options.url)?,
                    *poll_interval,
                )?),
                DatabaseKind::Sqlite => {
                    let files = self.0.sqlite.get(String::new(), || Ok(sqlite::Files::new(*poll_interval)))?;
                    Box::new(sqlite::Shared::new(options, files)?)
                }
            };
            Ok(Entry { database, addresses: OnceCell::new(), seen_addresses: options.seen_addresses.clone() })
        })
    }

    fn server<D: Driver, C: Writable>(
        &self,
        all: &Live<ServerPool<C>>,
        url: &str,
    ) -> Result<Arc<ServerPool<C>>, StoreError> {
        all.get(server_name::<D>(url)?, || Ok(ServerPool::new(self.0.options.connections_max)))
    }
}
