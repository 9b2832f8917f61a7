//! The page that confirms a skip, and names each dead letter that would be skipped.

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, Request, State};
use axum::response::Redirect;
use maud::html;
use outboxd_store::{KeyFilter, KeyState};

use super::confirm::redirect_to_confirm;
use super::context::{post_form, url};
use super::frame::{ErrorPage, Page, PageResult};
use super::keys::ChosenKey;
use super::layout::{hidden, text};
use super::shown;
use crate::operations::bulk::BATCH;
use crate::operations::format::{counted, short_id};
use crate::query::Fields;
use crate::{Admin, form};

/// Leads from the list's form to this page, for the ticked keys that are blocked.
pub async fn ask(request: Request) -> Result<Redirect, ErrorPage> {
    let fields = form::read(request).await?;
    let keys = ChosenKey::all_in(&fields);
    let dead_letters = Vec::from_iter(keys.iter().filter_map(|key| key.dead_letter.clone()));
    if dead_letters.is_empty() && !keys.is_empty() {
        return Ok(Redirect::to(&shown::confirm_link(
            "/confirm/skip",
            dead_letters,
            form::back(&fields),
        )));
    }
    Ok(redirect_to_confirm("/confirm/skip", &dead_letters, &fields))
}

pub async fn show(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    let Query(fields) = fields?;
    fields.reject_unknown(&[&[shown::TICKED, "back"]])?;
    let shown_at = shown::time_field(&*admin.store).await?;
    let ticked =
        Vec::from_iter(shown::ids_in(fields.get(shown::TICKED))?.iter().map(ToString::to_string));
    let back = form::back(&fields);
    // A dead letter may have been deleted, so only its key can tell that it blocks. The list that
    // the operator came from has the longest waits of its topic, and so does this one.
    let list_fields = back.parse().ok().and_then(|uri| Query::<Fields>::try_from_uri(&uri).ok());
    let topic = list_fields.and_then(|fields| fields.get("topic").map(str::to_owned));
    let mut keys =
        admin.store.keys(&KeyFilter { topic, state: Some(KeyState::Blocked) }, BATCH).await?;
    keys.retain(|key| key.head.as_ref().is_some_and(|head| ticked.contains(head)));
    let question = format!("Skip {}", counted(keys.len() as u64, "dead letter"));
    let content = html! {
        @if keys.is_empty() {
            h1 { "Nothing to skip" }
            p { "These keys are not blocked, or no longer by the dead letters that the list showed." }
        } @else {
            h1 { (question) "?" }
            ul.rows { @for key in &keys {
                @let head = key.head.as_deref().unwrap_or_default();
                li { div {
                    a.title href=(url(format!("/messages/{head}"))) { (text(&key.topic, 200)) " " code { (short_id(head)) } }
                    " " span.hint { "key " (text(&key.key, 200)) }
                    @if let Some(error) = &key.error { p.error { (text(error, 400)) } }
                    (hidden("chosen", &ChosenKey::of(key).field_value()))
                } }
            } }
            p { "Each stays dead, and the later messages of its key are delivered without it. You can't restore their order." }
            (shown_at)
            (hidden("back", back))
        }
        div.actions {
            @if !keys.is_empty() { button.primary.harsh { (question) } }
            a.button href=(url(back)) { "Back" }
        }
    };
    Ok(Page::new("Confirm", post_form("/do/keys/skip", "panel pad question", content)))
}
