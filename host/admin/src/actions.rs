//! Actions on messages, topics, plugins and keys, shared by the API and the admin UI.
//!
//! An action on messages has two steps: `prepare` selects the message IDs, and `carry_out` changes
//! them. A dry run or a confirmation page stops after the first step, and gives the client the IDs
//! as a `selection` token. A request that sends the token back changes only messages that were in
//! that preview.
//!
//! The *recipients* of a message are the subscribers and endpoints that have a copy of it. An
//! action also applies to those copies, but a discard does so only on request.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use outboxd_base::times::now_ms;
use outboxd_core::MessageId;
use outboxd_relay::metrics::Snapshot;
use outboxd_store::TopicStats;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use tokio::time::Instant;
use utoipa::openapi::schema::{AdditionalProperties, Object, ObjectBuilder, Type};
use utoipa::{PartialSchema as _, ToSchema};

use super::Admin;
use super::query::{check_name, parse_id};
use crate::error::RequestError;
use crate::operations::act::{Action, Plan, RATE_DEFAULT, spacing};
use crate::operations::actor::Person;
use crate::operations::bulk::Done;
use crate::operations::filter::{Terms, find_plugin};
use crate::operations::recipients::LeftOut;
use crate::operations::selected::{Caveats, Selected, is_zero};
use crate::operations::stable_ids::row_ids;
use crate::operations::{keys, pauses};

/// The most messages that one request changes.
pub const MESSAGES_MAX: usize = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum TopicAction {
    Pause,
    Resume,
}

/// Actions on a key of a topic that is ordered or limited by key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum KeyAction {
    Skip,
    ResumeKey,
}

/// The messages to change: either `ids`, or filters, or `all`.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ActionRequest {
    /// Full message IDs.
    #[serde(default)]
    pub ids: Vec<String>,
    /// Short for `where.topic`.
    pub topic: Option<String>,
    /// Short for `where.reason`.
    pub reason: Option<String>,
    /// Selects the messages of every topic. It is required without a filter, so that an empty
    /// request changes nothing.
    #[serde(default)]
    pub all: bool,
    #[serde(default, rename = "where", deserialize_with = "deserialize_filters")]
    #[schema(schema_with = filters_schema)]
    pub filters: Vec<(String, FilterValue)>,
    /// The rate of a redrive, such as `20/s`. The default is `100/s`.
    pub rate: Option<String>,
    /// Also redrives dead letters whose expiry has passed.
    #[serde(default)]
    pub include_expired: bool,
    /// Makes a redrive call a handler again that has succeeded, and whose follow-ups were refused.
    #[serde(default)]
    pub rerun: bool,
    /// Makes a discard follow an event's ID, key or topic to its subscribers and endpoints, as the
    /// other actions do.
    #[serde(default)]
    pub include_recipients: bool,
    /// Counts the messages and changes nothing.
    #[serde(default)]
    pub dry_run: bool,
    /// Adds `selection` to the response of a dry run.
    #[serde(default)]
    pub with_selection: bool,
    /// The `selection` from a dry run of the same request. Only messages that the dry run counted
    /// are changed.
    pub selection: Option<String>,
    /// Like `ids`, for the admin UI, which knows the IDs of the rows.
    #[serde(skip)]
    pub row_ids: Vec<MessageId>,
}

#[derive(Deserialize, ToSchema)]
#[serde(untagged, expecting = "expected a string or a list of strings")]
pub enum FilterValue {
    One(String),
    Several(Vec<String>),
    Flag(bool),
}

/// Reads an object as a list, because a map would drop a filter whose name is repeated.
pub fn deserialize_filters<'de, D: Deserializer<'de>>(
    object: D,
) -> Result<Vec<(String, FilterValue)>, D::Error> {
    struct FiltersVisitor;

    impl<'de> Visitor<'de> for FiltersVisitor {
        type Value = Vec<(String, FilterValue)>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object of filters")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            std::iter::from_fn(|| map.next_entry().transpose()).collect()
        }
    }
    object.deserialize_map(FiltersVisitor)
}

pub fn filters_schema() -> Object {
    ObjectBuilder::new()
        .description(Some(
            "The filters of `GET /api/search` by name, such as `{\"key\": [\"a\", \"b\"], \"since\": \"2h\"}`.",
        ))
        .property_names(Some(
            ObjectBuilder::new().schema_type(Type::String).enum_values(Some(Terms::NAMES)).build(),
        ))
        .additional_properties(Some(AdditionalProperties::RefOr(FilterValue::schema())))
        .build()
}

/// The result of an action on messages.
#[derive(Serialize, ToSchema)]
pub struct ActionResult {
    #[serde(flatten)]
    pub done: Done,
    /// Messages that were counted but not changed, because they were locked or no longer matched.
    /// Omitted if zero.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub skipped: u64,
    #[serde(flatten)]
    pub caveats: Caveats,
    /// Messages that match, but are skipped because they are in doubt. The filter `in_doubt` sends
    /// them. Omitted if zero.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub in_doubt_skipped: u64,
    /// The plugins and tenants whose messages only `include_recipients` would discard. Omitted if
    /// there are none.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub left_out: BTreeSet<String>,
}

/// A valid request, with the messages that it applies to now.
pub struct PreparedAction {
    pub plan: Plan,
    pub selected: Selected,
    /// The recipients whose copies a discard would only include with `include_recipients`.
    pub left_out: LeftOut,
    pub in_doubt_skipped: u64,
    /// The number of messages in the preview, or the number selected now if there was no preview.
    previewed_count: usize,
}

impl ActionRequest {
    /// Validates the request and selects its messages. It changes nothing.
    pub async fn prepare(
        &self,
        admin: &Admin,
        action: Action,
    ) -> Result<PreparedAction, RequestError> {
        let previewed: Option<Selected> = self
            .selection
            .as_deref()
            .map(str::parse)
            .transpose()
            .map_err(RequestError::BadRequest)?;
        // A filter such as `since=2h` must mean the same as in the preview, so it uses that time.
        let at_ms = previewed.as_ref().map_or_else(now_ms, |previewed| previewed.at_ms);
        let mut plan = self.plan(admin, action, at_ms).await?;
        let includes_recipients = action != Action::Discard || self.include_recipients;
        if includes_recipients {
            plan = plan.with_recipients(&*admin.store).await?;
        }
        let selected = match &previewed {
            Some(previewed) => plan.reselect(&*admin.store, previewed).await?,
            None => plan.select(&*admin.store, MESSAGES_MAX).await?,
        };
        // After a preview, the client already knows which recipients are left out.
        let left_out = if includes_recipients || previewed.is_some() {
            LeftOut::default()
        } else {
            plan.left_out(&*admin.store, &selected).await?
        };
        let in_doubt_skipped = plan.in_doubt_skipped(&*admin.store).await?;
        Ok(PreparedAction {
            previewed_count: previewed.as_ref().unwrap_or(&selected).ids.len(),
            plan,
            selected,
            left_out,
            in_doubt_skipped,
        })
    }

    /// Validates the request. Relative filters such as `since=2h` count back from `at_ms`.
    async fn plan(&self, admin: &Admin, action: Action, at_ms: i64) -> Result<Plan, RequestError> {
        let terms = self.terms()?;
        let invalid = |why: &str| Err(RequestError::BadRequest(why.into()));
        if self.with_selection && !self.dry_run {
            return invalid("with_selection requires dry_run");
        }
        let has_ids = !self.ids.is_empty() || !self.row_ids.is_empty();
        let has_filter = self.all || !terms.is_empty();
        if has_ids && has_filter {
            return invalid("pass either ids or a filter, not both");
        }
        let mut plan = if has_ids {
            let ids: Vec<_> = self.ids.iter().map(|id| parse_id(id)).collect::<Result<_, _>>()?;
            // A caller may know a copy by the ID that its target saw, which is not that of its row.
            Plan::of_ids(
                action,
                [row_ids(&*admin.store, &ids).await?, self.row_ids.clone()].concat(),
            )
        } else if has_filter {
            Plan::matching(action, &terms, at_ms, &admin.handlers.routing())
                .map_err(RequestError::BadRequest)?
        } else {
            return invalid("no messages are selected; pass ids, a filter or all");
        };
        let rate = self.rate.as_deref().unwrap_or(RATE_DEFAULT);
        // The spacing is the interval between two redriven messages.
        plan.spacing = spacing(rate)
            .map_err(|why| RequestError::BadRequest(format!("rate {rate:?}: {why}")))?;
        plan.include_expired |= self.include_expired;
        plan.rerun = self.rerun;
        Ok(plan)
    }

    /// Returns all filters of the request as pairs of a name and a value.
    pub fn terms(&self) -> Result<Terms, RequestError> {
        // An empty value usually comes from an unset variable in a script. Treating it as "any"
        // would change too many messages.
        let empty_error =
            |name: &str| Err(RequestError::BadRequest(format!("{name} is empty; give it a value")));
        let mut pairs: Vec<(&str, String)> = Vec::new();
        for (name, value) in [("topic", &self.topic), ("reason", &self.reason)] {
            match value.as_deref() {
                // With IDs, ignoring an empty value cannot select more messages. Clients that
                // always send every field rely on this.
                Some("") if !self.ids.is_empty() => {}
                Some("") => return empty_error(name),
                Some(value) => pairs.push((name, value.to_owned())),
                None => {}
            }
        }
        for (name, value) in &self.filters {
            check_name(name, &Terms::NAMES)?;
            match value {
                FilterValue::One(value) => pairs.push((name, value.clone())),
                FilterValue::Flag(flag)
                    if ["failed", "in_doubt", "scheduled", "captured"].contains(&name.as_str()) =>
                {
                    pairs.push((name, flag.to_string()))
                }
                FilterValue::Flag(_) => {
                    return Err(RequestError::BadRequest(format!("where.{name} must be a string")));
                }
                FilterValue::Several(values) if values.is_empty() => {
                    return empty_error(&format!("where.{name}"));
                }
                FilterValue::Several(values) => {
                    pairs.extend(values.iter().map(|value| (name.as_str(), value.clone())))
                }
            }
        }
        Ok(pairs.into_iter().collect())
    }
}

impl PreparedAction {
    pub async fn carry_out(
        &self,
        admin: &Admin,
        operator: &Person,
    ) -> Result<ActionResult, RequestError> {
        let ignore_progress = |_: u64| {};
        let done =
            self.plan.carry_out(&*admin.store, &self.selected, operator, &ignore_progress).await?;
        let skipped = (self.previewed_count as u64).saturating_sub(done.changed);
        Ok(ActionResult {
            done,
            skipped,
            caveats: self.selected.caveats,
            in_doubt_skipped: self.in_doubt_skipped,
            left_out: self.left_out.names.clone(),
        })
    }
}

/// Lets a blocked or paused key continue, and records that in the audit log. `dead_letter` limits a
/// skip to that message.
pub async fn act_on_key(
    admin: &Admin,
    operator: &Person,
    action: KeyAction,
    topic: &str,
    key: &str,
    dead_letter: Option<MessageId>,
) -> Result<Done, RequestError> {
    check_topic_and_key(topic, key)?;
    let store = &*admin.store;
    match action {
        KeyAction::Skip => {
            let skipped = keys::skip(store, operator, topic, key, dead_letter).await?;
            Ok(Done { changed: skipped.is_some().into(), more: false })
        }
        KeyAction::ResumeKey if dead_letter.is_some() => {
            Err(RequestError::BadRequest("message applies only to skip".into()))
        }
        KeyAction::ResumeKey => Ok(keys::resume(store, operator, topic, key).await?.into()),
    }
}

/// Pauses or resumes a topic. It also updates the cached statistics of the topics (the *snapshot*),
/// so that the next page shows the change at once.
pub async fn act_on_topic(
    admin: &Admin,
    operator: &Person,
    action: TopicAction,
    topic: &str,
) -> Result<Done, RequestError> {
    let paused = action == TopicAction::Pause;
    check_topic_and_key(topic, "")?;
    let routing = admin.handlers.routing();
    let changed = match action {
        TopicAction::Pause => pauses::pause_topic(&*admin.store, operator, topic, &routing).await?,
        TopicAction::Resume => {
            pauses::resume_topic(&*admin.store, operator, topic, &routing).await?
        }
    };
    admin.snapshot.rcu(|last| {
        let mut snapshot = Snapshot { changed_at: Some(Instant::now()), ..Snapshot::clone(last) };
        match snapshot.topics.iter_mut().find(|stats| stats.topic == topic) {
            Some(stats) => stats.paused = paused,
            None if paused => snapshot.topics.push(TopicStats {
                topic: topic.into(),
                paused,
                ..TopicStats::default()
            }),
            None => {}
        }
        Arc::new(snapshot)
    });
    Ok(changed.into())
}

/// Pauses or resumes a plugin. It also reads which topics are now paused into the cached snapshot,
/// so that the next page shows the change at once.
pub async fn act_on_plugin(
    admin: &Admin,
    operator: &Person,
    action: TopicAction,
    name: &str,
) -> Result<Done, RequestError> {
    let routing = admin.handlers.routing();
    let changed = match action {
        TopicAction::Pause => {
            let plugin = find_plugin(name, &routing).map_err(RequestError::BadRequest)?;
            pauses::pause_plugin(&*admin.store, operator, plugin).await?
        }
        TopicAction::Resume => {
            pauses::resume_plugin(&*admin.store, operator, name, &routing).await?
        }
    };
    if let Ok(fresh_stats) = admin.store.bounded_stats().await {
        admin.snapshot.rcu(|last| {
            let mut snapshot =
                Snapshot { changed_at: Some(Instant::now()), ..Snapshot::clone(last) };
            for stats in &mut snapshot.topics {
                stats.paused =
                    fresh_stats.iter().any(|fresh| fresh.paused && fresh.topic == stats.topic);
            }
            Arc::new(snapshot)
        });
    }
    Ok(changed.into())
}

fn check_topic_and_key(topic: &str, key: &str) -> Result<(), RequestError> {
    if topic.is_empty() || topic.contains('\0') || key.contains('\0') {
        return Err(RequestError::BadRequest(
            "the topic must not be empty, and neither it nor the key may contain a NUL".into(),
        ));
    }
    Ok(())
}
