//! Adapts sqlx's MySQL driver to the shared [`Connector`], which opens connections to the server in
//! a database URL.

use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;

use async_trait::async_trait;
use outboxd_core::{MySqlUrl, TlsMode};
use sqlx::ConnectOptions;
use sqlx::mysql::{MySqlConnectOptions, MySqlConnection, MySqlSslMode};

use crate::connector::{Connector, Driver, Server};
use crate::tls::Certificates;
use crate::{OutboxError, StoreOptions};

pub(crate) type MySqlConnector = Arc<Connector<MySqlConnection>>;

pub(crate) fn connector(options: &StoreOptions) -> Result<MySqlConnector, OutboxError> {
    Connector::new(&options.url, options.url_reader.as_ref(), &options.seen_addresses, None)
}

#[async_trait]
impl Driver for MySqlConnection {
    fn servers(url: &str) -> Result<Vec<Server<Self>>, OutboxError> {
        let MySqlUrl { server, tls, tls_name } =
            MySqlUrl::parse(url, |name| std::env::var(name).ok())
                .map_err(OutboxError::invalid_url)?;
        let options = MySqlConnectOptions::from_str(&server).map_err(OutboxError::invalid_url)?;
        let uses_tcp = options.get_socket().is_none();
        let host = uses_tcp.then(|| (options.get_host().to_owned(), options.get_port()));
        // TLS must verify this name even if `at_address` replaces the host.
        let tls_name =
            tls_name.unwrap_or_else(|| options.get_host().trim_matches(['[', ']']).to_owned());
        let options = options.tls_sni_servername(&tls_name).ssl_mode(match tls.mode {
            TlsMode::Disable => MySqlSslMode::Disabled,
            TlsMode::Prefer => MySqlSslMode::Preferred,
            TlsMode::Require => MySqlSslMode::Required,
            TlsMode::VerifyCa => MySqlSslMode::VerifyCa,
            TlsMode::VerifyFull => MySqlSslMode::VerifyIdentity,
        });
        // The driver's log is off, since statements contain their values.
        let options = options.timezone(Some("SYSTEM".to_owned())).disable_statement_logging();
        Ok(vec![Server { options, tls, host }])
    }

    fn at_address(server: &Server<Self>, address: IpAddr) -> MySqlConnectOptions {
        server.options.clone().host(&address.to_string())
    }

    fn with_certificates(options: MySqlConnectOptions, pem: Certificates) -> MySqlConnectOptions {
        let options = options.ssl_ca_from_pem(pem.authorities);
        match pem.client {
            Some((certificate, key)) => {
                options.ssl_client_cert_from_pem(certificate).ssl_client_key_from_pem(key)
            }
            None => options,
        }
    }

    fn socket(options: &MySqlConnectOptions) -> String {
        options.get_socket().map(|socket| socket.display().to_string()).unwrap_or_default()
    }

    async fn is_writable(&mut self) -> sqlx::Result<bool> {
        let query = sqlx::raw_sql(
            "select 1 from dual where concat(@@read_only) in ('0', 'OFF') and not @@innodb_read_only",
        );
        Ok(!query.fetch_all(self).await?.is_empty())
    }
}
