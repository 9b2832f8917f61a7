//! Opens a connection to the primary of PostgreSQL or MySQL.
//!
//! Nothing is cached between two connections: each reads the URL, the password file and the certificates again and looks the
//! host name up again. That is how a running relay follows a failover or a rotation of credentials.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Once};
use std::time::Duration;

use outboxd_core::connection::SeenAddresses;
use parking_lot::Mutex;
use sqlx::{ConnectOptions, Connection};
use tokio::net::lookup_host;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::connections::Writable;
use crate::error::READ_ONLY;
use crate::{StoreError, UrlReader, tls};

/// How long a server may be silent before the next one is tried as well. The attempt itself continues.
const NEXT_SERVER_AFTER: Duration = Duration::from_secs(1);

/// How long silent servers are waited for once a read-only one has responded.
const PRIMARY_WITHIN: Duration = Duration::from_secs(5);

/// What differs between PostgreSQL and MySQL while connecting.
pub(crate) trait Driver: Writable + Connection + Sized {
    /// The URL parameter that turns TLS off.
    const WITHOUT_TLS: &'static str;

    /// Parses a URL into its servers. Never shows the URL in an error.
    fn servers(url: &str) -> Result<Vec<Server<Self>>, StoreError>;

    /// Connects to this address, and still verifies the certificate against the host name.
    fn at_address(server: &Server<Self>, address: IpAddr) -> Self::Options;

    /// Turns TLS off, if the URL only prefers it.
    fn without_tls(options: &Self::Options) -> Option<Self::Options>;

    /// The URL that has the same effect as [`Driver::at_address`].
    fn url_at(server: &Server<Self>, address: IpAddr) -> String;

    /// Names the Unix socket of a server without a host.
    fn socket(options: &Self::Options) -> String;
}

/// One server of a URL.
pub(crate) struct Server<C: Connection> {
    /// A URL that names only this server.
    pub(crate) url: String,
    pub(crate) options: C::Options,
    /// The host name or address, and the port. `None` for a Unix socket.
    pub(crate) host: Option<(String, u16)>,
}

/// An open connection, and what led to it.
pub(crate) struct Opened<C: Connection> {
    pub(crate) connection: C,
    pub(crate) server: Server<C>,
}

/// Adds credentials to a server just before a connection to it is opened.
pub(crate) type Authorize<C> =
    Box<dyn Fn(Server<C>) -> Pin<Box<dyn Future<Output = Result<Server<C>, StoreError>> + Send>> + Send + Sync>;

/// Opens connections by one URL. It has no time limit of its own.
pub(crate) struct Connector<C: Connection> {
    url: UrlReader,
    /// The host that was the primary last time. It is tried first.
    primary: Mutex<Option<(String, u16)>>,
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
    ) -> Result<Arc<Self>, StoreError> {
        C::servers(url)?;
        let url = url.to_owned();
        let url = reader.cloned().unwrap_or_else(|| Arc::new(move || url.clone()));
        Ok(Arc::new(Connector { url, primary: Mutex::default(), seen: seen.clone(), authorize }))
    }

    pub(crate) async fn open(&self) -> Result<Opened<C>, StoreError> {
        self.open_with(&|options| options).await
    }

    /// Finds the primary for a caller that has to open its connection itself.
    pub(crate) async fn choose(&self) -> Result<Server<C>, StoreError> {
        let Opened { mut connection, server } = self.open().await?;
        let is_writable = connection.is_writable().await?;
        let _ = connection.close().await;
        if is_writable { Ok(server) } else { Err(StoreError::Unavailable(READ_ONLY.into())) }
    }

    /// Opens a connection with adjusted options. Of several hosts, or several addresses of one host, it chooses a
    /// writable one.
    pub(crate) async fn open_with(
        &self,
        adjust: &(dyn Fn(C::Options) -> C::Options + Sync),
    ) -> Result<Opened<C>, StoreError> {
        let url = self.url.clone();
        let mut servers = spawn_blocking(move || C::servers(&url())).await.map_err(StoreError::aborted)??;
        if let Some(authorize) = &self.authorize {
            for server in std::mem::take(&mut servers) {
                servers.push(authorize(server).await?);
            }
        }
        let servers = servers.into_iter().map(|server| Server { options: adjust(server.options), ..server });
        let mut servers: VecDeque<Server<C>> = servers.collect();
        if let Some(only) = take_only(&mut servers) {
            servers = by_address(only).await?;
        }
        servers.iter().filter_map(|server| server.host.clone()).for_each(|(host, port)| self.note(host, port));
        if let Some(only) = take_only(&mut servers) {
            return open_one(only).await;
        }
        let primary = || self.primary.lock();
        let last = primary().clone();
        let first = servers.iter().position(|server| last.is_some() && server.host == last);
        servers.rotate_left(first.unwrap_or(0));
        let opened = open_writable(servers).await?;
        primary().clone_from(&opened.server.host);
        Ok(opened)
    }

    /// Records a server's addresses, so that plugins cannot reach it after it has moved.
    fn note(&self, host: String, port: u16) {
        match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(address) => self.seen.add([SocketAddr::new(address, port)]),
            // A name in a list must not delay the connection to another host.
            Err(_) => {
                let seen = self.seen.clone();
                tokio::spawn(async move { seen.add(lookup_host((host, port)).await.into_iter().flatten()) });
            }
        }
    }

    /// The addresses of all servers, as far as their names can be resolved within a moment.
    pub(crate) async fn addresses(&self) -> Result<Vec<SocketAddr>, StoreError> {
        const AT_MOST: Duration = Duration::from_secs(2);
        let mut addresses = Vec::new();
        for (host, port) in C::servers(&(self.url)())?.into_iter().filter_map(|server| server.host) {
            let found = timeout(AT_MOST, lookup_host((host.trim_matches(['[', ']']), port))).await;
            addresses.extend(found.into_iter().flatten().flatten());
        }
        Ok(addresses)
    }
}

/// Names the server of a URL by its hosts and ports. Addresses would not do: they change, and a provider's proxy has one
/// for many servers.
pub(crate) fn server_name<C: Driver>(url: &str) -> Result<String, StoreError> {
    let name = |server: Server<C>| match server.host {
        Some((host, port)) if host.eq_ignore_ascii_case("localhost") => format!("127.0.0.1:{port}"),
        Some((host, port)) => format!("{}:{port}", host.to_ascii_lowercase()),
        None => C::socket(&server.options),
    };
    let mut names: Vec<String> = C::servers(url)?.into_iter().map(name).collect();
    names.sort();
    Ok(names.join(","))
}

fn take_only<T>(all: &mut VecDeque<T>) -> Option<T> {
    if all.len() == 1 { all.pop_front() } else { None }
}

/// Returns a server for each address of the host. The driver would wait minutes for a silent address before it tried
/// the next.
async fn by_address<C: Driver>(server: Server<C>) -> Result<VecDeque<Server<C>>, StoreError> {
    let is_name = |(host, _): &(String, u16)| host.trim_matches(['[', ']']).parse::<IpAddr>().is_err();
    let Some((name, port)) = server.host.clone().filter(is_name) else { return Ok([server].into()) };
    let unresolved = |error| StoreError::Unavailable(format!("cannot resolve host {name:?}: {error}"));
    let addresses: Vec<SocketAddr> = lookup_host((name.as_str(), port)).await.map_err(unresolved)?.collect();
    let is_ambiguous = addresses.len() > 1;
    let at = |address: SocketAddr| Server {
        url: if is_ambiguous { C::url_at(&server, address.ip()) } else { server.url.clone() },
        options: C::at_address(&server, address.ip()),
        host: Some((address.ip().to_string(), port)),
    };
    Ok(addresses.into_iter().map(at).collect())
}

/// Returns the first server that accepts writes. If none does, a read-only one still serves commands that only read.
async fn open_writable<C: Driver>(mut servers: VecDeque<Server<C>>) -> Result<Opened<C>, StoreError> {
    let (mut attempts, mut read_only, mut errors) = (JoinSet::new(), None::<Opened<C>>, Vec::new());
    loop {
        if let Some(server) = servers.pop_front() {
            attempts.spawn(async move {
                let name = server.host.as_ref().map(|(host, port)| format!("{host} port {port}: ")).unwrap_or_default();
                let mut opened = open_one(server).await.map_err(|error| match error {
                    StoreError::Unavailable(reason) => StoreError::Unavailable(name + &reason),
                    error => error,
                })?;
                let is_writable = opened.connection.is_writable().await?;
                Ok::<_, StoreError>((opened, is_writable))
            });
        }
        let ended = tokio::select! {
            ended = attempts.join_next() => ended,
            () = sleep(NEXT_SERVER_AFTER), if !servers.is_empty() => continue,
            () = sleep(PRIMARY_WITHIN), if servers.is_empty() && read_only.is_some() => break,
        };
        let Some(ended) = ended else { break };
        match ended.map_err(StoreError::aborted)? {
            Ok((opened, is_writable)) => {
                if let Some(other) = read_only.take() {
                    let _ = other.connection.close().await;
                }
                if is_writable {
                    return Ok(opened);
                }
                read_only = Some(opened);
            }
            Err(error) => errors.push(error),
        }
    }
    // A server that rejects the login may be the primary, so its error says more than "read-only".
    let rejection = errors.iter().position(|error| matches!(error, StoreError::Broken(_)) || is_full(error));
    match (rejection, read_only) {
        (Some(index), _) => Err(errors.swap_remove(index)),
        (None, Some(opened)) => Ok(opened),
        (None, None) => {
            let reasons: Vec<&str> = errors.iter().map(StoreError::reason).collect();
            Err(StoreError::Unavailable(format!("no server can be reached: {}", reasons.join("; "))))
        }
    }
}

/// Whether PostgreSQL or MySQL has no connection to spare.
fn is_full(error: &StoreError) -> bool {
    ["(53300)", "(1040)"].iter().any(|code| error.reason().ends_with(code))
}

/// Connects to one server. Like libpq, it continues without TLS if the URL only prefers TLS and no handshake is possible.
async fn open_one<C: Driver>(server: Server<C>) -> Result<Opened<C>, StoreError> {
    let error = match server.options.connect().await {
        Ok(connection) => return Ok(Opened { connection, server }),
        Err(error) => error,
    };
    let Some((reason, options)) = tls::incompatibility(&error).zip(C::without_tls(&server.options)) else {
        return Err(tls::explain(&error, &server.url).unwrap_or_else(|| error.into()));
    };
    let connection = options.connect().await.map_err(|error| {
        let error = StoreError::from(error);
        let both = format!("{reason}; connecting without TLS failed too: {}", error.reason());
        if matches!(error, StoreError::Broken(_)) { StoreError::Broken(both) } else { StoreError::Unavailable(both) }
    })?;
    static WARNED: Once = Once::new();
    WARNED.call_once(|| warn!("connections to the database are not encrypted: {reason}"));
    let url = format!("{}{}{}", server.url, if server.url.contains('?') { '&' } else { '?' }, C::WITHOUT_TLS);
    Ok(Opened { connection, server: Server { url, options, host: server.host } })
}
