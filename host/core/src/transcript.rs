//! The record of an attempt: everything that its plugin sent, and what came back.
//!
//! It is stored inside the attempt's entry of the message's history.
//! Every delivered message has one, so it has to be small, and fields with their default value are
//! left out. All strings are already redacted.
//!
//! The setting `record` chooses between a *summary* and a *full* record, which adds each request's
//! headers and body as its [`Content`].
//!
//! Dry runs and test cases *play back* a record: they run the handler again, and give it the
//! recorded responses. A handler's *steps* are the parts between its checkpoints.

use serde::{Deserialize, Serialize};

/// Marks the end of a truncated string.
const ELLIPSIS: char = '…';

/// A record keeps at least this much of each response, unless it has too many responses to fit.
pub const RESPONSE_BYTES_MIN: usize = 256;

/// The exchanges of one attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Transcript {
    /// In the order in which they started.
    #[serde(skip_serializing_if = "is_default")]
    pub exchanges: Vec<Exchange>,
    /// How many exchanges were dropped to save space. They came just before the last one.
    #[serde(skip_serializing_if = "is_default")]
    pub exchanges_omitted: usize,
}

/// A request, a broker send, an email or a TCP connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Exchange {
    /// A method and a URL, a broker's destination, or an email's recipients.
    pub to: String,
    /// 16 bits of the [`checksum`] of the request's body, to check whether a playback sends the
    /// same body. It is omitted if the body is the payload. It is also omitted if the body contains
    /// a secret, because a few checksums would be enough to guess a password.
    #[serde(skip_serializing_if = "is_default")]
    pub sent: Option<u16>,
    #[serde(skip_serializing_if = "is_default")]
    pub broker: Option<String>,
    /// Whether the request went to the customer's endpoint.
    #[serde(skip_serializing_if = "is_default")]
    pub endpoint: bool,
    /// The number of the last checkpoint before this exchange.
    #[serde(skip_serializing_if = "is_default")]
    pub step: u32,
    /// Whether the handler made the exchange before it read its checkpoint. If so, it repeats the
    /// exchange whichever step it resumes from.
    #[serde(skip_serializing_if = "is_default")]
    pub prelude: bool,
    /// The duration in milliseconds.
    #[serde(skip_serializing_if = "is_default")]
    pub ms: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub status: Option<u16>,
    #[serde(skip_serializing_if = "is_default")]
    pub failure: Option<Box<Failure>>,
    #[serde(skip_serializing_if = "is_default")]
    pub response: Option<String>,
    /// A number for each of the first redacted values in the response. Within a record, equal
    /// values get the same number, so `[0, 1, 0]` says that the first and the third were equal. A
    /// playback then gives the handler the same stand-in for both.
    #[serde(skip_serializing_if = "is_default")]
    pub masks: Vec<u8>,
    /// Whether the response was truncated or dropped.
    #[serde(skip_serializing_if = "is_default")]
    pub cut: bool,
    /// Whether `status` and `response` were left out because the history entry has the same ones.
    /// See [`Transcript::compact`].
    #[serde(skip_serializing_if = "is_default")]
    pub same: bool,
    /// The response's headers in a summary. They are only kept for a complete response that another
    /// exchange follows, because they may decide what is sent next.
    #[serde(skip_serializing_if = "is_default")]
    pub response_headers: Headers,
    /// Whether `response_headers` were dropped.
    #[serde(skip_serializing_if = "is_default")]
    pub headers_cut: bool,
    /// Only in a full record.
    #[serde(skip_serializing_if = "is_default")]
    pub content: Option<Box<Content>>,
    /// Whether `content` was dropped to save space.
    #[serde(skip_serializing_if = "is_default")]
    pub content_cut: bool,
    /// Whether `run --capture` responded in place of the target.
    #[serde(skip_serializing_if = "is_default")]
    pub captured: bool,
}

/// Why there was no response or confirmation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The kind of failure, as a test case names it in its field `error` to simulate it. It is
    /// `denied` for a request that the host refused.
    pub kind: String,
    pub error: String,
}

/// The details of an exchange that only a full record has.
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
    /// Set instead of `body` if the body equals the message's payload. It is the payload's
    /// [`checksum`], because an operator may change the payload later.
    #[serde(skip_serializing_if = "is_default")]
    pub payload: Option<u32>,
    #[serde(skip_serializing_if = "is_default")]
    pub response_headers: Headers,
}

/// Header names and values. They are stored as pairs and not as a JSON object, because on SQLite
/// relays search the history as text. In an object, a response header `result: delivered` would
/// look like a delivery.
pub type Headers = Vec<(String, String)>;

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Returns the 32-bit FNV-1a hash.
pub fn checksum(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

/// Truncates a string as [`crate::safe_text`] does, and returns whether it was too long.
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

    /// Returns an upper bound on the size of the record's JSON.
    pub fn bytes(&self) -> usize {
        self.exchanges.iter().map(Exchange::bytes).sum()
    }

    /// Shrinks the record to `bytes_max`. It first truncates bodies, then drops headers and
    /// responses, and finally drops whole exchanges. Each reduction reaches the last exchange
    /// last, because that one usually explains a failure.
    pub fn fit(&mut self, bytes_max: usize) {
        const FIRST_CUT_BYTES: usize = 2 << 10;
        let reductions: [fn(&mut Exchange); 6] = [
            |exchange| exchange.truncate_body(FIRST_CUT_BYTES),
            |exchange| exchange.cut_response(FIRST_CUT_BYTES),
            |exchange| exchange.truncate_body(RESPONSE_BYTES_MIN),
            Exchange::drop_content,
            |exchange| exchange.cut_response(RESPONSE_BYTES_MIN),
            Exchange::drop_response,
        ];
        let mut bytes = self.bytes();
        for shorten in reductions {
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
            // The last exchange is only dropped once it is the only one.
            let second_to_last = self.exchanges.len().saturating_sub(2);
            bytes -= self.exchanges.remove(second_to_last).bytes();
            self.exchanges_omitted += 1;
        }
    }

    /// Saves space by leaving out the `status` and `response` that the history entry already has in
    /// its own fields. If that applies to the only exchange, its `endpoint` flag is left out too.
    pub fn compact(&mut self, status: Option<u16>, response: Option<&str>) {
        for exchange in &mut self.exchanges {
            if status.is_some()
                && exchange.status == status
                && exchange.response.as_deref() == response
            {
                exchange.same = true;
                exchange.status = None;
                exchange.response = None;
            }
        }
        if let [only] = &mut self.exchanges[..]
            && only.same
        {
            only.endpoint = false;
        }
    }

    /// Undoes [`Self::compact`]. The `endpoint` flag can be restored because, for an endpoint's
    /// copy, the status in the history entry is always the endpoint's.
    pub fn expand(&mut self, status: Option<u16>, response: Option<&str>, is_for_endpoint: bool) {
        if let [only] = &mut self.exchanges[..]
            && only.same
            && is_for_endpoint
        {
            only.endpoint = true;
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

    /// Drops the details of a full record, and the response headers of a summary.
    pub fn drop_content(&mut self) {
        self.content_cut |= self.content.take().is_some();
        let dropped_headers = std::mem::take(&mut self.response_headers);
        self.headers_cut |= !dropped_headers.is_empty();
    }

    pub fn drop_response(&mut self) {
        self.cut |= self.response.take().is_some();
        self.masks.clear();
    }

    pub fn cut_response(&mut self, bytes_max: usize) {
        self.cut |= self.response.as_mut().is_some_and(|text| truncate(text, bytes_max));
    }

    fn truncate_body(&mut self, bytes_max: usize) {
        if let Some(content) = &mut self.content {
            content.body_cut |= content.body.as_mut().is_some_and(|text| truncate(text, bytes_max));
        }
    }

    /// Returns an upper bound on the size of the exchange's JSON.
    fn bytes(&self) -> usize {
        /// An allowance for the field names and numbers of an exchange, or of its content.
        const FIXED_BYTES: usize = 160;
        const SHORT_LINE_BYTES: usize = 100;
        // Each mask takes up to three digits and a comma.
        let mask_bytes = 4 * self.masks.len();
        // A fast path for a delivered webhook, which has only its request line. No character of
        // that takes more than two bytes in JSON.
        if let Exchange { to, broker: None, failure: None, response: None, content: None, .. } =
            self
            && to.len() <= SHORT_LINE_BYTES
            && self.response_headers.is_empty()
        {
            return FIXED_BYTES + 2 * to.len() + mask_bytes;
        }
        let failure = self.failure.iter().flat_map(|failure| [&failure.kind, &failure.error]);
        let strings = failure.chain([&self.to]).chain(&self.broker).chain(&self.response);
        let header_bytes =
            |headers: &Headers| json_bytes(headers.iter().flat_map(|(name, value)| [name, value]));
        let content_bytes =
            self.content.as_deref().map_or(0, |Content { key, id, headers, body, .. }| {
                FIXED_BYTES + header_bytes(headers) + json_bytes(key.iter().chain(id).chain(body))
            });
        FIXED_BYTES
            + json_bytes(strings)
            + header_bytes(self.response_headers())
            + mask_bytes
            + content_bytes
    }
}

/// Returns the size of these strings in JSON, including their quotes and separators.
fn json_bytes<'a>(strings: impl Iterator<Item = &'a String>) -> usize {
    let escaped_len = |byte| match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 2,
        ..0x20 => r"\u0000".len(),
        _ => 1,
    };
    strings.map(|text| 4 + text.bytes().map(escaped_len).sum::<usize>()).sum()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_record_fits_its_limit_and_marks_what_was_dropped(
            strings in prop::collection::vec(("[a\"é\\x01]{1,3}", 0..2000_usize), 1..8),
            bytes_max in 400..30_000_usize,
        ) {
            let exchange = |(index, (piece, count)): (usize, &(String, usize))| {
                let text = Some(piece.repeat(*count));
                let content = Some(Box::new(Content { body: text.clone(), ..Content::default() }));
                Exchange { to: index.to_string(), response: text, content, ..Exchange::default() }
            };
            let original = Vec::from_iter(strings.iter().enumerate().map(exchange));
            let mut record = Transcript { exchanges: original.clone(), exchanges_omitted: 0 };

            record.fit(bytes_max);

            prop_assert!(serde_json::to_string(&record).unwrap().len() <= bytes_max);
            prop_assert_eq!(record.exchanges.len() + record.exchanges_omitted, original.len());
            prop_assert_eq!(&record.exchanges.last().unwrap().to, &original.last().unwrap().to);
            for remaining in &record.exchanges {
                let before = &original[remaining.to.parse::<usize>().unwrap()];
                prop_assert_eq!(remaining.cut, remaining.response != before.response);
                let is_marked = remaining.content.as_ref().map_or(remaining.content_cut, |content| content.body_cut);
                prop_assert_eq!(is_marked, remaining.content != before.content);
            }
        }
    }
}
