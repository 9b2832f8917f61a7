//! Decides how a connection to PostgreSQL is protected, so that it is never weaker than libpq's.
//!
//! Our driver always trusts the public certificate authorities too. Checking only the authority
//! would accept anyone's certificate, so whatever asks for a check gets `verify-full`.

use super::parts::normalized;

/// libpq's environment variables about security, and the parameters that they are defaults for.
pub(super) const VARIABLES: [(&str, &str); 12] = [
    ("PGREQUIRESSL", "requiressl"),
    ("PGSSLMODE", "sslmode"),
    ("PGSSLROOTCERT", "sslrootcert"),
    ("PGSSLCERTMODE", "sslcertmode"),
    ("PGSSLCRL", "sslcrl"),
    ("PGSSLCRLDIR", "sslcrldir"),
    ("PGSSLMINPROTOCOLVERSION", "ssl_min_protocol_version"),
    ("PGCHANNELBINDING", "channel_binding"),
    ("PGREQUIREAUTH", "require_auth"),
    ("PGREQUIREPEER", "requirepeer"),
    ("PGGSSENCMODE", "gssencmode"),
    ("PGSERVICE", "service"),
];

/// The values of `sslmode` that we use, weakest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Mode {
    Disable,
    Prefer,
    Require,
    VerifyFull,
}

impl Mode {
    fn parse(normalized: &str) -> Option<Mode> {
        Some(match normalized {
            "disable" => Mode::Disable,
            // With `allow`, our driver would never encrypt.
            "allow" | "prefer" => Mode::Prefer,
            "require" | "noverify" => Mode::Require,
            "verifyca" | "verifyfull" => Mode::VerifyFull,
            _ => return None,
        })
    }
}

/// Where a parameter was set.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Variable,
    Url,
    /// JDBC's `ssl=true` is stricter than that of other drivers.
    JdbcUrl,
}

/// What the parameters about security ask for.
#[derive(Default)]
pub(super) struct Security<'a> {
    /// `sslmode`.
    mode: Option<Mode>,
    /// The weakest mode that the other parameters allow.
    mode_min: Option<Mode>,
    /// `sslrootcert`. The driver reads it from a variable by itself.
    authority: Option<(&'a str, Origin)>,
}

impl<'a> Security<'a> {
    /// Adds a parameter. Returns false if it is unknown, or asks for something that we can't do.
    pub fn add(&mut self, name: &str, value: &'a str, origin: Origin) -> bool {
        let word = normalized(value);
        let implied = match (normalized(name).as_str(), word.as_str()) {
            ("sslmode", word) => {
                self.mode = Mode::parse(word);
                return self.mode.is_some();
            }
            ("ssl", "true") if origin == Origin::JdbcUrl => Mode::VerifyFull,
            ("ssl", "true" | "1" | "noverify" | "require") | ("requiressl", "1") => Mode::Require,
            ("ssl", "verifyca" | "verifyfull") | ("sslaccept", "strict") => Mode::VerifyFull,
            // The driver lacks channel binding. A verified server excludes the same attacker.
            ("sslrootcert", "system") | ("channelbinding", "require") => Mode::VerifyFull,
            ("sslrootcert" | "sslca", _) => {
                self.authority = Some((value, origin));
                return true;
            }
            ("ssl", "false" | "0" | "disable" | "prefer")
            | ("requiressl", "0")
            | ("sslaccept", "acceptinvalidcerts")
            | ("channelbinding" | "gssencmode", "disable" | "prefer")
            | ("sslcertmode", "allow")
            | ("sslsni", "1")
            | ("sslminprotocolversion", "tlsv1" | "tlsv1.1" | "tlsv1.2")
            | ("sslmaxprotocolversion", "tlsv1.3")
            | ("sslnegotiation", "postgres")
            | ("sslcompression", _) => return true,
            ("sslnegotiation", "direct") => Mode::Require,
            _ => return false,
        };
        self.mode_min = self.mode_min.max(Some(implied));
        true
    }

    /// Returns the parameters for our driver. `default_file` returns the path of a file in
    /// `~/.postgresql`, if that exists.
    pub fn driver_parameters(
        &self,
        default_file: impl Fn(&str) -> Option<String>,
    ) -> Result<Vec<String>, String> {
        let mut mode = self.mode.max(self.mode_min);
        let requires_tls = mode >= Some(Mode::Require);
        let authority = match self.authority {
            Some((_, Origin::Variable)) => None,
            Some((file, _)) => Some(file.to_owned()),
            None if requires_tls => default_file("root.crt"),
            None => None,
        };
        // As in libpq, `require` verifies the server if there is an authority. So does a URL that
        // names one, unless it disables TLS.
        let has_authority = authority.is_some() || (requires_tls && self.authority.is_some());
        if has_authority && mode != Some(Mode::Disable) {
            mode = Some(Mode::VerifyFull);
            if let Some(file) = default_file("root.crl") {
                return Err(format!(
                    "outboxd cannot check the revocation list {file:?}; run it with a HOME that has none"
                ));
            }
        }
        let mode = mode.map(|mode| ["disable", "prefer", "require", "verify-full"][mode as usize]);
        let authority = authority.map(|file| format!("sslrootcert={file}"));
        Ok(authority.into_iter().chain(mode.map(|mode| format!("sslmode={mode}"))).collect())
    }
}
