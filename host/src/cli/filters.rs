//! The filter options, such as `--topic` and `--state`, which all commands that select messages
//! share.
//!
//! They are converted to `Terms`: pairs of a name and a value, which the API and the admin UI use
//! too.

use clap::Args;
use outboxd_admin::operations::event_types::PluginTypes;
use outboxd_admin::operations::filter::{Filter, IdPart, Terms};
use outboxd_admin::operations::find;
use outboxd_core::{MessageId, Routing};
use outboxd_store::OutboxAdmin;

use super::doctor::manifests::PluginFolder;
use super::options::Global;
use super::settings;
use outboxd_config::WrongSettings;

pub(super) const HEADING: &str = "Filters (a message must match all)";

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub struct Filters {
    #[command(flatten)]
    pub common: CommonFilters,
    /// Only webhooks for the endpoint with this ID. Repeat to match any of several
    #[arg(long, value_name = "ID", group = "filters", help_heading = HEADING)]
    endpoint: Vec<String>,
}

// All filters except `--endpoint`, which has a different meaning in `outboxd replay`.
#[derive(Clone, Debug, Args)]
#[group(id = "filters")]
pub struct CommonFilters {
    /// Only messages in this state: pending, processing, held (queued behind its key), delivered or
    /// dead. Repeat to match any of several
    #[arg(long, value_parser = reject_failed_state, help_heading = HEADING)]
    pub state: Vec<String>,
    /// Only events of this topic. Repeat to match any of several
    #[arg(long, help_heading = HEADING)]
    pub topic: Vec<String>,
    /// Only events with this key. Repeat to match any of several
    #[arg(long, help_heading = HEADING)]
    key: Vec<String>,
    /// Only messages with this header. Repeat to require several
    #[arg(long, value_name = "NAME=VALUE", help_heading = HEADING)]
    header: Vec<String>,
    /// Only messages with this text in their payload, key, headers or error, in any case. To match
    /// a field, write payload.order=7
    #[arg(long, alias = "search", help_heading = HEADING)]
    text: Option<String>,
    /// Only messages whose ID starts or ends with these digits (at least 8)
    #[arg(long, help_heading = HEADING)]
    id: Option<String>,
    /// Only messages for this plugin. Repeat to match any of several
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    plugin: Vec<String>,
    /// Only webhooks for the endpoints of this tenant
    #[arg(long, help_heading = HEADING)]
    tenant: Option<String>,
    /// Only messages with this kind of failure, for example retry (the plugin asked for one),
    /// cancelled (the plugin gave up), trap (it crashed) or deadline. Repeat to match any of
    /// several
    #[arg(long, help_heading = HEADING)]
    reason: Vec<String>,
    /// Only messages with this cause of "outboxd failures", for example "503 from
    /// hooks.example.com". Repeat for any of several
    #[arg(long, help_heading = HEADING)]
    cause: Vec<String>,
    /// Only dead letters and messages that wait for a retry, not scheduled or discarded messages
    #[arg(long, help_heading = HEADING)]
    failed: bool,
    /// Only dead letters that may have arrived (see retry.at_most_once). Without it, redrive and
    /// replay skip them
    #[arg(long, help_heading = HEADING)]
    pub in_doubt: bool,
    /// Only messages that were published with a delay, and are not due yet
    #[arg(long, help_heading = HEADING)]
    scheduled: bool,
    /// Only messages that count as delivered, but that "run --capture" only recorded
    #[arg(long, help_heading = HEADING)]
    captured: bool,
    /// Only messages since this time: 2h (ago), or in UTC 02:14 or 2026-11-30T02:14. A delivered or
    /// dead message counts by when it finished, any other by when it was published
    #[arg(long, value_name = "TIME", help_heading = HEADING)]
    since: Option<String>,
    /// Only messages before this time, written and counted as for --since
    #[arg(long, value_name = "TIME", help_heading = HEADING)]
    until: Option<String>,
}

impl Filters {
    pub fn terms(&self) -> Terms {
        self.common
            .terms()
            .with("endpoint", &Vec::from_iter(self.endpoint.iter().map(String::as_str)))
    }
}

impl CommonFilters {
    pub fn terms(&self) -> Terms {
        let failed = self.failed.then(|| "true".to_owned());
        let in_doubt = self.in_doubt.then(|| "true".to_owned());
        let scheduled = self.scheduled.then(|| "true".to_owned());
        let captured = self.captured.then(|| "true".to_owned());
        // The length makes the compiler check that every term is here, except `endpoint`.
        let values: [(&str, &[String]); Terms::NAMES.len() - 1] = [
            ("text", self.text.as_slice()),
            ("id", self.id.as_slice()),
            ("state", &self.state),
            ("topic", &self.topic),
            ("key", &self.key),
            ("header", &self.header),
            ("plugin", &self.plugin),
            ("tenant", self.tenant.as_slice()),
            ("reason", &self.reason),
            ("cause", &self.cause),
            ("failed", failed.as_slice()),
            ("in_doubt", in_doubt.as_slice()),
            ("scheduled", scheduled.as_slice()),
            ("captured", captured.as_slice()),
            ("since", self.since.as_slice()),
            ("until", self.until.as_slice()),
        ];
        values
            .into_iter()
            .flat_map(|(name, values)| values.iter().map(move |value| (name, value)))
            .collect()
    }
}

/// Like [`routing`], but reads the manifests only if the terms have a `--plugin` filter.
pub fn routing_for(global: &Global, terms: &Terms) -> anyhow::Result<Vec<Routing>> {
    if terms.values("plugin").is_empty() { Ok(Vec::new()) } else { routing(global) }
}

/// Reads from the manifests which topics each plugin gets.
pub fn routing(global: &Global) -> anyhow::Result<Vec<Routing>> {
    Ok(PluginFolder::read(&settings::load_for_command(global)?).routing)
}

/// Reads from the manifests which event types each plugin handles.
pub fn event_types(global: &Global) -> anyhow::Result<PluginTypes> {
    Ok(PluginTypes(PluginFolder::read(&settings::load_for_command(global)?).routing))
}

pub fn parse(global: &Global, terms: &Terms) -> anyhow::Result<Filter> {
    terms.filter(&routing_for(global, terms)?).map_err(WrongSettings::one)
}

/// Rejects `--state failed`, the most common mistake, with a hint. Other unknown states are
/// rejected when the filter is parsed.
fn reject_failed_state(list: &str) -> Result<String, &'static str> {
    if list.split(',').any(|state| state.trim().eq_ignore_ascii_case("failed")) {
        Err("use --failed for dead letters and messages that wait for a retry, or --state dead")
    } else {
        Ok(list.into())
    }
}

/// Resolves IDs that may be shortened. Each must match exactly one message.
pub async fn full_ids(store: &dyn OutboxAdmin, parts: &[IdPart]) -> anyhow::Result<Vec<MessageId>> {
    let mut ids = Vec::new();
    for part in parts {
        ids.push(find::one(store, part).await??);
    }
    Ok(ids)
}
