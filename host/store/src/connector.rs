//! Opens a connection to the primary of PostgreSQL or MySQL.
//!
//! Nothing is cached between two connections: each reads the URL, the password file and the
//! certificates again and looks the host name up again. That is how a running relay follows a
//! failover or a rotation of credentials.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::Tls;
use outboxd_core::connection::SeenAddresses;
use parking_lot::Mutex;
use sqlx::{ConnectOptions, Connection};
use tokio::net::lookup_host;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use crate::error::shortage;
use crate::tls::Certificates;
use crate::{ErrorCause, OutboxError, UrlReader, tls};

/// If a server has not responded after this time, the next one is tried in parallel.
const NEXT_SERVER_AFTER: Duration = Duration::from_secs(1);

/// How long to wait for the remaining servers once a read-only one has responded.
const PRIMARY_WAIT_MAX: Duration = Duration::from_secs(5);

/// If reading the URL takes this long, the reason may be that its thread cannot be started.
const PROBE_THREADS_AFTER: Duration = Duration::from_secs(1);

/// What differs between PostgreSQL and MySQL while connecting.
#[async_trait]
pub(crate) trait Driver: Connection + Sized + 'static {
    /// Whether the server accepts writes.
    async fn is_writable(&mut self) -> sqlx::Result<bool>;

    /// Parses a URL into its servers. Never shows the URL in an error.
    fn servers(url: &str) -> Result<Vec<Server<Self>>, OutboxError>;

    /// Connects to this address, and still verifies the certificate against the host name.
    fn at_address(server: &Server<Self>, address: IpAddr) -> Self::Options;

    /// Adds the certificates to a server's options.
    fn with_certificates(options: Self::Options, certificates: Certificates) -> Self::Options;

    /// Names the Unix socket of a server without a host.
    fn socket(options: &Self::Options) -> String;
}

/// One server of a URL.
pub(crate) struct Server<C: Connection> {
    /// The certificates that `tls` names are added just before a connection is opened.
    pub(crate) options: C::Options,
    pub(crate) tls: Tls,
    /// The host name or address, and the port. `None` for a Unix socket.
    pub(crate) host: Option<(String, u16)>,
}

/// An open connection, and the server that it is connected to.
pub(crate) struct Opened<C: Connection> {
    pub(crate) connection: C,
    pub(crate) server: Server<C>,
}

/// Adds credentials to a server just before a connection to it is opened.
pub(crate) type Authorize<C> = Box<
    dyn Fn(Server<C>) -> Pin<Box<dyn Future<Output = Result<Server<C>, OutboxError>> + Send>>
        + Send
        + Sync,
>;

/// Opens connections for one database URL. The caller must apply a timeout.
pub(crate) struct Connector<C: Connection> {
    read_url: UrlReader,
    /// The host that was the primary last time. It is tried first.
    primary: Mutex<Option<(String, u16)>>,
    /// Every address that the database has had. Plugins may not connect to them.
    seen: SeenAddresses,
    authorize: Option<Authorize<C>>,
}

impl<C: Driver> Connector<C> {
    /// Fails if `url` is invalid. `reader`, if given, supplies the URL for each connection instead.
    pub(crate) fn new(
        url: &str,
        reader: Option<&UrlReader>,
        seen: &SeenAddresses,
        authorize: Option<Authorize<C>>,
    ) -> Result<Arc<Self>, OutboxError> {
        C::servers(url)?;
        let url = url.to_owned();
        let read_url = reader.cloned().unwrap_or_else(|| Arc::new(move || url.clone()));
        Ok(Arc::new(Connector {
            read_url,
            primary: Mutex::default(),
            seen: seen.clone(),
            authorize,
        }))
    }

    pub(crate) async fn open(&self) -> Result<Opened<C>, OutboxError> {
        self.open_with(&|options| options).await
    }

    /// Finds the primary for a caller that has to open its connection itself.
    pub(crate) async fn find_primary(&self) -> Result<C::Options, OutboxError> {
        let Opened { mut connection, server } = self.open().await?;
        let is_writable = connection.is_writable().await?;
        let _ = connection.close().await;
        if is_writable { Ok(server.options) } else { Err(OutboxError::read_only()) }
    }

    /// Opens a connection with adjusted options. If the URL has several hosts, or its host has
    /// several addresses, it chooses a writable server.
    pub(crate) async fn open_with(
        &self,
        adjust: &(dyn Fn(C::Options) -> C::Options + Sync),
    ) -> Result<Opened<C>, OutboxError> {
        let mut servers = self.read_servers().await?;
        if let Some(authorize) = &self.authorize {
            for server in std::mem::take(&mut servers) {
                servers.push(authorize(server).await?);
            }
        }
        let servers =
            servers.into_iter().map(|server| Server { options: adjust(server.options), ..server });
        let mut servers: VecDeque<Server<C>> = servers.collect();

        // A single host may have several addresses, and each then counts as a server.
        if let Some(only_host) = take_if_single(&mut servers) {
            servers = split_by_address(only_host).await?;
        }
        for (host, port) in servers.iter().filter_map(|server| server.host.clone()) {
            self.record_addresses(host, port);
        }
        if let Some(only_server) = take_if_single(&mut servers) {
            return open_one(only_server).await;
        }

        // There is a choice of servers, so start with the one that was the primary last time.
        let last_primary = self.primary.lock().clone();
        if last_primary.is_some()
            && let Some(index) = servers.iter().position(|server| server.host == last_primary)
        {
            servers.rotate_left(index);
        }
        let opened = open_writable(servers).await?;
        self.primary.lock().clone_from(&opened.server.host);
        Ok(opened)
    }

    /// Reads the current URL and its certificates, which may block.
    async fn read_servers(&self) -> Result<Vec<Server<C>>, OutboxError> {
        let read_url = self.read_url.clone();
        let with_certificates = |server: Server<C>| {
            let options = C::with_certificates(server.options, Certificates::read(&server.tls)?);
            Ok(Server { options, ..server })
        };
        let mut reading = spawn_blocking(move || {
            C::servers(&read_url())?.into_iter().map(with_certificates).collect()
        });
        let servers = match timeout(PROBE_THREADS_AFTER, &mut reading).await {
            Ok(servers) => servers,
            // If Tokio cannot start a thread, it queues the task without an error. That would end
            // as a timeout of the database.
            Err(_) => match shortage::probe_threads() {
                Some(shortage) => return Err(shortage),
                None => reading.await,
            },
        };
        servers.map_err(OutboxError::aborted)?
    }

    /// Records a server's addresses, so that plugins cannot reach it after it has moved.
    fn record_addresses(&self, host: String, port: u16) {
        match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(address) => self.seen.add([SocketAddr::new(address, port)]),
            // Resolve a name in the background, so that it doesn't delay the connection to another
            // host.
            Err(_) => {
                let seen = self.seen.clone();
                tokio::spawn(async move {
                    seen.add(lookup_host((host, port)).await.into_iter().flatten())
                });
            }
        }
    }

    /// Resolves the addresses of all servers. Names that cannot be resolved quickly are left out.
    pub(crate) async fn addresses(&self) -> Result<Vec<SocketAddr>, OutboxError> {
        const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
        let mut addresses = Vec::new();
        for (host, port) in
            C::servers(&(self.read_url)())?.into_iter().filter_map(|server| server.host)
        {
            let found =
                timeout(LOOKUP_TIMEOUT, lookup_host((host.trim_matches(['[', ']']), port))).await;
            if let Ok(Ok(found)) = found {
                addresses.extend(found);
            }
        }
        Ok(addresses)
    }
}

/// Identifies a URL's server by its host names and ports. IP addresses would not work, because they
/// change, and because a provider's proxy has one address for many servers.
pub(crate) fn server_name<C: Driver>(url: &str) -> Result<String, OutboxError> {
    let name = |server: Server<C>| match server.host {
        Some((host, port)) if host.eq_ignore_ascii_case("localhost") => format!("127.0.0.1:{port}"),
        Some((host, port)) => format!("{}:{port}", host.to_ascii_lowercase()),
        None => C::socket(&server.options),
    };
    let mut names: Vec<String> = C::servers(url)?.into_iter().map(name).collect();
    names.sort();
    Ok(names.join(","))
}

/// Removes and returns the element if there is exactly one.
fn take_if_single<T>(all: &mut VecDeque<T>) -> Option<T> {
    if all.len() == 1 { all.pop_front() } else { None }
}

/// Returns one server for each address of the host, so that they can be tried in parallel. The
/// driver would wait minutes for an unresponsive address before it tried the next.
async fn split_by_address<C: Driver>(
    server: Server<C>,
) -> Result<VecDeque<Server<C>>, OutboxError> {
    let is_name =
        |(host, _): &(String, u16)| host.trim_matches(['[', ']']).parse::<IpAddr>().is_err();
    let Some((name, port)) = server.host.clone().filter(is_name) else {
        return Ok([server].into());
    };
    // Without a descriptor, the resolver may report that the name doesn't exist.
    let unresolved = |error| {
        shortage::of_io_error(&error).or_else(shortage::probe_files).unwrap_or_else(|| {
            OutboxError::unavailable(format!("cannot resolve host {name:?}: {error}"))
        })
    };
    let addresses: Vec<SocketAddr> =
        lookup_host((name.as_str(), port)).await.map_err(unresolved)?.collect();
    let server_at = |address: SocketAddr| Server {
        options: C::at_address(&server, address.ip()),
        tls: server.tls.clone(),
        host: Some((address.ip().to_string(), port)),
    };
    Ok(addresses.into_iter().map(server_at).collect())
}

/// Connects to the first server that accepts writes. If none does, it returns a read-only one,
/// which is enough for commands that only read.
async fn open_writable<C: Driver>(
    mut servers: VecDeque<Server<C>>,
) -> Result<Opened<C>, OutboxError> {
    let mut attempts = JoinSet::new();
    let mut read_only: Option<Opened<C>> = None;
    let mut errors = Vec::new();
    // Each round starts an attempt on one more server, while the earlier attempts continue.
    loop {
        if let Some(server) = servers.pop_front() {
            attempts.spawn(open_and_check(server));
        }
        let finished = tokio::select! {
            finished = attempts.join_next() => finished,
            () = sleep(NEXT_SERVER_AFTER), if !servers.is_empty() => continue,
            () = sleep(PRIMARY_WAIT_MAX), if servers.is_empty() && read_only.is_some() => break,
        };
        // `None` means that every server has been tried.
        let Some(finished) = finished else { break };
        match finished.map_err(OutboxError::aborted)? {
            Ok((opened, is_writable)) => {
                if let Some(earlier) = read_only.take() {
                    let _ = earlier.connection.close().await;
                }
                if is_writable {
                    return Ok(opened);
                }
                read_only = Some(opened);
            }
            Err(error) => errors.push(error),
        }
    }
    // A server that rejected the credentials or is full may be the primary, so its error is more
    // useful than "read-only". So may one that this process lacked the resources to reach.
    let rejection = errors.iter().position(|error| {
        error.is_broken() || error.is_shortage() || error.cause() == ErrorCause::TooManyConnections
    });
    match (rejection, read_only) {
        (Some(index), _) => Err(errors.swap_remove(index)),
        (None, Some(opened)) => Ok(opened),
        (None, None) => {
            let reasons: Vec<String> = errors.iter().map(OutboxError::reason).collect();
            Err(OutboxError::unavailable(format!(
                "no server can be reached: {}",
                reasons.join("; ")
            )))
        }
    }
}

/// Connects to one of several servers, and also returns whether it accepts writes.
async fn open_and_check<C: Driver>(server: Server<C>) -> Result<(Opened<C>, bool), OutboxError> {
    let prefix = server
        .host
        .as_ref()
        .map(|(host, port)| format!("{host} port {port}: "))
        .unwrap_or_default();
    let mut opened = open_one(server)
        .await
        .map_err(|error| if error.is_unavailable() { error.with_prefix(&prefix) } else { error })?;
    let is_writable = opened.connection.is_writable().await?;
    Ok((opened, is_writable))
}

async fn open_one<C: Driver>(server: Server<C>) -> Result<Opened<C>, OutboxError> {
    match server.options.connect().await {
        Ok(connection) => Ok(Opened { connection, server }),
        Err(error) => Err(tls::explain(&error).unwrap_or_else(|| error.into())),
    }
}
