//! Shows the problems of the relay that runs at the admin address. Only it knows which of its tasks fail.

use outboxd_store::Finding;
use serde_json::Value;

use crate::cli::relay_api;
use crate::config::Config;

const CHECK: &str = "relay";

/// The most problems that get a finding of their own.
const PROBLEMS_MAX: usize = 20;

/// The address `is_named` if a flag gave it, and otherwise no relay has to run. `known` are the findings so far, whose problems are not repeated.
pub async fn examine(config: &Config, is_named: bool, known: &[&Finding]) -> Vec<Finding> {
    let Some(address) = config.admin else { return Vec::new() };
    let problems = match relay_api::of_this_outbox(config, "/api/problems").await {
        Ok(Some(problems)) => problems,
        Ok(None) => {
            let found = format!("none with this database URL runs at {address}");
            return vec![match is_named {
                true => Finding::warn(CHECK, found, "check the address, and pass the relay's own URL"),
                false => Finding::ok(CHECK, found + "; to see a running relay's problems, pass --admin"),
            }];
        }
        Err(error) => return vec![Finding::unknown(CHECK, &format!("{error:#}"))],
    };
    let problems = problems.as_array().map_or(&[][..], Vec::as_slice);
    if problems.is_empty() {
        return vec![Finding::ok(CHECK, format!("the one at {address} reports no problem"))];
    }
    let message = |problem: &Value| problem["message"].as_str().unwrap_or_default().to_owned();
    let is_new = |problem: &&Value| !known.iter().any(|finding| finding.found.contains(&message(problem)));
    let finding = |problem: &Value| {
        let outbox = problem["outbox"].as_str().map(|outbox| format!("{outbox}: ")).unwrap_or_default();
        Finding::warn(
            CHECK,
            outbox + &message(problem),
            format!("see the admin UI and the log of the relay at {address}"),
        )
    };
    problems.iter().filter(is_new).take(PROBLEMS_MAX).map(finding).collect()
}
