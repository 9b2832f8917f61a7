//! Reads and prints `[retention.topics]`, which keeps the messages of some topics for a shorter
//! time than `[retention]` does.

use outboxd_base::toml_reader::Reader;
use outboxd_core::retention::TopicRetention;
use outboxd_core::{CopyTopic, TopicPattern};
use outboxd_relay::maintenance::purge::Retention;

use super::print::{quoted, quoted_duration};

/// Reads the rules. A rule can't be longer than the `global` period, so a relay that lacks the rule
/// never deletes a message too early.
pub(super) fn read(topics: &Reader, global: Retention) -> TopicRetention {
    let mut rules = TopicRetention::default();
    for topic in topics.keys() {
        let Some(rule) = topics.table(&topic) else { continue };
        let pattern = TopicPattern::parse(&topic).map_err(|why| topics.error(&topic, why)).ok();
        if CopyTopic::is_for_endpoints(&topic) {
            topics.error(&topic, "copies follow the rule of their original; name its topic");
        }
        for (state, periods, global_period) in [
            ("delivered", &mut rules.delivered, global.delivered),
            ("dead", &mut rules.dead, global.dead),
        ] {
            let Some(period) = rule.duration_or_never(state) else { continue };
            // A period of `None` means "never", which is longer than any other.
            if let Some(max) = global_period
                && period.is_none_or(|period| period > max)
            {
                let max = quoted_duration(max);
                let advice = "raise that, and shorten the other topics with a rule for \"*\"";
                rule.error(
                    state,
                    format!("must not be longer than retention.{state}, {max}; {advice}"),
                );
            }
            if let Some(pattern) = &pattern {
                periods.0.insert(pattern.clone(), period);
            }
        }
    }
    rules
}

/// Formats the rules as a TOML section, or returns an empty string if there are none.
pub(super) fn to_toml(rules: &TopicRetention) -> String {
    let mut lines = Vec::new();
    for (state, periods) in [("delivered", &rules.delivered), ("dead", &rules.dead)] {
        for (topic, period) in &periods.0 {
            let period = period.map_or_else(|| quoted("never"), quoted_duration);
            lines.push(format!("{}.{state} = {period}", quoted(topic)));
        }
    }
    lines.sort();
    if lines.is_empty() {
        String::new()
    } else {
        format!("\n\n[retention.topics]\n{}", lines.join("\n"))
    }
}
