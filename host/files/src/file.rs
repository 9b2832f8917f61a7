//! Checks the name of a file in the plugin folder, and reads it without blocking on a pipe or a
//! device.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use outboxd_base::input;
use outboxd_base::platform::O_NONBLOCK;
use outboxd_core::TopicPattern;

/// The largest manifest that is read. Bytes.
pub const MANIFEST_BYTES_MAX: u64 = 1 << 20;
/// The largest component that is loaded. Bytes.
pub const COMPONENT_BYTES_MAX: u64 = 64 << 20;
const NAME_CHARS_MAX: usize = 100;

/// Checks a plugin's name, which is also a topic, a metric label and a word in log lines.
pub fn check_name(stem: &str) -> Result<(), String> {
    match TopicPattern::parse(stem) {
        Ok(TopicPattern::Exact(_)) => {}
        Ok(TopicPattern::Prefix(_)) => {
            return Err("its name ends with \"*\"; name topics in the manifest".into());
        }
        Err(why) => return Err(why),
    }
    if stem != valid_name(stem) {
        return Err(
            "a plugin's name has at most 100 characters, each of them a-z, A-Z, 0-9, \"-\", \"_\" or \".\"".into()
        );
    }
    Ok(())
}

/// Returns the closest name that a plugin may have: `crm (1)` becomes `crm--1-`.
pub fn valid_name(stem: &str) -> String {
    let is_allowed = |char: char| char.is_ascii_alphanumeric() || matches!(char, '-' | '_' | '.');
    stem.chars()
        .take(NAME_CHARS_MAX)
        .map(|char| if is_allowed(char) { char } else { '-' })
        .collect()
}

/// Fails unless the metadata belongs to a regular file.
pub fn require_regular(meta: Metadata) -> io::Result<Metadata> {
    if meta.is_file() { Ok(meta) } else { Err(io::Error::other("it is not a regular file")) }
}

/// Reads a regular file. Fails for any other kind of file, or if it is larger than `bytes_max`.
pub fn read_regular(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    input::file(open_regular(path)?, bytes_max)
}

pub(crate) fn open_regular(path: &Path) -> io::Result<File> {
    // The file may have been replaced by a pipe since it was listed, so open it without blocking
    // and check its type again.
    let file: File = fs::OpenOptions::new().read(true).custom_flags(O_NONBLOCK).open(path)?;
    require_regular(file.metadata()?)?;
    Ok(file)
}
