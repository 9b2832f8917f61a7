//! Claims messages in two round trips. The first locks and reads the due messages, and the second
//! leases them and commits.
//!
//! A claim has one *lane* per topic, which says how many messages to take from it. `starts` has the
//! position from which each topic is read, and `pick` says whether retries are taken too.

use async_trait::async_trait;
use outboxd_core::due_bounds::Starts;
use outboxd_core::failure::{Pick, Position};
use outboxd_core::{Lane, MessageId};
use tracing::warn;
use uuid::Uuid;

use super::key_slots::{Promoted, arrange_lanes, due_with_keys, from_position, has_slot, unhex};
use super::literal::{Sql, fill, list};
use super::session::{Session, server_error};
use super::{MySql, Statements};
use crate::claiming::{ClaimOperations, ClaimState, ClaimedMessage, split_by_key_limits};
use crate::delivery::Successors;
use crate::error::mysql_error;
use crate::key_slots::{ArrangeMode, window_size};
use crate::lookahead::Edge;
use crate::row::{ClaimRow, finish_claims, milliseconds};
use crate::{ClaimTerms, OutboxError};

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
                match send_and_catch_rejection(session).await? {
                    None => Ok(claims),
                    // The database has rejected at least one of the messages. Find out which.
                    Some(_rejection) => terms.lease_each(session, claims).await,
                }
            })
        });
        Ok(finish_claims(claims.await?, lanes, self.payload_max))
    }

    /// Gives the keys' free slots to their waiting messages, and holds their other due messages.
    async fn arrange(
        &self,
        lanes: &[Lane],
        mode: ArrangeMode,
        pick: Pick,
        starts: &Starts,
    ) -> Result<u64, OutboxError> {
        let free_from = self.claim_state.bounds_of(lanes);
        let lanes = lanes.to_vec();
        let starts = starts.clone();
        let arranged = self.claims.transact(move |session| {
            Box::pin(async move {
                arrange_lanes(session, &lanes, mode, pick, &starts, &free_from).await
            })
        });
        self.refusals.ignore_refusal(arranged.await)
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

/// Claims a settle's *successors*: the next messages of the ordered keys that it frees. They are
/// among the `promoted` messages, which have just been given their key's slot. It only queues their
/// leases, which the caller sends with its commit.
pub(super) async fn claim_successors(
    session: &mut Session<'_>,
    successors: &Successors,
    promoted: &Promoted,
    payload_max: u64,
) -> sqlx::Result<Vec<ClaimedMessage>> {
    // Only a first attempt that has never lost a lease can be a successor.
    let claim = ClaimTerms { lease: successors.lease, lapses_max: 0, pick: Pick::FirstAttempts };
    let terms = LeaseTerms { lease_id: successors.lease_id.0, claim, payload_max };
    let sql = session.sql;
    let columns = terms.columns(sql, LargeHeaders::Omitted);
    let lock_promoted = |lane: &Lane| {
        let ids = promoted.get(lane.topic.as_bytes()).filter(|ids| !ids.is_empty())?;
        Some(fill!(
            sql.claim_by_key,
            columns,
            lane.topic,
            list(ids),
            claim.lapses_max,
            has_slot(sql, lane)
        ))
    };
    let locks = Vec::from_iter(successors.lanes.iter().filter_map(lock_promoted));
    if locks.is_empty() {
        return Ok(Vec::new());
    }
    locks.into_iter().for_each(|lock| session.queue(lock));
    let rows: Vec<ClaimRow> = session.send().await?;
    let claims = Vec::from_iter(
        rows.into_iter()
            .filter(|row| row.is_first_attempt() && row.headers.is_some())
            .filter_map(|row| row.read().ok()),
    );
    terms.lease(session, &claims);
    Ok(finish_claims(claims, &successors.lanes, payload_max))
}

/// The values that all messages of a claim share.
#[derive(Clone, Copy)]
struct LeaseTerms {
    lease_id: Uuid,
    claim: ClaimTerms,
    payload_max: u64,
}

#[derive(PartialEq)]
enum LargeHeaders {
    Omitted,
    Read,
}

impl LeaseTerms {
    fn columns(self, sql: &Statements, headers: LargeHeaders) -> Sql {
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
        let (plain, by_key) = split_by_key_limits(lanes);
        let columns = self.columns(sql, LargeHeaders::Omitted);
        let ClaimTerms { lapses_max, pick, .. } = self.claim;
        let mut rows: Vec<ClaimRow> = Vec::new();
        // In a lane with per-key limits, first find the messages that have one of their key's
        // slots, and then lock them by ID.
        for lane in &by_key {
            let due = due_with_keys(
                session,
                lane,
                window_size(&by_key, ArrangeMode::Idle),
                lapses_max,
                pick,
                starts,
            )
            .await?;
            let with_slot: Vec<Uuid> =
                due.iter().filter(|message| message.has_turn).map(|message| message.id).collect();
            // Another relay may have locked some of these messages, so continue with the next ones
            // until the lane is full.
            let mut remaining = &with_slot[..];
            let rows_max = rows.len() + lane.slots as usize;
            while rows.len() < rows_max && !remaining.is_empty() {
                let room = rows_max - rows.len();
                let (next, later) = remaining.split_at(remaining.len().min(room));
                let lock = fill!(
                    sql.claim_by_key,
                    columns,
                    lane.topic,
                    list(next),
                    lapses_max,
                    has_slot(sql, lane)
                );
                rows.extend(session.rows(lock).await?);
                remaining = later;
            }
        }
        // The other lanes need one statement each, and share a round trip.
        for lane in plain {
            let only_first = self.claim.only_first();
            let start = from_position(sql, starts.of(&lane.topic));
            session.queue(fill!(
                sql.claim, columns, lane.topic, lane.slots, lapses_max, only_first, start
            ));
        }
        rows.extend(session.send().await?);
        // Of the messages with large headers, keep only the first, and read its headers now.
        let large = Vec::from_iter(rows.extract_if(.., |row| row.headers.is_none()));
        if let Some(first) = large.into_iter().next() {
            let columns = self.columns(sql, LargeHeaders::Read);
            let read = fill!(sql.read_claimed, columns, unhex(&first.id.0));
            let complete: Option<ClaimRow> = session.rows(read).await?.pop();
            rows.push(ClaimRow { headers: complete.and_then(|row| row.headers), ..first });
        }
        let undecodable = |error: OutboxError| sqlx::Error::Decode(error.to_string().into());
        rows.into_iter().map(|row| row.read().map_err(undecodable)).collect()
    }

    /// Queues the statement that leases these messages.
    fn lease(self, session: &mut Session<'_>, claims: &[ClaimedMessage]) {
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
    async fn lease_each(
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
        session.commit();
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
