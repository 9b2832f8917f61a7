//! Tells systemd that the relay is ready, reloading, alive or stopping, for a service of
//! `Type=notify`. Without `NOTIFY_SOCKET` in the environment nothing is sent.

use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use outboxd_base::platform;
use tokio_util::sync::CancellationToken;
use tracing::warn;

pub fn ready() {
    notify("READY=1\nSTATUS=");
}

/// Reports readiness although the database is down. Otherwise systemd would wait for the database
/// before it finishes booting the machine.
pub fn waiting() {
    notify("READY=1\nSTATUS=waiting for the database");
}

pub fn stopping() {
    notify("STOPPING=1");
}

/// Announces a reload, which the next [`ready`] ends. systemd wants the time of the monotonic
/// clock.
pub fn reloading() {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    let micros = now.tv_sec * 1_000_000 + now.tv_nsec / 1000;
    notify(&format!("RELOADING=1\nMONOTONIC_USEC={micros}"));
}

/// Pings the watchdog twice per `WatchdogSec` until `end` is cancelled. The pings stop if the
/// runtime hangs.
pub async fn alive_until(end: CancellationToken) {
    let Some(timeout) =
        watchdog_timeout(std::env::var("WATCHDOG_USEC").ok(), std::env::var("WATCHDOG_PID").ok())
    else {
        return;
    };
    while end.run_until_cancelled(tokio::time::sleep(timeout / 2)).await.is_some() {
        notify("WATCHDOG=1");
    }
}

/// Returns the watchdog's timeout, or `None` if it is not enabled for this process.
fn watchdog_timeout(micros: Option<String>, pid: Option<String>) -> Option<Duration> {
    if pid.is_some_and(|pid| pid != std::process::id().to_string()) {
        return None;
    }
    let micros = micros?.parse().ok().filter(|micros| *micros > 0)?;
    Some(Duration::from_micros(micros))
}

fn notify(state: &str) {
    let Some(path) = std::env::var("NOTIFY_SOCKET").ok().filter(|path| !path.is_empty()) else {
        return;
    };
    if let Err(error) = send(&path, state) {
        warn!("cannot send {state:?} to systemd: {error}");
    }
}

fn send(path: &str, state: &str) -> io::Result<()> {
    let address = match path.strip_prefix('@') {
        Some(name) => platform::abstract_socket(name)?,
        None => SocketAddr::from_pathname(path)?,
    };
    let socket = UnixDatagram::unbound()?;
    // A systemd that hangs must not stop the relay.
    socket.set_nonblocking(true)?;
    socket.send_to_addr(state.as_bytes(), &address).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watchdog_for_another_process_is_ignored() {
        let one_second = || Some("1000000".to_owned());

        assert_eq!(watchdog_timeout(one_second(), None), Some(Duration::from_secs(1)));
        assert_eq!(
            watchdog_timeout(one_second(), Some(std::process::id().to_string())),
            Some(Duration::from_secs(1))
        );
        assert_eq!(watchdog_timeout(one_second(), Some("1".into())), None);
        assert_eq!(watchdog_timeout(None, None), None);
    }
}
