//! `outboxd receive`: an HTTP server to try plugins against. It prints each request, and responds
//! with the status from the command line.

use std::net::SocketAddr;

use anyhow::anyhow;
use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::State;
use axum::http::{HeaderMap, Method, Request, StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use clap::Args;
use outboxd_core::{binary, one_line, safe_text};
use outboxd_plugin::webhook_signatures;
use secrecy::SecretString;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use super::output;
use outboxd_daemon::process::logging;

#[derive(Clone, Debug, Args)]
#[command(
    after_help = "A plugin reaches this target if its manifest has hosts = [\"http://127.0.0.1:9000\"] under [grants], and outboxd.toml \
                  has private_networks = [\"127.0.0.0/8\"] under [sandbox]."
)]
pub struct ReceiveArgs {
    /// Port on localhost, or an address such as 0.0.0.0:9000
    #[arg(value_name = "PORT", value_parser = parse_address, default_value = "9000")]
    pub address: SocketAddr,
    /// Status code of every response
    #[arg(long, value_name = "CODE", value_parser = parse_status, default_value = "204")]
    pub status: StatusCode,
    /// Send a Retry-After header with this many seconds
    #[arg(long, value_name = "SECONDS")]
    pub retry_after: Option<u32>,
    /// Signing key to verify webhooks with. Requests with an invalid signature get 401
    #[arg(long, value_name = "KEY", env = "OUTBOXD_RECEIVE_SECRET", hide_env_values = true)]
    pub secret: Option<SecretString>,
}

/// The largest body that is read, in bytes.
const BODY_BYTES_MAX: usize = 16 << 20;
/// The most bytes of a text body that are printed.
const SHOWN_BYTES_MAX: usize = 64 << 10;
/// The most bytes of a binary body that are printed as a hex dump.
const DUMPED_BYTES_MAX: usize = 1 << 10;

/// Serves requests until Ctrl-C or SIGTERM.
pub async fn receive(args: ReceiveArgs) -> anyhow::Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let address = args.address;
    let listener = TcpListener::bind(address).await.map_err(|error| {
        anyhow!(
            "cannot listen at {address}: {error}; name another port, as in \"outboxd receive 9001\""
        )
    })?;
    logging::say(&format!("listening at http://{}; Ctrl-C stops it", listener.local_addr()?));
    let app = Router::new().fallback(handle_request).with_state(args);
    // There is no graceful shutdown, because open keep-alive connections would delay it.
    tokio::select! {
        served = async { axum::serve(listener, app).await } => Ok(served?),
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}

async fn handle_request(State(args): State<ReceiveArgs>, request: Request<Body>) -> Response {
    let (head, body) = request.into_parts();
    let Ok(body) = to_bytes(body, BODY_BYTES_MAX).await else {
        output::line(format!(
            "{} {}: the body is incomplete, or larger than 16 MiB\n",
            head.method, head.uri
        ));
        return StatusCode::PAYLOAD_TOO_LARGE.into_response();
    };
    let signature = args.secret.as_ref().map(|secret| Signature::of(secret, &head.headers, &body));
    let status = match &signature {
        Some(Signature::Invalid(_)) => StatusCode::UNAUTHORIZED,
        Some(Signature::Valid) | None => args.status,
    };
    output::line(format_request(
        &head.method,
        &head.uri,
        &head.headers,
        &body,
        signature.as_ref(),
        status,
    ));
    match args.retry_after {
        Some(seconds) => (status, [(header::RETRY_AFTER, seconds.to_string())]).into_response(),
        None => status.into_response(),
    }
}

/// The result of checking a request's Standard Webhooks signature.
#[derive(Debug, PartialEq, Eq)]
enum Signature {
    Valid,
    Invalid(&'static str),
}

impl Signature {
    fn of(secret: &SecretString, headers: &HeaderMap, body: &[u8]) -> Signature {
        let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let (Some(id), Some(timestamp), Some(signatures)) =
            (header("webhook-id"), header("webhook-timestamp"), header("webhook-signature"))
        else {
            return Signature::Invalid("missing: the manifest has no secret in [settings]");
        };
        let content = [id.as_bytes(), b".", timestamp.as_bytes(), b".", body].concat();
        let expected = webhook_signatures(secret, &content);
        if signatures
            .split(' ')
            .any(|signature| expected.iter().any(|expected| expected == signature))
        {
            Signature::Valid
        } else {
            Signature::Invalid("wrong: the relay signs with another key, or the body was changed")
        }
    }
}

/// Formats a request for printing, followed by an empty line.
fn format_request(
    method: &Method,
    uri: &Uri,
    headers: &HeaderMap,
    body: &Bytes,
    signature: Option<&Signature>,
    status: StatusCode,
) -> String {
    let mut lines =
        vec![format!("{method} {} -> {}", one_line(&uri.to_string(), 2000), status.as_u16())];
    lines.extend(headers.iter().map(|(name, value)| {
        let value = String::from_utf8_lossy(value.as_bytes());
        format!("{name}: {}", one_line(&value, 1000))
    }));
    lines.extend(signature.map(|signature| match signature {
        Signature::Valid => "signature is valid".to_owned(),
        Signature::Invalid(why) => format!("signature is {why}"),
    }));
    lines.push(match str::from_utf8(body) {
        Ok(text) if !text.contains('\0') => safe_text(text, SHOWN_BYTES_MAX),
        _ => binary::hex_dump(body, DUMPED_BYTES_MAX),
    });
    lines.push(String::new());
    lines.join("\n")
}

/// Parses a port or an address. A port alone listens on loopback, so that no other machine can
/// reach it.
fn parse_address(text: &str) -> Result<SocketAddr, String> {
    match text.parse::<u16>() {
        Ok(port) => Ok(([127, 0, 0, 1], port).into()),
        Err(_) => text
            .parse()
            .map_err(|_| "expected a port such as 9000, or an address such as 0.0.0.0:9000".into()),
    }
}

fn parse_status(text: &str) -> Result<StatusCode, String> {
    // Codes below 200 are not final responses.
    let code = text.parse::<StatusCode>().ok().filter(|code| (200..600).contains(&code.as_u16()));
    code.ok_or_else(|| "expected a status from 200 to 599, for example 503".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example that Standard Webhooks' own libraries are tested with.
    #[test]
    fn a_signature_is_valid_only_for_its_own_key_and_body() {
        let secret = SecretString::from("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw");
        let mut headers = HeaderMap::new();
        headers.insert("webhook-id", "msg_p5jXN8AQM9LWM0D4loKWxJek".parse().unwrap());
        headers.insert("webhook-timestamp", "1614265330".parse().unwrap());
        let signature = "v1,bm9uZQ== v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
        headers.insert("webhook-signature", signature.parse().unwrap());
        let body = br#"{"test": 2432232314}"#;

        assert_eq!(Signature::of(&secret, &headers, body), Signature::Valid);
        assert_ne!(Signature::of(&secret, &headers, b"{}"), Signature::Valid);
        assert_ne!(
            Signature::of(&SecretString::from("whsec_a2V5"), &headers, body),
            Signature::Valid
        );
        headers.remove("webhook-signature");
        assert!(
            matches!(Signature::of(&secret, &headers, body), Signature::Invalid(why) if why.starts_with("missing"))
        );
    }

    #[test]
    fn a_port_listens_on_loopback_and_invalid_arguments_are_rejected() {
        assert_eq!(parse_address("9000").unwrap().to_string(), "127.0.0.1:9000");
        assert_eq!(parse_address("0.0.0.0:9000").unwrap().to_string(), "0.0.0.0:9000");
        assert!(parse_address("99999").unwrap_err().contains("9000"));
        assert_eq!(parse_status("503"), Ok(StatusCode::SERVICE_UNAVAILABLE));
        assert!(parse_status("100").is_err() && parse_status("teapot").is_err());
    }
}
