//! Adapts sqlx's MySQL driver to the shared [`Connector`], which opens connections to the server in
//! a database URL.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::sync::Arc;

use async_trait::async_trait;
use outboxd_core::mysql_url;
use sqlx::ConnectOptions;
use sqlx::mysql::{MySqlConnectOptions, MySqlConnection};

use crate::connector::{Connector, Driver, Server};
use crate::{OutboxError, StoreOptions};

pub(crate) type MySqlConnector = Arc<Connector<MySqlConnection>>;

pub(crate) fn connector(options: &StoreOptions) -> Result<MySqlConnector, OutboxError> {
    Connector::new(&options.url, options.url_reader.as_ref(), &options.seen_addresses, None)
}

#[async_trait]
impl Driver for MySqlConnection {
    fn servers(url: &str) -> Result<Vec<Server<Self>>, OutboxError> {
        let url = mysql_url(url).map_err(OutboxError::invalid_url)?;
        let options = MySqlConnectOptions::from_str(&url).map_err(OutboxError::invalid_url)?;
        let uses_tcp = options.get_socket().is_none();
        let host = uses_tcp.then(|| (options.get_host().to_owned(), options.get_port()));
        // The driver's log is off, since statements contain their values.
        let options = options.timezone(Some("SYSTEM".to_owned())).disable_statement_logging();
        Ok(vec![Server { url, options, host }])
    }

    fn at_address(server: &Server<Self>, address: IpAddr) -> MySqlConnectOptions {
        let options = server.options.clone().host(&address.to_string());
        if server.url.contains("tls-sni-servername=") {
            return options;
        }
        // TLS must still verify the host name, not the address.
        options.tls_sni_servername(server.options.get_host())
    }

    fn url_at(server: &Server<Self>, address: IpAddr) -> String {
        let (authority, rest) =
            server.url.trim_start_matches("mysql://").split_once('/').unwrap_or_default();
        // This is `user:password@`, or empty.
        let userinfo = &authority[..authority.rfind('@').map_or(0, |at| at + 1)];
        let url = format!(
            "mysql://{userinfo}{}/{rest}",
            SocketAddr::new(address, server.options.get_port())
        );
        if url.contains("tls-sni-servername=") {
            return url;
        }
        format!(
            "{url}{}tls-sni-servername={}",
            if url.contains('?') { '&' } else { '?' },
            server.options.get_host()
        )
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_of_one_address_still_verifies_the_host_name() {
        let server =
            MySqlConnection::servers("mysql://u:p@db.example/shop").unwrap().swap_remove(0);

        let url = MySqlConnection::url_at(&server, "::1".parse().unwrap());

        assert_eq!(url, "mysql://u:p@[::1]:3306/shop?tls-sni-servername=db.example");
    }
}
