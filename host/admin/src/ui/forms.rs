//! Carries out the forms of the page, and leads back to the page that sent them.

use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::{Form, FromRequest, Path, Request, State};
use axum::http::header::ORIGIN;
use axum::response::Redirect;

use super::frame::ProblemPage;
use crate::Admin;
use crate::actions::{self, ActionRequest, FilterValue, KeyAction, TopicAction};
use crate::error::Problem;
use crate::operations::act::{Action, RATE_DEFAULT};
use crate::operations::actor::Person;
use crate::operations::bulk::Done;
use crate::operations::filter::Terms;
use crate::query::Fields;

/// The terms of a search carry this before their names, since `id` is a selected message.
pub const TERM: &str = "where.";

/// A form that names the site that it comes from. Every browser names it, and `guard` has checked the name; any other
/// form could come from another site.
pub struct Submitted {
    pub fields: Fields,
    /// The last part of the path.
    action: String,
}

impl FromRequest<Admin> for Submitted {
    type Rejection = ProblemPage;

    async fn from_request(request: Request, admin: &Admin) -> Result<Self, ProblemPage> {
        if !request.headers().contains_key(ORIGIN) && !request.headers().contains_key("sec-fetch-site") {
            let why = "the request has no Origin, as forms of a browser have; programs use /api";
            return Err(Problem::BadRequest(why.into()).into());
        }
        let action = request.uri().path().rsplit('/').next().unwrap_or_default().into();
        let Form(fields) = Form::from_request(request, admin).await?;
        Ok(Submitted { fields, action })
    }
}

impl Submitted {
    /// The page that the form names, with a notice. Only paths of this server are accepted.
    pub fn back(&self, done: Done) -> String {
        self.back_after(&self.action, done)
    }

    fn back_after(&self, action: &str, done: Done) -> String {
        let own = |path: &&str| {
            let rest = path.strip_prefix('/');
            rest.is_some_and(|rest| !rest.starts_with('/'))
                && path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\')
        };
        let path = self.fields.one("back").filter(own).unwrap_or("/");
        let separator = if path.contains('?') { '&' } else { '?' };
        format!("{path}{separator}done={action}&changed={}&more={}", done.changed, done.more)
    }
}

pub async fn act(
    State(admin): State<Admin>,
    Extension(person): Extension<Person>,
    action: Result<Path<Action>, PathRejection>,
    form: Submitted,
) -> Result<Redirect, ProblemPage> {
    let (Path(action), fields) = (action?, &form.fields);
    let one = |name: &str| fields.one(name).map(str::to_owned);
    let filters = Terms::ALL_NAMES.map(|name| format!("{TERM}{name}"));
    let own = ["id", "topic", "reason", "all", "rate", "include_expired", "selection", "back"];
    fields.only(&[&own, &filters.each_ref().map(String::as_str)])?;
    let filters = fields.pairs().filter_map(|(name, value)| {
        let name = name.strip_prefix(TERM).or(matches!(name, "topic" | "reason").then_some(name))?;
        Some((name.to_owned(), FilterValue::One(value.into())))
    });
    let request = ActionRequest {
        ids: fields.all("id").iter().flat_map(|ids| ids.split(' ')).map(Into::into).collect(),
        all: one("all").is_some(),
        filters: filters.collect(),
        rate: one("rate").filter(|rate| rate != RATE_DEFAULT),
        include_expired: one("include_expired").is_some(),
        include_recipients: true,
        selection: one("selection"),
        ..ActionRequest::default()
    };
    let prepared = request.prepare(&admin, action).await?;
    let result = prepared.carry_out(&admin, &person).await?;
    let spacing_ms = u64::try_from(prepared.plan.spacing.as_millis()).unwrap_or(u64::MAX);
    let details = [
        request.rate.map(|_| format!("&spacing_ms={spacing_ms}")),
        (result.skipped > 0).then(|| format!("&skipped={}", result.skipped)),
        (result.caveats.expired > 0).then(|| format!("&expired={}", result.caveats.expired)),
        Some(super::notice::in_doubt_skipped(result.in_doubt_skipped)),
    ];
    Ok(Redirect::to(&details.into_iter().flatten().fold(form.back(result.done), |url, detail| url + &detail)))
}

pub async fn act_on_topic(
    State(admin): State<Admin>,
    Extension(person): Extension<Person>,
    action: Result<Path<TopicAction>, PathRejection>,
    form: Submitted,
) -> Result<Redirect, ProblemPage> {
    let done = actions::act_on_topic(&admin, &person, action?.0, form.fields.one("topic").unwrap_or_default()).await?;
    Ok(Redirect::to(&form.back(done)))
}

pub async fn act_on_plugin(
    State(admin): State<Admin>,
    Extension(person): Extension<Person>,
    action: Result<Path<TopicAction>, PathRejection>,
    form: Submitted,
) -> Result<Redirect, ProblemPage> {
    let done =
        actions::act_on_plugin(&admin, &person, action?.0, form.fields.one("plugin").unwrap_or_default()).await?;
    Ok(Redirect::to(&form.back_after(&format!("{}-plugin", form.action), done)))
}

/// Takes one `topic` and `key`, or several `chosen` pairs of both.
pub async fn act_on_key(
    State(admin): State<Admin>,
    Extension(person): Extension<Person>,
    action: Result<Path<KeyAction>, PathRejection>,
    form: Submitted,
) -> Result<Redirect, ProblemPage> {
    let (Path(action), fields) = (action?, &form.fields);
    let mut keys: Vec<(String, String)> =
        fields.all("chosen").iter().filter_map(|pair| serde_json::from_str(pair).ok()).collect();
    keys.extend(fields.one("topic").map(|topic| (topic.into(), fields.one("key").unwrap_or_default().into())));
    if keys.is_empty() {
        return Err(Problem::BadRequest("select a key, or name a topic and a key".into()).into());
    }
    let mut changed = 0;
    for (topic, key) in &keys {
        changed += actions::act_on_key(&admin, &person, action, topic, key).await?.changed;
    }
    Ok(Redirect::to(&form.back(Done { changed, more: false })))
}
