//! The first load of the plugins, which runs beside delivery, and what a relay requires of it.

use std::sync::Arc;
use std::time::Duration;

use outboxd_plugin::PluginHost;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

/// How long loading plugins may keep a relay from reporting that it has started.
const START_WITHIN: Duration = Duration::from_secs(5);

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
    start_by: Instant,
    /// Cancelled when every plugin is live or rejected.
    ended: CancellationToken,
}

impl Loading {
    pub fn start(plugins: Arc<PluginHost>, required: RequiredPlugins) -> Loading {
        let loading = Loading {
            plugins: plugins.clone(),
            required,
            start_by: Instant::now() + START_WITHIN,
            ended: CancellationToken::new(),
        };
        let end = loading.ended.clone().drop_guard();
        tokio::spawn(async move {
            plugins.scan_once().await;
            drop(end);
        });
        loading
    }

    /// Waits until more than `count` plugins are live, and returns how many are. Returns `None` when loading has ended.
    pub async fn more_live_than(&self, count: usize) -> Option<usize> {
        self.ended.run_until_cancelled(self.plugins.more_live_than(count)).await
    }

    /// Waits until every plugin is live or rejected.
    pub async fn ended(&self) {
        self.ended.cancelled().await;
    }

    /// Waits a few seconds at most for a plugin to deliver to.
    pub async fn first_live(&self) {
        timeout_at(self.start_by, self.more_live_than(0)).await.ok();
    }

    /// Waits a few seconds at most for all plugins.
    pub async fn started(&self) {
        if timeout_at(self.start_by, self.ended()).await.is_err() {
            tracing::info!("some plugins are still loading; their topics wait while the others are delivered");
        }
    }

    /// Fails while the relay is starting, or a required plugin has no live version.
    pub fn check_ready(&self) -> Result<(), String> {
        self.check_required()?;
        let has_started = self.ended.is_cancelled() || Instant::now() >= self.start_by;
        if has_started { Ok(()) } else { Err("the relay is starting; it loads plugins".into()) }
    }

    pub fn check_required(&self) -> Result<(), String> {
        if self.required == RequiredPlugins::None {
            return Ok(());
        }
        let names = self.plugins.not_live();
        let problem = match names.len() {
            0 if self.plugins.handlers().plugins() > 0 => return Ok(()),
            0 => "no plugin is loaded".into(),
            1..=NAMES_MAX => format!("these plugins have no live version: {}", names.join(", ")),
            count => format!("{count} plugins have no live version"),
        };
        Err(format!("--require-plugins is set, and {problem}; see the relay's log"))
    }
}
