//! Decides how a connection to PostgreSQL is protected: as libpq does it, and never weaker.

use super::parts::normalized;
use super::tls::{Authority, Tls, TlsMode};

/// libpq's environment variables about security, and the parameters that they are defaults for.
pub(super) const VARIABLES: [(&str, &str); 14] = [
    ("PGREQUIRESSL", "requiressl"),
    ("PGSSLMODE", "sslmode"),
    ("PGSSLROOTCERT", "sslrootcert"),
    ("PGSSLCERT", "sslcert"),
    ("PGSSLKEY", "sslkey"),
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

fn parse_mode(normalized: &str) -> Option<TlsMode> {
    Some(match normalized {
        "disable" => TlsMode::Disable,
        // With `allow`, our driver would never encrypt.
        "allow" | "prefer" => TlsMode::Prefer,
        "require" | "noverify" => TlsMode::Require,
        "verifyca" => TlsMode::VerifyCa,
        "verifyfull" => TlsMode::VerifyFull,
        _ => return None,
    })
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
pub(super) struct Security {
    /// `sslmode`.
    mode: Option<TlsMode>,
    /// The mode of a JDBC URL without `sslmode`.
    jdbc_mode: Option<TlsMode>,
    /// The weakest mode that the other parameters allow.
    mode_min: Option<TlsMode>,
    authority: Option<(Authority, Origin)>,
    certificate: Option<String>,
    key: Option<String>,
    pub requires_channel_binding: bool,
}

impl Security {
    /// Adds a parameter with its decoded value. Returns false if it is unknown, or asks for
    /// something that we can't do.
    pub fn add(&mut self, name: &str, value: &str, origin: Origin) -> bool {
        let word = normalized(value);
        let mut require = |mode| self.mode_min = self.mode_min.max(Some(mode));
        match (normalized(name).as_str(), word.as_str()) {
            ("sslmode", word) => {
                self.mode = parse_mode(word);
                // JDBC doesn't read libpq's variables.
                if origin == Origin::JdbcUrl {
                    self.jdbc_mode = self.mode;
                }
                return self.mode.is_some();
            }
            ("ssl", "true") if origin == Origin::JdbcUrl => {
                self.jdbc_mode.get_or_insert(TlsMode::VerifyFull);
            }
            ("sslfactory", "org.postgresql.ssl.nonvalidatingfactory") => {
                self.jdbc_mode = Some(TlsMode::Require);
            }
            ("ssl", "true" | "1" | "noverify" | "require")
            | ("requiressl", "1")
            | ("sslnegotiation", "direct") => require(TlsMode::Require),
            ("ssl", "verifyca") => require(TlsMode::VerifyCa),
            ("ssl", "verifyfull")
            | ("sslaccept", "strict")
            | ("rejectunauthorized" | "verify", "true" | "1") => require(TlsMode::VerifyFull),
            // The driver lacks channel binding. A verified server excludes the same attacker.
            ("channelbinding", "require") => {
                require(TlsMode::VerifyFull);
                self.requires_channel_binding = true;
            }
            ("sslrootcert" | "sslca" | "sslcert" | "sslkey" | "sslcrl", "") => {}
            ("sslrootcert", "system") => self.authority = Some((Authority::System, origin)),
            ("sslrootcert" | "sslca", _) => {
                self.authority = Some((Authority::File(value.into()), origin));
            }
            ("sslcert", _) => self.certificate = Some(value.into()),
            ("sslkey", _) => self.key = Some(value.into()),
            ("ssl", "false" | "0" | "disable" | "prefer")
            | ("requiressl", "0")
            | ("sslaccept", "acceptinvalidcerts")
            | ("channelbinding" | "gssencmode", "disable" | "prefer")
            | ("sslcertmode", "allow")
            | ("sslminprotocolversion", "tlsv1" | "tlsv1.1" | "tlsv1.2")
            | ("sslnegotiation", "postgres")
            | ("sslmaxprotocolversion" | "sslsni" | "sslcompression", _)
            | ("sslpassword" | "gsslib", _) => {}
            _ => return false,
        }
        true
    }

    /// `default_file` returns the path of a file in `~/.postgresql`, if that exists.
    pub fn tls(self, default_file: impl Fn(&str) -> Option<String>) -> Result<Tls, String> {
        let mode = self.mode.max(self.jdbc_mode).max(self.mode_min).unwrap_or_default();
        let is_optional = mode < TlsMode::Require;
        // While TLS is optional, libpq continues without it if a check fails. So an authority that
        // is only a default then protects nothing, and may be meant for another server.
        let authority = match self.authority {
            Some((Authority::File(_), Origin::Variable)) | None if is_optional => Authority::Public,
            Some((authority, _)) => authority,
            None => default_file("root.crt").map_or(Authority::Public, Authority::File),
        };
        if let (Authority::File(_), Some(file)) = (&authority, default_file("root.crl"))
            && mode != TlsMode::Disable
        {
            return Err(format!(
                "outboxd cannot check the revocation list {file:?}; run it with a HOME that has none"
            ));
        }
        let certificate = self.certificate.or_else(|| default_file("postgresql.crt"));
        let key = certificate.as_ref().and(self.key.or_else(|| default_file("postgresql.key")));
        Ok(Tls { mode, authority, certificate, key }.with_implied_checks())
    }
}
