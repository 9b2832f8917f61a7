//! Lets an instance's sockets find the call that the instance is running.
//!
//! A reused instance can keep a socket open from one call to the next. Its use is checked and
//! counted under the current call, not under the call that opened it.

use std::net::SocketAddr;
use std::sync::Arc;

use outboxd_egress::CallEgress;
use parking_lot::{Mutex, MutexGuard};
use wasmtime_wasi::sockets::SocketAddrUse;

/// The network access of an instance's current call. Clones share it.
#[derive(Clone)]
pub(crate) struct CurrentCall(Arc<Mutex<CallEgress>>);

impl CurrentCall {
    pub(crate) fn new(call: CallEgress) -> Self {
        CurrentCall(Arc::new(Mutex::new(call)))
    }

    pub(crate) fn set(&self, call: CallEgress) {
        *self.0.lock() = call;
    }

    pub(crate) fn get(&self) -> MutexGuard<'_, CallEgress> {
        self.0.lock()
    }

    /// Returns whether a guest may use a socket in this way. It may only connect, and only to an
    /// address that its grants and the SSRF protection allow. It may never listen.
    pub(crate) fn admits(&self, address: SocketAddr, usage: SocketAddrUse) -> bool {
        match usage {
            SocketAddrUse::TcpConnect => self.get().admit_connection(address).is_ok(),
            // Before it connects, a socket is implicitly bound to any address and any port.
            SocketAddrUse::TcpBind => address.ip().is_unspecified() && address.port() == 0,
            _ => false,
        }
    }
}
