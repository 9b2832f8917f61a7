//! Reads files and streams with a size limit, since a wrong path can lead to a huge file or an
//! endless stream.

use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::Path;

/// The largest configuration file, secret or certificate. Bytes.
pub const SETTINGS_BYTES_MAX: u64 = 4 << 20;

/// Reads a whole file. If its size is above the limit, this fails without reading it.
pub fn file(file: File, bytes_max: u64) -> io::Result<Vec<u8>> {
    match file.metadata()?.len() {
        bytes if bytes > bytes_max => Err(too_large(&format!("{bytes} bytes"), bytes_max)),
        _ => stream(file, bytes_max),
    }
}

/// Reads a whole file as UTF-8.
pub fn text_file(path: impl AsRef<Path>, bytes_max: u64) -> io::Result<String> {
    text(file(File::open(path)?, bytes_max)?)
}

/// Reads a stream to its end. It asks for one byte more than the limit, to detect a longer one.
pub fn stream(stream: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    stream.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)?;
    check_size(bytes, bytes_max)
}

/// Reads the next line, without its line break. Returns `None` at the end of the stream.
pub fn line(stream: impl BufRead, bytes_max: u64) -> io::Result<Option<String>> {
    let mut bytes = Vec::new();
    // The line break has up to two bytes, which don't count toward the limit.
    if stream.take(bytes_max.saturating_add(2)).read_until(b'\n', &mut bytes)? == 0 {
        return Ok(None);
    }
    if bytes.pop_if(|last| *last == b'\n').is_some() {
        bytes.pop_if(|last| *last == b'\r');
    }
    text(check_size(bytes, bytes_max)?).map(Some)
}

/// Decodes bytes as UTF-8.
pub fn text(bytes: Vec<u8>) -> io::Result<String> {
    String::from_utf8(bytes)
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "it is not valid UTF-8"))
}

/// Removes a leading byte order mark. Some editors write one, but JSON does not allow it.
pub fn without_bom(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text)
}

fn check_size(bytes: Vec<u8>, bytes_max: u64) -> io::Result<Vec<u8>> {
    if bytes.len() as u64 > bytes_max {
        Err(too_large("too many bytes", bytes_max))
    } else {
        Ok(bytes)
    }
}

fn too_large(size: &str, bytes_max: u64) -> io::Error {
    let limit = if bytes_max.is_multiple_of(1 << 20) {
        format!("{} MiB", bytes_max >> 20)
    } else {
        bytes_max.to_string()
    };
    io::Error::new(
        io::ErrorKind::FileTooLarge,
        format!("it has {size}; at most {limit} can be read"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_may_fill_its_limit_with_either_line_break() {
        let mut lines = "abc\r\nabc\n\nabc".as_bytes();

        let read: Vec<_> = std::iter::from_fn(|| line(&mut lines, 3).unwrap()).collect();

        assert_eq!(read, ["abc", "abc", "", "abc"]);
        for long in ["abcd", "abcd\n", "abc\rd\n"] {
            assert_eq!(line(long.as_bytes(), 3).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
        }
    }
}
