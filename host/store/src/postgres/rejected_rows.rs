//! Handles rows that the database rejects, for example because of an application's constraint. One
//! such row would otherwise fail the claim or the settle of all messages in the same statement.
//!
//! Such a rejection has the cause `Refused`. `self.claims` and `self.settles` are the
//! connections for those two kinds of statement.

use outboxd_core::Lane;
use outboxd_core::due_bounds::Starts;
use sqlx::AssertSqlSafe;
use sqlx::postgres::PgRow;
use tracing::warn;

use super::Postgres;
use crate::change::Change;
use crate::delivery::Claimed;
use crate::key_rows::KeySearch;
use crate::{ClaimTerms, OutboxError};

impl Postgres {
    /// Runs a statement, and if it is rejected, repairs the table and retries. A row from before
    /// the table was adopted can violate the check constraint, which would block its topic and
    /// every message that is claimed with it.
    pub(super) async fn with_repair<T, F>(
        &self,
        statement: impl Fn() -> F,
    ) -> Result<T, OutboxError>
    where
        F: Future<Output = Result<T, OutboxError>>,
    {
        match statement().await {
            Err(error) if error.is_refused() => {
                self.refusals.log(
                    "the database rejected a claim; repairing messages that violate the table's check constraint",
                    &error,
                );
                let repair = AssertSqlSafe(self.sql.repair_rows.clone());
                let repairing = self
                    .claims
                    .run(move |connection| Box::pin(sqlx::query(repair).execute(connection)));
                repairing.await?;
                statement().await
            }
            result => result,
        }
    }

    /// Like [`Postgres::claim_lanes`], but if the database rejects the claim, this claims each
    /// topic separately and quarantines the messages that are rejected. A *lane* is one topic's
    /// part of the claim, and `starts` has the position from which each topic is read.
    pub(super) async fn claim_skipping_rejected(
        &self,
        lanes: &[Lane],
        terms: ClaimTerms,
        starts: &Starts,
    ) -> Result<Vec<PgRow>, OutboxError> {
        let all_lanes = self.with_repair(|| self.claim_lanes(lanes, terms, starts)).await;
        if !all_lanes.as_ref().is_err_and(OutboxError::is_refused) {
            return all_lanes;
        }
        let mut rows = Vec::new();
        for lane in lanes {
            let claimed = match self.claim_lanes(std::slice::from_ref(lane), terms, starts).await {
                Err(error) if error.is_refused() => {
                    self.quarantine_unclaimable(lane, error.message()).await.map(|()| Vec::new())
                }
                claimed => claimed,
            };
            // An error must not drop messages that are leased already.
            match claimed {
                Ok(more) => rows.extend(more),
                Err(error) if rows.is_empty() => return Err(error),
                Err(_) => break,
            }
        }
        Ok(rows)
    }

    /// Claims by key. If the database rejects that, it makes the keys' next messages pending,
    /// quarantines the pending ones that are rejected, and claims the others.
    pub(super) async fn claim_keys_skipping_rejected(
        &self,
        searches: &[KeySearch],
        terms: ClaimTerms,
    ) -> Result<Claimed, OutboxError> {
        let claim = async |searches: &[KeySearch]| {
            self.take_keys(self.plan_keys(searches, terms).await?, searches, terms).await
        };
        let error = match self.with_repair(|| claim(searches)).await {
            Err(error) if error.is_refused() => error,
            claimed => return claimed,
        };
        let searches = KeySearch::cautious(searches);
        let awaiting = self.plan_keys(&searches, terms).await?.without_leases();
        self.refusals.ignore_refusal(self.take_keys(awaiting, &searches, terms).await)?;
        for search in &searches {
            self.quarantine_unclaimable(&search.lane, error.message()).await?;
        }
        self.refusals.ignore_refusal(claim(&searches).await)
    }

    /// Dead-letters or delays the messages of a topic that cannot be claimed. They are only delayed
    /// if none of its messages can be claimed, since none is then at fault. The next claim takes
    /// the others.
    async fn quarantine_unclaimable(&self, lane: &Lane, error: &str) -> Result<(), OutboxError> {
        let topic = lane.topic.to_string();
        let sql = AssertSqlSafe(self.sql.quarantine_unclaimable.clone());
        warn!("a message of topic {topic:?} cannot be claimed and is set aside: {error}");
        let quarantining = self.claims.transact(move |connection| {
            Box::pin(async move {
                // The statement is a `do` block, which takes no parameters.
                let set_topic =
                    sqlx::query("select set_config('outboxd.suspected', $1, true)").bind(topic);
                set_topic.persistent(false).execute(&mut *connection).await?;
                sqlx::raw_sql(sql).execute(connection).await?;
                Ok(())
            })
        });
        match quarantining.await {
            Err(error) if error.is_refused() => {
                self.refusals.log(
                    "the database rejects both claiming a message and setting it aside; the message blocks its topic",
                    &error,
                );
                Ok(())
            }
            result => result,
        }
    }

    /// Rewrites changes after the table has rejected one, so that any table accepts them. Strings
    /// become ASCII that fits the column, and delivered messages are kept instead of deleted.
    pub(super) async fn simplify_changes(
        &self,
        changes: Vec<Change>,
        error: &str,
    ) -> Result<Vec<Change>, OutboxError> {
        let sql = AssertSqlSafe(self.sql.error_chars_max.clone());
        let chars_max: Option<i64> = self
            .settles
            .run(move |connection| Box::pin(sqlx::query_scalar(sql).fetch_one(connection)))
            .await?;
        let chars_max =
            chars_max.and_then(|chars| usize::try_from(chars).ok()).unwrap_or(usize::MAX);
        self.refusals.log(
            "the database rejected a result; it is saved as ASCII, and its message is kept",
            &error,
        );
        Ok(changes.into_iter().map(|change| change.sanitized(chars_max)).collect())
    }
}
