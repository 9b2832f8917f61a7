//! Claims in two round trips: one locks and reads due messages, the other leases them and commits.

use async_trait::async_trait;
use outboxd_core::due_bounds::Starts;
use outboxd_core::failure::{Pick, Position};
use outboxd_core::{Lane, MessageId};
use tracing::warn;
use uuid::Uuid;

use super::MySql;
use super::literal::{fill, list};
use super::session::{Session, answer};
use super::turns::{Promoted, arrange_lanes, due_with_keys, has_slot, start};
use crate::claiming::{ClaimState, Claims, Taken, by_kind};
use crate::delivery::Successors;
use crate::error::mysql_error;
use crate::lookahead::Edge;
use crate::row::{ClaimRow, milliseconds, of_lanes};
use crate::turns::{ArrangeMode, window};
use crate::{ClaimTerms, StoreError};

#[async_trait]
impl Claims for MySql {
    async fn take(&self, lanes: &[Lane], claim: ClaimTerms, starts: &Starts) -> Result<Vec<Taken>, StoreError> {
        let terms = Terms { lease_id: Uuid::new_v4(), claim, payload_max: self.payload_max };
        let (asked, starts, silence_max) = (lanes.to_vec(), starts.clone(), claim.lease.min(self.silence_max));
        let claims = self.claims.run(move |session| {
            Box::pin(async move {
                session.begin(silence_max);
                let claims = terms.lock(session, &asked, &starts).await?;
                terms.lease(session, &claims);
                session.commit();
                match refusal(session).await? {
                    None => Ok(claims),
                    Some(_) => terms.lease_each(session, claims).await,
                }
            })
        });
        Ok(of_lanes(claims.await?, lanes, self.payload_max))
    }

    async fn arrange(&self, lanes: &[Lane], mode: ArrangeMode, pick: Pick, starts: &Starts) -> Result<u64, StoreError> {
        let (free_from, lanes, starts) = (self.claim_state.bounds_of(lanes), lanes.to_vec(), starts.clone());
        let arranged = self.claims.transact(move |session| {
            Box::pin(async move { arrange_lanes(session, &lanes, mode, pick, &starts, &free_from).await })
        });
        self.refusals.ignore_refusal(arranged.await)
    }

    async fn window_start(&self, topic: &str, start: Position, edge: Edge) -> Result<Option<Position>, StoreError> {
        let ((direction, offset), start) = (edge.order(), self::start(&self.sql, start));
        let mut found: Vec<(i64, Uuid)> =
            self.claims.rows(fill!(self.sql.window_start, topic, start, offset, fill!(direction))).await?;
        Ok(found.pop().map(|(due_us, id)| Position { due_us, id: MessageId(id) }))
    }

    fn state(&self) -> &ClaimState {
        &self.claim_state
    }
}

/// Queues the leases of the successors among the `promoted` messages, and returns them.
pub(super) async fn claim_successors(
    session: &mut Session<'_>,
    successors: &Successors,
    promoted: &Promoted,
    payload_max: u64,
) -> sqlx::Result<Vec<Taken>> {
    let claim = ClaimTerms { lease: successors.lease, lapses_max: 0, pick: Pick::FirstAttempts };
    let terms = Terms { lease_id: successors.lease_id.0, claim, payload_max };
    let sql = session.sql;
    let columns = fill!(sql.claimed_columns, terms.lease_id, payload_max);
    let of_lane = |lane: &Lane| {
        let ids = promoted.get(lane.topic.as_bytes()).filter(|ids| !ids.is_empty())?;
        Some(fill!(sql.claim_by_key, columns, lane.topic, list(ids), claim.lapses_max, has_slot(sql, lane)))
    };
    let reads = Vec::from_iter(successors.lanes.iter().filter_map(of_lane));
    if reads.is_empty() {
        return Ok(Vec::new());
    }
    reads.into_iter().for_each(|read| session.queue(read));
    let rows: Vec<ClaimRow> = session.send().await?;
    let claims = Vec::from_iter(rows.into_iter().filter(ClaimRow::is_first_attempt).filter_map(|row| row.read().ok()));
    terms.lease(session, &claims);
    Ok(of_lanes(claims, &successors.lanes, payload_max))
}

/// The values that all messages of a claim share.
#[derive(Clone, Copy)]
struct Terms {
    lease_id: Uuid,
    claim: ClaimTerms,
    payload_max: u64,
}

impl Terms {
    /// Locks the messages that may start.
    async fn lock(self, session: &mut Session<'_>, lanes: &[Lane], starts: &Starts) -> sqlx::Result<Vec<Taken>> {
        let (sql, (plain, by_key)) = (session.sql, by_kind(lanes));
        let columns = fill!(sql.claimed_columns, self.lease_id, self.payload_max);
        let ClaimTerms { lapses_max, pick, .. } = self.claim;
        let mut rows: Vec<ClaimRow> = Vec::new();
        for lane in &by_key {
            let due =
                due_with_keys(session, lane, window(&by_key, ArrangeMode::Idle), lapses_max, pick, starts).await?;
            let ids: Vec<Uuid> = due.iter().filter(|one| one.has_turn).map(|one| one.id).collect();
            // Another relay may be claiming the first ones.
            let (mut rest, full) = (&ids[..], rows.len() + lane.slots as usize);
            while rows.len() < full && !rest.is_empty() {
                let (next, later) = rest.split_at(rest.len().min(full - rows.len()));
                let lock = fill!(sql.claim_by_key, columns, lane.topic, list(next), lapses_max, has_slot(sql, lane));
                rows.extend(session.rows(lock).await?);
                rest = later;
            }
        }
        for lane in plain {
            let (only_first, start) = (self.claim.only_first(), start(sql, starts.of(&lane.topic)));
            session.queue(fill!(sql.claim, columns, lane.topic, lane.slots, lapses_max, only_first, start));
        }
        rows.extend(session.send().await?);
        rows.into_iter().map(|row| row.read().map_err(sqlx::Error::decode)).collect()
    }

    fn lease(self, session: &mut Session<'_>, claims: &[Taken]) {
        if !claims.is_empty() {
            let ids = list(claims.iter().map(|(claim, _)| claim.message.id.0));
            session.queue(fill!(session.sql.lease, ids, self.lease_id, milliseconds(self.claim.lease)));
        }
    }

    /// Leases messages one by one, and sets aside those that an application's constraint or trigger rejects.
    async fn lease_each(self, session: &mut Session<'_>, claims: Vec<Taken>) -> sqlx::Result<Vec<Taken>> {
        let (mut leased, mut refused) = (Vec::new(), Vec::new());
        for claim in claims {
            self.lease(session, std::slice::from_ref(&claim));
            match refusal(session).await? {
                None => leased.push(claim),
                Some(error) => refused.push((claim.0.message, error)),
            }
        }
        if let Some((message, error)) = refused.first() {
            warn!("a message of topic {:?} cannot be claimed and is set aside: {error}", message.topic);
        }
        for (message, error) in refused {
            let is_at_fault = leased.iter().any(|(claim, _)| claim.message.topic == message.topic);
            session.queue(fill!(session.sql.quarantine_unclaimable, message.id.0, error, is_at_fault));
            // A message that cannot even be set aside stays due.
            refusal(session).await?;
        }
        session.commit();
        Ok(leased)
    }
}

/// Sends the queued statements. If a row is rejected, this returns the error and leaves the transaction open.
async fn refusal(session: &mut Session<'_>) -> sqlx::Result<Option<String>> {
    let Err(error) = session.send::<()>().await else { return Ok(None) };
    match answer(&error).map(mysql_error) {
        Some(StoreError::Refused(refusal)) => Ok(Some(refusal)),
        _ => Err(error),
    }
}
