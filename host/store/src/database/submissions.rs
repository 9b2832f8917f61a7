//! Implements [`OutboxSubmissions`] for all databases.
//!
//! Submissions are markers (see `deploys.rs`), because every relay's role may write those, unlike
//! the audit log. Each key ends in a full stop, so none looks like a cancellation.

use async_trait::async_trait;
use uuid::Uuid;

use super::{Database, query};
use crate::text::Text;
use crate::{OutboxError, OutboxSubmissions, Submission};

/// The prefix for a submission. Its ID follows.
const BEGUN: &str = "this form was submitted: ";

/// The prefix for a part of a result. The submission's ID, the part's number and the part follow.
const RESULT: &str = "this form had this result: ";

/// With its prefix, a part of this size fits into a key on MySQL.
const PART_BYTES_MAX: usize = 900;

#[async_trait]
impl<D: Database> OutboxSubmissions for D {
    async fn begin_submission(&self, id: Uuid) -> Result<bool, OutboxError> {
        Ok(self.execute(query!(self.sql().add_marker, format!("{BEGUN}{id}."))).await? > 0)
    }

    async fn finish_submission(&self, id: Uuid, mut result: &str) -> Result<(), OutboxError> {
        let mut parts = Vec::new();
        while !result.is_empty() {
            let (part, rest) = result.split_at(result.floor_char_boundary(PART_BYTES_MAX));
            let key = format!("{RESULT}{id} {:06} {part}.", parts.len());
            parts.push(query!(self.sql().add_marker, key));
            result = rest;
        }
        self.transaction(None, parts).await?;
        Ok(())
    }

    async fn submission(&self, id: Uuid) -> Result<Option<Submission>, OutboxError> {
        let mut parts = read(self, &format!("{RESULT}{id} ")).await?;
        if parts.is_empty() {
            let has_begun = !read(self, &format!("{BEGUN}{id}")).await?.is_empty();
            return Ok(has_begun.then_some(Submission::Begun));
        }
        parts.sort();
        let result = parts.iter().filter_map(|part| Some(part.split_once(' ')?.1)).collect();
        Ok(Some(Submission::Finished { result }))
    }

    async fn delete_submission(&self, id: Uuid) -> Result<(), OutboxError> {
        let keep_none = "";
        // The result goes first, so that `submissions` still finds what an error leaves behind.
        for prefix in [RESULT, BEGUN] {
            self.execute(query!(self.sql().delete_markers, format!("{prefix}{id}"), keep_none))
                .await?;
        }
        Ok(())
    }

    async fn submissions(&self) -> Result<Vec<Uuid>, OutboxError> {
        Ok(read(self, BEGUN).await?.iter().filter_map(|id| id.parse().ok()).collect())
    }

    async fn now_ms(&self) -> Result<i64, OutboxError> {
        let no_marker = format!("{BEGUN}never");
        let rows: Vec<(i64, Option<Text>)> =
            self.rows(query!(self.sql().list_markers_with_time, no_marker)).await?;
        Ok(rows.first().ok_or(sqlx::Error::RowNotFound)?.0)
    }
}

/// Returns what the markers with this prefix have between it and their full stop.
async fn read(database: &impl Database, prefix: &str) -> Result<Vec<String>, OutboxError> {
    let keys: Vec<(Text,)> = database.rows(query!(database.sql().list_markers, prefix)).await?;
    let data = keys.iter().filter_map(|(key,)| key.0.strip_prefix(prefix)?.strip_suffix('.'));
    Ok(data.map(str::to_owned).collect())
}
