//! Claims messages in two round trips. The first locks and reads the due messages, and the second
//! leases them and commits. Claims by key are in `key_claim.rs`.
//!
//! A claim has one *lane* per topic, which says how many messages to take from it. `starts` has the
//! position from which each topic is read.

use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::due_bounds::Starts;
use outboxd_core::failure::Position;
use outboxd_core::{Lane, MessageId};
use tracing::warn;
use uuid::Uuid;

use super::key_claim::{KeyTransaction, Leasing};
use super::literal::{Sql, fill, list};
use super::session::{Session, server_error};
use super::{MySql, Statements};
use crate::claiming::{ClaimOperations, ClaimState, ClaimedMessage};
use crate::delivery::Claimed;
use crate::error::mysql_error;
use crate::key_rows::{KeySearch, parse_id};
use crate::lookahead::Edge;
use crate::row::{ClaimRow, finish_claims, milliseconds};
use crate::{ClaimTerms, OutboxError};

/// Another relay's claim locks more keys than it takes. So a claim that finds only locked keys
/// tries again after these delays, instead of leaving the messages until its next poll.
const DELAYS_FOR_LOCKED_KEYS: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(20)];

#[async_trait]
impl ClaimOperations for MySql {
    async fn lease_due(
        &self,
        lanes: &[Lane],
        claim: ClaimTerms,
        starts: &Starts,
    ) -> Result<Vec<ClaimedMessage>, OutboxError> {
        let terms = LeaseTerms { lease_id: Uuid::new_v4(), claim, payload_max: self.payload_max };
        let owned_lanes = lanes.to_vec();
        let starts = starts.clone();
        let idle_timeout = claim.lease.min(self.idle_timeout);
        let claims = self.claims.run(move |session| {
            Box::pin(async move {
                // If the relay freezes here, its locks must not last longer than a lease would.
                session.begin(idle_timeout);
                let claims = terms.lock(session, &owned_lanes, &starts).await?;
                terms.lease(session, &claims);
                session.commit();
                if send_and_catch_rejection(session).await?.is_none() {
                    return Ok(claims);
                }
                // The database has rejected at least one of the messages. Find out which.
                let leased = terms.lease_each(session, claims).await?;
                session.commit();
                Ok(leased)
            })
        });
        Ok(finish_claims(claims.await?, lanes, self.payload_max))
    }

    async fn claim_keys(
        &self,
        searches: &[KeySearch],
        terms: ClaimTerms,
    ) -> Result<Claimed, OutboxError> {
        match self.claim_keys_leasing(searches.to_vec(), terms, Leasing::Together).await {
            Err(error) if error.is_refused() => {
                let cautious = KeySearch::cautious(searches);
                let claimed = self.claim_keys_leasing(cautious, terms, Leasing::OneByOne).await;
                self.refusals.ignore_refusal(claimed)
            }
            claimed => claimed,
        }
    }

    /// Returns the position of the due message that `edge` names, for example the 500th from the
    /// end. A claim can start there to reach the keys behind a backlog.
    async fn window_start(
        &self,
        topic: &str,
        start: Position,
        edge: Edge,
    ) -> Result<Option<Position>, OutboxError> {
        let (direction, offset) = edge.order();
        let start = from_position(&self.sql, start);
        let mut found: Vec<(i64, Uuid)> = self
            .claims
            .rows(fill!(self.sql.window_start, topic, start, offset, fill!(direction)))
            .await?;
        Ok(found.pop().map(|(due_us, id)| Position { due_us, id: MessageId(id) }))
    }

    fn state(&self) -> &ClaimState {
        &self.claim_state
    }
}

impl MySql {
    async fn claim_keys_leasing(
        &self,
        searches: Vec<KeySearch>,
        claim: ClaimTerms,
        leasing: Leasing,
    ) -> Result<Claimed, OutboxError> {
        let terms = LeaseTerms { lease_id: Uuid::new_v4(), claim, payload_max: self.payload_max };
        let idle_timeout = claim.lease.min(self.idle_timeout);
        let mut delays = DELAYS_FOR_LOCKED_KEYS.into_iter();
        loop {
            let searches = searches.clone();
            let transaction = self.claims.run(move |session| {
                Box::pin(async move {
                    session.begin(idle_timeout);
                    let claimed = KeyTransaction::claim(session, &searches, terms, leasing).await?;
                    session.commit();
                    Ok(claimed)
                })
            });
            let (claimed, has_skipped_keys) = transaction.await?;
            match delays.next() {
                Some(delay) if has_skipped_keys && claimed.claims.is_empty() && !claimed.more => {
                    tokio::time::sleep(delay).await;
                }
                _ => return Ok(claimed),
            }
        }
    }
}

/// Returns the condition that a message is at or after `position` in the queue.
pub(super) fn from_position(sql: &Statements, position: Position) -> Sql {
    let is_start_of_topic = position.due_us <= 0;
    if is_start_of_topic {
        fill!("true")
    } else {
        fill!(sql.is_from_position, position.due_us, position.id.0)
    }
}

pub(super) fn read_claims(rows: Vec<ClaimRow>) -> sqlx::Result<Vec<ClaimedMessage>> {
    let undecodable = |error: OutboxError| sqlx::Error::Decode(error.to_string().into());
    rows.into_iter().map(|row| row.read().map_err(undecodable)).collect()
}

/// The values that all messages of a claim share.
#[derive(Clone, Copy)]
pub(super) struct LeaseTerms {
    lease_id: Uuid,
    pub(super) claim: ClaimTerms,
    pub(super) payload_max: u64,
}

#[derive(PartialEq)]
pub(super) enum LargeHeaders {
    Omitted,
    Read,
}

impl LeaseTerms {
    pub(super) fn columns(self, sql: &Statements, headers: LargeHeaders) -> Sql {
        fill!(sql.claimed_columns, self.lease_id, self.payload_max, headers == LargeHeaders::Read)
    }

    /// Locks the messages that may start.
    async fn lock(
        self,
        session: &mut Session<'_>,
        lanes: &[Lane],
        starts: &Starts,
    ) -> sqlx::Result<Vec<ClaimedMessage>> {
        let sql = session.sql;
        let columns = self.columns(sql, LargeHeaders::Omitted);
        let lapses_max = self.claim.lapses_max;
        // The lanes need one statement each, and share a round trip.
        for lane in lanes {
            let only_first = self.claim.only_first();
            let start = from_position(sql, starts.of(&lane.topic));
            session.queue(fill!(
                sql.claim, columns, lane.topic, lane.slots, lapses_max, only_first, start
            ));
        }
        let mut rows: Vec<ClaimRow> = session.send().await?;
        // Of the messages with large headers, keep only the first, and read its headers now.
        let large = Vec::from_iter(rows.extract_if(.., |row| row.headers.is_none()));
        if let Some(first) = large.into_iter().next() {
            let columns = self.columns(sql, LargeHeaders::Read);
            let read = fill!(sql.read_claimed, columns, parse_id(&first.id.0).map(|id| id.0));
            let complete: Option<ClaimRow> = session.rows(read).await?.pop();
            rows.push(ClaimRow { headers: complete.and_then(|row| row.headers), ..first });
        }
        read_claims(rows)
    }

    /// Queues the statement that leases these messages.
    pub(super) fn lease(self, session: &mut Session<'_>, claims: &[ClaimedMessage]) {
        if !claims.is_empty() {
            let ids = list(claims.iter().map(|(claim, _)| claim.message.id.0));
            session.queue(fill!(
                session.sql.lease,
                ids,
                self.lease_id,
                milliseconds(self.claim.lease)
            ));
        }
    }

    /// Leases messages one by one. Those that an application's constraint or trigger rejects are
    /// *quarantined*: they become dead letters or are delayed, so that claims can get past them.
    pub(super) async fn lease_each(
        self,
        session: &mut Session<'_>,
        claims: Vec<ClaimedMessage>,
    ) -> sqlx::Result<Vec<ClaimedMessage>> {
        let mut leased = Vec::new();
        let mut refused = Vec::new();
        for claim in claims {
            self.lease(session, std::slice::from_ref(&claim));
            match send_and_catch_rejection(session).await? {
                None => leased.push(claim),
                Some(error) => refused.push((claim.0.message, error)),
            }
        }
        if let Some((message, error)) = refused.first() {
            warn!(
                "a message of topic {:?} cannot be claimed and is set aside: {error}",
                message.topic
            );
        }
        for (message, error) in refused {
            // If no message of the topic could be leased, this one is not the cause. It is then
            // only delayed, instead of becoming a dead letter.
            let is_at_fault = leased.iter().any(|(claim, _)| claim.message.topic == message.topic);
            session.queue(fill!(
                session.sql.quarantine_unclaimable,
                message.id.0,
                error,
                is_at_fault
            ));
            // A message that can't even be quarantined stays due.
            send_and_catch_rejection(session).await?;
        }
        Ok(leased)
    }
}

/// Sends the queued statements. If a row is rejected, this returns the server's message and leaves
/// the transaction open.
async fn send_and_catch_rejection(session: &mut Session<'_>) -> sqlx::Result<Option<String>> {
    let Err(error) = session.send::<()>().await else { return Ok(None) };
    match server_error(&error).map(mysql_error) {
        Some(refusal) if refusal.is_refused() => Ok(Some(refusal.reason())),
        _ => Err(error),
    }
}
