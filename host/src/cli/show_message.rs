//! `outboxd messages show`: prints everything about one message, from its publication to its latest
//! attempt.
//!
//! A `Story` is the message's row together with the messages that it is linked to. A `FullStory`
//! adds its recipients and what each attempt sent. This module formats that as lines of a name and
//! a value.

use std::fmt::Write as _;

use anyhow::bail;
use outboxd_admin::operations::across::Named;
use outboxd_admin::operations::attempts::{AttemptRecord, FullStory};
use outboxd_admin::operations::copy_info::CopyInfo;
use outboxd_admin::operations::events::Recipient;
use outboxd_admin::operations::filter::IdPart;
use outboxd_admin::operations::format::{
    describe_reason, fate, pretty_json, short_digest, shown_reason, trace_id,
};
use outboxd_admin::operations::message_context::{
    Children, Story, is_redriven_before, is_replayed_before,
};
use outboxd_admin::operations::shown_once::ShownOnce;
use outboxd_core::{binary, one_line, safe_text};
use outboxd_store::{HistoryEntry, MessageDetail, MessageSummary, TopicStats};

use super::options::Global;
use super::output::{self, moment, relative, span};
use super::topic_routes::TopicRoutes;
use super::{filters, outbox, settings};

/// The most bytes of a payload or a checkpoint that are printed.
const SHOWN_BYTES_MAX: usize = 256 << 10;
/// The most bytes of a binary payload that are printed as a hex dump.
const DUMPED_BYTES_MAX: usize = 1 << 10;
/// The most bytes of the last error that are printed.
const ERROR_BYTES_MAX: usize = 8 << 10;

pub async fn show(global: &Global, id: &IdPart, json: bool) -> anyhow::Result<()> {
    let (its_outbox, id) = outbox::locate_message(&mut outbox::open_all(global).await?, id).await?;
    let store = its_outbox.handle.admin;
    let routes = TopicRoutes::read(&settings::load_for_command(global)?.plugins);
    let Some(story) = Story::load(&*store, id, |topic| routes.plugin(topic)).await? else {
        let children = Children::of_deleted(&*store, id).await?;
        let remaining: Vec<String> = describe_children(&children)
            .map(|(name, message)| format!("{name} {message}"))
            .collect();
        if remaining.is_empty() {
            bail!("there is no message {id}")
        } else {
            bail!(
                "message {id} was deleted after its delivery; not yet delivered: {}",
                remaining.join("; ")
            )
        }
    };
    let full = FullStory::load(&*store, id, story, &filters::event_types(global)?).await?;
    if json {
        return output::json(&Named { outbox: its_outbox.name, item: full });
    }
    // The outbox has no name if the configuration has a single `database`.
    if !its_outbox.name.is_empty() {
        output::line(format!("{:<10} {}", "outbox", its_outbox.name));
    }
    // The statistics are needed only to tell whether the topic is paused. So if they cannot be
    // read, the message is still shown.
    let topics = store.bounded_stats().await;
    let topics = topics.inspect_err(|error| {
        output::note(&format!("cannot tell whether the topic is paused: {error}"))
    });
    output::line(render(&full, &topics.unwrap_or_default()));
    Ok(())
}

/// Formats a message from its own row alone. `topics` is used to show whether its topic is paused.
pub fn format_message(message: &MessageDetail, topics: &[TopicStats]) -> String {
    render(
        &FullStory {
            story: Story::of(message.clone()),
            event_type: None,
            recipients: None,
            records: Vec::new(),
        },
        topics,
    )
}

fn render(full: &FullStory, topics: &[TopicStats]) -> String {
    let message = &full.story.message;
    let mut text = String::new();
    let mut line = |name: &str, value: String| {
        let _ = writeln!(text, "{name:<10} {value}");
    };
    write_identity(full, &mut line);
    write_status(full, topics, &mut line);
    if let Some(dedup_key) = &message.dedup_key {
        line("dedup key", one_line(dedup_key, 200));
    }
    if message.headers.as_object().is_some_and(|headers| !headers.is_empty()) {
        line("headers", one_line(&message.headers.to_string(), 2000));
    }
    // A long error or response is printed only the first time that it occurs.
    let mut shown = ShownOnce::default();
    if let Some(error) = &message.summary.last_error {
        line("error", indented(shown.text(error), ERROR_BYTES_MAX));
    }
    write_related(full, &mut line);
    write_checkpoint_and_payload(&full.story, &mut line);
    if message.history.is_empty() {
        line("history", "no attempt yet".into());
    }
    write_history(&mut text, full, &mut shown);
    text.truncate(text.trim_end().len());
    text
}

/// Writes which message this is, and who it is for.
fn write_identity(full: &FullStory, line: &mut impl FnMut(&str, String)) {
    let story = &full.story;
    let summary = &story.message.summary;
    line("message", summary.id.clone());
    // A copy is shown with the topic and the key of its original, instead of its own.
    let copy = CopyInfo::of(&story.message);
    line("topic", one_line(copy.as_ref().map_or(&summary.topic, |copy| &copy.topic), 200));
    if let Some(event_type) = &full.event_type {
        line("event type", one_line(event_type, 200));
    }
    if let Some(key) = copy.as_ref().map_or(&summary.key, |copy| &copy.key) {
        line("key", one_line(key, 200));
    }
    if let Some(copy) = &copy {
        line("recipient", one_line(&copy.recipient_in_full(), 700));
    }
    if let Some(plugin) = &story.plugin {
        line("plugin", one_line(plugin, 200));
    }
}

/// Writes the message's state, its times and its counts.
fn write_status(full: &FullStory, topics: &[TopicStats], line: &mut impl FnMut(&str, String)) {
    let story = &full.story;
    let summary = &story.message.summary;
    match &full.recipients {
        // The state of a message that was fanned out is a summary of its recipients' states.
        Some(recipients) => line("state", recipients.to_string()),
        None => line("state", describe_state(&story.message)),
    }
    if matches!(summary.state.as_str(), "dead" | "delivered") {
        line("end", full.headline());
    }
    if let Some(why) = why_it_waits(summary, topics) {
        line("waits", why);
    }
    line(
        "published",
        format!("{} ({})", moment(summary.created_at_ms), relative(summary.created_at_ms)),
    );
    if let Some(due) = story.due_at_ms {
        line("due", format!("{} ({})", moment(due), relative(due)));
    }
    if let Some(expires) = summary.expires_at_ms {
        line("expires", format!("{} ({})", moment(expires), relative(expires)));
    }
    line("attempts", summary.attempts.to_string());
    if story.redrives > 0 {
        line("redrives", story.redrives.to_string());
    }
    if summary.lapses > 0 {
        line(
            "lost",
            format!("{} leases: its relay crashed or hung during an attempt", summary.lapses),
        );
    }
}

/// Writes the messages that this one came from, and those that came from it.
fn write_related(full: &FullStory, line: &mut impl FnMut(&str, String)) {
    let story = &full.story;
    for (name, parent) in [("copy of", &story.original), ("caused by", &story.cause)] {
        if let Some(parent) = parent {
            let deleted = || format!("{}, no longer in the outbox", parent.id);
            line(name, parent.message.as_ref().map_or_else(deleted, describe_related));
        }
    }
    match &full.recipients {
        Some(recipients) => {
            recipients.copies.iter().for_each(|copy| line("recipient", describe_recipient(copy)))
        }
        None => describe_children(&story.children).for_each(|(name, message)| line(name, message)),
    }
    if story.children.related_incomplete {
        line(
            "note",
            "the search for copies and follow-ups reached its limit, so some may be missing".into(),
        );
    }
}

fn write_checkpoint_and_payload(story: &Story, line: &mut impl FnMut(&str, String)) {
    let message = &story.message;
    let json = |text: &str| indented(&pretty_json(text, SHOWN_BYTES_MAX), SHOWN_BYTES_MAX);
    if let Some(checkpoint) = &story.checkpoint {
        line("checkpoint", format!("step {}: {}", checkpoint.step, json(&checkpoint.text)));
    }
    if let Some(content_type) = &message.content_type {
        line("type", format!("{}, {} bytes", one_line(content_type, 255), message.payload_bytes));
    }
    match (&message.payload, message.binary_payload()) {
        (Some(payload), _) => line("payload", json(payload)),
        (None, Some(bytes)) if bytes.is_empty() => line("payload", "empty".into()),
        (None, Some(bytes)) => {
            line("payload", indented(&binary::hex_dump(&bytes, DUMPED_BYTES_MAX), SHOWN_BYTES_MAX))
        }
        (None, None) => {
            line("payload", format!("{} bytes, too large to show", message.payload_bytes))
        }
    }
}

/// Writes each attempt, and the replays and redrives between them.
fn write_history(text: &mut String, full: &FullStory, shown: &mut ShownOnce) {
    let message = &full.story.message;
    let no_record = AttemptRecord::default();
    // The range includes the end, because a replay or a redrive may follow the last attempt.
    for index in 0..=message.history.len() {
        if is_replayed_before(message, index) {
            text.push_str("\nreplayed\n");
        }
        if is_redriven_before(message, index) {
            text.push_str("\nredriven\n");
        }
        if let Some(entry) = message.history.get(index) {
            let record = full.records.get(index).unwrap_or(&no_record);
            let _ = writeln!(
                text,
                "\n{}",
                format_attempt(entry, trace_id(message, entry), record, shown)
            );
        }
    }
}

/// Describes each copy and follow-up, with its kind.
fn describe_children(children: &Children) -> impl Iterator<Item = (&'static str, String)> {
    let copies = children.copies.iter().map(|copy| ("copy", describe_related(copy)));
    copies.chain(
        children.follow_ups.iter().map(|follow_up| ("follow-up", describe_related(follow_up))),
    )
}

fn describe_related(message: &MessageSummary) -> String {
    format!("{} {} ({})", message.id, one_line(&message.topic, 200), describe_progress(message))
}

fn describe_recipient(Recipient { summary, info }: &Recipient) -> String {
    format!(
        "{} {}: {}",
        summary.id,
        one_line(&info.recipient_in_full(), 700),
        describe_progress(summary)
    )
}

fn describe_progress(message: &MessageSummary) -> String {
    match message.state.as_str() {
        "delivered" => "delivered".into(),
        state => format!("{}, {}", one_line(state, 20), fate(message)),
    }
}

/// Escapes a value and indents every line after the first, so that none of them can be mistaken for
/// a field or an attempt.
fn indented(text: &str, bytes_max: usize) -> String {
    safe_text(text, bytes_max).replace('\n', "\n           ")
}

/// Explains why the message waits, if its own row doesn't show that.
fn why_it_waits(summary: &MessageSummary, topics: &[TopicStats]) -> Option<String> {
    let is_paused = topics.iter().any(|topic| topic.paused && topic.topic == summary.topic);
    match summary.state.as_str() {
        "pending" | "held" if is_paused => {
            Some("its topic is paused; \"outboxd resume\" ends that".into())
        }
        "held" => Some("for other messages of its key; \"outboxd keys\" shows them".into()),
        _ => None,
    }
}

fn describe_state(message: &MessageDetail) -> String {
    let summary = &message.summary;
    let when = match summary.state.as_str() {
        "pending" => match relative(summary.available_at_ms) {
            past if past.ends_with(" ago") => format!(", due since {past}"),
            ahead => format!(", next try {ahead}"),
        },
        "processing" => format!(", its lease ends {}", relative(summary.available_at_ms)),
        "delivered" => {
            summary.delivered_at_ms.map(|at| format!(", {}", relative(at))).unwrap_or_default()
        }
        "dead" => summary.dead_at_ms.map(|at| format!(", {}", relative(at))).unwrap_or_default(),
        _ => String::new(),
    };
    let reason = shown_reason(summary.reason.as_deref(), summary.last_error.as_deref());
    let reason = reason.map(|reason| format!(" ({reason})")).unwrap_or_default();
    format!("{}{reason}{when}", summary.state)
}

/// Formats one entry of the history, with the requests that the attempt sent.
fn format_attempt(
    entry: &HistoryEntry,
    trace: Option<&str>,
    record: &AttemptRecord,
    shown: &mut ShownOnce,
) -> String {
    let mut text = format!(
        "attempt {:<3} {}  {}, took {}",
        entry.attempt,
        moment(entry.at_ms),
        if record.was_routed { "routed" } else { &entry.result },
        span(entry.took_ms)
    );
    if let Some(reason) =
        shown_reason(entry.reason.as_deref(), entry.error.as_deref()).and_then(describe_reason)
    {
        let _ = write!(text, ", {reason}");
    }
    if let Some(status) = entry.http_status {
        let _ = write!(text, ", the target responded {status}");
    }
    if let Some(digest) = &entry.digest {
        let _ = write!(text, ", plugin {}", one_line(&short_digest(digest), 100));
    }
    // Adds an indented line, unless the value is missing or empty.
    let mut add = |name: &str, value: Option<&str>| {
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            let value = if matches!(name, "error" | "response" | "log") {
                shown.text(value)
            } else {
                value
            };
            let _ = write!(text, "\n    {name}: {}", output::indented(value, 11));
        }
    };
    add("error", entry.error.as_deref());
    for exchange in &record.exchanges {
        add(
            exchange.kind(),
            Some(&format!(
                "{} -> {} in {} ms",
                exchange.target(),
                exchange.result(),
                exchange.took_ms
            )),
        );
        exchange.details().iter().for_each(|(name, value)| add(name, Some(value)));
    }
    add("not kept", record.describe_omitted().as_deref());
    // The entry has its own short form of the last request and response. That is shown only if the
    // recorded exchanges lack them.
    if record.exchanges.is_empty() {
        add("request", entry.request.as_deref());
    }
    if record.lacks_response() {
        add("response", entry.response.as_deref());
    }
    add("log", record.log.as_deref());
    add("trace", trace);
    text
}
