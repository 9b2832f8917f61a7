//! The subcommands of `outboxd plugin` and their arguments. The doc comments are the help texts.

use std::path::PathBuf;

use clap::builder::FalseyValueParser;
use clap::{Args, Subcommand, ValueEnum};
use outboxd_admin::operations::filter::IdPart;
use outboxd_egress::HostPattern;

use crate::cli::filters::Filters;
use crate::cli::options::{content_type, name_and_value};
use crate::cli::responses::ResponseArgs;

#[derive(Debug, Subcommand)]
pub enum PluginCommand {
    /// List the plugins of a running relay, with their state, permissions and errors
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Create a plugin: a single source file, or a project in a new directory
    ///
    /// "outboxd plugin new plugins/orders.ts" writes a handler that needs no build, with a
    /// manifest, test cases and types for your editor. "outboxd plugin new orders --lang ts"
    /// creates a project, which can use libraries
    New {
        /// Path of a .ts or .js file, or the name of a project. The name is also the topic:
        /// lower-case letters, digits and "-"
        name: String,
        /// Programming language of the project
        #[arg(long)]
        lang: Option<Lang>,
    },
    /// Write this version's SDK and build tools into .outboxd/ in the current directory
    ///
    /// The build script of a project runs this, and replaces any changes in that directory
    Sdk {
        /// Programming language of the project
        #[arg(long)]
        lang: Lang,
    },
    /// Convert a JavaScript bundle, or a plain WebAssembly module of a C or Go compiler, into a
    /// component that a relay can load
    ///
    /// A project of "outboxd plugin new" is built by its own script, NAME/build
    Build(BuildArgs),
    /// Rebuild a plugin and rerun its test cases whenever you save a file
    Dev {
        /// Source file, or the directory of a project or of plugins
        #[arg(default_value = ".")]
        path: PathBuf,
    },
    /// Check that a relay would load a plugin, and show its grants and costs
    ///
    /// With a directory, it loads all plugins together and runs their test cases, as a relay does.
    /// That needs no database and no secrets, so you can run it in CI
    Check {
        /// Plugin directory, or one component or source file, whose manifest is the .toml file of
        /// the same name
        file: PathBuf,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Run a plugin on its saved test cases, without sending anything
    ///
    /// Each file in NAME.tests/*.json contains a message, the target's responses and the expected
    /// outcome. Warns if an idempotency key changes on a retry
    Test {
        /// Component or source file to test, or a directory of them
        path: PathBuf,
    },
    /// Run a plugin on a payload that you pass, and really send its requests
    ///
    /// This delivers one message or one batch, and needs no database
    Invoke(InvokeArgs),
    /// Run a plugin on messages from the outbox, without sending anything by default
    ///
    /// Prints the outcome for each dead letter, or compares two versions. Only --live sends
    /// requests, and the outbox is never changed
    Try(Box<TryArgs>),
}

#[derive(Debug, Args)]
pub struct BuildArgs {
    /// NAME.js, an ES module that imports only "outboxd", or NAME.core.wasm
    pub file: PathBuf,
    /// Component to write [default: NAME.wasm in the same directory]
    #[arg(long, short, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// Store a bundle as bytecode. The component needs no compilation, but each new instance loads
    /// the bundle again
    #[arg(long, env = "OUTBOXD_DEV", hide_env_values = true, value_parser = FalseyValueParser::new())]
    pub no_snapshot: bool,
}

#[derive(Debug, Args)]
pub struct ListArgs {
    /// Admin address of the relay [default: 127.0.0.1:8787]
    #[arg(long, value_name = "ADDR", env = "OUTBOXD_ADMIN", hide_env_values = true)]
    pub admin: Option<String>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct TryArgs {
    /// The plugin's .wasm, .ts or .js file, or the .toml file of a built-in plugin
    pub file: PathBuf,
    /// IDs of the messages [default: the dead letters of the plugin's topics]
    #[arg(value_name = "ID", conflicts_with_all = ["filters", "dead"])]
    pub ids: Vec<IdPart>,
    /// Compare with this version on recent delivered and dead messages, using their recorded
    /// responses. Exits with 1 if anything differs or nothing could be compared
    #[arg(long, value_name = "OLD", conflicts_with_all = ["live", "response"])]
    pub against: Option<PathBuf>,
    /// Try dead letters: short for --state dead
    #[arg(long, conflicts_with = "state")]
    pub dead: bool,
    /// Try at most this many messages, the newest ones
    #[arg(long, short = 'n', value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    pub limit: u32,
    #[command(flatten)]
    pub response: ResponseArgs,
    /// Send the requests to the real targets, one message at a time
    #[arg(long, conflicts_with = "response")]
    pub live: bool,
    /// Do not ask before each message of --live
    #[arg(long, short, requires = "live")]
    pub yes: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub filters: Filters,
}

#[derive(Debug, Args)]
pub struct InvokeArgs {
    /// Component or source file to run. Its manifest is the .toml file of the same name
    pub file: PathBuf,
    /// Topic of the message [default: the first topic of the manifest]
    #[arg(long)]
    pub topic: Option<String>,
    /// Payload of the message as JSON, for example '{"order": 1}'. Repeat the option for a batch
    #[arg(long, value_name = "JSON", required_unless_present = "payload_file")]
    pub payload: Vec<String>,
    /// File with the payload. Repeat the option for a batch
    #[arg(long, value_name = "FILE", conflicts_with = "payload")]
    pub payload_file: Vec<PathBuf>,
    /// Pass the payload as bytes of this type instead of JSON, for example application/x-protobuf
    #[arg(long, value_name = "TYPE", value_parser = content_type)]
    pub content_type: Option<String>,
    /// Key of the message
    #[arg(long)]
    pub key: Option<String>,
    /// Header of the message. Repeat the option for more headers
    #[arg(long = "header", value_name = "NAME=VALUE", value_parser = name_and_value)]
    pub headers: Vec<(String, String)>,
    /// Number of the attempt, as the component sees it
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub attempt: u32,
    /// Checkpoint of an earlier attempt, for example '{"charge": "ch_1"}'
    #[arg(long, value_name = "TEXT")]
    pub saved: Option<String>,
    /// Let the component reach this address too, whatever its manifest and outboxd.toml say, for
    /// example http://127.0.0.1:9000
    #[arg(long, value_name = "HOST", value_parser = HostPattern::parse)]
    pub allow: Vec<HostPattern>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Languages that `plugin new` has a template for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Lang {
    Rust,
    /// JavaScript
    Js,
    /// TypeScript
    Ts,
    Python,
    Go,
    C,
}
