//! Chooses the database among `--database`, `DATABASE_URL` and the file.
//!
//! `DATABASE_URL` often belongs to an application. If it replaced the database of a file for
//! development, that file's mocks would get the application's messages. Even the same server and
//! database may be another one, because a pooler can choose by the user's name.

use std::path::PathBuf;

use outboxd_base::toml_reader::Reader;
use outboxd_core::DatabaseKind;

use super::database_name::{canonical_name, path_of, without_password};
use super::environment::Environment;
use super::secret::{ReadSecret, file_path, read_url_with, rereadable_file_path};
use super::{DATABASE_DEFAULT, Source};

pub(super) struct ChosenDatabase {
    pub(super) url: String,
    pub(super) source: Source,
    /// The file that the URL was read from.
    pub(super) file: Option<PathBuf>,
}

/// `given` is the value of `--database` or `OUTBOXD_DATABASE`, which always wins.
pub(super) fn choose(
    reader: &Reader,
    given: Option<String>,
    environment: &Environment,
    read: ReadSecret,
) -> ChosenDatabase {
    let configured = read_url_with(read, reader, "database", environment);
    let source = Source::of("database", given.as_deref(), reader, environment);
    if let Some(url) = given {
        return ChosenDatabase { url, source, file: None };
    }
    let names_variable = reader.is_table("database") && file_path(reader, "database").is_none();
    let may_replace =
        |url: &String| !url.is_empty() && (!names_variable || configured.as_ref() == Some(url));
    let Some(url) = environment.get("DATABASE_URL").filter(may_replace) else {
        let url = configured.unwrap_or_else(|| DATABASE_DEFAULT.into());
        let file = rereadable_file_path(reader, "database");
        return ChosenDatabase { url, source, file };
    };
    let Some(configured) = configured.filter(|configured| *configured != url) else {
        return ChosenDatabase { url, source: Source::variable("DATABASE_URL"), file: None };
    };
    if location(&configured) != location(&url) {
        let [shown_configured, shown] = [&configured, &url].map(|url| without_password(url));
        reader.error("database", format!("is {shown_configured}, but DATABASE_URL names {shown}; unset DATABASE_URL, pass --database, or write database = {{ env = \"DATABASE_URL\" }}"));
    }
    // A URL that is read from its file again would lose the variable's password.
    let (url, file) = match with_password_of(&url, &configured) {
        Some(completed) => (completed, None),
        None => (configured, rereadable_file_path(reader, "database")),
    };
    ChosenDatabase { url, source, file }
}

/// Adds the password of `other` to `url`, if that has none and names the same user.
fn with_password_of(other: &str, url: &str) -> Option<String> {
    if user(url) != user(other) || password(url).is_some() {
        return None;
    }
    let password = password(other)?;
    Some(match authority(url)?.rfind('@') {
        Some(at) => {
            let (start, end) = url.split_at(url.find("://")? + "://".len() + at);
            format!("{start}:{password}{end}")
        }
        None => {
            let separator = if url.contains('?') { '&' } else { '?' };
            let password = password.replace('+', "%2B").replace('&', "%26");
            format!("{url}{separator}password={password}")
        }
    })
}

/// Returns `USER:PASSWORD@HOST:PORT`.
fn authority(url: &str) -> Option<&str> {
    url[..path_of(url)?.start].split_once("://").map(|(_, authority)| authority)
}

fn user(url: &str) -> Option<&str> {
    let login = || authority(url)?.rsplit_once('@')?.0.split(':').next();
    parameter(url, "user").or_else(login)
}

fn password(url: &str) -> Option<&str> {
    let login = || Some(authority(url)?.rsplit_once('@')?.0.split_once(':')?.1);
    parameter(url, "password").or_else(login)
}

fn parameter<'a>(url: &'a str, name: &str) -> Option<&'a str> {
    parameters(url).find_map(|parameter| parameter.strip_prefix(name)?.strip_prefix('='))
}

fn parameters(url: &str) -> impl Iterator<Item = &str> {
    url[path_of(url).map_or(url.len(), |path| path.end)..].split(['?', '&'])
}

/// Returns the parts of a URL that say which database it names, without credentials and options.
fn location(url: &str) -> String {
    let (Ok(kind), Some(path)) = (DatabaseKind::of(url), path_of(url)) else { return url.into() };
    let default_port = match kind {
        DatabaseKind::Sqlite => return canonical_name(&url[..path.end]),
        DatabaseKind::Postgres => ":5432",
        DatabaseKind::MySql => ":3306",
    };
    let name = &url[path.clone()];
    // Without a name, PostgreSQL uses the user's.
    if name.len() <= 1 {
        return url.into();
    }
    let server = url[..path.start].rsplit(['@', '/']).next().unwrap_or_default().to_lowercase();
    let is_location = |parameter: &&str| {
        ["host", "port", "dbname", "socket"].iter().any(|name| parameter.starts_with(name))
    };
    let parameters = Vec::from_iter(parameters(url).filter(is_location));
    format!("{kind:?} {} {name} {parameters:?}", server.trim_end_matches(default_port))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{Overrides, Purpose, resolve};

    const APPLICATION: &str = "postgresql://app:canary@db:5432/shop?sslmode=require";

    #[test]
    fn database_url_never_replaces_another_database_silently() {
        let variables = [("DATABASE_URL", APPLICATION), ("ORDERS", "postgres://db/orders")];
        let environment =
            Environment::from_iter(variables.map(|(name, url)| (name.into(), url.into())));
        for (line, expected) in [
            ("", Some(APPLICATION)),
            ("database = { env = 'DATABASE_URL' }", Some(APPLICATION)),
            ("database = { env = 'ORDERS' }", Some("postgres://db/orders")),
            ("database = 'sqlite:dev.db'", None),
            ("database = 'postgres://db:5433/shop'", None),
            ("database = 'postgres://db/shop?host=/tmp'", None),
        ] {
            let file = Some((Path::new("outboxd.toml"), line));

            let resolved = resolve(file, Overrides::default(), &environment, Purpose::Outbox);

            let database = resolved.map(|all| all.database);
            assert_eq!(database.as_deref().ok(), expected, "{line}");
            assert!(!format!("{:?}", database.err()).contains("canary"));
        }
    }

    #[test]
    fn the_file_wins_for_the_same_database_and_takes_its_own_users_password() {
        let environment = Environment::from_iter([("DATABASE_URL".into(), APPLICATION.into())]);
        for (in_file, expected) in [
            ("relay@db/shop", "relay@db/shop"),
            ("db/shop", "db/shop"),
            ("app:own@db/shop", "app:own@db/shop"),
            ("app@db/shop?password=own", "app@db/shop?password=own"),
            ("app@db/shop?sslmode=verify-full", "app:canary@db/shop?sslmode=verify-full"),
            ("db/shop?user=app", "db/shop?user=app&password=canary"),
        ] {
            let text = format!("database = 'postgres://{in_file}'");
            let file = Some((Path::new("outboxd.toml"), &*text));

            let all = resolve(file, Overrides::default(), &environment, Purpose::Outbox);

            assert_eq!(all.unwrap().database, format!("postgres://{expected}"));
        }
    }
}
