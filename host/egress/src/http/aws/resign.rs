//! Replaces the signature that a plugin's AWS SDK made with dummy keys. It does no I/O.
//!
//! A plugin never receives real keys. The host reads the region and the service from the dummy
//! signature, checks them against the grant, and signs the request again with the credential's
//! keys.

use std::time::SystemTime;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_ENCODING, HeaderMap, HeaderName, HeaderValue};
use http::request::Parts;
use secrecy::ExposeSecret;

use super::sigv4::{AwsSigner, CONTENT_HASH, PLACEHOLDER_PREFIX};
use crate::call::error::EgressError;
use crate::credentials::token::AwsKeys;
use crate::guard::credentials::CredentialGrant;
use crate::guard::policy::ManifestName;

const SESSION_TOKEN: &str = "x-amz-security-token";

/// The region and the service that a signature is valid for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Scope {
    region: String,
    pub(crate) service: String,
}

impl Scope {
    /// Reads the scope from a request's own signature or placeholder, or else from the grant. Fails
    /// unless the grant lists the service.
    pub(crate) fn of(
        headers: &HeaderMap,
        grant: &CredentialGrant,
        manifest: &ManifestName,
    ) -> Result<Scope, String> {
        let name = &grant.name;
        // Errors quote the service, so the header must not contain a secret that was filled in.
        let header = headers.get(AUTHORIZATION).filter(|value| !value.is_sensitive());
        let header = header.and_then(|value| value.to_str().ok()).unwrap_or_default();
        if header.starts_with("AWS4-ECDSA") {
            return Err(format!(
                "credential {name:?} cannot sign with SigV4a; use a regional endpoint"
            ));
        }
        let (region, service) = match (
            parse_scope(header),
            &grant.region,
            grant.services.as_slice(),
        ) {
            (Some(scope), _, _) => scope,
            (None, Some(region), [service]) => (region.as_str(), service.as_str()),
            (None, _, _) => {
                return Err(format!(
                    "the request has no AWS signature to replace; give the SDK dummy keys, or set a region and a single service for {name} in [grants.credentials] of {manifest}"
                ));
            }
        };
        if !grant.services.iter().any(|granted| granted == service) {
            return Err(format!(
                "credential {name:?} is not granted for the AWS service {service:?}; to allow it, add it to the services of {name} in [grants.credentials] of {manifest}"
            ));
        }
        Ok(Scope { region: region.into(), service: service.into() })
    }
}

/// Whether the text can be the name of a region or a service.
pub fn is_aws_name(text: &str) -> bool {
    (1..=64).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

/// Parses the region and the service from an `authorization` header. It is either our placeholder
/// `{{aws-sigv4:REGION:SERVICE:…}}`, or a signature with
/// `Credential=KEY/DATE/REGION/SERVICE/aws4_request`.
pub(crate) fn parse_scope(authorization: &str) -> Option<(&str, &str)> {
    let (region, service) = match authorization.strip_prefix(PLACEHOLDER_PREFIX) {
        Some(fields) => {
            let mut fields = fields.strip_suffix("}}")?.split(':');
            (fields.next()?, fields.next()?)
        }
        None => {
            let credential =
                authorization.strip_prefix("AWS4-HMAC-SHA256")?.split_once("/aws4_request")?.0;
            let mut fields_from_end = credential.rsplit('/');
            let service = fields_from_end.next()?;
            let region = fields_from_end.next()?;
            (region, service)
        }
    };
    (is_aws_name(region) && is_aws_name(service)).then_some((region, service))
}

/// Signs a request with `keys`, and replaces any session token that the SDK added.
pub(crate) fn sign(
    head: &mut Parts,
    body: &[u8],
    keys: &AwsKeys,
    scope: &Scope,
    now: SystemTime,
) -> Result<(), EgressError> {
    let invalid =
        |_| EgressError::Denied("an AWS key contains a line break or a control character".into());
    head.headers.remove(SESSION_TOKEN);
    if let Some(token) = &keys.session_token {
        let mut token = HeaderValue::from_str(token.expose_secret()).map_err(invalid)?;
        token.set_sensitive(true);
        head.headers.insert(SESSION_TOKEN, token);
    }
    let Scope { region, service } = scope.clone();
    let signer = AwsSigner {
        region,
        service,
        key_id: keys.key_id.clone(),
        secret_key: keys.secret_key.clone(),
    };
    signer.sign(head, body, now).map_err(invalid)
}

/// Turns an `aws-chunked` upload into a plain one, with its trailing checksum as a header. The
/// chunks may carry signatures made with the dummy key, and the whole body is known here anyway.
pub(crate) fn decode_aws_chunked(
    headers: &mut HeaderMap,
    body: Bytes,
) -> Result<Bytes, EgressError> {
    // A chunked upload has a marker such as `STREAMING-UNSIGNED-PAYLOAD-TRAILER` in place of a
    // hash.
    let hash = headers.get(CONTENT_HASH).map_or(&[][..], HeaderValue::as_bytes);
    if !hash.starts_with(b"STREAMING-") {
        return Ok(body);
    }
    if hash.ends_with(b"-EVENTS") {
        return Err(EgressError::Denied("the relay cannot sign AWS event streams".into()));
    }
    let malformed = || {
        EgressError::Malformed(
            "the body is not in the aws-chunked encoding that it announces".into(),
        )
    };
    let (content, trailers) = decode_chunks(&body).ok_or_else(malformed)?;
    let length = headers.remove("x-amz-decoded-content-length");
    if length.is_some_and(|length| length != HeaderValue::from(content.len())) {
        return Err(EgressError::BodyLength);
    }

    // Turn the checksum trailers into headers.
    headers.remove("x-amz-trailer");
    for (name, value) in trailers.lines().filter_map(|line| line.split_once(':')) {
        if let (Ok(name), Ok(value)) =
            (name.trim().parse::<HeaderName>(), HeaderValue::from_str(value.trim()))
            && name.as_str().starts_with("x-amz-checksum-")
        {
            headers.insert(name, value);
        }
    }

    // Remove `aws-chunked` from the content encodings, and keep the others.
    let encodings =
        headers.get_all(CONTENT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    let encodings = encodings
        .flat_map(|value| value.split(','))
        .map(str::trim)
        .filter(|name| *name != "aws-chunked");
    let encodings = encodings.collect::<Vec<_>>().join(",");
    headers.remove(CONTENT_ENCODING);
    if !encodings.is_empty() {
        headers.insert(CONTENT_ENCODING, encodings.parse().map_err(|_| malformed())?);
    }
    Ok(content.into())
}

/// Decodes an `aws-chunked` body into its content and its trailers. Returns `None` if it is
/// malformed.
///
/// Each chunk is `HEX_SIZE[;signature]\r\nDATA\r\n`. The last is empty, and the trailers follow it.
fn decode_chunks(mut remaining: &[u8]) -> Option<(Vec<u8>, &str)> {
    let mut content = Vec::with_capacity(remaining.len());
    loop {
        let line_end = remaining.iter().position(|byte| *byte == b'\n')?;
        let (line, after) = remaining.split_at(line_end + 1);
        let hex_size = std::str::from_utf8(line).ok()?.split(';').next()?.trim();
        let size = usize::from_str_radix(hex_size, 16).ok()?;
        let (chunk, after) = after.split_at_checked(size)?;
        if chunk.is_empty() {
            return Some((content, std::str::from_utf8(after).ok()?));
        }
        content.extend_from_slice(chunk);
        remaining = after.strip_prefix(b"\r\n")?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap()))
            .collect()
    }

    #[test]
    fn the_scope_comes_from_a_signature_a_placeholder_or_the_grant() {
        let scope = |authorization: &str, region: Option<&str>| {
            let services = vec!["s3".into()];
            let region = region.map(str::to_owned);
            let grant = CredentialGrant { services, region, ..CredentialGrant::default() };
            let scope = Scope::of(
                &headers(&[("authorization", authorization)]),
                &grant,
                &ManifestName::default(),
            );
            scope.map_or_else(|error| error, |scope| scope.region)
        };
        let signed = |service| {
            format!(
                "AWS4-HMAC-SHA256 Credential=a/b/20300101/auto/{service}/aws4_request, Signature=0"
            )
        };

        assert_eq!(scope(&signed("s3"), Some("other")), "auto");
        assert_eq!(scope("{{aws-sigv4:eu-west-1:s3:ID:KEY}}", None), "eu-west-1");
        assert_eq!(scope("", Some("us-east-2")), "us-east-2");
        assert!(
            scope(&signed("sts"), Some("us-east-2"))
                .contains("not granted for the AWS service \"sts\"")
        );
        assert!(scope("Bearer x", None).contains("no AWS signature"));
        assert!(
            scope("AWS4-ECDSA-P256-SHA256 Credential=a/20300101/s3/aws4_request", None)
                .contains("SigV4a")
        );
    }

    #[test]
    fn signed_chunks_become_a_plain_body_and_only_a_checksum_trailer_becomes_a_header() {
        let mut sent = headers(&[
            (CONTENT_HASH, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER"),
            ("content-encoding", "gzip, aws-chunked"),
            ("x-amz-decoded-content-length", "5"),
            ("x-amz-trailer", "x-amz-checksum-crc32"),
        ]);
        let body = "3;chunk-signature=a\r\na\r\n\r\n2;chunk-signature=b\r\nbc\r\n0;chunk-signature=c\r\n\
                    x-amz-checksum-crc32:AAAA\r\nx-amz-trailer-signature:d\r\nhost:other\r\n\r\n";

        assert_eq!(decode_aws_chunked(&mut sent, body.into()).unwrap(), "a\r\nbc");
        sent.remove(CONTENT_HASH);
        assert_eq!(
            sent,
            headers(&[("content-encoding", "gzip"), ("x-amz-checksum-crc32", "AAAA")])
        );
    }

    #[test]
    fn a_truncated_chunked_body_is_not_uploaded() {
        for body in
            ["", "3\r\nab", "3\r\nabc\r\n", "ffffffffffffffffff\r\n", "2\r\nab\r\n0\r\n\r\n"]
        {
            let mut sent = headers(&[
                (CONTENT_HASH, "STREAMING-UNSIGNED-PAYLOAD-TRAILER"),
                ("x-amz-decoded-content-length", "3"),
            ]);

            assert!(decode_aws_chunked(&mut sent, body.into()).is_err(), "{body:?}");
        }
    }
}
