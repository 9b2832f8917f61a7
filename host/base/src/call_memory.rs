//! Makes calls wait for memory. The pure [`Ledger`] decides, and this module measures and waits.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::future::{BoxFuture, Either, select};
use outboxd_core::machine::{
    CallId, Decision, EndCause, Ledger, MemoryBudget, PluginId, Purpose, Request, Shortage,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tracing::warn;

use crate::problems::{Report, Reports};
use crate::queue_time::QueueTime;

/// A waiting call asks again at this interval, because memory also becomes free without a call
/// ending.
const ASK_INTERVAL: Duration = Duration::from_millis(100);
/// While calls wait, what no call uses is freed at least at this interval.
const FREE_INTERVAL: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(600);
/// A wait of this length is listed among the relay's problems.
const LONG_WAIT: Duration = Duration::from_secs(60);

/// The memory for all calls of a process.
pub struct SharedMemory {
    budget: MemoryBudget,
    /// Returns how many bytes are left.
    measure: Box<dyn Fn() -> Option<u64> + Send + Sync>,
    /// Starts freeing idle instances and unused pages. The future only waits until that is done.
    free_unused: Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>,
    state: Mutex<State>,
}

struct State {
    ledger: Ledger,
    /// Wakes each call that has waited.
    wakers: HashMap<CallId, Arc<Notify>>,
    freed_at: Option<Instant>,
    /// When each plugin's wait was last logged.
    warned_at: HashMap<Arc<str>, Instant>,
}

/// Whose calls wait for each other, and share a part of the reserve: those of one plugin version.
pub struct MemoryUser {
    plugin: Arc<str>,
    id: PluginId,
}

impl MemoryUser {
    pub fn new(plugin: &str) -> MemoryUser {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        MemoryUser { plugin: plugin.into(), id: COUNT.fetch_add(1, Relaxed) }
    }
}

/// One call's part of the memory. Clones share it.
#[derive(Clone)]
pub struct CallMemory(Arc<Account>);

struct Account {
    shared: Arc<SharedMemory>,
    id: CallId,
    plugin: Arc<str>,
    /// Extends the call's deadline.
    queue_time: QueueTime,
    waited: Mutex<Duration>,
    error: OnceLock<OutOfMemory>,
    is_unwanted: Box<dyn Fn() -> bool + Send + Sync>,
}

/// Frees a call's memory when it is dropped. Clones of its [`CallMemory`] may live on in an idle
/// instance.
pub struct OpenCall(CallMemory);

/// The error that ends a call's wait for memory, and the call.
#[derive(Clone, Copy, Debug)]
pub enum OutOfMemory {
    /// `limit` is the machine's, in bytes.
    Ended {
        cause: EndCause,
        limit: u64,
    },
    Unwanted,
}

impl SharedMemory {
    pub fn new(
        budget: MemoryBudget,
        measure: impl Fn() -> Option<u64> + Send + Sync + 'static,
        free_unused: impl Fn() -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) -> Arc<SharedMemory> {
        let mut ledger = Ledger::new(budget, now());
        // No compiler runs yet, so this shows the most that a call can get.
        ledger.set_left(measure(), now());
        Arc::new(SharedMemory {
            budget,
            measure: Box::new(measure),
            free_unused: Box::new(free_unused),
            state: Mutex::new(State {
                ledger,
                wakers: HashMap::new(),
                freed_at: None,
                warned_at: HashMap::new(),
            }),
        })
    }

    /// Adds a call. `upload_max` is the limit of its request bodies, in bytes. Once the call
    /// `is_unwanted`, it ends instead of waiting, unless it has had effects.
    pub fn open(
        self: &Arc<Self>,
        user: &MemoryUser,
        message_bytes: usize,
        upload_max: u64,
        queue_time: QueueTime,
        is_unwanted: impl Fn() -> bool + Send + Sync + 'static,
    ) -> OpenCall {
        OpenCall(CallMemory(Arc::new(Account {
            shared: self.clone(),
            id: self.state.lock().ledger.open(user.id, message_bytes as u64, upload_max),
            plugin: user.plugin.clone(),
            queue_time,
            waited: Mutex::default(),
            error: OnceLock::new(),
            is_unwanted: Box::new(is_unwanted),
        })))
    }

    /// See [`Ledger::room_for_claims`].
    pub fn room_for_claims(&self, user: &MemoryUser) -> Option<u64> {
        self.measured_state(false, now()).ledger.room_for_claims(user.id)
    }

    fn measured_state(&self, is_outdated: bool, now: Instant) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        if is_outdated || state.ledger.needs_measurement(now) {
            state.ledger.set_left((self.measure)(), now);
        }
        state
    }

    fn describe_wait(&self, plugin: &str) -> String {
        format!(
            "calls of plugin {plugin} wait for memory, of which the relay has {} MiB; to run more at once, {}",
            self.budget.limit >> 20,
            Shortage::Memory.advice()
        )
    }
}

impl State {
    /// Lets the calls that go next ask again. One that succeeds wakes those behind it.
    fn wake(&self) {
        if !self.wakers.is_empty() {
            let next = self.ledger.next_to_ask();
            next.filter_map(|id| self.wakers.get(&id)).for_each(|waker| waker.notify_one());
        }
    }
}

impl CallMemory {
    /// Waits until the call may hold `bytes` more. `has_effects` says whether it may have changed
    /// something outside the relay by now.
    pub async fn take(
        &self,
        purpose: Purpose,
        bytes: usize,
        has_effects: impl Fn() -> bool,
    ) -> Result<(), OutOfMemory> {
        let Account { shared, id, queue_time, waited, error, is_unwanted, .. } = &*self.0;
        let noted = |cause| *error.get_or_init(|| cause);
        let mut waiting = None;
        let mut freeing = None;
        let mut is_after_freeing = false;
        loop {
            let asked_at = now();
            let bytes = bytes as u64;
            let request = Request { purpose, bytes, has_effects: has_effects(), is_after_freeing };
            let decision = shared
                .measured_state(is_after_freeing, asked_at)
                .ledger
                .ask(*id, request, asked_at);
            let must_free = match decision {
                Decision::Granted => return Ok(()),
                Decision::End(cause) => {
                    return Err(noted(OutOfMemory::Ended { cause, limit: shared.budget.limit }));
                }
                Decision::FreeUnused => true,
                Decision::Wait => false,
            };
            let waiting = waiting.get_or_insert_with(|| Waiting::start(&self.0, asked_at));
            is_after_freeing = false;
            if must_free {
                // Another call may end meanwhile, so that this one needn't wait for it.
                let freed = freeing.get_or_insert_with(&shared.free_unused);
                let woken = pin!(waiting.waker.notified());
                is_after_freeing = matches!(
                    queue_time.count_in_steps(select(freed, woken)).await,
                    Either::Left(_)
                );
                freeing.take_if(|_| is_after_freeing);
            } else {
                freeing = None;
                waiting.note(request, asked_at);
                let woken = tokio::time::timeout(ASK_INTERVAL, waiting.waker.notified());
                queue_time.count_in_steps(woken).await.ok();
            }
            *waited.lock() += now() - asked_at;
            if is_unwanted() && !has_effects() {
                return Err(noted(OutOfMemory::Unwanted));
            }
        }
    }

    /// Counts the host's copy of a request body.
    pub fn add_request_body(&self, bytes: usize) {
        self.0.shared.state.lock().ledger.add_request_body(self.0.id, bytes as u64);
    }

    /// Returns how long the call has waited for memory.
    pub fn waited(&self) -> Duration {
        *self.0.waited.lock()
    }

    /// Returns the first error of [`CallMemory::take`].
    pub fn error(&self) -> Option<OutOfMemory> {
        self.0.error.get().copied()
    }
}

/// A call's wait. It ends when this is dropped, whether the call got its memory or not.
struct Waiting<'a> {
    account: &'a Account,
    since: Instant,
    waker: Arc<Notify>,
    problem: Option<Report>,
}

impl Waiting<'_> {
    fn start(account: &Account, since: Instant) -> Waiting<'_> {
        let mut state = account.shared.state.lock();
        let waker = state.wakers.entry(account.id).or_default().clone();
        // The relay's oldest call may have been waiting for this one to finish.
        state.wake();
        Waiting { account, since, waker, problem: None }
    }

    /// Does what is due while calls wait: freeing memory, logging, and listing a problem.
    fn note(&mut self, request: Request, now: Instant) {
        let Account { shared, id, plugin, .. } = self.account;
        if now >= self.since + LONG_WAIT && self.problem.is_none() {
            let problem = self.problem.insert(Reports::of_process().add("memory"));
            problem.set(Some(shared.describe_wait(plugin)));
        }
        let is_due = |last: Option<&Instant>, interval| last.is_none_or(|at| now >= *at + interval);
        let mut state = shared.state.lock();
        // Only a request after freeing can make another call end.
        if request.is_after_freeing {
            state.freed_at = Some(now);
            let others = state.ledger.next_to_ask().filter(|other| other != id);
            others.filter_map(|id| state.wakers.get(&id)).for_each(|waker| waker.notify_one());
        }
        if is_due(state.warned_at.get(plugin), WARNING_INTERVAL) {
            state.warned_at.insert(plugin.clone(), now);
            warn!(%plugin, "{}", shared.describe_wait(plugin));
        }
        if is_due(state.freed_at.as_ref(), FREE_INTERVAL) {
            state.freed_at = Some(now);
            drop(state);
            drop((shared.free_unused)());
        }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut state = self.account.shared.state.lock();
        state.ledger.stop_waiting(self.account.id);
        state.wakers.remove(&self.account.id);
        state.wake();
    }
}

impl OpenCall {
    pub fn memory(&self) -> &CallMemory {
        &self.0
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        let Account { shared, id, .. } = &*self.0.0;
        let mut state = shared.state.lock();
        state.ledger.close(*id);
        state.wake();
    }
}

impl OutOfMemory {
    pub fn cause(self) -> Option<EndCause> {
        match self {
            OutOfMemory::Ended { cause, .. } => Some(cause),
            OutOfMemory::Unwanted => None,
        }
    }
}

impl std::fmt::Display for OutOfMemory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let OutOfMemory::Ended { cause, limit } = self else {
            return f.write_str(
                "the relay stopped, or the plugin was replaced, while the call waited for memory",
            );
        };
        let limit = limit >> 20;
        let advice = Shortage::Memory.advice();
        match cause {
            EndCause::TooLarge { needs } | EndCause::NoRoom { needs } => write!(
                f,
                "the relay's limit of memory, {limit} MiB, leaves no room for a call that needs at least {} MiB; {advice}",
                needs.div_ceil(1 << 20)
            ),
            EndCause::MadeRoom => write!(
                f,
                "the call made room for others within the relay's limit of memory, {limit} MiB; to run more at once, {advice}"
            ),
        }
    }
}

impl std::error::Error for OutOfMemory {}

fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, poll};
    use outboxd_core::machine::{Budget, Machine, Requested};
    use tokio::time::{sleep, timeout};

    use super::*;

    const MIB: usize = 1 << 20;

    /// 512 MiB, of which only `left` bytes are free until unused memory is freed.
    fn memory(left: usize) -> Arc<SharedMemory> {
        let machine = Machine { memory: Some(512 << 20), ..crate::platform::machine() };
        let left = Arc::new(AtomicU64::new(left as u64));
        let measured = left.clone();
        SharedMemory::new(
            Budget::of(machine, Requested::default()).memory,
            move || Some(measured.load(Relaxed)),
            move || {
                left.store(480 << 20, Relaxed);
                async {}.boxed()
            },
        )
    }

    fn take(call: &OpenCall, mebibytes: usize) -> impl Future<Output = bool> {
        call.memory().take(Purpose::Instance, mebibytes * MIB, || false).map(|taken| taken.is_ok())
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_continues_when_another_ends_and_its_wait_extends_the_deadline() {
        let memory = memory(480 * MIB);
        let user = MemoryUser::new("a");
        let queue_time = QueueTime::default();
        let first = memory.open(&user, 0, 0, QueueTime::default(), || false);
        let second = memory.open(&user, 0, 0, queue_time.clone(), || false);
        assert!(take(&first, 200).await);
        let end_first = async {
            sleep(Duration::from_millis(60_050)).await;
            drop(first);
        };

        let (is_granted, ()) = tokio::join!(take(&second, 200), end_first);

        assert!(is_granted);
        assert_eq!(queue_time.total(), Duration::from_millis(60_050));
        assert_eq!(second.memory().waited(), queue_time.total());
    }

    #[tokio::test(start_paused = true)]
    async fn an_unwanted_call_stops_waiting_unless_it_has_had_effects() {
        let memory = memory(480 * MIB);
        let user = MemoryUser::new("a");
        let _oldest = memory.open(&user, 0, 0, QueueTime::default(), || false);
        let call = memory.open(&user, 0, 0, QueueTime::default(), || true);
        let wait = |has_effects| {
            let taken = call.memory().take(Purpose::Growth, 300 * MIB, move || has_effects);
            timeout(Duration::from_secs(60), taken)
        };

        assert!(matches!(wait(false).await, Ok(Err(OutOfMemory::Unwanted))));
        assert!(wait(true).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn unused_memory_is_freed_for_a_waiting_call() {
        let memory = memory(100 * MIB);
        let user = MemoryUser::new("a");
        let _oldest = memory.open(&user, 0, 0, QueueTime::default(), || false);
        let call = memory.open(&user, 0, 0, QueueTime::default(), || false);

        assert_eq!(timeout(Duration::from_secs(1), take(&call, 50)).await, Ok(true));
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_of_a_minute_is_a_problem_until_it_ends() {
        let memory = memory(480 * MIB);
        let user = MemoryUser::new("starved");
        let _oldest = memory.open(&user, 0, 0, QueueTime::default(), || false);
        let call = memory.open(&user, 0, 0, QueueTime::default(), || false);
        let is_listed = || {
            let problems = Reports::of_process().current();
            problems.iter().any(|(kind, text)| *kind == "memory" && text.contains("starved"))
        };
        let mut wait = Box::pin(take(&call, 300));

        assert!(timeout(Duration::from_secs(59), &mut wait).await.is_err() && !is_listed());
        assert!(timeout(Duration::from_secs(2), &mut wait).await.is_err() && is_listed());
        drop(wait);

        assert!(!is_listed());
    }

    #[tokio::test(start_paused = true)]
    async fn an_abandoned_wait_neither_blocks_claims_nor_extends_the_deadline_for_long() {
        let memory = memory(480 * MIB);
        let user = MemoryUser::new("a");
        let queue_time = QueueTime::default();
        let _oldest = memory.open(&user, 0, 0, QueueTime::default(), || false);
        let call = memory.open(&user, 0, 0, queue_time.clone(), || false);
        let mut wait = Box::pin(take(&call, 300));

        assert!(poll!(&mut wait).is_pending());
        sleep(Duration::from_secs(60)).await;
        assert!(poll!(&mut wait).is_pending());
        assert_eq!(memory.room_for_claims(&user), None);
        drop(wait);

        assert!(memory.room_for_claims(&user).is_some());
        assert_eq!(queue_time.total(), Duration::from_secs(1));
    }
}
