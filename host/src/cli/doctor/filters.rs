//! Finds endpoints that filter by a field that the catalog doesn't have. The SQL routines can't see
//! the catalog, so an import can store a misspelled field, which no event matches.

use std::collections::{BTreeMap, BTreeSet};

use outboxd_admin::operations::format::counted;
use outboxd_core::EndpointConfig;
use outboxd_store::{EndpointFilter, Finding, OutboxAdmin, OutboxError};
use serde::de::IgnoredAny;

use super::manifests::PluginFolder;

const PAGE: u32 = 1000;

/// Returns a finding for each unknown field. Without a catalog, there are none.
pub async fn examine(
    store: &dyn OutboxAdmin,
    folder: &PluginFolder,
) -> Result<Vec<Finding>, OutboxError> {
    let entries = folder.routing.iter().flat_map(|plugin| plugin.catalog.0.values());
    let known: BTreeSet<String> =
        entries.flat_map(|entry| entry.fields()).map(|field| without_indexes(&field)).collect();
    if known.is_empty() {
        return Ok(Vec::new());
    }
    // The first endpoint with each unknown field, and how many have it.
    let mut unknown: BTreeMap<String, (String, u64)> = BTreeMap::new();
    let mut after = None;
    loop {
        let page = store.list_endpoints(&EndpointFilter::default(), after.as_deref(), PAGE).await?;
        let Some(last) = page.last() else { break };
        after = Some(last.id.clone());
        for endpoint in page {
            for field in filtered_fields(&endpoint.config) {
                if !known.contains(&without_indexes(&field)) {
                    unknown.entry(field).or_insert((endpoint.id.clone(), 0)).1 += 1;
                }
            }
        }
    }
    let finding = |(field, (id, count)): (String, (String, u64))| {
        let endpoints = counted(count, "endpoint");
        Finding::warn(
            "filters",
            format!(
                "no example in the catalog has {field}, which is in the filter of {endpoints}, such as {id}"
            ),
            "an event without that field is not sent: correct the filter, or add the field to an example",
        )
    };
    Ok(unknown.into_iter().take(20).map(finding).collect())
}

fn filtered_fields(config: &str) -> Vec<String> {
    let filter = EndpointConfig::parse(config).ok().and_then(|config| config.filter_json);
    let fields: Option<BTreeMap<String, IgnoredAny>> =
        filter.and_then(|json| serde_json::from_str(&json).ok());
    fields.unwrap_or_default().into_keys().collect()
}

/// `payload.items.0.sku` is a field of the same example as `payload.items.sku`.
fn without_indexes(field: &str) -> String {
    Vec::from_iter(field.split('.').filter(|part| part.parse::<u64>().is_err())).join(".")
}
