//! The comparison with `mysql`, whose options have the names of the URL's parameters.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Output;

use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::proxy::Proxy;
use outboxd_test_support::tools::tool;

use super::Expected::{self, Same, Stricter};
use super::{
    SERVERS, assert_compares, assert_trusts_public_authorities, certificates, migrate, run,
};

const SECURITY: [(&str, Expected); 18] = [
    ("", Same),
    ("ssl-mode=disabled", Same),
    ("ssl-mode=preferred", Same),
    ("ssl-mode=required", Same),
    ("ssl-mode=verify_ca", Same),
    ("ssl-mode=verify_identity", Same),
    ("ssl-mode=yes", Same),
    ("ssl-ca=ca.pem", Same),
    ("ssl-mode=verify_ca&ssl-ca=ca.pem", Same),
    ("ssl-mode=verify_ca&ssl-ca=missing.pem", Same),
    ("ssl-mode=verify_identity&ssl-ca=ca.pem", Same),
    ("ssl-mode=disabled&ssl-ca=ca.pem", Same),
    ("ssl-mode=required&ssl-cert=client.pem&ssl-key=client.key", Same),
    ("ssl-mode=required&tls-version=TLSv1.2,TLSv1.3", Same),
    ("connect-timeout=9&default-character-set=latin1&get-server-public-key=1", Same),
    ("ssl-mode=required&ssl-ca=ca.pem", Stricter),
    ("tls-version=TLSv1.3", Stricter),
    ("ssl-cipher=ECDHE-RSA-AES256-GCM-SHA384", Stricter),
];

/// Starts a server with the database `shop`. The proxy gives it a port.
fn server(folder: &Path, certificate: Option<&str>) -> (TestMySql, Proxy) {
    let settings = match certificate {
        Some(name) => {
            let file = folder.join(name).display().to_string();
            std::fs::set_permissions(format!("{file}.key"), PermissionsExt::from_mode(0o644))
                .unwrap();
            [format!("ssl-cert={file}.pem"), format!("ssl-key={file}.key")]
        }
        // The first option turns TLS off in MariaDB, and the second in MySQL.
        None => ["loose-ssl=0".into(), "tls-version=".into()],
    };
    let server = TestMySql::start_with(&[&settings[0], &settings[1]]);
    let setup = "create database shop; create user app@localhost identified by 'a+b';
        grant all on *.* to app@localhost";
    server.execute(setup).unwrap();
    let proxy = Proxy::for_socket(server.socket());
    (server, proxy)
}

fn url(proxy: &Proxy, query: &str) -> String {
    format!("mysql://app:a+b@127.0.0.1:{}/shop?{query}", proxy.port())
}

fn mysql(program: &Path, options: &str, variables: &str, folder: &Path) -> Output {
    let arguments = format!("--no-defaults -uapp {options} -estatus shop");
    run(program, &Vec::from_iter(arguments.split_whitespace()), variables, folder)
}

#[test]
fn tls_parameters_work_as_in_mysql() {
    let program = tool("mysql-client").join("bin/mysql");
    let folder = certificates();
    let folder = folder.path();
    let certificates = SERVERS.map(Some).into_iter().chain([None]);
    let servers = Vec::from_iter(certificates.map(|name| server(folder, name)));

    for (query, expected) in SECURITY {
        let options = query.split_terminator('&').map(|option| format!(" --{option}"));
        let options = String::from_iter(options);
        let results = servers.iter().map(|(_, proxy)| {
            let options = format!("-pa+b -h127.0.0.1 -P{}{options}", proxy.port());
            (mysql(&program, &options, "", folder), migrate(&url(proxy, query), "", folder))
        });

        assert_compares(query, expected, &Vec::from_iter(results));
    }
}

#[test]
fn the_variables_of_mysql_fill_in_what_the_url_lacks() {
    let program = tool("mysql-client").join("bin/mysql");
    let folder = tempfile::tempdir().unwrap();
    let (server, proxy) = server(folder.path(), None);

    for variables in [
        format!("MYSQL_PWD=a+b MYSQL_HOST=127.0.0.1 MYSQL_TCP_PORT={}", proxy.port()),
        format!("MYSQL_PWD=a+b MYSQL_UNIX_PORT={}", server.socket().display()),
    ] {
        let client = mysql(&program, "", &variables, folder.path());
        let ours = migrate("mysql://app@/shop", &variables, folder.path());

        assert!(client.status.success() && ours.status.success(), "{client:?} {ours:?}");
    }
    let others = "MYSQL_PWD=wrong MYSQL_HOST=127.0.0.2 MYSQL_TCP_PORT=1 MYSQL_UNIX_PORT=missing";
    assert!(migrate(&url(&proxy, ""), others, folder.path()).status.success());
}

#[test]
fn a_named_authority_is_the_only_one_that_is_trusted() {
    let folder = certificates();
    let (_impostor, proxy) = server(folder.path(), Some("impostor"));

    for (query, trusts_public) in
        [("ssl-mode=verify_identity", true), ("ssl-mode=verify_ca&ssl-ca=ca.pem", false)]
    {
        let result = migrate(&url(&proxy, query), "", folder.path());

        assert_trusts_public_authorities(trusts_public, &result);
    }
}
