//! Reloads `outboxd.toml` and the plugins folder on SIGHUP.
//!
//! Changes to secrets, credentials, the brokers' credentials, `[retention]`, `[limits]`,
//! `portal.keys` and the value of `admin_token` apply at once, and entries of `[outboxes]` are
//! added and removed. Any other changed key needs a restart, and is named in the log. An invalid
//! file changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use outboxd_base::problems::Reports;
use outboxd_plugin::PluginHost;
use tokio::signal::unix::Signal;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::retention::LiveRetention;
use super::rotation;
use super::shared_limits::SharedLimits;
use super::tokens::Tokens;
use crate::process::systemd;
use outboxd_config::print::configuration;
use outboxd_config::{Config, OutboxSource};

/// Reads the configuration again, with the flags that the relay was started with.
pub type LoadSettings = Box<dyn Fn() -> anyhow::Result<Config> + Send + Sync>;

pub struct Reload {
    pub load: LoadSettings,
    /// Configuration that the relay runs with.
    pub config: Config,

    pub retention: LiveRetention,
    pub tokens: Tokens,
    /// The entries of `[outboxes]` that are served, if the relay started with any.
    pub sources: Option<watch::Sender<Vec<OutboxSource>>>,
    pub plugins: Arc<PluginHost>,
    pub shared_limits: SharedLimits,
}

impl Reload {
    /// Reloads at each SIGHUP, and rereads the secret files in between.
    pub async fn run(mut self, mut hangup: Signal, end: CancellationToken) {
        let report = Reports::of_process().add("configuration");
        while let Some(waited) =
            end.run_until_cancelled(timeout(rotation::INTERVAL, hangup.recv())).await
        {
            match waited {
                Err(_elapsed) => self.reread_secret_files().await,
                Ok(None) => return,
                Ok(Some(())) => {
                    systemd::reloading();
                    report.set(self.reload().err());
                    // A plugin that is slow to load must not delay a secret's rotation, or the next
                    // SIGHUP.
                    let plugins = self.plugins.clone();
                    tokio::spawn(async move {
                        plugins.scan_anew().await;
                        systemd::ready();
                    });
                }
            }
        }
    }

    async fn reread_secret_files(&mut self) {
        let mut files = self.config.secret_files.clone();
        let tokens = self.tokens.clone();
        let secrets = self.config.secrets.clone();
        let credentials = self.config.credentials.clone();
        let rotated = tokio::task::spawn_blocking(move || {
            rotation::rotate(&mut files, &secrets, &credentials, &tokens);
            files
        });
        if let Ok(files) = rotated.await {
            self.config.secret_files = files;
        }
    }

    /// Applies the configuration file. Fails if it is invalid, or if some of its changes need a
    /// restart.
    fn reload(&mut self) -> Result<(), String> {
        let loaded = match (self.load)() {
            Ok(loaded) => loaded,
            Err(error) => {
                let error = format!("{error:#}").replace('\n', "; ");
                warn!("SIGHUP: the configuration is wrong and the old one stays: {error}");
                return Err(format!("the configuration was not reloaded: {error}"));
            }
        };
        self.add_and_remove_outboxes(&loaded);
        let restart_keys = keys_needing_restart(&self.config, &loaded);
        let portal = if self.config.portal.is_some() { "portal.keys, " } else { "" };
        let reloaded = format!(
            "{portal}limits, credentials, secrets, admin_token and retention were reloaded"
        );
        if restart_keys.is_empty() {
            info!("SIGHUP: {reloaded}");
        } else {
            warn!("SIGHUP: {reloaded}, but a restart is needed for {}", restart_keys.join(", "));
        }
        self.apply_credentials(&loaded);
        self.apply_retention(&loaded);
        self.shared_limits.apply(&self.config, &loaded.limits);
        // This comes last, because a new outbox may log in with a new credential.
        if let Some(sources) = &self.sources {
            sources.send_replace(self.config.outboxes.clone());
        }
        if restart_keys.is_empty() {
            Ok(())
        } else {
            Err(format!("a restart is needed for {}", restart_keys.join(", ")))
        }
    }

    /// Applies the secrets, the credentials, the brokers' credentials, the admin tokens and the
    /// portal's keys.
    fn apply_credentials(&mut self, loaded: &Config) {
        self.config.secrets.replace_with(&loaded.secrets);
        self.config.credentials.replace_with(&loaded.credentials);
        self.config.secret_files = loaded.secret_files.clone();
        for (name, running) in &self.config.brokers {
            // If the broker's URL has changed, the new credentials are for other servers. They must
            // not be sent to the old ones.
            if let Some(broker) = loaded.brokers.get(name)
                && broker.url() == running.url()
            {
                running.login.store(broker.login.load_full());
            }
        }
        if let Some((running, loaded)) = self.config.portal.as_ref().zip(loaded.portal.as_ref()) {
            running.keys.replace_with(&loaded.keys);
        }
        // Removing the token needs a restart, because the address that it protects is still served.
        if let (Some(_), Some(token)) = (&self.config.admin_token, &loaded.admin_token) {
            self.tokens.admin.store(Some(Arc::new(token.clone())));
        }
        self.tokens.read_only.store(loaded.admin_read_only_token.clone().map(Arc::new));
    }

    fn apply_retention(&mut self, loaded: &Config) {
        // Switching to or from deleting delivered messages at once needs a restart, because the
        // store chooses its statements for that at startup.
        if deletes_at_once(&self.config) == deletes_at_once(loaded) {
            self.config.retention.delivered = loaded.retention.delivered;
        }
        self.config.retention.dead = loaded.retention.dead;
        self.retention.topics.store(Arc::new(loaded.topic_retention.clone()));
        self.retention.global.store(Arc::new(self.config.retention));
    }

    /// An entry that stays keeps its old settings. Switching to or from a single `database` needs a
    /// restart.
    fn add_and_remove_outboxes(&mut self, loaded: &Config) {
        let running = &mut self.config.outboxes;
        if running.is_empty() || loaded.outboxes.is_empty() {
            return;
        }
        let has = |sources: &[OutboxSource], name: &str| {
            sources.iter().any(|source| source.name() == name)
        };
        for removed in running.extract_if(.., |source| !has(&loaded.outboxes, source.name())) {
            info!("SIGHUP: outboxes.{} was removed", removed.name());
        }
        for source in &loaded.outboxes {
            if !has(running, source.name()) {
                info!("SIGHUP: outboxes.{} was added", source.name());
                running.push(source.clone());
            }
        }
    }
}

/// Returns the changed keys that a running relay cannot apply, named as `run --check` prints them.
fn keys_needing_restart(running: &Config, loaded: &Config) -> Vec<String> {
    let old = values_by_key(running);
    let new = values_by_key(loaded);
    let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let requires_restart = |key: &&String| match key.as_str() {
        "retention.delivered" => deletes_at_once(running) != deletes_at_once(loaded),
        "retention.dead" => false,
        // Compare the URLs themselves, because the printed values have no passwords. A URL in a
        // file is read again anyway, so only its path matters.
        "database" => match &running.database_file {
            Some(file) => loaded.database_file.as_ref() != Some(file),
            None => running.database != loaded.database,
        },
        "listen_database" => match &running.listen_database_file {
            Some(file) => loaded.listen_database_file.as_ref() != Some(file),
            None => running.listen_database != loaded.listen_database,
        },
        key => old.get(key) != new.get(key) || entry_urls(running, key) != entry_urls(loaded, key),
    };
    let mut restart_keys = Vec::new();
    if running.admin_token.is_some() != loaded.admin_token.is_some()
        || running.is_admin_open != loaded.is_admin_open
    {
        restart_keys.push("admin_token".to_owned());
    }
    if running.plugin_settings.overrides != loaded.plugin_settings.overrides {
        restart_keys.push("[plugin]".to_owned());
    }
    restart_keys.extend(keys.into_iter().filter(requires_restart).cloned());
    restart_keys
}

/// Returns the URLs of the entry `outboxes.NAME` with their passwords, unless it reads them from a
/// file.
fn entry_urls<'a>(config: &'a Config, key: &str) -> Option<Vec<&'a str>> {
    let source = config
        .outboxes
        .iter()
        .find(|source| key.strip_prefix("outboxes.") == Some(source.name()))?;
    source.settings().database_file.is_none().then(|| source.urls())
}

fn deletes_at_once(config: &Config) -> bool {
    config.retention.delivered == Some(Duration::ZERO)
}

/// Returns each value of the printed configuration under its full key, for example `relay.lease`.
/// Secrets are not printed, so they are missing.
fn values_by_key(config: &Config) -> BTreeMap<String, toml::Value> {
    let text = configuration(config);
    let table: toml::Table = text.parse().expect("a printed configuration is valid TOML");
    let mut values = BTreeMap::new();
    for (key, value) in table {
        match value {
            toml::Value::Table(section) => {
                values.extend(
                    section.into_iter().map(|(inner, value)| (format!("{key}.{inner}"), value)),
                );
            }
            value => {
                values.insert(key, value);
            }
        }
    }
    values
}

#[cfg(test)]
mod tests {
    use outboxd_core::Jitter;
    use outboxd_core::retention::TopicRetention;
    use outboxd_relay::delivery::Dispatcher;
    use outboxd_relay::maintenance::purge::Retention;
    use tempfile::TempDir;

    use super::*;
    use crate::plugin_options;
    use outboxd_config::{Environment, Overrides, Purpose, WrongSettings, resolve};
    use outboxd_plugin::PluginOptions;

    /// Prepares a reload, and the folder with its configuration.
    fn running(text: &str) -> (Reload, TempDir) {
        let dir = TempDir::new().unwrap();
        let file = dir.path().join("outboxd.toml");
        std::fs::write(&file, text).unwrap();
        let overrides =
            Overrides { plugins: Some(dir.path().join("plugins")), ..Overrides::default() };
        let load: LoadSettings = Box::new(move || {
            let text = std::fs::read_to_string(&file)?;
            Ok(resolve(
                Some((&file, &text)),
                overrides.clone(),
                &Environment::of_process(),
                Purpose::Plugins,
            )
            .map_err(WrongSettings)?)
        });
        let config = load().unwrap();
        let options = PluginOptions { cache_dir: None, ..plugin_options(&config, vec![]) };
        let plugins = PluginHost::start(options).unwrap();
        let retention = LiveRetention::new(config.retention, TopicRetention::default());
        let tokens = Tokens::new(&config, None);
        let settings = config.relay;
        let dispatcher =
            Dispatcher::new(plugins.handlers(), settings, Arc::new(|| Jitter::new(0.5)));
        let shared_limits = SharedLimits::new(
            dispatcher,
            Default::default(),
            Arc::default(),
            None,
            &Default::default(),
        );
        (Reload { load, config, retention, tokens, sources: None, plugins, shared_limits }, dir)
    }

    /// Replaces the configuration by `text` and reloads it. Returns the new retention and the keys
    /// that need a restart.
    fn reload(reload: &mut Reload, dir: &TempDir, text: &str) -> (Retention, Vec<String>) {
        let before = reload.config.clone();
        std::fs::write(dir.path().join("outboxd.toml"), text).unwrap();
        let loaded = (reload.load)();
        let restart_keys =
            loaded.map(|loaded| keys_needing_restart(&before, &loaded)).unwrap_or_default();
        reload.reload().ok();
        (**reload.retention.global.load(), restart_keys)
    }

    const HOUR: Option<Duration> = Some(Duration::from_secs(3600));

    #[tokio::test]
    async fn a_new_database_password_needs_a_restart_unless_the_url_is_in_a_file() {
        let url = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&url, "postgres://first:1@db").unwrap();
        let config = |password| {
            format!(
                "database = {{ file = {:?} }}\nlisten_database = 'postgres://u:{password}@db'",
                url.path()
            )
        };
        let (mut relay, dir) = running(&config(1));

        std::fs::write(&url, "postgres://second:2@db").unwrap();

        assert_eq!(reload(&mut relay, &dir, &config(2)).1, ["listen_database"]);
    }

    #[tokio::test]
    async fn retention_changes_at_a_reload() {
        let (mut relay, dir) = running("[retention]\ndelivered = \"7d\"");

        let changed = reload(&mut relay, &dir, "[retention]\ndelivered = \"1h\"\ndead = \"1h\"");
        let wrong = reload(&mut relay, &dir, "[retention]\ndelivered = \"soon\"");

        assert_eq!(changed, (Retention { delivered: HOUR, dead: HOUR }, vec![]));
        assert_eq!(wrong.0, changed.0, "a file with a mistake changes nothing");
    }

    #[tokio::test]
    async fn switching_to_or_from_immediate_deletion_needs_a_restart() {
        let (mut keeps, dir) = running("[retention]\ndelivered = \"1h\"");
        let (mut deletes, other) = running("[retention]\ndelivered = \"0s\"");

        let keeps = reload(&mut keeps, &dir, "[retention]\ndelivered = \"0s\"\ndead = \"1h\"");
        let deletes =
            reload(&mut deletes, &other, "[retention]\ndelivered = \"1h\"\ndead = \"1h\"");

        let restart_keys = vec!["retention.delivered".to_owned()];
        assert_eq!(keeps, (Retention { delivered: HOUR, dead: HOUR }, restart_keys.clone()));
        assert_eq!(
            deletes,
            (Retention { delivered: Some(Duration::ZERO), dead: HOUR }, restart_keys)
        );
    }

    #[tokio::test]
    async fn a_new_admin_token_applies_and_a_removed_one_is_still_required() {
        use secrecy::ExposeSecret as _;

        let secret = tempfile::NamedTempFile::new().unwrap();
        let with_token = format!("admin_token = {{ file = {:?} }}", secret.path());
        std::fs::write(secret.path(), "old").unwrap();
        let (mut relay, dir) = running(&with_token);
        let token = |relay: &Reload| {
            relay.tokens.admin.load_full().map(|token| token.expose_secret().to_owned())
        };

        std::fs::write(secret.path(), "new").unwrap();
        reload(&mut relay, &dir, &with_token);
        assert_eq!(token(&relay).as_deref(), Some("new"));

        let (_, restart_keys) = reload(&mut relay, &dir, "");
        assert_eq!(token(&relay).as_deref(), Some("new"));
        assert_eq!(restart_keys, ["admin_token"]);
    }

    #[tokio::test]
    async fn changed_keys_that_need_a_restart_are_named_and_secrets_are_not() {
        let (mut relay, dir) = running("watch = \"off\"");
        let secret = dir.path().join("secret");
        std::fs::write(&secret, "s3cret-canary").unwrap();

        let text = format!(
            "listen_database = \"postgres://b\"\nsqlite_synchronous = \"normal\"\n[relay]\ngrace = \"9s\"\n[sandbox]\nhosts = [\"https://a.example\"]\n\
             [secrets]\nKEY = {{ file = {secret:?} }}\n[plugin.shop]\nsettings.a = 1"
        );
        let (_, restart_keys) = reload(&mut relay, &dir, &text);

        assert_eq!(
            restart_keys,
            [
                "[plugin]",
                "listen_database",
                "relay.grace",
                "sandbox.hosts",
                "sqlite_synchronous",
                "watch"
            ]
        );
    }
}
