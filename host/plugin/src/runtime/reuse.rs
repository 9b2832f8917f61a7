//! How many messages an instance serves.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reuse {
    /// The manifest's `instances.reuse`. The guest may remember earlier messages.
    Configured(u32),
    /// The default of a built-in plugin that keeps nothing between calls.
    Stateless,
}

impl Reuse {
    /// Returns the most messages that one instance serves.
    pub(crate) fn messages(self) -> u32 {
        match self {
            Reuse::Configured(messages) => messages,
            Reuse::Stateless => 1000,
        }
    }
}
