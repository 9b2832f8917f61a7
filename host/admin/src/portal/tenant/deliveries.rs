//! A tenant's view of its deliveries, and their resending.
//!
//! Everything starts from [`Tenant::rows`], which reads one endpoint's webhooks from their index.
//! Nothing searches the outbox.

use std::collections::VecDeque;

use outboxd_base::times::now_ms;
use outboxd_core::MessageId;
use outboxd_core::endpoint_rules::TEST_TOPIC;
use outboxd_store::{Deliveries, EndpointDelivery};
use uuid::Uuid;

use super::{Owned, Tenant, for_customer};
use crate::error::RequestError;
use crate::form::time_ms;
use crate::operations::replay::{Replay, Request};
use crate::portal::failure::Failure;
use crate::portal::views::{
    Attempt, Delivery, DeliveryDetails, DeliveryPage, DeliveryStatus, Resent,
    has_failed_at_endpoint, may_have_arrived,
};
use crate::query::parse_id;
use crate::replays::parse_rate;

/// The most rows that one statement reads.
const BATCH: usize = 500;

/// No index finds failed webhooks, so a page looks for them among at most this many.
const SEARCHED_MAX: usize = 5000;

/// The most webhooks that one request resends.
const RESENT_MAX: usize = 10_000;

/// How far the clock that made an ID may be behind the database's. Milliseconds.
const ID_SKEW_MS: i64 = 60_000;

impl Tenant {
    pub async fn deliveries(
        &self,
        endpoint: &Owned,
        which: Deliveries,
        mut after: Option<MessageId>,
        limit: usize,
    ) -> Result<DeliveryPage, RequestError> {
        let batch = if which == Deliveries::All { limit + 1 } else { BATCH };
        let mut found = Vec::new();
        let mut searched_to_ms = None;
        let mut has_more = true;
        'search: for _ in 0..SEARCHED_MAX / BATCH {
            let rows = self.rows(endpoint, after, batch).await?;
            let is_last_batch = rows.len() < batch;
            for row in rows {
                if found.len() == limit {
                    break 'search;
                }
                after = Some(parse_id(&row.id)?);
                searched_to_ms = Some(row.created_at_ms);
                if which == Deliveries::All || DeliveryStatus::of(&row).has_failed() {
                    found.push(row);
                }
            }
            if is_last_batch {
                has_more = false;
                break;
            }
            self.0.access.let_others_go_first().await;
        }
        let next = after.filter(|_| has_more).map(|id| id.to_string());
        Ok(DeliveryPage { deliveries: self.views_of(found).await?, next, searched_to_ms })
    }

    /// Returns the recent delivery that the endpoint has last failed to accept.
    pub async fn last_failure(&self, endpoint: &Owned) -> Result<Option<Delivery>, RequestError> {
        let rows = self.rows(endpoint, None, BATCH).await?.into_iter();
        let failed =
            rows.filter(|it| DeliveryStatus::of(it).has_failed() && has_failed_at_endpoint(it));
        let latest = failed.max_by_key(|row| row.last_attempt_at_ms);
        Ok(self.views_of(Vec::from_iter(latest)).await?.pop())
    }

    pub async fn delivery(
        &self,
        endpoint: &Owned,
        id: &str,
    ) -> Result<DeliveryDetails, RequestError> {
        let delivery = self.find_delivery(endpoint, id).await?;
        let message = self.store().show(parse_id(&delivery.id)?).await?.ok_or_else(no_delivery)?;
        let requests = message.history.iter().rev().filter_map(|it| Attempt::of(it, &message));
        let requests = Vec::from_iter(requests);
        // Another handler may remove fields, and a withdrawn event may never have been sent.
        let offer = self.offer();
        let shows_payload = offer.manifest.is_built_in("webhook")
            && offer.routing.owns(&message.summary.topic)
            && (!delivery.is_withdrawn || !requests.is_empty());
        let payload = message.payload.filter(|_| shows_payload);
        Ok(DeliveryDetails { delivery, payload, requests })
    }

    /// Sends one webhook again, unless it is already on its way, was cancelled, or no longer
    /// matches the endpoint.
    pub async fn resend(&self, endpoint: &Owned, id: &str) -> Result<Resent, Failure> {
        let delivery = self.find_delivery(endpoint, id).await?;
        self.begin_send(endpoint)?;
        let ids = Vec::from_iter((!delivery.is_withdrawn).then_some(parse_id(&delivery.id)?));
        Ok(Resent { resent: self.replay(endpoint, ids).await?, continue_since_ms: None })
    }

    /// Resends the oldest webhooks since a time. It leaves out tests, skipped ones, and those that
    /// may have arrived although they must not arrive twice.
    pub async fn resend_since(
        &self,
        endpoint: &Owned,
        which: Deliveries,
        since_ms: i64,
    ) -> Result<Resent, Failure> {
        self.begin_send(endpoint)?;
        let is_wanted = |row: &&EndpointDelivery| {
            let status = DeliveryStatus::of(row);
            let is_repeat = which == Deliveries::All && status == DeliveryStatus::Delivered;
            (status.has_failed() || is_repeat)
                && row.created_at_ms >= since_ms
                && row.topic.as_deref() != Some(TEST_TOPIC)
                && !may_have_arrived(row)
        };
        let mut oldest = VecDeque::new();
        let mut continue_since_ms: Option<i64> = None;
        let mut after = None;
        loop {
            let rows = self.rows(endpoint, after, BATCH).await?;
            for row in rows.iter().filter(is_wanted) {
                oldest.push_back((parse_id(&row.id)?, row.created_at_ms));
                if oldest.len() > RESENT_MAX
                    && let Some((_, at_ms)) = oldest.pop_front()
                {
                    continue_since_ms = Some(continue_since_ms.map_or(at_ms, |ms| ms.min(at_ms)));
                }
            }
            after = rows.get(BATCH - 1).map(|last| parse_id(&last.id)).transpose()?;
            // A webhook's ID begins with the time at which it was made, which follows its event's.
            if after.is_none_or(|id| time_ms(id.0) as i64 + ID_SKEW_MS < since_ms) {
                break;
            }
            self.0.access.let_others_go_first().await;
        }
        let ids = oldest.into_iter().map(|(id, _)| id).collect();
        Ok(Resent { resent: self.replay(endpoint, ids).await?, continue_since_ms })
    }

    async fn replay(&self, endpoint: &Owned, ids: Vec<MessageId>) -> Result<u64, RequestError> {
        // Without IDs, a replay would select everything.
        if ids.is_empty() {
            return Ok(0);
        }
        let request = Request {
            ids,
            // With a filter on the state, a replay makes no copies, and searches for no events.
            terms: ["delivered", "dead", "pending"].map(|it| ("state", it)).into_iter().collect(),
            endpoint: Some(endpoint.0.id.clone()),
            tenant: Some(self.name().into()),
            never_expired: true,
            spacing: parse_rate(None)?,
            ..Request::default()
        };
        let store = self.store();
        let plugins = vec![self.offer().routing.clone()];
        let replay = Replay::new(store, request, plugins, now_ms()).await.map_err(for_customer)?;
        let selection = replay.select(store, RESENT_MAX).await?;
        Ok(replay.carry_out(store, &selection, &self.person(), &|_| {}).await?.changed)
    }

    /// Any other message gets the same error as one that doesn't exist.
    async fn find_delivery(&self, endpoint: &Owned, id: &str) -> Result<Delivery, RequestError> {
        let id = id.parse::<Uuid>().map_err(|_| no_delivery())?;
        let next_id = MessageId(Uuid::from_u128(id.as_u128().saturating_add(1)));
        let mut rows = self.rows(endpoint, Some(next_id), 1).await?;
        rows.retain(|row| row.id == id.to_string());
        self.views_of(rows).await?.pop().ok_or_else(no_delivery)
    }

    /// Reads the endpoint's newest webhooks whose IDs are below `before`.
    async fn rows(
        &self,
        Owned(endpoint): &Owned,
        before: Option<MessageId>,
        limit: usize,
    ) -> Result<Vec<EndpointDelivery>, RequestError> {
        let store = self.store();
        let limit = limit as u32;
        Ok(store
            .endpoint_deliveries(&endpoint.id, self.name(), Deliveries::All, before, limit)
            .await?)
    }

    async fn views_of(&self, rows: Vec<EndpointDelivery>) -> Result<Vec<Delivery>, RequestError> {
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let ids: Vec<MessageId> =
            rows.iter().map(|row| parse_id(&row.id)).collect::<Result<_, _>>()?;
        let facts = self.store().replay_facts(&ids).await?;
        let views = rows.into_iter().zip(ids).filter_map(|(row, id)| {
            let facts = facts.iter().find(|facts| facts.id == id)?;
            Some(Delivery::of(row, facts, &self.offer().routing))
        });
        Ok(views.collect())
    }
}

fn no_delivery() -> RequestError {
    RequestError::NotFound("there is no such delivery, or it is no longer kept".into())
}
