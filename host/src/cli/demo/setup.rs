//! Prepares the demo: a folder with the relay's configuration, a plugin and its manifest, and a
//! database.

use std::io::Write as _;
use std::net::TcpListener;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use tempfile::TempDir;
use uuid::Uuid;

use super::database::Database;

#[derive(Clone, Debug, Args)]
pub struct DemoArgs {
    /// Folder whose webhook.wasm delivers the messages, if it has one [default: the webhook plugin
    /// in this program]
    #[arg(long, value_name = "DIR", env = "OUTBOXD_PLUGINS", hide_env_values = true)]
    pub plugins: Option<PathBuf>,
    /// Number of orders that the shop writes. Every tenth is rolled back, and no message of it may
    /// arrive
    #[arg(long, value_name = "N", default_value_t = 2_000, value_parser = clap::value_parser!(u32).range(100..=1_000_000))]
    pub orders: u32,
    /// Keep the relay running afterwards, and say how to look at it
    #[arg(long)]
    pub keep: bool,
}

/// The demo's folder, database and ports. [`Setup::clean_up`] removes the folder and the tables.
pub(super) struct Setup {
    folder: TempDir,
    pub(super) database: Database,
    /// The key that signs requests. The receiver and the relay know it, but the plugin knows only
    /// its name.
    pub(super) key: Vec<u8>,
    pub(super) receiver_port: u16,
    admin_port: u16,
}

impl Setup {
    pub(super) async fn build(args: &DemoArgs, database: Option<&str>) -> anyhow::Result<Self> {
        let component = args
            .plugins
            .as_ref()
            .map(|folder| folder.join("webhook.wasm"))
            .filter(|file| file.is_file());
        let folder = tempfile::Builder::new()
            .prefix("outboxd-demo-")
            .tempdir()
            .context("cannot create a temporary folder")?;
        let database = Database::prepare(database, folder.path()).await?;
        // Two random UUIDs make a key of 32 bytes.
        let key = [Uuid::new_v4().into_bytes(), Uuid::new_v4().into_bytes()].concat();
        let (receiver_port, admin_port) = free_ports().context("no free port on 127.0.0.1")?;
        let setup = Setup { key, receiver_port, admin_port, folder, database };
        setup.write_files(component.as_deref()).context("cannot write the demo's files")?;
        Ok(setup)
    }

    /// Writes the relay's files. Without the user's own `component`, the manifest names the
    /// built-in webhook plugin.
    fn write_files(&self, component: Option<&Path>) -> anyhow::Result<()> {
        std::fs::create_dir(self.path("plugins"))?;
        let component_line = match component {
            Some(component) => {
                std::fs::copy(component, self.path("plugins/webhook.wasm"))?;
                ""
            }
            None => "component = \"builtin:webhook\"\n",
        };
        std::fs::write(
            self.path("plugins/webhook.toml"),
            format!("{component_line}{}", self.manifest()),
        )?;
        std::fs::write(self.config_file(), self.config())?;
        write_secret(&self.path("demo.key"), &format!("whsec_{}", STANDARD.encode(&self.key)))?;
        // The URL may contain a password, so it goes in a file that only its owner can read.
        write_secret(&self.path("database.url"), self.database.url())
    }

    /// The relay's configuration.
    fn config(&self) -> String {
        let file = |name: &str| quoted(&self.path(name).display().to_string());
        format!(
            "# Written by `outboxd demo`, for this run alone.\n\
             database = {{ file = {url} }}\n\
             table = {table}\n\
             plugins = {plugins}\n\
             admin = \"127.0.0.1:{admin}\"\n\
             \n\
             [relay]\n\
             lease = \"2s\"          # 30s by default; short, so that nobody waits when the relay is killed\n\
             \n\
             [retry]\n\
             base = \"200ms\"        # 1s by default\n\
             max = \"1s\"            # 1h by default\n\
             \n\
             {sandbox}\
             \n\
             [secrets]\n\
             DEMO_KEY = {{ file = {key} }}\n",
            url = file("database.url"),
            table = quoted(self.database.table()),
            plugins = file("plugins"),
            admin = self.admin_port,
            sandbox = self.sandbox(),
            key = file("demo.key"),
        )
    }

    fn sandbox(&self) -> String {
        format!(
            "[sandbox]                              # the global allowlist: no manifest can grant more\n\
             hosts = [\"http://127.0.0.1:{}\"]\n\
             private_networks = [\"127.0.0.0/8\"]    # none by default: without it 127.0.0.1 is refused\n",
            self.receiver_port
        )
    }

    /// The plugin's manifest.
    fn manifest(&self) -> String {
        format!("topics = [\"orders.*\"]\n\n{}\n{}", self.grants(), self.settings())
    }

    fn grants(&self) -> String {
        format!(
            "[grants]\n\
             hosts = [\"http://127.0.0.1:{}\"]\n\
             private_networks = [\"127.0.0.0/8\"]\n\
             \n\
             [grants.secrets]\n\
             DEMO_KEY = []                          # to sign with; the plugin never sees it\n",
            self.receiver_port
        )
    }

    fn settings(&self) -> String {
        format!(
            "[settings]\n\
             url = \"http://127.0.0.1:{}/orders\"\n\
             secret = \"DEMO_KEY\"\n",
            self.receiver_port
        )
    }

    /// Returns the lines of the configuration and the manifest that let the plugin reach 127.0.0.1,
    /// for the demo to print.
    pub(super) fn describe_allowlist(&self) -> String {
        let excerpt = |file: &str, text: &str| {
            let lines = text.lines().map(|line| format!("    {line}").trim_end().to_owned());
            format!("{}\n{}", self.path(file).display(), lines.collect::<Vec<_>>().join("\n"))
        };
        format!(
            "A plugin reaches only addresses that you allow. For this run:\n\n{}\n\n{}\n",
            excerpt("outboxd.toml", &self.sandbox()),
            excerpt("plugins/webhook.toml", &self.grants())
        )
    }

    /// Returns instructions for exploring the relay, for `--keep`.
    pub(super) fn instructions(&self) -> anyhow::Result<String> {
        let program = std::env::current_exe()?;
        let program = program.display();
        Ok(format!(
            "\nThe relay is still running. Its files are in {folder}:\n\
             \x20   outboxd.toml, plugins/webhook.toml    the configuration and the manifest\n\
             \x20   relay.log                             the relay's log\n\
             The relay's health and metrics: http://127.0.0.1:{admin}/healthz and /metrics\n\n\
             In another terminal:\n\
             \x20   export OUTBOXD_CONFIG={config}\n\
             \x20   {program} stats\n\
             \x20   {program} messages list --limit 5\n\
             \x20   {program} publish orders.created --payload '{{\"order\": 1}}'\n\n\
             Ctrl-C stops the relay and removes everything.",
            folder = self.folder.path().display(),
            admin = self.admin_port,
            config = self.config_file().display(),
        ))
    }

    pub(super) fn config_file(&self) -> PathBuf {
        self.path("outboxd.toml")
    }

    pub(super) fn relay_log(&self) -> PathBuf {
        self.path("relay.log")
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Removes the tables and the folder, and reports what could not be removed.
    pub(super) async fn clean_up(self) {
        if let Err(error) = self.database.clean_up().await {
            eprintln!("cannot remove the demo's tables: {error:#}");
        }
        let path = self.folder.path().to_owned();
        if let Err(error) = self.folder.close() {
            eprintln!("cannot remove {path:?}: {error}");
        }
    }
}

/// Finds two free ports. They are below the range that the kernel assigns, so they stay free while
/// the relay restarts.
fn free_ports() -> Option<(u16, u16)> {
    const FIRST: u32 = 10_000;
    const COUNT: u32 = 2_000;
    // Demos that run at the same time start their search at different ports. Each needs two.
    let offset = 2 * std::process::id();
    let ports = (0..COUNT).map(|step| (FIRST + (offset + step) % COUNT) as u16);
    let mut free = ports.filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok());
    free.next().zip(free.next())
}

/// Quotes a string for TOML.
fn quoted(text: &str) -> String {
    toml::Value::from(text).to_string()
}

fn write_secret(path: &Path, secret: &str) -> anyhow::Result<()> {
    let mut file =
        std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    Ok(file.write_all(secret.as_bytes())?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn arguments(plugins: &Path) -> DemoArgs {
        DemoArgs { plugins: Some(plugins.to_owned()), orders: 100, keep: false }
    }

    #[tokio::test]
    async fn the_files_are_valid_and_allow_only_loopback() {
        let plugins = tempfile::tempdir().unwrap();
        std::fs::write(plugins.path().join("webhook.wasm"), "component").unwrap();

        let setup = Setup::build(&arguments(plugins.path()), None).await.unwrap();

        let read = |name| {
            std::fs::read_to_string(setup.path(name)).unwrap().parse::<toml::Table>().unwrap()
        };
        let config = read("outboxd.toml");
        let manifest = read("plugins/webhook.toml");
        let target = format!("http://127.0.0.1:{}", setup.receiver_port);
        assert_eq!(config["sandbox"]["hosts"][0].as_str(), Some(target.as_str()));
        assert_eq!(config["sandbox"]["hosts"], manifest["grants"]["hosts"]);
        assert_eq!(config["secrets"]["DEMO_KEY"]["file"].as_str(), setup.path("demo.key").to_str());
        assert_eq!(manifest["settings"]["url"].as_str(), Some(format!("{target}/orders").as_str()));
        let mode = |name| std::fs::metadata(setup.path(name)).unwrap().permissions().mode() & 0o777;
        assert_eq!([mode("demo.key"), mode("database.url")], [0o600, 0o600]);
    }

    #[tokio::test]
    async fn the_built_in_webhook_is_used_unless_the_user_has_one() {
        let plugins = tempfile::tempdir().unwrap();
        let component_in_manifest = async || {
            let setup = Setup::build(&arguments(plugins.path()), None).await.unwrap();
            let manifest = std::fs::read_to_string(setup.path("plugins/webhook.toml")).unwrap();
            manifest.parse::<toml::Table>().unwrap().remove("component")
        };

        assert_eq!(component_in_manifest().await, Some("builtin:webhook".into()));
        std::fs::write(plugins.path().join("webhook.wasm"), "component").unwrap();
        assert_eq!(component_in_manifest().await, None);
    }

    #[tokio::test]
    async fn nothing_is_left_behind() {
        let plugins = tempfile::tempdir().unwrap();
        std::fs::write(plugins.path().join("webhook.wasm"), "component").unwrap();
        let setup = Setup::build(&arguments(plugins.path()), None).await.unwrap();
        let folder = setup.folder.path().to_owned();

        setup.clean_up().await;

        assert!(!folder.exists());
    }
}
