//! Entrances for `tests/fuzz`. Other programs must not use them.

use std::time::{Duration, UNIX_EPOCH};

use http::request::Parts;
use http::{HeaderValue, Method, Uri};
use outboxd_core::Outcome;
use wasmtime::Trap;

use super::compile::check_kind;
use super::egress::{AwsSigner, Destination, EgressPolicy, HostPattern};
use super::limits::Limits;
use super::sandbox::messages::{Failure, Retry};
use super::sandbox::{Ended, Observations, judge};

/// Checks a plugin's file before wasmtime sees it.
pub fn component_kind(bytes: &[u8]) -> Result<(), String> {
    check_kind(bytes)
}

/// Checks that a plugin with these granted hosts may send a request there.
pub fn admitted(hosts: &[HostPattern], method: &Method, uri: &Uri) -> Result<Destination, String> {
    let policy = EgressPolicy { hosts: hosts.to_vec(), ..EgressPolicy::default() };
    policy.admit(method, uri).map_err(|error| error.to_string())
}

/// The header `authorization` of a request to a service of AWS, with a fixed key and time.
pub fn aws_authorization(service: &str, mut head: Parts, body: &[u8]) -> Option<HeaderValue> {
    let signer =
        AwsSigner { region: "eu".into(), service: service.into(), key_id: "id".into(), secret_key: "key".into() };
    signer.sign(&mut head, body, UNIX_EPOCH).ok()?;
    head.headers.remove("authorization")
}

/// The end of a guest's call: an answer, or a trap of that code.
pub enum Answer<'a> {
    Success,
    Retry(&'a str, Option<u64>),
    Cancel(&'a str),
    Trap(u8),
}

/// The outcome of a call with this end and these observations.
pub fn judged(answer: Answer<'_>, refusal: Option<String>, failure: Option<String>, stderr: String) -> Outcome {
    let seen =
        Observations { refusal, failure, tail: stderr, allowed: Duration::from_secs(1), ..Observations::default() };
    let ended = match answer {
        Answer::Success => Ended::Answered(Ok(())),
        Answer::Retry(reason, after_ms) => {
            Ended::Answered(Err(Failure::Retry(Retry { reason: reason.into(), after_ms })))
        }
        Answer::Cancel(reason) => Ended::Answered(Err(Failure::Cancel(reason.into()))),
        Answer::Trap(code) => Ended::Failed(Trap::from_u8(code).unwrap_or(Trap::UnreachableCodeReached).into()),
    };
    judge(ended, &seen, &Limits::default()).outcome
}
