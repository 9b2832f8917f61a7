//! Signatures: the text that is signed, and their form.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// The bytes that a signature covers: id, second of sending and body. A receiver can so notice a changed body, and
/// refuse an old request that somebody sends again. Dots part the three, since an id, a UUID, has none.
pub fn signed_content(id: &str, timestamp: &str, body: &[u8]) -> Vec<u8> {
    [id.as_bytes(), timestamp.as_bytes(), body].join(&b'.')
}

/// A symmetric signature: an HMAC-SHA-256 over [`signed_content`].
pub fn v1(mac: &[u8]) -> String {
    ["v1,", &STANDARD.encode(mac)].concat()
}

/// An asymmetric signature: Ed25519 over [`signed_content`].
pub fn v1a(signature: &[u8]) -> String {
    ["v1a,", &STANDARD.encode(signature)].concat()
}

/// The signatures of one request, of which a receiver takes whichever fits its key.
#[derive(Default)]
pub struct Signatures {
    all: Vec<String>,
    /// The secrets that can be read in two ways.
    ambiguous: Vec<String>,
}

impl Signatures {
    /// Adds a secret's signature, and the one that it makes decoded from base64. They differ for a key without `whsec_`: your own
    /// receiver may read it as text, and the libraries of Standard Webhooks read it as base64.
    pub fn add(&mut self, secret: &str, signature: String, decoded: Option<String>) {
        if let Some(decoded) = decoded.filter(|decoded| *decoded != signature) {
            self.ambiguous.push(secret.into());
            self.all.extend([signature, decoded]);
        } else {
            self.all.push(signature);
        }
    }

    /// `webhook-signature`, unless nothing is signed.
    pub fn header(&self) -> Option<String> {
        (!self.all.is_empty()).then(|| self.all.join(" "))
    }

    /// Advice for a refusal of the signatures by a receiver that reads only one.
    pub fn hint(&self, status: u16) -> Option<String> {
        let secret = self.ambiguous.first().filter(|_| matches!(status, 400 | 401 | 403))?;
        Some(format!(
            "secret {secret:?} can be read as text and as base64, so there is a signature for each; for a receiver that \
             reads one signature only write it with whsec_, as \"Keys\" in the plugin's README says"
        ))
    }
}

#[cfg(test)]
mod tests {
    use hmac::{Hmac, KeyInit, Mac};

    use super::*;

    /// The example that Standard Webhooks' own libraries are tested with.
    #[test]
    fn the_signature_is_the_one_of_the_standard_example() {
        let key = STANDARD.decode("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap();
        let content = signed_content("msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", br#"{"test": 2432232314}"#);

        let mac = Hmac::<sha2::Sha256>::new_from_slice(&key).unwrap().chain_update(&content).finalize().into_bytes();

        assert_eq!(v1(&mac), "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[test]
    fn a_key_that_can_be_read_in_two_ways_has_two_signatures_and_a_refusal_says_so() {
        let mut signatures = Signatures::default();
        signatures.add("PREFIXED", "v1,a".into(), Some("v1,a".into()));
        signatures.add("TEXT", "v1,b".into(), None);
        assert_eq!(signatures.hint(401), None);

        signatures.add("BOTH", "v1,c".into(), Some("v1,d".into()));

        assert_eq!(signatures.header().unwrap(), "v1,a v1,b v1,c v1,d");
        assert!(signatures.hint(401).unwrap().contains("\"BOTH\""));
        assert_eq!(signatures.hint(500), None);
        assert_eq!(Signatures::default().header(), None);
    }
}
