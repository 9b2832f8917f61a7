//! Writes SMTP commands to one connection, and reads their replies.

use std::io::{self, ErrorKind};

use rustls::pki_types::ServerName;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite,
    AsyncWriteExt as _, BufReader,
};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::reply::Reply;

const REPLY_BYTES_MAX: u64 = 64 << 10;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

pub(super) struct Wire {
    stream: BufReader<Box<dyn Stream>>,
    /// The code of the reply to the last write, once that has been read.
    pub(super) last_code: Option<u16>,
}

impl Wire {
    pub(super) fn new(tcp: TcpStream) -> Wire {
        Wire { stream: BufReader::new(Box::new(tcp)), last_code: None }
    }

    /// Starts TLS. Bytes that were read ahead are dropped: anyone on the network could have sent
    /// them, and they would pass for the server's replies (RFC 3207, section 4.2).
    pub(super) async fn encrypted(self, tls: &TlsConnector, host: &str) -> io::Result<Wire> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let encrypted = tls.connect(name, self.stream.into_inner()).await?;
        Ok(Wire { stream: BufReader::new(Box::new(encrypted)), last_code: None })
    }

    /// Sends a line, which must not contain a line break, and reads its reply.
    pub(super) async fn command(&mut self, line: &str) -> io::Result<Reply> {
        self.write(format!("{line}\r\n").as_bytes()).await?;
        self.reply().await
    }

    /// Sends an email after `DATA`, and reads the server's reply.
    pub(super) async fn content(&mut self, email: &[u8]) -> io::Result<Reply> {
        let written = self.write(&dot_stuffed(email)).await;
        // A server may reject a large email and close the connection before it has read all of it.
        match (written, self.reply().await) {
            (Ok(()), reply) => reply,
            (Err(_), Ok(reply)) if reply.code >= 400 => Ok(reply),
            (Err(error), _) => Err(error),
        }
    }

    pub(super) async fn reply(&mut self) -> io::Result<Reply> {
        self.last_code = None;
        read_reply(&mut self.stream).await.inspect(|reply| self.last_code = Some(reply.code))
    }

    /// Ends the session, and abandons an email whose content has not been sent.
    pub(super) async fn quit(mut self) {
        self.command("QUIT").await.ok();
        self.stream.shutdown().await.ok();
    }

    pub(super) async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.last_code = None;
        self.stream.write_all(bytes).await?;
        self.stream.flush().await
    }
}

/// Reads one reply. It can have several lines, of which all but the last have a `-` after the code.
pub(super) async fn read_reply(from: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Reply> {
    let mut limited = from.take(REPLY_BYTES_MAX);
    let mut lines = vec![];
    loop {
        let mut line = vec![];
        limited.read_until(b'\n', &mut line).await?;
        // A line is incomplete only if the size limit was reached or the connection was closed.
        let is_closed = !line.ends_with(b"\n") && limited.limit() > 0;
        if is_closed {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let line = String::from_utf8_lossy(&line);
        let code = line
            .get(..3)
            .and_then(|digits| digits.parse().ok())
            .filter(|code| (200..600).contains(code));
        let code =
            code.ok_or_else(|| io::Error::other("the server does not speak SMTP; check the port"))?;
        lines.push(line.get(4..).unwrap_or_default().trim().to_owned());
        if line.get(3..4) != Some("-") {
            return Ok(Reply { code, lines });
        }
    }
}

/// Doubles each dot at the start of a line, and adds the dot that ends an email. `email` ends with
/// CRLF.
fn dot_stuffed(email: &[u8]) -> Vec<u8> {
    let mut dot_stuffed = Vec::with_capacity(email.len() + 64);
    for line in email.split_inclusive(|byte| *byte == b'\n') {
        if line.starts_with(b".") {
            dot_stuffed.push(b'.');
        }
        dot_stuffed.extend_from_slice(line);
    }
    dot_stuffed.extend_from_slice(b".\r\n");
    dot_stuffed
}

/// Describes a failure of the connection.
pub(super) fn describe_io_error(error: &io::Error) -> String {
    match (error.kind(), error.get_ref().and_then(|inner| inner.downcast_ref())) {
        (_, Some(rustls::Error::InvalidMessage(_))) => {
            "the server does not speak TLS here; use smtp:// for port 587 or 25, and smtps:// for port 465".into()
        }
        (_, Some(rustls::Error::AlertReceived(alert))) => {
            format!(
                "the server aborted TLS (alert {}); check whether it requires a client certificate",
                u8::from(*alert)
            )
        }
        (ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe, _) => {
            "the server closed the connection".into()
        }
        _ => error.to_string(),
    }
}
