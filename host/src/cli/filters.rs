//! Options that choose messages, for every command that lists, tries or changes some.

use clap::Args;
use outboxd_admin::operations::filter::{FILTERS, IdPart, Terms};
use outboxd_admin::operations::find;
use outboxd_core::MessageId;
use outboxd_store::OutboxAdmin;

pub(super) const HEADING: &str = "Filters (a message must match all)";

#[derive(Clone, Debug, Args)]
#[group(id = "filters")]
pub struct Filters {
    /// Only messages in this state: pending, processing, held (queued behind its key), delivered or dead.
    /// Repeat to match any of several
    #[arg(long, value_parser = states, help_heading = HEADING)]
    pub state: Vec<String>,
    /// Only messages of this topic. Repeat to match any of several
    #[arg(long, help_heading = HEADING)]
    pub topic: Vec<String>,
    /// Only messages with this key. Repeat to match any of several
    #[arg(long, help_heading = HEADING)]
    key: Vec<String>,
    /// Only messages with this header. Repeat to require several
    #[arg(long, value_name = "NAME=VALUE", help_heading = HEADING)]
    header: Vec<String>,
    /// Only messages with this text in their payload, key, headers or error, in any case. To match a field, write
    /// payload.order=7
    #[arg(long, alias = "search", help_heading = HEADING)]
    text: Option<String>,
    /// Only messages whose ID starts or ends with these digits (at least 8)
    #[arg(long, help_heading = HEADING)]
    id: Option<String>,
    /// Only messages with this kind of failure, for example retry (the plugin asked for one), cancelled (the plugin gave
    /// up), trap (it crashed) or deadline. Repeat to match any of several
    #[arg(long, help_heading = HEADING)]
    reason: Vec<String>,
    /// Only messages with this cause of "outboxd failures", for example "503 from hooks.example.com". Repeat for any of
    /// several
    #[arg(long, help_heading = HEADING)]
    cause: Vec<String>,
    /// Only dead letters and messages that wait for a retry, not scheduled or discarded messages
    #[arg(long, help_heading = HEADING)]
    failed: bool,
    /// Only messages since this time: 2h (ago), or in UTC 02:14 or 2026-11-30T02:14. A delivered or dead message counts
    /// by when it finished, any other by when it was published
    #[arg(long, value_name = "TIME", help_heading = HEADING)]
    since: Option<String>,
    /// Only messages before this time, written and counted as for --since
    #[arg(long, value_name = "TIME", help_heading = HEADING)]
    until: Option<String>,
}

impl Filters {
    pub fn terms(&self) -> Terms {
        let failed = self.failed.then(|| "true".to_owned());
        let values: [(&str, &[String]); FILTERS.len()] = [
            ("text", self.text.as_slice()),
            ("id", self.id.as_slice()),
            ("state", &self.state),
            ("topic", &self.topic),
            ("key", &self.key),
            ("header", &self.header),
            ("reason", &self.reason),
            ("cause", &self.cause),
            ("failed", failed.as_slice()),
            ("since", self.since.as_slice()),
            ("until", self.until.as_slice()),
        ];
        values.into_iter().flat_map(|(name, values)| values.iter().map(move |value| (name, value))).collect()
    }
}

/// Catches the most common guess at a state. The query rejects other unknown ones.
fn states(list: &str) -> Result<String, &'static str> {
    match list.split(',').any(|state| state.trim().eq_ignore_ascii_case("failed")) {
        true => Err("use --failed for dead letters and messages that wait for a retry, or --state dead"),
        false => Ok(list.into()),
    }
}

/// Finds the one message of each id, which may be short.
pub async fn whole_ids(store: &dyn OutboxAdmin, parts: &[IdPart]) -> anyhow::Result<Vec<MessageId>> {
    let mut ids = Vec::new();
    for part in parts {
        ids.push(find::one(store, part).await??);
    }
    Ok(ids)
}
