//! How a connection to a database server is protected.

/// What a connection requires of the server, weakest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsMode {
    Disable,
    /// Encrypts if the server offers TLS.
    #[default]
    Prefer,
    Require,
    /// Verifies who issued the certificate, but not for which host.
    VerifyCa,
    VerifyFull,
}

/// The only issuers whose certificates are trusted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Authority {
    /// Mozilla's list.
    #[default]
    Public,
    /// The machine's list.
    System,
    /// The path of a PEM file.
    File(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    pub mode: TlsMode,
    pub authority: Authority,
    /// The paths of the client's PEM files.
    pub certificate: Option<String>,
    pub key: Option<String>,
}

impl Tls {
    /// Raises the mode to what the authority implies. Naming a file asks for a check. Anyone can
    /// get a certificate from a public authority, so there only the host name proves something.
    pub(super) fn with_implied_checks(self) -> Tls {
        let mode = match (&self.authority, self.mode) {
            (Authority::System, _) | (Authority::Public, TlsMode::VerifyCa) => TlsMode::VerifyFull,
            (Authority::File(_), TlsMode::Prefer | TlsMode::Require) => TlsMode::VerifyCa,
            (_, mode) => mode,
        };
        Tls { mode, ..self }
    }
}
