//! TLS to the database, which is never weaker than that of `psql` and `mariadb`.

use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;
use std::process::Command;

use outboxd_store::{Notify, Store, StoreOptions, check_version, migrate};
use outboxd_test_support::mysql::TestMySql;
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
        missing.contains("cannot read sslrootcert") && missing.contains("authority.pem"),
        "{missing}"
    );
    assert!(unknown.contains("unknown authority"), "{unknown}");
}

/// Which servers outboxd accepts: one with a certificate from the test's authority, one with
/// another authority's, and one without TLS.
type Accepted = [bool; 3];
const ANY: Accepted = [true; 3];
const ENCRYPTED: Accepted = [true, true, false];
const VERIFIED: Accepted = [true, false, false];
const NONE: Accepted = [false; 3];

/// Every parameter of libpq about TLS, certificates and authentication. `@` is the authority's
/// file.
const LIBPQ: [(&str, Accepted); 32] = [
    ("", ANY),
    ("sslmode=disable", ANY),
    ("sslmode=allow", ANY),
    ("sslmode=prefer", ANY),
    ("sslmode=require", ENCRYPTED),
    ("ssl=true", ENCRYPTED),
    ("requiressl=1", ENCRYPTED),
    ("sslmode=verify-ca", NONE),
    ("sslmode=verify", NONE),
    ("sslmdoe=require", NONE),
    ("sslrootcert=@", VERIFIED),
    ("sslmode=require&sslrootcert=@", VERIFIED),
    ("sslmode=verify-ca&sslrootcert=@", VERIFIED),
    ("sslmode=verify-full&sslrootcert=@", VERIFIED),
    ("sslmode=verify-full&sslrootcert=@&host=other.example.com", NONE),
    ("sslrootcert=system", NONE),
    ("sslmode=require&sslcert=@", NONE),
    ("sslmode=require&sslkey=@", NONE),
    ("sslpassword=a", NONE),
    ("sslcertmode=require", NONE),
    ("sslrootcert=@&sslcrl=@", NONE),
    ("sslrootcert=@&sslcrldir=/", NONE),
    ("sslsni=0", NONE),
    (
        "sslmode=require&sslcompression=0&sslsni=1&ssl_min_protocol_version=TLSv1.2&ssl_max_protocol_version=TLSv1.3",
        ENCRYPTED,
    ),
    ("ssl_min_protocol_version=TLSv1.3", NONE),
    ("channel_binding=prefer&gssencmode=disable", ANY),
    ("channel_binding=require", NONE),
    ("channel_binding=require&sslrootcert=@", VERIFIED),
    ("require_auth=scram-sha-256", NONE),
    ("gssencmode=require", NONE),
    ("requirepeer=nobody", NONE),
    ("service=shop", NONE),
];

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_refuses_every_server_that_psql_refuses() {
    let (good, folder) = server_with_certificate("sandbox/tls/good");
    let (stranger, _folder) = server_with_certificate("sandbox/tls/stranger");
    let plain = TestPostgres::start_on(outboxd_test_support::port::reserve_port(), &[]);
    let authority = folder.path().join("ca.pem").display().to_string();
    // Channel binding needs a login with a password.
    good.execute("alter role postgres password 'test'");
    let rules = good.socket_folder().join("data/pg_hba.conf");
    std::fs::write(rules, "local all all trust\nhost all all 127.0.0.1/32 scram-sha-256\n")
        .unwrap();
    good.stop_with(outboxd_test_support::process::SIGINT);
    good.restart();

    for (parameters, expected) in LIBPQ {
        for (server, is_expected) in [&good, &stranger, &plain].into_iter().zip(expected) {
            let options = over_tcp(server, &parameters.replace('@', &authority));
            let mut psql = Command::new(TestPostgres::programs().join("psql"));
            psql.args(["-Xwc", "select 1", &options.url]).env_clear().env("HOME", folder.path());

            let accepts_psql = psql.output().unwrap().status.success();
            let result = migrate(&options).await;

            assert_eq!(result.is_ok(), is_expected, "{}: {result:?}", options.url);
            assert!(accepts_psql || result.is_err(), "{}", options.url);
        }
    }
}

/// The options of the client `mariadb`, and the parameters with the same meaning in its own words
/// or in those of `mysql`.
const MYSQL: [(&str, &str, Accepted); 15] = [
    ("", "", ANY),
    ("--skip-ssl", "ssl-mode=disabled", ANY),
    ("--ssl", "ssl-mode=preferred", ANY),
    ("--ssl", "ssl-mode=required", ENCRYPTED),
    ("--ssl-ca=@", "ssl-ca=@", VERIFIED),
    ("--ssl-ca=@", "ssl-mode=required&ssl-ca=@", VERIFIED),
    ("--ssl-ca=@", "ssl-mode=verify_ca&ssl-ca=@", VERIFIED),
    ("--ssl-verify-server-cert", "ssl-verify-server-cert=1", NONE),
    ("--ssl-verify-server-cert", "ssl-mode=verify_identity", NONE),
    ("--ssl-cert=@", "ssl-mode=required&ssl-cert=@", NONE),
    ("--ssl-capath=/", "ssl-capath=/", NONE),
    ("--ssl-crl=@", "ssl-crl=@", NONE),
    ("--ssl-crlpath=/", "ssl-crlpath=/", NONE),
    ("--ssl-cipher=AES256-SHA", "ssl-cipher=AES256-SHA", NONE),
    ("--tls-version=TLSv1.3", "tls-version=TLSv1.3", NONE),
];

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn mysql_refuses_every_server_that_mariadb_refuses() {
    // The server's user must be able to read the files.
    let folder =
        tempfile::Builder::new().permissions(PermissionsExt::from_mode(0o755)).tempdir().unwrap();
    let file = |name: &str| {
        let copy = folder.path().join(name);
        std::fs::copy(repository().join("tests/sandbox/tls").join(name), &copy).unwrap();
        copy.display().to_string()
    };
    let [good, stranger] = ["good", "stranger"].map(|name| {
        let [certificate, key] = ["pem", "key"].map(|kind| file(&format!("{name}.{kind}")));
        TestMySql::start_with(&[&format!("ssl-cert={certificate}"), &format!("ssl-key={key}")])
    });
    // The first option turns TLS off in MariaDB, and the second in MySQL.
    let plain = TestMySql::start_with(&["loose-ssl=0", "tls-version="]);
    let authority = file("ca.pem");

    for (index, server) in [&good, &stranger, &plain].into_iter().enumerate() {
        // The socket leads to the server, so the host is only the name to verify.
        let database = server.database().replace("localhost", "hooks.example.com");
        for (option, parameters, expected) in MYSQL {
            let url = format!("{database}&{}", parameters.replace('@', &authority));
            let mut client = Command::new("mariadb");
            client
                .args(["--no-defaults", "-uroot", "-e", "select 1", "--socket"])
                .arg(server.socket());
            client.args(option.replace('@', &authority).split_whitespace());

            let accepts_client = client.output().unwrap().status.success();
            let result =
                migrate(&StoreOptions { url: url.clone(), ..StoreOptions::default() }).await;

            assert_eq!(result.is_ok(), expected[index], "{url}: {result:?}");
            assert!(accepts_client || result.is_err(), "{url}");
        }
    }
}
