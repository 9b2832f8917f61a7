//! Implements [`OutboxChanges`] for all databases.
//!
//! Each change is a [`Database::transaction`], whose first statement decides whether it applies.

use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::endpoint_rules as rules;
use serde_json::json;

use super::endpoints::{publish_query, replace_nul};
use super::records::{audit_query, forget_query};
use super::{Database, Query, query};
use crate::endpoints::rows::EndpointRow;
use crate::endpoints::stored_text;
use crate::statement::CommonStatements;
use crate::{
    Changed, EndpointChange, Intervention, NewEndpoint, OperatorChange, OutboxChanges, OutboxError,
};

#[async_trait]
impl<D: Database> OutboxChanges for D {
    async fn apply(
        &self,
        change: OperatorChange<'_>,
        entry: Option<&Intervention>,
    ) -> Result<Changed, OutboxError> {
        let sql = self.sql();
        let mut rest = Vec::new();
        let first = match change {
            OperatorChange::AddEndpoint { id, new } => {
                return add_endpoint(self, id, new, entry).await;
            }
            OperatorChange::Endpoint { id, updated_at_ms, change, resume_in } => {
                change.check()?;
                let id = replace_nul(id);
                rest.push(endpoint_query(sql, &id, change));
                rest.extend(resume_in.iter().map(|topic| query!(sql.resume_key, topic, &id)));
                query!(sql.lock_endpoint, id, updated_at_ms)
            }
            OperatorChange::PublishTestEvent { id, event } => publish_query(self, id.0, event),
            OperatorChange::Repair { id, payload } => {
                let limit = 1_u32;
                let spacing = Duration::ZERO;
                let first_delay = Duration::ZERO;
                rest.push(query!(sql.redrive, &[id][..], limit, spacing, first_delay));
                let set_payload = self.set_payload_statement().await?;
                query!(set_payload, id, payload)
            }
            OperatorChange::SkipKey { topic, key, dead_letter } => {
                // A role that may not write the audit log may not write these facts either.
                rest.extend(entry.map(|_| forget_query(self, &[dead_letter])));
                query!(sql.skip_key, topic, key, dead_letter)
            }
            OperatorChange::ResumeKey { topic, key } => query!(sql.resume_key, topic, key),
        };
        rest.extend(entry.map(|entry| audit_query(self, entry)));
        let has_applied = self.wake_relay_after(self.transaction(Some(first), rest).await)?;
        Ok(Changed::from_rows(has_applied.into()))
    }
}

async fn add_endpoint(
    database: &impl Database,
    id: &str,
    new: &NewEndpoint,
    entry: Option<&Intervention>,
) -> Result<Changed, OutboxError> {
    new.check()?;
    let sql = database.sql();
    let taken: Vec<EndpointRow> =
        database.rows(query!(sql.endpoints_of_tenants, vec![new.tenant.clone()])).await?;
    let topics = json!(new.topics).to_string();
    let headers = json!(new.headers).to_string();
    // Each of a tenant's endpoints has a unique slot number, which enforces the limit. Another
    // transaction may take a free slot first, so try the next if nothing was inserted.
    for slot in 1..=rules::ENDPOINTS_PER_TENANT_MAX as i64 {
        if taken.iter().any(|row| row.slot == slot) {
            continue;
        }
        let add = query!(
            sql.add_endpoint,
            id,
            &new.tenant,
            slot,
            &new.url,
            &topics,
            &headers,
            &new.secret
        );
        let audit = Vec::from_iter(entry.map(|entry| audit_query(database, entry)));
        if database.transaction(Some(add), audit).await? {
            return Ok(Changed::Yes);
        }
    }
    Err(OutboxError::refused(rules::TOO_MANY))
}

fn endpoint_query(sql: &CommonStatements, id: &str, change: &EndpointChange) -> Query {
    match change {
        EndpointChange::Update { url, topics, headers } => {
            let topics = topics.as_ref().map(|topics| json!(topics).to_string());
            let headers = headers.as_ref().map(|headers| json!(headers).to_string());
            query!(sql.update_endpoint, id, url.as_deref(), topics.as_deref(), headers.as_deref())
        }
        EndpointChange::Rotate { secret, grace } => {
            query!(sql.rotate_endpoint_secret, id, secret, *grace)
        }
        EndpointChange::Disable { reason } => {
            let any_revision = None::<i64>;
            query!(sql.disable_endpoint, id, any_revision, replace_nul(&stored_text(reason)))
        }
        EndpointChange::Enable => query!(sql.enable_endpoint, id),
        EndpointChange::Delete => query!(sql.delete_endpoint, id),
    }
}
