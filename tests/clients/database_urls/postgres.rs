//! The comparison with `psql`.

use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;
use std::process::Output;

use outboxd_test_support::port::reserve_port;
use outboxd_test_support::postgres::TestPostgres;

use super::Expected::{self, Same, Stricter};
use super::{
    SERVERS, assert_compares, assert_trusts_public_authorities, certificates, migrate, run,
};

/// libpq's parameters and variables about TLS, certificates and authentication.
const SECURITY: [(&str, &str, Expected); 43] = [
    ("", "", Same),
    ("sslmode=disable", "", Same),
    ("sslmode=allow", "", Same),
    ("sslmode=prefer", "", Same),
    ("sslmode=require", "", Same),
    ("ssl=true", "", Same),
    ("requiressl=1", "", Same),
    ("sslmode=verify-ca", "", Same),
    ("sslmode=verify-full", "", Same),
    ("sslmode=verify", "", Same),
    ("sslmdoe=require", "", Same),
    ("sslmode=require&sslrootcert=ca.pem", "", Same),
    ("sslmode=verify-ca&sslrootcert=ca.pem", "", Same),
    ("sslmode=verify-ca&sslrootcert=missing.pem", "", Same),
    ("sslmode=verify-full&sslrootcert=ca.pem", "", Same),
    ("sslmode=verify-full&sslrootcert=ca.pem&host=db.example&hostaddr=127.0.0.1", "", Same),
    ("sslmode=require&sslrootcert=&sslcert=&sslkey=", "", Same),
    ("sslmode=require&sslcert=client.pem", "", Same),
    ("sslmode=require&sslpassword=a&sslsni=0&sslcompression=0", "", Same),
    ("sslmode=require&ssl_min_protocol_version=TLSv1.2&ssl_max_protocol_version=TLSv1.2", "", Same),
    ("channel_binding=prefer&gssencmode=disable&krbsrvname=a&gsslib=gssapi", "", Same),
    ("keepalives=1&connect_timeout=9&client_encoding=UTF8&target_session_attrs=any", "", Same),
    ("gssencmode=require", "", Same),
    ("", "PGSSLMODE=require", Same),
    ("", "PGREQUIRESSL=1", Same),
    ("", "PGSSLROOTCERT=ca.pem", Same),
    ("", "PGSSLMODE=verify-ca PGSSLROOTCERT=ca.pem", Same),
    ("", "PGSSLMODE=verify-full PGSSLROOTCERT=ca.pem", Same),
    ("sslmode=require", "PGSSLROOTCERT=ca.pem", Same),
    ("sslmode=disable", "PGSSLMODE=verify-full", Same),
    ("sslmode=verify-ca&sslrootcert=ca.pem", "PGSSLROOTCERT=other.pem", Same),
    ("sslmode=require", "HOME=home", Same),
    ("sslmode=verify-ca", "HOME=home", Same),
    ("", "HOME=home", Same),
    ("sslrootcert=ca.pem", "", Stricter),
    ("sslmode=require&sslrootcert=missing.pem", "", Stricter),
    ("channel_binding=require", "", Stricter),
    ("channel_binding=require&sslrootcert=ca.pem", "", Stricter),
    ("sslmode=verify-ca&sslrootcert=ca.pem&sslcrl=missing.pem", "", Stricter),
    ("ssl_min_protocol_version=TLSv1.3", "", Stricter),
    ("", "PGSSLMINPROTOCOLVERSION=TLSv1.3", Stricter),
    ("requirepeer=nobody", "", Stricter),
    ("passfile=passwords", "", Stricter),
];

/// Starts a server that asks for a password, which channel binding needs. The role `client` needs
/// a certificate instead.
fn server(folder: &Path, certificate: Option<&str>) -> TestPostgres {
    let owner = TestPostgres::shared().socket_folder().metadata().unwrap().uid();
    let settings = certificate.map(|name| {
        let file = folder.join(name).display().to_string();
        chown(format!("{file}.key"), Some(owner), None).unwrap();
        let authority = format!("ssl_ca_file={}", folder.join("ca.pem").display());
        [
            "ssl=on".into(),
            format!("ssl_cert_file={file}.pem"),
            format!("ssl_key_file={file}.key"),
            authority,
        ]
    });
    let settings = Vec::from_iter(settings.iter().flatten().map(String::as_str));
    let server = TestPostgres::start_on(reserve_port(), &settings);
    server.execute("alter role postgres password 'a+b'; create role client superuser login");
    let by_certificate = certificate.map_or("", |_| "hostssl all client 127.0.0.1/32 cert\n");
    let rules =
        format!("local all all trust\n{by_certificate}host all all 127.0.0.1/32 scram-sha-256\n");
    std::fs::write(server.socket_folder().join("data/pg_hba.conf"), rules).unwrap();
    server.stop_with(outboxd_test_support::process::SIGINT);
    server.restart();
    server
}

fn url(server: &TestPostgres, query: &str) -> String {
    format!("postgres://postgres:a+b@localhost:{}/postgres?{query}", server.port())
}

fn both(url: &str, variables: &str, folder: &Path) -> (Output, Output) {
    let psql = TestPostgres::programs().join("psql");
    (run(&psql, &["-Xwc", "select 1", url], variables, folder), migrate(url, variables, folder))
}

/// Creates the folder `home` with libpq's default files.
fn default_files(folder: &Path, files: &[(&str, &str)]) {
    let home = folder.join("home/.postgresql");
    std::fs::create_dir_all(&home).unwrap();
    for (source, name) in files {
        std::fs::copy(folder.join(source), home.join(name)).unwrap();
    }
}

#[test]
fn tls_parameters_and_variables_work_as_in_psql() {
    let folder = certificates();
    let folder = folder.path();
    default_files(folder, &[("ca.pem", "root.crt")]);
    let certificates = SERVERS.map(Some).into_iter().chain([None]);
    let servers = Vec::from_iter(certificates.map(|name| server(folder, name)));

    for (query, variables, expected) in SECURITY {
        let results = servers.iter().map(|server| both(&url(server, query), variables, folder));

        assert_compares(&format!("{variables} {query}"), expected, &Vec::from_iter(results));
    }
}

#[test]
fn each_way_to_name_the_server_and_to_log_in_works_as_in_psql() {
    let folder = certificates();
    let folder = folder.path();
    default_files(folder, &[("client.pem", "postgresql.crt"), ("client.key", "postgresql.key")]);
    let server = server(folder, Some("named"));
    // A password file must be private, as the key is.
    std::fs::copy(folder.join("client.key"), folder.join("passwords")).unwrap();
    std::fs::write(folder.join("passwords"), "localhost:*:*:postgres:a+b\n").unwrap();
    let fill = |text: &str| {
        text.replace("$PORT", &server.port().to_string())
            .replace("$SOCKET", &server.socket_folder().display().to_string())
    };

    for (url, variables) in [
        ("postgresql://localhost:$PORT?user=postgres&password=a+b&dbname=postgres", ""),
        ("postgres://postgres@localhost:$PORT/postgres", "PGPASSWORD=a+b"),
        ("postgres://postgres@localhost:$PORT/postgres", "PGPASSFILE=passwords"),
        ("postgres://", "PGHOST=localhost PGPORT=$PORT PGUSER=postgres PGPASSWORD=a+b"),
        ("postgres://postgres:a+b@/postgres", "PGHOST=127.0.0.1,localhost PGPORT=1,$PORT"),
        ("postgres://postgres:a+b@db.example/postgres", "PGHOSTADDR=127.0.0.1 PGPORT=$PORT"),
        ("postgres://postgres:a+b@127.0.0.1:1,localhost:$PORT/postgres", ""),
        ("postgres://postgres@/postgres?host=$SOCKET&port=$PORT&sslmode=require", ""),
        ("postgres://postgres@/postgres", "PGHOST=$SOCKET PGPORT=$PORT PGSSLMODE=verify-full"),
        ("postgres://client@localhost:$PORT/postgres?sslcert=client.pem&sslkey=client.key", ""),
        ("postgres://client@localhost:$PORT/postgres", "PGSSLCERT=client.pem PGSSLKEY=client.key"),
        ("postgres://client@localhost:$PORT/postgres", "HOME=home"),
    ] {
        let (psql, ours) = both(&fill(url), &fill(variables), folder);

        assert!(psql.status.success() && ours.status.success(), "{url} {psql:?} {ours:?}");
    }
}

/// Older versions of `psql` lack `system`.
#[test]
fn the_systems_authorities_are_those_of_openssl() {
    let folder = certificates();
    let folder = folder.path();
    let [named, unnamed] = ["named", "unnamed"].map(|name| server(folder, Some(name)));

    for (query, variable) in [("sslrootcert=system", ""), ("", "PGSSLROOTCERT=system")] {
        let connects = |server, file: &str| {
            let variables = format!("SSL_CERT_FILE={file} {variable}");
            migrate(&url(server, query), &variables, folder).status.success()
        };

        assert!(connects(&named, "ca.pem"));
        assert!(!connects(&named, "other.pem") && !connects(&unnamed, "ca.pem"));
    }
}

#[test]
fn a_named_authority_is_the_only_one_that_is_trusted() {
    let folder = certificates();
    let impostor = server(folder.path(), Some("impostor"));

    for (query, trusts_public) in [
        ("sslmode=verify-full", true),
        ("sslmode=verify-ca&sslrootcert=ca.pem", false),
        ("sslmode=verify-full&sslrootcert=ca.pem", false),
    ] {
        let result = migrate(&url(&impostor, query), "", folder.path());

        assert_trusts_public_authorities(trusts_public, &result);
    }
}
