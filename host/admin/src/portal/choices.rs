//! Decides whether a customer may choose a URL, event types, a filter, a format and headers.

use std::collections::{BTreeMap, BTreeSet};

use outboxd_core::endpoint_rules as rules;
use outboxd_core::{TopicPattern, one_line};
use outboxd_store::Endpoint;
use serde::Deserialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::offer::Offer;
use super::options::destination_of;
use crate::form::Mistake;
use crate::operations::catalog::{CheckedConfig, config_parts};
use crate::operations::endpoints::Update;
use crate::operations::format::pretty_json;

/// An endpoint's settings. A new one needs `url` and `event_types`. An update keeps those that you
/// leave out.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EndpointSettings {
    pub url: Option<String>,
    /// Names from the catalog.
    pub event_types: Option<Vec<String>>,
    /// Conditions on fields that all of those types have, as in
    /// `{"payload.region": ["eu"], "payload.total": {"min": 100}}`. `{}` removes them.
    #[schema(value_type = Option<Object>)]
    pub filter: Option<Box<RawValue>>,
    /// One of the catalog's formats, or `""` for the default.
    pub format: Option<String>,
    /// The headers to add or replace. A null removes one, and the others stay.
    #[serde(default)]
    pub headers: BTreeMap<String, Option<String>>,
}

impl EndpointSettings {
    /// Validates what differs from `current`, and returns that, except for the headers. What the
    /// application has set may stay, even if a customer couldn't choose it.
    pub fn check(&self, offer: &Offer, current: Option<&Endpoint>) -> Result<Update, Mistake> {
        let url = self.url.as_ref().filter(|url| current.is_none_or(|it| it.url != **url));
        if url.is_some() || current.is_none() {
            check_url(offer, url.map_or("", |url| url)).map_err(Mistake::invalid("url"))?;
        }

        let old_types = current.map_or(&[][..], |endpoint| &endpoint.topics);
        let types = self.event_types.as_deref().unwrap_or(old_types);
        let has_new_types = types.iter().any(|name| !old_types.contains(name));
        let has_other_types = has_new_types || old_types.iter().any(|name| !types.contains(name));
        if has_other_types || current.is_none() {
            check_types(offer, types, old_types).map_err(Mistake::invalid("event_types"))?;
        }

        let (old_filter, old_format) = config_parts(current.map_or("{}", |it| &it.config));
        let new_filter = self.filter.as_deref().map(RawValue::get);
        let new_filter = new_filter.filter(|new| !is_same_filter(new, &old_filter));
        let filter = new_filter.unwrap_or(&old_filter);
        let format = self.format.as_ref().unwrap_or(&old_format);
        let plugins = std::slice::from_ref(&offer.routing);
        let mut config = None;
        if new_filter.is_some() || *format != old_format {
            CheckedConfig::of_parts(filter, "", plugins).map_err(|it| Mistake::of("filter", it))?;
            let checked = CheckedConfig::of_parts(filter, format, plugins);
            config = Some(checked.map_err(|error| Mistake::of("format", error))?);
        }
        if new_filter.is_some() || has_new_types {
            check_fields(offer, filter, types).map_err(Mistake::invalid("filter"))?;
        }

        self.check_headers().map_err(Mistake::invalid("headers"))?;
        let topics = has_other_types.then(|| types.to_vec());
        Ok(Update { url: url.cloned(), topics, headers: None, config })
    }

    pub fn new_headers(&self) -> BTreeMap<String, String> {
        let headers = self.headers.iter();
        headers.filter_map(|(name, value)| Some((name.clone(), value.clone()?))).collect()
    }

    fn check_headers(&self) -> Result<(), String> {
        let mut names = BTreeSet::new();
        for (name, value) in self.new_headers() {
            let shown = one_line(&name, 100);
            if !names.insert(name.to_ascii_lowercase()) {
                return Err(format!("the header {shown:?} is listed twice"));
            }
            if rules::check_headers(&BTreeMap::from([(name, String::new())])).is_err() {
                return Err(format!(
                    "the header {shown:?} is reserved or invalid; use a name such as x-api-key"
                ));
            }
            if value.is_empty() || rules::has_mask(&value) {
                return Err(format!("enter the full value of the header {shown:?}"));
            }
        }
        rules::check_headers(&self.new_headers())
    }
}

/// Returns each field of a filter, which may be empty, with its condition as it was written.
pub fn conditions(filter: &str) -> Option<BTreeMap<String, &RawValue>> {
    serde_json::from_str(if filter.is_empty() { "{}" } else { filter }).ok()
}

/// Ignores the order of the fields, and white space.
fn is_same_filter(a: &str, b: &str) -> bool {
    let normalized = |filter| {
        let conditions = conditions(filter)?.into_iter();
        Some(Vec::from_iter(conditions.map(|(field, it)| (field, pretty_json(it.get(), 1 << 20)))))
    };
    normalized(a).is_some_and(|a| Some(a) == normalized(b))
}

fn check_url(offer: &Offer, url: &str) -> Result<(), String> {
    if rules::has_mask(url) {
        return Err(format!("enter the full URL, without {}", rules::MASK));
    }
    let destination = rules::check_url(url).ok().and_then(|()| destination_of(url)).ok_or(
        "enter a URL such as https://example.com/webhooks, with a valid port, and without spaces, non-ASCII characters, a password or a #",
    )?;
    if offer.manifest.allows_endpoint(&destination) {
        return Ok(());
    }
    // The allowed hosts may be internal ones, so the error doesn't list them.
    let advice = if url.starts_with("http:") { "a public https:// URL" } else { "another URL" };
    Err(format!("webhooks can't be sent to {destination}; use {advice}"))
}

/// A pattern would also match events that are not in the catalog, so only names are allowed.
fn check_types(offer: &Offer, types: &[String], old_types: &[String]) -> Result<(), String> {
    if types.is_empty() || types.len() > 100 {
        return Err("choose at least one event type, and at most 100".into());
    }
    match types.iter().find(|name| !old_types.contains(name) && !is_one_type(offer, name)) {
        Some(name) => Err(format!("{:?} is not one of the event types", one_line(name, 80))),
        None => Ok(()),
    }
}

fn is_one_type(offer: &Offer, name: &str) -> bool {
    let routing = &offer.routing;
    // An endpoint that lists a topic by its name gets all of its types.
    let mut topics = routing.topics.iter().chain(routing.subscriptions.iter().map(|it| &it.0));
    let is_topic_with_types = routing.event_types.is_some()
        && topics.any(|topic| matches!(topic, TopicPattern::Exact(topic) if topic == name));
    routing.catalog.0.contains_key(name) && !is_topic_with_types
}

/// A filter sees the published payload. On a field that the catalog doesn't show for a type, it
/// could reveal a value that the handler removes.
fn check_fields(offer: &Offer, filter: &str, types: &[String]) -> Result<(), String> {
    for field in conditions(filter).unwrap_or_default().keys() {
        let lacks_it = |name: &&String| {
            !is_one_type(offer, name) || !offer.routing.catalog.0[*name].fields().contains(field)
        };
        if let Some(name) = types.iter().find(lacks_it) {
            return Err(format!(
                "a filter can only use fields that all chosen event types have, and {name} has no {}",
                one_line(field_label(field), 80)
            ));
        }
    }
    Ok(())
}

pub fn field_label(field: &str) -> &str {
    field.strip_prefix("payload.").unwrap_or(field)
}
