//! Tells an outbox's delivery that its results can't be saved.
//!
//! During such a *stall*, the relay claims nothing and starts no call for that outbox. It ends once
//! the results that were kept meanwhile are saved.

use tokio::sync::watch;

/// Counts the writers that are stalled. Clones share the count.
#[derive(Clone, Default)]
pub struct Stall(watch::Sender<usize>);

/// Keeps delivery stalled until it is dropped.
pub struct StallGuard(Stall);

impl Stall {
    pub fn begin(&self) -> StallGuard {
        self.0.send_modify(|writers| *writers += 1);
        StallGuard(self.clone())
    }

    pub fn is_active(&self) -> bool {
        *self.0.borrow() > 0
    }

    pub async fn wait_for_start(&self) {
        self.0.subscribe().wait_for(|writers| *writers > 0).await.ok();
    }

    pub async fn wait_for_end(&self) {
        self.0.subscribe().wait_for(|writers| *writers == 0).await.ok();
    }
}

impl Drop for StallGuard {
    fn drop(&mut self) {
        self.0.0.send_modify(|writers| *writers -= 1);
    }
}
