//! Reads the entries of `[outboxes]`, and applies `--outbox` and `--database` to them.

use std::time::Duration;

use outboxd_base::toml_reader::{Reader, nearest};
use outboxd_core::DatabaseKind;
use outboxd_store::{Pooler, TableName};

use super::{
    Cluster, Discovery, INTERVAL_MIN, MigrateMode, OUTBOX_DEFAULT, OutboxConfig, OutboxSource,
    PLACEHOLDER,
};
use crate::database_name::path_of;
use crate::environment::Environment;
use crate::secret::{read_url, rereadable_file_path};
use crate::server_credentials::DefinedCredentials;
use crate::source::Source;

const INTERVAL_DEFAULT: Duration = Duration::from_secs(30);

/// What reading `[outboxes]` needs from the flags and the other sections.
pub(crate) struct Context<'a> {
    pub(crate) environment: &'a Environment,
    pub(crate) credentials: &'a DefinedCredentials<'a>,
    /// The top-level settings. Their `table` and `pooler` are the defaults of all entries, and
    /// their `migrate` is that of fixed ones.
    pub(crate) top_level: &'a OutboxConfig,
    /// Whether `--database` replaces all entries.
    pub(crate) has_database_override: bool,
    /// The value of `--outbox`.
    pub(crate) selected: Option<&'a str>,
}

/// Reads the entries that are in use. The others are skipped, so their URLs need not be on this
/// machine. `root` is the top of the file.
pub(crate) fn outboxes(root: &Reader, context: &Context<'_>) -> Vec<OutboxSource> {
    let reader = root.section("outboxes");
    let mut names = reader.keys();
    // Mark every entry as known, so that those that are not read aren't reported as unknown keys.
    for name in &names {
        reader.skip(name);
    }
    if context.has_database_override {
        names.clear();
    }
    for key in ["database", "listen_database", "database_credential"] {
        if !names.is_empty() && root.has(key) {
            root.error(
                key,
                "cannot be combined with [outboxes]; move it to an entry such as [outboxes.main]",
            );
        }
    }
    // `--outbox ENTRY` selects one entry, and `--outbox ENTRY/NAME` only one of its outboxes.
    let mut only = None;
    if let Some(selected) = context.selected
        && selected != "*"
    {
        let entry = match selected.split_once('/') {
            Some((entry, outbox)) => {
                only = Some(outbox);
                entry
            }
            None => selected,
        };
        let is_entry_known = names.iter().any(|name| name == entry);
        let has_many_outboxes = |table: Reader| table.has("discover") || table.has("citus");
        let exists = if names.is_empty() {
            selected == OUTBOX_DEFAULT
        } else if only.is_some() {
            is_entry_known
                && reader.is_table(entry)
                && reader.table(entry).is_some_and(has_many_outboxes)
        } else {
            is_entry_known
        };
        if !exists {
            root.error(
                "outboxes",
                format!("--outbox {selected:?} is not configured; {}", hint(entry, &names)),
            );
        }
        names.retain(|name| name == entry);
    }
    names.iter().filter_map(|name| source(&reader, name, only, context)).collect()
}

/// Suggests what to pass instead of the unknown `entry`.
fn hint(entry: &str, names: &[String]) -> String {
    match nearest(entry, names.iter().map(String::as_str)) {
        Some(near) => format!("did you mean {near:?}?"),
        None if names.is_empty() => "there is a single database, so leave the option out".into(),
        None => {
            let first_names = names[..names.len().min(20)].join(", ");
            format!("use one of {first_names}, or ENTRY/NAME for a discovered outbox")
        }
    }
}

/// Reads one entry. `only` narrows it to one of the outboxes that it discovers.
pub(crate) fn source(
    section: &Reader,
    name: &str,
    only: Option<&str>,
    context: &Context<'_>,
) -> Option<OutboxSource> {
    let has_valid_chars =
        name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if !has_valid_chars || !(1..=64).contains(&name.len()) {
        section.error(
            name,
            "the name of an outbox has 1 to 64 letters, digits, hyphens and underscores",
        );
    }
    if !section.is_table(name) {
        // `Reader::table` would quote the value in its error, and it may contain a password.
        section
            .error(name, r#"must be a table; write NAME = { database = "postgres://HOST/NAME" }"#);
        return None;
    }
    let reader = section.table(name)?;
    let top_level = context.top_level;
    let is_citus = reader.has("citus");
    let is_discovered = reader.has("discover") && !is_citus;
    let outbox = OutboxConfig {
        table: reader.string("table").unwrap_or_else(|| top_level.table.clone()),
        table_from: if reader.has("table") {
            Source::key(&reader, "table")
        } else {
            top_level.table_from.clone()
        },
        migrate: match reader.word("migrate", &["auto", "off"]) {
            Some("auto") => MigrateMode::Auto,
            Some(_) => MigrateMode::Off,
            None if is_discovered || is_citus => MigrateMode::Off,
            None => top_level.migrate,
        },
        pooler: match reader.word("pooler", &["none", "transaction"]) {
            Some("transaction") => Pooler::Transaction,
            Some(_) => Pooler::None,
            None => top_level.pooler,
        },
        listen_database: read_url(&reader, "listen_database", context.environment),
        listen_database_file: rereadable_file_path(&reader, "listen_database"),
        ..read_connection(&reader, name, context)
    };
    if !reader.has("database") {
        reader.error(
            "database",
            r#"is required; write a URL, { env = "NAME" } or { file = "PATH" }"#,
        );
    }
    check_placeholders(&reader, &outbox, is_discovered);
    // `has` doesn't mark a key as known, and at most one of these two is read below.
    reader.skip("discover");
    reader.skip("citus");
    if is_citus {
        return Some(OutboxSource::Citus(Box::new(Cluster::read(&reader, outbox, only)?)));
    }
    if is_discovered {
        Some(OutboxSource::Discovered(Box::new(read_discovery(&reader, outbox, only, context)?)))
    } else {
        Some(OutboxSource::Fixed(Box::new(outbox)))
    }
}

/// Reads the keys that say how to connect to a database. The URL is empty if it is missing or
/// unreadable. The fields that are not about connecting get defaults.
fn read_connection(reader: &Reader, name: &str, context: &Context<'_>) -> OutboxConfig {
    let database = read_url(reader, "database", context.environment);
    if let Some(Err(why)) = database.as_deref().map(DatabaseKind::of) {
        reader.error("database", why);
    }
    let database = database.unwrap_or_default();
    OutboxConfig {
        name: name.into(),
        database_credential: context.credentials.of_database(reader, &database),
        database,
        database_from: Source::key(reader, "database"),
        database_file: rereadable_file_path(reader, "database"),
        table: TableName::default().to_string(),
        listen_database: None,
        listen_database_file: None,
        ..context.top_level.clone()
    }
}

/// Checks where `{name}` appears. A discovered entry needs it in the URL's path or in the table's
/// name, and other entries must not have it.
fn check_placeholders(reader: &Reader, outbox: &OutboxConfig, is_discovered: bool) {
    let has_placeholder = |text: &str| text.contains(PLACEHOLDER);
    let urls = [
        ("database", Some(&outbox.database)),
        ("listen_database", outbox.listen_database.as_ref()),
    ];
    for (key, url) in urls {
        let Some(url) = url.filter(|url| has_placeholder(url)) else { continue };
        let count_in_path = path_of(url).map_or(0, |path| url[path].matches(PLACEHOLDER).count());
        if !is_discovered {
            reader.error(key, "contains {name}, which requires discover");
        } else if count_in_path < url.matches(PLACEHOLDER).count() {
            reader.error(key, "may contain {name} only in the URL's path; add an entry for each server or user, and put a schema in table");
        }
    }
    if outbox
        .listen_database
        .as_ref()
        .is_some_and(|url| has_placeholder(url) != has_placeholder(&outbox.database))
    {
        reader.error("listen_database", "must contain {name} if and only if database does");
    }
    // A missing URL has been reported already, so don't also report that it lacks `{name}`.
    let has_url = !outbox.database.is_empty();
    if !is_discovered && has_placeholder(&outbox.table) {
        reader.error("table", "contains {name}, which requires discover");
    } else if let Err(why) = TableName::parse(&outbox.table.replace(PLACEHOLDER, "name")) {
        reader.error("table", why);
    } else if is_discovered
        && has_url
        && !has_placeholder(&outbox.database)
        && !has_placeholder(&outbox.table)
    {
        reader.error(
            "discover",
            r#"requires {name} in database or table, as in table = "{name}.outbox""#,
        );
    }
}

/// Reads the table `discover`. Its query runs in the *control* database, which is the entry's own
/// unless `discover` has a `database`.
fn read_discovery(
    entry: &Reader,
    template: OutboxConfig,
    only: Option<&str>,
    context: &Context<'_>,
) -> Option<Discovery> {
    if !entry.is_table("discover") {
        entry.error(
            "discover",
            r#"must be a table; write { database = "postgres://HOST/NAME", query = "select name from tenants" }"#,
        );
        return None;
    }
    let reader = entry.table("discover")?;
    let mut control = read_connection(&reader, &template.name, context);
    if !reader.has("database") {
        control = OutboxConfig {
            table: control.table,
            listen_database: None,
            listen_database_file: None,
            ..template.clone()
        };
    }
    if control.database.contains(PLACEHOLDER) {
        reader.error("database", "must name the database that runs the query, without {name}");
    }
    let query = reader.string("query").unwrap_or_default();
    if query.trim().is_empty() {
        reader.error("query", r#"is required; write one such as "select name from tenants""#);
    }
    let interval = reader.duration("interval").unwrap_or(INTERVAL_DEFAULT);
    if interval < INTERVAL_MIN {
        reader.error("interval", "must be at least 1s");
    }
    Some(Discovery { template, control, query, interval, only: only.map(str::to_owned) })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::print::configuration;
    use crate::{Config, Overrides, Purpose, resolve};

    const FILE: &str = r#"
        table = "events"
        [outboxes.eu]
        database = { env = "EU" }
        [outboxes.tenants]
        database = "postgres://relay:canary@db/shop"
        table = "{name}.outbox"
        discover = { query = "select name from tenants" }
    "#;

    fn read(text: &str, overrides: Overrides) -> Result<Config, Vec<String>> {
        let variables = [("EU", "mysql://relay:canary@eu/shop"), ("DATABASE_URL", "sqlite:app.db")];
        let environment = Environment::from_iter(
            variables.map(|(name, value)| (name.to_owned(), value.to_owned())),
        );
        resolve(Some((Path::new("f"), text)), overrides, &environment, Purpose::Plugins)
            .map_err(|errors| errors.iter().map(ToString::to_string).collect())
    }

    fn select(name: &str) -> Overrides {
        Overrides { outbox: Some(name.into()), ..Overrides::default() }
    }

    #[test]
    fn entries_inherit_the_top_level_except_that_discovery_never_migrates_by_default() {
        let config = read(FILE, Overrides::default()).unwrap();

        let [OutboxSource::Fixed(eu), OutboxSource::Discovered(tenants)] = &config.outboxes[..]
        else {
            panic!("{config:?}")
        };
        assert_eq!((&*eu.table, eu.migrate), ("events", MigrateMode::Auto));
        assert_eq!(tenants.template.migrate, MigrateMode::Off);
        assert_eq!(tenants.control.database, tenants.template.database);
    }

    #[test]
    fn the_printed_settings_can_be_read_back_and_have_no_password() {
        let printed = configuration(&read(FILE, Overrides::default()).unwrap());

        assert!(
            printed.contains("[outboxes.tenants.discover]") && !printed.contains("canary"),
            "{printed}"
        );
        assert_eq!(configuration(&read(&printed, Overrides::default()).unwrap()), printed);
    }

    #[test]
    fn flags_narrow_or_replace_the_entries() {
        let names = |overrides| {
            Vec::from_iter(
                read(FILE, overrides).unwrap().outboxes.iter().map(|entry| entry.name().to_owned()),
            )
        };

        assert_eq!(names(select("eu")), ["eu"]);
        assert_eq!(names(select("tenants/acme")), ["tenants"]);
        assert_eq!(names(select("*")), ["eu", "tenants"]);
        assert!(
            names(Overrides { database: Some("sqlite:a.db".into()), ..Overrides::default() })
                .is_empty()
        );
        assert!(
            read(FILE, select("tenant")).unwrap_err()[0].ends_with("did you mean \"tenants\"?")
        );
        assert!(
            read(FILE, select("eu/acme")).is_err()
                && read("", select("eu")).is_err()
                && read("", select("default")).is_ok()
        );
    }

    #[test]
    fn each_mistake_gets_one_error_without_the_password() {
        let discovered = |url: &str| {
            format!(
                "[outboxes.a]\ndatabase = '{url}'\ndiscover = {{ database = 'sqlite:c', query = 'q' }}"
            )
        };
        for (text, expected) in [
            (
                "database = 'sqlite:app.db'\n[outboxes.a]\ndatabase = 'sqlite:b'".to_owned(),
                "cannot be combined",
            ),
            ("[outboxes]\na = 'postgres://u:canary@db/a'".into(), "must be a table"),
            ("[outboxes.'a/b']\ndatabase = 'sqlite:a'".into(), "the name of an outbox"),
            ("[outboxes.a]\ntable = 'a'".into(), "database: is required"),
            ("[outboxes.a]\ndatabase = 'redis://u:canary@db'".into(), "must begin with"),
            ("[outboxes.a]\ndatabase = 'sqlite:{name}.db'".into(), "requires discover"),
            (
                "[outboxes.a]\ndatabase = 'sqlite:{name}'\ndiscover = { query = 'q' }".into(),
                "runs the query",
            ),
            (
                "[outboxes.a]\ndatabase = 'sqlite:{name}'\ndiscover = { database = 'sqlite:c' }"
                    .into(),
                "query: is required",
            ),
            (discovered("postgres://u:canary@db/{tenant}"), "requires {name}"),
            (discovered("postgres://u:canary@{name}.example/shop"), "only in the URL's path"),
            (discovered("postgres://u:canary@db:{name}"), "only in the URL's path"),
            (discovered("postgres://{name}:canary@db/{name}"), "only in the URL's path"),
            (discovered("postgres://u:1/canary@{name}/shop"), "only in the URL's path"),
            (discovered("postgres:///shop?password=canary&host={name}"), "only in the URL's path"),
            (discovered("sqlite:a.db?vfs={name}"), "only in the URL's path"),
        ] {
            let errors = read(&text, Overrides::default()).unwrap_err();

            assert!(
                errors.len() == 1 && errors[0].contains(expected) && !errors[0].contains("canary"),
                "{text}: {errors:?}"
            );
        }
    }
}
