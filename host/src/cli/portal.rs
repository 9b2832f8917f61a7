//! `outboxd portal link`: signs a link to a tenant's portal. It needs no relay and no database.

use std::io::{Write as _, stdout};
use std::time::Duration;

use clap::Subcommand;
use outboxd_admin::portal::{Claims, LINK_LIFETIME_MAX, Scope};
use outboxd_base::times::now_ms;
use outboxd_config::WrongSettings;
use outboxd_core::endpoint_rules::check_tenant;

use super::options::{Global, duration};
use super::{settings, user};

#[derive(Debug, Subcommand)]
pub enum PortalCommand {
    /// Print a link that opens a tenant's portal, for support staff
    ///
    /// It is signed with the first of portal.keys. The part after "#" is a token for the tenant API
    Link {
        /// Tenant whose endpoints the link shows
        tenant: String,
        /// Also permit changes, tests and resends, which the audit log records under your name
        #[arg(long)]
        write: bool,
        /// How long the link works, at most 1h
        #[arg(long, value_name = "TIME", default_value = "30m", value_parser = duration)]
        expires: Duration,
    },
}

pub fn portal(global: &Global, command: PortalCommand) -> anyhow::Result<()> {
    let PortalCommand::Link { tenant, write, expires } = command;
    let config = settings::load_without_database(global)?;
    let wrong = |why: &str| WrongSettings::one(why.to_owned());
    let portal = config.portal.ok_or_else(|| wrong("the configuration has no [portal]; add it"))?;
    check_tenant(&tenant).map_err(WrongSettings::one)?;
    if expires.is_zero() || expires > LINK_LIFETIME_MAX {
        return Err(wrong("--expires must be more than 0s, and at most 1h"));
    }
    // No database is opened, which counts as ignoring `[outboxes]` if the file has them.
    match (config.ignores_outboxes, &global.outbox) {
        (true, None) => return Err(wrong("there are several outboxes; name one with --outbox")),
        (false, Some(_)) => return Err(wrong("there are no [outboxes]; remove --outbox")),
        _ => {}
    }
    let claims = Claims {
        sub: tenant,
        exp: ((now_ms() / 1000).unsigned_abs() + expires.as_secs()) as f64,
        scope: if write { Scope::Write } else { Scope::Read },
        user: Some(user::operator().who),
        outbox: global.outbox.clone(),
    };
    let token = claims.sign(&portal).map_err(WrongSettings::one)?;
    Ok(writeln!(stdout(), "{}/#{token}", portal.url)?)
}
