//! Reads and validates the parameters of URLs and forms.

use outboxd_core::{MessageId, Routing};
use outboxd_store::{KeyFilter, Period};
use serde::{Deserialize, Deserializer};
use utoipa::IntoParams;
use uuid::Uuid;

use crate::error::RequestError;
use crate::operations::filter::{Filter, Terms};

/// The fields of a URL or a form, in their order. A name may come more than once.
#[derive(Clone, Default, Deserialize)]
#[serde(transparent)]
pub struct Fields(Vec<(String, String)>);

impl Fields {
    /// Leaves out empty values, which a form sends for fields that were not filled in.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }

    pub fn get_all(&self, name: &str) -> Vec<String> {
        self.pairs().filter(|(field, _)| *field == name).map(|(_, value)| value.into()).collect()
    }

    /// Returns whether a field is present, even without a value.
    pub fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(field, _)| field == name)
    }

    /// Returns the first value of a field.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.pairs().find(|(field, _)| *field == name).map(|(_, value)| value)
    }

    /// Removes a field, and returns its first value.
    pub fn take(&mut self, name: &str) -> Option<String> {
        let value = self.get(name).map(str::to_owned);
        self.0.retain(|(field, _)| field != name);
        value
    }

    /// Like [`Fields::get`], without the spaces around the value.
    pub fn trimmed(&self, name: &str) -> Option<&str> {
        self.get(name).map(str::trim).filter(|value| !value.is_empty())
    }

    /// Fails if a field is in none of the `allowed` lists. Otherwise a misspelled filter would be
    /// ignored, and match everything. `_` is always allowed, because clients add it to bypass
    /// caches.
    pub fn reject_unknown(&self, allowed: &[&[&str]]) -> Result<(), RequestError> {
        self.pairs()
            .filter(|(name, _)| *name != "_")
            .try_for_each(|(name, _)| check_name(name, &allowed.concat()))
    }

    /// Fails if a field that can name a customer is empty. Ignoring it would show the messages of
    /// all customers.
    pub fn reject_empty_customer(&self) -> Result<(), RequestError> {
        let names_customer = |name: &str| ["tenant", "endpoint", "key"].contains(&name);
        if let Some((name, _)) =
            self.0.iter().find(|(name, value)| names_customer(name) && value.is_empty())
        {
            return Err(RequestError::BadRequest(format!("{name} is empty; give it a value")));
        }
        Ok(())
    }

    /// Returns the message filters among the fields, as the operator typed them.
    pub fn terms(&self) -> Terms {
        self.pairs().collect()
    }

    /// Parses the message filters among the fields.
    pub fn filter(&self, plugins: &[Routing]) -> Result<Filter, RequestError> {
        self.terms().filter(plugins).map_err(RequestError::BadRequest)
    }

    /// Returns the pagination cursor.
    pub fn after(&self) -> Result<Option<MessageId>, RequestError> {
        if self.get_all("after").len() > 1 {
            return Err(RequestError::BadRequest("after is given twice; give it once".into()));
        }
        self.get("after").map(parse_id).transpose()
    }

    pub fn period(&self) -> Result<Period, RequestError> {
        let Some(word) = self.get("period") else { return Ok(Period::Hour) };
        let period = Period::ALL.into_iter().find(|period| period.as_str() == word);
        period.ok_or_else(|| {
            RequestError::BadRequest(format!("period {word:?} is not one of hour, day"))
        })
    }
}

pub fn check_name(name: &str, allowed: &[&str]) -> Result<(), RequestError> {
    match allowed {
        _ if allowed.contains(&name) => Ok(()),
        [] => Err(RequestError::BadRequest(format!(
            "{name:?} is not supported: this URL takes no parameters"
        ))),
        _ => {
            Err(RequestError::BadRequest(format!("{name:?} is not one of {}", allowed.join(", "))))
        }
    }
}

/// Filter of a list of keys, from the URL.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct KeysQuery {
    /// The exact name of a topic.
    #[serde(default, deserialize_with = "empty_as_none")]
    pub topic: Option<String>,
    /// `ready`, `processing`, `waiting`, `paused` or `blocked`.
    #[serde(default, deserialize_with = "empty_as_none")]
    pub state: Option<String>,
}

impl KeysQuery {
    pub fn filter(&self) -> Result<KeyFilter, RequestError> {
        let state =
            self.state.as_deref().map(str::parse).transpose().map_err(RequestError::BadRequest)?;
        Ok(KeyFilter { topic: self.topic.clone(), state })
    }
}

/// Reads an empty string as `None`. A form sends one for each field that was not filled in.
fn empty_as_none<'de, D: Deserializer<'de>>(field: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<String>::deserialize(field)?.filter(|text| !text.is_empty()))
}

pub fn parse_id(text: &str) -> Result<MessageId, RequestError> {
    text.parse::<Uuid>()
        .map(MessageId)
        .map_err(|_| RequestError::BadRequest(format!("{text:?} is not the id of a message")))
}
