//! Binary payloads and bodies in test cases, which are written in base64.

use outboxd_core::binary;
use serde::Deserialize;

/// The value of a field whose name ends in `_base64`.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Base64(pub(super) Vec<u8>);

impl TryFrom<String> for Base64 {
    type Error = String;

    fn try_from(digits: String) -> Result<Base64, String> {
        binary::from_base64(&digits).map(Base64)
    }
}

impl Base64 {
    /// Fails unless `actual` equals these bytes. `what` names them in the error.
    pub(super) fn compare(&self, what: &str, actual: &[u8]) -> Result<(), String> {
        if self.0 == actual {
            return Ok(());
        }
        let shown = binary::to_base64(&actual[..actual.len().min(300)]);
        Err(format!("unexpected {what} of {} bytes, in base64: {shown}", actual.len()))
    }
}
