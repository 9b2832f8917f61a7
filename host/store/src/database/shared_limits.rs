//! Implements [`OutboxLimits`] for all databases. Each operation is a single statement, so a relay
//! that freezes between two operations holds no lock.

use async_trait::async_trait;

use super::{Database, Reader, query};
use crate::text::Text;
use crate::{Feature, OutboxError, OutboxLimits, StoredLimit, privileges};

#[async_trait]
impl<D: Database> OutboxLimits for D {
    async fn read_limit(&self, name: &str) -> Result<StoredLimit, OutboxError> {
        let rows = self.rows_for(Reader::Attempt, query!(self.sql().read_limit, name)).await;
        let mut rows: Vec<(i64, Option<i64>, Option<Text>)> = with_advice(self, rows).await?;
        let (now_us, revision, state) =
            rows.pop().ok_or_else(|| OutboxError::unavailable("it did not return its time"))?;
        Ok(StoredLimit {
            revision: revision.unwrap_or(0),
            state: state.map(Into::into).unwrap_or_default(),
            now_us,
        })
    }

    async fn write_limit(
        &self,
        name: &str,
        revision: i64,
        state: &str,
    ) -> Result<bool, OutboxError> {
        // `read_limit` returns revision 0 for a limit that has no row yet.
        let write = match revision {
            0 => query!(self.sql().add_limit, name, state),
            _ => query!(self.sql().write_limit, name, state, revision),
        };
        Ok(with_advice(self, self.execute_for_attempt(write).await).await? > 0)
    }
}

/// Adds the missing `grant` to a privilege error. MySQL also reports a missing table as a missing
/// privilege, so the advice mentions the migration too.
async fn with_advice<T>(
    database: &impl Database,
    result: Result<T, OutboxError>,
) -> Result<T, OutboxError> {
    match result {
        Err(error) if error.is_missing_privilege() => {
            Err(match privileges::missing(database, Feature::SharedLimits).await {
                Ok(Some(grant)) => {
                    error.with_advice(format!("after \"outboxd migrate\", run: {grant};"))
                }
                _ => error,
            })
        }
        result => result,
    }
}
