//! The connections of one version between two requests.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout_at};

use super::connection::Connection;
use super::destination::Destination;

/// A connection that was idle for longer is closed.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// A plugin that runs more calls at once than this opens connections again and again.
const IDLE_PER_HOST_MAX: usize = 128;
/// Connections that are too old, or that their target has closed, give their files back this often.
const SWEEP_EVERY: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Pool(Mutex<Idle>);

#[derive(Default)]
struct Idle {
    /// The last connection is the newest.
    connections: HashMap<Destination, Vec<(Instant, Connection)>>,
    is_swept: bool,
}

impl Pool {
    /// The connection that was used last. Its target may have closed it since.
    pub(super) fn take(&self, destination: &Destination) -> Option<Connection> {
        self.0.lock().connections.get_mut(destination)?.pop().map(|(_, connection)| connection)
    }

    /// Takes a connection back after its upload and the head of the response. Most bodies come with their head; a task carries the
    /// others, until the call `ends`.
    pub(super) fn put_back(self: &Arc<Self>, destination: Destination, mut connection: Connection, ends: Instant) {
        if connection.is_idle() {
            self.keep(destination, connection);
        } else if !connection.is_closed() {
            let pool = self.clone();
            tokio::spawn(async move {
                if timeout_at(ends, connection.finish()).await.is_ok() && connection.is_idle() {
                    pool.keep(destination, connection);
                }
            });
        }
    }

    fn keep(self: &Arc<Self>, destination: Destination, connection: Connection) {
        let mut idle = self.0.lock();
        let others = idle.connections.entry(destination).or_default();
        if connection.may_be_kept() && others.len() < IDLE_PER_HOST_MAX {
            others.push((Instant::now(), connection));
        }
        if !std::mem::replace(&mut idle.is_swept, true) {
            tokio::spawn(sweep_until_empty(Arc::downgrade(self)));
        }
    }

    /// Answers whether any connection is left.
    fn sweep(&self) -> bool {
        let mut idle = self.0.lock();
        idle.connections.retain(|_, connections| {
            connections.retain_mut(|(since, connection)| since.elapsed() < IDLE_MAX && connection.is_idle());
            !connections.is_empty()
        });
        idle.is_swept = !idle.connections.is_empty();
        idle.is_swept
    }
}

async fn sweep_until_empty(pool: Weak<Pool>) {
    loop {
        sleep(SWEEP_EVERY).await;
        if !pool.upgrade().is_some_and(|pool| pool.sweep()) {
            return;
        }
    }
}
