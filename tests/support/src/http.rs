//! Requests to a relay's admin address.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use crate::stage::{PATIENCE, cache};
use crate::wait_for;

/// Returns the token that a stage's relay at `address` has generated.
pub fn generated_token(address: &str) -> Option<String> {
    std::fs::read_to_string(cache().join(format!("outboxd-admin-token-{address}"))).ok()
}

/// The headers of every request, which include a generated token.
fn common_headers(address: &str) -> String {
    let login = generated_token(address).map(|token| format!("authorization: Bearer {token}\r\n"));
    format!("host: {address}\r\nconnection: close\r\n{}", login.unwrap_or_default())
}

/// Sends a GET and returns the raw response, or an empty string if nothing listens.
pub fn get(address: &str, path: &str) -> String {
    send(address, &format!("GET {path} HTTP/1.1\r\n{}\r\n", common_headers(address)))
}

/// Like [`get`], for a POST of JSON.
pub fn post(address: &str, path: &str, body: &serde_json::Value) -> String {
    let content =
        format!("content-type: application/json\r\ncontent-length: {}", body.to_string().len());
    send(
        address,
        &format!("POST {path} HTTP/1.1\r\n{}{content}\r\n\r\n{body}", common_headers(address)),
    )
}

/// Sends a raw request, to which it adds nothing.
pub fn send(address: &str, request: &str) -> String {
    let mut response = String::new();
    if let Ok(mut stream) = TcpStream::connect(address) {
        stream.set_read_timeout(Some(PATIENCE)).expect("set");
        stream.write_all(request.as_bytes()).expect("sent");
        stream.read_to_string(&mut response).expect("a response");
    }
    response
}

/// Waits until the response for `path` contains `text`.
pub fn wait_until(address: &str, path: &str, text: &str) {
    let mut last = String::new();
    let found = wait_for(PATIENCE, || {
        last = get(address, path);
        last.contains(text)
    });
    assert!(found, "{path} never contained {text:?}:\n{last}");
}
