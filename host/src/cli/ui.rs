//! `outboxd ui`: prints the link that logs in to a running relay's admin UI, or its token.

use std::io::{Write as _, stdout};
use std::time::Duration;

use clap::Args;
use outboxd_daemon::generated_token;
use secrecy::ExposeSecret as _;

use super::options::Global;
use super::{output, relay_api, settings};
use outboxd_config::Overrides;

/// Timeout for the relay's response.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub struct UiArgs {
    /// Print only the admin token, for the API
    #[arg(long)]
    token: bool,
    /// Admin address of the relay [default: 127.0.0.1:8787]
    #[arg(long, value_name = "ADDR", env = "OUTBOXD_ADMIN", hide_env_values = true)]
    admin: Option<String>,
}

pub async fn ui(global: &Global, args: UiArgs) -> anyhow::Result<()> {
    let overrides = Overrides { admin: args.admin, ..Overrides::default() };
    let config = settings::load_without_database_with(global, overrides)?;
    let address = relay_api::address(&config)?;
    let generated =
        config.generates_admin_token().then(|| generated_token::read(address)).flatten();
    let token = config.admin_token.as_ref().or(generated.as_ref());
    // A generated token is valid only as long as its relay runs.
    relay_api::get_with_token(address, "/api/relay", token, TIMEOUT).await?;
    if args.token {
        writeln!(stdout(), "{}", token.map_or("", |token| token.expose_secret()))?;
        return Ok(());
    }
    writeln!(stdout(), "{}", generated_token::link(address, generated.as_ref()))?;
    if config.admin_token.is_some() {
        output::note("log in with your name, and with admin_token as the password");
    }
    Ok(())
}
