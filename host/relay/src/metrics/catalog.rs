//! The name, type, labels and help text of every metric. `docs/reference/metrics.md` is generated
//! from this list.

use metrics::{describe_counter, describe_gauge, describe_histogram};

#[derive(Clone, Copy, Debug)]
enum Kind {
    Gauge,
    Counter,
    /// Exported as a histogram if its name ends in `_seconds`, and otherwise as a summary.
    Distribution,
}
use Kind::{Counter, Distribution, Gauge};

/// A metric's type, its name followed by its labels in braces, and its help text.
struct Metric(Kind, &'static str, &'static str);

impl Metric {
    fn name(&self) -> &'static str {
        self.1.split_once('{').map_or(self.1, |(name, _labels)| name)
    }
}

/// The metrics, grouped under the headings of the reference.
#[rustfmt::skip]
const GROUPS: &[(&str, &[Metric])] = &[
    ("Outbox", &[
        Metric(Gauge, "outboxd_problems{kind}", "The relay's current problems, as `/api/problems` lists them. A kind without any has no series"),
        Metric(Gauge, "outboxd_problems_by_severity{severity,kind,outbox,plugin,topic}",
            "The same problems, as the alert rules read them. `topic` is set only for one that has no plugin"),
        Metric(Gauge, "outboxd_uptime_seconds", "How long this relay has been running"),
        Metric(Gauge, "outboxd_database_up", "1 while the database responds. Only without `[outboxes]`"),
        Metric(Gauge, "outboxd_delivery_stopped",
            "1 while the outbox belongs to another environment, is incomplete or can't be written. Only without `[outboxes]`"),
        Metric(Gauge, "outboxd_outboxes{outbox,state}", "Outboxes that are up or down. Only with `[outboxes]`"),
        Metric(Gauge, "outboxd_discovery_problem{entry,kind}",
            "1 while an entry of `[outboxes]` misses outboxes, by kind: failed, skipped-names or skipped-shards"),
        Metric(Gauge, "outboxd_messages{topic,state}",
            "Messages in the outbox. The delivered count is an estimate in large tables, and so are the others beside over 100,000 undelivered messages"),
        Metric(Gauge, "outboxd_counts_stale", "1 while the counts are unknown or more than two minutes old. Only without `[outboxes]`"),
        Metric(Gauge, "outboxd_oldest_due_seconds{topic}", "How long the oldest due message has waited"),
        Metric(Gauge, "outboxd_oldest_waiting_seconds{topic,cause}",
            "Age of the oldest unfinished message, by cause: failure (since its first recorded attempt) or key (held since it became due)"),
        Metric(Gauge, "outboxd_unrouted_messages{topic}", "Messages waiting because no plugin handles their topic"),
        Metric(Gauge, "outboxd_blocked_keys{topic}", "Ordered keys that are blocked by a dead letter"),
        Metric(Gauge, "outboxd_resting_keys{topic}", "Keys that are paused because their target failed or asked for it"),
        Metric(Gauge, "outboxd_schedule_stopped{schedule}",
            "Above 0 while this relay can't publish the schedule's ticks, in one outbox or more"),
        Metric(Gauge, "outboxd_oldest_snapshot_seconds", "How long the oldest open transaction, standby or replication slot has blocked vacuum"),
    ]),
    ("Delivery", &[
        Metric(Counter, "outboxd_claimed_total{topic}", "Messages claimed for an attempt"),
        Metric(Counter, "outboxd_settled_total{topic,result}",
            "Attempts whose result was saved, by result: delivered, retry, dead or released"),
        Metric(Counter, "outboxd_routed_total{topic}",
            "Messages that were settled as delivered, but only copied for their subscribers or endpoints"),
        Metric(Counter, "outboxd_failures_total{topic,reason}", "Failed attempts, by failure reason"),
        Metric(Distribution, "outboxd_delivery_seconds{topic}", "Time from publishing a message to saving its delivery"),
        Metric(Counter, "outboxd_key_rests_total{topic,cause}", "Key pauses, by cause: plugin, retry-after or failures"),
        Metric(Counter, "outboxd_retries_woken_total{topic}", "Retries and held-back messages that were made due early"),
        Metric(Counter, "outboxd_dead_letter_events_dropped_total", "Dead-letter events that the database rejected"),
        Metric(Gauge, "outboxd_locked_results", "Results that wait for a row lock"),
        Metric(Counter, "outboxd_settles_fenced_total", "Results dropped or calls stopped because this relay had lost the lease"),
        Metric(Counter, "outboxd_settles_unknown_total", "Results that the database may or may not have saved"),
        Metric(Counter, "outboxd_leases_lapsed_total", "Messages taken over after a lease expired"),
        Metric(Counter, "outboxd_calls_interrupted_total",
            "Messages released because the relay stopped or they waited too long for a call"),
    ]),
    ("Plugins", &[
        Metric(Gauge, "outboxd_plugin_info{plugin,digest}", "1 for each plugin version in use"),
        Metric(Gauge, "outboxd_plugin_state{plugin,state}",
            "1 for the plugin's state: loading, live or rejected. A rejected plugin is also live while its last good version runs"),
        Metric(Gauge, "outboxd_plugin_concurrency{plugin}", "How many calls the plugin may run at once on this relay"),
        Metric(Gauge, "outboxd_plugin_concurrency_cause{plugin,cause}",
            "1 for what keeps it from running more: demand, latency, refusals, failures, memory, maximum, plugin-setting or relay-setting"),
        Metric(Gauge, "outboxd_paced_destinations{plugin}", "Destinations that have refused a request in the last 10 seconds, and are paced"),
        Metric(Counter, "outboxd_held_back_total{plugin}", "Calls that were ended before their first request, to wait for a paced or slow destination"),
        Metric(Gauge, "outboxd_shared_limit_waiting{plugin,limit,cause}",
            "1 while the plugin's messages wait for a shared limit, which is reached or unavailable"),
        Metric(Gauge, "outboxd_topics_parked{topic}",
            "1 while a topic's plugin keeps failing. New messages are still tried, and failed ones wait without using attempts"),
        Metric(Counter, "outboxd_plugin_reloads_total{plugin,result}",
            "Plugin changes, by result: loaded, canary, rejected, rolled-back or removed"),
        Metric(Distribution, "outboxd_plugin_compile_seconds", "Time to compile a plugin"),
        Metric(Distribution, "outboxd_call_seconds{topic,plugin}", "Duration of a plugin call"),
        Metric(Distribution, "outboxd_guest_cpu_seconds{topic,plugin}", "CPU time of a plugin call"),
        Metric(Distribution, "outboxd_guest_memory_bytes{topic,plugin}", "Memory used by a plugin call"),
        Metric(Counter, "outboxd_batch_calls_total{plugin}", "Calls of a batch handler"),
        Metric(Counter, "outboxd_batch_messages_total{plugin}", "Messages passed to those calls"),
        Metric(Counter, "outboxd_batch_splits_total{plugin}", "Batches that failed as a whole and were split"),
        Metric(Counter, "outboxd_guest_output_dropped_bytes_total{plugin}",
            "Plugin output dropped because it exceeded the log limits"),
        Metric(Gauge, "outboxd_guest_pool", "1 if plugin instances use pooled memory, 0 if they use the slower fallback"),
    ]),
    ("Customer endpoints", &[
        Metric(Gauge, "outboxd_endpoints{state}",
            "Enabled endpoints, by state: healthy, newly-failing (for less than 6 hours) or failing"),
        Metric(Counter, "outboxd_endpoint_unmatched_total{plugin}", "Messages whose tenant has no endpoint for their topic"),
        Metric(Counter, "outboxd_endpoints_disabled_total{reason}", "Endpoints disabled automatically, by reason: gone or failing"),
    ]),
    ("Brokers", &[
        Metric(Gauge, "outboxd_broker_up{broker}", "1 while the relay is connected to the broker"),
        Metric(Counter, "outboxd_broker_sends_total{broker,result}",
            "Sends, by result: confirmed, denied, refused, unavailable or unknown"),
        Metric(Distribution, "outboxd_broker_send_seconds{broker}", "Time until the broker confirmed a message"),
    ]),
    ("Relay", &[
        Metric(Gauge, "outboxd_listener_up",
            "1 while the database notifies this relay of new messages, 0 while the relay only polls"),
        Metric(Counter, "outboxd_wakes_total{source}", "Times the relay woke up to claim, by source: notify or poll"),
        Metric(Counter, "outboxd_log_lines_dropped_total", "Log lines dropped because stderr was not read fast enough"),
        Metric(Counter, "outboxd_spans_dropped_total{reason}", "Spans lost, by reason: queue_full or export_failed"),
    ]),
];

fn all() -> impl Iterator<Item = &'static Metric> {
    GROUPS.iter().flat_map(|(_heading, metrics)| *metrics)
}

/// Registers the help text of every metric with the installed recorder.
pub(super) fn describe() {
    for metric @ Metric(kind, _, help) in all() {
        match kind {
            Gauge => describe_gauge!(metric.name(), *help),
            Counter => describe_counter!(metric.name(), *help),
            Distribution => describe_histogram!(metric.name(), *help),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::process::Command;

    use outboxd_core::TOPIC_LABELS_MAX;
    use outboxd_test_support::generated::assert_up_to_date;
    use outboxd_test_support::repository;

    use super::*;

    fn row(metric @ Metric(kind, series, help): &Metric) -> String {
        let kind = match kind {
            Gauge => "Gauge",
            Counter => "Counter",
            Distribution if metric.name().ends_with("_seconds") => "Histogram",
            Distribution => "Summary",
        };
        format!("| `{series}` | {kind} | {help} |\n")
    }

    #[test]
    fn the_metrics_reference_is_up_to_date() {
        let mut page = format!(
            "# Metrics\n\n\
             <!-- Generated from host/relay/src/metrics/catalog.rs, up to the kinds of problems. To update, run the tests with OUTBOXD_UPDATE_DOCS=1. -->\n\n\
             Each relay serves these Prometheus metrics at `/metrics`. See [Monitor outboxd](../guides/monitoring.md) for\n\
             what to alert on. Most appear only after their first event. Only the first {TOPIC_LABELS_MAX} topics get their own\n\
             label, and counters and histograms count the rest as `other`. A relay with\n\
             [several outboxes](../guides/multiple-outboxes.md#metrics-logs-and-traces) adds the label `outbox`.\n"
        );
        for (heading, metrics) in GROUPS {
            page += &format!(
                "\n## {heading}\n\n| Metric and labels | Type | Description |\n|---|---|---|\n"
            );
            page.extend(metrics.iter().map(row));
        }
        // The last section is written by hand.
        let current = include_str!("../../../../docs/reference/metrics.md");
        let start = current.find("\n## Kinds of problems\n").expect("the section on problems");
        page.push_str(&current[start..]);

        assert_up_to_date("docs/reference/metrics.md", &page);
    }

    #[test]
    fn the_catalog_lists_exactly_the_metrics_that_the_code_records() {
        // With `-z`, a match may span lines, and ends with a NUL.
        let pattern = r#"(counter|gauge|histogram)!\([[:space:]]*"outboxd_[a-z0-9_]+"#;
        let mut grep = Command::new("grep");
        let output = grep
            .args(["-rhozE", "--include=*.rs", pattern, "host"])
            .current_dir(repository())
            .output();
        let calls = String::from_utf8(output.unwrap().stdout).unwrap();

        let recorded: BTreeSet<&str> =
            calls.split('\0').filter_map(|call| call.split('"').nth(1)).collect();

        let listed: BTreeSet<&str> = all().map(Metric::name).collect();
        assert_eq!(recorded, listed);
    }
}
