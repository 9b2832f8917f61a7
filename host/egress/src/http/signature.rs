//! Signs a request to a customer endpoint. It does no I/O.
//!
//! Every request is signed as Standard Webhooks specifies. A manifest can describe a second
//! [`SignatureFormat`], for a sender whose customers already verify another format. While a secret
//! is being rotated, an endpoint has two secrets, and a header can contain a signature from each.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderName;
use outboxd_core::endpoint_rules::SECRET_PREFIX;
use secrecy::{ExposeSecret as _, SecretString};

use crate::secrets::{WrongKind, ed25519, mac, webhook_hmac_sha256};

/// A string with placeholders, such as `{timestamp}.{body}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignatureTemplate(Vec<Piece>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    Text(String),
    Id,
    Timestamp,
    /// The main value of a template: the body in the text that is signed, or the signatures in a
    /// header.
    Subject,
}

impl SignatureTemplate {
    /// Parses a template that may contain `{id}`, `{timestamp}`, and one more placeholder whose
    /// name is `subject`.
    pub fn parse(text: &str, subject: &str) -> Result<SignatureTemplate, String> {
        let mut parts = text.split('{');
        let mut pieces = Vec::from_iter(parts.next().map(|start| Piece::Text(start.into())));
        for part in parts {
            let (piece, rest) = match part.split_once('}') {
                Some(("id", rest)) => (Piece::Id, rest),
                Some(("timestamp", rest)) => (Piece::Timestamp, rest),
                Some((name, rest)) if name == subject => (Piece::Subject, rest),
                _ => {
                    return Err(format!(
                        "{text:?} has an unknown placeholder; use {{id}}, {{timestamp}} or {{{subject}}}"
                    ));
                }
            };
            pieces.extend([piece, Piece::Text(rest.into())]);
        }
        Ok(SignatureTemplate(pieces))
    }

    /// Returns whether the template contains the placeholder that was named by `subject`.
    pub fn has_subject(&self) -> bool {
        self.0.contains(&Piece::Subject)
    }

    fn fill(&self, id: &str, timestamp: &str, subject: &[u8]) -> Vec<u8> {
        let bytes = self.0.iter().map(|piece| match piece {
            Piece::Text(text) => text.as_bytes(),
            Piece::Id => id.as_bytes(),
            Piece::Timestamp => timestamp.as_bytes(),
            Piece::Subject => subject,
        });
        bytes.collect::<Vec<_>>().concat()
    }
}

/// How an HMAC-SHA-256 signature is computed and sent.
#[derive(Clone, Debug)]
pub struct SignatureFormat {
    /// The text that is signed.
    pub signed: SignatureTemplate,
    /// Whether a `whsec_` secret with valid base64 is decoded to get the key. Any other secret is
    /// used as the key as it is.
    pub decodes_secret: bool,
    /// Whether a signature is written in hex instead of base64.
    pub is_hex: bool,
    /// What precedes each signature.
    pub prefix: String,
    /// What joins the signatures of two secrets. Without it, only the current secret signs.
    pub separator: Option<String>,
    /// The headers to add, each with the template of its value.
    pub headers: Vec<(HeaderName, SignatureTemplate)>,
}

impl SignatureFormat {
    /// Returns the format of Standard Webhooks.
    pub(crate) fn standard() -> SignatureFormat {
        let dot = || Piece::Text(".".into());
        let header = |name, piece| (HeaderName::from_static(name), SignatureTemplate(vec![piece]));
        SignatureFormat {
            signed: SignatureTemplate(vec![
                Piece::Id,
                dot(),
                Piece::Timestamp,
                dot(),
                Piece::Subject,
            ]),
            decodes_secret: true,
            is_hex: false,
            prefix: "v1,".into(),
            separator: Some(" ".into()),
            headers: vec![
                header("webhook-id", Piece::Id),
                header("webhook-timestamp", Piece::Timestamp),
                header("webhook-signature", Piece::Subject),
            ],
        }
    }

    /// Returns the headers to add. `secrets` starts with the current secret, which must not be
    /// empty. An empty previous secret is skipped, so that a rotation repairs such an endpoint.
    pub(crate) fn sign(
        &self,
        secrets: &[SecretString],
        (id, timestamp): (&str, &str),
        body: &[u8],
    ) -> Result<Vec<(HeaderName, Vec<u8>)>, WrongKind> {
        let content = self.signed.fill(id, timestamp, body);
        let mac_with = |secret: &SecretString| {
            let text = secret.expose_secret();
            let is_encoded = self.decodes_secret && text.starts_with(SECRET_PREFIX);
            if is_encoded && let Ok(with_decoded_key) = webhook_hmac_sha256(secret, &content) {
                return Ok(with_decoded_key);
            }
            mac(text.as_bytes(), &content)
        };
        let encode = |mac: [u8; 32]| {
            let digits = if self.is_hex { hex::encode(mac) } else { STANDARD.encode(mac) };
            format!("{}{digits}", self.prefix)
        };
        // Only the notation of Standard Webhooks can express an Ed25519 signature.
        let is_standard = self.prefix == "v1," && !self.is_hex;
        let sign_with = |secret: &SecretString| {
            let is_private_key = secret.expose_secret().starts_with("whsk_");
            match is_private_key.then(|| ed25519(secret, &content)) {
                Some(Ok(signature)) => {
                    Ok(is_standard.then(|| format!("v1a,{}", STANDARD.encode(signature))))
                }
                _ => mac_with(secret).map(|mac| Some(encode(mac))),
            }
        };
        let (current_secret, previous_secrets) = secrets.split_first().ok_or(WrongKind)?;
        let mut signatures = Vec::from_iter(sign_with(current_secret)?);
        if self.separator.is_some() {
            signatures.extend(previous_secrets.iter().filter_map(|secret| sign_with(secret).ok()?));
        }
        if signatures.is_empty() {
            return Ok(Vec::new());
        }
        let signatures = signatures.join(self.separator.as_deref().unwrap_or_default());
        Ok(self
            .headers
            .iter()
            .map(|(name, value)| (name.clone(), value.fill(id, timestamp, signatures.as_bytes())))
            .collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example that the libraries of Standard Webhooks are tested with.
    const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
    const SIGNATURE: &str = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";

    fn signed(secrets: &[&str]) -> Result<String, WrongKind> {
        let secrets: Vec<SecretString> =
            secrets.iter().map(|secret| SecretString::from(*secret)).collect();
        let message = ("msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330");
        let mut headers =
            SignatureFormat::standard().sign(&secrets, message, br#"{"test": 2432232314}"#)?;
        Ok(String::from_utf8(headers.remove(2).1).unwrap())
    }

    #[test]
    fn each_secret_signs_and_a_missing_current_secret_is_an_error() {
        assert_eq!(signed(&[SECRET]).unwrap(), SIGNATURE);
        assert_eq!(signed(&["whsec_bmV3", SECRET]).unwrap().split(' ').nth(1), Some(SIGNATURE));
        assert_eq!(signed(&[SECRET, ""]).unwrap(), SIGNATURE);
        assert_eq!([signed(&[]), signed(&["", SECRET])], [Err(WrongKind), Err(WrongKind)]);
    }

    #[test]
    fn an_ed25519_key_signs_as_it_does_for_a_fixed_url() {
        let key = format!("whsk_{}", STANDARD.encode([7; 64]));
        let content = br#"msg_p5jXN8AQM9LWM0D4loKWxJek.1614265330.{"test": 2432232314}"#;
        let expected = crate::secrets::webhook_signatures(&key.as_str().into(), content).join(" ");

        assert!(expected.starts_with("v1a,"));
        assert_eq!(signed(&[&key]).unwrap(), expected);
        assert_eq!(signed(&[SECRET, &key]).unwrap(), format!("{SIGNATURE} {expected}"));
    }

    #[test]
    fn a_plain_secret_is_its_own_key_even_if_it_looks_like_base64() {
        for secret in ["abcd1234", "whsec_not-base64!"] {
            assert_eq!(signed(&[secret]), signed(&[&format!("whsec_{}", STANDARD.encode(secret))]));
        }
    }
}
