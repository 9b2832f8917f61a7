//! Tracks the first load of the plugins, and checks `--require-plugins`.
//!
//! Plugins load in the background, so that those that are *live* can deliver while others still
//! compile.

use std::sync::Arc;
use std::time::Duration;

use outboxd_plugin::PluginHost;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

/// How long loading plugins may keep a relay from reporting that it has started.
const STARTUP_WAIT_MAX: Duration = Duration::from_secs(5);

/// The most plugins that an error names.
const NAMES_MAX: usize = 10;

/// Which plugins must have a live version for `/readyz` and `run --once` to succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequiredPlugins {
    None,
    All,
}

#[derive(Clone)]
pub struct Loading {
    plugins: Arc<PluginHost>,
    required: RequiredPlugins,
    startup_deadline: Instant,
    /// Cancelled when every plugin is live or rejected.
    finished: CancellationToken,
}

impl Loading {
    pub fn start(plugins: Arc<PluginHost>, required: RequiredPlugins) -> Loading {
        let loading = Loading {
            plugins: plugins.clone(),
            required,
            startup_deadline: Instant::now() + STARTUP_WAIT_MAX,
            finished: CancellationToken::new(),
        };
        let finish_guard = loading.finished.clone().drop_guard();
        tokio::spawn(async move {
            plugins.scan_once().await;
            drop(finish_guard);
        });
        loading
    }

    /// Waits until more than `count` plugins are live, and returns how many are. Returns `None`
    /// when loading has ended.
    pub async fn wait_for_more_live_than(&self, count: usize) -> Option<usize> {
        self.finished.run_until_cancelled(self.plugins.more_live_than(count)).await
    }

    /// Waits until every plugin is live or rejected.
    pub async fn wait_until_finished(&self) {
        self.finished.cancelled().await;
    }

    /// Waits until a plugin is live or loading has finished, but not past the startup deadline.
    pub async fn wait_for_first_plugin(&self) {
        timeout_at(self.startup_deadline, self.wait_for_more_live_than(0)).await.ok();
    }

    /// Waits until loading has finished, but not past the startup deadline.
    pub async fn wait_for_startup(&self) {
        if timeout_at(self.startup_deadline, self.wait_until_finished()).await.is_err() {
            tracing::info!(
                "some plugins are still loading; their topics wait while the others are delivered"
            );
        }
    }

    /// Fails while the relay is starting, or a required plugin has no live version.
    pub fn check_ready(&self) -> Result<(), String> {
        self.check_required()?;
        let has_started = self.finished.is_cancelled() || Instant::now() >= self.startup_deadline;
        if has_started { Ok(()) } else { Err("the relay is starting; it loads plugins".into()) }
    }

    /// Like [`Self::check_required`], for `run --once`. It also fails if a plugin's last good
    /// version stands in for its files, or a test would pass on code that was changed.
    pub fn check_required_once(&self) -> Result<(), String> {
        self.check_required()?;
        match self.plugins.list().into_iter().find(|plugin| plugin.error.is_some()) {
            Some(plugin) if self.required != RequiredPlugins::None => Err(format!(
                "--require-plugins is set, and plugin {} was rejected, so its previous version ran; see the relay's log",
                plugin.name
            )),
            _ => Ok(()),
        }
    }

    /// Fails if `--require-plugins` is set, and there is no plugin or one has no live version.
    pub fn check_required(&self) -> Result<(), String> {
        if self.required == RequiredPlugins::None {
            return Ok(());
        }
        let names = self.plugins.not_live();
        let problem = match names.len() {
            0 if self.plugins.handlers().count() > 0 => return Ok(()),
            0 => "no plugin is loaded".into(),
            1..=NAMES_MAX => format!("these plugins have no live version: {}", names.join(", ")),
            count => format!("{count} plugins have no live version"),
        };
        Err(format!("--require-plugins is set, and {problem}; see the relay's log"))
    }
}
