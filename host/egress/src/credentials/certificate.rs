//! Client certificates, for mutual TLS.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use x509_parser::time::ASN1Time;

use super::options::Identity;
use super::pem;
use crate::http::connector::Connector;

/// A parsed client certificate with its private key and its validity period.
pub(crate) struct ClientCertificate {
    key: Arc<CertifiedKey>,
    not_before: SystemTime,
    pub(super) not_after: SystemTime,
}

impl ClientCertificate {
    pub(super) fn parse(identity: &Identity) -> Result<ClientCertificate, String> {
        let chain = CertificateDer::pem_slice_iter(identity.certificate.expose().as_bytes());
        let chain: Vec<CertificateDer<'static>> =
            chain.collect::<Result<_, _>>().unwrap_or_default();
        let key = pem::private_key("key", identity.key.expose())?;
        let leaf = chain.first().and_then(|der| x509_parser::parse_x509_certificate(der).ok());
        let (_, leaf) = leaf.ok_or("certificate contains no certificate in PEM format")?;
        // Check that the key matches the certificate. rustls's own check rejects version 1
        // certificates, which `openssl x509 -req` creates and servers accept.
        if key.public_key().is_some_and(|public| *public != *leaf.public_key().raw) {
            return Err(
                "key does not match certificate; the client's own certificate must come first in its file".into()
            );
        }
        let time = |time: ASN1Time| {
            UNIX_EPOCH + Duration::from_secs(u64::try_from(time.timestamp()).unwrap_or(0))
        };
        let not_before = time(leaf.validity().not_before);
        let not_after = time(leaf.validity().not_after);
        Ok(ClientCertificate {
            key: Arc::new(CertifiedKey::new(chain.clone(), key)),
            not_before,
            not_after,
        })
    }

    /// Fails if the certificate has expired or isn't valid yet. A target would reject it with a TLS
    /// alert that doesn't say why.
    pub(super) fn check_dates(&self, now: SystemTime) -> Result<(), String> {
        if now > self.not_after {
            return Err(format!(
                "its certificate expired on {}; renew it",
                httpdate::fmt_http_date(self.not_after)
            ));
        }
        if now < self.not_before {
            let date = httpdate::fmt_http_date(self.not_before);
            return Err(format!(
                "its certificate is not valid before {date}; check this machine's clock"
            ));
        }
        Ok(())
    }

    /// Returns a connector like `anonymous` that presents this certificate.
    pub(crate) fn connector(&self, anonymous: &Connector) -> Connector {
        let mut tls = ClientConfig::clone(&anonymous.tls);
        tls.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(self.key.clone()));
        // A resumed session keeps the identity that it began with, so sessions must not be shared.
        tls.resumption = Resumption::default();
        Connector { tls: Arc::new(tls), ..anonymous.clone() }
    }
}
