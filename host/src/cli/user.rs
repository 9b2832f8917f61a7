//! The person who runs a command.

use std::io::{self, IsTerminal as _, Write as _};

use outboxd_admin::operations::actor::{Person, Via};
use outboxd_base::platform;

use crate::process::logging;

/// Names the person as `user@host`. Behind `sudo` the user is the one who called it.
pub fn person() -> Person {
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let user = ["SUDO_USER", "USER", "LOGNAME"].into_iter().find_map(variable);
    let user = user.unwrap_or_else(|| format!("uid {}", rustix::process::getuid().as_raw()));
    let host = platform::host_name().or_else(|| variable("HOSTNAME"));
    Person { who: user + &host.map(|host| format!("@{}", host.trim())).unwrap_or_default(), via: Via::Command }
}

/// Whether a question would reach somebody. Scripts are never asked.
pub fn can_answer() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal() && io::stderr().is_terminal()
}

/// Asks a question; anything except a yes is a no.
pub fn agrees(question: &str) -> bool {
    logging::flush();
    let mut answer = String::new();
    let asked = write!(io::stderr(), "{question} [y/N] ").and_then(|()| io::stdin().read_line(&mut answer));
    asked.is_ok() && matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

/// Confirms a change that cannot be undone. A script must pass `--yes`.
pub fn confirm(question: &str, has_yes: bool) -> anyhow::Result<()> {
    if !has_yes && !can_answer() {
        return Err(crate::config::WrongSettings::one(format!("{question} Add --yes to confirm")));
    }
    anyhow::ensure!(has_yes || agrees(question), "nothing was changed");
    Ok(())
}
