//! `outboxd plugin`: creates, builds, checks and tests plugins, and lists those of a running relay.
//!
//! Each subcommand has its own file. This one has what they share: loading a single plugin outside
//! a relay.

mod args;
mod build;
mod bundle;
mod check;
pub(super) mod check_folder;
mod compare;
mod dev;
mod dry_run;
mod invoke;
mod list;
mod new;
mod new_source;
mod sdk;
mod suggest_file;
mod templates;
mod test;
mod watched_files;

use std::net::SocketAddr;
use std::path::Path;

use anyhow::anyhow;
pub use args::{ListArgs, PluginCommand};
pub use new_source::EDITOR_FILES;

use super::options::Global;
use outboxd_config::WrongSettings;
use outboxd_config::{Config, OutboxConfig};
use outboxd_core::DatabaseKind;
use outboxd_egress::HostPattern;
use outboxd_plugin::{
    Content, OnePlugin, PluginOptions, SandboxOptions, TestCase, read_one, read_test_cases,
};
use outboxd_store::{Notify, Store, StoreOptions};

pub async fn plugin(global: &Global, command: PluginCommand) -> anyhow::Result<()> {
    suggest_file::check_is_path(global, &command)?;
    match command {
        PluginCommand::New { name, lang } => new::new(&name, lang),
        PluginCommand::Sdk { lang } => sdk::sdk(lang),
        PluginCommand::Build(args) => build::build(global, args).await,
        PluginCommand::Dev { path } => dev::dev(global, &path).await,
        PluginCommand::Check { file, json } if file.is_dir() => {
            check_folder::check(global, &file, json).await
        }
        PluginCommand::Check { file, json } => check::check(global, &file, json).await,
        PluginCommand::Test { path } => test::test(global, &path).await,
        PluginCommand::Invoke(args) => invoke::invoke(global, args).await,
        PluginCommand::Try(args) => dry_run::run(global, *args).await,
        PluginCommand::List(ListArgs { admin, json }) => list::list(global, admin, json).await,
    }
}

/// Loads the component in `file` as a relay would: with the manifest beside it, within the limits
/// of outboxd.toml. The component can also reach `allow`.
async fn load(
    config: &Config,
    file: &Path,
    allow: Vec<HostPattern>,
    absent: AbsentSecrets,
) -> anyhow::Result<OnePlugin> {
    let (name, content) = read(file)?;
    load_content(config, file, &name, content, allow, absent, Compile::Cached).await
}

/// What happens if the manifest grants a secret that has no value on this machine.
enum AbsentSecrets {
    /// The plugin gets an error when it asks for one.
    Missing,
    /// The plugin gets a made-up value, which is safe because nothing is sent.
    Replaced,
}

/// Whether to use the cache of compiled plugins, which is shared with relays.
enum Compile {
    Cached,
    /// Always compiles, to measure how long that takes.
    Always,
}

/// Reads a component with its manifest and signature, and also returns the plugin's name.
fn read(file: &Path) -> anyhow::Result<(String, Content)> {
    let component = file.with_extension("wasm");
    if outboxd_files::is_source(file) && component.exists() {
        super::output::note(&format!("a relay would load {component:?} instead of {file:?}"));
    }
    read_one(file).map_err(|why| load_error(file, &why))
}

/// Like [`load`], for files that have already been read.
async fn load_content(
    config: &Config,
    file: &Path,
    name: &str,
    content: Content,
    allow: Vec<HostPattern>,
    absent: AbsentSecrets,
    compile: Compile,
) -> anyhow::Result<OnePlugin> {
    let manifest_file = file.with_extension("toml").display().to_string();
    let text = content.manifest.as_deref().unwrap_or_default();
    let rules = config.manifest_rules();
    let manifest = rules.parse_with(&manifest_file, name, text).map_err(WrongSettings)?;
    let mut manifest =
        manifest.with_catalog(content.catalog.as_deref()).map_err(WrongSettings::one)?;
    manifest
        .warnings()
        .iter()
        .for_each(|warning| super::output::note(&format!("{manifest_file} {warning}")));
    manifest.grants.hosts.extend(allow);
    let PluginOptions { cache_dir, sandbox, .. } =
        outboxd_daemon::plugin_options(config, relay_addresses(config).await);
    let secrets = match absent {
        AbsentSecrets::Missing => sandbox.secrets.clone(),
        AbsentSecrets::Replaced => sandbox.secrets.with_stand_ins(manifest.grants.secrets.keys()),
    };
    let options = SandboxOptions { slots: 1, secrets, ..sandbox };
    let cache_dir = match compile {
        Compile::Cached => cache_dir.as_deref(),
        Compile::Always => None,
    };
    OnePlugin::load(options, cache_dir, name, content, manifest)
        .await
        .map_err(|why| load_error(file, &why))
}

/// Returns the addresses that a relay with this configuration denies to plugins: its admin address
/// and its database.
async fn relay_addresses(config: &Config) -> Vec<SocketAddr> {
    let mut addresses = Vec::from_iter(config.admin);
    let outboxes = if config.outboxes.is_empty() {
        vec![config.single_outbox()]
    } else {
        config.outboxes.iter().map(|source| source.settings().clone()).collect()
    };
    for outbox in outboxes {
        // Errors are ignored, because plugin commands also work without a usable database URL.
        // `connect` only resolves the server's name, which is the same for every discovered outbox,
        // so the table's name doesn't matter.
        let outbox = OutboxConfig { table: "outbox".into(), ..outbox };
        if !matches!(DatabaseKind::of(&outbox.database), Ok(DatabaseKind::Sqlite))
            && let Ok(options) = outboxd_daemon::outbox_options(config, &outbox)
            && let Ok(store) =
                Store::connect(&StoreOptions { notify: Notify::PollOnly, ..options }).await
        {
            addresses.extend(store.addresses.iter());
        }
    }
    addresses
}

/// Reads the plugin's test cases from `NAME.tests/`, each with its name.
fn test_cases(file: &Path) -> anyhow::Result<Vec<(String, TestCase)>> {
    read_test_cases(file)
        .map_err(|why| anyhow!("{}: {why}", file.with_extension("tests").display()))
}

fn load_error(file: &Path, why: &str) -> anyhow::Error {
    anyhow!("a relay would refuse {file:?}: {why}")
}
