//! Parses `[grants.endpoints]` and `[endpoints.signature]`, which say where and how requests to customers are sent.

use outboxd_base::toml_reader::Reader;
use outboxd_core::endpoint_rules::RESERVED_HEADERS;
use outboxd_egress::{EndpointOptions, HeaderName, SignatureFormat, SignatureTemplate};

use super::grants::networks;

pub(super) fn read(reader: &Reader) -> EndpointOptions {
    let mut options = EndpointOptions::default();
    options.private_networks =
        reader.section("grants").table("endpoints").map(|table| networks(&table, "private_networks"));
    options.signature = reader.table("endpoints").and_then(|endpoints| signature(&endpoints.table("signature")?));
    options
}

/// Reads a custom signature format. `signed` is the template of the text that is signed, and
/// `headers` has the templates of the headers that carry the signature. Each has a required
/// placeholder, its *subject*: `{body}` and `{signature}`.
fn signature(reader: &Reader) -> Option<SignatureFormat> {
    let checked_ascii = |key: &str, text: String| {
        if !text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
            reader.error(key, format!("{text:?} cannot be sent in a header; use printable ASCII"));
        }
        text
    };
    let header = |(name, value): (String, String)| {
        let is_reserved =
            |name: &str| name.starts_with("webhook-") || name.starts_with("proxy-") || RESERVED_HEADERS.contains(&name);
        let parsed = name.parse().ok().filter(|name: &HeaderName| !is_reserved(name.as_str()));
        let parsed = parsed.ok_or(format!("{name:?} is not a valid name, or is a header that outboxd sets itself"))?;
        Ok((parsed, SignatureTemplate::parse(&checked_ascii("headers", value), "signature")?))
    };
    let report = |key: &str, problem: String| reader.error(key, problem);
    let signed = SignatureTemplate::parse(&reader.string("signed").unwrap_or("{body}".into()), "body");
    let signed = signed.and_then(|signed| {
        if signed.has_subject() { Ok(signed) } else { Err("must contain {body}, as in \"{timestamp}.{body}\"".into()) }
    });
    let headers: Result<Vec<_>, String> = reader.map("headers").unwrap_or_default().into_iter().map(header).collect();
    let headers = headers.and_then(|headers| {
        if headers.iter().any(|(_, value)| value.has_subject()) {
            Ok(headers)
        } else {
            Err("must contain {signature}, as in { x-signature = \"{signature}\" }".into())
        }
    });
    let (signed, headers) =
        (signed.map_err(|why| report("signed", why)), headers.map_err(|why| report("headers", why)));
    Some(SignatureFormat {
        decodes_secret: reader.word("key", &["text", "decoded"]) == Some("decoded"),
        is_hex: reader.word("encoding", &["hex", "base64"]) != Some("base64"),
        prefix: checked_ascii("prefix", reader.string("prefix").unwrap_or_default()),
        separator: reader.string("separator").map(|text| checked_ascii("separator", text)),
        signed: signed.ok()?,
        headers: headers.ok()?,
    })
}

#[cfg(test)]
mod tests {
    use crate::manifest::tests::parse;

    #[test]
    fn each_invalid_signature_setting_gives_one_error() {
        const HEADER: &str = "headers.x-signature = '{signature}'\n";
        for (text, expected) in [
            (String::new(), "must contain {signature}"),
            ("headers.webhook-signature = '{signature}'".into(), "outboxd sets itself"),
            ("headers.'a b' = '{signature}'".into(), "not a valid name"),
            ("headers.a = '{body}'".into(), "unknown placeholder"),
            (format!("{HEADER}signed = '{{timestamp}}'"), "must contain {body}"),
            (format!("{HEADER}signed = '{{body'"), "unknown placeholder"),
            (format!("{HEADER}prefix = \"a\\n\""), "printable ASCII"),
            (format!("{HEADER}encoding = 'hexa'"), "encoding"),
        ] {
            let errors = parse(&format!("endpoints.tenant = '{{key}}'\n[endpoints.signature]\n{text}")).unwrap_err();

            assert!(errors.len() == 1 && errors[0].contains(expected), "{errors:?}");
        }
    }
}
