//! Reports the problems of the relay that runs at the admin address. Only a running relay knows
//! which of its tasks are failing.

use outboxd_store::Finding;
use serde_json::Value;

use crate::cli::relay_api;
use crate::config::Config;

const CHECK: &str = "relay";

/// The most problems that get a finding of their own.
const PROBLEMS_MAX: usize = 20;

/// Asks the relay for its problems, and leaves out those that the `known` findings already mention.
/// If no relay runs there, that is a warning only if the user passed the address with `--admin`.
pub async fn examine(config: &Config, has_admin_flag: bool, known: &[&Finding]) -> Vec<Finding> {
    let Some(address) = config.admin else { return Vec::new() };
    let problems = match relay_api::get_if_same_outbox(config, "/api/problems").await {
        Ok(Some(problems)) => problems,
        Ok(None) => {
            let found = format!("none with this database URL runs at {address}");
            return vec![if has_admin_flag {
                Finding::warn(CHECK, found, "check the address, and pass the relay's own URL")
            } else {
                Finding::ok(CHECK, found + "; to see a running relay's problems, pass --admin")
            }];
        }
        Err(error) => return vec![Finding::unknown(CHECK, &format!("{error:#}"))],
    };
    let problems = problems.as_array().map_or(&[][..], Vec::as_slice);
    if problems.is_empty() {
        return vec![Finding::ok(CHECK, format!("the one at {address} reports no problem"))];
    }
    let message = |problem: &Value| problem["message"].as_str().unwrap_or_default().to_owned();
    let is_new =
        |problem: &&Value| !known.iter().any(|finding| finding.found.contains(&message(problem)));
    let finding = |problem: &Value| {
        let outbox =
            problem["outbox"].as_str().map(|outbox| format!("{outbox}: ")).unwrap_or_default();
        Finding::warn(
            CHECK,
            outbox + &message(problem),
            format!("see the admin UI and the log of the relay at {address}"),
        )
    };
    problems.iter().filter(is_new).take(PROBLEMS_MAX).map(finding).collect()
}
