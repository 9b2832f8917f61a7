//! The command line. This is the only part of outboxd that reads the settings, assembles the other
//! crates and prints.
//!
//! `args.rs` defines the commands, and most commands have a file of their own. They share
//! `settings.rs` to read the configuration, `outbox.rs` to open outboxes, `change.rs` to open them
//! for a change, and `output.rs` to print.

mod actions;
mod args;
mod audit_log;
mod capture;
mod change;
mod demo;
mod doctor;
mod endpoint_keys;
mod endpoints;
mod environment;
mod erase;
mod failures;
mod filters;
mod help;
mod init;
mod keys;
mod messages;
mod migrate;
mod options;
mod outbox;
mod output;
mod pause;
mod plugin;
mod portal;
mod privileges;
mod progress;
mod publish;
mod purge;
mod receive;
mod record;
#[cfg(test)]
mod reference;
mod relay_api;
mod repair;
mod replay;
mod responses;
mod run;
mod settings;
mod shell;
mod show_endpoints;
mod show_message;
mod stats;
mod suggest;
mod topic_routes;
mod ui;
mod upgrade;
mod user;

use std::process::ExitCode;
use std::time::Duration;

use outboxd_base::platform;
use outboxd_core::machine::{Budget, Requested};

use args::Command;
use options::Global;
// Exported for tests/fuzz.
pub use outboxd_config::WrongSettings;
pub use show_message::format_message;

use outboxd_daemon::process::logging;

/// Runs the command and returns the exit code: 0 for success, 1 for failure, and 2 for invalid
/// usage or configuration.
pub fn main() -> ExitCode {
    // Plugins are compiled in a child process of this binary. This check comes first, so that a
    // child that compiles an untrusted component has loaded nothing else.
    if let Some(code) = outboxd_plugin::child_main() {
        return code;
    }
    let cli = args::parse();
    logging::start();
    let helper_threads = Budget::of(platform::machine(), Requested::default()).helper_threads;
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime =
        match builder.worker_threads(2).max_blocking_threads(helper_threads).enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => {
                return fail(&anyhow::Error::new(error).context("cannot start the runtime"));
            }
        };
    // These commands create their own outbox, so their errors must not name the configured
    // database.
    let has_own_outbox = matches!(cli.command, Command::Demo(_) | Command::Init(_));
    let code = match runtime.block_on(dispatch(&cli.global, cli.command)) {
        Ok(code) => code,
        Err(error) if has_own_outbox => fail(&error),
        Err(error) => fail(&outbox::add_database_context(&cli.global, error)),
    };
    // Don't wait long for a thread that is stuck. It ends with the process.
    runtime.shutdown_timeout(Duration::from_secs(2));
    logging::flush();
    code
}

async fn dispatch(global: &Global, command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Run(args) => return run::run(global, args).await,
        Command::Demo(args) => return demo::run(global, args).await,
        Command::Doctor(args) => return doctor::doctor(global, args).await,
        Command::Completions { shell } => shell::completions(shell),
        Command::Man => shell::man()?,
        Command::Init(args) => init::init(global, args).await?,
        Command::Receive(args) => receive::receive(args).await?,
        Command::Ui(args) => ui::ui(global, args).await?,
        Command::Migrate(args) => migrate::migrate(global, args).await?,
        Command::Privileges(args) => privileges::privileges(global, args).await?,
        Command::Publish(args) => publish::publish(global, args).await?,
        Command::Messages(command) => messages::messages(global, command).await?,
        Command::Ls(args) => messages::list(global, args).await?,
        Command::Failures(args) => failures::failures(global, args).await?,
        Command::Changes(args) => audit_log::changes(global, args).await?,
        Command::Keys(args) => keys::keys(global, args).await?,
        Command::Stats(args) => stats::stats(global, args).await?,
        Command::Redrive(args) => actions::redrive(global, args).await?,
        Command::Replay(args) => replay::replay(global, args).await?,
        Command::Endpoints(command) => endpoints::endpoints(global, command).await?,
        Command::Portal(command) => portal::portal(global, command)?,
        Command::Purge(args) => purge::purge(global, args).await?,
        Command::Environment(command) => environment::environment(global, command).await?,
        Command::Pause(args) => pause::pause(global, &args).await?,
        Command::Resume(args) => pause::resume(global, &args).await?,
        Command::Plugin(command) => plugin::plugin(global, command).await?,
        Command::Plugins { command, list } => {
            plugin::plugin(global, command.unwrap_or(plugin::PluginCommand::List(list))).await?
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints the error and returns the exit code. Errors in the settings get one line each.
fn fail(error: &anyhow::Error) -> ExitCode {
    let (text, code) = match error.downcast_ref::<WrongSettings>() {
        Some(wrong) => (wrong.to_string(), ExitCode::from(2)),
        None => (format!("outboxd: {error:#}"), ExitCode::FAILURE),
    };
    logging::say_at("ERROR", &text);
    logging::flush();
    code
}
