//! Checks the environment variables with the headers for the trace collector, which contain its
//! credentials. The exporter reads them itself, but it neither redacts their values nor reports an
//! invalid entry that it drops.

use http::{HeaderName, HeaderValue};
use outboxd_base::redact;
use percent_encoding::percent_decode_str;
use tracing::warn;

const VARIABLES: [&str; 2] = ["OTEL_EXPORTER_OTLP_TRACES_HEADERS", "OTEL_EXPORTER_OTLP_HEADERS"];

/// Redacts the header values from now on, and warns about invalid entries.
pub(super) fn check_environment() {
    for variable in VARIABLES {
        let Ok(list) = std::env::var(variable) else { continue };
        for (index, entry) in
            list.split(',').enumerate().filter(|(_, entry)| !entry.trim().is_empty())
        {
            match header_value(entry) {
                Some(value) => {
                    // A credential may be echoed without its scheme, such as `Bearer`, so both
                    // forms are redacted.
                    let last_word = value.rsplit(' ').next().unwrap_or_default();
                    redact::configure([last_word, value.as_str()]);
                }
                None => {
                    warn!("entry {} of {variable} is ignored; write it as name=value", index + 1)
                }
            }
        }
    }
}

/// Returns the decoded value of `name=value`, if that makes a valid header.
fn header_value(entry: &str) -> Option<String> {
    let (name, value) = entry.split_once('=')?;
    let value = percent_decode_str(value.trim()).decode_utf8_lossy();
    let is_valid =
        name.trim().parse::<HeaderName>().is_ok() && HeaderValue::from_str(&value).is_ok();
    (is_valid && !value.is_empty()).then(|| value.into_owned())
}
