//! The notice at the top of a page that reports the result of an action. A form's handler passes
//! the result in the URL that it redirects to.

use maud::{Html, html};
use serde::Deserialize;

use super::context::url;
use super::layout::link;
use crate::form::Outcome;
use crate::operations::bulk::Done;

/// The result of an action, parsed from the URL. It has only known words and numbers, so that a
/// crafted link cannot put other text on the page.
#[derive(Clone, Debug, Deserialize)]
pub struct Notice {
    done: Option<DoneAction>,
    changed: Option<u64>,
    more: Option<bool>,
    /// The time between two redriven messages, if the operator chose a rate.
    spacing_ms: Option<u64>,
    /// Messages that were counted but not changed.
    skipped: Option<u64>,
    /// Messages that were redriven although they had expired.
    expired: Option<u64>,
    in_doubt_skipped: Option<u64>,
    /// The form had been sent before, and this is the result that it had then.
    repeated: Option<bool>,
    /// The ID of a redrive's submission, which knows its messages. It is only used in a link.
    submission: Option<String>,
}

/// The parameters of a [`Notice`], which any page that a form leads back to must accept.
pub const PARAMETERS: &[&str] = &[
    "done",
    "changed",
    "more",
    "spacing_ms",
    "skipped",
    "expired",
    "in_doubt_skipped",
    "repeated",
    "submission",
];

/// Returns the outcome that shows the notice for an action, such as `redrive`.
pub fn of(action: &str, Done { changed, more }: Done) -> Outcome {
    Outcome::default().with("done", action).with("changed", changed).with("more", more)
}

/// Returns the outcome of a list's form in which no row was ticked.
pub fn nothing_ticked() -> Outcome {
    Outcome::default().with("done", "nothing-ticked")
}

/// Returns the outcome of a form whose page no longer showed the current state.
pub fn stale() -> Outcome {
    Outcome::default().with("done", "stale")
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum DoneAction {
    Redrive,
    StopRedrive,
    RetryNow,
    Discard,
    Pause,
    Resume,
    PausePlugin,
    ResumePlugin,
    Skip,
    ResumeKey,
    Replay,
    Repair,
    Stale,
    NothingTicked,
    // The actions on an endpoint.
    Add,
    Rotate,
    Update,
    Disable,
    Enable,
    Resend,
    ResendOne,
    Delete,
    Test,
}

impl Notice {
    pub fn render(self) -> Html {
        let is_redrive = matches!(self.done, Some(DoneAction::Redrive));
        let stoppable = self.submission.as_deref().filter(|_| is_redrive);
        html! {
            @if let Some(text) = self.text() {
                p.notice.unchanged[self.changed.unwrap_or(0) == 0] role="status" {
                    (text)
                    @if self.repeated == Some(true) { " The form was sent more than once, and took effect only the first time." }
                    @if stoppable.is_some() { " " a href=(url(link("/confirm/stop-redrive", &[("submission", stoppable)]))) { "Stop this redrive…" } }
                    @if let Some(count) = self.in_doubt_skipped {
                        " Skipped because they are in doubt: " (count) ". "
                        a href=(url("/messages?in_doubt=true")) { "Review and redrive messages in doubt" }
                    }
                }
            }
        }
    }

    fn text(&self) -> Option<String> {
        let count = self.changed.unwrap_or(0);
        let text = match (self.done?, count) {
            (DoneAction::Stale, _) => {
                "Nothing was changed, because the page was out of date. This is the current state.".to_owned()
            }
            (DoneAction::NothingTicked, _) => "Nothing was changed. Tick at least one row first.".to_owned(),
            (_, 0) if self.skipped.is_some() => "Nothing was changed.".to_owned(),
            (DoneAction::Redrive, 0) if self.in_doubt_skipped.is_some() => {
                "Nothing was redriven.".to_owned()
            }
            (DoneAction::Redrive, 0) => {
                "Nothing was redriven: only dead letters can be.".to_owned()
            }
            (DoneAction::RetryNow, 0) => {
                "Nothing was changed: only pending messages can be retried now.".to_owned()
            }
            (DoneAction::Discard, 0) => {
                "Nothing was discarded: the messages were already delivered or discarded."
                    .to_owned()
            }
            (DoneAction::Redrive, count) => {
                let spread_over = |ms: u64| {
                    format!("spread over {}", outboxd_base::times::span(ms.saturating_mul(count)))
                };
                format!(
                    "Redriven: {count}. They will be delivered again, {}.",
                    self.spacing_ms.map_or("100 per second".into(), spread_over)
                )
            }
            (DoneAction::StopRedrive, 0) => "Nothing was stopped: none of the messages is still waiting.".to_owned(),
            (DoneAction::StopRedrive, count) => {
                format!("Stopped: {count}. They are dead letters again.")
            }
            (DoneAction::ResumeKey | DoneAction::Skip, 2..) => format!("{count} keys are resumed."),
            (DoneAction::RetryNow, count) => format!("Due now: {count}."),
            (DoneAction::Discard, count) => format!("Discarded: {count}."),
            (DoneAction::Replay, count) => {
                format!("Replayed: {count}. They will be sent at the rate that you chose.")
            }
            (DoneAction::Repair, _) => {
                "The payload is corrected, and the message will be retried.".to_owned()
            }
            (DoneAction::Add, _) => "The endpoint is added.".to_owned(),
            (DoneAction::Rotate, _) => "The secret is rotated.".to_owned(),
            (DoneAction::Update, 0) => "Nothing was changed, because you edited nothing.".to_owned(),
            (DoneAction::Update, _) => "The endpoint is updated.".to_owned(),
            (DoneAction::Disable, _) => {
                "The endpoint is disabled. Its deliveries become dead letters.".to_owned()
            }
            (DoneAction::Enable, _) => "The endpoint is enabled.".to_owned(),
            (DoneAction::Resend, count) => {
                format!("The endpoint is enabled. Messages to resend: {count}.")
            }
            (DoneAction::ResendOne, 0) => {
                "Nothing was resent: the webhook is already on its way or was deleted, or the endpoint's topics or filter no longer match it.".to_owned()
            }
            (DoneAction::ResendOne, _) => "The webhook will be sent again.".to_owned(),
            (DoneAction::PausePlugin, 0) => "The plugin was already paused.".to_owned(),
            (DoneAction::ResumePlugin, 0) => "The plugin was not paused.".to_owned(),
            (DoneAction::PausePlugin, _) => "The plugin is paused on every relay.".to_owned(),
            (DoneAction::ResumePlugin, _) => "The plugin is resumed.".to_owned(),
            (DoneAction::Delete, _) => "The endpoint is deleted.".to_owned(),
            (DoneAction::Test, _) => "The test event is published.".to_owned(),
            (DoneAction::Pause, 0) => "The topic was already paused.".to_owned(),
            (DoneAction::Pause, _) => "The topic is paused on every relay. If subscribers or endpoints already have copies, pause their plugins to stop those too.".to_owned(),
            (DoneAction::Resume, 0) => "The topic was not paused.".to_owned(),
            (DoneAction::Resume, _) => "The topic is resumed.".to_owned(),
            (DoneAction::ResumeKey, 0) => "Nothing was resumed: the key was not paused, or its wait has ended.".to_owned(),
            (DoneAction::ResumeKey, _) => "The key is resumed.".to_owned(),
            (DoneAction::Skip, 0) => "Nothing was skipped, because the key has changed since it was shown.".to_owned(),
            (DoneAction::Skip, _) => "The key is unblocked. Its dead letter stays dead.".to_owned(),
        };
        let more = if self.more == Some(true) {
            " More messages may match: repeat the action."
        } else {
            ""
        };
        let skipped = self
            .skipped
            .map(|count| format!(" Skipped: {count}, which changed after they were counted."));
        let expired = self.expired.map(|count| format!(" Sent although expired: {count}."));
        Some(text + &expired.unwrap_or_default() + &skipped.unwrap_or_default() + more)
    }
}
