//! Decodes a compressed body, to search or record it. The guest and the target get the bytes as
//! they are.

use std::io::Read;

use flate2::read::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use http::header::{CONTENT_ENCODING, HeaderMap};

#[derive(Clone, Copy)]
pub(crate) enum Compression {
    Gzip,
    Deflate,
}

impl Compression {
    pub(crate) fn of(headers: &HeaderMap) -> Option<Compression> {
        match &headers.get(CONTENT_ENCODING)?.as_bytes().to_ascii_lowercase()[..] {
            b"gzip" | b"x-gzip" => Some(Compression::Gzip),
            b"deflate" => Some(Compression::Deflate),
            _ => None,
        }
    }

    /// Returns at most `bytes_max` of the content, and whether they were read without an error.
    pub(crate) fn decode(self, body: &[u8], bytes_max: usize) -> (Vec<u8>, bool) {
        let decoder: Box<dyn Read + '_> = match (self, body) {
            (Compression::Gzip, _) => Box::new(MultiGzDecoder::new(body)),
            // In a zlib header, the low four bits of the first byte are 8.
            (Compression::Deflate, [method, ..]) if method & 0x0f == 8 => {
                Box::new(ZlibDecoder::new(body))
            }
            // Some servers leave out zlib's header.
            (Compression::Deflate, _) => Box::new(DeflateDecoder::new(body)),
        };
        let mut content = Vec::new();
        let is_valid = decoder.take(bytes_max as u64).read_to_end(&mut content).is_ok();
        (content, is_valid)
    }
}
