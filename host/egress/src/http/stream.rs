//! A wrapper around a connection's socket, which changes what hyper sees in two ways.
//!
//! First, hyper abandons a connection as soon as one direction ends. The stream keeps the other
//! direction going. So a response that arrived before a reset is still read, and a target that
//! accepted a request and closed its own side still gets the body.
//!
//! Second, if a reused connection turns out to be dead and the request can be
//! [resent](super::resend), the stream hides that from hyper. It waits until the same bytes were
//! written to a new socket, and continues there. Copying the bytes costs each request far less than
//! cloning its headers would, and works for streamed bodies too.

use std::io::{self, ErrorKind, IoSlice};
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use outboxd_base::platform;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::progress::Progress;
use super::resend::ACK_TIMEOUT;
use super::socket::Socket;

/// Reads and writes the socket, and reports that to [`Progress`].
pub(crate) struct Stream {
    socket: Socket,
    progress: Progress,
    /// Set if the target has closed its side. hyper is told only when the upload has ended.
    defers_eof: bool,
    /// Set if the socket is dead. Its replacement will arrive through `progress`.
    is_socket_dead: bool,
    /// Set while the current request can be resent. See [`Self::set_ack_timeout`].
    has_ack_timeout: bool,
}

impl Stream {
    pub(crate) fn new(socket: Socket) -> Stream {
        Stream {
            socket,
            progress: Progress::default(),
            defers_eof: false,
            is_socket_dead: false,
            has_ack_timeout: false,
        }
    }

    pub(crate) fn progress(&self) -> Progress {
        self.progress.clone()
    }

    /// Returns the socket, or `Pending` while it waits for a replacement. It registers no waker,
    /// because the task that replaces the socket polls hyper again.
    fn poll_socket(&mut self) -> Poll<Pin<&mut Socket>> {
        if self.is_socket_dead {
            let Some(socket) = self.progress.take_replacement() else { return Poll::Pending };
            self.socket = socket;
            self.is_socket_dead = false;
            self.has_ack_timeout = false;
        }
        Poll::Ready(Pin::new(&mut self.socket))
    }

    /// Makes the kernel fail the connection if sent data isn't acknowledged in time. Only a
    /// resendable request may have this timeout, because it also fires when a target is slow to
    /// read a large request.
    fn set_ack_timeout(&mut self, is_wanted: bool) {
        if self.has_ack_timeout != is_wanted {
            self.has_ack_timeout = is_wanted;
            platform::set_ack_timeout(self.socket.tcp().as_fd(), is_wanted.then_some(ACK_TIMEOUT))
                .ok();
        }
    }

    /// Pretends that a write on a dead connection has succeeded with the value `discarded`. The
    /// next read then returns the response, or else the failure.
    fn ignore_reset<T>(&self, written: io::Result<T>, discarded: T) -> io::Result<T> {
        // For a request that can be resent, any error counts, so that the read starts the resend.
        let is_resendable = self.has_ack_timeout;
        match written {
            Err(error) if is_reset(&error) || is_resendable => {
                self.progress.note_reset();
                Ok(discarded)
            }
            written => written,
        }
    }
}

fn is_reset(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::BrokenPipe | ErrorKind::ConnectionReset | ErrorKind::ConnectionAborted
    )
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let filled_before = buffer.filled().len();
        let read = ready!(ready!(this.poll_socket()).poll_read(cx, buffer));
        let bytes = &buffer.filled()[filled_before..];
        // A read without bytes means that the connection has ended or failed. If the request can
        // be resent, hide that from hyper, and wait for the new socket.
        if bytes.is_empty() && this.progress.ask_for_resend() {
            this.is_socket_dead = true;
            return Poll::Pending;
        }
        this.progress.note_read(bytes);
        let is_eof = match &read {
            Ok(()) => bytes.is_empty(),
            Err(error) if is_reset(error) => {
                this.progress.note_reset();
                false
            }
            Err(error) => error.kind() == ErrorKind::UnexpectedEof,
        };
        // A target that accepted the request and closed its own side must still get the body.
        this.defers_eof = is_eof
            && this.progress.is_uploading()
            && this.progress.status().is_some_and(|status| status.is_success());
        if this.defers_eof { Poll::Pending } else { Poll::Ready(read) }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    /// Otherwise hyper copies a whole body into a buffer, which keeps its size for as long as the
    /// connection lasts.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = ready!(ready!(this.poll_socket()).poll_write_vectored(cx, slices));
        let written = this.ignore_reset(written, slices.iter().map(|slice| slice.len()).sum())?;
        let mut left = written;
        let mut is_resendable = false;
        for slice in slices {
            let part = &slice[..slice.len().min(left)];
            left -= part.len();
            is_resendable = this.progress.note_write(part);
        }
        this.set_ack_timeout(is_resendable);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let flushed = ready!(ready!(this.poll_socket()).poll_flush(cx));
        this.ignore_reset(flushed, ())?;
        this.progress.note_flush();
        // Once the upload has ended, wake hyper, so that it reads the deferred end of the stream.
        if this.defers_eof && !this.progress.is_uploading() {
            this.defers_eof = false;
            cx.waker().wake_by_ref();
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_shutdown(cx)
    }
}

impl Drop for Stream {
    /// Resets the connection of an abandoned upload. The kernel would otherwise keep the socket and
    /// megabytes of unsent data for as long as the target does not read.
    fn drop(&mut self) {
        if self.progress.is_uploading() {
            self.socket.tcp().set_zero_linger().ok();
        }
    }
}
