//! A secret from the configuration. If it comes from a file, it can be read again after a rotation.

use std::path::PathBuf;

use outboxd_base::input::{self, SETTINGS_BYTES_MAX};
use outboxd_base::redact;
use secrecy::{ExposeSecret, SecretString};

/// A secret that was written as `{ env = "…" }` or `{ file = "…" }`.
#[derive(Clone, Debug)]
pub struct SecretValue {
    pub value: SecretString,
    pub file: Option<PathBuf>,
}

impl SecretValue {
    pub fn expose(&self) -> &str {
        self.value.expose_secret()
    }

    /// Reads the file again, and returns whether the value has changed. A file that is missing or
    /// empty, as during a rotation, keeps its last value. Blocks.
    pub fn reread(&mut self) -> bool {
        // Opening a named pipe again would block until somebody writes to it.
        let file = self.file.as_ref().filter(|file| file.is_file());
        let text = file
            .and_then(|file| input::text_file(file, SETTINGS_BYTES_MAX).ok())
            .unwrap_or_default();
        let text = text.trim_end_matches(['\r', '\n']);
        if text.is_empty() || text == self.expose() {
            return false;
        }
        self.value = text.into();
        true
    }

    /// Keeps the value out of all logs and errors from now on.
    pub fn redact(&self) {
        redact::configure(confidential_parts(self.expose()));
    }
}

impl PartialEq for SecretValue {
    fn eq(&self, other: &Self) -> bool {
        self.file == other.file && self.expose() == other.expose()
    }
}

/// Returns the parts of a secret to redact. In a file with PEM blocks, only the private keys are
/// confidential. Redacting the other parts would mask words such as "private key" and "certificate"
/// in every error.
fn confidential_parts(text: &str) -> Vec<&str> {
    if !text.contains("-----BEGIN ") {
        return vec![text];
    }
    // Splitting a block gives its label, such as `BEGIN PRIVATE KEY`, followed by its content.
    let parts: Vec<&str> = text.split("-----").collect();
    let keys = parts
        .windows(2)
        .filter(|pair| pair[0].starts_with("BEGIN ") && pair[0].ends_with("PRIVATE KEY"));
    keys.map(|pair| pair[1]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_private_key_of_a_pem_file_is_confidential() {
        let block = |label: &str, body: &str| {
            format!("-----BEGIN {label}-----{body}-----END {label}-----\n")
        };
        let file = block("CERTIFICATE", "public") + &block("EC PRIVATE KEY", "hidden");

        assert_eq!(confidential_parts(&file), ["hidden"]);
        assert_eq!(confidential_parts("a-----token"), ["a-----token"]);
    }
}
