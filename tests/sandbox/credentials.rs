//! Named credentials for requests through `wasi:http`.

use outboxd_core::Blame;
use outboxd_plugin::SandboxOptions;
use outboxd_plugin::egress::credentials::{
    ClientAuth, CredentialOptions, Endpoint, Method, OAuth2,
};
use outboxd_plugin::egress::{Credentials, SecretValue};

use crate::harness::{SECRET, blame, call, error, load_with, options};
use crate::server::{Server, respond};
use crate::streams::posts;

/// Streams 8 KiB through `wasi:http`, with a token from `endpoint`.
async fn post(endpoint: &Server, target: &Server) -> outboxd_core::Outcome {
    let method = Method::OAuth2(OAuth2 {
        endpoint: Endpoint::parse(&endpoint.url()).unwrap(),
        client_id: "shop".into(),
        client_auth: ClientAuth::SecretInForm(SecretValue { value: SECRET.into(), file: None }),
        params: Default::default(),
    });
    let all = [("crm".to_owned(), CredentialOptions { method: Some(method), identity: None })];
    let credentials = Credentials::new(all.into(), Default::default(), Default::default());
    let manifest = format!("[grants]\nhosts = [{0:?}]\ncredentials.crm = [{0:?}]", target.url());
    let plugin = load_with(
        SandboxOptions { credentials, ..options() },
        &posts(&target.address, 2, None),
        &manifest,
    )
    .await;
    call(&plugin.unwrap(), "{}").await.outcome
}

#[tokio::test]
async fn a_streamed_request_is_sent_again_whole_after_a_401() {
    let issued = std::sync::atomic::AtomicU8::new(1);
    let endpoint = Server::start(move |stream, _| {
        let number = issued.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        respond(stream, "200 OK", &format!(r#"{{"access_token": "canary-{number}"}}"#));
    });
    let target = Server::start(|stream, request| {
        respond(
            stream,
            if request.contains("Bearer canary-2") { "201 Created" } else { "401 Unauthorized" },
            "",
        );
    });

    let outcome = post(&endpoint, &target).await;

    assert_eq!((error(&outcome), target.requests().len()), ("201", 2));
    assert!(target.requests().iter().all(|request| request.ends_with(&"b".repeat(8192))));
}

#[tokio::test]
async fn a_streamed_request_without_a_token_is_not_sent_and_uses_no_attempt() {
    let endpoint = Server::start(|stream, _| respond(stream, "503 Service Unavailable", ""));
    let target = Server::start(|stream, _| respond(stream, "200 OK", ""));

    let outcome = post(&endpoint, &target).await;

    assert_eq!((blame(&outcome), target.connections()), (Some(Blame::Host), 0));
    assert!(error(&outcome).ends_with("responded 503"), "{outcome:?}");
}
