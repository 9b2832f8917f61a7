//! Requests to a relay's admin address.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use crate::stage::PATIENCE;
use crate::wait_for;

/// Sends a GET and returns head and body, or an empty string if nothing listens.
pub fn get(address: &str, path: &str) -> String {
    send(address, &format!("GET {path}"), "\r\n")
}

/// Posts JSON, and returns head and body.
pub fn post(address: &str, path: &str, json: &serde_json::Value) -> String {
    let body = json.to_string();
    send(
        address,
        &format!("POST {path}"),
        &format!("content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}", body.len()),
    )
}

fn send(address: &str, start: &str, rest: &str) -> String {
    let mut response = String::new();
    if let Ok(mut stream) = TcpStream::connect(address) {
        stream.set_read_timeout(Some(PATIENCE)).expect("set");
        let request = format!("{start} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n{rest}");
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
