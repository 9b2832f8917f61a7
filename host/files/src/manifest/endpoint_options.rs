//! Parses `[grants.endpoints]` and `[endpoints.signature]`, which say where and how requests to
//! customers are sent.

use outboxd_base::toml_reader::Reader;
use outboxd_core::endpoint_rules::RESERVED_HEADERS;
use outboxd_egress::{EndpointOptions, HeaderName, SignatureFormat, SignatureTemplate};

use super::grants::networks;

pub(super) fn read(reader: &Reader) -> EndpointOptions {
    let mut options = EndpointOptions::default();
    options.private_networks = reader
        .section("grants")
        .table("endpoints")
        .map(|table| networks(&table, "private_networks"));
    options.signature =
        reader.table("endpoints").and_then(|endpoints| signature(&endpoints.table("signature")?));
    options
}

/// Reads a custom signature format. By default, the secret's text is the key as it is, and the
/// signature is written in hex.
fn signature(reader: &Reader) -> Option<SignatureFormat> {
    let signed = signed_template(reader);
    let headers = header_templates(reader);
    // An error returns only at the end, so that the other keys are still checked.
    let signed = signed.map_err(|why| reader.error("signed", why));
    let headers = headers.map_err(|why| reader.error("headers", why));
    Some(SignatureFormat {
        decodes_secret: reader.word("key", &["text", "decoded"]) == Some("decoded"),
        is_hex: reader.word("encoding", &["hex", "base64"]) != Some("base64"),
        prefix: checked_ascii(reader, "prefix", reader.string("prefix").unwrap_or_default()),
        separator: reader.string("separator").map(|text| checked_ascii(reader, "separator", text)),
        signed: signed.ok()?,
        headers: headers.ok()?,
    })
}

/// Reads `signed`, the template of the text that is signed.
///
/// A template may contain `{id}`, `{timestamp}` and one more placeholder, which is its *subject*.
/// The subject is `{body}` here, and `{signature}` in a header's template.
fn signed_template(reader: &Reader) -> Result<SignatureTemplate, String> {
    let template =
        SignatureTemplate::parse(&reader.string("signed").unwrap_or("{body}".into()), "body")?;
    let has_body = template.has_subject();
    if has_body {
        Ok(template)
    } else {
        Err("must contain {body}, as in \"{timestamp}.{body}\"".into())
    }
}

/// Reads `headers`, the templates of the headers that carry the signature.
fn header_templates(reader: &Reader) -> Result<Vec<(HeaderName, SignatureTemplate)>, String> {
    let is_reserved = |name: &str| {
        name.starts_with("webhook-")
            || name.starts_with("proxy-")
            || RESERVED_HEADERS.contains(&name)
    };
    let mut headers = vec![];
    for (name, value) in reader.map("headers").unwrap_or_default() {
        let Some(header) =
            name.parse::<HeaderName>().ok().filter(|header| !is_reserved(header.as_str()))
        else {
            return Err(format!(
                "{name:?} is not a valid name, or is a header that outboxd sets itself"
            ));
        };
        let template =
            SignatureTemplate::parse(&checked_ascii(reader, "headers", value), "signature")?;
        headers.push((header, template));
    }
    let has_signature = headers.iter().any(|(_, template)| template.has_subject());
    if has_signature {
        Ok(headers)
    } else {
        Err("must contain {signature}, as in { x-signature = \"{signature}\" }".into())
    }
}

/// Returns `text`, after reporting an error for `key` if a header can't carry it.
fn checked_ascii(reader: &Reader, key: &str, text: String) -> String {
    if !text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        reader.error(key, format!("{text:?} cannot be sent in a header; use printable ASCII"));
    }
    text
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
            let errors =
                parse(&format!("endpoints.tenant = '{{key}}'\n[endpoints.signature]\n{text}"))
                    .unwrap_err();

            assert!(errors.len() == 1 && errors[0].contains(expected), "{errors:?}");
        }
    }
}
