//! `outboxd endpoints list`, `show` and `catalog`. Customers wrote most of this text, so all of it
//! is escaped.

use clap::Args;
use outboxd_admin::operations::catalog::{Catalog, config_parts};
use outboxd_admin::operations::endpoints;
use outboxd_config::WrongSettings;
use outboxd_core::{MessageId, Routing, one_line};
use outboxd_store::{Deliveries, Endpoint, EndpointDelivery, EndpointState, OutboxAdmin};
use serde::Serialize;

use super::change::command_error;
use super::doctor::manifests::PluginFolder;
use super::endpoints::Id;
use super::options::Global;
use super::output::{self, moment, relative};
use super::settings;

#[derive(Debug, Args)]
pub struct ListArgs {
    /// Show only the endpoints of this tenant
    #[arg(long)]
    tenant: Option<String>,
    /// Show only endpoints in this state: enabled, failing or disabled
    #[arg(long)]
    state: Option<String>,
    /// Show at most this many endpoints
    #[arg(long, short = 'n', value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Show the next page: endpoints after this one
    #[arg(long, value_name = "ID")]
    after: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub struct ShowArgs {
    #[command(flatten)]
    endpoint: Id,
    /// Show only dead letters and deliveries that wait for a retry
    #[arg(long)]
    failed: bool,
    /// Show at most this many deliveries
    #[arg(long, short = 'n', value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Show the next page: deliveries older than this one
    #[arg(long, value_name = "DELIVERY")]
    after: Option<uuid::Uuid>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct WithDeliveries<'a> {
    #[serde(flatten)]
    endpoint: &'a Endpoint,
    deliveries: &'a [EndpointDelivery],
}

pub async fn list(store: &dyn OutboxAdmin, args: ListArgs) -> anyhow::Result<()> {
    let filter = (args.tenant.as_deref(), args.state.as_deref());
    let page = endpoints::list_by_state(store, filter, args.after.as_deref(), args.limit)
        .await
        .map_err(command_error)?;
    let header = ["tenant", "state", "topics", "id and url"];
    output::list("endpoints", page.endpoints, args.limit, args.json, &header, endpoint_row)?;
    note_next_page(page.next);
    Ok(())
}

/// The ID is in the last column, which a narrow terminal doesn't cut: every other command needs all
/// of it.
fn endpoint_row(endpoint: &Endpoint) -> Vec<String> {
    let last = format!("{}  {}", endpoint.id, endpoint.url);
    vec![endpoint.tenant.clone(), displayed_state(endpoint).into(), endpoint.topics.join(","), last]
}

pub async fn show(store: &dyn OutboxAdmin, args: ShowArgs) -> anyhow::Result<()> {
    let endpoint = args.endpoint.find(store).await?;
    let which = if args.failed { Deliveries::Failed } else { Deliveries::All };
    let page =
        endpoints::deliveries(store, &endpoint, which, args.after.map(MessageId), args.limit)
            .await
            .map_err(command_error)?;
    if args.json {
        output::json(&WithDeliveries { endpoint: &endpoint, deliveries: &page.deliveries })?;
    } else {
        output::line(format_details(&endpoint));
        let header = ["delivery", "topic", "status", "attempts", "last", "next", "response"];
        output::list("deliveries", page.deliveries, args.limit, false, &header, delivery_row)?;
    }
    note_next_page(page.next);
    Ok(())
}

/// Reads the manifests, and fails if a catalog is missing or invalid.
pub fn plugins_with_catalogs(global: &Global) -> anyhow::Result<Vec<Routing>> {
    let mut folder = PluginFolder::read(&settings::load_for_command(global)?);
    folder.catalog_errors.pop().map_or(Ok(folder.routing), |error| Err(WrongSettings::one(error)))
}

pub fn catalog(global: &Global, is_json: bool) -> anyhow::Result<()> {
    let catalog = Catalog::of(&plugins_with_catalogs(global)?);
    if is_json {
        return output::json(&catalog);
    }
    if catalog.event_types.is_empty() {
        output::note("no manifest lists event types; name a file of them in endpoints.catalog");
    }
    for event_type in &catalog.event_types {
        output::line(one_line(&format!("{}: {}", event_type.name, event_type.description), 4000));
        output::line(format!("  fields: {}", one_line(&event_type.fields.join(", "), 4000)));
    }
    if !catalog.formats.is_empty() {
        output::line(format!("formats: {}", catalog.formats.join(", ")));
    }
    Ok(())
}

fn note_next_page(next: Option<String>) {
    if let Some(next) = next {
        output::note(&format!("there are more; continue with --after {next}"));
    }
}

fn displayed_state(endpoint: &Endpoint) -> &'static str {
    match (endpoint.state, endpoint.failing_since_ms) {
        (EndpointState::Enabled, Some(_)) => endpoints::FAILING,
        (state, _) => state.as_str(),
    }
}

fn format_details(endpoint: &Endpoint) -> String {
    let when = |prefix: &str, at: Option<i64>| {
        at.map(|at| format!("{prefix}{} ({})", moment(at), relative(at)))
    };
    let (filter, format) = config_parts(&endpoint.config);
    let fields = [
        ("endpoint", Some(endpoint.id.clone())),
        ("tenant", Some(endpoint.tenant.clone())),
        ("url", Some(endpoint.url.clone())),
        ("topics", Some(endpoint.topics.join(", "))),
        ("filter", Some(filter).filter(|filter| !filter.is_empty())),
        ("format", Some(format).filter(|format| !format.is_empty())),
        ("headers", Some(endpoint.header_names.join(", ")).filter(|names| !names.is_empty())),
        ("state", Some(endpoint.state.as_str().into())),
        ("disabled", when("", endpoint.disabled_at_ms)),
        ("reason", endpoint.disabled_reason.clone()),
        ("failing", when("since ", endpoint.failing_since_ms)),
        ("error", endpoint.last_error.clone()),
        (
            "rotation",
            when("the old secret also signs until ", endpoint.previous_secret_expires_at_ms),
        ),
        ("added", when("", Some(endpoint.created_at_ms))),
    ];
    fields
        .into_iter()
        .filter_map(|(name, value)| Some(format!("{name:<10} {}\n", one_line(&value?, 4000))))
        .collect()
}

fn delivery_row(delivery: &EndpointDelivery) -> Vec<String> {
    let response = delivery
        .http_status
        .map(|status| format!("{status} {}", delivery.response.as_deref().unwrap_or_default()));
    vec![
        output::message_id(&delivery.id),
        delivery.topic.clone().unwrap_or_default(),
        delivery.status.clone(),
        delivery.attempts.to_string(),
        delivery.last_attempt_at_ms.map(relative).unwrap_or_default(),
        delivery.next_attempt_at_ms.map(relative).unwrap_or_default(),
        response.or_else(|| delivery.error.clone()).unwrap_or_default(),
    ]
}
