//! How many messages an instance serves.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reuse {
    /// `instances.reuse`. The guest may remember earlier messages.
    AsAsked(u32),
    /// The default of a built-in plugin that keeps nothing between calls.
    Stateless,
}

impl Reuse {
    pub(crate) fn messages(self) -> u32 {
        match self {
            Reuse::AsAsked(messages) => messages,
            Reuse::Stateless => 1000,
        }
    }
}
