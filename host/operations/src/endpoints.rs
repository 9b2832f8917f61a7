//! The operations on customers' webhook endpoints: list, add, update, rotate, disable, enable, test
//! and delete.
//!
//! A [`Person`] is the operator who acts. [`Person::applies`] makes a change and records it in the
//! audit log, which names the endpoint and its tenant but never a URL, a header or a secret. Only
//! [`add`] and [`rotate`] return a secret.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outboxd_base::redact;
use outboxd_base::times::now_ms;
use outboxd_core::Routing;
use outboxd_core::{CopyTopic, MessageId, State, endpoint_rules as rules, in_doubt, one_line};
use outboxd_store::{
    Changed, Deliveries, Endpoint, EndpointChange, EndpointDelivery, EndpointFilter, EndpointState,
    EndpointTarget, Extent, KeySummary, NewEndpoint, OperatorChange, OutboxAdmin, OutboxError,
    Search, new_endpoint_id, new_endpoint_secret,
};
use serde::Serialize;
use tokio::time::{Instant, sleep};
use utoipa::ToSchema;
use uuid::Uuid;

use super::actor::Person;
use super::catalog::{self, CheckedConfig};
use super::format::{IN_DOUBT, is_in_doubt};
use super::replay::{Replay, Request};
use super::{find, keys};
use crate::OperationError;

/// The state of an enabled endpoint whose last attempt failed.
pub const FAILING: &str = "failing";

/// The longest ID, tenant or reason that is looked up or stored. Bytes.
const TEXT_BYTES_MAX: usize = 255;
/// The longest that a resend waits for attempts that began while the endpoint was disabled.
const SETTLE_WAIT_MAX: Duration = Duration::from_secs(5);

/// The longest that a resend pauses an endpoint's new events. The pause then ends by itself, even
/// if the command was killed.
const RESEND_PAUSE_MAX: Duration = Duration::from_secs(300);

/// One page of endpoints, oldest first.
#[derive(Serialize, ToSchema)]
pub struct EndpointPage {
    pub endpoints: Vec<Endpoint>,
    /// The value of `after` for the next page. Null on the last page.
    pub next: Option<String>,
}

/// One page of an endpoint's deliveries, newest first.
#[derive(Serialize, ToSchema)]
pub struct DeliveryPage {
    pub deliveries: Vec<EndpointDelivery>,
    /// The value of `after` for the next page. Null on the last page.
    pub next: Option<String>,
}

/// The fields that an update replaces.
#[derive(Default)]
pub struct Update {
    pub url: Option<String>,
    pub topics: Option<Vec<String>>,
    pub headers: Option<BTreeMap<String, String>>,
    pub config: Option<CheckedConfig>,
}

pub async fn list(
    store: &dyn OutboxAdmin,
    filter: &EndpointFilter,
    after: Option<&str>,
    limit: u32,
) -> Result<EndpointPage, OperationError> {
    require_valid(filter.tenant.as_deref().map_or(Ok(()), rules::check_tenant))?;
    require_valid(after.map_or(Ok(()), |after| check_text("after", after)))?;
    let mut endpoints = store.list_endpoints(filter, after, limit.saturating_add(1)).await?;
    let next = truncate_to_page(&mut endpoints, limit).map(|last| last.id.clone());
    Ok(EndpointPage { endpoints: endpoints.into_iter().map(redacted).collect(), next })
}

/// Like [`list`], but takes the state as an operator typed it. That may also be `failing`, which
/// selects the enabled endpoints whose last attempt failed.
pub async fn list_by_state(
    store: &dyn OutboxAdmin,
    (tenant, state): (Option<&str>, Option<&str>),
    after: Option<&str>,
    limit: u32,
) -> Result<EndpointPage, OperationError> {
    let parse = |text: &str| {
        let unknown = format!(
            "unknown endpoint state {:?}; use enabled, failing or disabled",
            one_line(text, 40)
        );
        text.parse::<EndpointState>().map_err(|_| OperationError::Invalid(unknown))
    };
    if state != Some(FAILING) {
        let filter =
            EndpointFilter { tenant: tenant.map(Into::into), state: state.map(parse).transpose()? };
        return list(store, &filter, after, limit).await;
    }
    // The store cannot filter by failure, so read enabled endpoints until enough of them are
    // failing.
    let filter =
        EndpointFilter { tenant: tenant.map(Into::into), state: Some(EndpointState::Enabled) };
    let mut endpoints = Vec::new();
    let mut after = after.map(String::from);
    loop {
        let page = list(store, &filter, after.as_deref(), 1000).await?;
        endpoints.extend(
            page.endpoints.into_iter().filter(|endpoint| endpoint.failing_since_ms.is_some()),
        );
        after = page.next;
        if after.is_none() || endpoints.len() > limit as usize {
            let next = truncate_to_page(&mut endpoints, limit).map(|last| last.id.clone());
            return Ok(EndpointPage { endpoints, next });
        }
    }
}

/// Splits comma-separated topic patterns. A pattern that kept its comma would silently match
/// nothing.
pub fn split_topics<'a>(texts: impl Iterator<Item = &'a str>) -> Vec<String> {
    texts.flat_map(|text| text.split(',')).map(|pattern| pattern.trim().to_owned()).collect()
}

/// Loads an endpoint. If `tenant` is given, another tenant's endpoint is reported as missing.
pub async fn find(
    store: &dyn OutboxAdmin,
    id: &str,
    tenant: Option<&str>,
) -> Result<Endpoint, OperationError> {
    require_valid(check_text("the endpoint ID", id))?;
    let endpoint = store
        .endpoint(id)
        .await?
        .filter(|endpoint| tenant.is_none_or(|tenant| tenant == endpoint.tenant));
    endpoint.map(redacted).ok_or_else(|| not_found(id))
}

/// Returns the tenant of each key that is an endpoint's ID. The tenants only label a list of keys,
/// so a database error is ignored.
pub async fn tenants_of_keys(
    store: &dyn OutboxAdmin,
    keys: &[KeySummary],
) -> BTreeMap<String, String> {
    let ids = Vec::from_iter(
        keys.iter()
            .filter(|key| CopyTopic::is_for_endpoints(&key.topic))
            .map(|key| key.key.clone()),
    );
    let targets = if ids.is_empty() {
        Vec::new()
    } else {
        store.endpoint_targets(&ids).await.unwrap_or_default()
    };
    targets.into_iter().map(|target| (target.endpoint.id, target.endpoint.tenant)).collect()
}

/// Loads the endpoints of some copies, so that a replay or a dry run can follow their choices. A
/// role that may not read the endpoints gets none, and delivery still checks them.
pub(crate) async fn of_copies(
    store: &dyn OutboxAdmin,
    ids: BTreeSet<String>,
) -> Result<Vec<Endpoint>, OutboxError> {
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    match store.endpoint_targets(&Vec::from_iter(ids)).await {
        Err(error) if error.is_broken() => Ok(Vec::new()),
        targets => Ok(targets?.into_iter().map(|target| redacted(target.endpoint)).collect()),
    }
}

pub async fn deliveries(
    store: &dyn OutboxAdmin,
    endpoint: &Endpoint,
    which: Deliveries,
    after: Option<MessageId>,
    limit: u32,
) -> Result<DeliveryPage, OperationError> {
    let mut deliveries = store
        .endpoint_deliveries(&endpoint.id, &endpoint.tenant, which, after, limit.saturating_add(1))
        .await?;
    // The stored error has advice for the operator. Replace it, because customers see this list.
    for delivery in deliveries.iter_mut().filter(|delivery| {
        in_doubt::is_in_doubt(delivery.reason.as_deref(), delivery.error.as_deref())
    }) {
        delivery.error = Some(IN_DOUBT.into());
    }
    let next = truncate_to_page(&mut deliveries, limit).map(|last| last.id.clone());
    Ok(DeliveryPage { deliveries, next })
}

/// Adds an endpoint, and returns its ID and its secret. By default it gets all topics, and a newly
/// generated secret.
pub async fn add(
    store: &dyn OutboxAdmin,
    person: &Person,
    tenant: &str,
    Update { url, topics, headers, config }: Update,
    secret: Option<String>,
) -> Result<(String, String), OperationError> {
    let new = NewEndpoint {
        tenant: tenant.into(),
        url: url.unwrap_or_default(),
        topics: topics.unwrap_or_else(|| vec!["*".into()]),
        headers: headers.unwrap_or_default(),
        secret: secret.unwrap_or_else(new_endpoint_secret),
        config: config.map(|config| config.0),
    };
    let id = new_endpoint_id();
    let add = OperatorChange::AddEndpoint { id: &id, new: &new };
    person
        .applies(store, "add-endpoint", &audit_name(&id, tenant), add)
        .await
        .map_err(to_operation_error)?;
    Ok((id, new.secret))
}

/// What a change does if the endpoint has been changed since the caller read it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum IfChanged {
    Apply,
    /// It fails with [`OperationError::Conflict`].
    Refuse,
}

/// Returns the endpoint's headers after `edits`, in which `None` removes a header. Pass them to
/// [`update`] with [`IfChanged::Refuse`], or they may undo someone else's change.
pub async fn edited_headers(
    store: &dyn OutboxAdmin,
    endpoint: &Endpoint,
    new_url: Option<&str>,
    edits: BTreeMap<String, Option<String>>,
) -> Result<BTreeMap<String, String>, OperationError> {
    let target = load_target(store, &endpoint.id).await?;
    // If the endpoint can't be opened, a mask keeps a header.
    let value =
        |name: &String| target.headers.get(name).map_or(redact::MASK, String::as_str).into();
    let kept = endpoint.header_names.iter().filter(|name| !edits.contains_key(*name));
    let mut headers = BTreeMap::from_iter(kept.map(|name| (name.clone(), value(name))));
    // The store would take these values for ones that the caller has entered.
    if !headers.is_empty() && new_url.is_some_and(|url| rules::has_other_origin(&endpoint.url, url))
    {
        let names = Vec::from_iter(headers.into_keys()).join(", ");
        return Err(OperationError::Invalid(format!("{}: {names}", rules::MOVES_HEADERS)));
    }
    headers.extend(edits.into_iter().filter_map(|(name, value)| Some((name, value?))));
    Ok(headers)
}

async fn load_target(store: &dyn OutboxAdmin, id: &str) -> Result<EndpointTarget, OperationError> {
    store.endpoint_targets(&[id.to_owned()]).await?.pop().ok_or_else(|| not_found(id))
}

/// Loads an endpoint with its secrets, its headers and its whole URL.
pub async fn with_secrets(
    store: &dyn OutboxAdmin,
    id: &str,
) -> Result<EndpointTarget, OperationError> {
    let mut target = load_target(store, id).await?;
    target.open_error.take().map_or(Ok(target), |error| Err(OperationError::Invalid(error)))
}

/// Replaces the given fields. If the URL, the topics or the config change, the endpoint is tried
/// again at once.
pub async fn update(
    store: &dyn OutboxAdmin,
    person: &Person,
    endpoint: &Endpoint,
    new: Update,
    if_changed: IfChanged,
) -> Result<(), OperationError> {
    let Update { mut url, topics, headers, config } = new;
    let config = config.map(|config| config.0);
    let old_url = load_target(store, &endpoint.id).await?.endpoint.url;
    // A client may send back what it has read.
    if url.as_ref().is_some_and(|url| *url == redact::masked_endpoint_url(&endpoint.url)) {
        url = Some(old_url.clone());
    }
    let fields = [
        ("URL", url.is_some()),
        ("topics", topics.is_some()),
        ("headers", headers.is_some()),
        ("config", config.is_some()),
    ];
    let fields: Vec<&str> =
        fields.into_iter().filter_map(|(name, is_given)| is_given.then_some(name)).collect();
    if fields.is_empty() {
        return Err(OperationError::Invalid(
            "nothing to update; pass a new URL, topics, headers, filter or format".into(),
        ));
    }
    let has_new_url = url.as_ref().is_some_and(|url| *url != old_url);
    let resume_in = if has_new_url { topics_with_keys(store).await? } else { Vec::new() };
    let change = AuditedChange {
        detail: format!(": {}", fields.join(", ")),
        if_changed,
        resume_in,
        ..AuditedChange::new(
            "update-endpoint",
            EndpointChange::Update { url, topics, headers, config },
        )
    };
    change.apply(store, person, endpoint).await
}

/// Parses the grace period of a rotation, or returns the default if none is given.
pub fn parse_grace(grace: Option<&str>) -> Result<Duration, OperationError> {
    let Some(grace) = grace else { return Ok(rules::GRACE_DEFAULT) };
    let invalid =
        || OperationError::Invalid(format!("grace {grace:?} is not a time such as 0s, 30m or 24h"));
    outboxd_base::toml_reader::parse_duration(grace).ok_or_else(invalid)
}

/// A request to replace an endpoint's secret.
pub struct Rotation {
    /// The secret to import. By default, one is generated.
    pub secret: Option<String>,
    /// How long requests are also signed with the replaced secret.
    pub grace: Duration,
    /// Also ends the secrets of earlier rotations, as a grace period of zero does.
    pub force: bool,
}

/// Replaces the secret, and returns the new one. Importing the current secret changes nothing.
pub async fn rotate(
    store: &dyn OutboxAdmin,
    person: &Person,
    endpoint: &Endpoint,
    rotation: &Rotation,
) -> Result<(String, Changed), OperationError> {
    let secret = rotation.secret.clone().unwrap_or_else(new_endpoint_secret);
    let grace = rotation.grace;
    require_valid(rules::check_secret(&secret).and(rules::check_grace(grace)))?;
    if load_target(store, &endpoint.id).await?.secrets.first() == Some(&secret) {
        return Ok((secret, Changed::No));
    }
    let rotate = EndpointChange::Rotate { secret: secret.clone(), grace, force: rotation.force };
    let change = AuditedChange {
        detail: format!(": grace period of {} s", grace.as_secs()),
        if_changed: IfChanged::Refuse,
        ..AuditedChange::new("rotate-endpoint", rotate)
    };
    change.apply(store, person, endpoint).await?;
    Ok((secret, Changed::Yes))
}

pub async fn disable(
    store: &dyn OutboxAdmin,
    person: &Person,
    endpoint: &Endpoint,
    reason: Option<&str>,
) -> Result<(), OperationError> {
    let reason = reason.unwrap_or("manual");
    require_valid(check_text("the reason", reason))?;
    let disabling = EndpointChange::Disable { reason: reason.into() };
    let change = AuditedChange {
        detail: format!(": {reason:?}"),
        ..AuditedChange::new("disable-endpoint", disabling)
    };
    change.apply(store, person, endpoint).await
}

pub async fn enable(
    store: &dyn OutboxAdmin,
    person: &Person,
    endpoint: &Endpoint,
) -> Result<(), OperationError> {
    let change = AuditedChange {
        resume_in: topics_with_keys(store).await?,
        ..AuditedChange::new("enable-endpoint", EndpointChange::Enable)
    };
    change.apply(store, person, endpoint).await
}

/// The result of [`resend`].
#[derive(Default)]
pub struct Resent {
    pub count: u64,
    pub in_doubt_skipped: u64,
}

/// Enables an endpoint, resends its dead letters and waiting retries, and returns how many. That
/// includes everything that it missed while it was disabled. Messages that are expired, discarded
/// or in doubt stay dead. `spacing` is the interval between messages. After an error, it is safe to
/// call this again.
pub async fn resend(
    store: &dyn OutboxAdmin,
    person: &Person,
    endpoint: &Endpoint,
    spacing: Duration,
    plugins: Vec<Routing>,
) -> Result<Resent, OperationError> {
    // Pause the endpoint first, by pausing the key of its copies, which is its ID. In an ordered
    // topic, new events would otherwise overtake the missed ones.
    let topics = store.bounded_stats().await?.into_iter().map(|stats| stats.topic);
    for topic in topics.filter(|topic| CopyTopic::is_for_endpoints(topic)) {
        store.pause_key(&topic, &endpoint.id, RESEND_PAUSE_MAX).await?;
    }
    if endpoint.state == EndpointState::Disabled {
        wait_for_attempts(store, endpoint).await?;
    }
    AuditedChange::new("enable-endpoint", EndpointChange::Enable)
        .apply(store, person, endpoint)
        .await?;

    // The resend is a replay of the endpoint's dead letters and waiting retries.
    let terms = [("state", "dead"), ("state", "pending")].into_iter().collect();
    let request = Request {
        terms,
        endpoint: Some(endpoint.id.clone()),
        missed: true,
        spacing,
        ..Request::default()
    };
    let replay = Replay::new(store, request, plugins, now_ms()).await?;
    let selection = replay.select(store, usize::MAX).await?;
    let blocker_ids = blockers_not_resent(store, endpoint, &selection.ids()).await?;
    let count = replay.carry_out(store, &selection, person, &|_| {}).await?.changed;

    // In an ordered topic, a dead letter at the head of the queue blocks the endpoint. Skip those
    // that were not resent. A message in doubt keeps blocking it, because an operator may yet
    // redrive it, and later events must not overtake it.
    let blockers = store.listed(&blocker_ids, Extent::CAUSES).await?;
    for blocker in blockers.into_iter().filter(|message| !is_in_doubt(&message.summary)) {
        if let Ok(id) = blocker.summary.id.parse() {
            let topic = &blocker.summary.topic;
            keys::skip(store, person, topic, &endpoint.id, Some(MessageId(id))).await?;
        }
    }
    // In ordered topics, this also ends the pause from above.
    close_circuit_breaker(store, endpoint).await?;
    Ok(Resent { count, in_doubt_skipped: selection.in_doubt_skipped() })
}

/// Finds the dead letters that block an ordered endpoint and are not resent, such as a test event.
/// `resent` is sorted.
async fn blockers_not_resent(
    store: &dyn OutboxAdmin,
    endpoint: &Endpoint,
    resent: &[MessageId],
) -> Result<Vec<MessageId>, OutboxError> {
    let topics = topics_with_keys(store).await?;
    let mut blockers = Vec::new();
    if !topics.is_empty() {
        let search = Search {
            states: vec![State::Dead],
            topics,
            keys: vec![endpoint.id.clone()],
            ..Search::default()
        };
        let mut dead = find::all(store, &search.into(), None, usize::MAX).await?;
        dead.retain(|id| resent.binary_search(id).is_err());
        for ids in dead.chunks(find::COUNT_MAX) {
            blockers.extend(
                store
                    .statuses(ids)
                    .await?
                    .iter()
                    .filter(|status| status.is_head)
                    .map(|status| status.id),
            );
        }
    }
    Ok(blockers)
}

pub async fn delete(
    store: &dyn OutboxAdmin,
    person: &Person,
    endpoint: &Endpoint,
) -> Result<(), OperationError> {
    AuditedChange::new("delete-endpoint", EndpointChange::Delete)
        .apply(store, person, endpoint)
        .await
}

/// Publishes a test event, and returns its ID. With `event_type`, it is that type's example in the
/// plugins' catalog.
pub async fn send_test_event(
    store: &dyn OutboxAdmin,
    person: &Person,
    endpoint: &Endpoint,
    event_type: Option<&str>,
    plugins: &[Routing],
) -> Result<MessageId, OperationError> {
    let event = endpoint.test_event().map_err(to_operation_error)?;
    let event = &match event_type {
        Some(event_type) => catalog::with_example(event, event_type, plugins)?,
        None => event,
    };
    let id = MessageId(Uuid::now_v7());
    let what = audit_name(&endpoint.id, &endpoint.tenant);
    person
        .applies(store, "test-endpoint", &what, OperatorChange::PublishTestEvent { id, event })
        .await?;
    Ok(id)
}

/// A change of an endpoint, and what its transaction does besides.
struct AuditedChange {
    change: EndpointChange,
    /// Its name in the audit log.
    action: &'static str,
    /// What follows the endpoint's name in the audit log.
    detail: String,
    if_changed: IfChanged,
    /// The topics in which it closes the endpoint's circuit breaker.
    resume_in: Vec<String>,
}

impl AuditedChange {
    fn new(action: &'static str, change: EndpointChange) -> AuditedChange {
        let if_changed = IfChanged::Apply;
        AuditedChange { change, action, detail: String::new(), if_changed, resume_in: Vec::new() }
    }

    async fn apply(
        &self,
        store: &dyn OutboxAdmin,
        person: &Person,
        Endpoint { id, tenant, updated_at_ms, .. }: &Endpoint,
    ) -> Result<(), OperationError> {
        let change = OperatorChange::Endpoint {
            id,
            updated_at_ms: (self.if_changed == IfChanged::Refuse).then_some(*updated_at_ms),
            change: &self.change,
            resume_in: &self.resume_in,
        };
        let what = audit_name(id, tenant) + &self.detail;
        match person.applies(store, self.action, &what, change).await.map_err(to_operation_error)? {
            Changed::Yes => Ok(()),
            Changed::No if store.endpoint(id).await?.is_none() => Err(not_found(id)),
            Changed::No => Err(OperationError::Conflict(format!(
                "endpoint {id:?} was changed at the same time; check it, and try again"
            ))),
        }
    }
}

/// Returns the topics in which endpoints are keys.
async fn topics_with_keys(store: &dyn OutboxAdmin) -> Result<Vec<String>, OutboxError> {
    let mut topics = store.ordered_topics().await?;
    topics.retain(|topic| CopyTopic::is_for_endpoints(topic));
    Ok(topics)
}

/// Ends the pause of the endpoint's circuit breaker, so that a repaired endpoint is tried at once.
pub(crate) async fn close_circuit_breaker(
    store: &dyn OutboxAdmin,
    endpoint: &Endpoint,
) -> Result<(), OutboxError> {
    for topic in topics_with_keys(store).await? {
        store.resume_key(&topic, &endpoint.id).await?;
    }
    Ok(())
}

/// Waits briefly for the endpoint's attempts in flight. An attempt that found the endpoint disabled
/// may not have written its dead letter yet, and the resend would miss it.
async fn wait_for_attempts(
    store: &dyn OutboxAdmin,
    endpoint: &Endpoint,
) -> Result<(), OutboxError> {
    let search = Search {
        states: vec![State::Processing],
        keys: vec![endpoint.id.clone()],
        ..Search::default()
    };
    let mut ids = find::all(store, &search.into(), None, find::COUNT_MAX).await?;
    let deadline = Instant::now() + SETTLE_WAIT_MAX;
    while !ids.is_empty() && Instant::now() < deadline {
        sleep(Duration::from_millis(50)).await;
        let statuses = store.statuses(&ids).await?;
        ids = statuses
            .iter()
            .filter(|status| status.state == State::Processing)
            .map(|status| status.id)
            .collect();
    }
    Ok(())
}

/// Truncates a list that was read with `limit + 1`, and returns its last item if there is a next
/// page.
fn truncate_to_page<T>(items: &mut Vec<T>, limit: u32) -> Option<&T> {
    let has_more = items.len() > limit as usize;
    items.truncate(limit as usize);
    if has_more { items.last() } else { None }
}

/// Redacts the endpoint's URL, because customers put tokens into their URLs.
fn redacted(endpoint: Endpoint) -> Endpoint {
    Endpoint { url: redact::masked_endpoint_url(&endpoint.url), ..endpoint }
}

fn audit_name(id: &str, tenant: &str) -> String {
    format!("endpoint {id:?} of tenant {tenant:?}")
}

fn not_found(id: &str) -> OperationError {
    OperationError::NotFound(format!("there is no endpoint {id:?}"))
}

fn check_text(name: &str, text: &str) -> Result<(), String> {
    if !(1..=TEXT_BYTES_MAX).contains(&text.len()) || text.contains(char::is_control) {
        return Err(format!(
            "{name} must have 1 to {TEXT_BYTES_MAX} bytes and no control characters"
        ));
    }
    Ok(())
}

fn require_valid(result: Result<(), String>) -> Result<(), OperationError> {
    result.map_err(OperationError::Invalid)
}

/// The store reports invalid input as `Refused`. That is the caller's mistake, and not a database
/// failure.
fn to_operation_error(error: OutboxError) -> OperationError {
    if error.is_refused() { OperationError::Invalid(error.reason()) } else { error.into() }
}
