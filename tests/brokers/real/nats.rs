use outboxd::brokers::Protocol::Nats;

use super::each;
use crate::servers::{Peer, programs};
use crate::stage::Stage;

super::as_every_broker!(Nats);

#[test]
fn a_message_waits_for_its_stream() {
    let Some(peer) = Peer::start(Nats) else { return };
    each::a_message_waits_for_its_destination(&peer, "no stream takes", |stream| peer.create(stream));
}

#[test]
fn a_message_that_is_too_large_dies_alone() {
    let Some(peer) = Peer::start(Nats) else { return };
    each::a_message_that_is_too_large_dies_alone(&peer, "", "exceeds maximum");
}

#[test]
fn tokens_and_nkeys_log_in() {
    // The seed is the bytes 0 to 31.
    let seed = "SUAAAAICAMCAKBQHBAEQUCYMBUHA6EARCIJRIFIWC4MBSGQ3DQOR4H776Y";
    let user = "users: [{ nkey: UAB2CB576PHBBPQ5ODORRZ2LYCMWPZGWGCN2KDK7DXOIMZASKUY3RLKK }]";
    for (key, secret, known) in [("token", "a-token", "token: \"a-token\""), ("nkey", seed, user)] {
        let Some(server) = programs::nats(&format!("authorization {{ {known} }}")) else { return };
        let url = format!("nats://127.0.0.1:{}", server.port);
        let stage = Stage::sending_to(&url, "");
        stage.wait_for_finding("fail", "the login is refused");

        std::fs::write(stage.path().join("secret"), secret).unwrap();
        stage.broker(&url, &format!("{key} = {{ file = \"secret\" }}"));

        stage.wait_for_finding("ok", "lets the relay in");
    }
}
