//! The portal's limits on connections, sizes and rates. Behind a proxy all customers share one
//! address, so rates count by tenant. Each relay counts for itself.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use super::failure::Failure;
use crate::server::Limits;

pub const SERVER: Limits = Limits {
    connections_max: 256,
    connections_per_peer_max: 256,
    head_bytes_max: 32 << 10,
    close_timeout: Duration::from_secs(30),
};

pub const BODY_BYTES_MAX: usize = 64 << 10;
pub const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// The most requests of one tenant that are being read, wait or run.
const IN_FLIGHT_MAX: usize = 8;

const WINDOW: Duration = Duration::from_secs(60);

/// The most requests that use databases at a time. They are for different outboxes.
pub const DATABASE_USERS_MAX: usize = 2;

/// How long a request waits for its database.
const DATABASE_WAIT_MAX: Duration = Duration::from_secs(10);

/// What a tenant may do only so often.
#[derive(Clone, Copy)]
pub enum Action {
    Request,
    Change,
    /// A test or a resend.
    Send,
}

/// What each tenant has used lately, by its outbox and its name.
#[derive(Default)]
pub struct Quotas(Mutex<QuotaTable>);

#[derive(Default)]
struct QuotaTable {
    by_tenant: HashMap<(Option<String>, String), Arc<Quota>>,
    /// The size at which idle tenants are next removed.
    next_cleanup: usize,
}

pub struct Quota {
    /// When the current window ends, and how often each [`Action`] was used in it.
    window: Mutex<(Instant, [u32; 3])>,
    in_flight: Arc<Semaphore>,
}

impl Quotas {
    pub fn of(&self, outbox: Option<String>, tenant: String) -> Arc<Quota> {
        let table = &mut *self.0.lock();
        let now = Instant::now();
        if table.by_tenant.len() >= table.next_cleanup {
            table.by_tenant.retain(|_, it| it.window.lock().0 > now || Arc::strong_count(it) > 1);
            table.next_cleanup = 2 * table.by_tenant.len() + 100;
        }
        let new = || Quota {
            window: Mutex::new((now, [0; 3])),
            in_flight: Arc::new(Semaphore::new(IN_FLIGHT_MAX)),
        };
        table.by_tenant.entry((outbox, tenant)).or_insert_with(|| Arc::new(new())).clone()
    }
}

impl Quota {
    pub fn spend(&self, action: Action) -> Result<(), Failure> {
        let (per_minute, what) = match action {
            Action::Request => (600, "requests"),
            Action::Change => (30, "changes"),
            Action::Send => (10, "tests and resends"),
        };
        let (ends_at, counts) = &mut *self.window.lock();
        let now = Instant::now();
        if now >= *ends_at {
            *ends_at = now + WINDOW;
            *counts = [0; 3];
        }
        let count = &mut counts[action as usize];
        if *count >= per_minute {
            let text = format!("the limit is {per_minute} {what} a minute; try again shortly");
            return Err(Failure::new(StatusCode::TOO_MANY_REQUESTS, text));
        }
        *count += 1;
        Ok(())
    }

    /// Counts a request as in flight until the permit is dropped.
    pub fn enter(&self) -> Result<OwnedSemaphorePermit, Failure> {
        self.in_flight.clone().try_acquire_owned().map_err(|_| {
            let text = format!("the limit is {IN_FLIGHT_MAX} requests at a time; try again");
            Failure::new(StatusCode::TOO_MANY_REQUESTS, text)
        })
    }
}

/// A request's right to use its outbox's database, which one request has at a time. Each of a
/// store's pools has at least two connections, so a flood always leaves delivery some.
pub struct DatabaseAccess {
    /// Those of the outbox and of the relay, in the order in which they are acquired.
    semaphores: [Arc<Semaphore>; 2],
    permits: Mutex<Vec<OwnedSemaphorePermit>>,
}

impl DatabaseAccess {
    pub async fn wait_for(semaphores: [Arc<Semaphore>; 2]) -> Result<DatabaseAccess, Failure> {
        let access = DatabaseAccess { semaphores, permits: Mutex::default() };
        let acquired = timeout(DATABASE_WAIT_MAX, access.let_others_go_first()).await;
        acquired.map(|()| access).map_err(|_| Failure::unavailable())
    }

    /// Waits behind the requests that are waiting now. A long search calls it between statements.
    pub async fn let_others_go_first(&self) {
        self.permits.lock().clear();
        for semaphore in &self.semaphores {
            let permit = semaphore.clone().acquire_owned().await.expect("it is never closed");
            self.permits.lock().push(permit);
        }
    }
}
