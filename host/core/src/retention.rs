//! Retention periods by topic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::TopicPattern;

/// The rules of `[retention.topics]`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicRetention {
    pub delivered: Periods,
    pub dead: Periods,
}

/// How long messages in one state are kept. `None` means forever.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Periods(pub BTreeMap<TopicPattern, Option<Duration>>);

impl Periods {
    /// Returns how long a topic's messages are kept. A rule for the exact topic wins, and otherwise
    /// the longest matching prefix. Returns `None` for forever, and if no rule matches.
    pub fn of(&self, topic: &str) -> Option<Duration> {
        let matching = self.0.iter().filter(|(pattern, _)| pattern.matches(topic));
        let (_, period) = matching.max_by_key(|(pattern, _)| {
            (pattern.stem().len(), matches!(pattern, TopicPattern::Exact(_)))
        })?;
        *period
    }

    /// Returns the different finite periods among the rules.
    pub fn distinct(&self) -> BTreeSet<Duration> {
        self.0.values().flatten().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_rule_applies() {
        let rules = [("*", Some(1)), ("otp*", Some(2)), ("otp", Some(3)), ("invoices.*", None)];
        let rules = rules.map(|(topic, seconds)| {
            (TopicPattern::parse(topic).unwrap(), seconds.map(Duration::from_secs))
        });
        let periods = Periods(rules.into());

        let found = ["orders", "otp.sms", "otp", "invoices.sent"]
            .map(|topic| Some(periods.of(topic)?.as_secs()));

        assert_eq!(found, [Some(1), Some(2), Some(3), None]);
    }
}
