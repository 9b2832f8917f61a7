//! Compares what happened to each message of a round with the guarantees.
//!
//! No committed message may be lost, no rolled-back message may arrive (a *phantom*), and keys must
//! keep their order. Delivery is at least once, so duplicates are allowed, but only if a fault
//! explains them.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, SystemTime};

use uuid::Uuid;

use crate::database::DatabaseContents;
use crate::faults::{Fault, FaultKind};
use crate::producer::CommitResults;
use crate::sink::Delivery;
use crate::stage::lease;
use crate::verdict::{Cause, DeliveryList, Verdict};

/// The longest time from a target's response to the settle, on a loaded machine without faults. It
/// is a quarter of a lease, or 500 ms by default.
fn settled_within() -> Duration {
    lease() / 4
}

/// All observations of a round.
pub struct Evidence {
    pub commits: CommitResults,
    pub database: DatabaseContents,
    pub deliveries: Vec<Delivery>,
    pub faults: Vec<Fault>,
    /// Messages whose relay has logged that it lost the lease, or could not save the result.
    pub lost_leases: HashSet<Uuid>,
}

pub fn check(evidence: &Evidence) -> Verdict {
    let mut deliveries: HashMap<Uuid, Vec<&Delivery>> = HashMap::new();
    for delivery in &evidence.deliveries {
        deliveries.entry(delivery.id).or_default().push(delivery);
    }
    for of_one in deliveries.values_mut() {
        of_one.sort_by_key(|delivery| delivery.at);
    }
    let mut verdict = Verdict {
        messages: evidence.database.orders.len(),
        rolled_back: evidence.commits.rolled_back.len(),
        unknown: evidence.commits.unknown.len(),
        unknown_committed: evidence
            .commits
            .unknown
            .iter()
            .filter(|id| evidence.database.orders.contains(id))
            .count(),
        ..Verdict::default()
    };
    check_commits(evidence, &mut verdict);
    check_phantoms(evidence, &deliveries, &mut verdict);
    check_order(evidence, &deliveries, &mut verdict);
    check_runs(evidence, &mut verdict);

    let mut by_fault: HashMap<usize, usize> = HashMap::new();
    for id in &evidence.database.orders {
        check_message(
            evidence,
            *id,
            deliveries.get(id).map_or(&[], Vec::as_slice),
            &mut by_fault,
            &mut verdict,
        );
    }
    for (fault, count) in by_fault {
        let most =
            verdict.duplicates_max.entry(Cause::Fault(evidence.faults[fault].kind)).or_default();
        *most = count.max(*most);
    }
    for cause in [Cause::LeaseExpiry, Cause::NoResponse] {
        if let Some(count) = verdict.duplicates.get(&cause) {
            verdict.duplicates_max.insert(cause, *count);
        }
    }
    verdict
}

/// Checks that every confirmed commit left its business row in the database, and that no rollback
/// left a row.
fn check_commits(evidence: &Evidence, verdict: &mut Verdict) {
    for id in &evidence.commits.committed {
        if !evidence.database.orders.contains(id) {
            verdict.lost.push(format!(
                "{id}: its commit was answered, and the database has no trace of it"
            ));
        }
    }
    for id in &evidence.commits.rolled_back {
        if evidence.database.rows.contains_key(id) || evidence.database.orders.contains(id) {
            verdict.phantom.push(format!("{id}: it was rolled back, and is in the database"));
        }
    }
    for id in evidence.database.rows.keys().filter(|id| !evidence.database.orders.contains(id)) {
        verdict.phantom.push(format!("{id}: the outbox has it, and there is no such business row"));
    }
}

fn check_phantoms(
    evidence: &Evidence,
    deliveries: &HashMap<Uuid, Vec<&Delivery>>,
    verdict: &mut Verdict,
) {
    for id in deliveries.keys().filter(|id| !evidence.database.orders.contains(id)) {
        verdict.phantom.push(format!("{id}: it was delivered and never committed"));
    }
}

/// Checks that no message of an ordered key is sent before the previous one was settled. Both times
/// are from this machine's clock, and settle times are rounded to milliseconds.
fn check_order(
    evidence: &Evidence,
    deliveries: &HashMap<Uuid, Vec<&Delivery>>,
    verdict: &mut Verdict,
) {
    for pair in evidence.commits.in_order.values().flat_map(|of_key| of_key.windows(2)) {
        let settled = evidence.database.rows.get(&pair[0]).and_then(|row| row.delivered_at);
        let handed_over = deliveries.get(&pair[1]).and_then(|deliveries| deliveries.first());
        let (Some(settled), Some(handed_over)) = (settled, handed_over) else { continue };
        verdict.in_order += 1;
        if handed_over.at + Duration::from_millis(2) < settled {
            let earlier = pair[0];
            let later = pair[1];
            verdict.broken.push(format!(
                "{later}: handed over before {earlier}, the one before it of its key, was settled"
            ));
        }
    }
}

/// Checks that with `batch.runs`, no message is first accepted or settled before the previous one
/// of its key.
fn check_runs(evidence: &Evidence, verdict: &mut Verdict) {
    let accepted = evidence.deliveries.iter().enumerate().filter(|(_, it)| it.accepted);
    let first_accepted = HashMap::<_, _>::from_iter(accepted.rev().map(|(at, it)| (it.id, at)));
    let settled = |id| evidence.database.rows.get(id).and_then(|row| row.delivered_at);
    for [earlier, later] in evidence.commits.in_runs.values().flat_map(|ids| ids.array_windows()) {
        let (Some(first), Some(second)) = (first_accepted.get(earlier), first_accepted.get(later))
        else {
            continue;
        };
        verdict.in_one_batch +=
            usize::from(evidence.deliveries[*first].at == evidence.deliveries[*second].at);
        let is_settled_early = settled(later)
            .zip(settled(earlier))
            .is_some_and(|(later, earlier)| later + Duration::from_millis(2) < earlier);
        if second < first || is_settled_early {
            verdict
                .broken
                .push(format!("{later}: it overtook {earlier}, the one before it of its key"));
        }
    }
}

fn check_message(
    evidence: &Evidence,
    id: Uuid,
    deliveries: &[&Delivery],
    by_fault: &mut HashMap<usize, usize>,
    verdict: &mut Verdict,
) {
    let Some(row) = evidence.database.rows.get(&id) else {
        verdict.lost.push(format!("{id}: committed, and its row is gone"));
        return;
    };
    let accepted: Vec<&Delivery> =
        deliveries.iter().filter(|delivery| delivery.accepted).copied().collect();
    if row.state != "delivered" {
        verdict.lost.push(format!("{id}: still {} ({:?}) after the drain", row.state, row.reason));
        return;
    }
    if accepted.is_empty() {
        verdict.lost.push(format!("{id}: delivered as its row says, and the target never took it"));
        return;
    }
    if row.results.iter().rposition(|result| result == "delivered")
        != Some(row.results.len().wrapping_sub(1))
        || row.results.iter().filter(|result| *result == "delivered").count() != 1
    {
        verdict
            .broken
            .push(format!("{id}: something was settled after its success: {:?}", row.results));
    }

    // The attempt number rises with every claim, so a settle of a lower one came from a lost lease.
    if row.settled_attempt != Some(row.attempts) {
        let settled = row.settled_attempt;
        let attempts = row.attempts;
        verdict.broken.push(format!(
            "{id}: settled by attempt {settled:?}, though attempt {attempts} had the lease"
        ));
    }

    if accepted.len() == 1 {
        // Each attempt is either a request, or a lease that was lost before the request.
        match usize::try_from(row.attempts).is_ok_and(|attempts| attempts > deliveries.len()) {
            true => verdict.recovered += 1,
            false => verdict.ok += 1,
        }
    }
    for pair in accepted.windows(2) {
        match explain(evidence, id, pair[0], pair[1]) {
            Some(Explanation::Fault(index)) => {
                *by_fault.entry(index).or_default() += 1;
                *verdict
                    .duplicates
                    .entry(Cause::Fault(evidence.faults[index].kind))
                    .or_default() += 1;
            }
            Some(Explanation::LeaseExpiry) => {
                *verdict.duplicates.entry(Cause::LeaseExpiry).or_default() += 1
            }
            Some(Explanation::NoResponse) => {
                *verdict.duplicates.entry(Cause::NoResponse).or_default() += 1
            }
            None => verdict.unexplained.push(format!("{id}: {}", DeliveryList(&accepted))),
        }
    }
    if let Some(settled) = row.delivered_at {
        check_nothing_after(evidence, id, settled, &accepted, verdict);
    }
}

/// Checks that a settled message is never sent again. The exception is a relay that was paused
/// during the settle, which may still finish its call.
fn check_nothing_after(
    evidence: &Evidence,
    id: Uuid,
    settled: SystemTime,
    accepted: &[&Delivery],
    verdict: &mut Verdict,
) {
    for late in accepted.iter().filter(|delivery| delivery.at > settled + settled_within()) {
        if !evidence
            .faults
            .iter()
            .any(|fault| sender_just_resumed(fault, late) && fault.from <= settled)
        {
            verdict.broken.push(format!(
                "{id}: handed over again after it was settled: {}",
                DeliveryList(accepted)
            ));
        }
    }
}

enum Explanation {
    Fault(usize),
    LeaseExpiry,
    /// The target didn't respond within the plugin's timeout.
    NoResponse,
}

/// The shortest time without a response that explains a second call. A call's timeout is 10 s, and
/// its request needs a part of that to arrive.
const NO_RESPONSE_MIN: Duration = Duration::from_secs(9);

/// Finds out why a message was sent again after the target had accepted it. The possible reasons
/// are:
///
/// - A fault hit the first sender between its request and its settle.
/// - The second sender was paused when it should have sent its request, and sent it late.
/// - A relay logged that it had lost the lease.
/// - The target didn't respond in time.
fn explain(
    evidence: &Evidence,
    id: Uuid,
    first: &Delivery,
    second: &Delivery,
) -> Option<Explanation> {
    // A call without a response continues until its sender is gone.
    let settled_by =
        first.responded_at.map_or(second.at, |responded_at| responded_at + settled_within());
    let hit = |fault: &Fault| {
        fault.can_explain(first.incarnation) && fault.overlaps(first.at, settled_by)
    };
    let was_paused = |fault: &Fault| sender_just_resumed(fault, second) && fault.from <= first.at;
    let explaining =
        evidence.faults.iter().enumerate().filter(|(_, fault)| hit(fault) || was_paused(fault));
    // If several faults fit, prefer a kill, since the relay loses all of its results. Then prefer a
    // fault of this relay alone.
    let rank =
        |fault: &Fault| (fault.kind != FaultKind::Killed, fault.incarnation.is_none(), !hit(fault));
    if let Some((index, _)) = explaining.min_by_key(|(_, fault)| rank(fault)) {
        return Some(Explanation::Fault(index));
    }
    if evidence.lost_leases.contains(&id) {
        return Some(Explanation::LeaseExpiry);
    }
    let waited = second.at.duration_since(first.at).unwrap_or_default();
    (first.responded_at.is_none() && waited >= NO_RESPONSE_MIN).then_some(Explanation::NoResponse)
}

/// Returns whether `fault` is a pause from which the sender of `delivery` had just resumed.
fn sender_just_resumed(fault: &Fault, delivery: &Delivery) -> bool {
    fault.kind == FaultKind::Paused
        && fault.incarnation == Some(delivery.incarnation)
        && fault.overlaps(delivery.at, delivery.at)
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;
    use crate::database::Row;

    fn at(ms: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(1_000_000 + ms)
    }

    fn delivery(id: Uuid, incarnation: u32, ms: u64) -> Delivery {
        Delivery { id, incarnation, at: at(ms), responded_at: Some(at(ms + 10)), accepted: true }
    }

    fn fault(kind: FaultKind, incarnation: Option<u32>, from: u64, until: u64) -> Fault {
        Fault { kind, incarnation, from: at(from), until: at(until) }
    }

    /// One message, committed and delivered at 100 ms by process 1.
    fn delivered_once() -> (Uuid, Evidence) {
        let id = Uuid::from_u128(7);
        let row = Row {
            state: "delivered".into(),
            reason: None,
            attempts: 1,
            delivered_at: Some(at(120)),
            results: vec!["delivered".into()],
            settled_attempt: Some(1),
            history: "[]".into(),
        };
        let database = DatabaseContents { orders: [id].into(), rows: [(id, row)].into() };
        let commits = CommitResults { committed: vec![id], ..CommitResults::default() };
        let deliveries = vec![delivery(id, 1, 100)];
        (
            id,
            Evidence {
                commits,
                database,
                deliveries,
                faults: Vec::new(),
                lost_leases: HashSet::new(),
            },
        )
    }

    /// The message is delivered again by process 2, two seconds later, and settled only then.
    fn delivered_twice() -> (Uuid, Evidence) {
        let (id, mut evidence) = delivered_once();
        evidence.deliveries.push(delivery(id, 2, 2_100));
        evidence.database.rows.get_mut(&id).unwrap().delivered_at = Some(at(2_120));
        (id, evidence)
    }

    fn row(evidence: &mut Evidence, id: Uuid) -> &mut Row {
        evidence.database.rows.get_mut(&id).unwrap()
    }

    #[test]
    fn a_message_that_is_delivered_once_is_ok() {
        let (_, evidence) = delivered_once();

        let verdict = check(&evidence);

        assert!(verdict.is_clean(), "{verdict:?}");
        assert_eq!((verdict.ok, verdict.recovered, verdict.duplicates()), (1, 0, 0));
    }

    #[test]
    fn a_message_that_is_sent_before_its_predecessor_is_settled_is_out_of_order() {
        let handed_over_at = |ms| {
            let (first, mut evidence) = delivered_once();
            let second = Uuid::from_u128(8);
            let row = Row { delivered_at: Some(at(220)), ..row(&mut evidence, first).clone() };
            evidence.database.rows.insert(second, row);
            evidence.database.orders.insert(second);
            evidence.commits.in_order = [("key".to_owned(), vec![first, second])].into();
            evidence.deliveries.push(delivery(second, 2, ms));
            check(&evidence)
        };

        let sound = handed_over_at(120);
        let early = handed_over_at(110);
        assert!(sound.is_clean() && sound.in_order == 1, "{sound:?}");
        assert_eq!(early.broken.len(), 1);
    }

    #[test]
    fn a_message_of_a_run_that_is_accepted_or_settled_first_is_broken() {
        for (accepts_first, settled_at, broken) in
            [(false, 120, 0), (true, 120, 1), (false, 110, 1)]
        {
            let (first, mut evidence) = delivered_once();
            let second = Uuid::from_u128(8);
            let row =
                Row { delivered_at: Some(at(settled_at)), ..row(&mut evidence, first).clone() };
            evidence.database.rows.insert(second, row);
            evidence.database.orders.insert(second);
            evidence.commits.in_runs = [("key".to_owned(), vec![first, second])].into();
            evidence.deliveries.insert(usize::from(!accepts_first), delivery(second, 1, 100));

            let verdict = check(&evidence);

            assert_eq!((verdict.broken.len(), verdict.in_one_batch), (broken, 1));
        }
    }

    #[test]
    fn a_message_that_is_gone_or_stuck_or_never_arrived_is_lost() {
        let (id, mut gone) = delivered_once();
        gone.database.rows.remove(&id);
        let (id, mut stuck) = delivered_once();
        row(&mut stuck, id).state = "processing".into();
        let (_, mut unseen) = delivered_once();
        unseen.deliveries.clear();
        let (_, mut forgotten) = delivered_once();
        forgotten.database = DatabaseContents::default();
        forgotten.deliveries.clear();

        for evidence in [gone, stuck, unseen, forgotten] {
            assert_eq!(check(&evidence).lost.len(), 1);
        }
    }

    #[test]
    fn a_message_that_was_never_committed_is_a_phantom_if_it_arrives_or_is_stored() {
        let (id, mut delivered) = delivered_once();
        delivered.database = DatabaseContents::default();
        delivered.commits = CommitResults { rolled_back: vec![id], ..CommitResults::default() };
        let (id, mut stored) = delivered_once();
        stored.database.orders.clear();
        stored.deliveries.clear();
        stored.commits = CommitResults { unknown: vec![id], ..CommitResults::default() };

        for evidence in [delivered, stored] {
            assert_eq!(check(&evidence).phantom.len(), 1);
        }
    }

    #[test]
    fn a_duplicate_without_a_fault_is_unexplained() {
        let (_, evidence) = delivered_twice();

        assert_eq!(check(&evidence).unexplained.len(), 1);
    }

    #[test]
    fn only_a_fault_that_hit_the_sender_during_the_attempt_explains_a_duplicate() {
        let explained = [
            fault(FaultKind::Killed, Some(1), 105, 110),
            fault(FaultKind::Paused, Some(1), 300, 2_800),
            fault(FaultKind::DatabaseKilled, None, 115, 900),
            // The second sender claimed first, was paused, and then sent its request late.
            fault(FaultKind::Paused, Some(2), 50, 2_050),
        ];
        let unexplained = [
            fault(FaultKind::Killed, Some(2), 105, 110),
            fault(FaultKind::Killed, Some(1), 1_000, 1_010),
            fault(FaultKind::ShutDown, Some(1), 105, 110),
            fault(FaultKind::DatabaseKilled, None, 1_000, 1_900),
            fault(FaultKind::Paused, Some(2), 500, 2_050),
        ];

        for fault in explained {
            let (_, mut evidence) = delivered_twice();
            evidence.faults.push(fault.clone());
            let verdict = check(&evidence);
            assert_eq!(verdict.duplicates.get(&Cause::Fault(fault.kind)), Some(&1), "{fault:?}");
            assert_eq!(
                verdict.duplicates_max.get(&Cause::Fault(fault.kind)),
                Some(&1),
                "{fault:?}"
            );
            assert!(verdict.is_clean(), "{fault:?}");
        }
        for fault in unexplained {
            let (_, mut evidence) = delivered_twice();
            evidence.faults.push(fault.clone());
            assert_eq!(check(&evidence).unexplained.len(), 1, "{fault:?}");
        }
    }

    #[test]
    fn a_late_kill_explains_a_duplicate_if_the_call_was_still_in_flight() {
        let (_, mut evidence) = delivered_twice();
        evidence.deliveries[0].responded_at = None;
        evidence.faults.push(fault(FaultKind::Killed, Some(1), 1_800, 1_810));

        assert!(check(&evidence).is_clean());
    }

    #[test]
    fn a_missing_response_explains_a_duplicate_only_after_the_plugins_timeout() {
        let again_after = |waited: u64, responded_at| {
            let (id, mut evidence) = delivered_once();
            let asked = 100;
            let again = 100 + waited;
            evidence.deliveries = vec![delivery(id, 1, asked), delivery(id, 2, again)];
            evidence.deliveries[0].responded_at = responded_at;
            row(&mut evidence, id).delivered_at = Some(at(again + 20));
            check(&evidence).duplicates.get(&Cause::NoResponse).copied()
        };

        assert_eq!(again_after(10_000, None), Some(1));
        assert_eq!(again_after(10_000, Some(at(110))), None);
        assert_eq!(again_after(2_000, None), None);
    }

    #[test]
    fn a_delivery_after_the_settle_is_a_violation_even_after_a_kill() {
        let (id, mut evidence) = delivered_twice();
        evidence.faults.push(fault(FaultKind::Killed, Some(1), 105, 110));
        row(&mut evidence, id).delivered_at = Some(at(110));

        assert_eq!(check(&evidence).broken.len(), 1);
    }

    #[test]
    fn a_result_after_a_success_is_a_violation() {
        let (id, mut evidence) = delivered_once();
        row(&mut evidence, id).results = vec!["delivered".into(), "delivered".into()];

        assert_eq!(check(&evidence).broken.len(), 1);
    }

    #[test]
    fn a_result_from_a_lost_lease_is_a_violation() {
        let (id, mut evidence) = delivered_twice();
        evidence.faults.push(fault(FaultKind::Paused, Some(1), 105, 2_300));
        row(&mut evidence, id).attempts = 2;

        assert_eq!(check(&evidence).broken.len(), 1);
    }

    #[test]
    fn a_lease_lost_without_a_second_delivery_is_recovered() {
        let (id, mut evidence) = delivered_once();
        row(&mut evidence, id).attempts = 2;
        row(&mut evidence, id).settled_attempt = Some(2);

        let verdict = check(&evidence);

        assert!(verdict.is_clean(), "{verdict:?}");
        assert_eq!(verdict.recovered, 1);
    }
}
