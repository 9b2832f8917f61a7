//! Parses `event_type`, which names the header that holds a message's type, and `subscribe_types`,
//! which lists the types that a subscriber wants.

use std::collections::BTreeMap;

use outboxd_base::toml_reader::Reader;
use outboxd_core::{EventTypes, TenantSource};

use super::topics;

pub(super) fn read(reader: &Reader) -> Option<EventTypes> {
    let wanted = reader.strings("subscribe_types");
    if wanted.as_ref().is_some_and(Vec::is_empty) {
        reader.error("subscribe_types", "must not be empty; remove it to get every type");
    } else if wanted.is_some() && !reader.has("subscribe") {
        reader.error(
            "subscribe_types",
            "requires `subscribe`, because a topic's owner gets all of its messages",
        );
    } else if wanted.is_some() && !reader.has("event_type") {
        reader.error("subscribe_types", r#"requires a key such as event_type = "{header.type}""#);
    }
    // `{header.NAME}` has the same syntax as the source of a tenant, so that parser is reused.
    let Some(TenantSource::Header(header)) = TenantSource::parse(&reader.string("event_type")?)
    else {
        reader.error(
            "event_type",
            r#"must name the header that has a message's type, such as "{header.type}""#,
        );
        return None;
    };
    Some(EventTypes {
        header,
        wanted: topics::patterns(reader, "subscribe_types", wanted.unwrap_or_default()),
    })
}

/// Sets the default of the setting `type`, so that a built-in plugin sends the event type if its
/// format has a field for one.
pub(super) fn add_setting(
    settings: &mut BTreeMap<String, String>,
    reader: &Reader,
    types: &EventTypes,
) {
    let format = settings.get("format").map_or("", String::as_str);
    let has_type = match reader.string("component").as_deref() {
        // An endpoint may choose that format.
        Some("builtin:webhook") => format == "standard" || reader.has("endpoints"),
        Some("builtin:broker") => format.starts_with("cloudevents"),
        _ => false,
    };
    if has_type {
        settings.entry("type".into()).or_insert_with(|| format!("{{header.{}}}", types.header));
    }
}
