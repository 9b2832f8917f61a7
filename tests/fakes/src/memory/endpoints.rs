//! Implements [`OutboxEndpoints`] for the memory store.
//!
//! An endpoint's *revision* rises when its URL, its choices or its state change. A relay passes the
//! revision that it read along with a result, so that a late failure from an old URL changes
//! nothing. This store has no keys, and seals nothing.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use async_trait::async_trait;
use outboxd_core::{CopyTopic, Draft, MessageId, State, endpoint_rules as rules};
use serde_json::json;

use super::{MemoryMessage, MemoryStore, Row, Table};
use outboxd_store::endpoints::rows::CopyRow;
use outboxd_store::endpoints::stored_text;
use outboxd_store::row::milliseconds;
use outboxd_store::text::Text;
use outboxd_store::{
    Deliveries, Endpoint, EndpointChange, EndpointDelivery, EndpointFilter, EndpointKeys,
    EndpointState, EndpointTarget, KeyUse, NewEndpoint, OutboxEndpoints, OutboxError, SealedPage,
    Sealing,
};

pub(super) struct StoredEndpoint {
    endpoint: Endpoint,
    headers: BTreeMap<String, String>,
    secret: String,
    /// Newest first, each with the end of its grace period.
    old_secrets: Vec<(String, i64)>,
    /// Whether its current outage has had a notice.
    has_failure_notice: bool,
}

impl StoredEndpoint {
    /// Returns the endpoint with its headers and secrets, as of `now_ms`. An old secret is
    /// included until its grace period ends.
    fn target_at(&self, now_ms: i64) -> EndpointTarget {
        let mut endpoint = self.endpoint.clone();
        endpoint.header_names = self.headers.keys().cloned().collect();
        endpoint.previous_secret_expires_at_ms.take_if(|at_ms| *at_ms <= now_ms);
        let mut secrets = vec![self.secret.clone()];
        for (secret, expires_at_ms) in &self.old_secrets {
            if *expires_at_ms > now_ms && !secrets.contains(secret) {
                secrets.push(secret.clone());
            }
        }
        let has_failure_notice = self.has_failure_notice && endpoint.failing_since_ms.is_some();
        EndpointTarget {
            endpoint,
            headers: self.headers.clone(),
            secrets,
            open_error: None,
            has_failure_notice,
            now_ms,
        }
    }

    fn apply(&mut self, change: EndpointChange, now_ms: i64) -> Result<(), OutboxError> {
        let endpoint = &mut self.endpoint;
        let is_enabled = endpoint.state == EndpointState::Enabled;
        match change {
            EndpointChange::Update { url, topics, headers, config } => {
                let old = endpoint.clone();
                let moves = url.as_ref().is_some_and(|url| rules::has_other_origin(&old.url, url));
                if moves && headers.is_none() && !self.headers.is_empty() {
                    return Err(OutboxError::refused(rules::MOVES_HEADERS));
                }
                let masks = headers.clone().unwrap_or_default();
                rules::check_unmasked(url.as_deref().unwrap_or_default(), &masks)
                    .map_err(OutboxError::refused)?;
                endpoint.url = url.unwrap_or_else(|| old.url.clone());
                endpoint.topics = topics.unwrap_or_else(|| old.topics.clone());
                endpoint.config = config.unwrap_or_else(|| old.config.clone());
                if *endpoint != old {
                    endpoint.revision += 1;
                    if is_enabled {
                        endpoint.failing_since_ms = None;
                        endpoint.last_error = None;
                    }
                }
                if let Some(headers) = headers {
                    self.headers = headers;
                }
            }
            EndpointChange::Rotate { secret, grace, force } if secret != self.secret => {
                self.old_secrets.retain(|(_, at_ms)| *at_ms > now_ms && !force && !grace.is_zero());
                if self.old_secrets.len() >= rules::OLD_SECRETS_MAX {
                    return Err(OutboxError::refused(rules::TOO_MANY_SECRETS));
                }
                let expires_at_ms = now_ms + milliseconds(grace);
                let previous = std::mem::replace(&mut self.secret, secret);
                self.old_secrets.insert(0, (previous, expires_at_ms));
                endpoint.previous_secret_expires_at_ms = Some(expires_at_ms);
            }
            EndpointChange::Disable { reason } if is_enabled => {
                endpoint.state = EndpointState::Disabled;
                endpoint.disabled_at_ms = Some(now_ms);
                endpoint.disabled_reason = Some(stored_text(&reason));
                endpoint.revision += 1;
            }
            EndpointChange::Enable if !is_enabled || endpoint.failing_since_ms.is_some() => {
                endpoint.state = EndpointState::Enabled;
                endpoint.disabled_at_ms = None;
                endpoint.disabled_reason = None;
                endpoint.failing_since_ms = None;
                endpoint.last_error = None;
                endpoint.revision += 1;
            }
            // The change is already in effect, or it is a deletion, which the caller does.
            _ => return Ok(()),
        }
        endpoint.updated_at_ms = now_ms;
        Ok(())
    }
}

impl Table {
    pub(super) fn add_endpoint(&mut self, id: &str, new: &NewEndpoint) -> Result<(), OutboxError> {
        new.check()?;
        if self.targets(|endpoint| endpoint.tenant == new.tenant).count()
            >= rules::ENDPOINTS_PER_TENANT_MAX
        {
            return Err(OutboxError::refused(rules::TOO_MANY));
        }
        let now_ms = self.now();
        let NewEndpoint { tenant, url, topics, headers, secret, config } = new.clone();
        let endpoint = Endpoint {
            id: id.into(),
            tenant,
            url,
            topics,
            // `target_at` fills these in.
            header_names: Vec::new(),
            config: config.unwrap_or_else(|| "{}".into()),
            state: EndpointState::Enabled,
            disabled_at_ms: None,
            disabled_reason: None,
            failing_since_ms: None,
            last_error: None,
            previous_secret_expires_at_ms: None,
            revision: 1,
            created_at_ms: now_ms,
            updated_at_ms: now_ms,
        };
        self.endpoints.insert(
            id.into(),
            StoredEndpoint {
                endpoint,
                headers,
                secret,
                old_secrets: vec![],
                has_failure_notice: false,
            },
        );
        Ok(())
    }

    /// Returns whether the endpoint exists, and has `updated_at_ms` if that is set.
    pub(super) fn change_endpoint(
        &mut self,
        id: &str,
        updated_at_ms: Option<i64>,
        change: &EndpointChange,
    ) -> Result<bool, OutboxError> {
        change.check()?;
        let now_ms = self.now();
        let Some(stored) = self.endpoints.get_mut(id) else { return Ok(false) };
        if updated_at_ms.is_some_and(|at_ms| at_ms != stored.endpoint.updated_at_ms) {
            return Ok(false);
        }
        stored.apply(change.clone(), now_ms)?;
        if *change == EndpointChange::Delete {
            self.endpoints.remove(id);
        }
        Ok(true)
    }

    /// Returns the wanted endpoints with their headers and secrets, sorted by ID.
    fn targets(
        &self,
        is_wanted: impl Fn(&Endpoint) -> bool,
    ) -> impl Iterator<Item = EndpointTarget> {
        let now_ms = self.now();
        self.endpoints
            .values()
            .filter(move |stored| is_wanted(&stored.endpoint))
            .map(move |stored| stored.target_at(now_ms))
    }

    /// The endpoint, if it is enabled and has this revision.
    fn unchanged_endpoint(&mut self, id: &str, revision: i64) -> Option<&mut StoredEndpoint> {
        let stored = self.endpoints.get_mut(id)?;
        (stored.endpoint.state == EndpointState::Enabled && stored.endpoint.revision == revision)
            .then_some(stored)
    }
}

#[async_trait]
impl OutboxEndpoints for MemoryStore {
    async fn endpoints_of(&self, tenants: &[String]) -> Result<Vec<Endpoint>, OutboxError> {
        Ok(self
            .table()
            .targets(|endpoint| tenants.contains(&endpoint.tenant))
            .map(|target| target.endpoint)
            .collect())
    }

    async fn endpoint_targets(&self, ids: &[String]) -> Result<Vec<EndpointTarget>, OutboxError> {
        Ok(self.table().targets(|endpoint| ids.contains(&endpoint.id)).collect())
    }

    async fn record_endpoint_failure(
        &self,
        id: &str,
        revision: i64,
        error: &str,
    ) -> Result<(), OutboxError> {
        let mut table = self.table();
        let now_ms = table.now();
        if let Some(StoredEndpoint { endpoint, has_failure_notice, .. }) =
            table.unchanged_endpoint(id, revision)
        {
            *has_failure_notice &= endpoint.failing_since_ms.is_some();
            endpoint.failing_since_ms.get_or_insert(now_ms);
            endpoint.last_error = Some(stored_text(error));
        }
        Ok(())
    }

    async fn record_endpoint_success(&self, id: &str, revision: i64) -> Result<(), OutboxError> {
        if let Some(StoredEndpoint { endpoint, .. }) = self.table().unchanged_endpoint(id, revision)
        {
            endpoint.failing_since_ms = None;
            endpoint.last_error = None;
        }
        Ok(())
    }

    async fn disable_failing_endpoint(
        &self,
        id: &str,
        revision: i64,
        reason: &str,
        notification: &Draft,
    ) -> Result<bool, OutboxError> {
        let mut table = self.table();
        let now_ms = table.now();
        let Some(stored) = table.unchanged_endpoint(id, revision) else { return Ok(false) };
        stored.apply(EndpointChange::Disable { reason: reason.into() }, now_ms)?;
        table.insert(message(notification.clone()));
        // Wake the relay, to deliver the notification.
        self.signal.raise();
        Ok(true)
    }

    async fn notify_of_failing_endpoint(
        &self,
        id: &str,
        revision: i64,
        notification: &Draft,
    ) -> Result<bool, OutboxError> {
        let mut table = self.table();
        let Some(stored) = table.unchanged_endpoint(id, revision) else { return Ok(false) };
        if stored.has_failure_notice || stored.endpoint.failing_since_ms.is_none() {
            return Ok(false);
        }
        stored.has_failure_notice = true;
        table.insert(message(notification.clone()));
        self.signal.raise();
        Ok(true)
    }

    fn endpoint_keys(&self) -> &EndpointKeys {
        static NONE: LazyLock<EndpointKeys> = LazyLock::new(EndpointKeys::default);
        &NONE
    }

    async fn seal_endpoints(&self, _: Sealing, _: &str) -> Result<SealedPage, OutboxError> {
        Err(OutboxError::refused("the memory store has no keys"))
    }

    async fn endpoints_by_key(&self) -> Result<Vec<KeyUse>, OutboxError> {
        let count = self.table().endpoints.len() as u64;
        Ok(Vec::from_iter((count > 0).then_some(KeyUse {
            key: None,
            endpoints: count,
            plain: count,
        })))
    }

    /// Only the databases resume early. Here, such messages wait for their next retry.
    async fn repaired_endpoints(&self, _: &str) -> Result<Vec<(String, i64)>, OutboxError> {
        Ok(Vec::new())
    }

    async fn list_endpoints(
        &self,
        filter: &EndpointFilter,
        after: Option<&str>,
        limit: u32,
    ) -> Result<Vec<Endpoint>, OutboxError> {
        let is_wanted = |endpoint: &Endpoint| {
            endpoint.id.as_str() > after.unwrap_or_default()
                && filter.tenant.as_ref().is_none_or(|tenant| *tenant == endpoint.tenant)
                && filter.state.is_none_or(|state| state == endpoint.state)
        };
        Ok(self
            .table()
            .targets(is_wanted)
            .take(limit as usize)
            .map(|target| target.endpoint)
            .collect())
    }

    async fn endpoint(&self, id: &str) -> Result<Option<Endpoint>, OutboxError> {
        let table = self.table();
        Ok(table.endpoints.get(id).map(|stored| stored.target_at(table.now()).endpoint))
    }

    async fn endpoint_deliveries(
        &self,
        id: &str,
        tenant: &str,
        which: Deliveries,
        before: Option<MessageId>,
        limit: u32,
    ) -> Result<Vec<EndpointDelivery>, OutboxError> {
        let table = self.table();
        // The key of an endpoint's copy is the endpoint's ID.
        let copies = table.rows.iter().rev().filter(|(copy_id, row)| {
            CopyTopic::is_for_endpoints(&row.topic)
                && row.key.as_deref() == Some(id)
                && row.headers.get(rules::TENANT_HEADER).is_some_and(|own| own == tenant)
                && before.is_none_or(|before| **copy_id < before)
                && (which == Deliveries::All || has_failed(row))
        });
        Ok(copies.take(limit as usize).map(|(id, row)| delivery(*id, row, table.now())).collect())
    }
}

pub(super) fn message(Draft { topic, key, payload, headers, .. }: Draft) -> MemoryMessage {
    MemoryMessage { topic, key, payload: payload.into(), headers, ..MemoryMessage::default() }
}

fn has_failed(row: &Row) -> bool {
    let has_cause = row.reason.is_some() || row.state == State::Dead;
    has_cause
        && row.state != State::Delivered
        && !super::admin::is_discarded(row)
        && !row.has_only_waited()
}

fn delivery(id: MessageId, row: &Row, now: i64) -> EndpointDelivery {
    let has_time =
        row.state == State::Pending || (row.state == State::Held && row.available_at > now);
    EndpointDelivery::from(CopyRow {
        id: Text(id.to_string()),
        original_id: row.lineage().original().map(|original| Text(original.id.into())),
        original_topic: row.lineage().original().map(|original| Text(original.topic.into())),
        state: Text(row.state.as_str().into()),
        attempts: row.attempts.into(),
        created_at_ms: row.created_at,
        next_attempt_at_ms: has_time.then_some(row.available_at),
        last_entry: row.history.last().map(|entry| Text(json!(entry).to_string())),
        reason: row.reason.clone().map(Text),
        last_error: row.last_error.clone().map(Text),
    })
}
