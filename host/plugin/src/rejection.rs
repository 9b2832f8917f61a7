//! Why a version does not load.

/// An error for the operator, on one line.
#[derive(Debug)]
pub(crate) enum Rejection {
    /// The cause is in the plugin's files or the relay's configuration, so a retry wouldn't help.
    Permanent(String),
    /// The cause may go away without any file changing, like a missing privilege or a shortage of
    /// memory. The load is retried later.
    Transient(String),
}

impl From<String> for Rejection {
    fn from(error: String) -> Self {
        Rejection::Permanent(error)
    }
}

impl From<Rejection> for String {
    fn from(rejection: Rejection) -> Self {
        let (Rejection::Permanent(error) | Rejection::Transient(error)) = rejection;
        error
    }
}
