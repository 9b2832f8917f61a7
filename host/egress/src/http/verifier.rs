//! Verifies the certificates of targets. It differs from rustls's verifier in two ways:
//!
//! - The `extra_ca` files are read again when they change, so a rotated CA needs no restart.
//! - A target may present a certificate that is itself in `extra_ca` even if it is marked as a CA.
//!   `openssl req -x509` creates such certificates, and curl accepts them. The name and the dates
//!   are still checked.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use outboxd_base::input::{self, SETTINGS_BYTES_MAX};
use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use tracing::warn;

/// The inode, size and change time of a file, to notice when it changes. `None` if the file is
/// missing.
type FileVersion = Option<(u64, u64, i64, i64)>;

#[derive(Debug)]
pub(super) struct Verifier {
    base: RootCertStore,
    extra_ca: Vec<PathBuf>,
    algorithms: WebPkiSupportedAlgorithms,
    /// The versions of the `extra_ca` files when they were last read, and the certificates in use.
    current: Mutex<(Vec<FileVersion>, Arc<Trusted>)>,
}

/// The certificates that are trusted.
#[derive(Debug)]
pub(super) struct Trusted {
    /// The base roots and `extra`.
    pub(super) roots: RootCertStore,
    extra: Vec<CertificateDer<'static>>,
}

impl Trusted {
    pub(super) fn read(base: &RootCertStore, extra_ca: &[PathBuf]) -> Result<Trusted, String> {
        let mut trusted = Trusted { roots: base.clone(), extra: vec![] };
        for path in extra_ca {
            trusted.add(path).map_err(|why| format!("extra CA file {path:?}: {why}"))?;
        }
        Ok(trusted)
    }

    fn add(&mut self, path: &Path) -> Result<(), String> {
        let before = self.extra.len();
        let pem = File::open(path).and_then(|file| input::file(file, SETTINGS_BYTES_MAX));
        for certificate in CertificateDer::pem_slice_iter(&pem.map_err(|error| error.to_string())?)
        {
            let certificate = certificate.map_err(|_| "it is not valid PEM")?;
            self.roots.add(certificate.clone()).map_err(|_| "a certificate in it is malformed")?;
            self.extra.push(certificate);
        }
        if self.extra.len() == before { Err("no certificate in it".into()) } else { Ok(()) }
    }
}

impl Verifier {
    pub(super) fn new(
        base: RootCertStore,
        extra_ca: Vec<PathBuf>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Result<Verifier, String> {
        let current =
            Mutex::new((file_versions(&extra_ca), Arc::new(Trusted::read(&base, &extra_ca)?)));
        Ok(Verifier { base, extra_ca, algorithms, current })
    }

    /// Returns the trusted certificates, after reading the `extra_ca` files again if any of them
    /// has changed.
    fn trusted(&self) -> Arc<Trusted> {
        let versions = file_versions(&self.extra_ca);
        let mut current = self.current.lock();
        let (last_versions, trusted) = &mut *current;
        if *last_versions != versions {
            *last_versions = versions;
            match Trusted::read(&self.base, &self.extra_ca) {
                Ok(reread) => *trusted = Arc::new(reread),
                Err(error) => warn!("{error}; the certificates that were read before stay in use"),
            }
        }
        Arc::clone(trusted)
    }
}

fn file_versions(paths: &[PathBuf]) -> Vec<FileVersion> {
    let version =
        |file: std::fs::Metadata| (file.ino(), file.len(), file.ctime(), file.ctime_nsec());
    paths.iter().map(|path| path.metadata().ok().map(version)).collect()
}

/// The cause of an error for which rustls has no variant.
pub(super) fn webpki_error(error: &CertificateError) -> Option<&webpki::Error> {
    match error {
        CertificateError::Other(other) => other.0.downcast_ref(),
        _ => None,
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certificate = ParsedCertificate::try_from(end_entity)?;
        let trusted = self.trusted();
        let algorithms = self.algorithms.all;
        match verify_server_cert_signed_by_trust_anchor(
            &certificate,
            &trusted.roots,
            intermediates,
            now,
            algorithms,
        ) {
            // Accept a CA's certificate if it is itself in `extra_ca`. An expired one doesn't get
            // here, because webpki checks the dates before it returns this error.
            Err(Error::InvalidCertificate(why))
                if matches!(webpki_error(&why), Some(webpki::Error::CaUsedAsEndEntity))
                    && trusted.extra.iter().any(|extra| extra.as_ref() == end_entity.as_ref()) => {}
            verified => verified?,
        }
        verify_server_name(&certificate, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
