//! The registry of a running relay's outboxes, and the status of each.
//!
//! An *entry* is an item of `[outboxes]` in the configuration. It is either one outbox, or it
//! discovers several, which are named `ENTRY/NAME`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use outboxd_core::MessageId;
use outboxd_store::{OutboxAdmin, OutboxError, TopicStats};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::time::Instant;

use crate::Admin;
use crate::error::RequestError;
use crate::operations::across::{Across, Target, Unavailable};
use crate::operations::filter::IdPart;
use crate::operations::merged::HasStore;
use crate::problems::{self, RelayProblem, Severity};
use crate::topics;

/// How long a request that covers several outboxes waits for each of them.
const OUTBOX_TIMEOUT: Duration = Duration::from_secs(5);
/// After this time, such a request queries no more outboxes.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(20);

pub struct Outbox {
    pub name: String,
    /// URL without its password.
    pub database: String,
    pub table: String,
    /// Equal for the outboxes of one server. Empty for SQLite.
    pub server: String,
    /// The state for this outbox's request handlers.
    pub admin: Result<Admin, NotOpen>,
}

/// Why an outbox is not open.
pub struct NotOpen {
    pub why: String,
    /// Whether it waits for `outboxd migrate`, so that only older relays deliver from it.
    pub needs_upgrade: bool,
}

/// The current outboxes. Clones share the same registry.
#[derive(Clone, Default)]
pub struct Outboxes(Arc<Mutex<Registry>>);

#[derive(Default)]
struct Registry {
    outboxes: BTreeMap<String, Arc<Outbox>>,
    /// By the name of the entry.
    discovery_errors: BTreeMap<String, Vec<(String, Severity)>>,
}

impl Outboxes {
    /// Adds an outbox, or replaces the one with the same name.
    pub fn set(&self, outbox: Outbox) {
        self.0.lock().outboxes.insert(outbox.name.clone(), Arc::new(outbox));
    }

    pub fn remove(&self, name: &str) {
        self.0.lock().outboxes.remove(name);
    }

    /// Replaces the errors of an entry's discovery.
    pub fn set_problems(&self, entry: &str, problems: Vec<String>) {
        self.report_discovery(entry, &problems, Severity::Page);
    }

    pub fn report_discovery(&self, entry: &str, errors: &[String], severity: Severity) {
        self.0
            .lock()
            .discovery_errors
            .insert(entry.into(), errors.iter().map(|error| (error.clone(), severity)).collect());
    }

    pub(crate) fn get(&self, name: &str) -> Option<Arc<Outbox>> {
        self.0.lock().outboxes.get(name).cloned()
    }

    /// Returns the outboxes that `entry` has discovered, or all.
    pub(crate) fn select(&self, entry: Option<&str>) -> SelectedOutboxes {
        let Registry { outboxes, discovery_errors } = &*self.0.lock();
        let is_selected = |name: &str| match entry {
            Some(entry) => name.split('/').next() == Some(entry),
            None => true,
        };
        SelectedOutboxes {
            outboxes: outboxes
                .values()
                .filter(|outbox| is_selected(&outbox.name))
                .cloned()
                .collect(),
            discovery_errors: discovery_errors
                .iter()
                .filter(|(name, _)| is_selected(name))
                .flat_map(|(_, errors)| errors.clone())
                .collect(),
        }
    }
}

/// The outboxes that a request covers, sorted by name.
#[derive(Clone)]
pub(crate) struct SelectedOutboxes {
    pub outboxes: Vec<Arc<Outbox>>,
    /// The discovery errors of the selected entries.
    pub discovery_errors: Vec<(String, Severity)>,
}

impl SelectedOutboxes {
    /// The outboxes that have been opened, even if they are down now.
    pub fn opened(&self) -> impl Iterator<Item = (&str, &Admin)> {
        self.outboxes
            .iter()
            .filter_map(|outbox| Some((outbox.name.as_str(), outbox.admin.as_ref().ok()?)))
    }

    /// Returns the plugins' routing. All outboxes share the same plugins, so any open one has it.
    pub(crate) fn routing(&self) -> Vec<outboxd_core::Routing> {
        self.opened().next().map(|(_, admin)| admin.handlers.routing()).unwrap_or_default()
    }

    pub(crate) fn event_types(&self) -> crate::operations::event_types::PluginTypes {
        self.opened().next().map(|(_, admin)| admin.event_types()).unwrap_or_default()
    }

    /// Prepares to query the outboxes concurrently. Those that are known to be down are marked as
    /// unavailable instead.
    pub fn across(&self) -> Across<Admin> {
        let mut across = Across {
            patience: Some(OUTBOX_TIMEOUT),
            deadline: Some(Instant::now() + REQUEST_TIME_MAX),
            ..Across::new(vec![], vec![])
        };
        for outbox in &self.outboxes {
            let name = outbox.name.clone();
            match outbox.admin_if_available() {
                Ok(admin) => across.targets.push(Target {
                    name,
                    server: outbox.server.clone(),
                    handle: admin.clone(),
                }),
                Err(error) => across.unavailable.push(Unavailable { outbox: name, error }),
            }
        }
        across
    }

    /// Finds the one outbox that has a message.
    pub async fn outbox_of(&self, id: MessageId) -> Result<Target<Admin>, RequestError> {
        let mut across = self.across();
        let id_filter = id.to_string().parse::<IdPart>().map_err(RequestError::BadRequest)?;
        let outboxes_with_id = across.locate(&id_filter).await?;
        match (&outboxes_with_id[..], across.unavailable.first()) {
            ([(outbox, _)], _) => Ok(outbox.clone()),
            ([(first, _), (second, _), ..], _) => Err(RequestError::BadRequest(format!(
                "message {id} is in several outboxes, among them {} and {}; add ?outbox=NAME",
                first.name, second.name
            ))),
            ([], None) => Err(RequestError::NotFound(format!("there is no message {id}"))),
            ([], Some(Unavailable { outbox, error })) => Err(OutboxError::unavailable(format!(
                "message {id} is in no outbox that responds; {outbox}: {error}"
            ))
            .into()),
        }
    }
}

impl HasStore for Admin {
    fn store(&self) -> &dyn OutboxAdmin {
        &*self.store
    }
}

/// An outbox with its counts, as this relay last saw it.
#[derive(Serialize, utoipa::ToSchema)]
pub struct OutboxStatus {
    pub name: String,
    /// URL without its password.
    pub database: String,
    pub table: String,
    /// Why this relay can't deliver from it. Null if it can.
    pub error: Option<String>,
    /// Messages that are due, in flight or held.
    pub waiting: u64,
    /// Dead letters, except discarded ones.
    pub dead: u64,
    /// The longest wait of a due message.
    pub oldest_due_ms: Option<u64>,
    /// Topics that are paused, parked or without a plugin, or that have a blocked key.
    pub stuck_topics: u64,
    /// The counts are unknown or more than two minutes old.
    pub is_stale: bool,
    /// How many of the relay's problems concern this outbox.
    pub problems: u64,
}

impl Outbox {
    /// Fails if the outbox is not open, its database doesn't respond, or it belongs to another
    /// environment.
    fn admin_if_available(&self) -> Result<&Admin, String> {
        let admin = self.admin.as_ref().map_err(|closed| &closed.why)?;
        let is_database_available = admin.snapshot.load().answers();
        if !is_database_available {
            return Err("the database does not respond, or is read-only".into());
        }
        let mismatch = admin.recent.stop_reasons.mismatch.borrow().clone();
        match mismatch {
            Some(why) => Err(why),
            None => Ok(admin),
        }
    }

    /// Why this relay can't deliver from the outbox.
    pub(crate) fn error(&self) -> Option<String> {
        match self.admin_if_available() {
            Ok(admin) => admin.recent.why_stopped(),
            Err(why) => Some(why),
        }
    }

    pub(super) fn problems(&self) -> Vec<RelayProblem> {
        let mut problems = match &self.admin {
            Ok(admin) => problems::of_outbox(admin),
            Err(NotOpen { why, .. }) => {
                vec![RelayProblem::new("database", format!("The outbox is unavailable: {why}."))]
            }
        };
        problems.iter_mut().for_each(|problem| problem.outbox = Some(self.name.clone()));
        problems
    }

    pub(crate) fn status(&self) -> OutboxStatus {
        let topics = self.admin.as_ref().map(topics::by_name).unwrap_or_default();
        let sum = |count: fn(&TopicStats) -> u64| {
            topics.iter().map(|topic| count(&topic.stats)).sum::<u64>()
        };
        OutboxStatus {
            name: self.name.clone(),
            database: self.database.clone(),
            table: self.table.clone(),
            error: self.error().map(|error| outboxd_base::redact::text(&error).into_owned()),
            // The unfinished messages, except delayed ones that are not due yet.
            waiting: sum(|stats| stats.live().saturating_sub(stats.scheduled)),
            dead: sum(TopicStats::dead_letters),
            oldest_due_ms: topics.iter().filter_map(|topic| topic.stats.oldest_due_ms).max(),
            stuck_topics: topics.iter().filter(|topic| topic.is_stuck()).count() as u64,
            is_stale: self.admin.as_ref().map_or(true, |admin| admin.snapshot.load().is_stale()),
            problems: self.problems().len() as u64,
        }
    }
}
