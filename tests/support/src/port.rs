//! Ports for servers that can't report which one they have chosen.

use std::net::{TcpStream, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering};

/// The range lies below the ports that the kernel chooses for connections and for `bind` to port 0.
const FIRST: u32 = 12_000;
const COUNT: u32 = 18_000;

/// Reserves a TCP port of 127.0.0.1 until this process exits. Nothing listens on it until the test
/// starts a server there, and it stays free while that server is down.
pub fn reserve_port() -> u16 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let ports = (0..COUNT)
        .map(|_| FIRST + (std::process::id() + NEXT.fetch_add(1, Ordering::Relaxed)) % COUNT);
    let mut free = ports.map(|port| ("127.0.0.1", port as u16)).filter_map(|address| {
        // The UDP port of the same number is the lock against other test processes.
        let lock = UdpSocket::bind(address).ok()?;
        // Binding to test it could leave the port with a child that another thread is starting.
        TcpStream::connect(address).is_err().then_some((address.1, lock))
    });
    let (port, lock) = free.next().expect("a free port");
    std::mem::forget(lock);
    port
}
