//! Options that several commands share.

use std::path::PathBuf;

use clap::Args;

/// Heading of the options that every command takes.
const HEADING: &str = "Global options";

/// Global options. Flags override environment variables, which override the configuration file.
#[derive(Clone, Debug, Default, Args)]
pub struct Global {
    /// Configuration file [default: outboxd.toml in the current directory, if it exists]
    #[arg(long, global = true, value_name = "FILE", env = "OUTBOXD_CONFIG", hide_env_values = true, help_heading = HEADING)]
    pub config: Option<PathBuf>,
    /// Database with the outbox table: sqlite:PATH, postgres://USER:PASSWORD@HOST/NAME or mysql://…
    /// [default: the configuration file or DATABASE_URL, else sqlite:outbox.db]
    #[arg(long, global = true, value_name = "URL", env = "OUTBOXD_DATABASE", hide_env_values = true, help_heading = HEADING)]
    pub database: Option<String>,
    /// Outbox table, optionally with a schema, for example shop.outbox [default: outbox]
    #[arg(long, global = true, value_name = "NAME", env = "OUTBOXD_TABLE", hide_env_values = true, help_heading = HEADING)]
    pub table: Option<String>,
    /// Use only this entry of [outboxes], or one discovered outbox such as tenants/acme. "*" lets a
    /// command change all
    #[allow(
        rustdoc::broken_intra_doc_links,
        reason = "this is help text, and the brackets are those of TOML"
    )]
    #[arg(long, global = true, value_name = "NAME", help_heading = HEADING)]
    pub outbox: Option<String>,
}

pub fn duration(text: &str) -> Result<std::time::Duration, String> {
    humantime::parse_duration(text)
        .map_err(|error| format!("{error}; write a time such as 5s, 10m or 7d"))
}

/// Parses an argument of the form `NAME=VALUE`.
pub fn name_and_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.into(), value.into())),
        _ => Err("expected NAME=VALUE, for example tenant=acme".into()),
    }
}

/// Parses `--content-type`.
pub fn content_type(text: &str) -> Result<String, String> {
    let expected = |_| "expected a media type, for example application/x-protobuf".to_owned();
    outboxd_core::binary::check_content_type(text).map(|()| text.into()).map_err(expected)
}
