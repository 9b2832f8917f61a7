//! Implements [`OutboxEndpoints`] for all databases.
//!
//! An endpoint's *revision* rises when its URL, its choices or its state change. An attempt's
//! result is written only if the revision is still the one that the attempt read.

use async_trait::async_trait;
use outboxd_core::{Draft, MessageId};
use serde_json::json;
use uuid::Uuid;

use super::admin::convert_rows;
use super::{Database, Query, Reader, endpoint_secrets, query};
use crate::endpoints::rows::{CopyRow, EndpointRow, RevisionRow};
use crate::endpoints::stored_text;
use crate::text::Text;
use crate::{
    Deliveries, Endpoint, EndpointDelivery, EndpointFilter, EndpointKeys, EndpointTarget, KeyUse,
    OutboxEndpoints, OutboxError, SealedPage, Sealing,
};

#[async_trait]
impl<D: Database> OutboxEndpoints for D {
    async fn endpoints_of(&self, tenants: &[String]) -> Result<Vec<Endpoint>, OutboxError> {
        let mut endpoints: Vec<Endpoint> = convert_rows(
            read_for_attempt(self, query!(self.sql().endpoints_of_tenants, without_nul(tenants)))
                .await?,
        );
        // Sort here. With an `order by`, a cached plan that was made while the table was empty
        // could scan the whole primary key.
        endpoints.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(endpoints)
    }

    async fn endpoint_targets(&self, ids: &[String]) -> Result<Vec<EndpointTarget>, OutboxError> {
        let query = query!(self.sql().endpoints_with_secrets, without_nul(ids));
        let rows = read_for_attempt(self, query).await?;
        let mut targets = Vec::from_iter(rows.iter().map(|row| row.target(self.endpoint_keys())));
        // MySQL ignores trailing spaces when it compares IDs.
        targets.retain(|target| ids.contains(&target.endpoint.id));
        targets.sort_by(|a, b| a.endpoint.id.cmp(&b.endpoint.id));
        Ok(targets)
    }

    async fn record_endpoint_failure(
        &self,
        id: &str,
        revision: i64,
        error: &str,
    ) -> Result<(), OutboxError> {
        self.execute(query!(
            self.sql().record_endpoint_health,
            replace_nul(id),
            revision,
            replace_nul(&stored_text(error))
        ))
        .await?;
        Ok(())
    }

    async fn record_endpoint_success(&self, id: &str, revision: i64) -> Result<(), OutboxError> {
        let no_error = None::<&str>;
        self.execute(query!(
            self.sql().record_endpoint_health,
            replace_nul(id),
            revision,
            no_error
        ))
        .await?;
        Ok(())
    }

    async fn disable_failing_endpoint(
        &self,
        id: &str,
        revision: i64,
        reason: &str,
        notification: &Draft,
    ) -> Result<bool, OutboxError> {
        let disable = query!(
            self.sql().disable_endpoint,
            replace_nul(id),
            revision,
            replace_nul(&stored_text(reason))
        );
        publish_if(self, disable, notification).await
    }

    async fn notify_of_failing_endpoint(
        &self,
        id: &str,
        revision: i64,
        notification: &Draft,
    ) -> Result<bool, OutboxError> {
        let mark = query!(self.sql().mark_endpoint_notified, replace_nul(id), revision);
        publish_if(self, mark, notification).await
    }

    fn endpoint_keys(&self) -> &EndpointKeys {
        self.keys_for_endpoints()
    }

    async fn seal_endpoints(&self, how: Sealing, after: &str) -> Result<SealedPage, OutboxError> {
        endpoint_secrets::seal_page(self, how, after).await
    }

    async fn endpoints_by_key(&self) -> Result<Vec<KeyUse>, OutboxError> {
        let rows: Vec<(Option<Text>, i64, i64)> =
            self.rows(query!(self.sql().endpoints_by_key)).await?;
        let key_use = |(key, endpoints, plain): (Option<Text>, i64, i64)| KeyUse {
            key: key.map(String::from),
            endpoints: endpoints.unsigned_abs(),
            plain: plain.unsigned_abs(),
        };
        Ok(rows.into_iter().map(key_use).collect())
    }

    async fn repaired_endpoints(&self, topic: &str) -> Result<Vec<(String, i64)>, OutboxError> {
        let rows: Vec<RevisionRow> = self
            .rows_for(Reader::Maintenance, query!(self.sql().endpoints_to_resume, topic))
            .await?;
        Ok(rows.into_iter().map(|row| (row.id.0, row.revision)).collect())
    }

    async fn list_endpoints(
        &self,
        filter: &EndpointFilter,
        after: Option<&str>,
        limit: u32,
    ) -> Result<Vec<Endpoint>, OutboxError> {
        let after = after.unwrap_or_default();
        let Some(tenant) = &filter.tenant else {
            let page = query!(
                self.sql().list_endpoints,
                filter.state.map(|state| state.as_str()),
                replace_nul(after),
                limit
            );
            return self.rows::<EndpointRow>(page).await.map(convert_rows);
        };
        // A tenant has few endpoints, so read them all and make the page here.
        let mut endpoints = self.endpoints_of(std::slice::from_ref(tenant)).await?;
        endpoints.retain(|endpoint| {
            endpoint.id.as_str() > after && filter.state.is_none_or(|state| state == endpoint.state)
        });
        endpoints.truncate(limit as usize);
        Ok(endpoints)
    }

    async fn endpoint(&self, id: &str) -> Result<Option<Endpoint>, OutboxError> {
        let rows: Vec<EndpointRow> =
            self.rows(query!(self.sql().show_endpoint, replace_nul(id))).await?;
        // Compare again, since MySQL ignores trailing spaces.
        Ok(rows.into_iter().map(Endpoint::from).find(|endpoint| endpoint.id == id))
    }

    async fn endpoint_deliveries(
        &self,
        id: &str,
        tenant: &str,
        which: Deliveries,
        before: Option<MessageId>,
        limit: u32,
    ) -> Result<Vec<EndpointDelivery>, OutboxError> {
        let before = before.map_or(Uuid::max(), |id| id.0).to_string();
        let page = query!(
            self.sql().endpoint_deliveries,
            replace_nul(id),
            before,
            limit,
            replace_nul(tenant),
            i64::from(which == Deliveries::Failed)
        );
        Ok(self.rows::<CopyRow>(page).await.map(convert_rows)?)
    }
}

/// Runs `change`, and publishes `notification` in the same transaction if that matched a row.
async fn publish_if(
    database: &impl Database,
    change: Query,
    notification: &Draft,
) -> Result<bool, OutboxError> {
    let publish = publish_query(database, Uuid::now_v7(), notification);
    database.wake_relay_after(database.transaction(Some(change), vec![publish]).await)
}

pub(super) fn publish_query(
    database: &impl Database,
    id: Uuid,
    Draft { topic, key, payload, headers, .. }: &Draft,
) -> Query {
    query!(
        database.sql().publish_endpoint_message,
        id.to_string(),
        topic,
        key.as_deref(),
        payload,
        json!(headers).to_string()
    )
}

/// Replaces NUL characters, which PostgreSQL rejects. No ID contains a NUL or its replacement, so
/// such a string still matches nothing.
pub(super) fn replace_nul(text: &str) -> String {
    text.replace('\0', "\u{1}")
}

/// Drops the strings that contain a NUL, which cannot match anything.
fn without_nul(texts: &[String]) -> Vec<String> {
    texts.iter().filter(|text| !text.contains('\0')).cloned().collect()
}

/// Reads endpoints for an attempt. A message whose endpoint doesn't exist is dropped, so an empty
/// result is an error if endpoints may be hidden, for example by row level security.
async fn read_for_attempt(
    database: &impl Database,
    query: Query,
) -> Result<Vec<EndpointRow>, OutboxError> {
    let rows = database.rows_for(Reader::Attempt, query).await?;
    if rows.is_empty() {
        database.confirm_no_endpoints().await?;
    }
    Ok(rows)
}
