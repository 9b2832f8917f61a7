//! Removes the white space between the tokens of JSON. Numbers, strings and the order of members
//! stay as they are.

pub fn compact(json: &[u8]) -> Vec<u8> {
    let mut compact = Vec::with_capacity(json.len());
    let mut is_in_string = false;
    let mut bytes = json.iter().copied();
    while let Some(byte) = bytes.next() {
        if is_in_string || !byte.is_ascii_whitespace() {
            compact.push(byte);
        }
        match byte {
            b'\\' => compact.extend(bytes.next()),
            b'"' => is_in_string = !is_in_string,
            _ => {}
        }
    }
    compact
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spaces_in_strings_stay() {
        assert_eq!(
            compact(br#" {"z": [1.50, "a\", b: \\"], "a b": {}}"#),
            br#"{"z":[1.50,"a\", b: \\"],"a b":{}}"#
        );
    }
}
