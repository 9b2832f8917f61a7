//! `outboxd messages`: its subcommands, and `messages list`. The other subcommands have their own
//! files.

use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use outboxd_admin::operations::events::Event;
use outboxd_admin::operations::filter::IdPart;
use outboxd_admin::operations::find::{self, Rows};
use outboxd_admin::operations::format::shown_reason;
use outboxd_base::times::clock;
use outboxd_core::MessageId;
use outboxd_store::Store;

use super::actions::{self, SelectionArgs, DiscardArgs};
use super::filters::{self, Filters};
use super::options::Global;
use super::record::{RecordArgs, record};
use super::repair::{RepairArgs, repair};
use super::{outbox, output, pause, show_message};

/// How long a search continues before the table is printed with a note on how far it got.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Subcommand)]
pub enum MessagesCommand {
    /// Find messages, newest first
    #[command(visible_alias = "ls", aliases = ["search", "find"])]
    List(ListArgs),
    /// Show one message with its payload, what its last 20 attempts sent, and its recipients and follow-ups
    #[command(aliases = ["get", "view", "describe"])]
    Show {
        /// ID of the message, or its first or last 8 digits
        id: IdPart,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Save a message and its recorded responses as a test case for "outboxd plugin test"
    Record(RecordArgs),
    /// Correct a dead letter's payload and redrive it
    ///
    /// The message keeps its ID and its place in its key's order. A receiver that deduplicates by ID may ignore it
    Repair(RepairArgs),
    /// Discard messages: they become dead letters with the reason "discarded"
    ///
    /// Filters and --all select pending and held messages. Add --state dead to select dead letters instead. An ID can also
    /// name a message that is in flight
    Discard(DiscardArgs),
    /// Send pending messages now, instead of after their backoff or delay
    ///
    /// For dead letters, use "outboxd redrive"
    #[command(visible_alias = "retry")]
    RetryNow(SelectionArgs),
}

#[derive(Debug, Args)]
pub struct ListArgs {
    /// Show at most this many messages
    #[arg(long, short = 'n', value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Show the next page: messages older than this one. The previous page ends with the full ID to pass
    #[arg(long, value_name = "ID")]
    after: Option<uuid::Uuid>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    filters: Filters,
}

pub async fn messages(global: &Global, command: MessagesCommand) -> anyhow::Result<()> {
    match command {
        MessagesCommand::List(args) => list(global, args).await,
        MessagesCommand::Show { id, json } => show_message::show(global, &id, json).await,
        MessagesCommand::Record(args) => record(global, args).await,
        MessagesCommand::Repair(args) => repair(global, args).await,
        MessagesCommand::Discard(args) => actions::discard(global, args).await,
        MessagesCommand::RetryNow(selection) => actions::retry_now(global, selection).await,
    }
}

pub async fn list(global: &Global, args: ListArgs) -> anyhow::Result<()> {
    let filter = &filters::parse(global, &args.filters.terms())?;
    let (mut outboxes, after, limit) = (outbox::open_all(global).await?, args.after.map(MessageId), args.limit as usize);
    let query = &filter.query;
    // JSON output has no place to say how far the search got, so it waits for a full page.
    let (rows, time_limit) = if args.json { (Rows::Messages, Duration::MAX) } else { (Rows::Events, SEARCH_TIME_MAX) };
    let time_limit = if query.search.text.is_some() { Duration::ZERO } else { time_limit };
    let started = Instant::now();
    let page = |store: Store| async move { find::page_of(rows, &*store.admin, filter, after, limit, time_limit).await };
    let found = outboxes.search(limit, page).await?;
    let listed = found.messages.iter().chain(&found.older).cloned().collect();
    let messages = Event::across(&mut outboxes, listed, &filters::event_types(global)?).await?;
    outbox::note_unavailable(&outboxes.unavailable);
    if args.json {
        output::json(&messages)?;
    } else if messages.is_empty() {
        output::line("no messages");
        find::field_advice(query).inspect(|advice| output::note(advice));
        if let Some(store) = outbox::single_store(&outboxes) {
            pause::warn_if_unknown(store, &args.filters.common.topic).await;
        }
    } else {
        let has_copies = messages.iter().any(|event| event.item.copy.is_some());
        let has_types = messages.iter().any(|event| event.item.event_type.is_some());
        let mut header =
            vec!["id", "topic", "type", "recipient", "key", "state", "attempts", "published", "reason", "error"];
        header.retain(|name| (has_types || *name != "type") && (has_copies || *name != "recipient"));
        output::line(output::named_table(&header, &messages, |event| row(event, has_types, has_copies)));
    }
    if let Some(store) = outbox::single_store(&outboxes).filter(|_| found.searched.is_some() || started.elapsed().as_secs() > 0)
        && let Some(advice) = find::index_advice(store, query).await
    {
        output::note(advice);
    }
    // Say how to get the next page.
    if let Some(next) = found.next {
        let has_more = found.count.more || found.count.count > found.messages.len() as u64;
        // The count includes copies, but the table shows an event and its copies in one row. The
        // two numbers are then not comparable.
        let is_comparable = args.json || messages.iter().all(|event| event.item.recipients.is_none());
        let shown = (has_more && is_comparable)
            .then(|| format!("shown: {} of {}", found.messages.len(), found.count.with("message")));
        let older = if found.older.is_empty() { "" } else { ", and older undelivered ones" };
        let searched = found.searched.map(|searched| find::describe_search_extent(searched, after, Some(next)) + older);
        let notes: Vec<String> =
            [shown, searched, Some(format!("continue with --after {next}"))].into_iter().flatten().collect();
        output::note(&notes.join("; "));
    }
    Ok(())
}

fn row(event: &Event, has_type: bool, has_recipient: bool) -> Vec<String> {
    let message = &event.summary;
    let text = |value: &Option<String>| value.clone().unwrap_or_default();
    let ago = output::relative(message.created_at_ms);
    let published = match output::terminal_width() {
        Some(output::WIDE_TERMINAL..) => format!("{} UTC, {ago}", clock(message.created_at_ms)),
        _ => ago,
    };
    let mut state = event.recipients.as_ref().map_or_else(|| message.state.clone(), ToString::to_string);
    // A narrow terminal would cut off the failures, so the leading "N of M delivered" is dropped.
    if let Some((_, undelivered)) =
        state.split_once(", ").filter(|_| output::terminal_width().is_some_and(|width| width < output::WIDE_TERMINAL))
    {
        state = undelivered.into();
    }
    let copy = event.copy.as_ref();
    let mut cells = vec![output::message_id(&message.id), copy.map_or(&message.topic, |copy| &copy.topic).clone()];
    let failed = event.explained_by();
    cells.extend(has_type.then(|| text(&event.event_type)));
    cells.extend(has_recipient.then(|| copy.map_or("", |copy| copy.recipient()).into()));
    cells.extend([
        event.key().unwrap_or_default().into(),
        state,
        message.attempts.to_string(),
        published,
        shown_reason(failed.reason.as_deref(), failed.last_error.as_deref()).unwrap_or_default().into(),
        text(&failed.last_error),
    ]);
    cells
}
