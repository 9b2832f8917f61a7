//! The thread pools that run guests, separate from the relay's own runtime.

use std::future::{Future, poll_fn};
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use futures::FutureExt;
use futures::task::AtomicWaker;
use outboxd_base::platform;
use outboxd_core::safe_text;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio_util::task::AbortOnDropHandle;

use super::cpu::CpuMeter;

/// The `nice` value of the background threads, which gives each a third of the CPU time of a normal
/// one. With less, long calls starve on a machine that other programs keep busy.
const BACKGROUND_NICE: i32 = 5;

tokio::task_local! {
    /// Set within [`while_loading`].
    static LOADING: ();
}

/// Runs `load`, the loading of a plugin, so that its long calls keep their normal priority. On a
/// busy host they would otherwise starve, while messages wait for the plugin.
pub(crate) async fn while_loading<F: Future>(load: F) -> F::Output {
    LOADING.scope((), load).await
}

/// Guests have their own threads, so that a CPU-bound guest never delays a lease renewal. A whole
/// attempt runs there, which avoids switching threads for each call.
///
/// Every call starts on the foreground threads. One that uses much CPU time moves to the
/// low-priority background threads, so that it barely delays short calls, the relay, or a database
/// on the same machine.
pub(crate) struct GuestThreads {
    /// `None` only during drop.
    runtimes: Option<Runtimes>,
}

struct Runtimes {
    foreground: Runtime,
    background: Runtime,
    /// Replaces `background` within [`while_loading`], and has half as many threads.
    loading: Runtime,
}

impl GuestThreads {
    /// Starts the three runtimes. The foreground and the background one get `threads` threads each.
    pub(crate) fn start(threads: usize) -> std::io::Result<GuestThreads> {
        check_room_for(2 * threads + threads.div_ceil(2))?;
        // A guest can hold its thread for a whole epoch tick, so tokio's default of checking timers
        // and I/O every 61 polls is too slow. Checking every second poll would cost a webhook 10%
        // more. The global queue, in which calls from other threads arrive, is checked before every
        // poll.
        let foreground = Builder::new_multi_thread()
            .worker_threads(threads)
            .thread_name("guests")
            .enable_all()
            .event_interval(16)
            .global_queue_interval(1)
            .build()?;
        // This runtime has no timer or I/O driver. Calls keep using those of the foreground
        // runtime.
        let background = Builder::new_multi_thread()
            .worker_threads(threads)
            .thread_name("guests-patient")
            .global_queue_interval(1)
            .on_thread_start(|| {
                // If this fails, long calls run at normal priority.
                platform::lower_thread_priority(BACKGROUND_NICE).ok();
            })
            .build()?;
        let loading = Builder::new_multi_thread()
            .worker_threads(threads.div_ceil(2))
            .thread_name("guests-loading")
            .global_queue_interval(1)
            .build()?;
        Ok(GuestThreads { runtimes: Some(Runtimes { foreground, background, loading }) })
    }

    /// Returns the runtime on which calls start. A call that is made from it does not switch
    /// threads.
    pub(crate) fn foreground_handle(&self) -> Handle {
        self.runtimes().foreground.handle().clone()
    }

    /// Runs the call that `build_call` returns to completion, measured by `cpu`. Dropping the
    /// future aborts the call. An error is a panic's message.
    pub(crate) async fn run<F>(
        &self,
        cpu: Arc<CpuMeter>,
        build_call: impl FnOnce(Arc<CpuMeter>) -> F,
    ) -> Result<F::Output, String>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let Runtimes { foreground, background, loading } = self.runtimes();
        let mut work = Some(pin_in_place(|| build_call(cpu.clone())));
        // Runs the call on the foreground threads. It returns `Ok` with the output, or `Err` with
        // the unfinished call once that has used enough CPU time to move to the background.
        let foreground_part = poll_fn(move |cx| {
            // `work` is taken only when this returns `Ready`, after which it is not polled.
            let Some(running) = &mut work else { return Poll::Pending };
            match running.as_mut().poll(cx) {
                Poll::Ready(output) => Poll::Ready(Ok(output)),
                Poll::Pending if cpu.is_long() => Poll::Ready(Err((work.take(), cpu.clone()))),
                Poll::Pending => Poll::Pending,
            }
        });
        let foreground_part = AssertUnwindSafe(foreground_part).catch_unwind();
        let is_on_foreground =
            Handle::try_current().is_ok_and(|current| current.id() == foreground.handle().id());
        let foreground_result = if is_on_foreground {
            foreground_part.await
        } else {
            AbortOnDropHandle::new(foreground.spawn(foreground_part))
                .await
                .map_err(|error| error.to_string())?
        };
        let (work, cpu) = match foreground_result.map_err(|panic| panic_text(panic.as_ref()))? {
            Ok(output) => return Ok(output),
            Err(unfinished) => unfinished,
        };

        // Move the rest of the call to the threads for long calls. It waits for a core until they
        // poll it.
        cpu.start_waiting();
        let waker = Arc::new(MeteredWaker { cpu, task: AtomicWaker::new() });
        let background_part =
            BackgroundCall { work, waker, foreground: foreground.handle().clone() };
        let is_loading = LOADING.try_get().is_ok();
        let runtime = if is_loading { loading } else { background };
        AbortOnDropHandle::new(runtime.spawn(background_part))
            .await
            .map_err(|error| error.to_string())
    }

    fn runtimes(&self) -> &Runtimes {
        self.runtimes.as_ref().expect("taken only when this is dropped")
    }
}

/// Fails unless this many more threads can run at once. Tokio would panic, or continue with fewer.
fn check_room_for(threads: usize) -> std::io::Result<()> {
    let lock = parking_lot::RwLock::new(());
    std::thread::scope(|scope| {
        let blocks_threads = lock.write();
        let start = |_| std::thread::Builder::new().spawn_scoped(scope, || drop(lock.read()));
        let started: std::io::Result<Vec<_>> = (0..threads).map(start).collect();
        drop(blocks_threads);
        // The scope alone wouldn't wait until the threads have exited.
        started?.into_iter().for_each(|thread| drop(thread.join()));
        Ok(())
    })
}

/// Builds a future directly on the heap. `Box::pin` would build it on the stack and copy it, and a
/// call's future is several kilobytes large.
pub(super) fn pin_in_place<F>(build: impl FnOnce() -> F) -> Pin<Box<F>> {
    Box::into_pin(Box::write(Box::new_uninit(), build()))
}

/// The remainder of a call on the background threads. It enters the foreground runtime when it is
/// polled or dropped, so that its timers and tasks are registered there.
struct BackgroundCall<F> {
    /// `None` only during drop.
    work: Option<Pin<Box<F>>>,
    waker: Arc<MeteredWaker>,
    foreground: Handle,
}

/// Records when a call is woken. From then on it no longer waits for its target, but for a core
/// that other long calls are using.
struct MeteredWaker {
    cpu: Arc<CpuMeter>,
    task: AtomicWaker,
}

impl Wake for MeteredWaker {
    fn wake(self: Arc<Self>) {
        self.cpu.start_waiting();
        self.task.wake();
    }
}

impl<F: Future> Future for BackgroundCall<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let BackgroundCall { work, waker, foreground } = &mut *self;
        waker.task.register(cx.waker());
        waker.cpu.stop_waiting();
        let _foreground = foreground.enter();
        match work {
            Some(work) => work.as_mut().poll(&mut Context::from_waker(&Waker::from(waker.clone()))),
            None => Poll::Pending,
        }
    }
}

impl<F> Drop for BackgroundCall<F> {
    fn drop(&mut self) {
        let _foreground = self.foreground.enter();
        self.work = None;
    }
}

impl Drop for GuestThreads {
    fn drop(&mut self) {
        // Dropping a runtime blocks on its threads, which panics inside another runtime.
        if let Some(Runtimes { foreground, background, loading }) = self.runtimes.take() {
            loading.shutdown_background();
            background.shutdown_background();
            foreground.shutdown_background();
        }
    }
}

/// The message of a panic.
pub(crate) fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_string());
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    safe_text(&text.unwrap_or_else(|| "no message".into()), 1 << 10)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread;
    use std::time::Duration;

    use outboxd_egress::CpuWait;
    use tokio::runtime::Id;
    use tokio::sync::Notify;

    use super::*;

    /// Reports the runtime in which it is dropped.
    struct ReportsDrop(mpsc::Sender<Id>);

    impl Drop for ReportsDrop {
        fn drop(&mut self) {
            self.0.send(Handle::current().id()).ok();
        }
    }

    #[tokio::test]
    async fn a_call_requested_on_the_guests_threads_stays_there_and_may_be_the_last_to_hold_them() {
        let threads = GuestThreads::start(1).unwrap();

        let caller = threads.foreground_handle().spawn(async move {
            let asked_on = thread::current().id();
            let ran_on = threads.run(meter(), |_| async { thread::current().id() }).await;
            drop(threads);
            (asked_on, ran_on)
        });

        let (asked_on, ran_on) = caller.await.unwrap();
        assert_eq!(ran_on, Ok(asked_on));
    }

    #[tokio::test]
    async fn a_panic_is_an_error_wherever_the_call_was_requested() {
        let threads = Arc::new(GuestThreads::start(1).unwrap());
        let panics = |_| async { panic!("the host is wrong") };

        let from_elsewhere = threads.run(meter(), panics).await;
        let there = threads.clone();
        let from_there = threads
            .foreground_handle()
            .spawn(async move { there.run(meter(), panics).await })
            .await
            .unwrap();

        assert_eq!(from_elsewhere, Err::<(), _>("the host is wrong".into()));
        assert_eq!(from_there, Err("the host is wrong".into()));
    }

    #[tokio::test]
    async fn long_work_has_a_low_priority_unless_it_loads_a_plugin() {
        let threads = GuestThreads::start(1).unwrap();
        let work = |cpu: Arc<CpuMeter>| async move {
            cpu.measure(std::pin::pin!(async { while !cpu.is_long() {} })).await;
            tokio::task::yield_now().await;
            thread::current().name().unwrap().to_owned()
        };

        assert_eq!(threads.run(meter(), work).await.unwrap(), "guests-patient");
        assert_eq!(while_loading(threads.run(meter(), work)).await.unwrap(), "guests-loading");
    }

    #[tokio::test]
    async fn a_long_call_that_is_woken_behind_another_waits_for_a_core() {
        const BUSY: Duration = Duration::from_millis(50);
        let threads = GuestThreads::start(1).unwrap();
        let background = threads.runtimes().background.handle().clone();

        let call = threads.run(meter(), |cpu| async move {
            cpu.measure(std::pin::pin!(async { while !cpu.is_long() {} })).await;
            tokio::task::yield_now().await;
            let before = cpu.waited();
            let (respond, response) = tokio::sync::oneshot::channel();
            background.spawn(async move {
                respond.send(()).unwrap();
                thread::sleep(BUSY);
            });
            response.await.unwrap();
            cpu.waited() - before
        });

        assert!(call.await.unwrap() >= BUSY);
    }

    fn meter() -> Arc<CpuMeter> {
        CpuMeter::new(Duration::from_secs(1))
    }

    #[tokio::test]
    async fn an_aborted_long_call_is_dropped_in_the_foreground_runtime() {
        let threads = GuestThreads::start(1).unwrap();
        let (reports, reported) = mpsc::channel();
        let is_in_background = Arc::new(Notify::new());
        let notify_in_background = is_in_background.clone();
        let call = threads.run(meter(), |cpu| async move {
            let _reports = ReportsDrop(reports);
            let meter = cpu.clone();
            cpu.measure(std::pin::pin!(async move { while !meter.is_long() {} })).await;
            tokio::task::yield_now().await;
            notify_in_background.notify_one();
            std::future::pending::<()>().await
        });

        tokio::select! {
            ended = call => panic!("it ended: {ended:?}"),
            () = is_in_background.notified() => {}
        }

        let dropped_in = reported.recv_timeout(Duration::from_secs(10)).unwrap();
        assert_eq!(dropped_in, threads.runtimes().foreground.handle().id());
    }
}
