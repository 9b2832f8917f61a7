//! URLs, users, TLS and server settings.

use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime};

use outboxd_fakes::Shortcuts as _;
use outboxd_store::{Feature, Store, StoreOptions, check_version, migrate};
use outboxd_test_support::mysql::TestMySql;
use outboxd_test_support::repository;

use super::{
    assert_round_trip, database, doctor_problems, failures, run, texts, until,
    user_with_documented_grants,
};
use crate::backend::{LAPSES_MAX, LEASE, TOPIC, TestStore, dead, draft, settlement};
use crate::keys::BLOCK;

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn the_documented_privileges_are_enough_and_a_missing_one_is_named() {
    let store = TestStore::mysql().await;
    let owner = user_with_documented_grants(&store, "owner").await;
    let relay = user_with_documented_grants(&store, "relay").await;
    store
        .execute(&format!("drop database {0}; create database {0}; use {0}", database(&store)))
        .await
        .unwrap();
    assert_eq!(migrate(&owner).await.unwrap().from, 0);
    store.publish_keyed(&["a", "a"]).await;
    let Store { outbox, admin, .. } = Store::connect(&relay).await.unwrap();

    migrate(&relay).await.expect("there is nothing to do");
    let claims = outbox
        .claim_oldest(&[outboxd_core::Lane::new(TOPIC, 9, BLOCK)], LEASE, LAPSES_MAX)
        .await
        .unwrap()
        .claims;
    outbox.settle(&[settlement(&claims[0], dead())]).await.unwrap();
    admin.pause(TOPIC).await.unwrap();

    assert_eq!(admin.stats().await.unwrap()[0].blocked_keys, 1);
    assert_eq!(admin.oldest_snapshot().await.unwrap(), None);
    assert_eq!(failures(&relay).await, "");
    store
        .execute(
            &admin
                .missing_privileges(Feature::FollowUps)
                .await
                .unwrap()
                .expect("only follow-ups need the right"),
        )
        .await
        .unwrap();
    assert_eq!(admin.missing_privileges(Feature::FollowUps).await.unwrap(), None);
    store
        .execute(&format!(
            "revoke insert on outbox_tallies from relay_{}@localhost",
            database(&store)
        ))
        .await
        .unwrap();
    let findings =
        outboxd_store::examine(&relay, std::time::Duration::from_secs(60)).await.unwrap();
    assert!(format!("{findings:?}").contains("outbox_tallies"), "{findings:?}");
    store
        .execute(&format!("revoke delete on outbox_keys from relay_{}@localhost", database(&store)))
        .await
        .unwrap();
    let failures = failures(&relay).await;
    assert!(
        failures.starts_with("privileges: this role lacks privileges for delivery"),
        "{failures}"
    );
    let findings =
        outboxd_store::examine(&relay, std::time::Duration::from_secs(60)).await.unwrap();
    assert!(format!("{findings:?}").contains("outbox_keys"), "{findings:?}");
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_wrong_password_or_url_is_a_permanent_error_that_shows_no_password() {
    let url = TestMySql::shared().database().replace("root@", "root:hunter2@");

    for (url, said) in [(format!("{url}&tls=custom"), "\"tls\""), (url, "Access denied")] {
        let error =
            check_version(&StoreOptions { url, ..StoreOptions::default() }).await.unwrap_err();

        assert!(
            error.is_broken()
                && error.reason().contains(said)
                && !error.reason().contains("hunter2"),
            "{error}"
        );
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn tls_verifies_the_authority_and_the_name_if_asked_to() {
    // The server's user must be able to read the files.
    let folder =
        tempfile::Builder::new().permissions(PermissionsExt::from_mode(0o755)).tempdir().unwrap();
    let [ca, certificate, key] = ["ca.pem", "good.pem", "good.key"].map(|name| {
        let copy = folder.path().join(name);
        std::fs::copy(repository().join("tests/sandbox/tls").join(name), &copy).unwrap();
        copy.display().to_string()
    });
    let server =
        TestMySql::start_with(&[&format!("ssl-cert={certificate}"), &format!("ssl-key={key}")]);
    server
        .execute("create user careful@localhost require ssl; grant all on *.* to careful@localhost")
        .unwrap();
    let url = server.database().replace("root@", "careful@");
    // The socket leads to the server, so the host is only the name to verify.
    let named = url.replace("localhost", "hooks.example.com");

    for (url, is_taken) in [
        (format!("{url}&ssl-mode=required"), true),
        (format!("{named}&ssl-mode=verify_identity&ssl-ca={ca}"), true),
        (format!("{named}&ssl-mode=verify_identity"), false),
        (format!("{url}&ssl-mode=verify_identity&ssl-ca={ca}"), false),
        (format!("{url}&ssl-mode=disabled"), false),
    ] {
        let migrated = migrate(&StoreOptions { url: url.clone(), ..StoreOptions::default() }).await;

        assert_eq!(migrated.is_ok(), is_taken, "{url}: {migrated:?}");
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn unusual_server_defaults_do_not_affect_the_store() {
    let server = TestMySql::start_with(&[
        "default-time-zone=+05:45",
        "sql-mode=ANSI,NO_BACKSLASH_ESCAPES,HIGH_NOT_PRECEDENCE",
        "transaction-isolation=SERIALIZABLE",
        "character-set-server=latin1",
        "default-storage-engine=MyISAM",
        "autocommit=0",
    ]);
    let store = TestStore::mysql_on(&server).await;

    assert_round_trip(&store).await;
    store.publish_one(draft(TOPIC).payload("\"\\\\ 😀\"")).await;

    let message = store.claim_one().await.message;
    assert_eq!(message.payload.as_bytes(), "\"\\\\ 😀\"".as_bytes());
    let now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    assert!(message.created_at_ms.abs_diff(now_ms) < 600_000);
    assert_eq!(doctor_problems(&store.options, Duration::from_secs(600)).await, []);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn doctor_names_weak_settings_a_missing_index_and_an_old_snapshot() {
    let server = TestMySql::start_with(&[
        "log-bin",
        "binlog-format=MIXED",
        "innodb-flush-log-at-trx-commit=2",
        "max-allowed-packet=1M",
    ]);
    let store = TestStore::mysql_on(&server).await;
    store.execute("alter table outbox drop index waiting").await.unwrap();
    let mut report = store.mysql_connection().await;
    run(&mut report, "begin; select * from outbox").await;
    let holder = format!("connection {}", texts(&mut report, "select connection_id()").await[0]);
    let is_old = async || {
        store.admin.oldest_snapshot().await.unwrap().is_some_and(|one| one.age_s > Some(0.0))
    };
    until("the snapshot has an age", is_old).await;

    let found = doctor_problems(&store.options, Duration::ZERO).await;

    assert_eq!(
        found.iter().map(|one| one.check).collect::<Vec<_>>(),
        ["durability", "writable", "packets", "indexes", "snapshot"]
    );
    assert!(found[3].found.contains("waiting") && found[4].found.contains(&holder), "{found:?}");
    for (setting, said) in
        [("binlog_format = STATEMENT", "holds statements"), ("read_only = 1", "read-only")]
    {
        server.execute(&format!("set global {setting}")).unwrap();
        assert!(failures(&store.options).await.contains(said), "{setting}");
    }
}
