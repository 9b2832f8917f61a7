//! Why a version does not load.

/// An error for the operator, on one line.
#[derive(Debug)]
pub(crate) enum Rejection {
    /// It follows from the plugin's files and the relay's configuration.
    Lasting(String),
    /// It may have a cause that nothing watches, such as a missing privilege or a machine that is short of memory.
    Transient(String),
}

impl From<String> for Rejection {
    fn from(error: String) -> Self {
        Rejection::Lasting(error)
    }
}

impl From<Rejection> for String {
    fn from(rejection: Rejection) -> Self {
        let (Rejection::Lasting(error) | Rejection::Transient(error)) = rejection;
        error
    }
}
