//! Keeps generated documentation in sync with the code.

use crate::repository;

/// Fails unless the file at `path`, relative to the repository, contains `expected`. With
/// `OUTBOXD_UPDATE_DOCS=1`, rewrites the file instead.
#[track_caller]
pub fn assert_up_to_date(path: &str, expected: &str) {
    let file = repository().join(path);
    if std::env::var_os("OUTBOXD_UPDATE_DOCS").is_some_and(|value| value == "1") {
        return std::fs::write(file, expected).expect("the file is writable");
    }
    let actual = std::fs::read_to_string(file).unwrap_or_default();
    assert!(
        actual == expected,
        "{path} is stale; run this test with OUTBOXD_UPDATE_DOCS=1 and commit the result"
    );
}
