use std::sync::Arc;

use parking_lot::Mutex;
use secrecy::{ExposeSecret, SecretString};

/// Strikes the secrets that one call sent out of every text that comes back: a target that echoes a request's headers
/// would otherwise carry them into logs, error texts and the outbox table. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct Redactor(Arc<Mutex<Vec<SecretString>>>);

/// A shorter secret stays: it would strike out ordinary text. Bytes.
const BYTES_MIN: usize = 6;
const STRUCK_OUT: &str = "[secret]";

impl Redactor {
    /// Strikes out `secret` from now on.
    pub(crate) fn watch(&self, secret: &SecretString) {
        let mut watched = self.0.lock();
        let known = watched.iter().any(|other| other.expose_secret() == secret.expose_secret());
        if !known && secret.expose_secret().len() >= BYTES_MIN {
            watched.push(secret.clone());
        }
    }

    pub(crate) fn strike_out(&self, text: &str) -> String {
        let watched = self.0.lock();
        watched.iter().fold(text.to_string(), |text, secret| {
            let secret = secret.expose_secret();
            strike_out_ends(&text.replace(secret, STRUCK_OUT), secret)
        })
    }
}

/// Long texts are cut before they come here, perhaps amid a secret: the rest of it at either end goes too.
fn strike_out_ends(text: &str, secret: &str) -> String {
    let (text, mark) = text.strip_suffix('…').map_or((text, ""), |text| (text, "…"));
    let cuts = || (BYTES_MIN..secret.len()).rev().filter(|at| secret.is_char_boundary(*at));
    let (text, end) = match cuts().find_map(|at| text.strip_suffix(&secret[..at])) {
        Some(text) => (text, STRUCK_OUT),
        None => (text, ""),
    };
    let rests = || (1..=secret.len().saturating_sub(BYTES_MIN)).filter(|at| secret.is_char_boundary(*at));
    let (start, text) = match rests().find_map(|at| text.strip_prefix(&secret[at..])) {
        Some(text) => (STRUCK_OUT, text),
        None => ("", text),
    };
    format!("{start}{text}{end}{mark}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_echoed_secret_is_struck_out() {
        let redactor = Redactor::default();
        redactor.watch(&SecretString::from("s3cr3t-value"));

        assert_eq!(redactor.strike_out("authorization: Bearer s3cr3t-value!"), "authorization: Bearer [secret]!");
    }

    #[test]
    fn the_rest_of_a_cut_secret_is_struck_out_too() {
        let redactor = Redactor::default();
        redactor.watch(&SecretString::from("s3cr3t-value"));

        for (cut, shown) in [
            ("Bearer s3cr3t-valu", "Bearer [secret]"),
            ("Bearer s3cr3t…", "Bearer [secret]…"),
            ("3cr3t-value, and more", "[secret], and more"),
            ("-value", "[secret]"),
            ("a s3cr3t is none", "a s3cr3t is none"),
            ("s3cr", "s3cr"),
            ("", ""),
        ] {
            assert_eq!(redactor.strike_out(cut), shown);
        }
    }
}
