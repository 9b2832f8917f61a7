//! An outbound proxy's URL, exceptions and responses.

use outboxd_plugin::egress::{Proxy, ProxyException};
use outboxd_plugin::fuzzing::tunnel_status;

use crate::assert_readable;

/// The bytes are read as a response to `CONNECT`, as a proxy's URL and as an entry of `NO_PROXY`.
pub fn try_one(bytes: &[u8]) {
    if let Ok(Some(_)) = tunnel_status(bytes) {
        assert!(bytes.starts_with(b"HTTP/1."));
        let complete = [bytes, b"\r\n"].concat();
        assert_eq!(tunnel_status(&complete), tunnel_status(bytes), "later bytes change the status");
    }

    let text = String::from_utf8_lossy(bytes);
    match Proxy::parse(&text) {
        Ok(proxy) => {
            let shown = proxy.to_string();
            assert!(!shown.contains('@'), "{shown:?} shows a login");
            assert_eq!(Proxy::parse(&shown).expect(&shown).to_string(), shown);
        }
        Err(error) => assert_readable(&error),
    }
    if let Err(error) = ProxyException::parse(&text) {
        assert_readable(&error);
    }
}
