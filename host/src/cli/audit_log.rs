//! `outboxd changes`: lists the audit log, which records who changed what, and when.

use clap::Args;
use outboxd_admin::operations::format::number;
use outboxd_base::times::clock;
use outboxd_store::Intervention;

use super::options::Global;
use super::{outbox, output};

#[derive(Debug, Args)]
pub struct ChangesArgs {
    /// Show at most this many changes
    #[arg(long, short = 'n', value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub async fn changes(global: &Global, args: ChangesArgs) -> anyhow::Result<()> {
    let mut outboxes = outbox::open_all(global).await?;
    let changes = outboxes.changes(args.limit.saturating_add(1)).await?;
    outbox::note_unavailable(&outboxes.unavailable);
    let header = ["when (UTC)", "who", "via", "action", "changed", "what"];
    output::named_list("changes", changes, args.limit, args.json, &header, row)
}

fn row(change: &Intervention) -> Vec<String> {
    let Intervention { at_ms, who, via, action, what, changed, .. } = change.clone();
    vec![clock(at_ms), who, via, action, changed.map_or("unknown".into(), number), what]
}
