//! Parses a manifest's ordering, per-key concurrency and rate limits.

use std::time::Duration;

use outboxd_base::toml_reader::Reader;
use outboxd_core::{OnDead, Order, Rate};

use super::Manifest;

/// The highest per-key concurrency. It is bounded because the key's row lists every message in
/// flight.
const PER_KEY_MAX: u64 = 100;

/// The shortest interval between a key's calls, since the tables store milliseconds.
const INTERVAL_MIN: Duration = Duration::from_millis(1);
/// The longest interval. Anything slower is better served by scheduling.
const INTERVAL_MAX: Duration = Duration::from_secs(3600);

/// Reads `per_key_rate` as the minimum interval between a key's calls. It is zero without a rate
/// limit.
pub(super) fn per_key_interval(limits: &Reader) -> Duration {
    let Some(rate) = limits.rate("per_key_rate") else { return Duration::ZERO };
    let interval = Duration::try_from_secs_f64(1.0 / rate).unwrap_or(Duration::MAX);
    if !(INTERVAL_MIN..=INTERVAL_MAX).contains(&interval) {
        limits.error("per_key_rate", "must be between 1/h and 1000/s");
    }
    interval.clamp(INTERVAL_MIN, INTERVAL_MAX)
}

pub(super) fn rate(limits: &Reader) -> Option<Rate> {
    limits.rate_limit("rate")
}

/// Order holds within a topic, so `paid` could overtake `created` if each has its own. That is
/// harmless if each topic also has its own destination.
pub(super) fn check_several_topics(reader: &Reader, manifest: &Manifest) {
    let setting = |name: &str| manifest.settings.get(name).map(String::as_str);
    let destination = ["destination", "queue_url", "topic_arn", "url"]
        .into_iter()
        .find_map(setting)
        .or(manifest.is_built_in("broker").then_some("{topic}"))
        .filter(|_| manifest.component.is_some());
    if matches!(manifest.order, Order::ByKey { .. })
        && !manifest.accepts_reordering
        && !destination.is_some_and(|destination| destination.contains("{topic}"))
    {
        reader.error(
            "ordered",
            "order holds only within one topic, and this plugin has several; publish a key's messages to one topic, \
             or set order_per_topic = true if that is enough",
        );
    }
}

/// Reads `ordered`, `on_dead` and `limits.per_key`, and reports combinations that contradict each
/// other.
pub(super) fn order(reader: &Reader, limits: &Reader) -> Order {
    let on_dead = reader.word("on_dead", &["block", "skip"]);
    let per_key = limits.integer("per_key", 1..=PER_KEY_MAX).map(|number| number as u32);
    let ordered = reader.bool("ordered").unwrap_or(false);
    let has_rate_limit = limits.has("per_key_rate");
    if per_key.is_some() && ordered {
        limits.error(
            "per_key",
            "an ordered topic delivers each key's messages one at a time; remove this key",
        );
    } else if per_key.is_some_and(|per_key| per_key > 1) && has_rate_limit {
        limits.error(
            "per_key",
            "with per_key_rate, each key's calls run one at a time; remove this key",
        );
    }
    if !ordered {
        if on_dead.is_some() {
            reader.error(
                "on_dead",
                "applies only to ordered topics; set ordered = true, or remove this key",
            );
        }
        return match per_key {
            Some(per_key) => Order::Limited { per_key },
            None if has_rate_limit => Order::Limited { per_key: 1 },
            None => Order::None,
        };
    }
    let on_dead = match on_dead {
        Some("skip") => OnDead::Skip,
        _ => OnDead::Block,
    };
    Order::ByKey { on_dead }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::tests::parse;

    #[test]
    fn per_key_limits_are_read_and_contradictions_are_reported() {
        let limited = |text: &str| {
            parse(&format!("[limits]\n{text}\n")).map(|manifest| (manifest.order, manifest.spacing))
        };
        let milliseconds = Duration::from_millis;

        assert_eq!(limited("per_key = 2"), Ok((Order::Limited { per_key: 2 }, Duration::ZERO)));
        assert_eq!(
            limited("per_key_rate = \"5/s\""),
            Ok((Order::Limited { per_key: 1 }, milliseconds(200)))
        );
        let ordered = parse("ordered = true\n[limits]\nper_key_rate = \"30/m\"").unwrap();
        assert_eq!(
            (ordered.order, ordered.spacing),
            (Order::ByKey { on_dead: OnDead::Block }, milliseconds(2000))
        );

        for (text, expected) in [
            (
                "ordered = true\n[limits]\nper_key = 2",
                "limits.per_key: an ordered topic delivers each key's messages one at a time",
            ),
            (
                "[limits]\nper_key = 2\nper_key_rate = \"5/s\"",
                "limits.per_key: with per_key_rate, each key's calls",
            ),
            (
                "ordered = true\n[limits]\nper_key = 2\nper_key_rate = \"5/s\"",
                "limits.per_key: an ordered topic delivers each key's messages one at a time",
            ),
            ("ordered = \"yes\"", "ordered: expected"),
            ("[limits]\nper_key = 0", "limits.per_key: expected an integer from 1 to 100, found 0"),
        ] {
            let errors = parse(text).unwrap_err();
            assert!(errors.len() == 1 && errors[0].contains(expected), "{text:?}: {errors:?}");
        }
    }

    #[test]
    fn rates_beyond_their_range_are_refused() {
        let read = |key: &str, value: &str| parse(&format!("[limits]\n{key} = {value}\n"));

        for (key, max, above_max) in
            [("rate", "100000/s", "100001/s"), ("per_key_rate", "1000/s", "1001/s")]
        {
            for within in ["1/h", "60/h", "0.5/s", "30/m", max] {
                assert!(read(key, &format!("{within:?}")).is_ok(), "{key} = {within:?}");
            }
            for beyond in ["0.9/h", "1e-9/s", above_max, "1e300/s"] {
                let errors = read(key, &format!("{beyond:?}")).unwrap_err();
                let expected_error = format!("limits.{key}: must be between 1/h and {max}");
                assert!(
                    errors.len() == 1 && errors[0].contains(&expected_error),
                    "{key} = {beyond:?}: {errors:?}"
                );
            }
            for invalid in [
                "\"0/s\"",
                "\"-1/s\"",
                "\"inf/s\"",
                "\"NaN/s\"",
                "\"5\"",
                "\"5/d\"",
                "\"/s\"",
                "\"\"",
                "5",
            ] {
                let errors = read(key, invalid).unwrap_err();
                assert!(
                    errors.len() == 1 && errors[0].contains("a rate such as"),
                    "{key} = {invalid}: {errors:?}"
                );
            }
        }
    }

    #[test]
    fn a_dead_letter_blocks_its_ordered_key_by_default() {
        assert_eq!(parse("").unwrap().order, Order::None);
        assert_eq!(parse("ordered = true").unwrap().order, Order::ByKey { on_dead: OnDead::Block });

        let errors = parse("on_dead = \"skip\"").unwrap_err();

        assert!(
            errors[0].starts_with("shop.toml:1: on_dead") && errors[0].contains("ordered = true"),
            "{errors:?}"
        );
    }
}
