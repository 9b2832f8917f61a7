//! `outboxd run`: starts a relay with its plugins and admin address, and runs it until a signal
//! stops it.

use std::process::ExitCode;

use anyhow::Context as _;
use outboxd_base::platform;
use outboxd_relay::delivery::Stopped;
use outboxd_relay::metrics;
use tracing::warn;

use super::args::RunArgs;
use super::change::ChangeGuard;
use super::options::Global;
use super::{capture, outbox, output, settings};
use outboxd_config::print;
use outboxd_config::{Config, OutboxSource, Overrides, Purpose, WrongSettings};
use outboxd_daemon::process::shutdown;
use outboxd_daemon::{Daemon, RequiredPlugins, deliver_all_once, deliver_once, store_options};

pub async fn run(global: &Global, args: RunArgs) -> anyhow::Result<ExitCode> {
    let overrides = Overrides { plugins: args.plugins, admin: args.admin, ..Overrides::default() };
    let flags = global.clone();
    // The daemon calls this function again on SIGHUP, to reload the configuration.
    let load = Box::new(move || match args.capture {
        true => capture::load(&flags, overrides.clone(), &args.pass),
        false => settings::load(&flags, overrides.clone(), Purpose::Plugins),
    });
    let config = &load()?;
    let options = store_options(config)?;
    if args.check {
        check_urls(config)?;
        output::line(print::settings(config));
        return Ok(ExitCode::SUCCESS);
    }
    if args.capture {
        capture::announce(config);
    }
    allow_many_files();
    // With huge pages, a call's first write to its instance would take 2 MiB, and keep them. A
    // kernel that refuses this, such as gVisor, has none.
    platform::use_small_pages().ok();
    if let Some(environment) = config.environment.as_deref() {
        // The database then shows these connections as "outboxd (ENVIRONMENT)".
        outboxd_store::name_connections(environment);
    }
    // A relay must not deliver from another environment's outbox. An outbox that a query has
    // discovered may inherit its environment from its *siblings*, the other outboxes from that
    // query. A relay for just that outbox never opens them, so their environment is checked here.
    if let Some(selected) =
        outbox::single_selected(config)?.filter(|outbox| outbox.discovered_as.is_some())
    {
        ChangeGuard::new(global)?.check_siblings(&selected).await?;
    }
    let shutdown = shutdown::on_signal()?;
    let required = if args.require_plugins { RequiredPlugins::All } else { RequiredPlugins::None };
    if args.once {
        // Without `[outboxes]`, the configuration has a single database.
        let stopped = if config.outboxes.is_empty() {
            deliver_once(config, &options, required, &shutdown).await?
        } else {
            deliver_all_once(config, required, &shutdown).await?
        };
        return Ok(exit_code(stopped));
    }
    // Only the daemon records metrics, because their samples pile up unless it aggregates them.
    let metrics = metrics::install().context("cannot start metrics")?;
    match Daemon::open(config.clone(), &options, required, load, metrics, &shutdown).await? {
        Some(daemon) => Ok(exit_code(daemon.run(shutdown).await)),
        // A signal stopped the relay while it was starting.
        None => Ok(ExitCode::SUCCESS),
    }
}

/// Fails on a database URL that a relay would refuse.
fn check_urls(config: &Config) -> anyhow::Result<()> {
    let single = OutboxSource::Fixed(Box::new(config.single_outbox()));
    let sources = if config.outboxes.is_empty() { &[single][..] } else { &config.outboxes };
    for source in sources {
        for url in source.urls() {
            // Any name serves for the outboxes that a query will discover.
            outboxd_store::check_url(&url.replace("{name}", "name"))
                .map_err(|error| WrongSettings::of(&source.settings().database_from, error))?;
        }
    }
    Ok(())
}

/// The exit code of a relay that stopped: 1 if it interrupted calls or could not save every result.
fn exit_code(stopped: Stopped) -> ExitCode {
    match stopped {
        Stopped::Drained => ExitCode::SUCCESS,
        Stopped::Interrupted { .. } | Stopped::Unsettled => ExitCode::FAILURE,
    }
}

/// Raises the limit of open files. The usual 1,024 are too few for many connections.
fn allow_many_files() {
    if let Err(error) = platform::allow_many_files() {
        warn!("cannot raise the limit of open files: {error}");
    }
}
