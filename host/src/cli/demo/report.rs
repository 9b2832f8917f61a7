//! The demo's report, which compares the shop's orders with the messages that the receiver got.

use std::fmt;
use std::time::{Duration, Instant};

use outboxd_admin::operations::format::number;
use uuid::Uuid;

use super::database::MessageCounts;
use super::receiver::Deliveries;
use super::shop::Orders;

/// The most IDs that are listed. The rest are only counted.
const IDS_SHOWN: usize = 5;

/// The result of the demo.
#[derive(Clone, Debug)]
pub(super) struct Report {
    committed: usize,
    rolled_back: usize,
    /// Committed messages that the receiver accepted, without duplicates.
    delivered: usize,
    /// Messages that took more than one attempt.
    retried: usize,
    /// Messages that were accepted more than once, ordered by id.
    duplicates: Vec<Uuid>,
    /// Messages that were committed and never accepted.
    lost: Vec<Uuid>,
    /// Messages that were accepted although their transaction was rolled back.
    phantom: Vec<Uuid>,
    /// Requests with a wrong signature.
    bad_signatures: usize,
    /// Messages that are not delivered, according to the outbox.
    unfinished: usize,
    /// Messages per second, from the first order to the last arrival.
    rate: usize,
    /// The largest number of arrivals within one second.
    best_second: usize,
}

impl Report {
    pub(super) fn new(
        orders: &Orders,
        deliveries: &Deliveries,
        counts: &MessageCounts,
        started: Instant,
    ) -> Self {
        let accepted = &deliveries.accepted;
        // If nothing arrived, the endless duration makes the rate 0.
        let took =
            deliveries.arrivals.last().map_or(Duration::MAX, |last| last.duration_since(started));
        let duplicates = accepted.iter().filter(|(_, times)| **times > 1).map(|(id, _)| *id);
        Report {
            committed: orders.committed.len(),
            rolled_back: orders.rolled_back.len(),
            delivered: orders.committed.iter().filter(|id| accepted.contains_key(id)).count(),
            retried: counts.retried,
            duplicates: duplicates.collect(),
            lost: orders
                .committed
                .iter()
                .filter(|id| !accepted.contains_key(id))
                .copied()
                .collect(),
            phantom: accepted.keys().filter(|id| !orders.committed.contains(id)).copied().collect(),
            bad_signatures: deliveries.bad_signatures,
            unfinished: counts.waiting + counts.dead,
            rate: (accepted.len() as f64 / took.as_secs_f64().max(0.001)) as usize,
            best_second: best_second(&deliveries.arrivals),
        }
    }

    /// Returns whether every guarantee held. Duplicates are allowed, since delivery is at least
    /// once.
    pub(super) fn passed(&self) -> bool {
        self.lost.is_empty()
            && self.phantom.is_empty()
            && self.bad_signatures == 0
            && self.unfinished == 0
            && self.committed > 0
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rate = format!(
            "on average, failures included; {} in the best second",
            number(self.best_second as u64)
        );
        let rows: [(&str, usize, &str); 10] = [
            ("committed", self.committed, "transactions: an order and its message"),
            ("rolled back", self.rolled_back, "transactions: neither"),
            ("delivered", self.delivered, "committed messages that the receiver accepted"),
            ("retried", self.retried, "took more than one attempt"),
            ("duplicates", self.duplicates.len(), "accepted again, and recognised by webhook-id"),
            ("lost", self.lost.len(), "committed, never accepted: must be 0"),
            ("phantom", self.phantom.len(), "accepted, never committed: must be 0"),
            (
                "bad signatures",
                self.bad_signatures,
                "requests that the key did not sign: must be 0",
            ),
            ("unfinished", self.unfinished, "not delivered, according to the outbox: must be 0"),
            ("messages/s", self.rate, &rate),
        ];
        for (name, count, meaning) in rows {
            writeln!(f, "  {name:<14} {:>9}   {meaning}", number(count as u64))?;
        }
        for (name, ids) in
            [("duplicates", &self.duplicates), ("lost", &self.lost), ("phantom", &self.phantom)]
        {
            if !ids.is_empty() {
                writeln!(f, "\n  {name}, by webhook-id:\n{}", list_ids(ids))?;
            }
        }
        writeln!(f)?;
        if self.passed() {
            write!(f, "Every committed order arrived, no rolled-back one did.")
        } else {
            write!(f, "A DELIVERY GUARANTEE WAS VIOLATED.")
        }
    }
}

/// Returns the largest number of arrivals in any window of one second. They must be sorted.
fn best_second(arrivals: &[Instant]) -> usize {
    let count_in_second_from = |start: &Instant| {
        let before_end = arrivals.partition_point(|at| *at < *start + Duration::from_secs(1));
        let before_start = arrivals.partition_point(|at| at < start);
        before_end - before_start
    };
    arrivals.iter().map(count_in_second_from).max().unwrap_or(0)
}

/// Lists the first few IDs, one per line, and counts the rest.
fn list_ids(ids: &[Uuid]) -> String {
    let mut lines: Vec<String> = ids.iter().take(IDS_SHOWN).map(|id| format!("    {id}")).collect();
    if ids.len() > lines.len() {
        lines.push(format!("    and {} more", number((ids.len() - lines.len()) as u64)));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u128) -> Uuid {
        Uuid::from_u128(number)
    }

    fn report(committed: &[u128], rolled_back: &[u128], accepted: &[(u128, usize)]) -> Report {
        let orders = Orders {
            committed: committed.iter().copied().map(id).collect(),
            rolled_back: rolled_back.iter().copied().map(id).collect(),
        };
        let accepted = accepted.iter().map(|(number, times)| (id(*number), *times)).collect();
        let deliveries = Deliveries { accepted, arrivals: vec![], bad_signatures: 0 };
        Report::new(&orders, &deliveries, &MessageCounts::default(), Instant::now())
    }

    #[test]
    fn the_demo_passes_if_exactly_the_committed_messages_arrive() {
        let report = report(&[1, 2, 4], &[3], &[(1, 1), (2, 2), (4, 1)]);

        assert!(report.passed());
        assert_eq!((report.committed, report.rolled_back, report.delivered), (3, 1, 3));
        assert_eq!(report.duplicates, [id(2)]);
    }

    #[test]
    fn a_committed_message_that_never_arrives_is_lost() {
        let report = report(&[1, 2], &[], &[(1, 1)]);

        assert_eq!(report.lost, [id(2)]);
        assert!(!report.passed());
    }

    #[test]
    fn a_rolled_back_or_unknown_message_that_arrives_is_a_phantom() {
        let report = report(&[1], &[2], &[(1, 1), (2, 1), (9, 1)]);

        assert_eq!(report.phantom, [id(2), id(9)]);
        assert_eq!(report.delivered, 1);
        assert!(!report.passed());
    }

    #[test]
    fn a_demo_without_orders_fails() {
        assert!(!report(&[], &[], &[]).passed());
    }

    #[test]
    fn a_bad_signature_or_an_unfinished_message_fails_the_demo() {
        let passing = report(&[1], &[], &[(1, 1)]);

        assert!(!Report { bad_signatures: 1, ..passing.clone() }.passed());
        assert!(!Report { unfinished: 1, ..passing }.passed());
    }

    #[test]
    fn the_table_names_some_duplicates_and_counts_the_rest() {
        let accepted: Vec<(u128, usize)> = (1..=7).map(|number| (number, 2)).collect();
        let text = report(&[1, 2, 3, 4, 5, 6, 7], &[], &accepted).to_string();

        assert!(text.contains(&format!("duplicates, by webhook-id:\n    {}\n", id(1))), "{text}");
        assert!(text.contains("and 2 more"), "{text}");
        assert!(!text.contains("lost, by"), "{text}");
    }

    #[test]
    fn the_best_second_may_begin_at_any_time() {
        let start = Instant::now();
        let at =
            |ms: &[u64]| ms.iter().map(|ms| start + Duration::from_millis(*ms)).collect::<Vec<_>>();

        assert_eq!(best_second(&[]), 0);
        assert_eq!(best_second(&at(&[0, 900, 1_000, 1_500, 1_899, 1_900, 5_000])), 4);
    }

    #[test]
    fn large_numbers_are_grouped() {
        assert_eq!([0, 999, 1_800, 1_234_567].map(number), ["0", "999", "1,800", "1,234,567"]);
    }
}
