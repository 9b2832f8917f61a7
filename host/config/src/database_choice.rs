//! Chooses the database among `--database`, `DATABASE_URL` and the file.
//!
//! `DATABASE_URL` often belongs to an application. If it replaced the database of a file for
//! development, that file's mocks would get the application's messages.

use std::path::PathBuf;

use outboxd_base::toml_reader::Reader;
use outboxd_core::DatabaseKind;

use super::database_name::{canonical_name, path_of, without_password};
use super::defaults::Defaults;
use super::environment::Environment;
use super::secret::{ReadSecret, file_path, read_url_with, rereadable_file_path};
use super::{DATABASE_DEFAULT, Source};

pub(super) struct ChosenDatabase {
    pub(super) url: String,
    pub(super) source: Source,
    /// The file that the URL was read from.
    pub(super) file: Option<PathBuf>,
    pub(super) warning: Option<String>,
}

/// `given` is the value of `--database` or `OUTBOXD_DATABASE`, which always wins.
pub(super) fn choose(
    reader: &Reader,
    given: Option<String>,
    environment: &Environment,
    read: ReadSecret,
    defaults: &Defaults,
) -> ChosenDatabase {
    let configured = read_url_with(read, reader, "database", environment);
    let source = Source::of("database", given.as_deref(), reader, environment);
    if let Some(url) = given {
        return ChosenDatabase { url, source, file: None, warning: None };
    }
    let names_variable = reader.is_table("database") && file_path(reader, "database").is_none();
    let may_replace = |url: &String| {
        !url.is_empty()
            && (defaults.database_url_wins || !names_variable || configured.as_ref() == Some(url))
    };
    let Some(url) = environment.get("DATABASE_URL").filter(may_replace) else {
        let url = configured.unwrap_or_else(|| DATABASE_DEFAULT.into());
        let file = rereadable_file_path(reader, "database");
        return ChosenDatabase { url, source, file, warning: None };
    };
    let mut warning = None;
    if let Some(other) = configured.filter(|configured| location(configured) != location(&url)) {
        let [other, url] = [&other, &url].map(|url| without_password(url));
        if defaults.database_url_wins {
            warning = Some(format!(
                "DATABASE_URL ({url}) replaces the database of {source} ({other}); unset it to use that one"
            ));
        } else {
            reader.error("database", format!("is {other}, but DATABASE_URL names {url}; unset DATABASE_URL, pass --database, or write database = {{ env = \"DATABASE_URL\" }}"));
        }
    }
    ChosenDatabase { url, source: Source::variable("DATABASE_URL"), file: None, warning }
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
    let parameters = Vec::from_iter(url[path.end..].split(['?', '&']).filter(is_location));
    format!("{kind:?} {} {name} {parameters:?}", server.trim_end_matches(default_port))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{Overrides, Purpose, resolve_settings};

    const APPLICATION: &str = "postgresql://app:canary@db:5432/shop?sslmode=require";

    #[test]
    fn database_url_never_replaces_another_database_silently() {
        let variables = [("DATABASE_URL", APPLICATION), ("ORDERS", "postgres://db/orders")];
        let environment =
            Environment::from_iter(variables.map(|(name, url)| (name.into(), url.into())));
        for (line, with_defaults, without) in [
            ("", APPLICATION, APPLICATION),
            ("database = 'postgres://relay@DB/shop'", APPLICATION, APPLICATION),
            ("database = { env = 'DATABASE_URL' }", APPLICATION, APPLICATION),
            ("database = { env = 'ORDERS' }", "postgres://db/orders", "a warning"),
            ("database = 'sqlite:dev.db'", "an error", "a warning"),
            ("database = 'postgres://db:5433/shop'", "an error", "a warning"),
            ("database = 'postgres://db/shop?host=/tmp'", "an error", "a warning"),
        ] {
            for (defaults, expected) in [("defaults = '0.6'", with_defaults), ("", without)] {
                let text = format!("{defaults}\n{line}");
                let file = Some((Path::new("outboxd.toml"), &*text));

                let resolved =
                    resolve_settings(file, Overrides::default(), &environment, Purpose::Outbox);

                let (result, shown) = match resolved
                    .map(|all| (all.config.database, all.database_warning))
                {
                    Ok((url, None)) => (url, String::new()),
                    Ok((url, Some(warning))) => (url.replace(APPLICATION, "a warning"), warning),
                    Err(errors) => ("an error".into(), errors[0].to_string()),
                };
                assert_eq!(result, expected, "{text}");
                assert!(!shown.contains("canary"), "{shown}");
            }
        }
    }
}
