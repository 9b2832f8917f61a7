//! Reads the certificates of a connection to the database, and explains why its TLS failed.
//!
//! The driver only reports the debug output of its TLS library. So the table below pairs a part of
//! that output with an explanation for the operator.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use outboxd_core::{Authority, Tls, TlsMode};

use crate::OutboxError;
use crate::error::shortage;

/// The PEM texts that a connection needs.
#[derive(Default)]
pub(crate) struct Certificates {
    /// The driver trusts no other authority (see `host/no-roots`).
    pub(crate) authorities: Vec<u8>,
    /// The client's certificate and its key.
    pub(crate) client: Option<(Vec<u8>, Vec<u8>)>,
}

impl Certificates {
    /// Blocks while it reads files.
    pub(crate) fn read(tls: &Tls) -> Result<Self, OutboxError> {
        let authorities = match &tls.authority {
            _ if tls.mode < TlsMode::VerifyCa => Vec::new(),
            Authority::Public => as_pem(webpki_root_certs::TLS_SERVER_ROOT_CERTS),
            Authority::System => as_pem(&rustls_native_certs::load_native_certs().certs),
            Authority::File(path) => read("certificate authority", path)?,
        };
        let client = match (&tls.certificate, &tls.key) {
            _ if tls.mode == TlsMode::Disable => None,
            (Some(certificate), Some(key)) => {
                Some((read("client certificate", certificate)?, read("client key", key)?))
            }
            (None, None) => None,
            _ => return Err(OutboxError::broken(HALF_OF_A_CLIENT_CERTIFICATE)),
        };
        Ok(Certificates { authorities, client })
    }
}

/// A missing file counts as temporary, since it can be restored while a relay waits.
fn read(purpose: &str, path: &str) -> Result<Vec<u8>, OutboxError> {
    std::fs::read(path).map_err(|error| {
        shortage::of_io_error(&error).unwrap_or_else(|| {
            OutboxError::unavailable(format!("cannot read the {purpose} {path:?}: {error}"))
        })
    })
}

fn as_pem(certificates: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let blocks = certificates.iter().map(|certificate| {
        let encoded = BASE64_STANDARD.encode(certificate);
        format!("-----BEGIN CERTIFICATE-----\n{encoded}\n-----END CERTIFICATE-----\n")
    });
    blocks.collect::<String>().into_bytes()
}

const HALF_OF_A_CLIENT_CERTIFICATE: &str = "a client certificate needs both sslcert and sslkey; if the file is the server's \
    authority, as in a Prisma URL, name it with sslrootcert (PostgreSQL) or ssl-ca (MySQL) instead";
const OLD_CERTIFICATE: &str = "the server has an X.509 version 1 certificate, which outboxd cannot use; issue a version 3 \
                               certificate with \"openssl req -x509\", or connect without encryption, with sslmode=disable";
const NO_COMMON_PROTOCOL: &str = "the server supports none of outboxd's TLS versions and ciphers; enable TLS 1.3, or TLS 1.2 \
                                 with ECDHE and AES-GCM";

const NO_CLIENT_CERTIFICATE: &str =
    "the server rejects the client certificate; check sslcert and sslkey in the URL";

/// Errors that the operator can fix on the server, or by changing a certificate or the URL.
const EXPLANATIONS: [(&str, &str); 13] = [
    ("UnsupportedCertVersion", OLD_CERTIFICATE),
    ("peer is incompatible", NO_COMMON_PROTOCOL),
    ("alert: ProtocolVersion", NO_COMMON_PROTOCOL),
    ("alert: HandshakeFailure", NO_COMMON_PROTOCOL),
    (
        "not valid for name",
        "the server's certificate is for another name; use that name as the URL's host, or name the server's own authority \
         and use sslmode=verify-ca (PostgreSQL) or ssl-mode=verify_ca (MySQL)",
    ),
    (
        "UnknownIssuer",
        "the server's certificate is from an unknown authority; name the authority's PEM file in the URL with sslrootcert \
         (PostgreSQL) or ssl-ca (MySQL)",
    ),
    (
        "CaUsedAsEndEntity",
        "the server's certificate is marked as an authority (CA:TRUE), so outboxd cannot verify it; issue one with CA:FALSE",
    ),
    (
        "BadSignature",
        "the server's certificate is not signed by the configured authority, or its key is too weak",
    ),
    (
        "no root trust anchors",
        "the certificate authority's file contains no PEM certificate, or the machine has no authorities",
    ),
    ("alert: Certificate", NO_CLIENT_CERTIFICATE),
    ("alert: BadCertificate", NO_CLIENT_CERTIFICATE),
    ("alert: UnknownCA", NO_CLIENT_CERTIFICATE),
    ("KeyMismatch", "sslkey is not the key of the certificate in sslcert"),
];

fn lookup(error: &sqlx::Error) -> Option<&'static str> {
    // An error that the database itself sent is not from the TLS library.
    if error.as_database_error().is_some() {
        return None;
    }
    let text = error.to_string();
    EXPLANATIONS.iter().find(|(name, _)| text.contains(name)).map(|(_, explanation)| *explanation)
}

/// Explains an error if it is about TLS. It counts as temporary, since a certificate can be
/// replaced while a relay waits.
pub(crate) fn explain(error: &sqlx::Error) -> Option<OutboxError> {
    let explanation = match error {
        sqlx::Error::Tls(error) if error.to_string().contains("UnsupportedCertVersion") => {
            "the client certificate has X.509 version 1, which outboxd cannot use; issue a version 3 certificate"
        }
        _ => lookup(error)?,
    };
    Some(OutboxError::unavailable(explanation))
}
