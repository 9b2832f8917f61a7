//! outboxd connects exactly where `psql` and `mysql` do, apart from what the manual lists.

mod mysql;
mod postgres;

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};

use tempfile::TempDir;

/// How outboxd compares with the database's own client.
#[derive(Clone, Copy, PartialEq)]
enum Expected {
    Same,
    /// It refuses a server that the client accepts, as docs/reference/databases.md says.
    Stricter,
}

/// The servers' certificates. `unnamed` is like those of Cloud SQL and of MySQL itself.
const SERVERS: [&str; 3] = ["named", "unnamed", "stranger"];

/// Creates `NAME.pem` and `NAME.key` for the authority `ca`, each of `SERVERS`, a client, and an
/// impostor whose issuer has the name of a public authority.
fn certificates() -> TempDir {
    let folder = tempfile::Builder::new().permissions(PermissionsExt::from_mode(0o755)).tempdir();
    let folder = folder.unwrap();
    let script = r#"
        set -e
        printf '[req]\ndistinguished_name=name\nstring_mask=pkix\n[name]\n' >config
        new() {
            openssl req -config config -x509 -newkey rsa:2048 -nodes -days 2 -keyout "$1.key" -out "$1.pem" -subj "$2" "${@:3}"
        }
        authority() { new "$1" "$2" -addext basicConstraints=critical,CA:TRUE; }
        leaf() { new "$1" "$2" -CA "$3.pem" -CAkey "$3.key" -addext basicConstraints=CA:FALSE "${@:4}"; }
        names=(-addext subjectAltName=DNS:localhost,IP:127.0.0.1)
        authority ca /CN=ca
        authority other /CN=other
        authority forged '/C=US/O=Internet Security Research Group/CN=ISRG Root X1'
        leaf named /CN=named ca "${names[@]}"
        leaf unnamed /CN=project:instance ca
        leaf stranger /CN=stranger other "${names[@]}"
        leaf impostor /CN=impostor forged "${names[@]}"
        leaf client /CN=client ca
        chmod 600 *.key
    "#;
    let made = Command::new("bash").args(["-c", script]).current_dir(&folder).output().unwrap();
    assert!(made.status.success(), "{made:?}");
    folder
}

/// Runs a program in `folder`, with only these variables, which are written `NAME=VALUE …`.
fn run(program: &Path, arguments: &[&str], variables: &str, folder: &Path) -> Output {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(folder).env_clear().env("HOME", folder);
    command.envs(variables.split_whitespace().map(|pair| pair.split_once('=').unwrap()));
    command.output().unwrap()
}

fn migrate(url: &str, variables: &str, folder: &Path) -> Output {
    run(&outboxd_test_support::binary(), &["migrate", "--database", url], variables, folder)
}

/// Compares the results of the client and of outboxd, one pair for each server.
#[track_caller]
fn assert_compares(case: &str, expected: Expected, results: &[(Output, Output)]) {
    let connects =
        |(client, ours): &(Output, Output)| (client.status.success(), ours.status.success());
    let pairs = Vec::from_iter(results.iter().map(connects));
    assert!(!pairs.contains(&(false, true)), "{case} is weaker: {pairs:?} {results:#?}");
    let found = if pairs.contains(&(true, false)) { Expected::Stricter } else { Expected::Same };
    assert!(found == expected, "{case}: {pairs:?} {results:#?}");
}

/// A certificate that claims a trusted issuer has a bad signature. Any other is from an unknown
/// authority. So the error for the impostor shows whether the public authorities are trusted.
#[track_caller]
fn assert_trusts_public_authorities(is_expected: bool, result: &Output) {
    let error = String::from_utf8_lossy(&result.stderr);
    let expected = if is_expected { "not signed by" } else { "unknown authority" };
    assert!(error.contains(expected), "{error}");
}

#[test]
fn run_check_refuses_the_urls_that_a_relay_would() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("plugins")).unwrap();
    let check = |config: &str| {
        std::fs::write(folder.path().join("outboxd.toml"), config).unwrap();
        run(&outboxd_test_support::binary(), &["run", "--check"], "", folder.path())
    };

    for config in [
        "database = 'postgres://127.0.0.1:1/shop?QUERY'",
        "database = 'mysql://127.0.0.1:1/shop?QUERY'",
        "database = 'postgres://127.0.0.1:1/shop'\nlisten_database = 'postgres://127.0.0.1:1/shop?QUERY'",
        "[outboxes.shop]\ndatabase = 'postgres://127.0.0.1:1/shop?QUERY'",
    ] {
        let tuned = check(&config.replace("QUERY", "defaultRowFetchSize=100"));
        let misspelled = check(&config.replace("QUERY", "sslmdoe=require"));

        assert!(tuned.status.success(), "{tuned:?}");
        assert_eq!(misspelled.status.code(), Some(2), "{misspelled:?}");
        assert!(String::from_utf8_lossy(&misspelled.stderr).contains("\"sslmdoe\""));
    }
}
