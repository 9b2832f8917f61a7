//! Turns the errors of hyper and rustls into errors that name the cause and the fix.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::time::{Duration, UNIX_EPOCH};

use outboxd_core::safe_text;
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError};

use super::verifier::webpki_error;
use crate::call::error::EgressError;
use crate::guard::destination::Host;

/// An error lists this many of a certificate's names.
const NAMES_MAX: usize = 3;
const NOT_TLS: &str = "the target does not speak TLS on this port; check the port, or use http://";
pub(super) const ONLY_HTTP2: &str =
    "the target speaks only HTTP/2; enable HTTP/1.1 there, or put a proxy in front of it";
const NO_COMMON_PROTOCOL: &str =
    "the target must offer TLS 1.2 or 1.3 with an ECDHE key exchange and AES-GCM or ChaCha20";

/// Explains a failed TLS handshake.
pub(super) fn of_handshake(host: &Host, error: &io::Error) -> EgressError {
    match tls_error(error) {
        Some(rustls::Error::InvalidCertificate(why)) => {
            EgressError::Certificate(format!("{host}: {}", describe_certificate(why)))
        }
        Some(error) => EgressError::Tls(format!("{host}: {}", describe(error))),
        None => EgressError::Tls(format!("{host}: {} during the handshake", describe_io(error))),
    }
}

/// Explains an error from hyper. `when` is a phrase such as "before it responded", which is
/// appended to a sentence such as "the target closed the connection".
pub(crate) fn of_exchange(error: &hyper::Error, when: &str) -> EgressError {
    // Look through the error's causes for one of our own errors, or for an I/O or TLS error.
    let mut innermost: &(dyn Error + 'static) = error;
    while let Some(source) = innermost.source() {
        if let Some(egress_error) = source.downcast_ref::<EgressError>() {
            return egress_error.clone();
        }
        if let Some(io_error) = source.downcast_ref::<io::Error>() {
            return match (tls_error(io_error), io_error.kind()) {
                (Some(tls), _) if follows_renegotiation(tls) => EgressError::Tls(format!(
                    "{}; if it asks for a client certificate only on some paths, make it ask in the first handshake, since TLS \
                     renegotiation is not supported",
                    describe(tls)
                )),
                // With TLS 1.3, a target rejects a client only after the client has finished its
                // handshake. So such an error arrives here, and not in `of_handshake`.
                (Some(tls), _) => EgressError::Tls(describe(tls)),
                (None, ErrorKind::InvalidData | ErrorKind::InvalidInput) => {
                    EgressError::Protocol(io_error.to_string())
                }
                (None, _) => EgressError::Closed(format!("{} {when}", describe_io(io_error))),
            };
        }
        innermost = source;
    }
    if error.is_incomplete_message() || error.is_canceled() || error.is_closed() {
        EgressError::Closed(format!("the target closed the connection {when}"))
    } else if error.is_parse_too_large() {
        EgressError::Protocol("the head of the response is too large".into())
    } else if error.is_parse() {
        EgressError::Protocol(format!(
            "{innermost}; check the port, and whether the target expects https://"
        ))
    } else {
        EgressError::Protocol(innermost.to_string())
    }
}

/// Explains a failure to resend a request.
pub(super) fn of_write(error: &io::Error) -> EgressError {
    EgressError::Closed(format!("{} before it responded", describe_io(error)))
}

/// Returns whether the target has rejected the client's certificate. With TLS 1.3, the client only
/// learns that after its request.
pub(super) fn is_rejected_certificate(error: &EgressError) -> bool {
    use AlertDescription::*;
    let alerts = [
        CertificateRequired,
        BadCertificate,
        UnsupportedCertificate,
        CertificateRevoked,
        CertificateExpired,
        CertificateUnknown,
        UnknownCA,
    ];
    // The error has only the alert's description, so compare it with that of each of these alerts.
    matches!(error, EgressError::Tls(why) if alerts.into_iter().any(|alert| describe_alert(alert) == *why))
}

/// Whether this is how a server reacts when its request for a second handshake is declined.
fn follows_renegotiation(error: &rustls::Error) -> bool {
    matches!(
        error,
        rustls::Error::AlertReceived(
            AlertDescription::HandshakeFailure | AlertDescription::NoRenegotiation
        ) | rustls::Error::InappropriateHandshakeMessage { .. }
            | rustls::Error::PeerMisbehaved(rustls::PeerMisbehaved::TooManyRenegotiationRequests)
    )
}

fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

fn describe_io(error: &io::Error) -> String {
    match error.kind() {
        ErrorKind::UnexpectedEof => "the target closed the connection".into(),
        ErrorKind::ConnectionReset | ErrorKind::ConnectionAborted | ErrorKind::BrokenPipe => {
            "the target reset the connection".into()
        }
        _ => format!("the connection failed ({error})"),
    }
}

/// Describes a TLS error in plain words.
pub fn describe(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidCertificate(why) => describe_certificate(why),
        rustls::Error::AlertReceived(alert) => describe_alert(*alert),
        rustls::Error::InvalidMessage(_) => NOT_TLS.into(),
        rustls::Error::PeerIncompatible(_) => NO_COMMON_PROTOCOL.into(),
        rustls::Error::PeerMisbehaved(_)
        | rustls::Error::InappropriateMessage { .. }
        | rustls::Error::InappropriateHandshakeMessage { .. } => {
            "the target violated the TLS protocol".into()
        }
        other => other.to_string(),
    }
}

fn describe_alert(alert: AlertDescription) -> String {
    let why = match alert {
        AlertDescription::CertificateRequired
        | AlertDescription::BadCertificate
        | AlertDescription::UnknownCA => "the target requires a client certificate",
        AlertDescription::HandshakeFailure => {
            "the target refused the handshake; it may require a client certificate, lack a certificate for this name, \
             offer only outdated ciphers or have a P-521 key"
        }
        AlertDescription::ProtocolVersion | AlertDescription::InsufficientSecurity => {
            NO_COMMON_PROTOCOL
        }
        AlertDescription::UnrecognisedName => "the target does not serve this name",
        AlertDescription::NoApplicationProtocol => {
            "the target does not offer HTTP/1.1; enable it there, or put a proxy in front of it"
        }
        AlertDescription::InternalError => {
            "the target reported an internal error; it may lack a certificate for this name"
        }
        _ => "the target aborted the connection",
    };
    format!("{why} (TLS alert {})", u8::from(alert))
}

fn describe_certificate(error: &CertificateError) -> String {
    let date =
        |time: &UnixTime| httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_secs(time.as_secs()));
    match error {
        CertificateError::ExpiredContext { not_after, .. } => format!("it expired on {}", date(not_after)),
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("it is not valid before {}; check this machine's clock", date(not_before))
        }
        CertificateError::NotValidForNameContext { presented, .. } => describe_names(presented),
        CertificateError::UnknownIssuer => {
            "its issuer is unknown; the target must send its intermediate certificates, \
                                            and a private CA must be in extra_ca under [sandbox]"
                .into()
        }
        CertificateError::BadSignature => {
            "its signature does not match its issuer's key, or the key is too short".into()
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "it uses an unsupported algorithm; reissue it with SHA-256 and an RSA, P-256 or P-384 key".into()
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "it is not meant for servers; reissue it with extendedKeyUsage=serverAuth".into()
        }
        _ => match webpki_error(error) {
            Some(webpki::Error::CaUsedAsEndEntity) => {
                "it is self-signed or a CA's own; to trust it, add it to extra_ca under [sandbox]"
            }
            Some(webpki::Error::UnsupportedCertVersion) => {
                "it has an outdated format; reissue it as X.509 version 3, with a subjectAltName"
            }
            Some(webpki::Error::EndEntityUsedAsCa) => {
                "its issuer is not a CA; the issuer needs basicConstraints=CA:TRUE"
            }
            Some(webpki::Error::NameConstraintViolation) => "its issuer may not sign certificates for this name",
            _ => "it is malformed or uses an unsupported extension; inspect it with \"openssl s_client\"",
        }
        .into(),
    }
}

/// Describes the names that a certificate is valid for. rustls lists them as
/// `DnsName("a.example")` and `IpAddress(10.0.0.1)`.
fn describe_names(presented: &[String]) -> String {
    let plain = |name: &String| {
        let inner = name.split_once('(').map_or(name.as_str(), |(_, rest)| rest);
        safe_text(inner.trim_matches(['"', ')']), 100)
    };
    let names = presented.iter().take(NAMES_MAX).map(plain).collect::<Vec<_>>().join(", ");
    match presented.len() {
        0 => "it has no subjectAltName, and the common name is not enough; reissue it with one"
            .into(),
        1..=NAMES_MAX => format!("it is only valid for {names}"),
        count => format!("it is only valid for {names} and {} other names", count - NAMES_MAX),
    }
}
