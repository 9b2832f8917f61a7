//! Reports the machine's limits, and what a relay would use of them.

use outboxd_base::platform;
use outboxd_core::machine::Constraint;
use outboxd_store::Finding;

use outboxd_config::Config;

const CHECK: &str = "machine";

pub fn examine(config: &Config) -> Vec<Finding> {
    // A relay does this too. If it fails, the findings show the lower limit.
    platform::allow_many_files().ok();
    let budget = outboxd_daemon::budget(config);
    let constraints = budget.constraints().into_iter().map(|constraint| match constraint {
        Constraint { found, advice, is_exceeded: true } => Finding::warn(CHECK, found, advice),
        Constraint { found, advice, .. } => Finding::ok(CHECK, format!("{found}; {advice}")),
    });
    [Finding::ok(CHECK, budget.to_string())].into_iter().chain(constraints).collect()
}
