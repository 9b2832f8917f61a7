//! Adapts sqlx's PostgreSQL driver to the shared [`Connector`], which opens connections to the
//! servers in a database URL.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use async_trait::async_trait;
use outboxd_core::PostgresUrl;
use sqlx::ConnectOptions;
use sqlx::postgres::{PgConnectOptions, PgConnection, PgSslMode};

use crate::connector::{Authorize, Connector, Driver, Server};
use crate::{OutboxError, PasswordSource, Pooler, StoreOptions};

pub(crate) type PgConnector = Arc<Connector<PgConnection>>;

pub(crate) fn connector(options: &StoreOptions) -> Result<PgConnector, OutboxError> {
    Connector::new(
        &options.url,
        options.url_reader.as_ref(),
        &options.seen_addresses,
        authorize(options),
    )
}

/// Returns the connector for LISTEN, which may have a URL of its own.
pub(super) fn listen_connector(options: &StoreOptions) -> Result<PgConnector, OutboxError> {
    match &options.listen_url {
        Some(url) => Connector::new(
            url,
            options.listen_url_reader.as_ref(),
            &options.seen_addresses,
            authorize(options),
        ),
        None => connector(options),
    }
}

/// Returns the step that adds a short-lived password before each connection, if one is configured.
fn authorize(options: &StoreOptions) -> Option<Authorize<PgConnection>> {
    let source = options.password_source.clone()?;
    Some(Box::new(move |server| Box::pin(with_password(server, source.clone()))))
}

/// Adds the current password from `source` to the URL. The server asks for such a password in clear
/// text, so this also requires TLS.
async fn with_password(
    without_password: Server<PgConnection>,
    source: Arc<dyn PasswordSource>,
) -> Result<Server<PgConnection>, OutboxError> {
    let Server { url, options, .. } = without_password;
    let password =
        source.password(options.get_host(), options.get_port(), options.get_username()).await?;
    // Percent-encode it for the URL.
    let password: String = password.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let is_tls_optional =
        matches!(options.get_ssl_mode(), PgSslMode::Disable | PgSslMode::Allow | PgSslMode::Prefer);
    let separator = if url.contains('?') { '&' } else { '?' };
    let tls = if is_tls_optional { "&sslmode=require" } else { "" };
    server(format!("{url}{separator}password={password}{tls}"))
}

/// Returns a connector that bypasses a pooler in transaction mode, or `None` if no URL does.
pub(super) fn direct_connector(options: &StoreOptions) -> Result<Option<PgConnector>, OutboxError> {
    match options.pooler {
        Pooler::None => connector(options).map(Some),
        Pooler::Transaction if options.listen_url.is_some() => listen_connector(options).map(Some),
        Pooler::Transaction => Ok(None),
    }
}

/// Returns the addresses of the servers in the database URL and in the URL for LISTEN.
pub(crate) async fn addresses(options: &StoreOptions) -> Result<Vec<SocketAddr>, OutboxError> {
    let mut addresses = connector(options)?.addresses().await?;
    if options.listen_url.is_some() {
        addresses.extend(listen_connector(options)?.addresses().await?);
    }
    Ok(addresses)
}

#[async_trait]
impl Driver for PgConnection {
    fn servers(url: &str) -> Result<Vec<Server<Self>>, OutboxError> {
        PostgresUrl::parse_with(
            url,
            |name| std::env::var(name).ok(),
            |path| Path::new(path).exists(),
        )
        .map_err(OutboxError::invalid_url)?
        .servers
        .into_iter()
        .map(server)
        .collect()
    }

    fn at_address(server: &Server<Self>, address: IpAddr) -> PgConnectOptions {
        server.options.clone().hostaddr(address)
    }

    fn url_at(server: &Server<Self>, address: IpAddr) -> String {
        format!(
            "{}{}hostaddr={address}",
            server.url,
            if server.url.contains('?') { '&' } else { '?' }
        )
    }

    fn socket(options: &PgConnectOptions) -> String {
        let folder = options.get_socket().map(|folder| folder.display().to_string());
        format!(
            "{}:{}",
            folder.unwrap_or_else(|| options.get_host().to_owned()),
            options.get_port()
        )
    }

    async fn is_writable(&mut self) -> sqlx::Result<bool> {
        let query =
            sqlx::raw_sql("select 1 where current_setting('transaction_read_only') = 'off'");
        Ok(!query.fetch_all(self).await?.is_empty())
    }
}

/// Parses the URL of one server, and also reads libpq's environment variables and password file.
/// The options contain nothing that a pooler would reject in the startup message.
fn server(url: String) -> Result<Server<PgConnection>, OutboxError> {
    let options = PgConnectOptions::from_str(&url).map_err(OutboxError::invalid_url)?;
    // As in libpq, `hostaddr` or else `PGHOSTADDR` overrides the host. The colons of an IPv6
    // address are percent-encoded in the URL.
    let address = url.split(['?', '&']).find_map(|parameter| parameter.strip_prefix("hostaddr="));
    let address = address
        .map(|address| address.replace("%3A", ":"))
        .or_else(|| std::env::var("PGHOSTADDR").ok());
    let host = address
        .filter(|address| !address.is_empty())
        .unwrap_or_else(|| options.get_host().to_owned());
    let is_socket = options.get_socket().is_some() || host.starts_with('/');
    let host_and_port = (!is_socket).then(|| (host, options.get_port()));
    // The driver would log the whole text of each slow statement.
    let options = options
        .application_name(application_name())
        .extra_float_digits(None)
        .disable_statement_logging();
    Ok(Server { url, options, host: host_and_port })
}

pub(super) fn application_name() -> &'static str {
    APPLICATION_NAME.get().map_or("outboxd", String::as_str)
}

/// If set, this replaces `outboxd` as the `application_name` of this process's connections.
pub(super) static APPLICATION_NAME: std::sync::OnceLock<String> = std::sync::OnceLock::new();
