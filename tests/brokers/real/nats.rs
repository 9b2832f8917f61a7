//! NATS JetStream.

use outboxd_brokers::Protocol::Nats;
use outboxd_brokers::{Outgoing, connect};

use super::{auth, common};
use crate::broker_stage::BrokerStage as _;
use crate::servers::{Server, TestBroker, message, programs, route};
use outboxd_test_support::process::{SIGHUP, send_signal};
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::wait_for;

super::common_broker_tests!(Nats);

/// Replaces a part of the server's settings, which keeps its connections open.
fn reload(peer: &TestBroker, old: &str, new: &str) {
    let Server::Other(server) = &peer.server else { panic!("it is not NATS") };
    let reloads = || server.output().matches("Reloaded server configuration").count();
    assert!(wait_for(PATIENCE, || server.output().contains("Server is ready")));
    let read = |name| std::fs::read_to_string(server.folder().join(name)).expect("a file");
    let before = reloads();
    std::fs::write(server.folder().join("nats.conf"), read("nats.conf").replace(old, new))
        .expect("written");
    send_signal(read("pid").trim().parse().expect("a process ID"), SIGHUP);
    assert!(wait_for(PATIENCE, || reloads() > before), "{}", server.output());
}

#[test]
fn missing_credentials_or_tls_are_reported() {
    let peer = TestBroker::start(Nats);
    let secured = auth::secured(&peer, "good.pem");
    auth::missing_credentials_or_tls_are_reported(&peer, secured.port);
}

#[test]
fn a_redriven_message_is_delivered_once_the_server_has_raised_its_limit() {
    let server = programs::nats(&format!("max_payload: 2000\n{}", programs::nats_users()));
    let peer = TestBroker::of(Nats, Server::Other(server));
    let stage = Stage::sending_to(&peer.url(), "");
    let stream = peer.destination();
    let _relay = stage.relay();
    let id = stage.publish(&stream, &format!("{:?}", "x".repeat(5000)));
    stage.wait_until(&id, "dead");

    reload(&peer, "max_payload: 2000", "max_payload: 20000");
    stage.outboxd(&["redrive", &id]).ok();

    stage.wait_until(&id, "delivered");
}

#[test]
fn a_message_waits_while_a_permission_is_revoked() {
    let peer = TestBroker::start(Nats);
    let stage = Stage::sending_to(&peer.url(), "");
    let stream = peer.destination();
    let _relay = stage.relay();
    stage.deliver(&stream);

    for (granted, revoked) in [("forbidden", stream.as_str()), ("_INBOX.>", "elsewhere.>")] {
        reload(&peer, granted, revoked);
        let id = stage.publish(&stream, "{}");
        stage.wait_for_retry(&id, &["denied", "allow the relay's user"]);
        reload(&peer, revoked, granted);

        stage.wait_until(&id, "delivered");
    }
}

#[test]
fn a_message_waits_for_its_stream() {
    let peer = TestBroker::start(Nats);
    common::a_message_waits_for_its_destination(&peer, "no stream accepts", |stream| {
        peer.create(stream)
    });
}

#[test]
fn only_the_message_that_is_too_large_is_dead_lettered() {
    let peer = TestBroker::start(Nats);
    common::only_the_message_that_is_too_large_is_dead_lettered(&peer, "", "exceeds maximum");
}

#[tokio::test]
async fn a_duplicate_is_dropped_although_other_headers_mention_the_ids_name() {
    let peer = TestBroker::start(Nats);
    let stream = peer.destination();
    let connection = connect(&route(&peer.url())).await.unwrap();
    let headers = [("Nats-Msg-Id", "own"), ("X-Nats-Msg-Id", "1"), ("note", "see Nats-Msg-Id")];
    let headers = Vec::from(headers.map(|(name, value)| (name.to_owned(), value.to_owned())));

    for id in (0..20).chain(0..20) {
        let message = Outgoing {
            headers: headers.clone(),
            key: Some("Nats-Msg-Id".into()),
            ..message(&stream, id)
        };
        connection.send(&message).await.unwrap();
    }

    let stored = peer.read(&stream);
    assert_eq!(stored.len(), 20);
    assert_eq!(
        [&stored[0].headers["header-Nats-Msg-Id"], &stored[0].headers["note"]],
        ["own", "see Nats-Msg-Id"]
    );
}

#[tokio::test]
async fn a_missing_permission_for_replies_is_named_at_each_send() {
    let server = programs::nats(&programs::nats_users().replace("_INBOX.>", "elsewhere.>"));
    let peer = TestBroker::of(Nats, Server::Other(server));
    let stream = peer.destination();
    let connection = connect(&route(&peer.url())).await.unwrap();

    for id in 0..2 {
        let error = connection.send(&message(&stream, id)).await.unwrap_err();

        assert!(error.kind() == "denied" && error.to_string().contains("_INBOX"), "{error}");
    }
    assert!(connection.needs_renewal());
}

#[test]
fn acknowledgements_arrive_under_the_inbox_prefix() {
    let server = programs::nats(&programs::nats_users().replace("_INBOX.>", "replies.shop.>"));
    let peer = TestBroker::of(Nats, Server::Other(server));
    let stage = Stage::sending_to(&peer.url(), "inbox_prefix = \"replies.shop\"");

    let _relay = stage.relay();

    stage.deliver(&peer.destination());
}

/// Like a server with `handshake_first`, the proxy says nothing before the handshake.
#[test]
fn tls_can_come_before_the_greeting() {
    let peer = TestBroker::start(Nats);
    let front = programs::tls_proxy(peer.port, "good.pem");
    let keys = format!("{}timeout = \"5s\"\n", auth::tls_keys());
    let stage = Stage::sending_to(&peer.url_at(front.port), &keys);
    stage.wait_for_finding("fail", "set tls_first = true");

    stage.broker(&peer.url_at(front.port), &format!("{keys}tls_first = true"));

    let _relay = stage.relay();
    stage.deliver(&peer.destination());
}

#[test]
fn tokens_and_nkeys_log_in() {
    // The seed is the bytes 0 to 31.
    let seed = "SUAAAAICAMCAKBQHBAEQUCYMBUHA6EARCIJRIFIWC4MBSGQ3DQOR4H776Y";
    let user = "users: [{ nkey: UAB2CB576PHBBPQ5ODORRZ2LYCMWPZGWGCN2KDK7DXOIMZASKUY3RLKK }]";
    for (key, secret, known) in [("token", "a-token", "token: \"a-token\""), ("nkey", seed, user)] {
        let server = programs::nats(&format!("authorization {{ {known} }}"));
        let url = format!("nats://127.0.0.1:{}", server.port);
        let stage = Stage::sending_to(&url, "");
        stage.wait_for_finding("fail", "the login is refused");

        std::fs::write(stage.path().join("secret"), secret).unwrap();
        stage.broker(&url, &format!("{key} = {{ file = \"secret\" }}"));

        stage.wait_for_finding("ok", "accepts the connection");
    }
}
