//! SIGHUP reads `outboxd.toml` and the plugins folder again. Secrets, credentials, logins of brokers, `[retention]`, `[limits]`
//! and the value of `admin_token` change at once, and entries of `[outboxes]` are added and removed. A log line names the
//! other changed keys, which need a restart. A file with a mistake changes nothing.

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

use super::admin_server::Tokens;
use super::retention::LiveRetention;
use super::rotation;
use super::shared_limits::SharedLimits;
use crate::process::systemd;
use outboxd_config::print::configuration;
use outboxd_config::{Config, OutboxSource, Settings};

/// Reads the configuration again, with the flags that the relay was started with.
pub type LoadSettings = Box<dyn Fn() -> anyhow::Result<Settings> + Send + Sync>;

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
    pub async fn at_each(mut self, mut hangup: Signal, end: CancellationToken) {
        let report = Reports::of_process().add("configuration");
        while let Some(waited) = end.run_until_cancelled(timeout(rotation::INTERVAL, hangup.recv())).await {
            match waited {
                Err(_elapsed) => self.rotate().await,
                Ok(None) => return,
                Ok(Some(())) => {
                    systemd::reloading();
                    report.set(self.reload().err());
                    // A plugin that is slow to load must not delay a secret's rotation, or the next SIGHUP.
                    let plugins = self.plugins.clone();
                    tokio::spawn(async move {
                        plugins.scan_anew().await;
                        systemd::ready();
                    });
                }
            }
        }
    }

    async fn rotate(&mut self) {
        let (mut files, tokens) = (self.config.secret_files.clone(), self.tokens.clone());
        let (secrets, credentials) = (self.config.secrets.clone(), self.config.credentials.clone());
        let rotated = tokio::task::spawn_blocking(move || {
            rotation::rotate(&mut files, &secrets, &credentials, &tokens);
            files
        });
        if let Ok(files) = rotated.await {
            self.config.secret_files = files;
        }
    }

    /// Fails if the relay now runs with other settings than the file has.
    fn reload(&mut self) -> Result<(), String> {
        let Settings { config: read, limits, topic_retention } = match (self.load)() {
            Ok(read) => read,
            Err(error) => {
                let error = format!("{error:#}").replace('\n', "; ");
                warn!("SIGHUP: the configuration is wrong and the old one stays: {error}");
                return Err(format!("the configuration was not reloaded: {error}"));
            }
        };
        self.add_and_remove_outboxes(&read);
        let restart = needs_restart(&self.config, &read);
        if restart.is_empty() {
            info!("SIGHUP: limits, credentials, secrets, admin_token and retention were reloaded");
        } else {
            warn!(
                "SIGHUP: limits, credentials, secrets, admin_token and retention were reloaded, but a restart is needed for {}",
                restart.join(", ")
            );
        }
        self.config.secrets.replace_with(&read.secrets);
        self.config.credentials.replace_with(&read.credentials);
        self.config.secret_files = read.secret_files.clone();
        for (name, running) in &self.config.brokers {
            // A login that is meant for other servers must not go to the old ones.
            if let Some(read) = read.brokers.get(name).filter(|read| read.url() == running.url()) {
                running.login.store(read.login.load_full());
            }
        }
        // A token that was required stays required: the address that it protects is still served.
        if let (Some(_), Some(token)) = (&self.config.admin_token, &read.admin_token) {
            self.tokens.admin.store(Some(Arc::new(token.clone())));
        }
        self.tokens.read_only.store(read.admin_read_only_token.clone().map(Arc::new));
        // A relay that deletes delivered messages at once uses other statements, which it chose at its start.
        if deletes_at_once(&self.config) == deletes_at_once(&read) {
            self.config.retention.delivered = read.retention.delivered;
        }
        self.config.retention.dead = read.retention.dead;
        self.retention.topics.store(Arc::new(topic_retention));
        self.retention.global.store(Arc::new(self.config.retention));
        self.shared_limits.apply(&self.config, &limits);
        // This comes last, because a new outbox may log in with a new credential.
        if let Some(sources) = &self.sources {
            sources.send_replace(self.config.outboxes.clone());
        }
        if restart.is_empty() { Ok(()) } else { Err(format!("a restart is needed for {}", restart.join(", "))) }
    }

    /// An entry that stays keeps its old settings. Switching to or from a single `database` needs a restart.
    fn add_and_remove_outboxes(&mut self, read: &Config) {
        let running = &mut self.config.outboxes;
        if running.is_empty() || read.outboxes.is_empty() {
            return;
        }
        let has = |sources: &[OutboxSource], name: &str| sources.iter().any(|source| source.name() == name);
        for removed in running.extract_if(.., |source| !has(&read.outboxes, source.name())) {
            info!("SIGHUP: outboxes.{} was removed", removed.name());
        }
        for source in &read.outboxes {
            if !has(running, source.name()) {
                info!("SIGHUP: outboxes.{} was added", source.name());
                running.push(source.clone());
            }
        }
    }
}

/// Names the changed keys that a running relay cannot take over, as `run --check` writes them.
fn needs_restart(running: &Config, read: &Config) -> Vec<String> {
    let (old, new) = (entries(running), entries(read));
    let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let stays = |key: &&String| match key.as_str() {
        "retention.delivered" => deletes_at_once(running) != deletes_at_once(read),
        "retention.dead" => false,
        // The entries have no passwords, and a URL in a file is read again anyway.
        "database" => match &running.database_file {
            Some(file) => read.database_file.as_ref() != Some(file),
            None => running.database != read.database,
        },
        "listen_database" => match &running.listen_database_file {
            Some(file) => read.listen_database_file.as_ref() != Some(file),
            None => running.listen_database != read.listen_database,
        },
        key => old.get(key) != new.get(key) || urls(running, key) != urls(read, key),
    };
    let token = (running.admin_token.is_some() != read.admin_token.is_some()).then(|| "admin_token".to_owned());
    let plugin = (running.secrets.overrides() != read.secrets.overrides()).then(|| "[plugin]".to_owned());
    token.into_iter().chain(plugin).chain(keys.into_iter().filter(stays).cloned()).collect()
}

/// Returns the URLs of the entry `outboxes.NAME` with their passwords, unless it reads them from a file.
fn urls<'a>(config: &'a Config, key: &str) -> Option<Vec<&'a str>> {
    let source = config.outboxes.iter().find(|source| key.strip_prefix("outboxes.") == Some(source.name()))?;
    source.settings().database_file.is_none().then(|| source.urls())
}

fn deletes_at_once(config: &Config) -> bool {
    config.retention.delivered == Some(Duration::ZERO)
}

/// Lists each value under its full key, for example `relay.lease`. Secrets are missing, as in the text that this reads.
fn entries(config: &Config) -> BTreeMap<String, toml::Value> {
    let text = configuration(config);
    let table: toml::Table = text.parse().expect("a printed configuration is valid TOML");
    let mut entries = BTreeMap::new();
    for (key, value) in table {
        match value {
            toml::Value::Table(section) => {
                entries.extend(section.into_iter().map(|(inner, value)| (format!("{key}.{inner}"), value)));
            }
            value => {
                entries.insert(key, value);
            }
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use outboxd_base::handler::adapt;
    use outboxd_core::Jitter;
    use outboxd_core::retention::TopicRetention;
    use outboxd_relay::delivery::Dispatcher;
    use outboxd_relay::maintenance::purge::Retention;
    use tempfile::TempDir;

    use super::*;
    use crate::plugin_options;
    use outboxd_config::{Environment, Overrides, Purpose, WrongSettings, resolve_settings};
    use outboxd_plugin::PluginOptions;

    /// Prepares a reload, and the folder with its configuration.
    fn running(text: &str) -> (Reload, TempDir) {
        let dir = TempDir::new().unwrap();
        let file = dir.path().join("outboxd.toml");
        std::fs::write(&file, text).unwrap();
        let overrides = Overrides { plugins: Some(dir.path().join("plugins")), ..Overrides::default() };
        let load: LoadSettings = Box::new(move || {
            let text = std::fs::read_to_string(&file)?;
            Ok(resolve_settings(Some((&file, &text)), overrides.clone(), &Environment::of_process(), Purpose::Plugins)
                .map_err(WrongSettings)?)
        });
        let config = load().unwrap().config;
        let options = PluginOptions { cache_dir: None, ..plugin_options(&config, vec![]) };
        let plugins = PluginHost::start(options).unwrap();
        let retention = LiveRetention::new(config.retention, TopicRetention::default());
        let tokens = Tokens::of(&config);
        let settings = config.relay.settings(1 << 30);
        let dispatcher = Dispatcher::new(adapt(plugins.handlers()), settings, Arc::new(|| Jitter::new(0.5)));
        let shared_limits = SharedLimits::new(dispatcher, Default::default(), None, &Default::default());
        (Reload { load, config, retention, tokens, sources: None, plugins, shared_limits }, dir)
    }

    /// Replaces the configuration by `text` and reloads it. Answers the new retention and the keys that need a restart.
    fn reload(reload: &mut Reload, dir: &TempDir, text: &str) -> (Retention, Vec<String>) {
        let before = reload.config.clone();
        std::fs::write(dir.path().join("outboxd.toml"), text).unwrap();
        let read = (reload.load)();
        let restart = read.map(|read| needs_restart(&before, &read.config)).unwrap_or_default();
        reload.reload().ok();
        (**reload.retention.global.load(), restart)
    }

    const HOUR: Option<Duration> = Some(Duration::from_secs(3600));

    #[tokio::test]
    async fn a_new_database_password_needs_a_restart_unless_the_url_is_in_a_file() {
        let url = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&url, "postgres://first:1@db").unwrap();
        let config = |password| {
            format!("database = {{ file = {:?} }}\nlisten_database = 'postgres://u:{password}@db'", url.path())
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
    async fn deleting_at_once_begins_and_ends_with_a_restart_only() {
        let (mut keeps, dir) = running("[retention]\ndelivered = \"1h\"");
        let (mut deletes, other) = running("[retention]\ndelivered = \"0s\"");

        let keeps = reload(&mut keeps, &dir, "[retention]\ndelivered = \"0s\"\ndead = \"1h\"");
        let deletes = reload(&mut deletes, &other, "[retention]\ndelivered = \"1h\"\ndead = \"1h\"");

        let restart = vec!["retention.delivered".to_owned()];
        assert_eq!(keeps, (Retention { delivered: HOUR, dead: HOUR }, restart.clone()));
        assert_eq!(deletes, (Retention { delivered: Some(Duration::ZERO), dead: HOUR }, restart));
    }

    #[tokio::test]
    async fn a_new_admin_token_counts_and_a_removed_one_is_still_required() {
        use secrecy::ExposeSecret as _;

        let secret = tempfile::NamedTempFile::new().unwrap();
        let with_token = format!("admin_token = {{ file = {:?} }}", secret.path());
        std::fs::write(secret.path(), "old").unwrap();
        let (mut relay, dir) = running(&with_token);
        let token = |relay: &Reload| relay.tokens.admin.load_full().map(|token| token.expose_secret().to_owned());

        std::fs::write(secret.path(), "new").unwrap();
        reload(&mut relay, &dir, &with_token);
        assert_eq!(token(&relay).as_deref(), Some("new"));

        let (_, restart) = reload(&mut relay, &dir, "");
        assert_eq!(token(&relay).as_deref(), Some("new"));
        assert_eq!(restart, ["admin_token"]);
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
        let (_, restart) = reload(&mut relay, &dir, &text);

        assert_eq!(
            restart,
            ["[plugin]", "listen_database", "relay.grace", "sandbox.hosts", "sqlite_synchronous", "watch"]
        );
    }
}
