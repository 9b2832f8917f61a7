//! Opens many outboxes within one connection budget per database server.
//!
//! There are three levels. A *server* is a host and port, and has a budget of connections
//! (`budget.rs`, `admission.rs`). A *database* is one URL on that server. Its *outboxes* share its
//! connections (`pool.rs`), its listener, and its *poll*, which checks all idle outboxes for due
//! messages at once (`poll.rs`). A [`Member`] is one outbox's entry in that poll. The databases of
//! one server can still hang independently (`pool/check.rs`).
//!
//! A database may have only one connection, so a connection is switched between purposes, such as
//! claims and settles, with `set` statements. Statements always name their schema, so no
//! `search_path` is involved. The driver caches 100 statements, which bounds the number of plans
//! even with many schemas.
//!
//! Two outboxes that are really the same table are detected by the table's *identity*. It includes
//! the server's start time rather than its system identifier, which copies of a server share.
//! Missing a duplicate is harmless, like running two relays, but a false duplicate would leave an
//! outbox unserved.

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
use crate::connections::DatabaseConnection;
use crate::connector::{Driver, server_name};
use crate::{Migrated, OutboxError, Store, StoreOptions, connect, mysql, postgres, sqlite};

/// The smallest budget. It has one connection for settles, a spare one, and two for other
/// statements, so that one stuck outbox doesn't stop the rest.
pub const SERVER_CONNECTIONS_MIN: usize = 4;

/// How long an outbox that is being opened waits for a lock. It then queues again, so that other
/// outboxes can be opened meanwhile.
const OPEN_LOCK_TIMEOUT: Duration = Duration::from_millis(100);

/// The settings of [`Servers`].
#[derive(Clone, Copy, Debug)]
pub struct ServerOptions {
    /// The most connections to one PostgreSQL or MySQL server. At least [`SERVER_CONNECTIONS_MIN`].
    /// Default 20.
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
/// An outbox is closed by dropping its [`Store`], and a database's connections close with its last
/// outbox.
#[derive(Clone)]
pub struct Servers(Arc<Registry>);

struct Registry {
    options: ServerOptions,
    postgres: WeakCache<ServerPool<crate::postgres::Session>>,
    mysql: WeakCache<ServerPool<mysql::NamedConnection>>,
    sqlite: WeakCache<sqlite::Files>,
    /// The databases, by their URL and settings. The three caches above have their servers.
    databases: WeakCache<DatabaseEntry>,
    /// The outbox of each table that is open, by the table's identity.
    by_identity: Mutex<HashMap<String, Arc<NamedOutbox>>>,
    /// For each name that was rejected as a duplicate, the outbox that already had its table.
    duplicate_of: Mutex<HashMap<String, Arc<NamedOutbox>>>,
}

/// An outbox that was opened by name.
struct NamedOutbox {
    name: String,
    options: StoreOptions,
    entry: Weak<DatabaseEntry>,
    member: Weak<Member>,
}

impl NamedOutbox {
    /// The outbox's store keeps its membership in the poll, so that ends when the store is dropped.
    fn is_open(&self) -> bool {
        self.member.strong_count() > 0
    }
}

/// What the outboxes of one database share.
#[async_trait]
pub(crate) trait SharedDatabase: Send + Sync {
    /// Creates an outbox's store, and adds the outbox to the shared poll as `member`.
    fn store(&self, options: &StoreOptions, member: Arc<Member>) -> Result<Store, OutboxError>;

    fn budget(&self) -> &Budget;

    /// Waits until the budget has room for a connection that the caller opens itself. `class` is
    /// the kind of work, which decides its priority. Dropping the [`Slot`] frees the room.
    async fn reserve_slot(&self, class: Class) -> Slot;

    /// Waits until a new database has responded for the first time, or an unresponsive one responds
    /// again.
    async fn responds(&self, _limit: Duration) -> Result<(), OutboxError> {
        Ok(())
    }

    /// Returns the field of `options` that limits a wait for a lock on this kind of database.
    fn lock_timeout<'a>(&self, options: &'a mut StoreOptions) -> &'a mut Duration {
        &mut options.lock_timeout
    }

    /// Returns a string that is the same for every URL and name that leads to this table, which
    /// need not exist yet.
    async fn identity(&self, options: &StoreOptions) -> Result<String, OutboxError>;

    /// Does what `prepare` asks for and returns the schema's version, or returns `None` if a
    /// migration is needed. This step is separate so that an outbox that is up to date doesn't wait
    /// for the migrations of others.
    async fn prepare_without_migration(
        &self,
        options: &StoreOptions,
        prepare: Prepare,
    ) -> Result<Option<Migrated>, OutboxError> {
        let _slot = self.reserve_slot(Class::Admin).await;
        match crate::check_version(options).await {
            checked if prepare == Prepare::Check => checked.map(Some),
            // The version is current, so this at most installs MySQL's missing procedures.
            Ok(_) => crate::migrate(options).await.map(Some),
            // Queueing this outbox for a migration would only hold up the migrations of others.
            Err(error) if error.is_temporary() || error.needs_upgrade() => Err(error),
            // The schema is missing or incomplete.
            _ => Ok(None),
        }
    }
}

/// A database that has open outboxes.
struct DatabaseEntry {
    database: Box<dyn SharedDatabase>,
    /// The addresses that the URL's servers resolved to when the first outbox was added.
    addresses: OnceCell<Arc<[SocketAddr]>>,
    /// Every address that the server has had. SSRF protection keeps plugins away from them.
    seen_addresses: SeenAddresses,
}

/// A cache of values by name. It keeps a value only for as long as somebody else holds it.
struct WeakCache<T>(Mutex<HashMap<String, Weak<T>>>);

impl<T> WeakCache<T> {
    fn new() -> Self {
        WeakCache(Mutex::default())
    }

    fn get_or_create(
        &self,
        name: String,
        new: impl FnOnce() -> Result<T, OutboxError>,
    ) -> Result<Arc<T>, OutboxError> {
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
            postgres: WeakCache::new(),
            mysql: WeakCache::new(),
            sqlite: WeakCache::new(),
            databases: WeakCache::new(),
            by_identity: Mutex::default(),
            duplicate_of: Mutex::default(),
        }))
    }

    /// Like [`Store::connect`], it opens no connection yet.
    pub async fn connect(&self, options: &StoreOptions) -> Result<Store, OutboxError> {
        let (store, _member) = self.add_outbox(&self.entry(options)?, options).await?;
        Ok(store)
    }

    /// Checks that the outbox's database responds within about `limit`, not counting the wait for a
    /// connection. Any number of calls may run at once. Calls for the same database share one
    /// check, and a check that hangs gives up its connection to the others.
    pub async fn responds(
        &self,
        options: &StoreOptions,
        limit: Duration,
    ) -> Result<(), OutboxError> {
        let entry = self.entry(options)?;
        entry.database.responds(limit).await
    }

    /// Connects, and reads the table's identity from the server. Fails if the same table is already
    /// open under another name.
    pub async fn connect_as(
        &self,
        name: &str,
        options: &StoreOptions,
    ) -> Result<Store, OutboxError> {
        let entry = self.entry(options)?;
        entry.database.responds(options.client_timeout()).await?;
        // Only a few outboxes per server are opened at a time.
        let _permit = entry.database.budget().opens.acquire().await;
        self.add_named_outbox(name, &entry, options).await
    }

    /// Like [`Servers::connect_as`], and then checks or migrates the schema. Any number of calls
    /// may run at once, since they queue per server.
    pub async fn open(
        &self,
        name: &str,
        options: &StoreOptions,
        prepare: Prepare,
    ) -> Result<(Store, Migrated), OutboxError> {
        let entry = self.entry(options)?;
        entry.database.responds(options.client_timeout()).await?;
        let permit = entry.database.budget().opens.acquire().await;
        let store = self.add_named_outbox(name, &entry, options).await?;
        drop(permit);
        Ok((store, self.prepare(options, prepare).await?))
    }

    /// Checks or migrates the schema of an outbox that is open.
    pub async fn prepare(
        &self,
        options: &StoreOptions,
        prepare: Prepare,
    ) -> Result<Migrated, OutboxError> {
        let entry = self.entry(options)?;
        let mut permit = entry.database.budget().opens.acquire().await;
        // Each try uses a short lock timeout, and goes to the back of the queue if that expires.
        // The tries together may take the configured lock timeout.
        let mut options_per_try = options.clone();
        let started = Instant::now();
        let configured_timeout =
            std::mem::replace(entry.database.lock_timeout(&mut options_per_try), OPEN_LOCK_TIMEOUT);
        loop {
            let tried_at = Instant::now();
            match entry.database.prepare_without_migration(&options_per_try, prepare).await {
                Ok(Some(migrated)) => return Ok(migrated),
                Ok(None) => break,
                // Try again after a lock timeout. The wait can also end as another temporary error,
                // so the try's duration decides.
                Err(error)
                    if error.is_temporary()
                        && tried_at.elapsed() >= OPEN_LOCK_TIMEOUT
                        && started.elapsed() < configured_timeout => {}
                Err(error) => return Err(error),
            }
            drop(permit);
            permit = entry.database.budget().opens.acquire().await;
        }
        // A migration is needed, and those have their own queue.
        drop(permit);
        let _permit = entry.database.budget().migrations.acquire().await;
        let _slot = entry.database.reserve_slot(Class::Migrate).await;
        crate::migrate(options).await
    }

    /// Creates the store of an outbox, and adds it to its database's shared poll.
    async fn add_outbox(
        &self,
        entry: &Arc<DatabaseEntry>,
        options: &StoreOptions,
    ) -> Result<(Store, Arc<Member>), OutboxError> {
        let addresses =
            entry.addresses.get_or_try_init(|| connect::addresses(options)).await?.clone();
        let member = Member::new(self.0.options.poll_interval, entry.clone());
        let store = entry.database.store(options, member.clone())?;
        Ok((Store { addresses, seen_addresses: entry.seen_addresses.clone(), ..store }, member))
    }

    /// Like `add_outbox`, but fails if another outbox already has the same table.
    async fn add_named_outbox(
        &self,
        name: &str,
        entry: &Arc<DatabaseEntry>,
        options: &StoreOptions,
    ) -> Result<Store, OutboxError> {
        let identity = entry.database.identity(options).await?;
        // A restart or a failover changes identities, so a duplicate would no longer match the
        // stored one. If this name was rejected before, read the identity of the other outbox
        // again.
        let other_with_same_table = self.0.duplicate_of.lock().get(name).cloned();
        if let Some(other) = other_with_same_table
            && other.is_open()
            && let Some(other_entry) = other.entry.upgrade()
        {
            let other_identity = other_entry.database.identity(&other.options).await?;
            self.0.by_identity.lock().insert(other_identity, other);
        }
        let (store, member) = self.add_outbox(entry, options).await?;
        let mut by_identity = self.0.by_identity.lock();
        by_identity.retain(|_, outbox| outbox.is_open());
        if let Some(other) = by_identity.get(&identity).filter(|other| other.name != name) {
            self.0.duplicate_of.lock().insert(name.to_owned(), other.clone());
            return Err(OutboxError::broken(format!(
                "table {} is the same table as that of outbox {:?}; remove one of the two outboxes",
                options.table, other.name
            )));
        }
        self.0.duplicate_of.lock().remove(name);
        let entry = Arc::downgrade(entry);
        let member = Arc::downgrade(&member);
        by_identity.insert(
            identity,
            Arc::new(NamedOutbox {
                name: name.to_owned(),
                options: options.clone(),
                entry,
                member,
            }),
        );
        Ok(store)
    }

    /// Finds or adds the database. Equal URLs that were read from different files don't share an
    /// entry, because one file may change without the other.
    fn entry(&self, options: &StoreOptions) -> Result<Arc<DatabaseEntry>, OutboxError> {
        let Registry { options: ServerOptions { poll_interval, .. }, databases, .. } = &*self.0;
        let location = (
            &options.url,
            &options.listen_url,
            &options.url_files,
            options.password_source.is_some(),
        );
        let settings =
            (options.pooler, options.notify, options.sqlite_synchronous, options.statement_timeout);
        databases.get_or_create(format!("{location:?} {settings:?}"), || {
            let database: Box<dyn SharedDatabase> = match connect::kind(&options.url)? {
                DatabaseKind::Postgres => {
                    let server = self.server::<PgConnection, _>(&self.0.postgres, &options.url)?;
                    let listen_server = self.server::<PgConnection, _>(
                        &self.0.postgres,
                        options.listen_url.as_ref().unwrap_or(&options.url),
                    )?;
                    Box::new(postgres::Shared::new(options, server, listen_server, *poll_interval)?)
                }
                DatabaseKind::MySql => Box::new(mysql::Shared::new(
                    options,
                    self.server::<MySqlConnection, _>(&self.0.mysql, &options.url)?,
                    *poll_interval,
                )?),
                DatabaseKind::Sqlite => {
                    // All files count as one server, which has no name.
                    let files = self
                        .0
                        .sqlite
                        .get_or_create(String::new(), || Ok(sqlite::Files::new(*poll_interval)))?;
                    Box::new(sqlite::Shared::new(options, files)?)
                }
            };
            Ok(DatabaseEntry {
                database,
                addresses: OnceCell::new(),
                seen_addresses: options.seen_addresses.clone(),
            })
        })
    }

    /// Finds or adds the pool of the server that `url` names.
    fn server<D: Driver, C: DatabaseConnection>(
        &self,
        all: &WeakCache<ServerPool<C>>,
        url: &str,
    ) -> Result<Arc<ServerPool<C>>, OutboxError> {
        all.get_or_create(server_name::<D>(url)?, || {
            Ok(ServerPool::new(self.0.options.connections_max))
        })
    }
}
