//! Quick scans that tell whether some JSON needs a slow path of the runtime. Most needs none.

use rquickjs::{Object, Result, Value};

use crate::values;

/// A shorter number has at most 15 digits, which a double always keeps.
const LONG_NUMBER_BYTES_MIN: usize = 16;
const SAFE_INTEGER_MAX: u64 = (1 << 53) - 1;

pub fn define(host: &Object<'_>) -> Result<()> {
    values::define(host, "mayLackContent", may_lack_content)?;
    values::define(host, "mayRound", may_round)?;
    values::define(host, "mayHaveNonFinite", has_non_finite)
}

/// Returns whether JSON contains `{}` or `{"0":`, which is what `JSON.stringify` makes of a `Map`
/// or of bytes.
fn may_lack_content(json: rquickjs::String<'_>) -> Result<bool> {
    let json = json.to_cstring()?;
    let mut objects = json.as_bytes().split(|byte| *byte == b'{').skip(1);
    Ok(objects.any(|object| object.starts_with(b"}") || object.starts_with(b"\"0\":")))
}

/// Returns whether valid JSON has a long number that a double wouldn't write back the same.
fn may_round(json: rquickjs::String<'_>) -> Result<bool> {
    let json = json.to_cstring()?;
    let json = json.as_bytes();
    let mut at = 0;
    while let Some(byte) = json.get(at) {
        let start = at;
        at += 1;
        if *byte == b'"' {
            while let Some(byte) = json.get(at) {
                at += if *byte == b'\\' { 2 } else { 1 };
                if *byte == b'"' {
                    break;
                }
            }
        } else if byte.is_ascii_digit() {
            while matches!(json.get(at), Some(b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-')) {
                at += 1;
            }
            if at - start >= LONG_NUMBER_BYTES_MIN && !is_kept(&json[start..at]) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Returns whether a double keeps all digits of a number without a sign.
fn is_kept(number: &[u8]) -> bool {
    let text = str::from_utf8(number).unwrap_or_default();
    if number.iter().all(u8::is_ascii_digit) {
        return text.parse().is_ok_and(|integer: u64| integer <= SAFE_INTEGER_MAX);
    }
    text.parse().is_ok_and(|double: f64| double.to_string() == text)
}

/// Returns whether a value contains NaN or an infinity. `JSON.stringify` must have accepted it, so
/// only what is behind a `toJSON` can be circular.
fn has_non_finite(value: Value<'_>) -> Result<bool> {
    let mut pending = vec![value];
    while let Some(value) = pending.pop() {
        if value.as_float().is_some_and(|number| !number.is_finite()) {
            return Ok(true);
        }
        if let Some(object) = value.as_object()
            && !value.is_function()
            && !object.contains_key("toJSON")?
        {
            for inner in object.values() {
                pending.push(inner?);
            }
        }
    }
    Ok(false)
}
