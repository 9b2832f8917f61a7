//! Rewrites the MySQL URLs of JDBC, SQLAlchemy, Prisma, Rails and mysql2.
//!
//! Our driver silently ignores a parameter that it does not know, so another driver's `tls=true`
//! would protect nothing. Every parameter about security is therefore translated or rejected.

use super::kind::DatabaseKind;
use super::parts::{Parts, encode, join, normalized, split_port};
use super::tls::{Authority, Tls, TlsMode};

/// A MySQL or MariaDB URL, rewritten for our driver.
#[derive(Clone, PartialEq, Eq)]
pub struct MySqlUrl {
    /// The URL without parameters for TLS.
    pub server: String,
    pub tls: Tls,
    /// The name to verify instead of the host's.
    pub tls_name: Option<String>,
}

impl MySqlUrl {
    /// `variable` reads the environment variables of `mysql`, which fill in what the URL lacks.
    pub fn parse(url: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Self, String> {
        if DatabaseKind::of(url)? != DatabaseKind::MySql {
            return Err("it does not begin with \"mysql://\"".into());
        }
        let parts = Parts::of(url)?;
        // A replica without `read_only` looks like a primary, so a list does not say where to
        // write.
        if parts.hosts.contains(',') {
            return Err(
                "it names several hosts; use one name that always leads to the primary".into()
            );
        }
        if parts.path.trim_start_matches('/').is_empty() {
            return Err(
                "it names no database; write it as in mysql://user:password@host/shop".into()
            );
        }
        let (user, password) = parts.userinfo.split_once(':').unwrap_or((parts.userinfo, ""));
        let mut user = user.to_owned();
        let mut password = password.to_owned();
        let mut socket = None;
        let mut tls = Tls::default();
        let mut tls_name = None;
        // `ssl-mode` sets the explicit TLS mode. The parameters of other drivers only imply one.
        let mut explicit_mode = None;
        let mut implied_mode = None;
        for (index, &(name, value)) in parts.parameters.iter().enumerate() {
            let name = normalized(name);
            let value = parts.decode(value);
            let word = normalized(&value).replace(['"', ' '], "");
            match (name.as_str(), mode_of(&name, &word)) {
                ("sslmode", Some(mode)) => explicit_mode = Some(mode),
                ("sslmode", None) => {
                    return Err("its ssl-mode is not disabled, preferred, required, verify_ca or verify_identity".into());
                }
                // MariaDB's JDBC driver verifies the server by default, unlike MySQL's.
                ("usessl", Some(TlsMode::Require)) if url.starts_with("jdbc:mariadb:") => {
                    implied_mode = Some(TlsMode::VerifyFull)
                }
                (_, Some(mode)) => implied_mode = implied_mode.max(Some(mode)),
                ("socket" | "unixsocket" | "socketpath" | "localsocket", _) => socket = Some(value),
                ("sslca" | "sslrootcert" | "serversslcert", _) => {
                    tls.authority = Authority::File(value);
                    implied_mode = implied_mode.max(Some(TlsMode::VerifyCa));
                }
                ("sslcert", _) => tls.certificate = Some(value),
                ("sslkey", _) => tls.key = Some(value),
                ("tlssniservername", _) => tls_name = Some(value),
                ("user", _) => user = encode(&value),
                ("password", _) => password = encode(&value),
                _ if allows_any_mode(&name, &word) => {}
                _ => parts.ignore(index)?,
            }
        }
        // Use the strictest mode that any parameter asks for, unless `ssl-mode` itself disables
        // TLS.
        tls.mode = match explicit_mode {
            Some(TlsMode::Disable) => TlsMode::Disable,
            _ => explicit_mode.max(implied_mode).unwrap_or_default(),
        };

        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
        let or_variable = |own: &str, name: &str| match own {
            "" => variable(name),
            _ => Some(own.to_owned()),
        };
        let (host, port) = split_port(parts.hosts);
        let host = or_variable(host, "MYSQL_HOST").unwrap_or_else(|| "localhost".into());
        if host == "localhost" && port.is_empty() {
            socket = socket.or_else(|| variable("MYSQL_UNIX_PORT"));
        }
        let port = or_variable(port, "MYSQL_TCP_PORT").map(|port| format!(":{port}"));
        let address = host + &port.unwrap_or_default();
        if password.is_empty() {
            password = encode(&variable("MYSQL_PWD").unwrap_or_default());
        }
        let userinfo = if password.is_empty() { user } else { format!("{user}:{password}") };
        let socket = Vec::from_iter(socket.map(|path| format!("socket={}", encode(&path))));
        let server = join("mysql", &userinfo, &address, parts.path, &socket);
        Ok(MySqlUrl { server, tls: tls.with_implied_checks(), tls_name })
    }
}

/// The mode that a parameter asks for. Both arguments are normalized, and JSON has no quotes.
fn mode_of(name: &str, value: &str) -> Option<TlsMode> {
    Some(match (name, value) {
        ("sslmode", "disabled" | "disable")
        | ("ssl" | "tls" | "usessl", "false" | "0")
        | ("ssldisabled", "true" | "1") => TlsMode::Disable,
        ("sslmode", "preferred" | "prefer") | ("tls", "preferred") => TlsMode::Prefer,
        ("sslmode", "required" | "require" | "trust")
        | ("usessl" | "requiressl", "true")
        | ("tls", "skipverify")
        // Without TLS, our driver would ask the server for its public key.
        | ("allowpublickeyretrieval", "false")
        | ("sslaccept", "acceptinvalidcerts")
        | ("ssl", "{rejectunauthorized:false}") => TlsMode::Require,
        ("sslmode", "verifyca") | ("verifyservercertificate" | "sslverifycert", "true" | "1") => {
            TlsMode::VerifyCa
        }
        ("sslmode", "verifyidentity" | "verifyfull")
        | ("ssl" | "tls" | "sslverify" | "sslverifyservercert", "true" | "1")
        | ("sslverifyidentity" | "sslcheckhostname", "true" | "1")
        | ("rejectunauthorized" | "verify", "true" | "1")
        | ("sslaccept", "strict")
        | ("ssl", "{rejectunauthorized:true}") => TlsMode::VerifyFull,
        _ => return None,
    })
}

/// Whether a parameter about security asks for nothing that a connection could lack.
fn allows_any_mode(name: &str, value: &str) -> bool {
    match name {
        "allowpublickeyretrieval" | "getserverpublickey" => true,
        "tlsversion" | "tlsversions" | "enabledtlsprotocols" => value.contains("1.2"),
        // A switch that is off.
        _ => ["false", "0"].contains(&value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(url: &str) -> Result<MySqlUrl, String> {
        MySqlUrl::parse(url, |_| None)
    }

    #[test]
    fn other_drivers_urls_are_translated() {
        for (url, rewritten) in [
            ("mysql+pymysql://u@/s?charset=latin1&unix_socket=my", "u@localhost/s?socket=my"),
            ("mysql2://u@db:3307/s?encoding=utf8mb4&pool=5&reconnect=true", "u@db:3307/s"),
            ("mysql://u@db/s?connection_limit=5&socket_timeout=3&serverVersion=8.0", "u@db/s"),
            ("mysql://u@db/s?auth_plugin=mysql_native_password&supportBigNumbers=true", "u@db/s"),
            ("jdbc:mysql://db/s?useReadAheadInput=false&enabledTLSProtocols=TLSv1.2", "db/s"),
            ("jdbc:mysql://db/s?allowPublicKeyRetrieval=true&useCursorFetch=true", "db/s"),
            (
                "jdbc:mysql://db/s?user=u&password=a@b/c+d&serverTimezone=UTC",
                "u:a%40b%2Fc%20d@db/s",
            ),
        ] {
            assert_eq!(parse(url).unwrap().server, format!("mysql://{rewritten}"));
        }
    }

    #[test]
    fn tls_is_never_weaker_than_the_other_drivers() {
        for (query, mode) in [
            ("useSSL=false", TlsMode::Disable),
            ("useSSL=true&verifyServerCertificate=false", TlsMode::Require),
            ("verifyServerCertificate=true&useSSL=true", TlsMode::VerifyFull),
            ("sslMode=VERIFY_IDENTITY", TlsMode::VerifyFull),
            ("sslMode=VERIFY_CA", TlsMode::VerifyFull),
            ("tls=skip-verify", TlsMode::Require),
            ("tls=true", TlsMode::VerifyFull),
            ("rejectUnauthorized=true", TlsMode::VerifyFull),
            ("sslaccept=strict", TlsMode::VerifyFull),
            ("ssl={\"rejectUnauthorized\":true}", TlsMode::VerifyFull),
            ("ssl=%7B%22rejectUnauthorized%22%3Afalse%7D", TlsMode::Require),
            ("ssl-ca=/ca.pem", TlsMode::VerifyCa),
            ("ssl-ca=/ca.pem&useSSL=false", TlsMode::VerifyCa),
            ("allowPublicKeyRetrieval=false", TlsMode::Require),
            ("ssl_mode=required&ssl_verify_identity=True", TlsMode::VerifyFull),
        ] {
            assert_eq!(
                parse(&format!("mysql://db/shop?{query}")).unwrap().tls.mode,
                mode,
                "{query}"
            );
        }
        assert_eq!(parse("jdbc:mariadb://db/s?useSsl=true").unwrap().tls.mode, TlsMode::VerifyFull);
    }

    #[test]
    fn a_mistake_is_explained_without_the_password() {
        for (url, advice) in [
            ("mysql://shop:canary@db", "names no database"),
            ("mysql://shop:canary@db/?socket=/run/my.sock", "names no database"),
            ("mysql://shop:canary@db/shop?charset=utf8mb4&tls=custom", "parameter \"tls\""),
            ("mysql://shop:canary@db/shop?port=3307", "parameter \"port\""),
            ("mysql://shop:1/a?sslcanary=b@db/shop", "parameter number 1"),
            ("mysql://shop:canary@db/shop?ssl-mode=yes", "verify_identity"),
            ("jdbc:mysql://a,b/shop?password=canary", "several hosts"),
            ("jdbc:mysql:replication://a/shop?password=canary", "remove the mode"),
        ] {
            let error = parse(url).err().unwrap();

            assert!(error.contains(advice) && !error.contains("canary"), "{error}");
        }
    }
}
