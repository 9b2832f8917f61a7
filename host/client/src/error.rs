//! The error of publishing, cancelling and replacing.

/// Why a message was not published.
#[derive(Debug, thiserror::Error)]
pub enum PublishError {
    /// The message is invalid, or the database has already ended the transaction. The text gives
    /// the reason. Nothing was written.
    #[error("{0}")]
    Invalid(String),
    /// The database refused a statement. On PostgreSQL the transaction can then only be rolled
    /// back.
    #[error(transparent)]
    Database(#[from] sqlx::Error),
    /// The row that held the dedup key was deleted between insert and look-up, ten times in a row.
    #[error("dedup key {0:?} is taken and freed too fast")]
    DedupKeyUnsettled(String),
}

impl PublishError {
    /// The error for a transaction that has already ended. sqlx does not notice when the database
    /// ends a transaction, so its `Transaction` can outlive the real one.
    pub(crate) fn outside_transaction() -> Self {
        PublishError::Invalid(
            "no transaction is open: an earlier error or statement ended it, such as a deadlock; begin a new one and \
             repeat your writes"
                .into(),
        )
    }
}
