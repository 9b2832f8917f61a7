//! The record of an attempt: everything that its plugin sent, and what came back.
//!
//! It is stored inside the attempt's entry of the history, whose unknown fields released relays ignore. Every delivered
//! message pays for it, so fields with their default are left out. All text is already redacted.

use serde::{Deserialize, Serialize};

/// Ends a text of which only the start was kept.
const ELLIPSIS: char = '…';

/// What a record keeps of each response at least, unless it has too many.
pub const RESPONSE_BYTES_MIN: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Transcript {
    /// In the order in which they started.
    #[serde(skip_serializing_if = "is_default")]
    pub exchanges: Vec<Exchange>,
    /// The number of exchanges that are missing before the last one.
    #[serde(skip_serializing_if = "is_default")]
    pub exchanges_omitted: usize,
}

/// A request, a broker send, an email or a TCP connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Exchange {
    /// A method and a URL, a broker's destination, or an email's recipients.
    pub to: String,
    /// Half of the [`checksum`] of a body that isn't the payload, to check a replay. A body with a secret has none, because a few
    /// checksums would be enough to guess a password.
    #[serde(skip_serializing_if = "is_default")]
    pub sent: Option<u16>,
    #[serde(skip_serializing_if = "is_default")]
    pub broker: Option<String>,
    /// It went to the customer's endpoint.
    #[serde(skip_serializing_if = "is_default")]
    pub endpoint: bool,
    /// The number of the checkpoint that it followed.
    #[serde(skip_serializing_if = "is_default")]
    pub step: u32,
    /// The handler made it before it read its checkpoint, so it repeats it whichever step it resumes from.
    #[serde(skip_serializing_if = "is_default")]
    pub prelude: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub ms: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub status: Option<u16>,
    #[serde(skip_serializing_if = "is_default")]
    pub failure: Option<Box<Failure>>,
    #[serde(skip_serializing_if = "is_default")]
    pub response: Option<String>,
    /// Numbers the first masks in the response. Within a record, the same number stands for the same value.
    #[serde(skip_serializing_if = "is_default")]
    pub masks: Vec<u8>,
    /// Some or all of the response's body is missing.
    #[serde(skip_serializing_if = "is_default")]
    pub cut: bool,
    /// Stored instead of a status and a response that the entry has too.
    #[serde(skip_serializing_if = "is_default")]
    pub same: bool,
    /// Only in a summary, for a whole response that another exchange follows. Its headers may decide what is sent next.
    #[serde(skip_serializing_if = "is_default")]
    pub response_headers: Headers,
    /// Only in a full record.
    #[serde(skip_serializing_if = "is_default")]
    pub content: Option<Box<Content>>,
    /// The content had to be dropped.
    #[serde(skip_serializing_if = "is_default")]
    pub content_cut: bool,
}

/// Why there was no response or confirmation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The `error` with which a test case simulates it, or `denied` for a request that the host refused.
    pub kind: String,
    pub error: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Content {
    /// A broker message's key and ID.
    #[serde(skip_serializing_if = "is_default")]
    pub key: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub id: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub headers: Headers,
    #[serde(skip_serializing_if = "is_default")]
    pub body: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub body_bytes: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub body_cut: bool,
    /// Stored instead of a body that equals the payload. A repair may change the payload, so this is its [`checksum`].
    #[serde(skip_serializing_if = "is_default")]
    pub payload: Option<u32>,
    #[serde(skip_serializing_if = "is_default")]
    pub response_headers: Headers,
}

/// Names with their values. As a JSON object, a response's `result: delivered` would pass for a delivery, because relays search a
/// history on SQLite as text.
pub type Headers = Vec<(String, String)>;

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// FNV-1a.
pub fn checksum(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

/// Shortens a text as [`crate::safe_text`] does, and returns whether it had to.
pub fn truncate(text: &mut String, bytes_max: usize) -> bool {
    let room = bytes_max.saturating_sub(ELLIPSIS.len_utf8());
    let is_too_long = text.len() > room;
    if is_too_long {
        text.truncate(text.floor_char_boundary(room));
        text.push(ELLIPSIS);
    }
    is_too_long
}

impl Transcript {
    pub fn is_empty(&self) -> bool {
        is_default(self)
    }

    /// Returns at least the size of its JSON.
    pub fn bytes(&self) -> usize {
        self.exchanges.iter().map(Exchange::bytes).sum()
    }

    /// Shortens it to `bytes_max`: first the bodies, then the headers, and at last whole exchanges. The last exchange usually
    /// explains a failure, so it loses last.
    pub fn fit(&mut self, bytes_max: usize) {
        let steps: [fn(&mut Exchange); 6] = [
            |exchange| exchange.cut_body(2 << 10),
            |exchange| exchange.cut_response(2 << 10),
            |exchange| exchange.cut_body(RESPONSE_BYTES_MIN),
            Exchange::drop_content,
            |exchange| exchange.cut_response(RESPONSE_BYTES_MIN),
            Exchange::drop_response,
        ];
        let mut bytes = self.bytes();
        for shorten in steps {
            for exchange in &mut self.exchanges {
                if bytes <= bytes_max {
                    return;
                }
                bytes -= exchange.bytes();
                shorten(exchange);
                bytes += exchange.bytes();
            }
        }
        while bytes > bytes_max {
            bytes -= self.exchanges.remove(self.exchanges.len().saturating_sub(2)).bytes();
            self.exchanges_omitted += 1;
        }
    }

    /// Leaves out what the released fields of its entry already say.
    pub fn compact(&mut self, status: Option<u16>, response: Option<&str>) {
        for exchange in self.exchanges.iter_mut().filter(|_| status.is_some()) {
            if exchange.status == status && exchange.response.as_deref() == response {
                exchange.same = true;
                exchange.status = None;
                exchange.response = None;
            }
        }
        if let [only] = &mut self.exchanges[..] {
            only.endpoint &= !only.same;
        }
    }

    /// Undoes [`Self::compact`]. The status in the entry of an endpoint's copy is always that of the endpoint.
    pub fn expand(&mut self, status: Option<u16>, response: Option<&str>, is_for_endpoint: bool) {
        if let [only] = &mut self.exchanges[..] {
            only.endpoint |= only.same && is_for_endpoint;
        }
        for exchange in self.exchanges.iter_mut().filter(|exchange| exchange.same) {
            exchange.same = false;
            exchange.status = status;
            exchange.response = response.map(Into::into);
        }
    }
}

impl Exchange {
    pub fn response_headers(&self) -> &Headers {
        self.content.as_ref().map_or(&self.response_headers, |content| &content.response_headers)
    }

    pub fn drop_content(&mut self) {
        self.content_cut |= self.content.take().is_some();
        self.cut |= !std::mem::take(&mut self.response_headers).is_empty();
    }

    pub fn drop_response(&mut self) {
        self.cut |= self.response.take().is_some();
        self.masks.clear();
    }

    pub fn cut_response(&mut self, bytes_max: usize) {
        self.cut |= self.response.as_mut().is_some_and(|text| truncate(text, bytes_max));
    }

    fn cut_body(&mut self, bytes_max: usize) {
        if let Some(content) = &mut self.content {
            content.body_cut |= content.body.as_mut().is_some_and(|text| truncate(text, bytes_max));
        }
    }

    fn bytes(&self) -> usize {
        /// Covers the names and the numbers of an exchange, or of its content.
        const FIXED_BYTES: usize = 160;
        const SHORT_LINE_BYTES: usize = 100;
        let masks = 4 * self.masks.len();
        // A delivered webhook has only its request line, in which no escape is longer than two bytes.
        if let Exchange { to, broker: None, failure: None, response: None, content: None, .. } = self
            && to.len() <= SHORT_LINE_BYTES
            && self.response_headers.is_empty()
        {
            return FIXED_BYTES + 2 * to.len() + masks;
        }
        let failure = self.failure.iter().flat_map(|failure| [&failure.kind, &failure.error]);
        let texts = failure.chain([&self.to]).chain(&self.broker).chain(&self.response);
        let header_bytes = |headers: &Headers| json_bytes(headers.iter().flat_map(|(name, value)| [name, value]));
        let content = self.content.as_deref().map_or(0, |Content { key, id, headers, body, .. }| {
            FIXED_BYTES + header_bytes(headers) + json_bytes(key.iter().chain(id).chain(body))
        });
        FIXED_BYTES + json_bytes(texts) + header_bytes(self.response_headers()) + masks + content
    }
}

fn json_bytes<'a>(texts: impl Iterator<Item = &'a String>) -> usize {
    let escaped = |byte| match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 2,
        ..0x20 => 6,
        _ => 1,
    };
    texts.map(|text| 4 + text.bytes().map(escaped).sum::<usize>()).sum()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_record_fits_its_bound_and_marks_what_it_lost(
            texts in prop::collection::vec(("[a\"é\\x01]{1,3}", 0..2000_usize), 1..8),
            bytes_max in 400..30_000_usize,
        ) {
            let exchange = |(index, (piece, count)): (usize, &(String, usize))| {
                let text = Some(piece.repeat(*count));
                let content = Some(Box::new(Content { body: text.clone(), ..Content::default() }));
                Exchange { to: index.to_string(), response: text, content, ..Exchange::default() }
            };
            let whole = Vec::from_iter(texts.iter().enumerate().map(exchange));
            let mut record = Transcript { exchanges: whole.clone(), exchanges_omitted: 0 };

            record.fit(bytes_max);

            prop_assert!(serde_json::to_string(&record).unwrap().len() <= bytes_max);
            prop_assert_eq!(record.exchanges.len() + record.exchanges_omitted, whole.len());
            prop_assert_eq!(&record.exchanges.last().unwrap().to, &whole.last().unwrap().to);
            for kept in &record.exchanges {
                let before = &whole[kept.to.parse::<usize>().unwrap()];
                prop_assert_eq!(kept.cut, kept.response != before.response);
                let is_marked = kept.content.as_ref().map_or(kept.content_cut, |content| content.body_cut);
                prop_assert_eq!(is_marked, kept.content != before.content);
            }
        }
    }
}
