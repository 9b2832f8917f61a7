//! `outboxd messages`: finds messages, shows or records one, retries or discards some.

use clap::{Args, Subcommand};
use outboxd_admin::operations::act::Action;
use outboxd_admin::operations::events::Event;
use outboxd_admin::operations::filter::{IdPart, Query};
use outboxd_admin::operations::find::{self, COUNT_MAX, Found};
use outboxd_base::times::clock;
use outboxd_core::MessageId;
use outboxd_store::{Extent, OutboxAdmin, Store, StoreError};

use super::act::{Choice, act};
use super::filters::Filters;
use super::options::Global;
use super::record::{RecordArgs, record};
use super::repair::{RepairArgs, repair};
use super::{outbox, output, show_message, topics};
use crate::config::WrongSettings;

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
    Discard(Choice),
    /// Send pending messages now, instead of after their backoff or delay
    ///
    /// For dead letters, use "outboxd redrive"
    #[command(visible_alias = "retry")]
    RetryNow(Choice),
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
        MessagesCommand::Discard(choice) => act(global, Action::Discard, choice).await,
        MessagesCommand::RetryNow(choice) => act(global, Action::RetryNow, choice).await,
    }
}

pub async fn list(global: &Global, args: ListArgs) -> anyhow::Result<()> {
    let query = args.filters.terms().query().map_err(WrongSettings::one)?;
    let (mut outboxes, after, limit) = (outbox::all(global).await?, args.after.map(MessageId), args.limit as usize);
    let (query, began) = (&query, std::time::Instant::now());
    let found =
        outboxes.search(limit, |store: Store| async move { search(&*store.admin, query, after, limit).await }).await?;
    let listed = found.messages.iter().chain(&found.older).cloned().collect();
    let messages = Event::across(&mut outboxes, listed).await?;
    outbox::note_unavailable(&outboxes.unavailable);
    if args.json {
        output::json(&messages)?;
    } else if messages.is_empty() {
        output::line("no messages");
        if let Some(store) = outbox::alone(&outboxes) {
            topics::warn_if_unknown(store, &args.filters.topic).await;
        }
    } else {
        let head = ["id", "topic", "key", "state", "attempts", "published", "reason", "error"];
        output::line(output::named_table(&head, &messages, row));
    }
    if let Some(store) = outbox::alone(&outboxes).filter(|_| found.searched.is_some() || began.elapsed().as_secs() > 0)
        && let Some(advice) = find::index_advice(store, query).await
    {
        output::note(advice);
    }
    if let Some(next) = found.next {
        let has_more = found.count.more || found.count.count > found.messages.len() as u64;
        let shown = has_more.then(|| format!("shown: {} of {}", found.messages.len(), found.count.with("message")));
        let older = if found.older.is_empty() { "" } else { ", and older undelivered ones" };
        let searched = found.searched.map(|searched| find::only_searched(searched, after) + older);
        let notes: Vec<String> =
            [shown, searched, Some(format!("continue with --after {next}"))].into_iter().flatten().collect();
        output::note(&notes.join("; "));
    }
    Ok(())
}

/// Searches for text in one window. Any other search continues until its page is full.
async fn search(
    store: &dyn OutboxAdmin,
    query: &Query,
    after: Option<MessageId>,
    limit: usize,
) -> Result<Found, StoreError> {
    let first = find::page(store, query, after, limit).await?;
    if query.search.text.is_some() || first.next.is_none() || first.messages.len() == limit {
        return Ok(first);
    }
    let ids = find::all(store, query, after, limit + 1).await?;
    let next = (ids.len() > limit).then(|| ids[limit - 1]);
    let mut found = Found { next, ..Found::default() };
    for ids in ids[..limit.min(ids.len())].chunks(COUNT_MAX) {
        found.messages.extend(store.listed(ids, Extent::ROWS).await?);
    }
    Ok(found)
}

fn row(event: &Event) -> Vec<String> {
    let message = &event.summary;
    let text = |value: &Option<String>| value.clone().unwrap_or_default();
    let ago = output::relative(message.created_at_ms);
    let published = match output::terminal_width() {
        Some(output::WIDE..) => format!("{} UTC, {ago}", clock(message.created_at_ms)),
        _ => ago,
    };
    vec![
        output::id(&message.id),
        message.topic.clone(),
        text(&message.key),
        event.recipients.as_ref().map_or_else(|| message.state.clone(), ToString::to_string),
        message.attempts.to_string(),
        published,
        text(&event.explained_by().reason),
        text(&event.explained_by().last_error),
    ]
}
