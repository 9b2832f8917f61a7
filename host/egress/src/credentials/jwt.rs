//! Signs JSON Web Tokens. The relay uses them to prove its identity to a token endpoint, and
//! handlers can have their own tokens signed.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use outboxd_core::safe_text;
use rustls::SignatureScheme;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::sign::Signer;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::pem;

/// The supported algorithms. A key uses the first that fits it, unless the operator chooses.
pub const ALGORITHMS: [&str; 5] = ["RS256", "PS256", "ES256", "ES384", "EdDSA"];
/// rustls's names for [`ALGORITHMS`], in the same order.
const SCHEMES: [SignatureScheme; 5] = [
    SignatureScheme::RSA_PKCS1_SHA256,
    SignatureScheme::RSA_PSS_SHA256,
    SignatureScheme::ECDSA_NISTP256_SHA256,
    SignatureScheme::ECDSA_NISTP384_SHA384,
    SignatureScheme::ED25519,
];
/// The lifetime of a JWT that the relay signs. Seconds. Servers limit it, and Microsoft's limit is
/// ten minutes.
const LIFETIME_S: u64 = 300;

/// A private key, with the JWT header for its tokens.
pub(super) struct JwtKey {
    signer: Box<dyn Signer>,
    header: Value,
}

impl JwtKey {
    /// If `pem` also contains the key's certificate, the header gets its thumbprint, as Microsoft
    /// Entra ID requires.
    pub(super) fn parse(
        pem: &str,
        algorithm: Option<&str>,
        key_id: Option<&str>,
    ) -> Result<JwtKey, String> {
        let key = pem::private_key("private_key", pem)?;
        let mut candidates = ALGORITHMS
            .into_iter()
            .zip(SCHEMES)
            .filter(|(name, _)| algorithm.is_none_or(|configured| configured == *name));
        let chosen =
            candidates.find_map(|(name, scheme)| Some((name, key.choose_scheme(&[scheme])?)));
        let (algorithm, signer) =
            chosen.ok_or("algorithm does not fit the type of private_key; remove it")?;
        let mut header = json!({ "alg": algorithm, "typ": "JWT" });
        if let Some(key_id) = key_id {
            header["kid"] = key_id.into();
        }
        if let Ok(certificate) = CertificateDer::from_pem_slice(pem.as_bytes()) {
            header["x5t#S256"] = URL_SAFE_NO_PAD.encode(Sha256::digest(&*certificate)).into();
        }
        Ok(JwtKey { signer, header })
    }

    /// Signs the object `claims`, and adds `iat` and `exp` to it.
    pub(super) fn sign(&self, mut claims: Value, now: SystemTime) -> Result<String, String> {
        let now = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        claims["iat"] = now.into();
        claims["exp"] = (now + LIFETIME_S).into();
        let content =
            [&self.header, &claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature =
            signature(&*self.signer, content.as_bytes()).ok_or("private_key cannot sign")?;
        Ok(format!("{content}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }
}

/// Signs `data` with a key in PEM format. `secret` names the key in errors.
pub(crate) fn sign_with(
    secret: &str,
    pem: &str,
    algorithm: &str,
    data: &[u8],
) -> Result<Vec<u8>, String> {
    let known = ALGORITHMS.into_iter().zip(SCHEMES).find(|(name, _)| *name == algorithm);
    let (_, scheme) = known.ok_or_else(|| {
        format!(
            "unknown algorithm {:?}: expected {} or HS256",
            safe_text(algorithm, 20),
            ALGORITHMS.join(", ")
        )
    })?;
    let signer = pem::private_key(secret, pem)?.choose_scheme(&[scheme]);
    signer
        .and_then(|signer| signature(&*signer, data))
        .ok_or_else(|| format!("{secret} is not a key for {algorithm}"))
}

fn signature(signer: &dyn Signer, data: &[u8]) -> Option<Vec<u8>> {
    let signature = signer.sign(data).ok()?;
    match signer.scheme() {
        SignatureScheme::ECDSA_NISTP256_SHA256 => fixed_width(&signature, 32),
        SignatureScheme::ECDSA_NISTP384_SHA384 => fixed_width(&signature, 48),
        _ => Some(signature),
    }
}

/// Converts an ECDSA signature from DER, which TLS uses, to the form that JWTs use: two integers of
/// `width` bytes each (RFC 7518, 3.4).
fn fixed_width(der: &[u8], width: usize) -> Option<Vec<u8>> {
    // After the sequence's tag and length, each integer is the tag 0x02, a length and its bytes.
    let mut remaining = der.get(2..)?;
    let mut fixed = Vec::new();
    while let [0x02, length, after @ ..] = remaining {
        let (integer, after) = after.split_at_checked(usize::from(*length))?;
        // DER may have added a leading zero or left some out. Trim it, or pad with zeros.
        let integer = &integer[integer.len().saturating_sub(width)..];
        fixed.resize(fixed.len() + width - integer.len(), 0);
        fixed.extend_from_slice(integer);
        remaining = after;
    }
    (fixed.len() == 2 * width).then_some(fixed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_integers_of_a_signature_lose_their_sign_byte_and_are_padded() {
        assert_eq!(
            fixed_width(&[0x30, 8, 0x02, 3, 0, 0x80, 1, 0x02, 1, 7], 2),
            Some(vec![0x80, 1, 0, 7])
        );
        assert_eq!(fixed_width(&[0x30, 3, 0x02, 9, 1], 2), None);
    }
}
