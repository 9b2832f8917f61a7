//! `outboxd init`: creates a project with a configuration, two small plugins and the outbox table.

use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use clap::Args;
use outboxd_store::OutboxError;

use super::migrate::MigrateArgs;
use super::options::Global;
use super::plugin::EDITOR_FILES;
use super::{migrate, output, settings};
use outboxd_config::database_name::{canonical_name, passwords, without_password};
use outboxd_config::{DATABASE_DEFAULT, WrongSettings};

#[derive(Debug, Args)]
pub struct InitArgs {
    /// Project directory, created if it does not exist
    #[arg(default_value = ".", hide_default_value = true)]
    pub folder: PathBuf,
}

const PRINT_MANIFEST: &str = r#"# A plugin: this file names its component, the topics that it handles, and what it may reach.
component = "builtin:print"            # logs each message and reaches nothing
topics = ["hello"]                     # "orders.*" takes every topic that begins with "orders."
record = "full"                        # each attempt keeps its headers, bodies and log lines

# This would send them to a URL instead:
# component = "builtin:webhook"
# [grants]
# hosts = ["https://hooks.example.com"]
# [settings]
# url = "https://hooks.example.com/orders"
"#;

const GREET_HANDLER: &str = include_str!("../../../plugins/templates/source/greet.ts");

/// Writes the files and creates the outbox. After an error, the new files are removed so that the
/// command can be repeated.
pub async fn init(global: &Global, args: InitArgs) -> anyhow::Result<()> {
    if let Some(config) = &global.config {
        return Err(WrongSettings::one(format!(
            "{config:?} would override the outboxd.toml that init writes; leave out --config, and unset OUTBOXD_CONFIG"
        )));
    }
    let is_here = args.folder == Path::new(".");
    // An SQLite path is made absolute, so that it names the same file from inside the folder.
    let database = global.database.as_ref().map(|url| {
        if url.starts_with("sqlite:") && !is_here { canonical_name(url) } else { url.clone() }
    });
    let env_url = std::env::var("DATABASE_URL").ok().filter(|url| !url.is_empty());
    // outboxd.toml gets committed, so it refers to the variable if that has the same password.
    let has_password = |url: &String| !passwords(url).is_empty();
    let database = database.filter(|url| !has_password(url) || Some(url) != env_url.as_ref());
    let global = Global { config: None, database, table: global.table.clone(), outbox: None };

    let mut created = CreatedPaths::default();
    let result = create_project(&global, env_url.is_some(), &args.folder, &mut created).await;
    if result.is_err() {
        created.remove_all();
    }
    result?;

    if global.database.as_ref().is_some_and(has_password) {
        output::note(
            "outboxd.toml contains the database's password; before you commit it, write database = { env = \"DATABASE_URL\" }",
        );
    }
    let folder = args.folder.display();
    output::line(format!(
        "outboxd.toml and the folder plugins were written to {:?}. Next:",
        args.folder
    ));
    if !is_here {
        output::line(format!("  cd {}", shlex::try_quote(&folder.to_string())?));
    }
    if let Some(env_url) = &env_url
        && let Some(written_url) = &global.database
        && env_url != written_url
    {
        output::line("  unset DATABASE_URL        # it names another database");
    }
    output::line(
        r#"  outboxd publish greet --payload '{"name": "world"}'    # for the handler in plugins/greet.ts"#,
    );
    output::line("  outboxd run");
    Ok(())
}

/// Writes the files, records them in `created`, and migrates. `has_env_url` says whether
/// `DATABASE_URL` is set.
async fn create_project(
    global: &Global,
    has_env_url: bool,
    folder: &Path,
    created: &mut CreatedPaths,
) -> anyhow::Result<()> {
    created.create_folder(folder)?;
    created.create_folder(&folder.join("plugins"))?;
    created.create_file(&folder.join("outboxd.toml"), &configuration(global, has_env_url))?;
    created.create_file(&folder.join("plugins/print.toml"), PRINT_MANIFEST)?;
    for (name, text) in EDITOR_FILES.into_iter().chain([("greet.ts", GREET_HANDLER)]) {
        let path = folder.join("plugins").join(name);
        if !path.exists() {
            created.create_file(&path, text)?;
        }
    }
    if !folder.join(".gitignore").exists() {
        created.create_file(
            &folder.join(".gitignore"),
            "# The outbox, and files with secrets\n/outbox.db*\n*.key\n*.pem\n.env\n",
        )?;
    }
    let here = std::env::current_dir().context("cannot find the current folder")?;
    // Migrate from inside the folder, where the user will run the next commands.
    std::env::set_current_dir(folder).with_context(|| format!("cannot enter {folder:?}"))?;
    let migrated = migrate::migrate(global, MigrateArgs::default()).await;
    let database_description =
        settings::load_for_command(global).map(|config| outboxd_daemon::described(&config));
    std::env::set_current_dir(here).context("cannot return to the current folder")?;
    // If the database is at fault, and not the settings, the error names it.
    match (migrated, database_description) {
        (Err(error), Ok(database)) if error.downcast_ref().is_some_and(OutboxError::is_broken) => {
            Err(error.context(format!("nothing was written, since no outbox can be created in {database}")))
        }
        (Err(error), Ok(database)) if !error.is::<WrongSettings>() => Err(error.context(format!(
            "nothing was written, since no outbox can be created in {database}; check the address, or name another with --database, for example sqlite:outbox.db"
        ))),
        (migrated, _) => migrated,
    }
}

/// Returns the content of `outboxd.toml`. A URL from `DATABASE_URL` is not copied into it: the file
/// refers to the variable instead.
fn configuration(global: &Global, has_env_url: bool) -> String {
    let quoted = |text: &str| toml::Value::from(text).to_string();
    let database = match &global.database {
        Some(url) => quoted(url),
        None if has_env_url => r#"{ env = "DATABASE_URL" }"#.into(),
        None => quoted(DATABASE_DEFAULT),
    };
    let table = global
        .table
        .as_ref()
        .map(|table| format!("table = {}\n", quoted(table)))
        .unwrap_or_default();
    format!(
        r#"# The settings of outboxd. Each has a default: "outboxd run --check" shows them all.

# The database that your application writes to: "sqlite:FILE", "postgres://USER:PASSWORD@HOST/NAME" or "mysql://…".
database = {database}
{table}
# Each file in this folder is a plugin, which delivers messages. A changed file is reloaded without a restart.
plugins = "plugins"

# The address of the admin UI. This one is reachable only from this machine. "outboxd ui" prints a link that logs you in.
admin = "127.0.0.1:8787"

# Plugins cannot reach this machine or its network, unless you allow it here:
# [sandbox]
# private_networks = ["127.0.0.0/8"]
"#
    )
}

/// The files and folders that this command has created, in order, so that they can be removed after
/// an error.
#[derive(Default)]
struct CreatedPaths(Vec<PathBuf>);

impl CreatedPaths {
    fn create_folder(&mut self, path: &Path) -> anyhow::Result<()> {
        match fs::create_dir(path) {
            Ok(()) => self.0.push(path.to_owned()),
            Err(error) if error.kind() == ErrorKind::AlreadyExists && path.is_dir() => {}
            Err(error) => {
                return Err(anyhow!("cannot make the folder {path:?}: {error}; name another one"));
            }
        }
        Ok(())
    }

    fn create_file(&mut self, path: &Path, text: &str) -> anyhow::Result<()> {
        // A file with a database password is readable only by its owner.
        let has_password =
            text.lines().any(|line| without_password(line) != line && line.starts_with("database"));
        let mode = if has_password { 0o600 } else { 0o644 };
        let mut file = match OpenOptions::new().write(true).create_new(true).mode(mode).open(path) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                return Err(anyhow!(
                    "{path:?} exists already and was not changed; choose another folder"
                ));
            }
            Err(error) => {
                return Err(anyhow!("cannot write {path:?}: {error}; choose a writable folder"));
            }
        };
        self.0.push(path.to_owned());
        file.write_all(text.as_bytes()).with_context(|| format!("cannot write {path:?}"))
    }

    /// Removes what was created. A folder that has gained other content is kept.
    fn remove_all(self) {
        for path in self.0.into_iter().rev() {
            // Errors are ignored here, so that the user sees the one that caused the cleanup.
            if path.is_dir() {
                fs::remove_dir(path).ok()
            } else {
                fs::remove_file(path).ok()
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn global(database: Option<&str>) -> Global {
        Global { database: database.map(str::to_owned), ..Global::default() }
    }

    #[test]
    fn the_configuration_uses_the_flag_or_the_variable_or_the_default() {
        let database = |url, has_env_url| {
            configuration(&global(url), has_env_url).parse::<toml::Table>().unwrap()["database"]
                .clone()
        };

        assert_eq!(database(None, false).as_str(), Some("sqlite:outbox.db"));
        assert_eq!(database(None, true)["env"].as_str(), Some("DATABASE_URL"));
        assert_eq!(
            database(Some("postgres://a \"b\"@c/d"), true).as_str(),
            Some("postgres://a \"b\"@c/d")
        );
    }

    #[test]
    fn a_file_with_a_password_is_private_and_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("outboxd.toml");
        let mut created = CreatedPaths::default();

        created
            .create_file(
                &path,
                &configuration(&global(Some("postgres://shop:canary@db/shop")), false),
            )
            .unwrap();

        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(
            created.create_file(&path, "other").unwrap_err().to_string().contains("exists already")
        );
        assert!(fs::read_to_string(&path).unwrap().contains("canary"));
        created.remove_all();
        assert!(!path.exists());
    }
}
