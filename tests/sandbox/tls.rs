//! Which certificates the host trusts, and the errors of failed TLS handshakes.

use std::io::{Read, Write};
use std::path::PathBuf;
use std::sync::Arc;

use outboxd_plugin::egress::TlsRoots;
use outboxd_plugin::{OnePlugin, SandboxOptions};

use crate::guest::gets_its_payload;
use crate::harness::{call, error, load_with, options};
use crate::resolver::FakeResolver;
use crate::server::{Server, mutual_tls_server, tls_file, tls_server};

/// The body that [`tls_server`] responds with.
const DELIVERED: &str = "secret";

async fn trusting(extra_ca: Vec<PathBuf>) -> OnePlugin {
    let names = Arc::new(FakeResolver::default());
    names.set("hooks.example.com", &[&["127.0.0.1"]]);
    let options = SandboxOptions {
        resolver: names,
        roots: TlsRoots { extra_ca, ..TlsRoots::default() },
        ..options()
    };
    let manifest = "[grants]\nhosts = [\"https://hooks.example.com:*\"]\nprivate_networks = [\"127.0.0.1/32\"]";
    load_with(options, &gets_its_payload(), manifest).await.unwrap()
}

/// Returns the body of the response, or the error.
async fn get(plugin: &OnePlugin, server: Server) -> String {
    let handled =
        call(plugin, &format!("https://hooks.example.com:{}/", server.address.port())).await;
    error(&handled.outcome).to_owned()
}

async fn assert_is_rejected(plugin: &OnePlugin, certificate: &str, why: &str) {
    let error = get(plugin, tls_server(certificate)).await;
    let start = "3 [TLS failed: the certificate is not trusted: hooks.example.com: ";
    assert!(error.starts_with(start) && error.contains(why), "{certificate}: {error}");
}

/// A server that responds to the first bytes with `bytes`.
fn responds(bytes: Vec<u8>) -> Server {
    Server::raw(move |stream, _| {
        let _ = stream.read(&mut [0; 4096]);
        let _ = stream.write_all(&bytes);
    })
}

#[tokio::test]
async fn a_certificate_needs_a_trusted_issuer_the_right_name_and_valid_dates() {
    let plugin = trusting(vec![tls_file("ca.pem")]).await;

    assert_eq!(get(&plugin, tls_server("good")).await, DELIVERED);
    for (certificate, why) in [
        ("expired", "it expired on Mon, 01 Jan 2001"),
        ("early", "it is not valid before Fri, 01 Jan 2100"),
        ("elsewhere", "it is only valid for other.example.com]"),
        ("stranger", "its issuer is unknown"),
        ("self-signed", "extra_ca"),
        ("self-signed-ca", "it is self-signed or a CA's own; to trust it, add it to extra_ca"),
    ] {
        assert_is_rejected(&plugin, certificate, why).await;
    }
}

#[tokio::test]
async fn a_self_signed_certificate_in_extra_ca_is_trusted_for_its_names_and_dates() {
    let plugin =
        trusting(["self-signed-ca.pem", "expired-ca.pem", "no-name.pem"].map(tls_file).into())
            .await;

    assert_eq!(get(&plugin, tls_server("self-signed-ca")).await, DELIVERED);
    assert_is_rejected(&plugin, "expired-ca", "it expired").await;
    assert_is_rejected(&plugin, "no-name", "it has no subjectAltName").await;
}

#[tokio::test]
async fn a_changed_ca_file_applies_to_the_next_connection_and_a_broken_one_is_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("ca.pem");
    std::fs::copy(tls_file("self-signed-ca.pem"), &file).unwrap();
    let plugin = trusting(vec![file.clone()]).await;
    assert_is_rejected(&plugin, "good", "its issuer is unknown").await;

    std::fs::copy(tls_file("ca.pem"), &file).unwrap();
    assert_eq!(get(&plugin, tls_server("good")).await, DELIVERED);
    assert_is_rejected(&plugin, "self-signed-ca", "it is self-signed").await;

    std::fs::write(&file, "").unwrap();
    assert_eq!(get(&plugin, tls_server("good")).await, DELIVERED);
}

#[tokio::test]
async fn a_failed_handshake_names_its_cause() {
    let plugin = trusting(vec![tls_file("ca.pem")]).await;
    let tls_1_0_hello =
        [&[0x16, 3, 1, 0, 0x2a, 2, 0, 0, 0x26, 3, 1][..], &[7; 32], &[0, 0, 0x2f, 0]].concat();
    let unknown_name_alert = vec![0x15, 3, 3, 0, 2, 2, 112];

    for (server, why) in [
        (responds(b"HTTP/1.1 400 Bad Request\r\n\r\n".into()), "does not speak TLS on this port"),
        (responds(tls_1_0_hello), "must offer TLS 1.2 or 1.3"),
        (responds(unknown_name_alert), "does not serve this name (TLS alert 112)"),
        (responds(vec![]), "closed the connection during the handshake"),
        (mutual_tls_server(), "requires a client certificate"),
    ] {
        let error = get(&plugin, server).await;

        assert!(error.starts_with("3 [TLS failed") && error.contains(why), "{why}: {error}");
    }
}
