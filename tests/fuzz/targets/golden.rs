//! The parser of a plugin's test cases.

use outboxd_plugin::TestCase;

use crate::assert_readable;

pub fn try_one(text: &str) {
    if let Err(error) = TestCase::parse(text) {
        assert_readable(&error);
    }
}
