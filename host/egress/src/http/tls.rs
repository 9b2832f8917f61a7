//! The TLS settings of plugins' requests.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::{ClientConfig, RootCertStore};

use super::verifier::{Trusted, Verifier};

/// The certificate authorities that plugins' requests trust.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsRoots {
    pub base: RootsBase,
    /// PEM files with further authorities.
    pub extra_ca: Vec<PathBuf>,
}

impl TlsRoots {
    /// The number of authorities; the error names a file that cannot be read.
    pub fn count(&self) -> Result<usize, String> {
        Trusted::read(&self.base.store(), &self.extra_ca).map(|trusted| trusted.roots.len())
    }
}

/// The built-in list of certificate authorities, to which `extra_ca` is added.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RootsBase {
    /// Mozilla's, compiled in.
    #[default]
    Webpki,
    /// The machine's own.
    Native,
}

impl RootsBase {
    fn store(self) -> RootCertStore {
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(match self {
            RootsBase::Webpki => webpki_root_certs::TLS_SERVER_ROOT_CERTS.to_vec(),
            RootsBase::Native => rustls_native_certs::load_native_certs().certs,
        });
        store
    }
}

/// The settings of every TLS connection that a plugin's request opens: TLS 1.2 and 1.3, HTTP/1.1.
///
/// Certificates are still verified, although rustls calls any custom verifier `dangerous`. Ours
/// reloads the `extra_ca` files when they change, and lets a target present one of those
/// certificates as its own. The deprecated item is the `ring` crypto provider.
#[expect(
    deprecated,
    reason = "it lacks post-quantum keys, and the other provider compiles C for minutes"
)]
pub fn client_config(roots: &TlsRoots) -> Result<Arc<ClientConfig>, String> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let algorithms = provider.signature_verification_algorithms;
    let verifier = Verifier::new(roots.base.store(), roots.extra_ca.clone(), algorithms)?;
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| format!("TLS cannot be set up: {error}"))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}
