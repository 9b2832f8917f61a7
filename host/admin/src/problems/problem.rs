//! A problem, how urgent it is, and what to do about it.

use serde::Serialize;

/// How urgent a problem is if it lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, utoipa::ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Messages that should flow have stopped, or are getting ever later.
    Page,
    /// Someone should look at it during working hours.
    Ticket,
    /// Nobody needs to act.
    Info,
}

impl Severity {
    pub fn as_str(self) -> &'static str {
        match self {
            Severity::Page => "page",
            Severity::Ticket => "ticket",
            Severity::Info => "info",
        }
    }
}

/// Something that an operator should know.
#[derive(Clone, Debug, Serialize, utoipa::ToSchema)]
pub struct RelayProblem {
    /// What it concerns, such as `claims` or `dead-letters`. Later versions may add kinds.
    pub kind: &'static str,
    pub severity: Severity,
    /// Null on a relay with a single outbox, and for a problem of the whole relay.
    pub outbox: Option<String>,
    /// Null unless it concerns one plugin.
    pub plugin: Option<String>,
    /// Null unless it concerns one topic.
    pub topic: Option<String>,
    /// One or two sentences, whose wording may change.
    pub message: String,
    /// What to do about it.
    pub next_step: &'static str,
    /// The page of the admin UI that has the details.
    #[serde(skip)]
    pub(crate) page: Option<String>,
}

impl RelayProblem {
    /// A part of the relay that fails is a ticket. If that stops messages, their topic pages.
    pub(crate) fn new(kind: &'static str, message: impl Into<String>) -> Self {
        let stops_delivery = matches!(kind, "database" | "stopped" | "endpoint-keys");
        RelayProblem {
            kind,
            severity: if stops_delivery { Severity::Page } else { Severity::Ticket },
            outbox: None,
            plugin: None,
            topic: None,
            message: message.into(),
            next_step: next_step(kind),
            page: None,
        }
    }

    pub(super) fn with_page(self, page: impl Into<String>) -> Self {
        RelayProblem { page: Some(page.into()), ..self }
    }
}

fn next_step(kind: &str) -> &'static str {
    match kind {
        "paused" => "Run \"outboxd resume\" when you are ready.",
        "parked" => "Fix the plugin, or roll it back.",
        "order" => "Fix the handler, or remove batch.runs from its manifest.",
        "unread-failure" => {
            "Check the status in the handler, and see the messages with \"outboxd messages ls --reason partial\"."
        }
        "unrouted" => "Deploy a plugin for the topic, or discard its messages.",
        "late" => "Open its oldest message, which says what it waits for.",
        "blocked-keys" => "Redrive or discard the dead letter.",
        "dead-letters" => "Fix the cause and redrive them, or discard them.",
        "failing" => "See the causes with \"outboxd failures\".",
        "in-doubt" => "See why with \"outboxd messages ls --in-doubt\".",
        "plugin" | "plugin-folder" => "See the details with \"outboxd plugin list\".",
        "snapshot" | "row-locks" => "End the transaction that was left open.",
        "memory" => "Give the relay more memory, or find the plugin whose calls hang.",
        "endpoint-keys" => "Add the key to endpoint_keys, and restart the relay.",
        "configuration" => "Correct outboxd.toml, and reload or restart the relay.",
        "internal" => "Restart the relay, and report the error in its log.",
        _ => "Read the relay's log, and run \"outboxd doctor\".",
    }
}
