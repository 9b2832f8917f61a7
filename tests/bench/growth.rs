//! The cost of a signed webhook at ten times the backlog, keys, topics and payload.

use outboxd_store::OnDelivered;

use crate::drain::{DrainResult, per_round};
use crate::report::Report;
use crate::stage::{PAYLOAD, Stage};
use crate::target::Target;
use crate::webhook::relay;

#[derive(Clone, Copy)]
struct Load {
    messages: u64,
    topics: u64,
    /// The number of ordered keys, if messages have any.
    keys: Option<u64>,
    /// The number of events in a payload.
    events: usize,
}

pub async fn measure(stage: &Stage, report: &mut Report, messages: u64, rounds: usize) {
    let target = Target::start();
    let usual = Load { messages, topics: 1, keys: None, events: 1 };
    for (name, once, tenfold) in [
        ("backlog", usual, Load { messages: 10 * messages, ..usual }),
        ("keys", Load { keys: Some(100), ..usual }, Load { keys: Some(1000), ..usual }),
        ("topics", Load { topics: 20, ..usual }, Load { topics: 200, ..usual }),
        ("payload", usual, Load { events: 10, ..usual }),
    ] {
        let mut pairs = vec![];
        for _ in 0..rounds {
            pairs.push((once.drain(stage, &target).await, tenfold.drain(stage, &target).await));
        }
        let mut add = |what: &str, of: fn(&DrainResult) -> f64| {
            report.add(
                format!("ten times the {name}: {what}"),
                per_round(&pairs, |(once, tenfold)| of(tenfold) / of(once)),
                "x",
            );
        };
        add("rate", |drained| drained.rate);
        add("the relay's CPU a message", |drained| drained.own_cpu);
        add("the server's CPU a message", |drained| drained.server_cpu);
    }
}

impl Load {
    async fn drain(self, stage: &Stage, target: &Target) -> DrainResult {
        let outbox = stage.postgres(OnDelivered::Delete).await;
        let payload = format!("[{}]", vec![PAYLOAD; self.events].join(","));
        outbox.fill_postgres(self.messages, self.topics, self.keys, &payload).await;
        let order = self.keys.map_or("", |_| "ordered = true\norder_per_topic = true");
        relay(&outbox, target, self.messages, order).await
    }
}
