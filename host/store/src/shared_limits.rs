//! The rows through which relays share a named limit. The store doesn't interpret them.

use async_trait::async_trait;

use crate::OutboxError;

/// A limit's row. One that doesn't exist yet has revision 0 and an empty state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredLimit {
    pub revision: i64,
    pub state: String,
    /// The database's clock when the row was read. Microseconds since the epoch.
    pub now_us: i64,
}

#[async_trait]
pub trait OutboxLimits: Send + Sync {
    async fn read_limit(&self, name: &str) -> Result<StoredLimit, OutboxError>;

    /// A compare-and-swap: replaces the state and increments the revision, if the stored revision
    /// is still `revision`. Returns whether it did.
    async fn write_limit(
        &self,
        name: &str,
        revision: i64,
        state: &str,
    ) -> Result<bool, OutboxError>;
}
