//! Commands and their arguments. The doc comments are the help texts.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use super::migrate::MigrateArgs;
use super::options::{Global, duration};
use super::pause::TopicArgs;
use super::plugin::PluginCommand;
use super::publish::PublishArgs;
use super::{help, suggest};

/// Delivers the messages in your database's outbox table to webhooks, brokers or your own sandboxed
/// plugins.
#[derive(Debug, Parser)]
#[command(name = "outboxd", version, propagate_version = true, max_term_width = 100)]
#[command(
    after_help = "Run \"outboxd help COMMAND\" for a command's options. To get started, run \"outboxd init\"."
)]
pub struct Cli {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

/// Parses the command line, and exits with 2 if it is invalid. An empty environment variable counts
/// as unset.
pub fn parse() -> Cli {
    let command = help::grouped(without_empty_variables(Cli::command()));
    command
        .try_get_matches()
        .and_then(|matches| Cli::from_arg_matches(&matches))
        .unwrap_or_else(|error| exit(&error))
}

/// Prints the help or a usage error, and exits. An error is redacted first, because it quotes an
/// argument, which may be a URL with credentials.
fn exit(error: &clap::Error) -> ! {
    let args: Vec<_> = std::env::args_os().collect();
    if let Some(line) = suggest::correction(Cli::command(), &args, error) {
        outboxd_daemon::process::logging::say_at("ERROR", &format!("outboxd: {line}"));
        std::process::exit(error.exit_code());
    }
    let text = error.to_string();
    let redacted = outboxd_base::redact::text_with_urls(&text);
    if !error.use_stderr() || redacted == text {
        error.exit();
    }
    outboxd_daemon::process::logging::say_at("ERROR", redacted.trim_end());
    std::process::exit(error.exit_code())
}

/// Detaches each argument from its environment variable if that is empty, so that it counts as
/// unset.
fn without_empty_variables(command: clap::Command) -> clap::Command {
    let is_empty = |arg: &clap::Arg| {
        arg.get_env().and_then(std::env::var_os).is_some_and(|value| value.is_empty())
    };
    let command = command.mut_args(|arg| if is_empty(&arg) { arg.env(None::<&str>) } else { arg });
    command.mut_subcommands(without_empty_variables)
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a project with a configuration, a sample plugin and the outbox table
    Init(super::init::InitArgs),
    /// Run a relay, which delivers messages until it is stopped
    Run(RunArgs),
    /// Print the link that logs you in to a running relay's admin UI
    ///
    /// Unless admin_token is set, a relay generates a token at each start. Run this as the
    /// relay's account, or as root if the relay runs under systemd
    Ui(super::ui::UiArgs),
    /// Create or upgrade the outbox tables
    Migrate(MigrateArgs),
    /// Print the grant statements for the roles of relays and applications
    ///
    /// A relay's privileges depend on the manifests in the plugin directory. Without a role, it
    /// prints the statements for "relay" and "producer". It changes nothing
    Privileges(super::privileges::PrivilegesArgs),
    /// Publish messages manually, for testing and repairs
    Publish(PublishArgs),
    /// Search, show, retry, repair or discard messages, or record one as a test case
    #[command(subcommand, aliases = ["message", "msg"])]
    Messages(super::messages::MessagesCommand),
    /// Search messages (short for "messages list")
    #[command(alias = "list")]
    Ls(super::messages::ListArgs),
    /// Group the failures of all relays by cause
    #[command(alias = "errors")]
    Failures(super::failures::FailuresArgs),
    /// Show the audit log
    #[command(alias = "audit")]
    Changes(super::audit_log::ChangesArgs),
    /// List, unblock or resume keys in topics with ordering or per-key limits
    Keys(KeysArgs),
    /// Count each topic's messages by state
    #[command(visible_alias = "status", alias = "topics")]
    Stats(StatsArgs),
    /// Send dead letters again, with a fresh set of attempts
    ///
    /// To redrive a discarded message, pass its ID or --reason discarded. For pending messages, use
    /// "outboxd messages retry-now"
    #[command(visible_alias = "retry")]
    Redrive(super::actions::RedriveArgs),
    /// Send messages that were already delivered again, under the same IDs
    ///
    /// A replay reaches back as far as retention does. A fanned-out message needs --subscriber or
    /// --endpoint. For dead letters, use "outboxd redrive"
    Replay(super::replay::ReplayArgs),
    /// List, add, update, disable or test your customers' webhook endpoints
    #[command(subcommand, alias = "endpoint")]
    Endpoints(super::endpoints::EndpointsCommand),
    /// Delete old messages, or erase those that match a filter
    ///
    /// Without a filter, it deletes delivered messages, or with --state dead the dead letters that
    /// block no key. With any other filter, delivered messages and dead letters of any age are
    /// deleted together with their copies, and their keys continue.
    /// Here, --state is delivered or dead, and --tenant matches every message that names the tenant
    Purge(PurgeArgs),
    /// Make a link to a customer's webhook portal
    #[command(subcommand)]
    Portal(super::portal::PortalCommand),
    /// Keep relays of other environments from delivering from a copy of the outbox
    #[command(subcommand)]
    Environment(super::environment::EnvironmentCommand),
    /// Pause delivery of a topic or a plugin on all relays
    Pause(TopicArgs),
    /// Resume delivery of a paused topic or plugin
    Resume(TopicArgs),
    /// Create, build, test and list plugins
    #[command(subcommand)]
    Plugin(PluginCommand),
    /// List the plugins of a running relay (short for "plugin list")
    #[command(args_conflicts_with_subcommands = true)]
    Plugins {
        #[command(subcommand)]
        command: Option<PluginCommand>,
        #[command(flatten)]
        list: super::plugin::ListArgs,
    },
    /// Run a test HTTP server that prints each request
    Receive(super::receive::ReceiveArgs),
    /// Print shell completions
    ///
    /// For example: outboxd completions bash > /etc/bash_completion.d/outboxd
    Completions {
        /// Shell to print completions for
        shell: clap_complete::Shell,
    },
    /// Print the man page, for example: outboxd man > outboxd.1
    Man,
    /// Check the database, host and configuration, and suggest fixes
    Doctor(DoctorArgs),
    /// Run a sample shop, kill its relay and receiver, and check that nothing is lost
    ///
    /// The demo uses a temporary SQLite file, and ignores outboxd.toml and DATABASE_URL. With
    /// --database, it creates its own tables on that PostgreSQL or MySQL server and drops them
    /// afterwards
    Demo(super::demo::DemoArgs),
}

#[derive(Debug, Args)]
#[command(
    after_help = "OUTBOXD_LOG sets the log level, for example debug or outboxd=debug,guest=warn, where guest is plugin \
                  output [default: info]. Set OUTBOXD_LOG_FORMAT=json for structured logs."
)]
pub struct RunArgs {
    /// Plugin directory [default: plugins]
    #[arg(long, value_name = "DIR", env = "OUTBOXD_PLUGINS", hide_env_values = true)]
    pub plugins: Option<PathBuf>,
    /// Address for the admin UI, API, health checks and metrics, or "off" [default: 127.0.0.1:8787]
    #[arg(long, value_name = "ADDR|off", env = "OUTBOXD_ADMIN", hide_env_values = true)]
    pub admin: Option<String>,
    /// Deliver the messages that are due now, then exit
    #[arg(long)]
    pub once: bool,
    /// Make /readyz and --once fail while a plugin in the directory has no live version
    #[arg(long)]
    pub require_plugins: bool,
    /// Record requests, emails and broker messages instead of sending them. The outbox must be
    /// stamped "development" or "test"
    #[arg(long)]
    pub capture: bool,
    /// With --capture, really call this target: an origin such as http://localhost:3000, a broker's
    /// name, or HOST:PORT for TCP. Can be repeated
    #[arg(long, value_name = "TARGET", requires = "capture")]
    pub pass: Vec<String>,
    /// Validate the configuration and print the effective settings, then exit
    #[arg(long)]
    pub check: bool,
}

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct KeysArgs {
    #[command(subcommand)]
    pub command: Option<KeysCommand>,
    /// Show only keys of this topic
    #[arg(long)]
    pub topic: Option<String>,
    /// Show only keys in this state: ready, processing, waiting (for a retry or a delay), paused
    /// (by the target, the plugin, repeated failures or a rate) or blocked (by a dead letter)
    #[arg(long)]
    pub state: Option<String>,
    /// Show at most this many keys
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    pub limit: u32,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Subcommand)]
pub enum KeysCommand {
    /// Unblock keys by skipping the dead letter at the head of their queue. It stays dead
    Skip {
        /// Exact topic name, as shown by "outboxd stats"
        topic: String,
        /// Keys, as shown by "outboxd keys"
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<String>,
        /// Skip only this dead letter. A second skip of a key within a minute requires it
        #[arg(long, value_name = "ID")]
        message: Option<outboxd_admin::operations::filter::IdPart>,
    },
    /// End a key's pause or backoff delay. For a paused topic, use "outboxd resume"
    Resume {
        /// Exact topic name, as shown by "outboxd stats"
        topic: String,
        /// Keys, as shown by "outboxd keys"
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<String>,
    },
}

#[derive(Debug, Args)]
pub struct StatsArgs {
    /// Plugin directory, used to find topics without a plugin [default: plugins]
    #[arg(long, value_name = "DIR", env = "OUTBOXD_PLUGINS", hide_env_values = true)]
    pub plugins: Option<PathBuf>,
    /// Admin address of a running relay, used to find parked topics, or "off" [default:
    /// 127.0.0.1:8787]
    #[arg(long, value_name = "ADDR|off", env = "OUTBOXD_ADMIN", hide_env_values = true)]
    pub admin: Option<String>,
    /// Count every undelivered message, instead of estimating them if there are over 100,000
    #[arg(long)]
    pub exact: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct DoctorArgs {
    /// Plugin directory [default: plugins]
    #[arg(long, value_name = "DIR", env = "OUTBOXD_PLUGINS", hide_env_values = true)]
    pub plugins: Option<PathBuf>,
    /// Admin address of a running relay, whose problems are shown too, or "off" [default:
    /// 127.0.0.1:8787]
    #[arg(long, value_name = "ADDR|off", env = "OUTBOXD_ADMIN", hide_env_values = true)]
    pub admin: Option<String>,
    /// Warn about transactions that have been open for longer than this, because they block vacuum
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "1m")]
    pub snapshot_max: Duration,
    /// Also list the checks that pass
    #[arg(long)]
    pub all: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct PurgeArgs {
    /// Delete only messages that were delivered or dead-lettered longer ago than this, for example
    /// 12h [default: 7d, or any age with a filter]
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub older_than: Option<Duration>,
    /// With a filter, also delete messages that wait or are in flight
    #[arg(long, conflicts_with = "state")]
    pub include_waiting: bool,
    /// Skip the confirmation, which a filter needs. Scripts need this
    #[arg(long, short)]
    pub yes: bool,
    /// Count the messages without deleting them
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub filters: super::filters::Filters,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without_help(command: &clap::Command) -> Vec<String> {
        let here = command
            .get_arguments()
            .filter(|arg| arg.get_help().is_none())
            .map(|arg| arg.get_id().to_string());
        let name = command.get_name();
        let mut found: Vec<String> = here.map(|arg| format!("{name}: {arg}")).collect();
        found.extend(command.get_subcommands().flat_map(without_help));
        found
    }

    #[test]
    fn every_argument_of_every_command_has_a_help_text() {
        let command = Cli::command();
        command.clone().debug_assert();

        assert_eq!(without_help(&command), Vec::<String>::new());
    }
}
