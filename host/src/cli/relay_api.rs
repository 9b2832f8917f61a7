//! Asks a running relay at its admin address.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use secrecy::{ExposeSecret as _, SecretString};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::config::Config;
use crate::config::database_name::whole_name;

/// The longest wait of a command that also works without a relay.
const PATIENCE: Duration = Duration::from_secs(2);

/// Returns the JSON at `path`, or `None` if no relay with this database URL and table runs at the admin address.
pub async fn of_this_outbox(config: &Config, path: &str) -> anyhow::Result<Option<Value>> {
    let Some(address) = config.admin else { return Ok(None) };
    if let Ok(Err(error)) = timeout(PATIENCE, TcpStream::connect(address)).await
        && error.kind() == std::io::ErrorKind::ConnectionRefused
    {
        return Ok(None);
    }
    let relay = get(address, "/api/relay", config.token_for_reading(), PATIENCE).await?;
    let is_the_same = match config.outboxes.is_empty() {
        true => relay["database"] == whole_name(&config.database) && relay["table"] == config.table,
        // Named outboxes are matched by their names.
        false => relay["database"] == "",
    };
    if !is_the_same {
        return Ok(None);
    }
    get(address, path, config.token_for_reading(), PATIENCE).await.map(Some)
}

/// Answers the JSON at `path` of the API, within `patience`.
pub async fn get(
    address: SocketAddr,
    path: &str,
    token: Option<&SecretString>,
    patience: Duration,
) -> anyhow::Result<Value> {
    timeout(patience, ask(address, path, token))
        .await
        .with_context(|| format!("the relay at {address} did not respond within {} s", patience.as_secs()))?
}

async fn ask(address: SocketAddr, path: &str, token: Option<&SecretString>) -> anyhow::Result<Value> {
    let mut stream = TcpStream::connect(address).await.map_err(|error| {
        anyhow!(
            "cannot reach a relay at {address} ({error}); start one with \"outboxd run\", or name its address with --admin"
        )
    })?;
    let authorization = token.map(|token| format!("Authorization: Bearer {}\r\n", token.expose_secret()));
    let authorization = authorization.unwrap_or_default();
    let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n{authorization}\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    stream.take(64 << 20).read_to_string(&mut answer).await?;
    let (head, body) = answer.split_once("\r\n\r\n").with_context(|| {
        format!("{address} is served by another program than a relay; name the relay's address with --admin")
    })?;
    if !head.lines().next().is_some_and(|status| status.contains(" 200")) {
        bail!("the relay at {address} responded: {}", body.trim());
    }
    serde_json::from_str(body).context("the relay's response is not JSON")
}
