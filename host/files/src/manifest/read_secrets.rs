//! Parses `grants.read_secrets`: the secrets whose values the plugin may read.
//!
//! It is read by itself, because [`super::Grants`] is released and cannot get another field.

use outboxd_base::toml_reader::Reader;

/// Returns the list of a manifest that has been parsed without an error.
pub fn read_secrets(manifest: &str) -> Vec<String> {
    Reader::parse("", manifest).map(|reader| read(&reader)).unwrap_or_default()
}

pub(super) fn read(reader: &Reader) -> Vec<String> {
    reader.section("grants").strings("read_secrets").unwrap_or_default()
}
