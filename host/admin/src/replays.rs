//! Replays of delivered messages, shared by the API and the admin UI.
//!
//! Like the actions in `actions.rs`, a replay first selects its messages. A *preview* (a dry
//! run) gives the client their IDs as a token. The client sends that back in the request's field
//! `selection`, which limits the real replay to those messages.

use std::time::Duration;

use outboxd_base::times::now_ms;
use serde::Deserialize;
use utoipa::ToSchema;

use crate::Admin;
use crate::actions::{
    ActionRequest, FilterValue, MESSAGES_MAX, deserialize_filters, filters_schema,
};
use crate::error::RequestError;
use crate::operations::act::{RATE_DEFAULT, spacing};
use crate::operations::actor::Person;
use crate::operations::bulk::Done;
use crate::operations::format::number;
use crate::operations::replay::{Replay, Request, Selection};
use crate::operations::selected::Selected;
use crate::operations::stable_ids::row_ids;
use crate::query::parse_id;

/// The messages to replay: either `ids`, or filters, or `all`, or `missed`.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReplayRequest {
    /// Full message IDs.
    #[serde(default)]
    pub ids: Vec<String>,
    /// Short for `where.topic`.
    pub topic: Option<String>,
    /// Selects every delivered message. It is required without a filter, so that an empty request
    /// sends nothing.
    #[serde(default)]
    pub all: bool,
    #[serde(default, rename = "where", deserialize_with = "deserialize_filters")]
    #[schema(schema_with = filters_schema)]
    pub filters: Vec<(String, FilterValue)>,
    /// The name of the one subscriber that gets the messages.
    pub subscriber: Option<String>,
    /// The ID of the one endpoint that gets the messages.
    pub endpoint: Option<String>,
    /// Responds with 404 unless the endpoint belongs to this tenant. Null is an error here and in
    /// `topic`, `subscriber` and `endpoint`.
    pub tenant: Option<String>,
    /// Sends only what the subscriber or endpoint has not received.
    #[serde(default)]
    pub missed: bool,
    /// The rate, such as `20/s`. The default is `100/s`.
    pub rate: Option<String>,
    /// Also sends messages whose expiry has passed. `ids` implies it.
    #[serde(default)]
    pub include_expired: bool,
    /// Sends a fanned-out event again to each subscriber and endpoint that has received it.
    #[serde(default)]
    pub include_recipients: bool,
    /// Counts the messages and changes nothing.
    #[serde(default)]
    pub dry_run: bool,
    /// Adds `selection` to the response of a dry run.
    #[serde(default)]
    pub with_selection: bool,
    /// The `selection` from a dry run of the same request. Only messages that the dry run counted
    /// are sent.
    pub selection: Option<String>,
}

/// A valid request, with the messages that it applies to now.
pub struct PreparedReplay {
    pub replay: Replay,
    /// The messages that will be sent.
    pub selection: Selection,
    /// The number of messages in the preview, or the number selected now if there was no preview.
    pub previewed_count: u64,
    /// More messages match than one request may send. Such a replay is rejected instead of
    /// truncated, because repeating it would send the same first messages again. A replay of only
    /// what a recipient has missed is exempt, because it skips what the recipient has received.
    pub is_too_large: bool,
    /// The time from which relative filters count back.
    at_ms: i64,
}

impl ReplayRequest {
    /// Validates the request and selects its messages. It changes nothing.
    pub async fn prepare(self, admin: &Admin) -> Result<PreparedReplay, RequestError> {
        let previewed: Option<Selected> = self
            .selection
            .as_deref()
            .map(str::parse)
            .transpose()
            .map_err(RequestError::BadRequest)?;
        // A filter such as `since=2h` must mean the same as in the preview, so it uses that time.
        let at_ms = previewed.as_ref().map_or_else(now_ms, |previewed| previewed.at_ms);
        let missed = self.missed;
        let includes_recipients = self.include_recipients;
        let mut request = self.into_request()?;
        // A subscriber's target sees a different ID than the copy's row has. Accept either.
        request.ids = row_ids(&*admin.store, &request.ids).await?;
        let mut replay =
            Replay::new(&*admin.store, request, admin.handlers.routing(), at_ms).await?;
        if includes_recipients {
            replay = replay.with_recipients(&*admin.store).await?;
        }
        // More messages may match now than at the preview. Select more, so that they don't crowd
        // out the previewed ones.
        let limit = if previewed.is_some() { 2 * MESSAGES_MAX } else { MESSAGES_MAX };
        let mut selection = replay.select(&*admin.store, limit).await?;
        if let Some(previewed) = &previewed {
            selection.narrow_to(&previewed.ids);
            selection.more = previewed.more;
        }
        let previewed_count =
            previewed.map_or(selection.count(), |previewed| previewed.ids.len() as u64);
        Ok(PreparedReplay {
            replay,
            previewed_count,
            is_too_large: selection.more && !missed,
            selection,
            at_ms,
        })
    }

    fn into_request(self) -> Result<Request, RequestError> {
        let invalid = |why: &str| Err(RequestError::BadRequest(why.into()));
        // The filters follow the same rules as those of an action, so that type validates them.
        let terms =
            ActionRequest { topic: self.topic, filters: self.filters, ..ActionRequest::default() }
                .terms()?;
        let has_ids = !self.ids.is_empty();
        let has_filter = self.all || !terms.is_empty();
        if !has_ids && !has_filter && !self.missed {
            return invalid("no messages are selected; pass ids, a filter or all");
        }
        if has_ids && has_filter {
            return invalid("pass either ids or a filter, not both");
        }
        if self.with_selection && !self.dry_run {
            return invalid("with_selection requires dry_run");
        }
        Ok(Request {
            ids: self.ids.iter().map(|id| parse_id(id)).collect::<Result<_, _>>()?,
            terms,
            subscriber: self.subscriber,
            endpoint: self.endpoint,
            tenant: self.tenant,
            missed: self.missed,
            include_expired: self.include_expired,
            never_expired: false,
            spacing: parse_rate(self.rate.as_deref())?,
        })
    }
}

impl PreparedReplay {
    /// Encodes the selected IDs, for the client to send back as `selection`.
    pub fn token(&self) -> String {
        Selected {
            ids: self.selection.ids(),
            more: self.selection.more,
            at_ms: self.at_ms,
            ..Selected::default()
        }
        .token()
    }

    pub async fn carry_out(&self, admin: &Admin, operator: &Person) -> Result<Done, RequestError> {
        if self.is_too_large {
            return Err(RequestError::BadRequest(too_large_error()));
        }
        let ignore_progress = |_: u64| {};
        Ok(self
            .replay
            .carry_out(&*admin.store, &self.selection, operator, &ignore_progress)
            .await?)
    }
}

pub fn too_large_error() -> String {
    let limit = number(MESSAGES_MAX as u64);
    format!(
        "more than {limit} messages match; split the replay with since and until, or run \"outboxd replay\""
    )
}

/// Parses a rate such as `20/s` into the interval between two messages.
pub fn parse_rate(rate: Option<&str>) -> Result<Duration, RequestError> {
    let rate = rate.unwrap_or(RATE_DEFAULT);
    spacing(rate).map_err(|why| RequestError::BadRequest(format!("rate {rate:?}: {why}")))
}
