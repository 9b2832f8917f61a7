//! Handles SIGTERM and SIGINT: the first drains the calls in flight, and the second exits
//! immediately.

use std::io;

use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

/// Returns a token that the first signal cancels. A second signal exits with status 1, and the
/// messages in flight are redelivered when their leases expire.
pub fn on_signal() -> io::Result<CancellationToken> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let token = CancellationToken::new();
    let cancelled = token.clone();
    tokio::spawn(async move {
        let mut next = async || {
            tokio::select! {
                _ = terminate.recv() => "SIGTERM",
                _ = interrupt.recv() => "SIGINT",
            }
        };
        let name = next().await;
        info!("{name}: stopping after in-flight calls finish; send it again to stop immediately");
        super::systemd::stopping();
        cancelled.cancel();
        let name = next().await;
        warn!(
            "{name} again: stopping immediately; in-flight messages will be delivered again when their leases expire"
        );
        super::logging::flush();
        std::process::exit(1);
    });
    Ok(token)
}
