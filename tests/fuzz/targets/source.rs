//! Source files and code sections.

use outboxd_files::fuzzing::{exports_handle, split_code};
use outboxd_files::with_code;

/// The bytes are read as a component with a code section, and as a source file.
pub fn try_one(bytes: &[u8]) {
    let (executable, code) = split_code(bytes);
    assert!(bytes.starts_with(&executable) && bytes.ends_with(&code));
    assert_eq!(split_code(&with_code(b"\0asm\x0d\0\x01\0", bytes)).1, bytes);

    let text = String::from_utf8_lossy(bytes);
    assert!(!exports_handle(&text) || (text.contains("export") && text.contains("handle")));
    assert!(
        exports_handle(&format!("{text}\nexport function handle() {{}}")),
        "other code hides a handler"
    );
}
