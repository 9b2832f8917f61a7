//! The certificates of a broker's connections.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use outboxd_base::input::{self, SETTINGS_BYTES_MAX};
use pem_rfc7468::{LineEnding, encode_string};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

/// The PEM files for a broker's TLS.
#[derive(Clone, Debug, Default)]
pub struct TlsFiles {
    /// The only authorities that are trusted. Default: the machine's.
    pub ca: Option<PathBuf>,
    /// The relay's own certificate and its key.
    pub identity: Option<(PathBuf, PathBuf)>,
}

/// The contents of [`TlsFiles`], as a rustls configuration and as PEM, since clients take one or
/// the other.
pub struct Tls {
    pub config: ClientConfig,
    /// The trusted authorities. The machine's are listed here too if they are used, because the
    /// OpenSSL in this binary does not know where a system keeps them.
    pub authorities_pem: String,
    /// The certificate and its key.
    pub identity_pem: Option<(String, String)>,
}

impl TlsFiles {
    /// Reads and checks the files; the error names the wrong one.
    #[expect(deprecated, reason = "the provider is the same as for requests")]
    pub fn read(&self) -> Result<Tls, String> {
        let mut authorities = match &self.ca {
            Some(path) => read_certificates(path)?,
            None => rustls_native_certs::load_native_certs().certs,
        };
        let mut roots = RootCertStore::empty();
        // Add each authority to `roots`. One that rustls rejects is left out of the PEM form too.
        authorities.retain(|authority| roots.add(authority.clone()).is_ok());
        if roots.is_empty() {
            return Err(
                "found no certificate authority; install ca-certificates, or name a PEM file in ca"
                    .into(),
            );
        }
        let builder =
            ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let builder =
            builder.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
        let builder = builder.with_root_certificates(roots);
        let authorities_pem = to_pem(&authorities)?;
        let Some((chain_path, key_path)) = &self.identity else {
            return Ok(Tls {
                config: builder.with_no_client_auth(),
                authorities_pem,
                identity_pem: None,
            });
        };
        let chain = read_certificates(chain_path)?;
        let key_pem = read_pem_file(key_path)?;
        let key = PrivateKeyDer::from_pem_slice(key_pem.as_bytes()).map_err(|_| {
            format!("{key_path:?} holds no private key; write it as PEM, without a passphrase")
        })?;
        let identity_pem = Some((to_pem(&chain)?, key_pem));
        let config = builder
            .with_client_auth_cert(chain, key)
            .map_err(|error| format!("{key_path:?} does not go with {chain_path:?}: {error}"))?;
        Ok(Tls { config, authorities_pem, identity_pem })
    }
}

/// Rewords the certificate errors that the clients pass on as rustls's debug output.
pub(crate) fn reword_certificate_errors(error: &str) -> String {
    let marked_as_ca = "the server's certificate is marked as a CA; issue it one with CA:FALSE";
    error
        .replace("Other(OtherError(CaUsedAsEndEntity))", marked_as_ca)
        .replace(
            "Other(OtherError(UnsupportedCertVersion))",
            "the server's certificate is not X.509 v3; reissue it",
        )
        .replace("UnknownIssuer", "its issuer is not trusted; set ca to the authority's PEM file")
}

fn read_pem_file(path: &Path) -> Result<String, String> {
    input::text_file(path, SETTINGS_BYTES_MAX).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => {
            format!(
                "{path:?} is not a PEM file; to convert PKCS #12, run \"openssl pkcs12 -in FILE -out FILE.pem -noenc\""
            )
        }
        _ => format!("cannot read {path:?}: {error}"),
    })
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Result<Vec<_>, _> =
        CertificateDer::pem_slice_iter(read_pem_file(path)?.as_bytes()).collect();
    found
        .ok()
        .filter(|found| !found.is_empty())
        .ok_or_else(|| format!("{path:?} holds no certificate; write it as PEM"))
}

fn to_pem(certificates: &[CertificateDer<'_>]) -> Result<String, String> {
    let block = |der: &CertificateDer<'_>| encode_string("CERTIFICATE", LineEnding::LF, der);
    certificates.iter().map(block).collect::<Result<_, _>>().map_err(|error| error.to_string())
}
