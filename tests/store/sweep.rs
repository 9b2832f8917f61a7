//! Makes every operation of the store fail at its first step, then at its second, and so on, until
//! it completes. After each failure the message must be either unchanged or completely changed, and
//! a retry must complete the operation.
//!
//! On a server, a step is a number of bytes that are sent or received before the connection is cut.
//! On SQLite, a step is a system call that fails.

use std::time::Duration;

use outboxd_core::{Claim, MessageId, Reason, Transition};
use outboxd_fakes::Shortcuts as _;
use outboxd_store::{Finished, Notify, OutboxError, Selection, Store, StoreOptions};
use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::proxy::{Behavior, Proxy};
use outboxd_test_support::setting;

use crate::backend::{
    LAPSES_MAX, LEASE, TOPIC, TestStore, dead, draft, held, lane, retry, settlement,
};

/// The bytes between two cuts of a request and of a reply, unless `OUTBOXD_SWEEP_BYTES` sets both.
/// Requests are mostly SQL text, in which one place is like the next.
const BYTES_A_STEP: (u64, u64) = (701, 89);
/// More steps than any operation has.
const STEPS_MAX: u64 = 1_000;
/// The time that has passed since a lease began when it is renewed.
const PASSED: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    Claim,
    Renew,
    Deliver,
    Retry,
    DeadLetter,
    Release,
    Discard,
    RetryNow,
    Redrive,
    Purge,
    Pause,
    Resume,
    /// An operation that only reads.
    Read,
}

const OPERATIONS: [Operation; 13] = [
    Operation::Claim,
    Operation::Renew,
    Operation::Deliver,
    Operation::Retry,
    Operation::DeadLetter,
    Operation::Release,
    Operation::Discard,
    Operation::RetryNow,
    Operation::Redrive,
    Operation::Purge,
    Operation::Pause,
    Operation::Resume,
    Operation::Read,
];

/// One message that is ready for an operation, with its lease.
struct Case<'s> {
    store: &'s TestStore,
    operation: Operation,
    id: MessageId,
    claim: Option<Claim>,
}

impl<'s> Case<'s> {
    async fn prepare(store: &'s TestStore, operation: Operation) -> Case<'s> {
        use Operation::*;
        store.clear().await;
        let delay = if operation == RetryNow { Duration::from_secs(60) } else { Duration::ZERO };
        let id = store.publish_one(draft(TOPIC).delay(delay)).await;
        let is_claimed = !matches!(operation, Claim | Discard | RetryNow | Pause | Resume | Read);
        let claim = if is_claimed { Some(store.claim_one().await) } else { None };
        match (operation, &claim) {
            (Redrive, Some(claim)) => drop(store.settle_one(claim, dead()).await),
            (Purge, Some(claim)) => drop(store.settle_one(claim, Transition::Delivered).await),
            (Renew, _) => store.age(PASSED).await,
            (Resume, _) => drop(store.admin.pause(TOPIC).await.expect("pause")),
            _ => {}
        }
        Case { store, operation, id, claim }
    }

    async fn perform(&self, by: &Store) -> Result<(), OutboxError> {
        use Operation::*;
        let outbox = &by.outbox;
        let admin = &by.admin;
        let to = |transition: Transition| -> Vec<_> {
            self.claim.iter().map(|claim| settlement(claim, transition.clone())).collect()
        };
        let chosen = Selection::Ids(vec![self.id]);
        match self.operation {
            Claim => outbox.claim_oldest(&[lane(TOPIC, 1)], LEASE, LAPSES_MAX).await.map(drop),
            Renew => outbox
                .renew(&self.claim.iter().map(held).collect::<Vec<_>>(), LEASE)
                .await
                .map(drop),
            Deliver => outbox.settle(&to(Transition::Delivered)).await.map(drop),
            Retry => outbox.settle(&to(retry(LEASE))).await.map(drop),
            DeadLetter => outbox.settle(&to(dead())).await.map(drop),
            Release => {
                let error = "the relay stops".into();
                let released = Transition::Released {
                    after: Duration::ZERO,
                    reason: Reason::Interrupted,
                    error,
                };
                outbox.release(&to(released)).await.map(drop)
            }
            Discard => admin.discard(&chosen, 1).await.map(drop),
            RetryNow => admin.retry_now(&chosen, 1).await.map(drop),
            Redrive => admin.redrive(&chosen, 1, Duration::ZERO, Duration::ZERO).await.map(drop),
            Purge => admin.purge(Finished::Delivered, Duration::ZERO, 1).await.map(drop),
            Pause => admin.pause(TOPIC).await.map(drop),
            Resume => admin.resume(TOPIC).await.map(drop),
            Read => {
                outbox.due_topics().await?;
                admin.stats().await?;
                admin.show(self.id).await.map(drop)
            }
        }
    }

    /// Describes the visible state of the message in words that are the same in every run.
    async fn describe(&self) -> String {
        let topics = self.store.admin.stats().await.expect("stats");
        let is_paused = topics.iter().any(|topic| topic.paused);
        let Some(shown) = self.store.admin.show(self.id).await.expect("show") else {
            return "gone".into();
        };
        let row = shown.summary;
        // The time from publishing until the message is due, or its lease ends, in steps of 15
        // seconds. The rounding allows up to ten seconds more on a busy machine.
        let due = (row.available_at_ms - row.created_at_ms + 5_000) / 15_000 * 15;
        let reason = row.reason.unwrap_or_default();
        let entries = shown.history.len();
        format!(
            "{} {} {} {reason:?} {due} {entries} {is_paused}",
            row.state, row.attempts, row.lapses
        )
    }
}

#[derive(Debug, Default)]
struct Counts {
    /// Operations that succeeded in spite of the fault.
    unharmed: u32,
    /// Operations that failed and changed nothing.
    undone: u32,
    /// Operations that failed, but had changed everything.
    done: u32,
}

/// Performs `operation` repeatedly, each time with a new store. `disturb(Some(step))` makes it fail
/// at step 0, 1, 2 and so on, until it completes without a fault. `disturb(None)` removes the
/// fault, and returns true if it is known to have happened.
async fn sweep(
    store: &TestStore,
    by: &StoreOptions,
    operation: Operation,
    disturb: impl Fn(Option<u64>) -> bool,
    counts: &mut Counts,
) {
    let case = Case::prepare(store, operation).await;
    let before = case.describe().await;
    case.perform(&store.another_relay().await).await.expect("undisturbed it works");
    let after = case.describe().await;
    assert_eq!(
        before == after,
        operation == Operation::Read,
        "{operation:?} changes something: {before}"
    );

    for step in 0..STEPS_MAX {
        let case = Case::prepare(store, operation).await;
        // A new store each time includes the opening of its connection among the steps.
        let relay = Store::connect(by).await.expect("a store connects when it is asked something");
        disturb(Some(step));
        let result = case.perform(&relay).await;
        let is_disturbed = disturb(None);

        let at = format!("{operation:?}, step {step}, {result:?}");
        let seen = case.describe().await;
        if result.is_ok() {
            assert_eq!(seen, after, "{at}");
            if !is_disturbed {
                return;
            }
            counts.unharmed += 1;
            continue;
        }
        assert!(seen == before || seen == after, "{at}: {seen}, neither {before} nor {after}");
        *(if seen == before { &mut counts.undone } else { &mut counts.done }) += 1;
        let is_leased_to_nobody = operation == Operation::Claim && seen == after;
        if is_leased_to_nobody {
            store.age(LEASE).await;
        }
        let mut ended = before.clone();
        for _ in 0..if store.options.url.starts_with("sqlite") { 1 } else { 50 } {
            case.perform(&relay)
                .await
                .unwrap_or_else(|error| panic!("{at}: the second try: {error}"));
            ended = case.describe().await;
            // The server may not have noticed yet that the first connection is gone, so the second
            // try skips the row that it has locked.
            if ended != before || before == after {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let claimed_again = is_leased_to_nobody && ended.starts_with("processing 2 1 ");
        assert!(ended == after || claimed_again, "{at}: after a second try {ended}, not {after}");
    }
    panic!("{operation:?} does not complete in {STEPS_MAX} steps");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn on_postgres_an_operation_cut_off_anywhere_is_atomic_and_a_retry_completes_it() {
    let store = TestStore::postgres().await;
    let proxy = Proxy::for_postgres(TestPostgres::shared().socket_folder());
    let database =
        store.options.url.trim_start_matches("postgres:///").split('?').next().expect("a name");
    cut_everywhere(&store, &proxy, proxy.postgres_url(database)).await;
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn on_mysql_an_operation_cut_off_anywhere_is_atomic_and_a_retry_completes_it() {
    let store = TestStore::mysql().await;
    let proxy = Proxy::for_socket(TestMySql::shared().socket());
    cut_everywhere(&store, &proxy, TestMySql::url_through(&proxy, &store.options.url)).await;
}

async fn cut_everywhere(store: &TestStore, proxy: &Proxy, url: String) {
    let by = StoreOptions { url, notify: Notify::PollOnly, ..store.options.clone() };
    let (of_requests, of_replies) =
        setting("OUTBOXD_SWEEP_BYTES").map_or(BYTES_A_STEP, |bytes| (bytes, bytes));

    let mut counts = Counts::default();
    for operation in OPERATIONS {
        let requests: fn(u64) -> Behavior = |after_bytes| Behavior::SwallowRequests { after_bytes };
        let replies: fn(u64) -> Behavior = |after_bytes| Behavior::SwallowReplies { after_bytes };
        for (fashion, bytes) in [(requests, of_requests), (replies, of_replies)] {
            let disturb = |step: Option<u64>| {
                proxy.behave(
                    step.map_or(Behavior::Forward, |step| fashion(bytes / 2 + step * bytes)),
                );
                false
            };
            sweep(store, &by, operation, disturb, &mut counts).await;
        }
    }
    println!("{counts:?}");
    assert!(counts.undone > 0 && counts.done > 0, "{counts:?}");
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn on_sqlite_an_operation_whose_system_calls_fail_is_atomic_and_a_retry_completes_it() {
    use crate::sqlite_calls::{CALLS, SqliteCalls};

    let store = TestStore::sqlite().await;
    let calls = SqliteCalls::replace(store.options.url.trim_start_matches("sqlite:"));

    for call in CALLS {
        let mut counts = Counts::default();
        for operation in OPERATIONS {
            sweep(&store, &store.options, operation, |step| calls.fail(call, step), &mut counts)
                .await;
        }
        println!("{call:?}: {counts:?}");
        assert!(counts.undone + counts.unharmed > 0, "{call:?} never failed");
    }
}
