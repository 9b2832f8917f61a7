//! Rewrites the PostgreSQL URLs of libpq, JDBC, SQLAlchemy, Prisma and node-postgres.

use std::borrow::Cow;

use super::kind::DatabaseKind;
use super::parts::{Parts, is_tuning, join, normalized, split_port};
use super::postgres_tls::{Origin, Security, VARIABLES};

/// The parameters that our driver reads, except for the host, the port and those of `Security`.
const PASSED_THROUGH: [&str; 11] = [
    "sslcert",
    "ssl-cert",
    "sslkey",
    "ssl-key",
    "statement-cache-capacity",
    "hostaddr",
    "dbname",
    "user",
    "password",
    "application_name",
    "options",
];

/// The normalized names of parameters that can be dropped, because outboxd chooses or detects these
/// settings itself. Supabase's integrations add the last two as labels.
const IGNORED: [&str; 11] = [
    "serverversion",
    "fallbackapplicationname",
    "targetsessionattrs",
    "targetservertype",
    "loadbalancehosts",
    "hostrecheckseconds",
    "pgbouncer",
    "stringtype",
    "uselibpqcompat",
    "supa",
    "workaround",
];

/// A PostgreSQL URL, rewritten for our driver.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PostgresUrl {
    /// One URL for each host, in the order given. Never empty.
    pub servers: Vec<String>,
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
        let mut parsed = PostgresUrl::default();
        let mut driver_parameters = Vec::new();
        let mut hosts = Vec::new();
        let mut ports = Vec::new();
        let is_in_url = |name: &str| {
            parts.parameters.iter().any(|(own, _)| normalized(own) == normalized(name))
        };
        let defaults = Vec::from_iter(VARIABLES.iter().filter_map(|&(variable_name, name)| {
            let value =
                variable(variable_name).filter(|value| !value.is_empty() && !is_in_url(name))?;
            Some((variable_name, name, value))
        }));
        let mut security = Security::default();
        for (variable_name, name, value) in &defaults {
            if !security.add(name, value, Origin::Variable) {
                return Err(format!(
                    "outboxd cannot apply the variable {variable_name}; correct or unset it"
                ));
            }
        }
        let origin = if parts.is_jdbc { Origin::JdbcUrl } else { Origin::Url };
        for (index, &(name, value)) in parts.parameters.iter().enumerate() {
            if security.add(name, value, origin) {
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
                "schema" | "currentschema" | "searchpath" => {
                    parsed.schema = split_list(value).into_iter().next()
                }
                // The driver also reads `options[NAME]`, whose bracket may be encoded as `%5B`.
                _ if PASSED_THROUGH.contains(&name)
                    || name.starts_with("options[")
                    || name.starts_with("options%5") =>
                {
                    driver_parameters.push(format!("{name}={value}"));
                }
                name if is_tuning(name) || IGNORED.contains(&name) => {}
                _ => {
                    return Err(format!(
                        "outboxd cannot apply its parameter {}; correct or remove it",
                        parts.describe(index)
                    ));
                }
            }
        }
        let default_file = |name: &str| {
            Some(format!("{}/.postgresql/{name}", variable("HOME")?)).filter(|path| exists(path))
        };
        driver_parameters.extend(security.driver_parameters(default_file)?);
        parsed.servers = server_urls(&parts, &hosts, &ports, &driver_parameters)?;
        Ok(parsed)
    }
}

/// Rewrites a PostgreSQL URL with one host for our driver.
pub fn postgres_url(url: &str) -> Result<Cow<'_, str>, String> {
    match <[String; 1]>::try_from(PostgresUrl::parse(url)?.servers) {
        Ok([url]) => Ok(url.into()),
        Err(_) => Err("it names several hosts; name only the primary".into()),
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
    use super::*;

    #[test]
    fn a_user_without_a_host_moves_to_the_parameters() {
        for (url, rewritten) in [
            ("postgres://shop@/db?host=/run/pg", "postgres:///db?user=shop&host=/run/pg"),
            ("postgres://shop:a+b%40c@/db", "postgres:///db?user=shop&password=a%2Bb%40c"),
            ("postgres://shop@:5433", "postgres:///?user=shop&port=5433"),
            ("postgres://:5433/db", "postgres:///db?port=5433"),
        ] {
            assert_eq!(postgres_url(url).as_deref(), Ok(rewritten));
        }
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
            "postgres://shop@[::1]/shop?options=-c%20jit%3Doff&options[geqo]=off&sslmode=verify-full",
            "postgres:///db?host=::1",
            "postgres:///db?host=/cloudsql/project:region:5",
            "postgres://shop@%2Frun%2Fpg/db",
        ] {
            assert_eq!(postgres_url(url).as_deref(), Ok(url));
        }
    }

    #[test]
    fn other_drivers_parameters_are_translated_or_dropped() {
        for (url, query) in [
            ("postgresql+psycopg://db/shop?connect_timeout=5&client_encoding=latin1", ""),
            ("postgresql+asyncpg://db/shop?ssl=verify-full", "?sslmode=verify-full"),
            (
                "postgresql://db/shop?schema=public&connection_limit=5&pool_timeout=2&pgbouncer=true",
                "",
            ),
            ("postgresql://db/shop?sslmode=require&sslaccept=strict", "?sslmode=verify-full"),
            ("postgres://db/shop?sslrootcert=system&ssl=true", "?sslmode=verify-full"),
            ("postgres://db/shop?sslmode=require&sslrootcert=system", "?sslmode=verify-full"),
            ("postgres://db/shop?ssl=verify-ca&ssl=true", "?sslmode=verify-full"),
            ("postgres://db/shop?sslmode=require&channel_binding=require", "?sslmode=verify-full"),
            (
                "postgres://db/shop?sslmode=require&sslrootcert=a",
                "?sslrootcert=a&sslmode=verify-full",
            ),
            ("postgres://db/shop?ssl=true", "?sslmode=require"),
            ("postgres://db/shop?sslmode=no-verify", "?sslmode=require"),
            ("postgres://db/shop?sslrootcert=system", "?sslmode=verify-full"),
            (
                "jdbc:postgresql://db/shop?user=a&password=b&ssl=true",
                "?user=a&password=b&sslmode=verify-full",
            ),
        ] {
            let parsed = PostgresUrl::parse(url).unwrap();

            assert_eq!(parsed.servers, [format!("postgres://db/shop{query}")], "{url}");
        }
    }

    #[test]
    fn the_defaults_of_libpq_apply_unless_the_url_has_its_own() {
        for (query, variable, file, expected) in [
            ("ssl=true", ("PGSSLMODE", "verify-full"), "", Ok("?sslmode=verify-full")),
            ("ssl=true", ("PGSSLMODE", "prefer"), "", Ok("?sslmode=require")),
            ("sslmode=disable", ("PGSSLMODE", "require"), "", Ok("?sslmode=disable")),
            ("sslmode=require", ("PGSSLROOTCERT", "a"), "", Ok("?sslmode=verify-full")),
            ("", ("PGSSLROOTCERT", "a"), "", Ok("")),
            ("", ("HOME", "/h"), "root.crt", Ok("")),
            (
                "sslmode=require",
                ("HOME", "/h"),
                "root.crt",
                Ok("?sslrootcert=/h/.postgresql/root.crt&sslmode=verify-full"),
            ),
            ("sslrootcert=a", ("HOME", "/h"), "root.crl", Err("root.crl")),
            ("", ("PGSSLMODE", "verify"), "", Err("PGSSLMODE")),
            ("", ("PGREQUIREAUTH", "scram-sha-256"), "", Err("PGREQUIREAUTH")),
        ] {
            let parsed = PostgresUrl::parse_with(
                &format!("postgres://db/shop?{query}"),
                |name| (name == variable.0).then(|| variable.1.into()),
                |path| path == format!("/h/.postgresql/{file}"),
            );

            match expected {
                Ok(query) => {
                    assert_eq!(parsed.unwrap().servers, [format!("postgres://db/shop{query}")])
                }
                Err(name) => assert!(parsed.is_err_and(|error| error.contains(name)), "{name}"),
            }
        }
    }

    #[test]
    fn each_host_of_a_list_gets_a_url() {
        for (url, servers) in [
            ("postgres://u@a:1,[::1]/s?target_session_attrs=primary", ["u@a:1/s", "u@[::1]/s"]),
            ("postgres:///s?host=a,b&port=1", ["/s?port=1&host=a", "/s?port=1&host=b"]),
            ("postgres:///s?host=a%2Cb&port=1,2", ["/s?port=1&host=a", "/s?port=2&host=b"]),
            (
                "postgresql+psycopg://u@/s?host=a:1&host=b:2",
                ["/s?user=u&host=a&port=1", "/s?user=u&host=b&port=2"],
            ),
        ] {
            assert_eq!(
                PostgresUrl::parse(url).unwrap().servers,
                servers.map(|rest| format!("postgres://{rest}"))
            );
        }
    }

    #[test]
    fn a_mistake_is_explained_without_the_password() {
        for (url, advice) in [
            ("postgres://shop:canary/1@db/shop", "%2F"),
            ("postgres://shop:canary#1@db/shop", "%23"),
            ("postgres://shop:canary@db:port/shop", "port is not a number"),
            ("postgres:///shop?password=canary&host=a,b&port=1,2,3", "3 ports for 2 hosts"),
            ("postgres://shop:canary@a,b/shop", "several hosts"),
            ("postgres://db/shop?sslmdoe=require", "parameter \"sslmdoe\""),
            ("postgres://db/shop?schema=app&canary", "parameter number 2"),
            ("mysql://shop:canary@db/shop", "postgres://"),
        ] {
            let error = postgres_url(url).unwrap_err();

            assert!(error.contains(advice) && !error.contains("canary"), "{error}");
        }
    }
}
