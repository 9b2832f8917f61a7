//! Tracks the outboxes of one entry of `[outboxes]`.
//!
//! An entry is a fixed outbox, a query that discovers outboxes by name, or a Citus cluster, in
//! which each shard is an outbox.

use std::collections::BTreeMap;
use std::time::Duration;

use outboxd_base::redact;
use outboxd_store::citus::{self, Placement};
use outboxd_store::{StoreOptions, query_names};
use tracing::{info, warn};

use super::options::outbox_options;
use outboxd_config::{
    Changes, Config, DISCOVERY_ROWS_MAX, DISCOVERY_TIMEOUT, Listing, OutboxSource,
};

/// The longest delay before a failed query is repeated, while the entry has no outbox yet.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// Lists the outboxes of one entry, and reports how the list changes.
pub struct Watcher {
    source: OutboxSource,
    /// The connection options of the *control* database, which runs the discovery query.
    control: StoreOptions,
    /// The current outboxes, each with its placement if it is a Citus shard.
    names: BTreeMap<String, Option<Placement>>,
    problems: Vec<String>,
    /// Whether the last refresh failed.
    has_failed: bool,
}

impl Watcher {
    /// `adjust` can change the connection options of the database that runs the discovery query.
    pub fn new(
        config: &Config,
        source: &OutboxSource,
        adjust: impl FnOnce(StoreOptions) -> StoreOptions,
    ) -> anyhow::Result<Watcher> {
        let control = match source {
            OutboxSource::Fixed(_) => StoreOptions::default(),
            OutboxSource::Discovered(discovery) => outbox_options(config, &discovery.control)?,
            OutboxSource::Citus(cluster) => outbox_options(config, &cluster.coordinator)?,
        };
        let control = adjust(StoreOptions { statement_timeout: DISCOVERY_TIMEOUT, ..control });
        Ok(Watcher {
            source: source.clone(),
            control,
            names: BTreeMap::new(),
            problems: vec![],
            has_failed: false,
        })
    }

    /// Lists the outboxes as they are now. Each error and each rejected row is a line that names
    /// the entry.
    pub async fn list(&self) -> Result<Listing, String> {
        let (listing, control_database) = match &self.source {
            OutboxSource::Fixed(outbox) => {
                return Ok(Listing { outboxes: vec![(**outbox).clone()], rejected: vec![] });
            }
            OutboxSource::Discovered(discovery) => {
                // Read one row too many, so that `listing` can tell that there are too many.
                let rows =
                    query_names(&self.control, &discovery.query, DISCOVERY_ROWS_MAX + 1).await;
                (rows.map(|rows| discovery.listing(&rows)), &discovery.control)
            }
            OutboxSource::Citus(cluster) => (
                citus::shards(&self.control).await.map(|shards| cluster.listing(shards)),
                &cluster.coordinator,
            ),
        };
        let describe = |why: &str| {
            redact::text(&format!("discovery of {}: {why}", self.source.name())).into_owned()
        };
        // Treat a failed query (the outer error) like an unusable result (the inner one).
        let listing = listing.unwrap_or_else(|error| Err(error.to_string()));
        let listing = listing
            .map_err(|why| describe(&format!("{why} ({})", control_database.described())))?;
        Ok(Listing {
            rejected: listing.rejected.iter().map(|why| describe(why)).collect(),
            ..listing
        })
    }

    /// Lists the outboxes again and returns what has changed. A failure changes nothing. Each
    /// problem is logged when it appears.
    pub async fn refresh(&mut self) -> Changes {
        // An empty result counts as a failure, because it more often means a wrong database or a
        // missing privilege than that every outbox is gone. Citus is the exception: shards that
        // were rejected must stop even if none is left.
        let is_citus = matches!(self.source, OutboxSource::Citus(_));
        let listed = self.list().await.and_then(|listing| {
            if listing.outboxes.is_empty() && !is_citus {
                Err(listing.rejected.join("; "))
            } else {
                Ok(listing)
            }
        });
        if self.has_failed && listed.is_ok() {
            info!("discovery of {} works again", self.source.name());
        }
        self.has_failed = listed.is_err();
        let (changes, problems) = match listed {
            Ok(listing) => (Changes::between(&self.names, listing.outboxes), listing.rejected),
            Err(error) if self.names.is_empty() => (Changes::default(), vec![error]),
            Err(error) => {
                (Changes::default(), vec![format!("{error}; the last list stays in use")])
            }
        };
        for problem in problems.iter().filter(|problem| !self.problems.contains(problem)) {
            warn!("{problem}");
        }
        self.problems = problems;
        for name in &changes.removed {
            self.names.remove(name);
        }
        self.names.extend(
            changes.added.iter().map(|outbox| (outbox.name.clone(), outbox.placement.clone())),
        );
        changes
    }

    /// The time until the next refresh, or `None` if the list never changes.
    pub fn interval(&self) -> Option<Duration> {
        match &self.source {
            OutboxSource::Fixed(_) => None,
            OutboxSource::Discovered(discovery) if self.names.is_empty() => {
                Some(discovery.interval.min(RETRY_AFTER))
            }
            OutboxSource::Discovered(discovery) => Some(discovery.interval),
            OutboxSource::Citus(cluster) => Some(cluster.interval),
        }
    }

    /// The failure or the rejected rows of the last refresh.
    pub fn problems(&self) -> &[String] {
        &self.problems
    }

    pub fn has_failed(&self) -> bool {
        self.has_failed
    }
}
