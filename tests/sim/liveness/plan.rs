//! A [`Plan`] describes one run: its traffic, its incident, and the few settings that differ from
//! the defaults.

use std::time::Duration;

use outboxd_core::{OnDead, Order, RetryPolicy};
use outboxd_relay::delivery::Concurrency;

use super::{HOUR, LIMITED, MINUTE};

/// The incident starts this long after the first message.
pub const INCIDENT_START: Duration = Duration::from_secs(10);

/// What a message makes its handler do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Valid,
    /// It throws before any request.
    ThrowsEarly,
    /// It throws after the target has accepted its request.
    ThrowsLate,
    /// The target responds 500, and the handler asks for a retry.
    Rejected,
    /// The target responds 500, and the handler throws.
    RejectedAndThrown,
    /// The target never responds.
    Hangs,
    /// The target responds 500 at first, and never to a retry.
    HangsWhenRetried,
}

/// What goes wrong during a run. The plugin sends to two partners, and except for bursts and
/// deploys, an incident affects only the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Incident {
    None,
    /// Two hundred bad messages at once.
    Burst(Kind),
    /// The target responds 503.
    Outage(Duration),
    /// The target responds 503 with `Retry-After`.
    Maintenance(Duration),
    /// The target refuses connections.
    Unreachable(Duration),
    /// The target is down for 60 s and up for 5 s, five times.
    Flapping,
    /// The token server fails.
    NoToken(Duration),
    /// A version throws before any request, until the next one replaces it.
    BadDeploy(Duration),
}

/// When the relays are replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    Never,
    /// One after the other, shortly before the incident ends.
    Rolling,
    /// All at once, at this time since the start.
    AllAt(Duration),
}

#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub seed: u64,
    pub relays: usize,
    pub restart: Restart,
    /// How many topics the plugin serves.
    pub topics: u8,
    pub order: Order,
    pub has_batches: bool,
    /// `relay.concurrency`.
    pub concurrency: Concurrency,
    pub max_attempts: u32,
    /// A fixed jitter for every backoff delay, which makes the retry schedule predictable. With
    /// `None`, it is random.
    pub jitter: Option<f64>,
    /// The interval between messages.
    pub every: Duration,
    /// How long messages are published after [`INCIDENT_START`].
    pub traffic: Duration,
    /// The kind of every tenth message.
    pub bad: Option<Kind>,
    pub incident: Incident,
    /// How long the run continues after both the traffic and the incident have ended.
    pub quiet: Duration,
}

impl Default for Plan {
    fn default() -> Plan {
        Plan {
            seed: 0,
            relays: 1,
            restart: Restart::Never,
            topics: 1,
            order: Order::None,
            has_batches: false,
            concurrency: Concurrency::Fixed(64),
            max_attempts: RetryPolicy::default().max_attempts,
            jitter: None,
            every: Duration::from_secs(1),
            traffic: 2 * MINUTE,
            bad: None,
            incident: Incident::None,
            quiet: 5 * MINUTE,
        }
    }
}

impl Plan {
    pub fn draw(seed: u64) -> Plan {
        let mut rng = fastrand::Rng::with_seed(seed);
        let bad = [Kind::ThrowsEarly, Kind::ThrowsLate, Kind::Rejected, Kind::RejectedAndThrown]
            [rng.usize(..4)];
        let lasts = [MINUTE / 2, 4 * MINUTE, HOUR][rng.usize(..3)];
        let incidents = [
            Incident::Burst(bad),
            Incident::Outage(lasts),
            Incident::Maintenance(lasts),
            Incident::Unreachable(lasts),
            Incident::Flapping,
            Incident::NoToken(lasts),
            Incident::BadDeploy(lasts),
        ];
        let incident = incidents[rng.usize(..incidents.len())];
        // The traffic may stop before the incident does. Only probes can then notice its end.
        let traffic = (incident.lasts() + MINUTE).mul_f64(if rng.bool() { 1.0 } else { 0.4 });
        let order = [Order::None, Order::None, LIMITED, Order::ByKey { on_dead: OnDead::Skip }]
            [rng.usize(..4)];
        Plan {
            seed,
            relays: rng.usize(1..=3),
            restart: if rng.u8(..3) == 0 { Restart::Rolling } else { Restart::Never },
            order,
            has_batches: order == Order::None && rng.bool(),
            jitter: rng.bool().then(|| 0.3 + 0.7 * rng.f64()),
            every: traffic / rng.u32(150..300),
            traffic,
            bad: rng.bool().then_some(bad),
            incident,
            quiet: 20 * MINUTE,
            concurrency: if rng.bool() {
                Concurrency::AUTOMATIC
            } else {
                Plan::default().concurrency
            },
            ..Plan::default()
        }
    }

    pub fn policy(&self) -> RetryPolicy {
        RetryPolicy { max_attempts: self.max_attempts, ..RetryPolicy::default() }
    }
}

impl Incident {
    pub fn lasts(self) -> Duration {
        match self {
            Incident::None | Incident::Burst(_) => Duration::ZERO,
            Incident::Flapping => Duration::from_secs(5 * 65),
            Incident::Outage(time)
            | Incident::Maintenance(time)
            | Incident::Unreachable(time)
            | Incident::NoToken(time)
            | Incident::BadDeploy(time) => time,
        }
    }

    /// Returns the incident that is in effect at this time since the start.
    pub fn at(self, time: Duration) -> Incident {
        match time.checked_sub(INCIDENT_START).filter(|since| *since < self.lasts()) {
            Some(since) if self != Incident::Flapping || since.as_secs() % 65 < 60 => self,
            _ => Incident::None,
        }
    }
}
