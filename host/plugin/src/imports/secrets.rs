//! The WIT interface `secrets`. A guest can sign with a secret without seeing it, and can read only
//! the secrets that its manifest lists in `read_secrets`.
//!
//! Each signature passes through `signature_for_guest`, which returns it unchanged, except when two
//! plugin versions are compared. Both then get the same substitute, so that their requests match.

use std::sync::Arc;

use outboxd_core::safe_text;
use outboxd_egress::EgressError;
use outboxd_egress::secrets::{
    Secrets, WrongKind, ed25519, hmac_sha256, sign_token, webhook_hmac_sha256,
};
use secrecy::SecretString;

use crate::limits::Limits;
use crate::runtime::bindings::outboxd::plugin::secrets::{Host, SignError};
use crate::runtime::call_state::CallState;

/// A call may sign once for each of its requests, and at least this often.
const SIGNATURES_MIN: u32 = 64;

/// The secrets that a manifest grants. A guest can sign with no others.
#[derive(Clone)]
pub(crate) struct GrantedSecrets {
    /// The secrets that the guest may sign with.
    pub(crate) names: Arc<[String]>,
    /// The secrets whose values the guest may read.
    pub(crate) readable: Arc<[String]>,
    /// All of the relay's secrets, whether they are granted or not.
    pub(crate) all: Secrets,
}

/// Per-call state: the grant, and how many more signatures the call may request.
pub(crate) struct Signing {
    granted: GrantedSecrets,
    signatures: u32,
    signatures_max: u32,
}

impl Signing {
    pub(crate) fn new(granted: GrantedSecrets, limits: &Limits) -> Signing {
        Signing { granted, signatures: 0, signatures_max: limits.requests.max(SIGNATURES_MIN) }
    }

    pub(super) fn granted_names(&self) -> &[String] {
        &self.granted.names
    }
}

impl Host for CallState {
    fn hmac_sha256(
        &mut self,
        secret: String,
        data: Vec<u8>,
    ) -> wasmtime::Result<Result<Vec<u8>, SignError>> {
        // `whsec_NAME` asks for a webhook signature with the secret `NAME`, unless a secret with
        // that full name is granted.
        if let Some(name) = secret.strip_prefix("whsec_")
            && !self.call.signing.granted.names.contains(&secret)
        {
            return self.sign_with(name, "whsec", &data, webhook_hmac_sha256);
        }
        self.sign_with(&secret, "HMAC", &data, hmac_sha256)
    }

    fn ed25519(
        &mut self,
        secret: String,
        data: Vec<u8>,
    ) -> wasmtime::Result<Result<Vec<u8>, SignError>> {
        self.sign_with(&secret, "EdDSA", &data, ed25519)
    }

    /// Signs a JSON Web Token. Many things can be wrong with its key, so the error is a sentence.
    fn sign(
        &mut self,
        name: String,
        algorithm: String,
        data: Vec<u8>,
    ) -> wasmtime::Result<Result<Vec<u8>, String>> {
        let secret = self.signing_key(&name)?;
        Ok(match secret.and_then(|secret| sign_token(&name, &secret, &algorithm, &data)) {
            Ok(signature) => {
                Ok(self.call.egress.signature_for_guest(signature, &name, &algorithm, &data))
            }
            Err(why) => Err(self.record_denial(why)),
        })
    }

    fn read(&mut self, name: String) -> wasmtime::Result<Result<String, String>> {
        if !self.call.signing.granted.readable.contains(&name) {
            return Ok(Err(self.record_denial(format!(
                "reading the secret {:?} is not granted; to allow it, add it to [grants] read_secrets of the manifest and to [sandbox] read_secrets of outboxd.toml",
                safe_text(&name, 64)
            ))));
        }
        let egress = &self.call.egress;
        Ok(egress
            .reveal(&name)
            .inspect_err(|error| egress.note(error))
            .map_err(|error| error.to_string()))
    }

    /// Changes the placeholder that the host replaces with a secret in this call's requests, from
    /// `{{secret:NAME}}` to the name between two markers. An SDK picks a random marker, so that no
    /// message or response can contain a placeholder. An empty marker turns placeholders off.
    fn set_marker(&mut self, marker: String) -> wasmtime::Result<()> {
        let is_valid = (16..=64).contains(&marker.len())
            && marker.bytes().all(|byte| byte.is_ascii_alphanumeric());
        wasmtime::ensure!(
            is_valid || marker.is_empty(),
            "a marker must have 16 to 64 ASCII letters and digits"
        );
        self.call.egress.set_marker(marker);
        Ok(())
    }
}

impl CallState {
    /// Signs `data` with the secret `name`, using the function `sign`. `algorithm` is only a label
    /// for `signature_for_guest`.
    fn sign_with<const N: usize>(
        &mut self,
        name: &str,
        algorithm: &str,
        data: &[u8],
        sign: fn(&SecretString, &[u8]) -> Result<[u8; N], WrongKind>,
    ) -> wasmtime::Result<Result<Vec<u8>, SignError>> {
        Ok(match self.signing_key(name)? {
            Ok(secret) => sign(&secret, data)
                .map(|signature| {
                    self.call.egress.signature_for_guest(signature.into(), name, algorithm, data)
                })
                .map_err(|WrongKind| SignError::WrongKind),
            Err(why) => {
                self.record_denial(why);
                Err(SignError::Unavailable)
            }
        })
    }

    /// Counts a signature toward the call's limit, and returns the secret if it is granted. The
    /// outer error ends the call, and the inner one is for the guest.
    fn signing_key(&mut self, name: &str) -> wasmtime::Result<Result<SecretString, String>> {
        let signing = &mut self.call.signing;
        signing.signatures += 1;
        wasmtime::ensure!(
            signing.signatures <= signing.signatures_max,
            "more than {} signatures in one call (limits.requests)",
            signing.signatures_max
        );
        let is_granted = signing.granted.names.iter().any(|granted| granted == name);
        Ok(match signing.granted.all.get(name) {
            Some(secret) if is_granted => Ok(secret),
            _ => Err(format!(
                "secret {:?} is not granted, or there is none of that name",
                safe_text(name, 64)
            )),
        })
    }

    /// Records `why`, so that it can explain the attempt's failure, and returns it for the guest.
    fn record_denial(&self, why: String) -> String {
        self.call.egress.note(&EgressError::Denied(why.clone()));
        why
    }
}
