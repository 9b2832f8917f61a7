//! `outboxd failures`: the failures of all relays, grouped by cause.

use std::sync::Once;

use clap::Args;
use outboxd_admin::operations::across::Named;
use outboxd_admin::operations::causes::{Group, activity_of, causes};
use outboxd_admin::operations::format::{number, shown_cause};
use outboxd_store::{Period, Store, Tallies};

use super::options::Global;
use super::{filters, outbox, output, pause};

#[derive(Debug, Args)]
pub struct FailuresArgs {
    /// Show only failures of this topic. Repeat the option for more topics
    #[arg(long)]
    topic: Vec<String>,
    /// Show only failures of this plugin. Repeat the option for more plugins
    #[arg(long, value_name = "NAME")]
    plugin: Vec<String>,
    /// Count the attempts of the last day instead of the last hour
    #[arg(long)]
    day: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub async fn failures(global: &Global, args: FailuresArgs) -> anyhow::Result<()> {
    let mut outboxes = outbox::open_all(global).await?;
    let wanted_topics = &args.topic;
    let terms = wanted_topics
        .iter()
        .map(|topic| ("topic", topic))
        .chain(args.plugin.iter().map(|name| ("plugin", name)));
    let filter = &filters::parse(global, &terms.collect())?;
    let period = if args.day { Period::Day } else { Period::Hour };
    let causes_in_outbox = |Store { admin: store, .. }| async move {
        let tallies = match store.tallies(period).await {
            // The table with the counts of attempts can't be read. Say so once, not for each
            // outbox, and group the failures without it.
            Err(why) if why.is_broken() => {
                static NOTED: Once = Once::new();
                NOTED.call_once(|| output::note(&format!("attempts are not counted: {why}")));
                Tallies::default()
            }
            tallies => tallies?,
        };
        let is_of_all_relays = true;
        let activity = activity_of(filter, tallies, period, is_of_all_relays);
        causes(&*store, &activity, filter).await
    };
    let causes = outboxes.causes(causes_in_outbox).await?;
    outbox::note_unavailable(&outboxes.unavailable);
    let store = outbox::single_store(&outboxes);
    if args.json {
        output::json(&causes)?;
    } else if causes.groups.is_empty() {
        output::line("no failures");
        if let Some(store) = store {
            pause::warn_if_unknown(store, wanted_topics).await;
        }
    } else {
        let header = ["dead", "waiting", &format!("last {}", period.as_str()), "topics", "cause"];
        let rows: Vec<Named<&Group>> =
            causes.groups.iter().map(|item| Named { outbox: outboxes_of(item), item }).collect();
        output::line(output::named_table(&header, &rows, |group| row(group)));
    }
    if causes.more {
        output::note("only the newest undelivered messages were grouped; --topic narrows them");
    }
    Ok(())
}

/// Names the outboxes in which the cause occurs, or counts them if there are more than three.
fn outboxes_of(group: &Group) -> String {
    match group.outboxes.len() {
        ..=3 => Vec::from_iter(group.outboxes.keys().cloned()).join(", "),
        count => format!("{count} outboxes"),
    }
}

fn row(group: &Group) -> Vec<String> {
    let topics = Vec::from_iter(group.topics.clone()).join(", ");
    vec![
        number(group.dead),
        number(group.waiting),
        group.how_often().unwrap_or_default(),
        topics,
        shown_cause(&group.cause).into(),
    ]
}
