//! Explains why a TLS connection to the database failed.
//!
//! The driver only reports the debug output of its TLS library. So the table below pairs a part of
//! that output with an explanation for the operator.

use std::io::ErrorKind;

use crate::OutboxError;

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
        "the server's certificate is for another name, which outboxd checks whenever it verifies one; use that name as the \
         URL's host",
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
        "must be given together",
        "a client certificate needs both sslcert and sslkey; if the file is the server's authority, as in a Prisma URL, \
         name it with sslrootcert (PostgreSQL) or ssl-ca (MySQL) instead",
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

/// Explains an error if it is about TLS. Most count as temporary, since a certificate can be
/// replaced while a relay waits.
pub(crate) fn explain(error: &sqlx::Error, url: &str) -> Option<OutboxError> {
    let explanation = match error {
        sqlx::Error::Io(io) if matches!(io.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
            unreadable_file(url)?
        }
        sqlx::Error::Tls(error) if error.to_string().contains("UnsupportedCertVersion") => {
            "the client certificate has X.509 version 1, which outboxd cannot use; issue a version 3 certificate".into()
        }
        _ => lookup(error)?.into(),
    };
    Some(match error {
        sqlx::Error::Configuration(_) => OutboxError::broken(explanation),
        _ => OutboxError::unavailable(explanation),
    })
}

/// Names the first certificate or key of the URL that cannot be read.
fn unreadable_file(url: &str) -> Option<String> {
    let parameters = url.split_once('?')?.1.split('&').filter_map(|pair| pair.split_once('='));
    let mut files =
        parameters.filter(|(name, _)| name.starts_with("ssl") && !name.ends_with("mode"));
    files.find_map(|(name, path)| {
        let path = path.replace("%2F", "/").replace("%2f", "/");
        let error = std::fs::File::open(&path).err()?;
        // Other values may be the PEM text itself, or need more decoding, so the error proves
        // nothing.
        let is_plain_path = !path.contains(['%', '+', ' ']);
        is_plain_path.then(|| format!("cannot read {name} {path:?}: {error}"))
    })
}
