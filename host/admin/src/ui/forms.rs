//! Handles the forms that act on messages, topics, plugins and keys. `notice.rs` shows each result
//! on the page that the form returns to.

use axum::Extension;
use axum::extract::State;

use super::frame::ErrorPage;
use super::keys::ChosenKey;
use super::{notice, shown};
use crate::Admin;
use crate::actions::{self, ActionRequest, FilterValue, KeyAction, TopicAction};
use crate::form::Outcome;
use crate::operations::act::{Action, RATE_DEFAULT};
use crate::operations::actor::Person;
use crate::operations::bulk::Done;
use crate::operations::filter::Terms;
use crate::query::{Fields, parse_id};

/// The prefix of the form fields that are search filters. Without it, the filter `id` could not be
/// told from the `id` of a selected message.
pub const FILTER_PREFIX: &str = "where.";

/// Applies an action, such as a redrive, to the messages that the form names by ID or by filters.
/// The field `selection` has the messages that a confirmation page has counted.
pub async fn act_on_messages(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    Extension(action): Extension<Action>,
    Extension(fields): Extension<Fields>,
) -> Result<Outcome, ErrorPage> {
    let field = |name: &str| fields.get(name).map(str::to_owned);
    let filter_names = Terms::NAMES.map(|name| format!("{FILTER_PREFIX}{name}"));
    fields.reject_unknown(&[
        &["id", "all", "rate", "include_expired", "selection", "back"],
        &[shown::TIME_FIELD, shown::DEAD_FIELD],
        &filter_names.each_ref().map(String::as_str),
    ])?;
    let filters = fields.pairs().filter_map(|(name, value)| {
        Some((name.strip_prefix(FILTER_PREFIX)?.to_owned(), FilterValue::One(value.into())))
    });
    let all = field("all").is_some();
    let mut row_ids =
        fields.get_all("id").iter().map(|id| parse_id(id)).collect::<Result<Vec<_>, _>>()?;
    // The confirmation of ticked messages has no filters, and names them only in its selection.
    if !all {
        row_ids.extend(shown::ids_in(fields.get("selection"))?);
    }
    if !all && row_ids.is_empty() {
        return Ok(notice::nothing_ticked());
    }
    let request = ActionRequest {
        row_ids,
        all,
        filters: filters.collect(),
        // The default rate is treated as absent, so the notice gets `spacing_ms` only for another
        // rate.
        rate: field("rate").filter(|rate| rate != RATE_DEFAULT),
        include_expired: field("include_expired").is_some(),
        // A discard of an event also covers its copies, as the other actions always do.
        include_recipients: true,
        selection: field("selection"),
        ..ActionRequest::default()
    };
    let mut prepared = request.prepare(&admin, action).await?;
    shown::retain_unchanged(&*admin.store, &fields, &mut prepared.selected.ids).await?;
    let result = prepared.carry_out(&admin, &operator).await?;
    let mut outcome = notice::of(action.as_str(), result.done)
        .with_count("skipped", result.skipped)
        .with_count("expired", result.caveats.expired)
        .with_count("in_doubt_skipped", result.in_doubt_skipped);
    if request.rate.is_some() {
        outcome = outcome.with("spacing_ms", prepared.plan.spacing.as_millis());
    }
    // The notice offers to stop this redrive, and no other.
    if action == Action::Redrive && result.done.changed > 1 {
        outcome.details = Some(prepared.selected.token());
    }
    Ok(outcome)
}

pub async fn act_on_topic(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    Extension(action): Extension<TopicAction>,
    Extension(fields): Extension<Fields>,
) -> Result<Outcome, ErrorPage> {
    let topic = fields.get("topic").unwrap_or_default();
    let done = actions::act_on_topic(&admin, &operator, action, topic).await?;
    Ok(notice::of(if action == TopicAction::Pause { "pause" } else { "resume" }, done))
}

/// Pauses or resumes a plugin. Those are the same actions as for a topic.
pub async fn act_on_plugin(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    Extension(action): Extension<TopicAction>,
    Extension(fields): Extension<Fields>,
) -> Result<Outcome, ErrorPage> {
    let plugin = fields.get("plugin").unwrap_or_default();
    let done = actions::act_on_plugin(&admin, &operator, action, plugin).await?;
    Ok(notice::of(
        if action == TopicAction::Pause { "pause-plugin" } else { "resume-plugin" },
        done,
    ))
}

/// Acts on the keys in the field `chosen`. A skip applies only to the dead letters that it names.
pub async fn act_on_keys(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    Extension(action): Extension<KeyAction>,
    Extension(fields): Extension<Fields>,
) -> Result<Outcome, ErrorPage> {
    let keys = ChosenKey::all_in(&fields);
    if keys.is_empty() {
        return Ok(notice::nothing_ticked());
    }
    let mut changed = 0;
    for ChosenKey { topic, key, dead_letter, was_paused } in keys {
        let dead_letter = match action {
            KeyAction::Skip => {
                let id = dead_letter.and_then(|id| parse_id(&id).ok());
                let Some(id) = id else { continue };
                let mut unchanged = vec![id];
                shown::retain_unchanged(&*admin.store, &fields, &mut unchanged).await?;
                if unchanged.is_empty() {
                    continue;
                }
                Some(id)
            }
            // Once its pause has ended, a resume would cut its head's backoff delay short instead.
            KeyAction::ResumeKey
                if was_paused && admin.store.key_wait(&topic, &key).await?.pause.is_none() =>
            {
                continue;
            }
            KeyAction::ResumeKey => None,
        };
        changed += actions::act_on_key(&admin, &operator, action, &topic, &key, dead_letter)
            .await?
            .changed;
    }
    let name = if action == KeyAction::Skip { "skip" } else { "resume-key" };
    Ok(notice::of(name, Done { changed, more: false }))
}
