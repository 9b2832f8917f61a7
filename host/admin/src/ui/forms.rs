//! Handles the forms that act on messages, topics, plugins and keys.
//!
//! Each handler redirects to the page in the form's field `back`. It adds the result to that URL,
//! and `notice.rs` shows it there.

use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::{Form, FromRequest, Path, Request, State};
use axum::http::header::ORIGIN;
use axum::response::Redirect;

use super::frame::ErrorPage;
use crate::Admin;
use crate::actions::{self, ActionRequest, FilterValue, KeyAction, TopicAction};
use crate::error::RequestError;
use crate::operations::act::{Action, RATE_DEFAULT};
use crate::operations::actor::Person;
use crate::operations::bulk::Done;
use crate::operations::filter::Terms;
use crate::query::Fields;

/// The prefix of the form fields that are search filters. Without it, the filter `id` could not be
/// told from the `id` of a selected message.
pub const FILTER_PREFIX: &str = "where.";

/// An extractor for a form that a browser has posted.
///
/// It requires the header Origin or Sec-Fetch-Site, whose value `guard` has checked. Browsers send
/// at least one of them. A request with neither could come from another site.
pub struct SubmittedForm {
    pub fields: Fields,
    /// The last segment of the request's path, such as `redrive`.
    action: String,
}

impl FromRequest<Admin> for SubmittedForm {
    type Rejection = ErrorPage;

    async fn from_request(request: Request, admin: &Admin) -> Result<Self, ErrorPage> {
        if !request.headers().contains_key(ORIGIN)
            && !request.headers().contains_key("sec-fetch-site")
        {
            let why = "the request has no Origin, as forms of a browser have; programs use /api";
            return Err(RequestError::BadRequest(why.into()).into());
        }
        let action = request.uri().path().rsplit('/').next().unwrap_or_default().into();
        let Form(fields) = Form::from_request(request, admin).await?;
        Ok(SubmittedForm { fields, action })
    }
}

impl SubmittedForm {
    /// Returns the URL from the field `back`, with the result as parameters. Anything but a path on
    /// this server is replaced by `/`.
    pub fn redirect_url(&self, done: Done) -> String {
        self.redirect_url_for(&self.action, done)
    }

    fn redirect_url_for(&self, action: &str, done: Done) -> String {
        let is_local_path = |path: &&str| {
            // Browsers read `//host` as another server, and treat a backslash like a slash.
            let has_only_safe_characters =
                path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
            path.starts_with('/') && !path.starts_with("//") && has_only_safe_characters
        };
        let path = self.fields.get("back").filter(is_local_path).unwrap_or("/");
        let separator = if path.contains('?') { '&' } else { '?' };
        format!("{path}{separator}done={action}&changed={}&more={}", done.changed, done.more)
    }
}

/// Applies an action, such as a redrive, to the messages that the form names by ID or by filters.
/// The field `selection` limits it to the messages that a confirmation page has counted.
pub async fn act_on_messages(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    action: Result<Path<Action>, PathRejection>,
    form: SubmittedForm,
) -> Result<Redirect, ErrorPage> {
    let Path(action) = action?;
    let fields = &form.fields;
    let field = |name: &str| fields.get(name).map(str::to_owned);
    let filter_names = Terms::NAMES.map(|name| format!("{FILTER_PREFIX}{name}"));
    let option_names =
        ["id", "topic", "reason", "all", "rate", "include_expired", "selection", "back"];
    fields.reject_unknown(&[&option_names, &filter_names.each_ref().map(String::as_str)])?;
    let filters = fields.pairs().filter_map(|(name, value)| {
        let is_filter_without_prefix = matches!(name, "topic" | "reason");
        let name = if is_filter_without_prefix { name } else { name.strip_prefix(FILTER_PREFIX)? };
        Some((name.to_owned(), FilterValue::One(value.into())))
    });
    let request = ActionRequest {
        ids: fields.get_all("id").iter().flat_map(|ids| ids.split(' ')).map(Into::into).collect(),
        all: field("all").is_some(),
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
    let prepared = request.prepare(&admin, action).await?;
    let result = prepared.carry_out(&admin, &operator).await?;
    let mut back = form.redirect_url(result.done);
    if request.rate.is_some() {
        let spacing_ms = u64::try_from(prepared.plan.spacing.as_millis()).unwrap_or(u64::MAX);
        back += &format!("&spacing_ms={spacing_ms}");
    }
    if result.skipped > 0 {
        back += &format!("&skipped={}", result.skipped);
    }
    if result.caveats.expired > 0 {
        back += &format!("&expired={}", result.caveats.expired);
    }
    back += &super::notice::in_doubt_parameter(result.in_doubt_skipped);
    Ok(Redirect::to(&back))
}

pub async fn act_on_topic(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    action: Result<Path<TopicAction>, PathRejection>,
    form: SubmittedForm,
) -> Result<Redirect, ErrorPage> {
    let done = actions::act_on_topic(
        &admin,
        &operator,
        action?.0,
        form.fields.get("topic").unwrap_or_default(),
    )
    .await?;
    Ok(Redirect::to(&form.redirect_url(done)))
}

/// Pauses or resumes a plugin. Those are the same actions as for a topic.
pub async fn act_on_plugin(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    action: Result<Path<TopicAction>, PathRejection>,
    form: SubmittedForm,
) -> Result<Redirect, ErrorPage> {
    let done = actions::act_on_plugin(
        &admin,
        &operator,
        action?.0,
        form.fields.get("plugin").unwrap_or_default(),
    )
    .await?;
    // The suffix lets the notice tell a plugin's pause from a topic's.
    Ok(Redirect::to(&form.redirect_url_for(&format!("{}-plugin", form.action), done)))
}

/// Acts on the key in the fields `topic` and `key`, and on those in `chosen`. Each value of
/// `chosen` is a JSON array of a topic and a key.
pub async fn act_on_key(
    State(admin): State<Admin>,
    Extension(operator): Extension<Person>,
    action: Result<Path<KeyAction>, PathRejection>,
    form: SubmittedForm,
) -> Result<Redirect, ErrorPage> {
    let Path(action) = action?;
    let fields = &form.fields;
    let mut keys: Vec<(String, String)> = fields
        .get_all("chosen")
        .iter()
        .filter_map(|pair| serde_json::from_str(pair).ok())
        .collect();
    if let Some(topic) = fields.get("topic") {
        keys.push((topic.into(), fields.get("key").unwrap_or_default().into()));
    }
    if keys.is_empty() {
        return Err(
            RequestError::BadRequest("select a key, or name a topic and a key".into()).into()
        );
    }
    let mut changed = 0;
    for (topic, key) in &keys {
        changed += actions::act_on_key(&admin, &operator, action, topic, key).await?.changed;
    }
    Ok(Redirect::to(&form.redirect_url(Done { changed, more: false })))
}
