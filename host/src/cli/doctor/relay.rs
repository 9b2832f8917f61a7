//! Reports the problems of the relay that runs at the admin address. Only a running relay knows
//! which of its tasks are failing.

use outboxd_admin::operations::format::counted;
use outboxd_store::{Finding, UPGRADE_ENVIRONMENT};
use serde_json::Value;

use crate::cli::relay_api;
use outboxd_config::Config;

pub const CHECK: &str = "relay";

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
    // Such a relay takes the upgrade's stamp for an environment, and advises adopting the outbox.
    if problems.iter().any(|problem| problem.to_string().contains(UPGRADE_ENVIRONMENT)) {
        let found = format!("the one at {address} is too old for this outbox");
        return vec![Finding::warn(CHECK, found, "stop it, and start this version instead")];
    }
    list(problems, known, &format!("the admin UI of the relay at {address}"))
}

/// Converts the most urgent problems. `details` says where to find the rest.
fn list(problems: &[Value], known: &[&Finding], details: &str) -> Vec<Finding> {
    let field = |problem: &Value, name| problem[name].as_str().unwrap_or_default().to_owned();
    let is_known = |message: String| known.iter().any(|finding| finding.found.contains(&message));
    let mut new = Vec::from_iter(problems.iter().filter(|it| !is_known(field(it, "message"))));
    new.sort_by_key(|problem| (problem["severity"] != "page", problem["severity"] == "info"));
    let mut findings = Vec::from_iter(new.iter().take(PROBLEMS_MAX).map(|problem| {
        let urgency = if problem["severity"] == "page" { "urgent: " } else { "" };
        let outbox = problem["outbox"].as_str().map(|name| format!("{name}: ")).unwrap_or_default();
        // Some next steps name this command.
        let advice = Some(field(problem, "next_step"))
            .filter(|step| !step.is_empty() && !step.contains("outboxd doctor"))
            .unwrap_or_else(|| format!("see the log and {details}"));
        Finding::warn(CHECK, format!("{urgency}{outbox}{}", field(problem, "message")), advice)
    }));
    if new.len() > PROBLEMS_MAX {
        let more = counted((new.len() - PROBLEMS_MAX) as u64, "more problem");
        findings.push(Finding::warn(CHECK, more, format!("see {details}")));
    }
    findings
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_page_comes_first_among_more_problems_than_are_listed() {
        let mut problems = vec![json!({ "severity": "ticket", "message": "Dead letters." }); 30];
        problems.push(json!({ "severity": "page", "message": "Stopped.", "next_step": "Fix it." }));

        let findings = list(&problems, &[], "the admin UI");

        assert_eq!(findings[0].found, "urgent: Stopped.");
        assert_eq!(findings[0].advice.as_deref(), Some("Fix it."));
        assert_eq!(findings[PROBLEMS_MAX].found, "11 more problems");
    }
}
