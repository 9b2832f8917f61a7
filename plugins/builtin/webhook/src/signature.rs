//! Standard Webhooks signatures: the content that is signed, and the `webhook-signature` header.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// Returns the bytes that a signature covers: `id.timestamp.body`. They let a receiver detect a
/// changed body, and reject a replay of an old request. The dots are unambiguous, because the ID is
/// a UUID and contains none.
pub fn signed_content(id: &str, timestamp: &str, body: &[u8]) -> Vec<u8> {
    [id.as_bytes(), timestamp.as_bytes(), body].join(&b'.')
}

/// The signatures of one request. A receiver accepts it if any of them matches its key.
#[derive(Default)]
pub struct Signatures {
    /// The value of `webhook-signature`.
    header: String,
    /// The names of the secrets that are valid both as text and as base64.
    ambiguous: Vec<String>,
}

impl Signatures {
    /// Adds a secret's HMAC-SHA-256, `mac`. `decoded` is the HMAC with the key decoded from base64,
    /// and is added too if it differs. That happens for a key without `whsec_`: your own receiver
    /// may read it as text, but the Standard Webhooks libraries read it as base64.
    pub fn add_hmac(&mut self, secret: &str, mac: &[u8], decoded: Option<&[u8]>) {
        self.add("v1,", mac);
        if let Some(decoded) = decoded.filter(|decoded| *decoded != mac) {
            self.ambiguous.push(secret.into());
            self.add("v1,", decoded);
        }
    }

    pub fn add_ed25519(&mut self, signature: &[u8]) {
        self.add("v1a,", signature);
    }

    fn add(&mut self, version: &str, signature: &[u8]) {
        let separator = if self.header.is_empty() { "" } else { " " };
        self.header = [&self.header, separator, version, &STANDARD.encode(signature)].concat();
    }

    /// `webhook-signature`, unless nothing is signed.
    pub fn header(&self) -> Option<String> {
        (!self.header.is_empty()).then(|| self.header.clone())
    }

    /// Returns advice if `status` may mean that the receiver checked only one of an ambiguous
    /// secret's two signatures.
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
    fn the_signature_matches_the_standards_example() {
        let key = STANDARD.decode("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap();
        let content = signed_content(
            "msg_p5jXN8AQM9LWM0D4loKWxJek",
            "1614265330",
            br#"{"test": 2432232314}"#,
        );

        let mac = Hmac::<sha2::Sha256>::new_from_slice(&key)
            .unwrap()
            .chain_update(&content)
            .finalize()
            .into_bytes();

        let mut signatures = Signatures::default();
        signatures.add_hmac("KEY", &mac, None);
        assert_eq!(signatures.header().unwrap(), "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[test]
    fn an_ambiguous_key_gets_two_signatures_and_a_hint() {
        let mut signatures = Signatures::default();
        signatures.add_hmac("PREFIXED", b"a", Some(b"a"));
        signatures.add_hmac("TEXT", b"b", None);
        signatures.add_ed25519(b"e");
        assert_eq!(signatures.hint(401), None);

        signatures.add_hmac("BOTH", b"c", Some(b"d"));

        assert_eq!(signatures.header().unwrap(), "v1,YQ== v1,Yg== v1a,ZQ== v1,Yw== v1,ZA==");
        assert!(signatures.hint(401).unwrap().contains("\"BOTH\""));
        assert_eq!(signatures.hint(500), None);
        assert_eq!(Signatures::default().header(), None);
    }
}
