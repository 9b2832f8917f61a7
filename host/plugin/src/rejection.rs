//! Why a version does not load.

pub(crate) const NO_HANDLER: &str =
    "it does not export a handler; write \"export function handle(message) { … }\"";

/// An error for the operator, on one line.
#[derive(Debug)]
pub(crate) enum Rejection {
    /// The cause is in the plugin's files or the relay's configuration, so a retry wouldn't help.
    Permanent(String),
    /// The cause may go away without any file changing, like a missing privilege or a shortage of
    /// memory. The load is retried later.
    Transient(String),
    /// A source file exports no handler, so it may not be meant as a plugin.
    NoHandler,
}

impl From<String> for Rejection {
    fn from(error: String) -> Self {
        Rejection::Permanent(error)
    }
}

impl From<Rejection> for String {
    fn from(rejection: Rejection) -> Self {
        match rejection {
            Rejection::Permanent(error) | Rejection::Transient(error) => error,
            Rejection::NoHandler => NO_HANDLER.into(),
        }
    }
}
