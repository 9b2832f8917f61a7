//! The user who runs a command: their name for the audit log, and prompts for confirmation.

use std::io::{self, IsTerminal as _, Write as _};

use outboxd_admin::operations::actor::{Person, Via};
use outboxd_base::platform;

use outboxd_daemon::process::logging;

/// Identifies the user as `user@host`, for the audit log. Under `sudo`, it is the user who called
/// `sudo`.
pub fn operator() -> Person {
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let user = ["SUDO_USER", "USER", "LOGNAME"].into_iter().find_map(variable);
    let user = user.unwrap_or_else(|| format!("uid {}", rustix::process::getuid().as_raw()));
    let host = platform::host_name().or_else(|| variable("HOSTNAME"));
    Person {
        who: user + &host.map(|host| format!("@{}", host.trim())).unwrap_or_default(),
        via: Via::Command,
    }
}

/// Returns whether stdin, stdout and stderr are all terminals. Otherwise a script is running the
/// command, and nothing may prompt.
pub fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal() && io::stderr().is_terminal()
}

/// Prompts the user. Any reply except "y" or "yes" counts as no.
pub fn ask_yes_no(question: &str) -> bool {
    logging::flush();
    let mut reply = String::new();
    let asked =
        write!(io::stderr(), "{question} [y/N] ").and_then(|()| io::stdin().read_line(&mut reply));
    asked.is_ok() && matches!(reply.trim().to_lowercase().as_str(), "y" | "yes")
}

/// Fails unless the user confirms a change that can't be undone. A script must pass `--yes`.
pub fn confirm(question: &str, has_yes: bool) -> anyhow::Result<()> {
    if !has_yes && !is_interactive() {
        return Err(outboxd_config::WrongSettings::one(format!("{question} Add --yes to confirm")));
    }
    anyhow::ensure!(has_yes || ask_yes_no(question), "nothing was changed");
    Ok(())
}
