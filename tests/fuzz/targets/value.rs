//! Binary payloads, exact JSON, selections and the fields of endpoints.

use outboxd_admin::operations::selected::Selected;
use outboxd_base::exact_json::ExactJson;
use outboxd_core::{TenantSource, binary, endpoint_rules};

use crate::assert_readable;

/// The bytes are read as a binary payload, a content type, JSON, a selection, an endpoint's URL and
/// a tenant's source.
pub fn try_one(bytes: &[u8]) {
    assert_eq!(binary::decode(binary::encode(bytes).into()), bytes);
    assert!(binary::decode(bytes.into()).len() <= bytes.len());

    let Ok(text) = std::str::from_utf8(bytes) else { return };
    match binary::check_content_type(text) {
        Ok(()) => assert!(http::HeaderValue::from_str(text).is_ok()),
        Err(error) => assert_readable(&error),
    }
    if let Ok(json) = text.parse::<ExactJson>() {
        let again: ExactJson = json.to_string().parse().expect("what was written is JSON");
        assert_eq!(again.normalized(), json.normalized());
    }
    if let Ok(selected) = text.parse::<Selected>() {
        assert_eq!(selected.token(), text);
    }
    if endpoint_rules::check_url(text).is_ok()
        && let Ok(url) = url::Url::parse(text)
    {
        assert!(
            url.username().is_empty() && url.password().is_none() && url.fragment().is_none(),
            "{url}"
        );
    }
    if let Some(source) = TenantSource::parse(text) {
        assert_eq!(source.to_string(), text);
    }
}
