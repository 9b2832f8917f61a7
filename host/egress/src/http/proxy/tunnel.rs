//! Asks a proxy for a tunnel with `CONNECT`. The proxy's response never reaches the plugin, which
//! could mistake it for the target's.

use std::fmt::Display;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::server::Proxy;
use crate::call::error::EgressError;

const HEAD_BYTES_MAX: usize = 16 << 10;
const AGENT: &str = concat!("outboxd/", env!("CARGO_PKG_VERSION"));
const NOT_A_PROXY: &str = "did not respond as an HTTP proxy; check the port in its URL";

/// The reason why a connection could not be opened.
pub(crate) enum ConnectFailure {
    /// This target can't be reached, but another address or target may work.
    Target(EgressError),
    /// The proxy is unusable for all targets.
    Proxy(String),
}

impl ConnectFailure {
    pub(crate) fn of_proxy(proxy: &Proxy, why: impl Display) -> ConnectFailure {
        ConnectFailure::Proxy(format!("proxy {proxy} {why}"))
    }
}

impl From<ConnectFailure> for EgressError {
    fn from(failure: ConnectFailure) -> EgressError {
        match failure {
            ConnectFailure::Target(error) => error,
            ConnectFailure::Proxy(why) => EgressError::Unavailable(why),
        }
    }
}

/// Turns a new connection to `proxy` into one to `target`, which is `host:port`. Returns None if
/// the proxy closes the connection without a response.
pub(crate) async fn open(
    proxy: &Proxy,
    mut tcp: TcpStream,
    target: &str,
) -> Result<Option<TcpStream>, ConnectFailure> {
    let authorization = proxy.authorization();
    let rejected = |status| {
        let problem = if authorization.is_some() {
            "rejected the credentials"
        } else {
            "requires credentials"
        };
        let advice = "set user and password in [proxy] for Basic authentication";
        ConnectFailure::of_proxy(proxy, format_args!("{problem} (status {status}); {advice}"))
    };
    // If the proxy has just rejected these credentials, back off instead of sending them again.
    let recent_rejection = authorization
        .as_ref()
        .and_then(|value| proxy.rejections.lock().recent(value, target, Instant::now()));
    if let Some(status) = recent_rejection {
        return Err(rejected(status));
    }
    let authorization_line = authorization
        .as_ref()
        .map(|value| format!("Proxy-Authorization: {value}\r\n"))
        .unwrap_or_default();
    let request = format!(
        "CONNECT {target} HTTP/1.1\r\nHost: {target}\r\nUser-Agent: {AGENT}\r\n{authorization_line}\r\n"
    );
    let response =
        exchange(&mut tcp, &request).await.map_err(|why| ConnectFailure::of_proxy(proxy, why))?;
    let Some(status) = response else { return Ok(None) };
    match status {
        200..300 => {
            proxy.rejections.lock().clear();
            Ok(Some(tcp))
        }
        // tinyproxy responds 401 to a wrong password.
        401 | 407 => {
            if let Some(value) = &authorization {
                proxy.rejections.lock().note(value, target, status, Instant::now());
            }
            Err(rejected(status))
        }
        500.. => {
            Err(target_failure(proxy, format_args!("cannot reach {target} (status {status})")))
        }
        _ => {
            let is_address = target.parse::<std::net::SocketAddr>().is_ok();
            let by_name = if is_address {
                r#", or set resolve = "proxy" in [proxy] if it allows only names"#
            } else {
                ""
            };
            let advice = format!("allow that host and port on the proxy{by_name}");
            Err(target_failure(
                proxy,
                format_args!("refused CONNECT {target} (status {status}); {advice}"),
            ))
        }
    }
}

/// Whether the proxy responds, with any status, to a request that involves no target.
pub(crate) async fn responds(proxy: &Proxy, mut tcp: TcpStream) -> bool {
    let host = format!("{}:{}", proxy.host, proxy.port);
    let request = format!(
        "OPTIONS * HTTP/1.1\r\nHost: {host}\r\nUser-Agent: {AGENT}\r\nMax-Forwards: 0\r\n\r\n"
    );
    matches!(exchange(&mut tcp, &request).await, Ok(Some(_)))
}

/// Returns the status of the response, or None if the connection ends first.
async fn exchange(tcp: &mut TcpStream, request: &str) -> Result<Option<u16>, &'static str> {
    if tcp.write_all(request.as_bytes()).await.is_err() {
        return Ok(None);
    }
    let mut head = Vec::with_capacity(512);
    // A target sends nothing before the client does, so this can't consume any of the target's
    // bytes.
    while tcp.read_buf(&mut head).await.unwrap_or(0) > 0 {
        if let Some(status) = status(&head)? {
            return Ok(Some(status));
        }
    }
    Ok(None)
}

/// Returns a failure that the proxy reported, but that affects only this target.
pub(crate) fn target_failure(proxy: &Proxy, why: impl Display) -> ConnectFailure {
    ConnectFailure::Target(EgressError::Connect(format!("proxy {proxy} {why}")))
}

/// The status of a response, or None while its head is incomplete.
pub(crate) fn status(bytes: &[u8]) -> Result<Option<u16>, &'static str> {
    const START: &[u8] = b"HTTP/1.";
    if bytes.iter().zip(START).any(|(byte, wanted)| byte != wanted) {
        return Err(NOT_A_PROXY);
    }
    let text = String::from_utf8_lossy(bytes);
    // The head ends with an empty line.
    let is_head_complete = text.contains("\n\r\n") || text.contains("\n\n");
    if !is_head_complete {
        return if bytes.len() > HEAD_BYTES_MAX { Err(NOT_A_PROXY) } else { Ok(None) };
    }
    text.split_ascii_whitespace()
        .nth(1)
        .and_then(|code| code.parse().ok())
        .map(Some)
        .ok_or(NOT_A_PROXY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_counts_once_the_head_is_complete() {
        assert_eq!(status(b"HTT"), Ok(None));
        assert_eq!(status(b"HTTP/1.1 200 OK\r\nVia: a\r\n"), Ok(None));
        assert_eq!(status(b"HTTP/1.0 200\r\n\r\n"), Ok(Some(200)));
        assert_eq!(status(b"HTTP/1.1 407 No\nVia: a\n\n<html>"), Ok(Some(407)));
        assert_eq!(status(b"SSH-2.0"), Err(NOT_A_PROXY));
        assert_eq!(
            status(&[b"HTTP/1.1 200 ", &[b'a'; HEAD_BYTES_MAX][..]].concat()),
            Err(NOT_A_PROXY)
        );
    }
}
