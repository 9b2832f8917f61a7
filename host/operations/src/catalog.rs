//! What the plugins offer to customers: the event types of their catalogs, and their formats.

use std::collections::{BTreeMap, BTreeSet};

use outboxd_core::endpoint_rules::TEST_HEADER;
use outboxd_core::{Draft, EndpointConfig, Routing, one_line};
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::OperationError;

/// What an endpoint can choose from.
#[derive(Serialize, ToSchema)]
pub struct Catalog {
    /// Sorted by name.
    pub event_types: Vec<EventType>,
    /// The names in `endpoints.formats`.
    pub formats: Vec<String>,
}

#[derive(Serialize, ToSchema)]
pub struct EventType {
    pub name: String,
    pub description: String,
    /// A payload of this type.
    #[schema(value_type = Object)]
    pub example: Box<RawValue>,
    /// The template of the line that a chat shows.
    pub summary: Option<String>,
    /// The fields of the example, as a filter names them.
    pub fields: Vec<String>,
}

/// An endpoint's filter and format, as JSON that has been validated.
pub struct CheckedConfig(pub(crate) String);

impl Catalog {
    pub fn of(plugins: &[Routing]) -> Catalog {
        // If several plugins list a type, the first one's entry counts.
        let entries = BTreeMap::from_iter(plugins.iter().rev().flat_map(|it| &it.catalog.0));
        let event_types = entries.into_iter().map(|(name, entry)| EventType {
            name: name.clone(),
            description: entry.description.clone(),
            example: RawValue::from_string(entry.example.clone()).unwrap_or_default(),
            summary: entry.summary.clone(),
            fields: entry.fields(),
        });
        Catalog { event_types: event_types.collect(), formats: formats(plugins) }
    }
}

impl CheckedConfig {
    /// Validates a config. Its format is only checked if a plugin with endpoints is known, since a
    /// command may run without the manifests. A customer may see the error.
    pub fn new(text: &str, plugins: &[Routing]) -> Result<CheckedConfig, OperationError> {
        let parsed = EndpointConfig::check(text).and_then(|()| EndpointConfig::parse(text));
        let format = parsed.map_err(OperationError::Invalid)?.format;
        let offered = formats(plugins);
        if plugins.iter().any(|plugin| plugin.tenant.is_some())
            && format.is_some_and(|name| !offered.contains(&name))
        {
            return Err(OperationError::Invalid(match offered.join(", ").as_str() {
                "" => "invalid endpoint format: there are none to choose from".into(),
                names => format!("invalid endpoint format: use one of {names}"),
            }));
        }
        Ok(CheckedConfig(text.into()))
    }

    /// Like [`CheckedConfig::new`], for a filter and a format that were entered separately. Either
    /// may be empty.
    pub fn of_parts(
        filter: &str,
        format: &str,
        plugins: &[Routing],
    ) -> Result<CheckedConfig, OperationError> {
        let text = EndpointConfig::text_of(filter, format).map_err(OperationError::Invalid)?;
        CheckedConfig::new(&text, plugins)
    }
}

/// Splits a stored config into its filter and its format, which may be empty. A malformed one
/// counts as the filter, so that changing the format alone can't make the endpoint get everything.
pub fn config_parts(config: &str) -> (String, String) {
    match EndpointConfig::parse(config) {
        Ok(parsed) => (parsed.filter_json.unwrap_or_default(), parsed.format.unwrap_or_default()),
        Err(_) => (config.into(), String::new()),
    }
}

/// Gives a test event the example of `event_type` as its payload. A caller never supplies the
/// payload, or a customer could get anything signed.
pub(crate) fn with_example(
    mut event: Draft,
    event_type: &str,
    plugins: &[Routing],
) -> Result<Draft, OperationError> {
    let Some(entry) = plugins.iter().find_map(|plugin| plugin.catalog.0.get(event_type)) else {
        let name = one_line(event_type, 80);
        return Err(OperationError::Invalid(format!("the catalog has no event type {name:?}")));
    };
    event.payload.clone_from(&entry.example);
    event.headers.insert(TEST_HEADER.into(), event_type.into());
    Ok(event)
}

fn formats(plugins: &[Routing]) -> Vec<String> {
    let names = BTreeSet::from_iter(plugins.iter().flat_map(|plugin| &plugin.formats));
    names.into_iter().cloned().collect()
}
