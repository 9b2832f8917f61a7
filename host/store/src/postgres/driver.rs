//! Adapts sqlx's PostgreSQL driver to the shared [`Connector`], which opens connections to the
//! servers in a database URL.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use async_trait::async_trait;
use outboxd_core::{PostgresUrl, Tls, TlsMode};
use sqlx::ConnectOptions;
use sqlx::postgres::{PgConnectOptions, PgConnection, PgSslMode};

use crate::connector::{Authorize, Connector, Driver, Server};
use crate::tls::Certificates;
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

/// Adds the current password from `source`. The server asks for such a password in clear text, so
/// this also requires TLS.
async fn with_password(
    server: Server<PgConnection>,
    source: Arc<dyn PasswordSource>,
) -> Result<Server<PgConnection>, OutboxError> {
    let options = server.options;
    let password =
        source.password(options.get_host(), options.get_port(), options.get_username()).await?;
    let mode = ssl_mode(server.tls.mode.max(TlsMode::Require));
    Ok(Server { options: options.password(&password).ssl_mode(mode), ..server })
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
        let parsed = PostgresUrl::parse_with(
            url,
            |name| std::env::var(name).ok(),
            |path| Path::new(path).exists(),
        )
        .map_err(OutboxError::invalid_url)?;
        parsed.servers.iter().map(|url| server(url, &parsed)).collect()
    }

    fn at_address(server: &Server<Self>, address: IpAddr) -> PgConnectOptions {
        server.options.clone().hostaddr(address)
    }

    fn with_certificates(options: PgConnectOptions, pem: Certificates) -> PgConnectOptions {
        let options = options.ssl_root_cert_from_pem(pem.authorities);
        match pem.client {
            Some((certificate, key)) => {
                options.ssl_client_cert_from_pem(certificate).ssl_client_key_from_pem(key)
            }
            None => options,
        }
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
fn server(url: &str, parsed: &PostgresUrl) -> Result<Server<PgConnection>, OutboxError> {
    let options = PgConnectOptions::from_str(url).map_err(OutboxError::invalid_url)?;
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
    let tls = match is_socket && !parsed.has_tls_on_sockets {
        true => Tls { mode: TlsMode::Disable, ..Tls::default() },
        false => parsed.tls.clone(),
    };
    // The driver would log the whole text of each slow statement.
    let options = options
        .ssl_mode(ssl_mode(tls.mode))
        .application_name(application_name())
        .extra_float_digits(None)
        .disable_statement_logging();
    Ok(Server { options, tls, host: host_and_port })
}

fn ssl_mode(mode: TlsMode) -> PgSslMode {
    match mode {
        TlsMode::Disable => PgSslMode::Disable,
        TlsMode::Prefer => PgSslMode::Prefer,
        TlsMode::Require => PgSslMode::Require,
        TlsMode::VerifyCa => PgSslMode::VerifyCa,
        TlsMode::VerifyFull => PgSslMode::VerifyFull,
    }
}

pub(super) fn application_name() -> &'static str {
    APPLICATION_NAME.get().map_or("outboxd", String::as_str)
}

/// If set, this replaces `outboxd` as the `application_name` of this process's connections.
pub(super) static APPLICATION_NAME: std::sync::OnceLock<String> = std::sync::OnceLock::new();
