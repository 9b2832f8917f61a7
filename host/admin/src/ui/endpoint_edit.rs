//! The forms that add and edit an endpoint.
//!
//! The edit form repeats each value that it showed in a hidden field. Only what differs from that
//! is saved, and only if nobody else has changed it meanwhile. A header's value is never shown, so
//! each header is a row that can be replaced or removed. Such a value is repeated as a digest.

use std::collections::BTreeMap;

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use maud::{Html, html};
use outboxd_core::endpoint_rules as rules;
use outboxd_store::{Changed, Endpoint};
use sha2::{Digest as _, Sha256};

use super::context::{post_form, url};
use super::endpoint::path;
use super::endpoint_forms::{named_in, subject};
use super::frame::{ErrorPage, Page, PageResult};
use super::layout::hidden;
use super::{endpoint_config, endpoint_secret, notice};
use crate::Admin;
use crate::error::RequestError;
use crate::form::{Input, Mistake};
use crate::operations::actor::Person;
use crate::operations::endpoints::{self, IfChanged, Update};
use crate::query::Fields;

/// The prefixes of the fields in an existing header's row. Its name follows.
const REPLACE: &str = "replace.";
const REMOVE: &str = "remove.";
const DIGEST: &str = "digest.";
const URL_DIGEST: &str = "url_digest";

pub fn add_form(tenant: &str, input: &Input) -> Html {
    let content = html! {
        (input.line("Tenant", "tenant", tenant, ""))
        (input.line("URL", "url", "", "https://acme.example/hooks"))
        (input.area("Topics, one per line", "topics", input.value("topics", "*"), 2))
        (new_header_row(input))
        (endpoint_config::inputs(input, "", ""))
        (input.password("Secret to import", "secret", "optional"))
        button.primary { "Add" }
        (input.form_error())
    };
    post_form("/do/endpoints/add", "filter panel", content)
}

pub async fn add(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    Extension(fields): Extension<Fields>,
) -> Result<Response, ErrorPage> {
    match save_new(&admin, &operator, &fields).await {
        Ok((id, secret)) => {
            Ok(endpoint_secret::outcome(&admin, "add", &id, &secret).await?.into_response())
        }
        Err(mistake) => {
            let input = Input::rejected(&fields, mistake)?;
            let body = html! { h1 { "Add an endpoint" } (add_form("", &input)) };
            Ok(Page::new("Endpoints", body).with_status_of(&input).into_response())
        }
    }
}

/// Adds the endpoint, and returns its ID and its secret.
async fn save_new(
    admin: &Admin,
    operator: &Person,
    fields: &Fields,
) -> Result<(String, String), Mistake> {
    let tenant = fields.trimmed("tenant").unwrap_or_default();
    rules::check_tenant(tenant).map_err(Mistake::invalid("tenant"))?;
    let url = fields.trimmed("url").unwrap_or_default();
    rules::check_url(url).map_err(Mistake::invalid("url"))?;
    let topics = topics_in(fields, "topics");
    rules::check_topics(&topics).map_err(Mistake::invalid("topics"))?;
    let headers = BTreeMap::from_iter(new_header(fields)?);
    let secret = fields.trimmed("secret");
    secret.map_or(Ok(()), rules::check_secret).map_err(Mistake::invalid("secret"))?;
    let config = Some(endpoint_config::entered(admin, fields)?);
    let new =
        Update { url: Some(url.into()), topics: Some(topics), headers: Some(headers), config };
    Ok(endpoints::add(&*admin.store, operator, tenant, new, secret.map(Into::into)).await?)
}

pub async fn show(
    State(admin): State<Admin>,
    fields: Result<Query<Fields>, QueryRejection>,
) -> PageResult {
    edit_page(&admin, &named_in(&admin, &fields?.0).await?, None, &Input::default()).await
}

pub async fn update(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    Extension(fields): Extension<Fields>,
) -> Result<Response, ErrorPage> {
    let endpoint = named_in(&admin, &fields).await?;
    match save_edits(&admin, &operator, &endpoint, &fields).await {
        Ok(changed) => Ok(notice::of("update", changed.into()).into_response()),
        Err(mistake) => {
            let input = Input::rejected(&fields, mistake)?;
            let typed_topics = edited_topics(&fields).map(|_| input.value("topics", ""));
            Ok(edit_page(&admin, &endpoint, typed_topics, &input).await?.into_response())
        }
    }
}

async fn save_edits(
    admin: &Admin,
    operator: &Person,
    endpoint: &Endpoint,
    fields: &Fields,
) -> Result<Changed, Mistake> {
    let store = &*admin.store;
    let url = fields.trimmed("url");
    let topics = edited_topics(fields);
    let edits = header_edits(endpoint, fields);
    // A header's value is meant for the server that the form showed.
    let depends_on_url = url.is_some() || !matches!(&edits, Ok(edits) if edits.is_empty());
    let digests = digests(admin, endpoint).await?;
    let differs = |name: &str| {
        fields.get(name).is_some_and(|shown| digests.get(name).is_none_or(|now| now != shown))
    };
    if depends_on_url && (fields.get("shown_url") != Some(&endpoint.url) || differs(URL_DIGEST)) {
        return Err(Mistake::of(
            "url",
            changed_elsewhere(&format!("the URL is now {}", endpoint.url)),
        ));
    }
    if topics.is_some() && topics_in(fields, "shown_topics") != shown_topics(endpoint) {
        let now = format!("the topics are now {}", endpoint.topics.join(", "));
        return Err(Mistake::of("topics", changed_elsewhere(&now)));
    }
    let edits = edits?;
    if let Some(name) = edits.keys().find(|name| differs(&format!("{DIGEST}{name}"))) {
        let why = changed_elsewhere(&format!("the header {name} has a new value"));
        return Err(Mistake::of(&format!("{REPLACE}{name}"), why));
    }
    url.map_or(Ok(()), rules::check_url).map_err(Mistake::invalid("url"))?;
    topics.as_deref().map_or(Ok(()), rules::check_topics).map_err(Mistake::invalid("topics"))?;
    if url.is_none() && topics.is_none() && edits.is_empty() {
        return Ok(Changed::No);
    }
    let blame =
        |error| if url.is_some() { Mistake::of("url", error) } else { Mistake::from(error) };
    let headers = if edits.is_empty() {
        None
    } else {
        Some(endpoints::edited_headers(store, endpoint, url, edits).await.map_err(blame)?)
    };
    let update = Update { url: url.map(Into::into), topics, headers, config: None };
    endpoints::update(store, operator, endpoint, update, IfChanged::Refuse).await.map_err(blame)?;
    Ok(Changed::Yes)
}

/// Returns the hidden fields that stand for the values that the form can't show. They include the
/// signing secret, so that nobody can find a short value by trying all.
async fn digests(
    admin: &Admin,
    endpoint: &Endpoint,
) -> Result<BTreeMap<String, String>, RequestError> {
    let mut digests = BTreeMap::new();
    for target in admin.store.endpoint_targets(std::slice::from_ref(&endpoint.id)).await? {
        let headers = target.headers.iter().map(|(name, value)| (format!("{DIGEST}{name}"), value));
        for (field, value) in headers.chain([(URL_DIGEST.into(), &target.endpoint.url)]) {
            let content = serde_json::json!([target.secrets.first(), field, value]).to_string();
            digests.insert(field, BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(content)));
        }
    }
    Ok(digests)
}

fn changed_elsewhere(now: &str) -> RequestError {
    RequestError::Conflict(format!(
        "nothing was changed, because someone else has edited this endpoint: {now}"
    ))
}

/// Returns the new value of each header that was edited, or `None` for one to remove.
fn header_edits(
    endpoint: &Endpoint,
    fields: &Fields,
) -> Result<BTreeMap<String, Option<String>>, Mistake> {
    let mut edits = BTreeMap::new();
    for (field, value) in fields.pairs() {
        // A row's box comes after its value, so a removal wins.
        let (name, value) = match (field.strip_prefix(REPLACE), field.strip_prefix(REMOVE)) {
            (Some(name), _) => (name, Some(value.trim().to_owned())),
            (_, Some(name)) => (name, None),
            (None, None) => continue,
        };
        if !endpoint.header_names.iter().any(|known| known == name) {
            return Err(changed_elsewhere(&format!("the header {name} is gone")).into());
        }
        if let Some(value) = &value {
            check_header(name, value).map_err(Mistake::invalid(field))?;
        }
        edits.insert(name.to_owned(), value);
    }
    if let Some((name, value)) = new_header(fields)? {
        if endpoint.header_names.iter().any(|known| known.eq_ignore_ascii_case(&name)) {
            let why = "the endpoint already has this header; replace its value in its own row";
            return Err(Mistake::invalid("header_name")(why.into()));
        }
        edits.insert(name, Some(value));
    }
    Ok(edits)
}

fn new_header(fields: &Fields) -> Result<Option<(String, String)>, Mistake> {
    let (name, value) = match (fields.trimmed("header_name"), fields.trimmed("header_value")) {
        (None, None) => return Ok(None),
        (name, value) => (name.unwrap_or_default(), value.unwrap_or_default()),
    };
    check_header(name, "").map_err(Mistake::invalid("header_name"))?;
    if value.is_empty() {
        return Err(Mistake::invalid("header_value")("enter the header's value".into()));
    }
    check_header(name, value).map_err(Mistake::invalid("header_value"))?;
    Ok(Some((name.into(), value.into())))
}

fn check_header(name: &str, value: &str) -> Result<(), String> {
    rules::check_headers(&BTreeMap::from([(name.to_owned(), value.to_owned())]))
}

fn edited_topics(fields: &Fields) -> Option<Vec<String>> {
    Some(topics_in(fields, "topics")).filter(|topics| *topics != topics_in(fields, "shown_topics"))
}

fn topics_in(fields: &Fields, name: &str) -> Vec<String> {
    parse_topics(fields.get(name).unwrap_or_default())
}

/// Returns the endpoint's topics as they are read back from an unedited form.
fn shown_topics(endpoint: &Endpoint) -> Vec<String> {
    parse_topics(&endpoint.topics.join("\n"))
}

fn parse_topics(text: &str) -> Vec<String> {
    let mut topics = endpoints::split_topics(text.lines());
    topics.retain(|topic| !topic.is_empty());
    topics
}

/// Topics that were not edited are shown as they are now, or saving again would undo their change.
async fn edit_page(
    admin: &Admin,
    endpoint: &Endpoint,
    typed_topics: Option<&str>,
    input: &Input,
) -> PageResult {
    let digests = digests(admin, endpoint).await?;
    let topics = endpoint.topics.join("\n");
    let content = html! {
        h1 { "Edit this endpoint" }
        (input.form_error())
        (subject(endpoint))
        (hidden("shown_url", &endpoint.url))
        (hidden("shown_topics", &topics))
        @for (name, digest) in &digests { (hidden(name, digest)) }
        (hidden("back", &path(&endpoint.id)))
        div.filter { (input.line("New URL", "url", "", "unchanged if empty")) }
        div.filter { (input.area("Topics, one per line", "topics", typed_topics.unwrap_or(&topics), 3)) }
        @for name in &endpoint.header_names {
            div.filter {
                (input.password(&format!("New value of {name}"), &format!("{REPLACE}{name}"), "unchanged if empty"))
                (input.checkbox(&format!("Remove {name}"), &format!("{REMOVE}{name}")))
            }
        }
        div.filter { (new_header_row(input)) }
        p.hint { "The old URL and a header's old value are not kept." }
        div.actions {
            button.primary { "Save" }
            a.button href=(url(path(&endpoint.id))) { "Back" }
        }
    };
    let form = post_form("/do/endpoints/update", "panel pad question", content);
    Ok(Page::new("Edit the endpoint", form).with_status_of(input))
}

fn new_header_row(input: &Input) -> Html {
    html! {
        (input.line("New header", "header_name", "", "x-api-key"))
        (input.password("Its value", "header_value", ""))
    }
}
