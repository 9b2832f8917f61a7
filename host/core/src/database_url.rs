use std::borrow::Cow;

/// Databases that an outbox can be in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseKind {
    Postgres,
    /// MySQL or MariaDB.
    MySql,
    Sqlite,
}

impl DatabaseKind {
    /// Tells the database by the scheme of `url`. The error quotes the scheme alone, since the rest may hold a
    /// password.
    pub fn of(url: &str) -> Result<DatabaseKind, String> {
        let scheme = url.split_once(':').map(|(scheme, _)| scheme);
        match scheme {
            Some("postgres" | "postgresql") => Ok(DatabaseKind::Postgres),
            Some("mysql" | "mariadb") => Ok(DatabaseKind::MySql),
            Some("sqlite") => Ok(DatabaseKind::Sqlite),
            _ => {
                let found = scheme.map(|scheme| format!(", not with {scheme:?}")).unwrap_or_default();
                Err(format!("the database URL must begin with \"sqlite:\", \"postgres://\" or \"mysql://\"{found}"))
            }
        }
    }
}

/// Turns a PostgreSQL URL that libpq takes into one that our driver takes: a user without a host moves to the
/// parameters. Fails on several hosts, which the driver cannot try in turn. The answer may hold a password, an error
/// never does.
pub fn postgres_url(url: &str) -> Result<Cow<'_, str>, String> {
    let Some((scheme, rest)) = url.split_once("://") else { return Ok(url.into()) };
    let (authority, place) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (path, parameters) = place.split_once('?').unwrap_or((place, ""));
    let names_several = |parameter: &str| {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        ["host", "hostaddr", "port"].contains(&name) && (value.contains(',') || value.contains("%2C"))
    };
    if host.contains(',') || parameters.split('&').any(names_several) {
        return Err(
            "it names several hosts, and outboxd connects to one: give a name that always leads to the primary, \
                    as that of a proxy or a service"
                .into(),
        );
    }
    let (name, port) = host.split_once(':').unwrap_or((host, ""));
    if !name.is_empty() || user.is_empty() && port.is_empty() {
        return Ok(url.into());
    }
    let (user, password) = user.split_once(':').unwrap_or((user, ""));
    let moved =
        [("user", user), ("password", password), ("port", port)].into_iter().filter(|(_, value)| !value.is_empty());
    // A plus sign is literal before the host, but means a space among the parameters.
    let moved = moved.map(|(name, value)| format!("{name}={}", value.replace('+', "%2B").replace('&', "%26")));
    let given = Some(parameters.to_owned()).filter(|parameters| !parameters.is_empty());
    let parameters: Vec<String> = moved.chain(given).collect();
    Ok(format!("{scheme}://{}?{}", if path.is_empty() { "/" } else { path }, parameters.join("&")).into())
}

/// The parameters of a MySQL URL, in both spellings that the driver knows.
const MYSQL_PARAMETERS: [&str; 10] = [
    "socket",
    "ssl-mode",
    "ssl-ca",
    "ssl-cert",
    "ssl-key",
    "sslmode",
    "sslca",
    "sslcert",
    "sslkey",
    "tls-sni-servername",
];

/// Refuses a MySQL URL without a database, or with a parameter that the driver would ignore: another driver's `tls=true`
/// would protect nothing. The error never holds a password.
pub fn check_mysql_url(url: &str) -> Result<(), String> {
    let rest = url.split_once("://").map_or("", |(_, rest)| rest);
    let (place, parameters) = rest.split_once('?').unwrap_or((rest, ""));
    if place.split_once('/').is_none_or(|(_, database)| database.is_empty()) {
        return Err("it names no database; write it as in mysql://user:password@host/shop".into());
    }
    let is_known = |parameter: &str| {
        let name = parameter.split_once('=').map_or(parameter, |(name, _)| name);
        ["", "charset=utf8mb4"].contains(&parameter) || MYSQL_PARAMETERS.contains(&name)
    };
    match parameters.split('&').position(|parameter| !is_known(parameter)) {
        Some(place) => {
            Err(format!("its parameter number {} is none of {}", place + 1, MYSQL_PARAMETERS[..5].join(", ")))
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_scheme_is_quoted_and_a_password_behind_it_is_not() {
        assert_eq!(DatabaseKind::of("postgresql://shop@db/shop"), Ok(DatabaseKind::Postgres));
        assert_eq!(DatabaseKind::of("sqlite:outbox.db"), Ok(DatabaseKind::Sqlite));
        assert_eq!(DatabaseKind::of("mariadb://shop@db/shop"), Ok(DatabaseKind::MySql));
        let error = DatabaseKind::of("oracle://shop:canary@db/shop").unwrap_err();
        assert!(error.ends_with("not with \"oracle\"") && !error.contains("canary"), "{error}");
        assert!(!DatabaseKind::of("canary").unwrap_err().contains("canary"));
    }

    #[test]
    fn a_user_without_a_host_stands_among_the_parameters() {
        for (url, taken) in [
            ("postgres://shop@/db?host=/run/pg", "postgres:///db?user=shop&host=/run/pg"),
            ("postgres://shop:a+b%40c@/db", "postgres:///db?user=shop&password=a%2Bb%40c"),
            ("postgres://shop@:5433", "postgres:///?user=shop&port=5433"),
            ("postgres://:5433/db", "postgres:///db?port=5433"),
            ("postgres://shop@db/shop?host=/run/pg", "postgres://shop@db/shop?host=/run/pg"),
            ("postgres://shop@[::1]:5432/shop", "postgres://shop@[::1]:5432/shop"),
            ("postgres:///db?host=/run/pg", "postgres:///db?host=/run/pg"),
            ("postgres://shop@%2Frun%2Fpg/db", "postgres://shop@%2Frun%2Fpg/db"),
        ] {
            assert_eq!(postgres_url(url).as_deref(), Ok(taken));
        }
    }

    #[test]
    fn a_mysql_url_needs_a_database_and_known_parameters() {
        assert_eq!(check_mysql_url("mysql://shop@db/shop?ssl-mode=required&socket=/run/my.sock"), Ok(()));
        for (url, said) in [
            ("mysql://shop:canary@db", "names no database"),
            ("mysql://shop:canary@db/?socket=/run/my.sock", "names no database"),
            ("mysql://shop:canary@db/shop?charset=utf8mb4&tls=true", "parameter number 2"),
        ] {
            let error = check_mysql_url(url).unwrap_err();

            assert!(error.contains(said) && !error.contains("canary"), "{error}");
        }
    }

    #[test]
    fn several_hosts_are_refused_without_showing_a_password() {
        for url in [
            "postgres://shop:canary@a,b/shop",
            "postgres://shop:canary@a:1,b:2/shop?target_session_attrs=read-write",
            "postgres:///shop?password=canary&host=a,b",
            "postgres:///shop?password=canary&host=a%2Cb",
        ] {
            let error = postgres_url(url).unwrap_err();

            assert!(error.contains("several hosts") && !error.contains("canary"), "{error}");
        }
    }
}
