//! Implements [`OutboxChanges`] for all databases.
//!
//! Each change is a [`Database::transaction`], whose first statement decides whether it applies.

use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::endpoint_rules as rules;
use serde_json::json;

use super::endpoint_secrets;
use super::endpoints::{publish_query, replace_nul};
use super::records::{audit_query, forget_query};
use super::{Database, Query, query};
use crate::endpoints::rows::EndpointRow;
use crate::endpoints::sealing::{Owner, Secrets, StoredSecrets};
use crate::endpoints::stored_text;
use crate::{
    Changed, EndpointChange, Intervention, NewEndpoint, OperatorChange, OutboxChanges, OutboxError,
};

/// How often a change of an endpoint starts again because another one came first.
const TRIES_MAX: usize = 20;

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
                let resume = resume_in.iter().map(|topic| query!(sql.resume_key, topic, &id));
                let rest = resume.chain(entry.map(|entry| audit_query(self, entry))).collect();
                return change_endpoint(self, &id, updated_at_ms, change, rest).await;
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
    let secrets = Secrets {
        url: new.url.clone(),
        headers: new.headers.clone(),
        secret: new.secret.clone(),
        previous_secret: None,
        previous_secret_expires_at_ms: None,
        older_secrets: Vec::new(),
    };
    let StoredSecrets { columns, sealed } = database
        .keys_for_endpoints()
        .seal(Owner { tenant: &new.tenant, id }, secrets)
        .map_err(OutboxError::refused)?;
    let headers = json!(columns.headers).to_string();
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
            &columns.url,
            &topics,
            &headers,
            &columns.secret,
            new.config.as_deref(),
            sealed.as_ref().map(|sealed| sealed.text.as_str()),
            sealed.as_ref().map(|sealed| sealed.key.as_str()),
        );
        let audit = Vec::from_iter(entry.map(|entry| audit_query(database, entry)));
        if database.transaction(Some(add), audit).await? {
            return Ok(Changed::Yes);
        }
    }
    Err(OutboxError::refused(rules::TOO_MANY))
}

/// Makes a change, and runs `rest` in its transaction.
async fn change_endpoint(
    database: &impl Database,
    id: &str,
    updated_at_ms: Option<i64>,
    change: &EndpointChange,
    rest: Vec<Query>,
) -> Result<Changed, OutboxError> {
    for _ in 0..TRIES_MAX {
        let select = query!(database.sql().endpoints_with_secrets, vec![id.to_owned()]);
        let rows: Vec<EndpointRow> = database.rows(select).await?;
        let is_as_expected = |row: &&EndpointRow| {
            updated_at_ms.is_none_or(|at_ms| at_ms == row.endpoint().updated_at_ms)
        };
        let Some(row) = rows.iter().find(is_as_expected) else { return Ok(Changed::No) };
        let (condition, write) =
            endpoint_queries(database, row, change).map_err(OutboxError::refused)?;
        let queries = write.into_iter().chain(rest.iter().cloned()).collect();
        if database.wake_relay_after(database.transaction(Some(condition), queries).await)? {
            return Ok(Changed::Yes);
        }
    }
    Err(OutboxError::locked(format!("endpoint {id:?} keeps being changed by others")))
}

/// Returns a statement that matches only while the endpoint is as `row` has it, and the one that
/// completes the change.
fn endpoint_queries(
    database: &impl Database,
    row: &EndpointRow,
    change: &EndpointChange,
) -> Result<(Query, Option<Query>), String> {
    let sql = database.sql();
    let old = row.endpoint();
    let id = &old.id;
    let mut condition = query!(sql.lock_endpoint, id, Some(old.updated_at_ms));
    let write = match change {
        EndpointChange::Update { url, topics, headers, config } => {
            let mut is_changed = topics.as_ref().is_some_and(|topics| *topics != old.topics)
                || config.as_ref().is_some_and(|config| *config != old.config);
            if url.is_some() || headers.is_some() {
                let (write, has_new_url) =
                    endpoint_secrets::update(database, row, url.as_ref(), headers.as_ref())?;
                is_changed |= has_new_url;
                condition = write;
            }
            let topics = topics.as_ref().map(|topics| json!(topics).to_string());
            let is_changed = i64::from(is_changed);
            query!(sql.update_endpoint, id, is_changed, topics.as_deref(), config.as_deref())
        }
        EndpointChange::Rotate { secret, grace, force } => {
            match endpoint_secrets::rotate(database, row, secret, *grace, *force)? {
                Some(write) => condition = write,
                None => return Ok((condition, None)),
            }
            // This only sets the time of the change.
            query!(sql.update_endpoint, id, 0_i64, None::<&str>, None::<&str>)
        }
        EndpointChange::Disable { reason } => {
            let any_revision = None::<i64>;
            query!(sql.disable_endpoint, id, any_revision, replace_nul(&stored_text(reason)))
        }
        EndpointChange::Enable => query!(sql.enable_endpoint, id),
        EndpointChange::Delete => query!(sql.delete_endpoint, id),
    };
    Ok((condition, Some(write)))
}
