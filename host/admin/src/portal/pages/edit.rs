//! The form that adds or edits an endpoint.

use std::collections::{BTreeMap, BTreeSet};

use axum::Extension;
use axum::response::{IntoResponse, Response};
use maud::{Html, html};

use super::filter_rows::{self, COMPARISONS, ROWS_MAX, Row};
use super::frame::{Site, post_form};
use super::parts::{breadcrumb, format_label, is_as_shown, version_field};
use super::secret;
use crate::form::{Input, Mistake, Outcome};
use crate::operations::catalog::Catalog;
use crate::portal::choices::{EndpointSettings, field_label};
use crate::portal::failure::Failure;
use crate::portal::tenant::{Owned, Tenant, changed_meanwhile};
use crate::portal::views::Endpoint;
use crate::query::Fields;
use crate::ui::layout::text;

pub async fn show_new(
    tenant: Tenant,
    Extension(site): Extension<Site>,
) -> Result<Response, Failure> {
    page(&tenant, &site, None, None)
}

pub async fn show(
    tenant: Tenant,
    owned: Owned,
    Extension(site): Extension<Site>,
) -> Result<Response, Failure> {
    page(&tenant, &site, Some(&owned.view()), None)
}

pub async fn add(
    tenant: Tenant,
    Extension(site): Extension<Site>,
    Extension(fields): Extension<Fields>,
) -> Result<Response, Failure> {
    let save = async { tenant.add(&entered(&fields, None)?).await };
    match save.await {
        Ok((id, new)) => Ok(secret::outcome(&tenant, &site, &id, &new).await?.into_response()),
        Err(mistake) => page(&tenant, &site, None, Some((&fields, mistake))),
    }
}

pub async fn update(
    tenant: Tenant,
    owned: Owned,
    Extension(site): Extension<Site>,
    Extension(fields): Extension<Fields>,
) -> Result<Response, Failure> {
    let endpoint = owned.view();
    let save = async {
        if !is_as_shown(&endpoint, &fields) {
            return Err(changed_meanwhile().into());
        }
        tenant.update(&owned, &entered(&fields, Some(&endpoint))?).await
    };
    match save.await {
        Ok(()) => Ok(Outcome::default().with("done", "update").into_response()),
        Err(mistake) => page(&tenant, &site, Some(&endpoint), Some((&fields, mistake))),
    }
}

fn entered(fields: &Fields, current: Option<&Endpoint>) -> Result<EndpointSettings, Mistake> {
    let rows = filter_rows::of_form(fields);
    let is_same_filter = current.is_some_and(|it| filter_rows::of_filter(it.filter.get()) == rows);
    let filter = (!is_same_filter).then(|| filter_rows::to_filter(&rows)).transpose();
    let mut headers =
        BTreeMap::from_iter(fields.get_all("remove_header").into_iter().map(|it| (it, None)));
    headers.extend(header_rows(fields).into_iter().map(|(name, value)| (name, Some(value))));
    Ok(EndpointSettings {
        url: Some(fields.trimmed("url").unwrap_or_default().into()),
        event_types: Some(fields.get_all("event_types")),
        filter: filter.map_err(Mistake::invalid("filter"))?,
        format: Some(fields.get("format").unwrap_or_default().into()),
        headers,
    })
}

/// Reads the new headers that have a name or a value.
fn header_rows(fields: &Fields) -> Vec<(String, String)> {
    let row = |number: usize| {
        let [name, value] = ["header_name", "header_value"]
            .map(|part| fields.trimmed(&format!("{part}.{number}")).unwrap_or_default().to_owned());
        (!name.is_empty() || !value.is_empty()).then_some((name, value))
    };
    (0..ROWS_MAX).filter_map(row).collect()
}

/// `rejected` has what was typed, if the form is shown again.
fn page(
    tenant: &Tenant,
    site: &Site,
    endpoint: Option<&Endpoint>,
    rejected: Option<(&Fields, Mistake)>,
) -> Result<Response, Failure> {
    tenant.require_write()?;
    let typed = rejected.as_ref().map(|(fields, _)| *fields);
    let input = rejected.map(|(fields, mistake)| Input::rejected(fields, mistake));
    let input = input.transpose()?.unwrap_or_default();
    let catalog = tenant.offer().catalog();
    let (heading, action, back) = match endpoint {
        Some(it) => {
            ("Edit endpoint", site.endpoint_url(&it.id, "/edit"), site.endpoint_url(&it.id, ""))
        }
        None => ("Add endpoint", site.url("/endpoints/new"), site.url("/endpoints")),
    };
    let form = html! {
        div.panel.sections {
            section {
                (input.form_error())
                @if let Some(endpoint) = endpoint { (version_field(endpoint)) }
                (input.line("Endpoint URL", "url", endpoint.map_or("", |it| &it.url), "https://example.com/webhooks"))
                p.hint { "We send each event to this URL, and expect a 2xx response." }
            }
            (event_type_boxes(&catalog, endpoint, typed, &input))
            (filter_inputs(&catalog, endpoint, typed, &input))
            (format_choice(&catalog, endpoint.map_or("", |it| &it.format), &input))
            (header_inputs(endpoint.map_or(&[], |it| &it.header_names), typed, &input))
            section.actions {
                button.primary { (if endpoint.is_some() { "Save changes" } else { heading }) }
                a.button href=(back) { "Cancel" }
            }
        }
    };
    let content = html! {
        div.narrow {
            (breadcrumb(&back, endpoint.map_or("Endpoints", |it| &it.url)))
            h1 { (heading) }
            (post_form(&action, &back, form))
        }
    };
    Ok(site.page(heading, input.status(), content))
}

fn event_type_boxes(
    catalog: &Catalog,
    endpoint: Option<&Endpoint>,
    typed: Option<&Fields>,
    input: &Input,
) -> Html {
    let stored = endpoint.map_or(&[][..], |it| &it.event_types);
    let chosen = typed.map_or_else(|| stored.to_vec(), |it| it.get_all("event_types"));
    // The application may have given the endpoint a pattern, which the customer can keep.
    let patterns =
        stored.iter().filter(|name| catalog.event_types.iter().all(|it| it.name != **name));
    let patterns =
        patterns.map(|name| (name, "Set up for you. If you remove it, you can't add it again."));
    let types = catalog.event_types.iter().map(|it| (&it.name, it.description.as_str()));
    html! {
        section { fieldset {
            legend { "Event types" }
            (input.error("event_types"))
            div.choices {
                @for (name, description) in patterns.chain(types) {
                    label.check {
                        input type="checkbox" name="event_types" value=(name) checked[chosen.contains(name)];
                        span { code { (text(name, 255)) } span.hint { (text(description, 500)) } }
                    }
                }
            }
        } }
    }
}

fn filter_inputs(
    catalog: &Catalog,
    endpoint: Option<&Endpoint>,
    typed: Option<&Fields>,
    input: &Input,
) -> Html {
    let stored = filter_rows::of_filter(endpoint.map_or("", |it| it.filter.get()));
    let mut rows = typed.map_or_else(|| stored.clone(), filter_rows::of_form);
    rows.push(Row::default());
    let offered = catalog.event_types.iter().flat_map(|it| &it.fields);
    let fields = BTreeSet::from_iter(offered.chain(stored.iter().map(|row| &row.field)));
    html! {
        section { fieldset {
            legend { "Filter " span.hint { "optional" } }
            p.hint { "Receive only the events that meet every condition. To allow several values, put commas between them." }
            (input.error("filter"))
            @for (number, row) in rows.iter().enumerate() {
                div.row {
                    select name={ "field." (number) } aria-label="Field" {
                        option value="" { "Choose a field" }
                        @for field in &fields { option value=(field) selected[**field == row.field] { (field_label(field)) } }
                    }
                    select name={ "comparison." (number) } aria-label="Comparison" {
                        @for (name, label) in COMPARISONS { option value=(name) selected[name == row.comparison] { (label) } }
                    }
                    input name={ "value." (number) } value=(row.value) aria-label="Value" placeholder="Value";
                }
            }
            button.more type="button" { "Add a condition" }
        } }
    }
}

fn format_choice(catalog: &Catalog, stored: &str, input: &Input) -> Html {
    let mut names = BTreeSet::from_iter(catalog.formats.iter().map(String::as_str));
    names.extend((!stored.is_empty()).then_some(stored));
    html! {
        @if !names.is_empty() {
            section { label {
                "Format"
                select name="format" aria-invalid=[input.invalid("format")] {
                    option value="" { "Default" }
                    @for name in names { option value=(name) selected[name == input.value("format", stored)] { (format_label(name)) } }
                }
                (input.error("format"))
            } }
        }
    }
}

fn header_inputs(stored: &[String], typed: Option<&Fields>, input: &Input) -> Html {
    let removed = typed.map(|it| it.get_all("remove_header")).unwrap_or_default();
    let mut rows = typed.map(header_rows).unwrap_or_default();
    rows.push(Default::default());
    html! {
        section { fieldset {
            legend { "Headers " span.hint { "optional" } }
            p.hint { "We add these to every request, and never show their values again. To replace a value, enter its header again." }
            (input.error("headers"))
            @for name in stored {
                label.check { input type="checkbox" name="remove_header" value=(name) checked[removed.contains(name)]; span { "Remove " code { (text(name, 100)) } } }
            }
            @for (number, (name, value)) in rows.iter().enumerate() {
                div.row {
                    input name={ "header_name." (number) } value=(name) aria-label="Header name" placeholder="Name" autocomplete="off";
                    input name={ "header_value." (number) } value=(value) aria-label="Header value" placeholder="Value" autocomplete="off";
                }
            }
            button.more type="button" { "Add a header" }
        } }
    }
}
