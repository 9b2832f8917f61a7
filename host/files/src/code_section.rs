//! Appends and splits off the WebAssembly custom section `outboxd:code`.
//!
//! A plugin in an interpreted language is a component that contains the interpreter, followed by
//! this section with the handler's code. It is always the last section. Everything before it is
//! compiled and cached separately, so changing the code needs no new compilation.

use bytes::Bytes;

/// The first bytes of every WebAssembly component.
const HEADER: &[u8] = b"\0asm\x0d\0\x01\0";
/// The section ID of a custom section.
const CUSTOM_SECTION_ID: u8 = 0;
const NAME: &[u8] = b"outboxd:code";

/// Returns `component` with `code` appended.
pub fn with_code(component: &[u8], code: &[u8]) -> Vec<u8> {
    let payload = [&leb128(NAME.len()), NAME, code].concat();
    [component, &[CUSTOM_SECTION_ID], &leb128(payload.len()), &payload].concat()
}

/// Returns the component without its code section, and the code. If there is no well-formed code
/// section, it returns all the bytes and empty code.
pub(crate) fn split(component: &Bytes) -> (Bytes, Bytes) {
    match find(component) {
        Some((start, code)) => (component.slice(..start), component.slice_ref(code)),
        None => (component.clone(), Bytes::new()),
    }
}

/// Returns the offset of the code section, and the code.
fn find(component: &[u8]) -> Option<(usize, &[u8])> {
    let mut rest = component.strip_prefix(HEADER)?;
    loop {
        let start = component.len() - rest.len();
        // A section is an ID byte, a length and a payload. The payload of a custom section starts
        // with its name.
        let (id, section) = rest.split_first()?;
        let (payload, after) = length_prefixed(section)?;
        let is_last_section = after.is_empty();
        if is_last_section {
            let (name, code) = length_prefixed(payload)?;
            return (*id == CUSTOM_SECTION_ID && name == NAME).then_some((start, code));
        }
        rest = after;
    }
}

/// Reads a LEB128 length, and returns that many of the following bytes, and the rest.
fn length_prefixed(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    // Each byte holds seven bits, the lowest first. Its top bit is set if another byte follows. A
    // 32-bit length takes at most five bytes.
    let digits = bytes.iter().take(5).position(|byte| byte & 0x80 == 0)? + 1;
    let length = bytes[..digits]
        .iter()
        .rev()
        .fold(0, |length: u64, byte| length << 7 | u64::from(byte & 0x7f));
    bytes[digits..].split_at_checked(usize::try_from(length).ok()?)
}

fn leb128(mut number: usize) -> Vec<u8> {
    let mut bytes = vec![];
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMPONENT: &[u8] = b"\0asm\x0d\0\x01\0\0\x03\x01ab";

    #[test]
    fn appended_code_is_found_again() {
        for length in [0, 1, 114, 115, 70_000] {
            let code = vec![7; length];

            assert_eq!(
                split(&with_code(COMPONENT, &code).into()),
                (Bytes::from(COMPONENT), Bytes::from(code))
            );
        }
    }

    #[test]
    fn only_a_complete_last_section_is_code() {
        let complete = with_code(COMPONENT, b"code");
        let truncated = (0..complete.len()).map(|end| complete[..end].to_vec());

        for bytes in truncated.chain([[&complete[..], b"\0\x03\x01ab"].concat()]).map(Bytes::from) {
            assert_eq!(split(&bytes), (bytes, Bytes::new()));
        }
    }
}
