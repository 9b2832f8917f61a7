//! Cases in which the relay itself, and not a handler, could repeat a write or put too many
//! messages in doubt.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::process::{SIGCONT, SIGKILL, SIGSTOP};
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::{sql, wait_for};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;

use super::{AT_MOST_ONCE, NEVER, assert_end, count, wait_until_finished, webhook, write};
use crate::on_every_database;

const LOST_LEASE: &str = "in doubt: a relay lost its lease";

on_every_database! {
    a_lease_lost_by_a_relay_without_at_most_once_waits_for_an_operator,
}

pub fn expire_leases(stage: &Stage) {
    sql::execute(
        &stage.database,
        "update outbox set available_at = created_at where state = 'processing'",
    );
}

fn a_lease_lost_by_a_relay_without_at_most_once_waits_for_an_operator(stage: Stage) {
    let receiver = Receiver::start();
    receiver.script([Answer::status(200).after(NEVER)]);
    write(&stage, "sms.toml", &webhook(&receiver.url("/")));
    let id = stage.publish("sms", "{}");
    let older = stage.relay();
    assert!(wait_for(PATIENCE, || receiver.count() == 1));
    older.kill();
    expire_leases(&stage);
    write(&stage, "sms.toml", &format!("{}{AT_MOST_ONCE}", webhook(&receiver.url("/"))));

    let _relay = stage.relay();
    wait_until_finished(&stage);

    assert_end(&stage, &id, LOST_LEASE);
    // Released relays know this reason.
    assert_eq!((count(&stage, "reason = 'exhausted'"), receiver.count()), (1, 1));
    stage.outboxd(&["redrive", &id]).ok();
    stage.wait_until(&id, "delivered");
    assert_eq!(receiver.count(), 2);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_crash_of_postgres_does_not_hide_the_claim_of_a_write() {
    let server = TestPostgres::start();
    let stage = Stage::on(server.database());
    let receiver = Receiver::start();
    receiver.script([Answer::status(200), Answer::status(200).after(NEVER)]);
    write(&stage, "sms.toml", &format!("{}{AT_MOST_ONCE}", webhook(&receiver.url("/"))));
    // A plugin's first call has other commits around it, which would flush the claim too.
    let relay = stage.relay();
    stage.wait_until(&stage.publish("sms", "{}"), "delivered");
    let wal_writer = "from pg_stat_activity where backend_type = 'walwriter'";
    let pid = sql::number(&stage.database, &format!("select pid::bigint {wal_writer}"));
    let id = stage
        .outboxd(&["publish", "sms", "--payload", "{}", "--delay", "1s"])
        .ok()
        .trim()
        .to_owned();
    // Stopped while it holds a lock, it would block every commit.
    let is_idle = format!("select count(*) {wal_writer} and wait_event = 'WalWriterMain'");
    assert!(wait_for(PATIENCE, || {
        server.signal(pid as u32, SIGSTOP);
        let is_stopped = sql::number(&stage.database, &is_idle) == 1;
        if !is_stopped {
            server.signal(pid as u32, SIGCONT);
        }
        is_stopped
    }));
    assert!(wait_for(PATIENCE, || receiver.count() == 2));

    relay.kill();
    // The server then discards its memory, and recovers from the WAL that was written.
    server.signal(pid as u32, SIGKILL);
    let has_recovered = format!("select 1 / count(*) {wal_writer} and pid <> {pid}");
    assert!(wait_for(PATIENCE, || sql::Session::open(&stage.database)
        .and_then(|mut one| one.execute(&has_recovered))
        .is_ok()));
    expire_leases(&stage);
    stage.outboxd(&["run", "--once"]).ok();

    assert_end(&stage, &id, LOST_LEASE);
    assert_eq!(receiver.count(), 2);
}

#[test]
fn a_killed_relay_has_leased_no_message_that_it_had_not_started() {
    const FAST: usize = 150;
    const SLOTS: usize = 4;
    let stage = Stage::any();
    let receiver = Receiver::start();
    receiver.script(vec![Answer::status(200); FAST]);
    receiver.script(vec![Answer::status(200).after(NEVER); SLOTS]);
    write(
        &stage,
        "sms.toml",
        &format!("{}{AT_MOST_ONCE}limits.concurrency = {SLOTS}", webhook(&receiver.url("/"))),
    );
    stage.publish_lines("sms", &vec!["{}".into(); FAST + 30]);
    let relay = stage.relay();
    assert!(wait_for(PATIENCE, || receiver.count() >= FAST + SLOTS
        && count(&stage, "state = 'delivered'") >= FAST));

    relay.kill();

    // A prefetched message would have a lease, or the reason of its release.
    assert_eq!(
        count(&stage, "state <> 'delivered' and (state = 'processing' or reason is not null)"),
        SLOTS
    );
    expire_leases(&stage);
    stage.outboxd(&["run", "--once"]).ok();
    assert_eq!((count(&stage, "state = 'dead'"), receiver.count()), (SLOTS, FAST + 30));
}

/// Keeps its connection open after a response, but dies once it has read a second request on it, or
/// the payload `"cut"`.
fn serve(mut stream: &TcpStream, payloads: &Mutex<Vec<String>>) -> std::io::Result<()> {
    let mut reader = BufReader::new(stream);
    for is_reused in [false, true] {
        // The head ends with an empty line, and each payload with a quote.
        (&mut reader).lines().map_while(Result::ok).find(String::is_empty);
        let Some(payload) = (&mut reader).split(b'"').nth(1).transpose()? else { break };
        payloads.lock().unwrap().push(String::from_utf8_lossy(&payload).into());
        if is_reused || payload == b"cut" {
            break;
        }
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")?;
    }
    Ok(())
}

#[test]
fn a_write_with_an_idempotency_key_is_neither_resent_nor_lost_on_a_dead_connection() {
    let stage = Stage::any();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let payloads = Arc::<Mutex<Vec<String>>>::default();
    let shared = payloads.clone();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let payloads = shared.clone();
            std::thread::spawn(move || serve(&stream, &payloads));
        }
    });
    write(&stage, "sms.toml", &format!("{}{AT_MOST_ONCE}ordered = true", webhook(&url)));
    let sent = ["first", "second", "cut"];
    let ids = stage.publish_lines_of_key("sms", "ada", &sent.map(|text| format!("{text:?}")));

    let _relay = stage.relay();
    wait_until_finished(&stage);

    assert_eq!(*payloads.lock().unwrap(), sent);
    assert_eq!(count(&stage, "state = 'delivered'"), 2);
    assert_end(&stage, &ids[2], "in doubt: *it got no response");
}

#[test]
fn a_rejected_client_certificate_is_a_failed_handshake_although_tls_reports_it_after_the_request() {
    let file = |name| outboxd_test_support::daemon::certificate(name);
    let pem = |name| CertificateDer::from_pem_file(file(name)).unwrap();
    #[expect(
        deprecated,
        reason = "it lacks post-quantum keys, and the other provider compiles C for minutes"
    )]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut roots = rustls::RootCertStore::empty();
    roots.add(pem("ca.pem")).unwrap();
    let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone())
        .build()
        .unwrap();
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13]);
    let key = PrivateKeyDer::from_pem_file(file("loopback.key")).unwrap();
    let config = Arc::new(
        config
            .unwrap()
            .with_client_cert_verifier(clients)
            .with_single_cert(vec![pem("good.pem")], key)
            .unwrap(),
    );
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}/", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            rustls::ServerConnection::new(config.clone())
                .unwrap()
                .complete_io(&mut stream)
                .unwrap_err();
            // Closing with an unread request would reset the connection before the alert is read.
            std::io::copy(&mut stream, &mut std::io::sink()).ok();
        }
    });
    let stage = Stage::any();
    stage.configure(&format!("extra_ca = [{:?}]", file("ca.pem")));
    write(
        &stage,
        "sms.toml",
        &format!("{}{AT_MOST_ONCE}", webhook(&url).replace("http:", "https:")),
    );
    let id = stage.publish("sms", "{}");

    let _relay = stage.relay();
    wait_until_finished(&stage);

    assert_end(&stage, &id, "dead retry");
    assert_eq!(count(&stage, "attempts = 3 and last_error like '%client certificate%'"), 1);
}
