//! Decides which component is compiled next, so that a small plugin never waits for a large one.

use std::sync::Arc;

use tokio::sync::watch;

/// A compilation starts while others are running only if each of them is at least this many times
/// as large. All of them together then need about a third more memory than the largest.
const SIZE_RATIO_MIN: usize = 4;

#[derive(Default)]
pub(super) struct CompileQueue(Arc<watch::Sender<Sizes>>);

/// The sizes of the components. Bytes.
#[derive(Default)]
struct Sizes {
    waiting: Vec<usize>,
    running: Vec<usize>,
}

impl Sizes {
    /// Returns whether this size is the smallest that waits, and much smaller than all that run.
    fn may_start(&self, size: usize) -> bool {
        self.waiting.iter().all(|other| size <= *other)
            && self.running.iter().all(|other| size * SIZE_RATIO_MIN <= *other)
    }
}

/// A place in the queue, until it is dropped.
pub(super) struct Permit {
    queue: Arc<watch::Sender<Sizes>>,
    size: usize,
    is_running: bool,
}

impl CompileQueue {
    /// Waits until a component of `size` bytes may be compiled.
    pub(super) async fn acquire(&self, size: usize) -> Permit {
        self.0.send_modify(|sizes| sizes.waiting.push(size));
        let mut permit = Permit { queue: self.0.clone(), size, is_running: false };
        let mut changes = self.0.subscribe();
        let start = |sizes: &mut Sizes| {
            let may_start = sizes.may_start(size);
            if may_start {
                remove_one(&mut sizes.waiting, size);
                sizes.running.push(size);
            }
            may_start
        };
        while !self.0.send_if_modified(start) {
            changes.changed().await.expect("the queue has the sender");
        }
        permit.is_running = true;
        permit
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.queue.send_modify(|sizes| {
            remove_one(
                if self.is_running { &mut sizes.running } else { &mut sizes.waiting },
                self.size,
            )
        });
    }
}

fn remove_one(sizes: &mut Vec<usize>, size: usize) {
    if let Some(at) = sizes.iter().position(|other| *other == size) {
        sizes.swap_remove(at);
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, poll};

    use super::*;

    #[tokio::test]
    async fn a_small_component_starts_at_once_and_the_others_follow_by_size() {
        let queue = CompileQueue::default();
        let running = queue.acquire(100).await;
        let mut waiting = [90, 80, 70].map(|size| queue.acquire(size).boxed());
        for acquire in &mut waiting {
            assert!(poll!(acquire).is_pending());
        }
        let [mut larger, smaller, cancelled] = waiting;

        assert!(queue.acquire(25).now_or_never().is_some());
        drop((running, cancelled));

        assert!(poll!(&mut larger).is_pending());
        assert!(poll!(smaller).is_ready());
        assert!(poll!(larger).is_ready());
    }
}
