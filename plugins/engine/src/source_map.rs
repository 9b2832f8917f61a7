//! Reduces the `mappings` of a source map to the table that `runtime/source_maps.ts` searches.

/// The source index of generated code that has no source.
const NO_SOURCE: i64 = -1;

/// Returns rows of four little-endian `i32`, all counted from zero: line and column in the bundle,
/// source, and line in the source. `libraries` has a nonzero byte for each source whose lines are
/// left out, which keeps the table small. Returns `None` if the mappings are invalid.
pub fn table(mappings: &str, libraries: &[u8]) -> Option<Vec<u8>> {
    let mut table = Vec::new();
    let mut source = 0;
    let mut source_line = 0;
    let mut last = None;
    for (line, segments) in (0..).zip(mappings.split(';')) {
        let mut column = 0;
        for segment in segments.split(',').filter(|segment| !segment.is_empty()) {
            let mut digits = segment.bytes();
            column += read_vlq(&mut digits)?;
            let origin = if digits.len() == 0 {
                (NO_SOURCE, 0)
            } else {
                source += read_vlq(&mut digits)?;
                source_line += read_vlq(&mut digits)?;
                let is_library = *libraries.get(usize::try_from(source).ok()?)? != 0;
                (source, if is_library { 0 } else { source_line })
            };
            if last.replace(origin) != Some(origin) {
                for value in [line, column, origin.0, origin.1] {
                    table.extend(i32::try_from(value).ok()?.to_le_bytes());
                }
            }
        }
    }
    Some(table)
}

/// Reads a variable-length number in base 64, whose lowest bit is the sign.
fn read_vlq(digits: &mut impl Iterator<Item = u8>) -> Option<i64> {
    let mut value = 0;
    for shift in (0..35).step_by(5) {
        let digit = i64::from(match digits.next()? {
            letter @ b'A'..=b'Z' => letter - b'A',
            letter @ b'a'..=b'z' => letter - b'a' + 26,
            letter @ b'0'..=b'9' => letter - b'0' + 52,
            b'+' => 62,
            b'/' => 63,
            _ => return None,
        });
        value |= (digit & 31) << shift;
        if digit < 32 {
            return Some(if value & 1 == 0 { value >> 1 } else { -(value >> 1) });
        }
    }
    None
}
