//! `outboxd redrive`, `messages retry-now` and `messages discard`: select the messages, confirm, and change them.

use std::time::Duration;

use anyhow::bail;
use clap::Args;
use outboxd_admin::operations::act::{Action, Plan, RATE_DEFAULT, spacing};
use outboxd_admin::operations::bulk;
use outboxd_admin::operations::filter::IdPart;
use outboxd_admin::operations::format::{counted, describe_in_doubt_skipped, sentence};
use outboxd_admin::operations::selected::Caveats;
use outboxd_base::times::now_ms;
use outboxd_store::OutboxAdmin;

use super::change::{self, Effect};
use super::filters::{self, Filters};
use super::options::Global;
use super::progress::Progress;
use super::{output, topics, user};
use crate::config::WrongSettings;

/// In an interactive shell, a filter that selects more messages than this needs confirmation.
pub const UNASKED_MAX: u64 = 20;

#[derive(Debug, Args)]
pub struct Choice {
    /// Message IDs. The first or last 8 digits are enough if they match one message
    #[arg(value_name = "ID", conflicts_with_all = ["filters", "all"])]
    ids: Vec<IdPart>,
    /// Select the messages of every topic, without a filter
    #[arg(long, conflicts_with = "filters")]
    all: bool,
    /// Count the messages without changing them
    #[arg(long)]
    dry_run: bool,
    /// Skip the prompt, which an interactive shell shows before changing more than 20 messages or sending scheduled ones
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    filters: Filters,
}

#[derive(Debug, Args)]
pub struct RedriveArgs {
    #[command(flatten)]
    choice: Choice,
    /// Redrive at this rate, such as 20/s or 30/m, to protect a target that has just recovered
    #[arg(long, value_name = "N/s", value_parser = spacing, default_value = RATE_DEFAULT)]
    rate: Duration,
    /// Also send dead letters whose expiry has passed. IDs and "--reason expired" imply this
    #[arg(long)]
    include_expired: bool,
    /// Stop a redrive: its messages that are still waiting become dead letters again. Without a filter, stops all
    #[arg(long, conflicts_with_all = ["rate", "include_expired"])]
    stop: bool,
}

#[derive(Debug, Args)]
pub struct DiscardArgs {
    #[command(flatten)]
    choice: Choice,
    /// Also discard what an event's subscribers and endpoints still wait for. --plugin, --tenant and --endpoint imply this
    #[arg(long)]
    include_recipients: bool,
}

/// The options that only some actions have.
#[derive(Default)]
struct Options {
    spacing: Duration,
    include_expired: bool,
    leaves_recipients: bool,
}

pub async fn redrive(global: &Global, args: RedriveArgs) -> anyhow::Result<()> {
    if args.stop {
        return run(global, Action::StopRedrive, Choice { all: true, yes: true, ..args.choice }, Options::default())
            .await;
    }
    let options = Options { spacing: args.rate, include_expired: args.include_expired, ..Options::default() };
    run(global, Action::Redrive, args.choice, options).await
}

pub async fn retry_now(global: &Global, choice: Choice) -> anyhow::Result<()> {
    run(global, Action::RetryNow, choice, Options::default()).await
}

pub async fn discard(global: &Global, args: DiscardArgs) -> anyhow::Result<()> {
    let options = Options { leaves_recipients: !args.include_recipients, ..Options::default() };
    run(global, Action::Discard, args.choice, options).await
}

async fn run(global: &Global, action: Action, choice: Choice, options: Options) -> anyhow::Result<()> {
    let terms = choice.filters.terms();
    if choice.ids.is_empty() && terms.is_empty() && !choice.all {
        return Err(WrongSettings::one(
            "no messages are selected; pass their IDs, a filter such as --topic or --reason, or --all",
        ));
    }
    let paced = |mut plan: Plan| {
        plan.spacing = options.spacing;
        plan.include_expired |= options.include_expired;
        plan
    };
    let plan = paced(
        Plan::matching(action, &terms, now_ms(), &filters::plugins_for(global, &terms)?).map_err(WrongSettings::one)?,
    );
    let effect = Effect::destructive_unless(choice.dry_run);
    if choice.ids.is_empty() {
        return change::each(global, effect, async |store: &dyn OutboxAdmin| {
            carry_out(store, &plan, &choice, &options).await
        })
        .await;
    }
    let by_ids = async |store: &dyn OutboxAdmin, ids| {
        carry_out(store, &paced(Plan::of_ids(action, ids)), &choice, &options).await
    };
    change::by_ids(global, effect, &choice.ids, by_ids).await
}

async fn carry_out(store: &dyn OutboxAdmin, plan: &Plan, choice: &Choice, options: &Options) -> anyhow::Result<()> {
    let plan = &if options.leaves_recipients { plan.clone() } else { plan.with_recipients(store).await? };
    let (action, terms) = (plan.action, choice.filters.terms());
    let mut selected = plan.select(store, usize::MAX).await?;
    let count = selected.ids.len() as u64;
    note_caveats(&selected.caveats, choice);
    let in_doubt = plan.in_doubt_skipped(store).await?;
    note_in_doubt(in_doubt);
    let names_state = !choice.filters.common.state.is_empty() || choice.filters.common.in_doubt;
    if count == 0 && action == Action::Discard && choice.ids.is_empty() && !names_state {
        output::note("only pending and held messages were searched; add --state dead to discard dead letters");
    }
    if options.leaves_recipients {
        let left_out = plan.left_out(store, &selected).await?;
        if left_out.count > 0 {
            output::note(&format!("leaving out {left_out}; add --include-recipients to discard those too"));
        }
    }
    if choice.dry_run {
        output::line(format!("would {}; nothing was changed", plan.describe(&selected)));
        return Ok(());
    }
    let is_risky = count > UNASKED_MAX || selected.caveats.scheduled > 0;
    if is_risky && choice.ids.is_empty() && !choice.yes && user::can_answer() {
        if !user::agrees(&format!("{} ({terms})?", sentence(&plan.describe(&selected)))) {
            bail!("nothing was changed");
        }
        selected = plan.reselect(store, &selected).await?;
    }

    let progress = Progress::new(if action == Action::Redrive { "redriving" } else { "changing" });
    let changed = plan.carry_out(store, &selected, &user::person(), &|count| progress.at(count)).await?.changed;
    drop(progress);
    report(plan, changed, in_doubt)?;
    if changed < count {
        output::note(&format!("skipped {} that changed after the count", counted(count - changed, "message")));
    }
    if changed == 0 {
        topics::warn_if_unknown(store, &choice.filters.common.topic).await;
    }
    Ok(())
}

pub fn note_in_doubt(skipped: u64) {
    if let Some(note) = describe_in_doubt_skipped(skipped) {
        output::note(&format!("{note}; to send those, select them with --in-doubt, or pass their own IDs"));
    }
}

fn note_caveats(caveats: &Caveats, choice: &Choice) {
    let how = if choice.all { "pass --failed instead of --all" } else { "add --failed" };
    let scheduled = caveats.describe_scheduled().filter(|_| choice.ids.is_empty());
    let notes = [
        caveats.describe_expired(),
        caveats.describe_expired_skipped().map(|note| note + "; add --include-expired to send expired messages anyway"),
        scheduled.map(|note| format!("{note}; {how} to retry only messages that have failed")),
    ];
    notes.iter().flatten().for_each(|note| output::note(note));
}

/// Prints the result. The command fails if a message that was named by its ID was not changed.
fn report(plan: &Plan, changed: u64, in_doubt: u64) -> anyhow::Result<()> {
    let of = plan.named().map(|named| format!(" of {named}")).unwrap_or_default();
    let (done, left) = match plan.action {
        Action::Redrive => (redriven(changed, plan.spacing), "are not dead letters and were left as they are"),
        Action::StopRedrive => (
            format!("stopped: {} dead again", counted(changed, "message")),
            "were left as they are: they were not redriven, or are at the head of their key",
        ),
        Action::RetryNow => {
            (format!("due now: {changed}{of}"), "were left as they are: only pending messages can be retried now")
        }
        Action::Discard => (
            format!("discarded: {changed}{of}"),
            "were left as they are: delivered and discarded messages cannot be discarded",
        ),
    };
    output::line(done);
    if plan.action == Action::Redrive && changed > UNASKED_MAX && user::can_answer() {
        output::note("\"outboxd redrive --stop\" stops those that are still waiting");
    }
    match plan.named() {
        Some(named) if changed + in_doubt < named => bail!("{}{of} {left}", named - changed - in_doubt),
        _ => Ok(()),
    }
}

fn redriven(total: u64, spacing: Duration) -> String {
    let spread = || output::span(u64::try_from(bulk::times(spacing, total).as_millis()).unwrap_or(u64::MAX));
    match total {
        0 => "no dead letter matches".into(),
        1 => "1 dead letter will be retried".into(),
        _ => format!("{total} dead letters will be retried, spread over {}", spread()),
    }
}
