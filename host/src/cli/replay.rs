//! `outboxd replay`: selects delivered messages, asks for confirmation, and sends them again.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::bail;
use clap::Args;
use outboxd_admin::operations::act::{RATE_DEFAULT, spacing};
use outboxd_admin::operations::bulk::times;
use outboxd_admin::operations::filter::IdPart;
use outboxd_admin::operations::format::counted;
use outboxd_admin::operations::replay::{
    Replay, Request, Selection, describe_reach, oldest_delivery,
};
use outboxd_base::times::now_ms;
use outboxd_core::MessageId;
use outboxd_store::OutboxAdmin;

use super::actions::{UNCONFIRMED_MAX, note_in_doubt};
use super::change::{self, Effect, command_error};
use super::doctor::manifests::PluginFolder;
use super::filters::CommonFilters;
use super::options::Global;
use super::progress::Progress;
use super::{output, pause, settings, user};
use outboxd_config::{Config, Overrides, Purpose, WrongSettings};

#[derive(Debug, Args)]
pub struct ReplayArgs {
    /// Message IDs. The first or last 8 digits are enough if they match one message
    #[arg(value_name = "ID", conflicts_with_all = ["filters", "all"])]
    ids: Vec<IdPart>,
    /// Select every delivered message, without a filter
    #[arg(long, conflicts_with = "filters")]
    all: bool,
    /// Send fanned-out messages to this subscriber only, including those it never got
    #[arg(long, value_name = "NAME", group = "recipient")]
    subscriber: Option<String>,
    /// Send its tenant's messages to this endpoint only, including those it never got
    #[arg(long, value_name = "ID", group = "recipient")]
    endpoint: Option<String>,
    /// Skip the messages that the subscriber or endpoint has received
    #[arg(long, requires = "recipient")]
    missed: bool,
    /// Send a fanned-out event again to each subscriber and endpoint that has received it
    #[arg(long, conflicts_with = "recipient")]
    include_recipients: bool,
    /// Send at this rate, such as 20/s or 30/m
    #[arg(long, value_name = "N/s", value_parser = spacing, default_value = RATE_DEFAULT)]
    rate: Duration,
    /// Also send messages whose expiry has passed. IDs imply this
    #[arg(long)]
    include_expired: bool,
    /// Count the messages without sending them
    #[arg(long)]
    dry_run: bool,
    /// Skip the prompt, which an interactive shell shows before replaying more than 20 messages
    #[arg(long, short)]
    yes: bool,
    /// Plugin directory, used to find subscribers and tenants [default: plugins]
    #[arg(long, value_name = "DIR", env = "OUTBOXD_PLUGINS", hide_env_values = true)]
    plugins: Option<PathBuf>,
    #[command(flatten)]
    filters: CommonFilters,
}

pub async fn replay(global: &Global, args: ReplayArgs) -> anyhow::Result<()> {
    if args.ids.is_empty() && args.filters.terms().is_empty() && !args.all && !args.missed {
        return Err(WrongSettings::one(
            "no messages are selected; pass their IDs, a filter such as --topic or --since, or --all",
        ));
    }
    let overrides = Overrides { plugins: args.plugins.clone(), ..Overrides::default() };
    let config = settings::load(global, overrides, Purpose::Outbox)?;
    let effect = Effect::destructive_unless(args.dry_run);
    let replay_in_outbox =
        async |store: &dyn OutboxAdmin, ids| replay_in(store, &config, &args, ids).await;
    if args.ids.is_empty() {
        return change::for_each_outbox(global, effect, async |store: &dyn OutboxAdmin| {
            replay_in_outbox(store, vec![]).await
        })
        .await;
    }
    change::for_message_ids(global, effect, &args.ids, replay_in_outbox).await
}

/// Replays the selected messages of one outbox. If `ids` is empty, the filters select them.
async fn replay_in(
    store: &dyn OutboxAdmin,
    config: &Config,
    args: &ReplayArgs,
    ids: Vec<MessageId>,
) -> anyhow::Result<()> {
    let request = Request {
        ids,
        terms: args.filters.terms(),
        subscriber: args.subscriber.clone(),
        endpoint: args.endpoint.clone(),
        tenant: None,
        missed: args.missed,
        include_expired: args.include_expired,
        never_expired: false,
        spacing: args.rate,
    };
    let folder = PluginFolder::read(config);
    let mut replay = Replay::new(store, request, folder.routing.clone(), now_ms())
        .await
        .map_err(command_error)?;
    if args.include_recipients {
        replay = replay.with_recipients(store).await?;
    }

    // Select the messages, and tell the user what the replay will and won't include.
    let selection = replay.select(store, usize::MAX).await?;
    let selected = selection.count();
    let counts_by_kind = selection.counts();
    note_caveats(&selection, &folder);
    note_in_doubt(selection.in_doubt_skipped());
    let is_by_filter = args.ids.is_empty();
    if is_by_filter || selected == 0 {
        // Older messages may have been purged, so say how far back a replay can go.
        output::note(&format!(
            "{} ({})",
            describe_reach(oldest_delivery(store).await?),
            describe_retention(config)
        ));
    }
    // For example " (3 delivered before, 1 failed)".
    let kinds =
        counts_by_kind.describe_kinds().map(|kinds| format!(" ({kinds})")).unwrap_or_default();
    if args.dry_run {
        output::line(format!(
            "would replay {}{kinds}; nothing was changed",
            replay.describe(selected)
        ));
        return Ok(());
    }
    let needs_confirmation =
        selected > UNCONFIRMED_MAX && is_by_filter && !args.yes && user::is_interactive();
    if needs_confirmation
        && !user::ask_yes_no(&format!("Replay {}{kinds}?", replay.describe(selected)))
    {
        bail!("nothing was changed");
    }

    let progress = Progress::new("replaying");
    let changed = replay
        .carry_out(store, &selection, &user::operator(), &|count| progress.set_count(count))
        .await?
        .changed;
    drop(progress);
    match changed {
        0 => output::line("no messages to replay"),
        _ => output::line(format!(
            "replaying {}{kinds}{}",
            replay.describe(changed),
            describe_spread(args.rate, changed)
        )),
    }
    if changed < selected {
        let skipped = counted(selected - changed, "message");
        output::note(&format!("skipped {skipped} that changed or were purged after the count"));
    }
    if changed == 0 {
        // The reason may be a misspelled topic.
        pause::warn_if_unknown(store, &args.filters.topic).await;
    }
    // The command fails if a message that was named by its ID was skipped without a note.
    let replayed_or_noted = changed + selection.in_doubt_skipped();
    match replay.named() {
        Some(id_count) if replayed_or_noted < id_count => bail!(
            "{} of {id_count} were left as they are: they are purged, not delivered, or not for this recipient",
            id_count - replayed_or_noted
        ),
        _ => Ok(()),
    }
}

/// Warns about side effects that the replay repeats, and about messages that it skips.
fn note_caveats(selection: &Selection, folder: &PluginFolder) {
    for (manifest, routing) in folder.plugins.iter().zip(&folder.routing) {
        if !manifest.publish.is_empty()
            && selection.repeated_topics().any(|topic| routing.owns(topic))
        {
            let topics =
                Vec::from_iter(manifest.publish.iter().map(ToString::to_string)).join(", ");
            output::note(&format!(
                "plugin {} will publish its follow-ups to {topics} again, and repeat their write-backs",
                routing.plugin
            ));
        }
    }
    let counts = selection.counts();
    let notes = [
        selection.describe_unwanted_skipped(),
        selection.describe_discarded_skipped().map(|note| note + "; add --reason discarded to send only those"),
        counts.describe_fanned_out().map(|note| {
            let for_recipients = selection.left_out().named();
            format!("{note}{for_recipients}; name one recipient with --subscriber or --endpoint, or add --include-recipients")
        }),
        counts.describe_expired(),
        counts.describe_expired_skipped().map(|note| note + "; add --include-expired to send expired messages anyway"),
    ];
    notes.iter().flatten().for_each(|note| output::note(note));
}

fn describe_retention(config: &Config) -> String {
    let period =
        config.retention.delivered.map(|period| humantime::format_duration(period).to_string());
    format!("retention.delivered is {}", period.as_deref().unwrap_or("never"))
}

/// Returns ", spread over TIME" for `count` messages that are sent `spacing` apart, or an empty
/// string if there are fewer than two.
pub fn describe_spread(spacing: Duration, count: u64) -> String {
    let total_time = times(spacing, count);
    let ms = u64::try_from(total_time.as_millis()).unwrap_or(u64::MAX);
    if count > 1 { format!(", spread over {}", output::span(ms)) } else { String::new() }
}
