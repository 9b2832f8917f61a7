//! A circuit breaker for each partition.
//!
//! A send to a partition that accepts no writes occupies one of the plugin's slots until its
//! timeout. Soon such sends occupy all slots, and the healthy partitions starve. Sends to a failing
//! partition therefore fail at once, except for one at a time, the *probe*.
//!
//! A partition is failing if it has no leader, or if a send that started after its first timeout
//! has timed out too.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use tokio::time::Instant;

use crate::connection::LATE_WRITE_MAX;

/// A working client switches to a new leader within this time.
const LEADER_CHANGE_MAX: Duration = Duration::from_secs(3);

/// A timeout is forgotten after this long, since messages without a key avoid its partition and
/// never probe it.
const TIMEOUT_LIFETIME: Duration = Duration::from_secs(60);

/// The topics that have a partition with timeouts or without a leader. Healthy topics are not
/// tracked.
#[derive(Default)]
pub(super) struct Partitions(HashMap<String, Topic>);

#[derive(Default)]
struct Topic {
    /// By partition number. Empty until the metadata has been read.
    replicas: Vec<Replicas>,
    /// When the metadata was last read.
    read_at: Option<Instant>,
    /// The timeouts of each partition since its last acknowledgement, by partition number.
    timeouts: HashMap<i32, Timeouts>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Replicas {
    /// The ID of the broker that leads the partition.
    pub(super) leader: Option<i32>,
    pub(super) in_sync: usize,
}

struct Timeouts {
    first: Instant,
    last: Instant,
    /// A send that started after the first timeout timed out too. Until then, all timeouts may come
    /// from one dead connection.
    is_repeated: bool,
    /// Since when the client has been sending to a broker that isn't the leader.
    misdirected_since: Option<Instant>,
    /// Whether the client was still sending to the wrong broker after [`LEADER_CHANGE_MAX`].
    stays_misdirected: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Plan {
    /// Send to this partition, or to the one that the client chooses.
    Send(Option<i32>),
    /// The message's partition is failing for this reason, so the message may only be sent as a
    /// probe.
    Probe(String),
}

impl Partitions {
    /// Decides how to send a message. `chosen` is the partition that the message names, if any. For
    /// a message without that and without a key, `random` picks one of the healthy partitions.
    pub(super) fn plan(
        &self,
        topic: &str,
        chosen: Option<i32>,
        key: Option<&[u8]>,
        random: usize,
    ) -> Plan {
        let Some(topic) = self.0.get(topic).filter(|topic| !topic.replicas.is_empty()) else {
            return Plan::Send(None);
        };
        let count = topic.replicas.len() as i32;
        // The partition that the client's partitioner will choose.
        let hashed = key.map(|key| (murmur2(key) & 0x7fff_ffff) as i32 % count);
        let Some(number) = chosen.or(hashed) else {
            let is_healthy = |number: &i32| {
                topic.leader(*number).is_some() && !topic.timeouts.contains_key(number)
            };
            let healthy: Vec<i32> = (0..count).filter(is_healthy).collect();
            if healthy.is_empty() {
                return Plan::Send(None);
            }
            return Plan::Send(Some(healthy[random % healthy.len()]));
        };
        match topic.leader(number) {
            None => Plan::Probe(format!("partition {number} has no leader")),
            Some(leader)
                if topic.timeouts.get(&number).is_some_and(|timeouts| timeouts.is_repeated) =>
            {
                Plan::Probe(format!(
                    "partition {number} acknowledges no writes; check that its leader, broker {leader}, is reachable, \
                     and that it has as many replicas as min.insync.replicas"
                ))
            }
            Some(_) => Plan::Send(None),
        }
    }

    /// Records that a send to partition `number`, which began at `started`, has timed out.
    pub(super) fn record_timeout(
        &mut self,
        topic: &str,
        number: i32,
        started: Instant,
        now: Instant,
    ) {
        let by_partition = &mut self.0.entry(topic.into()).or_default().timeouts;
        let new = Timeouts {
            first: now,
            last: now,
            is_repeated: false,
            misdirected_since: None,
            stays_misdirected: false,
        };
        let timeouts = by_partition.entry(number).or_insert(new);
        timeouts.is_repeated |= started >= timeouts.first;
        timeouts.last = now;
    }

    /// Clears a partition's timeouts. If it was failing, the other partitions of its leader have
    /// probably recovered too, so theirs are cleared as well.
    pub(super) fn record_acknowledgement(&mut self, topic: &str, number: i32) {
        let Some(topic) = self.0.get_mut(topic) else { return };
        let was_failing =
            topic.timeouts.remove(&number).is_some_and(|timeouts| timeouts.is_repeated);
        if !was_failing {
            return;
        }
        let Some(leader) = topic.leader(number) else { return };
        for Topic { replicas, timeouts, .. } in self.0.values_mut() {
            timeouts.retain(|number, _| {
                replicas
                    .get(*number as usize)
                    .is_none_or(|partition| partition.leader != Some(leader))
            });
        }
    }

    /// The topic whose metadata is the oldest.
    pub(super) fn stalest_topic(&self) -> Option<String> {
        self.0.iter().min_by_key(|(_, topic)| topic.read_at).map(|(name, _)| name.clone())
    }

    /// Stores a topic's metadata. Timeouts are forgotten if they are old, or if their partition's
    /// leader or replicas have changed. A topic without any problem is no longer tracked.
    pub(super) fn record_metadata(&mut self, name: &str, replicas: Vec<Replicas>, now: Instant) {
        let mut topic = self.0.remove(name).unwrap_or_default();
        topic.timeouts.retain(|number, timeouts| {
            let before = topic.replicas.get(*number as usize);
            let current = replicas.get(*number as usize);
            let still_exists = current.is_some();
            let has_changed = before.is_some() && before != current;
            let is_recent = now - timeouts.last < TIMEOUT_LIFETIME;
            still_exists && !has_changed && is_recent
        });
        if !topic.timeouts.is_empty() || replicas.iter().any(|partition| partition.leader.is_none())
        {
            self.0.insert(name.into(), Topic { replicas, read_at: Some(now), ..topic });
        }
    }

    pub(super) fn has_timeouts(&self, topic: &str) -> bool {
        self.0.get(topic).is_some_and(|topic| !topic.timeouts.is_empty())
    }

    /// Records which partitions the client sends to a broker that isn't their leader. That can be
    /// permanent: if a topic is deleted and created again, its leader epochs start over, so
    /// librdkafka ignores the new leaders as outdated. `in_use` maps each partition to the broker
    /// that the client sends it to.
    pub(super) fn record_leaders_in_use(
        &mut self,
        topic: &str,
        in_use: &BTreeMap<i32, i32>,
        now: Instant,
    ) {
        let Some(Topic { replicas, timeouts, .. }) = self.0.get_mut(topic) else { return };
        for (number, timeouts) in timeouts {
            let leader = replicas.get(*number as usize).and_then(|partition| partition.leader);
            let is_misdirected =
                leader.zip(in_use.get(number)).is_some_and(|(leader, used)| leader != *used);
            timeouts.misdirected_since =
                if is_misdirected { timeouts.misdirected_since.or(Some(now)) } else { None };
            timeouts.stays_misdirected =
                timeouts.misdirected_since.is_some_and(|since| now - since >= LEADER_CHANGE_MAX);
        }
    }

    /// Whether a new client might reach a partition that this one can't. Replacing a client must
    /// wait until its failed writes can no longer arrive, or they could be stored after newer ones.
    /// A client that sends to the wrong broker needn't wait, because only the leader stores writes.
    pub(super) fn may_need_new_client(&self, now: Instant) -> bool {
        self.0.values().any(|topic| {
            topic.timeouts.iter().any(|(number, timeouts)| {
                let has_failed_for_long =
                    timeouts.is_repeated && now - timeouts.first > LATE_WRITE_MAX;
                let has_leader = topic.leader(*number).is_some();
                timeouts.stays_misdirected || (has_failed_for_long && has_leader)
            })
        })
    }
}

impl Topic {
    fn leader(&self, number: i32) -> Option<i32> {
        self.replicas.get(number as usize)?.leader
    }
}

/// MurmurHash2 with Kafka's seed, as the client's partitioner computes it. rdkafka has no safe way
/// to call that one.
fn murmur2(key: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const FACTOR: u32 = 0x5bd1_e995;
    let little_endian =
        |bytes: &[u8]| bytes.iter().rfold(0, |word, byte| word << 8 | u32::from(*byte));
    let mut hash = SEED ^ key.len() as u32;
    for bytes in key.chunks(4) {
        hash = if bytes.len() == 4 {
            let word = little_endian(bytes).wrapping_mul(FACTOR);
            hash.wrapping_mul(FACTOR) ^ (word ^ word >> 24).wrapping_mul(FACTOR)
        } else {
            (hash ^ little_endian(bytes)).wrapping_mul(FACTOR)
        };
    }
    hash = (hash ^ hash >> 13).wrapping_mul(FACTOR);
    hash ^ hash >> 15
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn led_by(leaders: &[Option<i32>]) -> Vec<Replicas> {
        leaders.iter().map(|leader| Replicas { leader: *leader, in_sync: 1 }).collect()
    }

    /// Two topics with one partition on broker 1, whose sends have timed out in `rounds` rounds.
    fn after_timeouts(rounds: u32, start: Instant) -> Partitions {
        let mut partitions = Partitions::default();
        for topic in ["a", "b"] {
            for round in (0..rounds).flat_map(|round| [round; 2]) {
                partitions.record_timeout(
                    topic,
                    0,
                    start + SECOND * round,
                    start + SECOND * (round + 1),
                );
            }
            partitions.record_metadata(topic, led_by(&[Some(1)]), start + SECOND * rounds);
        }
        partitions
    }

    fn is_failing(partitions: &Partitions, topic: &str) -> bool {
        matches!(partitions.plan(topic, None, Some(b"key"), 0), Plan::Probe(_))
    }

    #[test]
    fn a_partition_with_a_leader_fails_only_after_a_second_round_of_timeouts() {
        assert!(!is_failing(&after_timeouts(1, Instant::now()), "a"));
        assert!(is_failing(&after_timeouts(2, Instant::now()), "a"));
    }

    #[test]
    fn a_successful_probe_frees_all_partitions_of_its_leader() {
        let mut partitions = after_timeouts(2, Instant::now());

        partitions.record_acknowledgement("a", 0);

        assert!(!is_failing(&partitions, "a") && !is_failing(&partitions, "b"));
    }

    #[test]
    fn a_new_leader_or_time_ends_the_failure_and_the_topic_is_forgotten() {
        let start = Instant::now();
        let mut partitions = after_timeouts(2, start);

        partitions.record_metadata("a", led_by(&[Some(2)]), start + SECOND * 3);
        partitions.record_metadata("b", led_by(&[Some(1)]), start + TIMEOUT_LIFETIME * 2);

        assert_eq!(partitions.stalest_topic(), None);
    }

    #[test]
    fn a_client_is_at_fault_if_it_keeps_another_leader_or_fails_for_long() {
        let start = Instant::now();
        let after = |leaders: [i32; 2]| {
            let mut partitions = after_timeouts(2, start);
            for (leader, at) in leaders.into_iter().zip([start, start + LEADER_CHANGE_MAX]) {
                partitions.record_leaders_in_use("a", &[(0, leader)].into(), at);
            }
            partitions
        };

        let is_at_fault = |leaders| after(leaders).may_need_new_client(start + LEADER_CHANGE_MAX);
        assert_eq!([[2, 2], [2, 1], [1, 2], [1, 1]].map(is_at_fault), [true, false, false, false]);
        assert!(after([1, 1]).may_need_new_client(start + 2 * LATE_WRITE_MAX));
    }

    #[test]
    fn a_message_without_a_key_avoids_partitions_without_a_leader() {
        let mut partitions = Partitions::default();
        partitions.record_metadata("a", led_by(&[None, Some(1), None, Some(2)]), Instant::now());

        let plans = [0, 1, 2].map(|random| partitions.plan("a", None, None, random));

        assert_eq!(plans, [1, 3, 1].map(|number| Plan::Send(Some(number))));
    }
}
