//! Opens one SMTP connection: the greeting, TLS and the login.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use secrecy::{ExposeSecret as _, SecretString};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

use super::reply::{Reply, Step};
use super::wire::{Wire, describe_io_error};
use crate::error::BrokerError;
use crate::options::Server;
use crate::route::Route;

/// After a successful login, other connections may log in concurrently for this long.
const CONCURRENT_LOGINS_FOR: Duration = Duration::from_secs(10);
/// The reply with which a server asks for the next line of a login.
const AUTH_CHALLENGE: u16 = 334;

/// Makes a pool's connections log in one at a time, unless a login has just succeeded. Otherwise
/// each of them would try a password that has been revoked. It holds the time of the last
/// successful login, or the rejection.
#[derive(Default)]
pub(super) struct LoginGate(Mutex<Option<Result<Instant, BrokerError>>>);

impl LoginGate {
    /// Runs `login`, or fails immediately if an earlier login was rejected.
    async fn run(
        &self,
        login: impl Future<Output = Result<(), BrokerError>>,
    ) -> Result<(), BrokerError> {
        let mut last_login = self.0.lock().await;
        let has_just_succeeded = match &*last_login {
            Some(Err(rejection)) => return Err(rejection.clone()),
            Some(Ok(at)) => at.elapsed() < CONCURRENT_LOGINS_FOR,
            None => false,
        };
        if has_just_succeeded {
            drop(last_login);
            return login.await;
        }
        // The lock is still held, so the other connections wait for this login's result.
        let logged_in = login.await;
        match &logged_in {
            Ok(()) => *last_login = Some(Ok(Instant::now())),
            Err(error) if error.is_rejected_login() => *last_login = Some(Err(error.clone())),
            Err(_) => {}
        }
        logged_in
    }
}

/// A connection that is ready for an email.
pub(super) struct SmtpConnection {
    pub(super) wire: Wire,
    pub(super) supports_utf8: bool,
    pub(super) supports_pipelining: bool,
    pub(super) emails_sent: usize,
    /// The server deferred its last email.
    pub(super) was_deferred: bool,
}

/// Connects to the first server that responds, and logs in there.
pub(super) async fn open(
    route: &Route,
    login_gate: &LoginGate,
) -> Result<SmtpConnection, BrokerError> {
    let token = route.token().await?.map(|token| token.value);
    let (mut wire, extensions) =
        route.connect_first(|server, address| greet(route, server, address)).await?;
    // Only one server gets the credentials, so a wrong password counts once toward a lockout.
    let login = login_gate.run(log_in(route, &mut wire, &extensions, token.as_ref()));
    let logged_in = route.within_limit(login).await;
    logged_in.inspect_err(|error| route.report_rejected_token(error, token.as_ref()))?;
    let supports = |keyword| extensions.extension(keyword).is_some();
    Ok(SmtpConnection {
        wire,
        supports_utf8: supports("SMTPUTF8"),
        supports_pipelining: supports("PIPELINING"),
        emails_sent: 0,
        was_deferred: false,
    })
}

/// Returns the connection, encrypted unless TLS is turned off, and the server's reply to EHLO.
async fn greet(
    route: &Route,
    server: Server,
    address: SocketAddr,
) -> Result<(Wire, Reply), BrokerError> {
    let options = &route.options.smtp;
    let tls = route.tls()?.map(|tls| TlsConnector::from(Arc::new(tls.config)));
    let tcp = TcpStream::connect(address).await.map_err(connection_error)?;
    tcp.set_nodelay(true).ok();
    let own_ip = tcp.local_addr().map_err(connection_error)?.ip();
    let ehlo =
        format!("EHLO {}", options.ehlo_name.clone().unwrap_or_else(|| address_literal(own_ip)));
    let mut wire = Wire::new(tcp);
    if options.tls_first
        && let Some(tls) = &tls
    {
        wire = wire.encrypted(tls, &server.host).await.map_err(connection_error)?;
    }
    // Time out before the caller does, so that the error can name the reason.
    let greeting = timeout(route.response_limit() * 9 / 10, wire.reply()).await;
    let no_greeting = |_| {
        let mut why = String::from("the server sends no greeting; if it is slow, raise timeout");
        if !options.tls_first {
            why += "; if this port expects TLS at once, as 465 does, use smtps://";
        }
        BrokerError::Unavailable(why)
    };
    require_success(greeting.map_err(no_greeting)?, "the connection")?;
    let extensions = require_success(wire.command(&ehlo).await, "EHLO")?;
    let tls = match tls {
        Some(tls) if !options.tls_first => tls,
        // TLS is turned off or has already started, so STARTTLS is not needed.
        _ => return Ok((wire, extensions)),
    };
    if extensions.extension("STARTTLS").is_none() {
        let why = "the server does not offer STARTTLS; enable it there, or set tls = false to send unencrypted";
        return Err(BrokerError::Denied(why.into()));
    }
    require_success(wire.command("STARTTLS").await, "STARTTLS")?;
    let mut wire = wire.encrypted(&tls, &server.host).await.map_err(connection_error)?;
    let extensions = require_success(wire.command(&ehlo).await, "EHLO")?;
    Ok((wire, extensions))
}

async fn log_in(
    route: &Route,
    wire: &mut Wire,
    extensions: &Reply,
    token: Option<&SecretString>,
) -> Result<(), BrokerError> {
    let login = route.options.current_login();
    let Some(user) = login.user.as_deref() else { return Ok(()) };
    let secret = token.or(login.password.as_ref());
    let secret = secret.map(|secret| secret.expose_secret()).unwrap_or_default();
    let offered = extensions.extension("AUTH").unwrap_or_default();
    let wanted: &[&str] = if token.is_some() { &["XOAUTH2"] } else { &["PLAIN", "LOGIN"] };
    let lines = match wanted.iter().find(|mechanism| offered.iter().any(|name| name == *mechanism))
    {
        // The server describes a rejected token in a challenge, which takes an empty response.
        Some(&"XOAUTH2") => [
            auth_lines("XOAUTH2", format!("user={user}\x01auth=Bearer {secret}\x01\x01")),
            vec![String::new()],
        ]
        .concat(),
        Some(&"PLAIN") => auth_lines("PLAIN", format!("\0{user}\0{secret}")),
        Some(_) => vec!["AUTH LOGIN".into(), STANDARD.encode(user), STANDARD.encode(secret)],
        None => {
            let advice = "enable it there, check that TLS is on, or remove user";
            return Err(BrokerError::Denied(format!(
                "the server does not offer AUTH {}; {advice}",
                wanted.join(" or ")
            )));
        }
    };
    for line in &lines {
        let mut reply = wire.command(line).await.map_err(connection_error)?;
        if reply.code != AUTH_CHALLENGE {
            if quotes_credentials(&reply, &lines, secret) {
                reply.lines = vec!["(the reply quotes the credentials)".into()];
            }
            return match require_success(Ok(reply), "the login") {
                Ok(_) => Ok(()),
                Err(BrokerError::Denied(why)) => Err(BrokerError::LoginRejected(why)),
                Err(error) => Err(BrokerError::LoginDeferred(error.to_string())),
            };
        }
    }
    Err(BrokerError::login_refused("the server did not finish it; check the server's log"))
}

/// Whether a reply repeats the secret, as it is or as it was sent. Some servers quote a command
/// that they reject, which would put the credentials into the error.
fn quotes_credentials(reply: &Reply, sent_lines: &[String], secret: &str) -> bool {
    // A shorter text, such as the mechanism's name, can appear in any reply.
    const TEXT_BYTES_MIN: usize = 8;
    // Only the start is compared, in case the server has truncated the quote.
    const START_BYTES: usize = 32;
    // The encoded credentials are the last word of their line.
    let encoded = sent_lines.iter().filter_map(|line| line.rsplit(' ').next());
    encoded.chain([secret]).filter(|text| text.len() >= TEXT_BYTES_MIN).any(|text| {
        let start = text.get(..START_BYTES).unwrap_or(text);
        reply.lines.iter().any(|line| line.contains(start))
    })
}

/// Returns the lines that start a login. A response that is too long for the command is sent on a
/// line of its own (RFC 4954, section 4).
fn auth_lines(mechanism: &str, response: String) -> Vec<String> {
    const COMMAND_BYTES_MAX: usize = 510;
    let lines = vec![format!("AUTH {mechanism}"), STANDARD.encode(response)];
    let command = lines.join(" ");
    if command.len() <= COMMAND_BYTES_MAX { vec![command] } else { lines }
}

fn address_literal(ip: IpAddr) -> String {
    match ip.to_canonical() {
        IpAddr::V4(ip) => format!("[{ip}]"),
        IpAddr::V6(ip) => format!("[IPv6:{ip}]"),
    }
}

fn require_success(reply: io::Result<Reply>, what: &str) -> Result<Reply, BrokerError> {
    let reply = reply.map_err(connection_error)?;
    if reply.is_success() { Ok(reply) } else { Err(reply.error(Step::Session, what)) }
}

/// Converts an I/O error from before any content was sent, which is safe to retry.
pub(super) fn connection_error(error: io::Error) -> BrokerError {
    BrokerError::Unavailable(describe_io_error(&error))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[test]
    fn a_long_response_gets_a_line_of_its_own() {
        assert_eq!(auth_lines("PLAIN", "abc".into()), ["AUTH PLAIN YWJj"]);
        assert_eq!(
            auth_lines("PLAIN", "abc".repeat(125)),
            ["AUTH PLAIN".to_owned(), "YWJj".repeat(125)]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn connections_that_open_together_try_a_rejected_password_once() {
        let last = LoginGate::default();
        let logins = AtomicU32::new(0);
        let login = || async {
            logins.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(Duration::from_secs(1)).await;
            Err(BrokerError::LoginRejected("535".into()))
        };

        let (first, second) = tokio::join!(last.run(login()), last.run(login()));

        assert!(first.is_err() && second == first);
        assert_eq!(logins.into_inner(), 1);
    }
}
