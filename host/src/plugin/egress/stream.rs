//! The bytes of a connection to a target.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use super::receipt::RawStatus;

/// Carries the bytes, and notes what hyper does not tell about them.
pub(super) struct Stream {
    carrier: Carrier,
    traffic: Arc<Traffic>,
    /// A request was sent, and nothing came since: the next bytes begin its answer.
    has_asked: bool,
}

/// The notes of a [`Stream`].
#[derive(Default)]
pub(super) struct Traffic {
    pub(super) raw_status: RawStatus,
    is_writing: AtomicBool,
}

/// The bytes' way, encrypted or not.
pub(super) enum Carrier {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl Stream {
    pub(super) fn new(carrier: Carrier) -> Stream {
        Stream { carrier, traffic: Arc::default(), has_asked: false }
    }

    pub(super) fn traffic(&self) -> Arc<Traffic> {
        self.traffic.clone()
    }
}

impl Traffic {
    /// Tells whether a part of a request still waits in a buffer of hyper or of TLS.
    pub(super) fn is_writing(&self) -> bool {
        self.is_writing.load(Relaxed)
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (this, before) = (self.get_mut(), buffer.filled().len());
        let polled = match &mut this.carrier {
            Carrier::Plain(tcp) => Pin::new(tcp).poll_read(cx, buffer),
            Carrier::Tls(tls) => Pin::new(tls).poll_read(cx, buffer),
        };
        let came = &buffer.filled()[before..];
        if this.has_asked && !came.is_empty() {
            this.has_asked = false;
            this.traffic.raw_status.begin(came);
        }
        polled
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if !this.has_asked {
            this.has_asked = true;
            // The answer before belongs to another request.
            this.traffic.raw_status.forget();
        }
        this.traffic.is_writing.store(true, Relaxed);
        match &mut this.carrier {
            Carrier::Plain(tcp) => Pin::new(tcp).poll_write(cx, bytes),
            Carrier::Tls(tls) => Pin::new(tls).poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let polled = match &mut this.carrier {
            Carrier::Plain(tcp) => Pin::new(tcp).poll_flush(cx),
            Carrier::Tls(tls) => Pin::new(tls).poll_flush(cx),
        };
        this.traffic.is_writing.store(polled.is_pending(), Relaxed);
        polled
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().carrier {
            Carrier::Plain(tcp) => Pin::new(tcp).poll_shutdown(cx),
            Carrier::Tls(tls) => Pin::new(tls).poll_shutdown(cx),
        }
    }
}
