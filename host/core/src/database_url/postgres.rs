//! Rewrites the PostgreSQL URLs of libpq, JDBC, SQLAlchemy, Prisma and node-postgres.

use super::kind::DatabaseKind;
use super::parts::{Parts, encode, join, normalized, split_port};
use super::postgres_tls::{Origin, Security, VARIABLES};
use super::tls::Tls;

/// A PostgreSQL URL, rewritten for our driver.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PostgresUrl {
    /// One URL for each host, in the order given, without parameters for TLS. Never empty.
    pub servers: Vec<String>,
    pub tls: Tls,
    /// Whether `tls` also applies to a Unix socket, where libpq never uses TLS.
    pub has_tls_on_sockets: bool,
    /// The application's default schema, as in Prisma's `?schema=`. It does not move the outbox.
    pub schema: Option<String>,
}

impl PostgresUrl {
    pub fn parse(url: &str) -> Result<Self, String> {
        Self::parse_with(url, |_| None, |_| false)
    }

    /// Also applies libpq's defaults. `variable` reads an environment variable, and `exists` checks
    /// for a file.
    pub fn parse_with(
        url: &str,
        variable: impl Fn(&str) -> Option<String>,
        exists: impl Fn(&str) -> bool,
    ) -> Result<Self, String> {
        if DatabaseKind::of(url)? != DatabaseKind::Postgres {
            return Err("it does not begin with \"postgres://\"".into());
        }
        let parts = Parts::of(url)?;
        let is_in_url = |name: &str| {
            parts.parameters.iter().any(|(own, _)| normalized(own) == normalized(name))
        };
        let default = |variable_name: &str, name: &str| {
            variable(variable_name).filter(|value| !value.is_empty() && !is_in_url(name))
        };
        let mut security = Security::default();
        for (variable_name, name) in VARIABLES {
            if default(variable_name, name)
                .is_some_and(|value| !security.add(name, &value, Origin::Variable))
            {
                return Err(format!(
                    "outboxd cannot apply the variable {variable_name}; correct or unset it"
                ));
            }
        }
        // The driver reads these two variables itself, but not as lists.
        let default_list = |variable_name: &str, name: &str| {
            let list = default(variable_name, name).filter(|_| parts.hosts.is_empty());
            list.map(|list| split_list(&list)).unwrap_or_default()
        };
        let mut hosts = default_list("PGHOST", "host");
        let mut ports = default_list("PGPORT", "port");
        let mut schema = None;
        let mut driver_parameters = Vec::new();
        let origin = if parts.is_jdbc { Origin::JdbcUrl } else { Origin::Url };
        for (index, &(name, value)) in parts.parameters.iter().enumerate() {
            if security.add(name, &parts.decode(value), origin) {
                continue;
            }
            match normalized(name).as_str() {
                // SQLAlchemy repeats `host=name:port`. Without ports, the last value wins, as in
                // libpq.
                "host" if has_port(&decode_separators(value)) => hosts.extend(split_list(value)),
                "host" => hosts = split_list(value),
                "port" => ports = split_list(value),
                "hostaddr" if split_list(value).len() > 1 => {
                    return Err(
                        "hostaddr lists several addresses; list them as hosts instead".into()
                    );
                }
                "hostaddr" => driver_parameters.push(format!("hostaddr={value}")),
                name @ ("dbname" | "user" | "password") => {
                    driver_parameters.push(format!("{name}={}", encode(&parts.decode(value))));
                }
                "schema" | "currentschema" | "searchpath" => {
                    schema = split_list(value).into_iter().next()
                }
                // The driver also reads `options[NAME]`, whose bracket may be encoded as `%5B`.
                _ if name.split(['[', '%']).next() == Some("options") => {
                    driver_parameters.push(format!("{name}={value}"));
                }
                _ => parts.ignore(index)?,
            }
        }
        let default_file = |name: &str| {
            Some(format!("{}/.postgresql/{name}", variable("HOME")?)).filter(|path| exists(path))
        };
        Ok(PostgresUrl {
            servers: server_urls(&parts, &hosts, &ports, &driver_parameters)?,
            has_tls_on_sockets: security.requires_channel_binding,
            tls: security.tls(default_file)?,
            schema,
        })
    }
}

/// Replaces the servers of a PostgreSQL URL with another one. Everything else stays as written.
pub fn postgres_url_at(url: &str, host: &str, port: u16) -> Result<String, String> {
    if host.is_empty()
        || !host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:".contains(&byte))
    {
        return Err(format!("{host:?} is not a host name"));
    }
    let parts = Parts::of(url)?;
    let is_address = |name: &str| ["host", "hostaddr", "port"].contains(&normalized(name).as_str());
    let driver_parameters = parts.parameters.iter().filter(|(name, _)| !is_address(name));
    let driver_parameters: Vec<String> =
        driver_parameters.map(|(name, value)| format!("{name}={value}")).collect();
    let server =
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    // Keep a JDBC URL recognizable, because its `ssl=true` is stricter than that of other drivers.
    let scheme = if parts.is_jdbc { "jdbc:postgresql" } else { "postgres" };
    Ok(join(scheme, parts.userinfo, &server, parts.path, &driver_parameters))
}

fn decode_separators(value: &str) -> String {
    value.replace("%2C", ",").replace("%2c", ",").replace("%3A", ":").replace("%3a", ":")
}

fn split_list(value: &str) -> Vec<String> {
    decode_separators(value).split(',').map(str::to_owned).collect()
}

/// Whether a `host` parameter ends with a port. Socket directories and IPv6 addresses contain
/// colons too.
fn has_port(host: &str) -> bool {
    let (name, port) = split_port(host);
    port.parse::<u16>().is_ok() && !name.contains([':', '/', '%'])
}

/// Builds one URL for each server.
///
/// Servers can be listed before the path, as *authorities* of the form `host:port`. They can also
/// be listed in the query parameters `host` and `port`, which then win.
fn server_urls(
    parts: &Parts,
    query_hosts: &[String],
    query_ports: &[String],
    driver_parameters: &[String],
) -> Result<Vec<String>, String> {
    let authorities: Vec<&str> = parts.hosts.split(',').collect();
    let count = if query_hosts.is_empty() { authorities.len() } else { query_hosts.len() };
    if query_ports.len() > 1 && query_ports.len() != count {
        return Err(format!("it lists {} ports for {count} hosts", query_ports.len()));
    }
    let server_url = |index: usize| {
        let mut authority =
            if query_hosts.is_empty() { authorities[index] } else { authorities[0] };
        let mut userinfo = parts.userinfo;
        let mut parameters = Vec::new();
        // libpq accepts a user or a port without a host. Our driver takes them only as parameters
        // then.
        if let ("", port) = split_port(authority) {
            let (user, password) = userinfo.split_once(':').unwrap_or((userinfo, ""));
            let moved = [("user", user), ("password", password), ("port", port)];
            for (name, value) in moved.into_iter().filter(|(_, value)| !value.is_empty()) {
                // A plus sign is literal before the host, but means a space in a parameter.
                parameters
                    .push(format!("{name}={}", value.replace('+', "%2B").replace('&', "%26")));
            }
            userinfo = "";
            authority = "";
        }
        // A single port applies to all hosts.
        let port = query_ports.get(index).or(query_ports.first()).filter(|port| !port.is_empty());
        parameters.extend(port.map(|port| format!("port={port}")));
        parameters.extend(query_hosts.get(index).map(|host| match split_port(host) {
            (name, port) if has_port(host) => format!("host={name}&port={port}"),
            _ => format!("host={host}"),
        }));
        parameters.extend_from_slice(driver_parameters);
        join("postgres", userinfo, authority, parts.path, &parameters)
    };
    Ok((0..count).map(server_url).collect())
}

#[cfg(test)]
mod tests {
    use super::super::tls::{Authority, TlsMode};
    use super::*;

    fn servers(url: &str) -> Vec<String> {
        PostgresUrl::parse(url).unwrap().servers
    }

    #[test]
    fn a_user_without_a_host_moves_to_the_parameters() {
        for (url, rewritten) in [
            ("postgres://shop@/db?host=/run/pg", "postgres:///db?user=shop&host=/run/pg"),
            ("postgres://shop:a+b%40c@/db", "postgres:///db?user=shop&password=a%2Bb%40c"),
            ("postgres://shop@:5433", "postgres:///?user=shop&port=5433"),
            ("postgres://:5433/db", "postgres:///db?port=5433"),
        ] {
            assert_eq!(servers(url), [rewritten]);
        }
    }

    #[test]
    fn a_plus_sign_in_a_password_is_a_space_only_for_jdbc() {
        assert_eq!(servers("postgres://db/s?password=a+b"), ["postgres://db/s?password=a%2Bb"]);
        assert_eq!(
            servers("jdbc:postgresql://db/s?password=a+b"),
            ["postgres://db/s?password=a%20b"]
        );
    }

    #[test]
    fn another_server_replaces_every_way_to_name_one() {
        for (url, host, expected) in [
            ("postgresql://a:b@one:1,two:2/db?ssl=true", "w", "postgres://a:b@w:9/db?ssl=true"),
            (
                "postgres:///db?host=/run/pg&port=1&hostaddr=::2&user=a",
                "::1",
                "postgres://[::1]:9/db?user=a",
            ),
            ("jdbc:postgresql://one/db?ssl=true", "w", "jdbc:postgresql://w:9/db?ssl=true"),
        ] {
            assert_eq!(postgres_url_at(url, host, 9).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn a_url_that_our_driver_reads_is_unchanged() {
        for url in [
            "postgres://shop:a,b@db/shop?host=/run/pg",
            "postgres://shop@[::1]:5432/shop",
            "postgres://shop@[::1]/shop?options=-c%20jit%3Doff&options[geqo]=off",
            "postgres:///db?host=::1",
            "postgres:///db?host=/cloudsql/project:region:5",
            "postgres://shop@%2Frun%2Fpg/db",
        ] {
            assert_eq!(servers(url), [url]);
        }
    }

    #[test]
    fn other_drivers_tuning_is_ignored() {
        for query in [
            "connect_timeout=5&client_encoding=latin1&target_session_attrs=any&gsslib=gssapi",
            "schema=public&connection_limit=5&pool_timeout=2&pgbouncer=true&socket_timeout=1",
            "default_query_exec_mode=simple_protocol&pool_max_conns=10&binary_parameters=yes",
            "defaultRowFetchSize=100&reWriteBatchedInserts=true&sslResponseTimeout=5",
            "hostRecheckSeconds=5&loadBalanceHosts=true&ApplicationName=shop&tcpKeepAlive=true",
            "advisory_locks=false&prepared_statements=false&schema_search_path=a&pool=5",
            "disable_server_side_cursors=true&atomic_requests=true&conn_max_age=60",
            "max=10&uselibpqcompat=true&supa=base-pooler.x&serverVersion=16&charset=utf8",
        ] {
            let parsed = PostgresUrl::parse(&format!("postgres://db/shop?{query}")).unwrap();

            assert_eq!(parsed.servers, ["postgres://db/shop"], "{query}");
            assert_eq!(parsed.tls, Tls::default(), "{query}");
        }
    }

    #[test]
    fn other_drivers_get_the_tls_that_they_ask_for() {
        for (url, mode) in [
            ("postgresql+asyncpg://db/shop?ssl=verify-full", TlsMode::VerifyFull),
            ("postgresql://db/shop?sslmode=require&sslaccept=strict", TlsMode::VerifyFull),
            ("postgresql://db/shop?rejectUnauthorized=true", TlsMode::VerifyFull),
            ("postgres://db/shop?sslmode=require&sslrootcert=system", TlsMode::VerifyFull),
            ("postgres://db/shop?ssl=verify-ca&ssl=true", TlsMode::VerifyFull),
            ("postgres://db/shop?ssl=verify-ca&sslrootcert=a", TlsMode::VerifyCa),
            ("postgres://db/shop?sslmode=require&channel_binding=require", TlsMode::VerifyFull),
            ("postgres://db/shop?ssl=true", TlsMode::Require),
            ("postgres://db/shop?sslmode=no-verify", TlsMode::Require),
            ("jdbc:postgresql://db/shop?ssl=true", TlsMode::VerifyFull),
            ("jdbc:postgresql://db/shop?ssl=true&sslmode=require", TlsMode::Require),
            ("jdbc:postgresql://db/shop?sslmode=require&ssl=true", TlsMode::Require),
            (
                "jdbc:postgresql://db/shop?ssl=true&sslfactory=org.postgresql.ssl.NonValidatingFactory",
                TlsMode::Require,
            ),
        ] {
            assert_eq!(PostgresUrl::parse(url).unwrap().tls.mode, mode, "{url}");
        }
    }

    #[test]
    fn the_defaults_of_libpq_apply_unless_the_url_has_its_own() {
        let file = |path: &str| Authority::File(path.into());
        let public = |mode| Ok((mode, Authority::Public));
        for (query, variable, existing, expected) in [
            ("ssl=true", ("PGSSLMODE", "verify-full"), "", public(TlsMode::VerifyFull)),
            ("ssl=true", ("PGSSLMODE", "prefer"), "", public(TlsMode::Require)),
            ("sslmode=disable", ("PGSSLMODE", "require"), "", public(TlsMode::Disable)),
            ("sslmode=require", ("PGSSLROOTCERT", "a"), "", Ok((TlsMode::VerifyCa, file("a")))),
            ("", ("PGSSLROOTCERT", "a"), "", public(TlsMode::Prefer)),
            ("", ("PGSSLROOTCERT", "system"), "", Ok((TlsMode::VerifyFull, Authority::System))),
            ("", ("HOME", "/h"), "root.crt", public(TlsMode::Prefer)),
            (
                "sslmode=require",
                ("HOME", "/h"),
                "root.crt",
                Ok((TlsMode::VerifyCa, file("/h/.postgresql/root.crt"))),
            ),
            ("sslrootcert=a", ("HOME", "/h"), "root.crl", Err("root.crl")),
            ("", ("PGSSLMODE", "verify"), "", Err("PGSSLMODE")),
            ("", ("PGREQUIREAUTH", "scram-sha-256"), "", Err("PGREQUIREAUTH")),
        ] {
            let parsed = PostgresUrl::parse_with(
                &format!("postgres://db/shop?{query}"),
                |name| (name == variable.0).then(|| variable.1.into()),
                |path| path == format!("/h/.postgresql/{existing}"),
            );

            match (parsed, expected) {
                (Err(error), Err(name)) => assert!(error.contains(name), "{error}"),
                (parsed, expected) => assert_eq!(
                    parsed.map(|parsed| (parsed.tls.mode, parsed.tls.authority)).ok(),
                    expected.ok(),
                    "{query} {variable:?}"
                ),
            }
        }
    }

    #[test]
    fn each_host_of_a_list_gets_a_url() {
        for (url, expected) in [
            ("postgres://u@a:1,[::1]/s?target_session_attrs=primary", ["u@a:1/s", "u@[::1]/s"]),
            ("postgres:///s?host=a,b&port=1", ["/s?port=1&host=a", "/s?port=1&host=b"]),
            ("postgres:///s?host=a%2Cb&port=1,2", ["/s?port=1&host=a", "/s?port=2&host=b"]),
            (
                "postgresql+psycopg://u@/s?host=a:1&host=b:2",
                ["/s?user=u&host=a&port=1", "/s?user=u&host=b&port=2"],
            ),
        ] {
            assert_eq!(servers(url), expected.map(|rest| format!("postgres://{rest}")));
        }
    }

    #[test]
    fn a_mistake_is_explained_without_the_password() {
        for (url, advice) in [
            ("postgres://shop:canary/1@db/shop", "%2F"),
            ("postgres://shop:canary#1@db/shop", "%23"),
            ("postgres://shop:canary@db:port/shop", "port is not a number"),
            ("postgres:///shop?password=canary&host=a,b&port=1,2,3", "3 ports for 2 hosts"),
            ("postgres://db/shop?sslmdoe=require", "parameter \"sslmdoe\""),
            ("postgres://db/shop?socketFactory=a", "parameter \"socketFactory\""),
            ("postgres://db/shop?schema=app&ssl-canary", "parameter number 2"),
            ("mysql://shop:canary@db/shop", "postgres://"),
        ] {
            let error = PostgresUrl::parse(url).err().unwrap();

            assert!(error.contains(advice) && !error.contains("canary"), "{error}");
        }
    }
}
