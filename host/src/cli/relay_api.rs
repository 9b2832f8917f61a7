//! A minimal HTTP client for the API of a running relay, at its admin address.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use outboxd_daemon::generated_token;
use secrecy::{ExposeSecret as _, SecretString};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use outboxd_config::database_name::canonical_name;
use outboxd_config::{Config, WrongSettings};

/// The timeout for commands that also work without a relay.
const TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_BYTES_MAX: u64 = 64 << 20;

/// Returns the admin address for a command that needs a running relay.
pub fn address(config: &Config) -> anyhow::Result<SocketAddr> {
    config.admin.ok_or_else(|| WrongSettings::one(
        "the admin address is \"off\" in the settings; pass the address of a relay with --admin",
    ))
}

/// Returns the JSON at `path`, or `None` if no relay with this database URL and table runs at the
/// admin address. With `[outboxes]`, the relay must serve one of the entries.
pub async fn get_if_same_outbox(config: &Config, path: &str) -> anyhow::Result<Option<Value>> {
    let Some(address) = config.admin else { return Ok(None) };
    // A refused connection means that no relay runs there. The request below reports other
    // failures.
    if let Ok(Err(error)) = timeout(TIMEOUT, TcpStream::connect(address)).await
        && error.kind() == std::io::ErrorKind::ConnectionRefused
    {
        return Ok(None);
    }
    let relay = get(config, address, "/api/relay", TIMEOUT).await?;
    let is_same_outbox = if config.outboxes.is_empty() {
        relay["database"] == canonical_name(&config.database) && relay["table"] == config.table
    } else {
        // A relay with named outboxes reports no database.
        relay["database"] == "" && serves_an_entry(config, address).await
    };
    if !is_same_outbox {
        return Ok(None);
    }
    get(config, address, path, TIMEOUT).await.map(Some)
}

/// Returns whether the relay has an entry of the same name. Their URLs may differ, since a command
/// may use another role than the relay.
async fn serves_an_entry(config: &Config, address: SocketAddr) -> bool {
    for source in &config.outboxes {
        let path = format!("/api/outboxes?outbox={}&limit=1", source.name());
        if get(config, address, &path, TIMEOUT).await.is_ok() {
            return true;
        }
    }
    false
}

/// Returns the JSON at `path` of the API. Fails if that takes longer than `time_limit`.
pub async fn get(
    config: &Config,
    address: SocketAddr,
    path: &str,
    time_limit: Duration,
) -> anyhow::Result<Value> {
    let configured = config.admin_token.clone().or_else(|| config.admin_read_only_token.clone());
    let token = configured.or_else(|| generated_token::read(address));
    get_with_token(address, path, token.as_ref(), time_limit).await
}

pub async fn get_with_token(
    address: SocketAddr,
    path: &str,
    token: Option<&SecretString>,
    time_limit: Duration,
) -> anyhow::Result<Value> {
    timeout(time_limit, send_request(address, path, token)).await.with_context(|| {
        format!("the relay at {address} did not respond within {} s", time_limit.as_secs())
    })?
}

async fn send_request(
    address: SocketAddr,
    path: &str,
    token: Option<&SecretString>,
) -> anyhow::Result<Value> {
    let mut stream = TcpStream::connect(address).await.map_err(|error| {
        anyhow!(
            "cannot reach a relay at {address} ({error}); start one with \"outboxd run\", or name its address with --admin"
        )
    })?;
    let authorization =
        token.map(|token| format!("Authorization: Bearer {}\r\n", token.expose_secret()));
    let authorization = authorization.unwrap_or_default();
    // With HTTP/1.0, the response isn't chunked and ends when the connection closes.
    let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n{authorization}\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_string(&mut response).await?;
    let (head, body) = response.split_once("\r\n\r\n").with_context(|| {
        format!("{address} is served by another program than a relay; name the relay's address with --admin")
    })?;
    if !head.lines().next().is_some_and(|status| status.contains(" 200")) {
        bail!("the relay at {address} responded: {}", body.trim());
    }
    serde_json::from_str(body).context("the relay's response is not JSON")
}
