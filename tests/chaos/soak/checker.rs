//! Compares what the targets received with what was published.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::time::{Duration, Instant};

use outboxd_test_support::receiver::Received;

/// The longest wait of a healthy message that no fault has hit.
const ON_TIME: Duration = Duration::from_secs(5);
/// The longest wait after the end of an outage or a bad deploy.
const RECOVERY: Duration = Duration::from_secs(30);
/// The defaults of `relay.lease` and `retry.max_attempts`.
const LEASE: Duration = Duration::from_secs(30);
const ATTEMPTS_MAX: usize = 25;
pub const SLOW_CALL: Duration = Duration::from_secs(60);

/// A kind of traffic. Each has its own topic and plugin.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Stream {
    Webhook,
    WebhookWithOutage,
    TypeScript,
    Endpoints,
    Quota,
    SlowCalls,
}

impl Stream {
    pub const ALL: [Stream; 6] = [
        Stream::Webhook,
        Stream::WebhookWithOutage,
        Stream::TypeScript,
        Stream::Endpoints,
        Stream::Quota,
        Stream::SlowCalls,
    ];

    /// Returns its topic, which is also the path of its requests.
    pub fn topic(self) -> &'static str {
        match self {
            Stream::Webhook => "hooks",
            Stream::WebhookWithOutage => "partner",
            Stream::TypeScript => "orders",
            Stream::Endpoints => "events",
            Stream::Quota => "metered",
            Stream::SlowCalls => "reports",
        }
    }
}

pub struct Faults {
    pub outage: Range<Instant>,
    pub bad_deploy: Range<Instant>,
    /// From the pause of the topic with the quota, until the quota has had time for its backlog.
    pub backlog: Range<Instant>,
    /// How many of that topic's messages were due when the pause ended.
    pub backlog_size: usize,
    pub kill: Instant,
}

impl Faults {
    /// If a fault may have hit a message, returns when the fault ended and how much longer the
    /// message may wait.
    fn delay(&self, stream: Stream, published: Instant) -> Option<(Instant, Duration)> {
        let failure = match stream {
            Stream::WebhookWithOutage => Some(&self.outage),
            Stream::TypeScript => Some(&self.bad_deploy),
            Stream::Quota => Some(&self.backlog),
            Stream::Webhook | Stream::Endpoints | Stream::SlowCalls => None,
        };
        // A fixed handler takes a moment to load.
        let failure =
            failure.filter(|time| (time.start - ON_TIME..time.end + ON_TIME).contains(&published));
        let lost_lease =
            shortly_before(self.kill).contains(&published).then_some((self.kill, LEASE + ON_TIME));
        failure.map(|time| (time.end, RECOVERY)).or(lost_lease)
    }

    /// Returns whether a fault may have kept the relay from recording the response to a request.
    fn explain_duplicate(&self, stream: Stream, number: usize, first: Instant) -> bool {
        let call =
            if stream == Stream::SlowCalls && is_slow(number) { SLOW_CALL } else { Duration::ZERO };
        (shortly_before(self.kill - call).start..shortly_before(self.kill).end).contains(&first)
            || (stream == Stream::WebhookWithOutage
                && shortly_before(self.outage.start).contains(&first))
    }
}

/// Returns the time in which a message may be in flight when a fault starts. It includes a second
/// for injecting the fault.
fn shortly_before(fault: Instant) -> Range<Instant> {
    fault - ON_TIME..fault + Duration::from_secs(1)
}

/// One message in twenty is bad.
pub fn is_bad(number: usize) -> bool {
    number % 20 == 7
}

/// Returns whether this message of [`Stream::SlowCalls`] takes [`SLOW_CALL`]. About six such calls
/// are in flight at any time.
pub fn is_slow(number: usize) -> bool {
    number.is_multiple_of(120)
}

#[derive(Default)]
pub struct Verdict {
    pub problems: Vec<String>,
    /// How long each healthy message waited that no fault has hit, in ascending order.
    waits: Vec<Duration>,
    longest_recovery: Duration,
    duplicates: usize,
}

pub fn check(
    stream: Stream,
    published: &[Instant],
    received: &[Received],
    faults: &Faults,
) -> Verdict {
    let mut arrivals = vec![Vec::new(); published.len()];
    for request in requests_to(stream.topic(), received) {
        arrivals[request.json()["number"].as_u64().expect("a number") as usize].push(request.at);
    }

    let mut verdict = Verdict::default();
    for (number, (&published, arrivals)) in published.iter().zip(&arrivals).enumerate() {
        let mut problem =
            |what: String| verdict.problems.push(format!("{stream:?} {number} {what}"));
        if is_bad(number) {
            if arrivals.len() > ATTEMPTS_MAX {
                problem(format!("was sent {} times", arrivals.len()));
            }
            continue;
        }
        let Some(&first) = arrivals.iter().min() else {
            problem("never arrived".into());
            continue;
        };
        if arrivals.len() > 1 + usize::from(faults.explain_duplicate(stream, number, first)) {
            problem(format!("arrived {} times", arrivals.len()));
        }
        let delay = faults.delay(stream, published);
        let (since, allowed) = delay.unwrap_or((published, ON_TIME));
        let wait = first.saturating_duration_since(since.max(published));
        if wait > allowed {
            problem(format!("waited {wait:?} instead of {allowed:?} at most"));
        }
        verdict.duplicates += arrivals.len() - 1;
        match delay {
            Some(_) => verdict.longest_recovery = verdict.longest_recovery.max(wait),
            None => verdict.waits.push(wait),
        }
    }
    verdict.waits.sort();
    verdict
}

/// Each tick has to arrive, as one message.
pub fn check_ticks(received: &[Received], expected: u64) -> Vec<String> {
    let mut messages = BTreeMap::<String, BTreeSet<&str>>::new();
    for request in requests_to("ticks", received) {
        messages
            .entry(request.json()["scheduled_at"].to_string())
            .or_default()
            .insert(request.id());
    }
    let repeated = messages
        .iter()
        .filter(|(_, ids)| ids.len() > 1)
        .map(|(tick, _)| format!("tick {tick} was repeated"));
    // The first and the last may fall outside the run.
    let missing = (messages.len() as u64 + 2 < expected)
        .then(|| format!("{} of {expected} ticks", messages.len()));
    repeated.chain(missing).collect()
}

fn requests_to<'a>(topic: &'a str, received: &'a [Received]) -> impl Iterator<Item = &'a Received> {
    received.iter().filter(move |request| request.path.strip_prefix('/') == Some(topic))
}

impl fmt::Display for Verdict {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let wait = |percent: usize| {
            self.waits
                .get(self.waits.len().saturating_sub(1) * percent / 100)
                .copied()
                .unwrap_or_default()
        };
        write!(
            formatter,
            "{} messages without a fault waited p50 {:.0?}, p99 {:.0?}, at most {:.0?}; the others at most {:.1?} after \
             their fault; {} duplicates",
            self.waits.len(),
            wait(50),
            wait(99),
            wait(100),
            self.longest_recovery,
            self.duplicates
        )
    }
}
