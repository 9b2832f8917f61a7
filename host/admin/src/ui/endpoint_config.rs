//! The form for an endpoint's filter and format.

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};
use maud::{Html, html};
use outboxd_store::{Changed, Endpoint};

use super::context::{post_form, url};
use super::endpoint::path;
use super::endpoint_forms::{is_as_shown, named_in, subject};
use super::frame::{ErrorPage, Page, PageResult};
use super::layout::{hidden, text};
use super::notice;
use crate::Admin;
use crate::error::RequestError;
use crate::form::{Input, Mistake};
use crate::operations::actor::Person;
use crate::operations::catalog::{Catalog, CheckedConfig, config_parts};
use crate::operations::endpoints::{self, IfChanged, Update};
use crate::query::Fields;

pub async fn show(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    Ok(page(&admin, &named_in(&admin, &fields?.0).await?, &Input::default()))
}

pub async fn configure(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    Extension(fields): Extension<Fields>,
) -> Result<Response, ErrorPage> {
    let endpoint = named_in(&admin, &fields).await?;
    Ok(match save(&admin, &operator, &endpoint, &fields).await {
        Ok(()) => notice::of("update", Changed::Yes.into()).into_response(),
        Err(mistake) => {
            page(&admin, &endpoint, &Input::rejected(&fields, mistake)?).into_response()
        }
    })
}

async fn save(
    admin: &Admin,
    operator: &Person,
    endpoint: &Endpoint,
    fields: &Fields,
) -> Result<(), Mistake> {
    if !is_as_shown(endpoint, fields) {
        return Err(RequestError::Conflict(format!(
            "nothing was changed, because the endpoint was changed after you opened this form; its config is now {}",
            endpoint.config
        ))
        .into());
    }
    let update = Update { config: Some(entered(admin, fields)?), ..Update::default() };
    Ok(endpoints::update(&*admin.store, operator, endpoint, update, IfChanged::Refuse).await?)
}

/// Shows the two fields, which contain these values in a new form.
pub fn inputs(input: &Input, filter: &str, format: &str) -> Html {
    html! {
        (input.area("Filter, as JSON", "filter", input.value("filter", filter), 2))
        (input.line("Format", "format", format, "the default if empty"))
    }
}

/// Reads the fields of [`inputs`].
pub fn entered(admin: &Admin, fields: &Fields) -> Result<CheckedConfig, Mistake> {
    let plugins = admin.handlers.routing();
    let [filter, format] =
        ["filter", "format"].map(|name| fields.trimmed(name).unwrap_or_default());
    CheckedConfig::of_parts(filter, "", &plugins).map_err(|error| Mistake::of("filter", error))?;
    CheckedConfig::of_parts(filter, format, &plugins).map_err(|error| Mistake::of("format", error))
}

fn page(admin: &Admin, endpoint: &Endpoint, input: &Input) -> Page {
    let (filter, format) = config_parts(&endpoint.config);
    let Catalog { event_types, formats } = Catalog::of(&admin.handlers.routing());
    let content = html! {
        h1 { "Filter and format" }
        (input.form_error())
        (subject(endpoint))
        (hidden("back", &path(&endpoint.id)))
        div.filter { (inputs(input, &filter, &format)) }
        p.hint {
            "Every field of a filter must match, as in "
            code { r#"{"payload.region": ["eu", "uk"], "payload.total": {"min": 100}}"# }
            ". Waiting webhooks that no longer match are discarded."
        }
        dl.facts {
            dt { "formats" }
            dd { @if formats.is_empty() { "none in " code { "endpoints.formats" } } @else { (text(&formats.join(", "), 2000)) } }
            @for event_type in &event_types {
                dt { (text(&event_type.name, 255)) } dd { code { (text(&event_type.fields.join(", "), 2000)) } }
            }
        }
        div.actions {
            button.primary { "Save" }
            a.button href=(url(path(&endpoint.id))) { "Back" }
        }
    };
    let form = post_form("/do/endpoints/configure", "panel pad question", content);
    Page::new("Filter and format", form).with_status_of(input)
}
