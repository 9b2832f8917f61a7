//! Certificates that can't be used, and ones that change. `tests/clients/database_urls` has the
//! parameters.

use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;

use outboxd_store::{Notify, Store, StoreOptions, check_version, migrate};
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::repository;
use tempfile::TempDir;

/// Starts a server with one of the tests' certificates. The folder contains its copy, and the
/// authority's.
fn server_with_certificate(path: &str) -> (TestPostgres, TempDir) {
    let folder =
        tempfile::Builder::new().permissions(PermissionsExt::from_mode(0o755)).tempdir().unwrap();
    let owner = TestPostgres::shared().socket_folder().metadata().unwrap().uid();
    let [certificate, key, _] =
        [format!("{path}.pem"), format!("{path}.key"), "sandbox/tls/ca.pem".into()].map(|path| {
            let original = repository().join("tests").join(path);
            let copy = folder.path().join(original.file_name().unwrap());
            std::fs::copy(original, &copy).unwrap();
            std::fs::set_permissions(&copy, PermissionsExt::from_mode(0o600)).unwrap();
            chown(&copy, Some(owner), None).unwrap();
            copy.display().to_string()
        });
    // PostgreSQL offers TLS only over TCP.
    let port = outboxd_test_support::port::reserve_port();
    let settings = [format!("ssl_cert_file={certificate}"), format!("ssl_key_file={key}")];
    (TestPostgres::start_on(port, &["ssl=on", &settings[0], &settings[1]]), folder)
}

fn over_tcp(server: &TestPostgres, parameters: &str) -> StoreOptions {
    let url = format!(
        "postgres://postgres:test@hooks.example.com:{}/postgres?hostaddr=127.0.0.1&{parameters}",
        server.port()
    );
    let url = url.trim_end_matches('&').to_owned();
    StoreOptions { url, notify: Notify::PollOnly, ..StoreOptions::default() }
}

/// `openssl x509 -req -signkey` makes such a certificate before OpenSSL 3.2. This one protects
/// nothing.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_with_a_version_1_certificate_needs_tls_to_be_disabled() {
    let (server, _folder) = server_with_certificate("store/connecting/version-1");

    migrate(&over_tcp(&server, "sslmode=disable")).await.unwrap();
    let error = check_version(&over_tcp(&server, "")).await.unwrap_err().to_string();

    assert!(
        error.contains("issue a version 3 certificate") && !error.contains("Other("),
        "{error}"
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_certificate_files_are_read_again_for_each_connection() {
    let (server, folder) = server_with_certificate("sandbox/tls/good");
    migrate(&over_tcp(&server, "")).await.unwrap();
    let authority = folder.path().join("authority.pem");
    let options =
        over_tcp(&server, &format!("sslmode=verify-ca&sslrootcert={}", authority.display()));
    let relay = Store::connect(&options).await.unwrap();
    let trust = |file: &Path| std::fs::copy(file, &authority).unwrap();

    let missing = relay.outbox.due_topics().await.unwrap_err().to_string();
    trust(&repository().join("tests/sandbox/tls/self-signed.pem"));
    let unknown = relay.outbox.due_topics().await.unwrap_err().to_string();
    trust(&folder.path().join("ca.pem"));

    relay.outbox.due_topics().await.unwrap();
    assert!(
        missing.contains("cannot read the certificate authority")
            && missing.contains("authority.pem"),
        "{missing}"
    );
    assert!(unknown.contains("unknown authority"), "{unknown}");
}
