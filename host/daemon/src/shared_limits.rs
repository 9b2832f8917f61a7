//! Applies `[limits]`, at the start and at each SIGHUP, and runs the task that renews this relay's
//! share of each limit.

use std::collections::BTreeMap;
use std::sync::Arc;

use outboxd_config::{Config, LimitConfig, OutboxConfig};
use outboxd_core::connection::SeenAddresses;
use outboxd_core::shared_limit::SharedLimit;
use outboxd_relay::delivery::Dispatcher;
use outboxd_store::Store;
use tracing::{Instrument as _, error_span, warn};

use crate::limit_store::LimitStore;
use crate::privilege_check::PrivilegeCheck;
use crate::tasks::Tasks;

/// The outbox that stores a limit. `None` stands for a relay's single database.
type OutboxName = Option<String>;

pub struct SharedLimits {
    dispatcher: Arc<Dispatcher>,
    /// The addresses of the database servers, which plugins must not connect to.
    databases: SeenAddresses,
    privileges: Arc<PrivilegeCheck>,
    tasks: Tasks,
    /// The outboxes that have the limits' rows, through which relays share each limit.
    stores: BTreeMap<OutboxName, Arc<LimitStore>>,
    /// The limits that have a task, each with its outbox. The task of a removed limit keeps
    /// running, but sends no queries.
    started: BTreeMap<String, OutboxName>,
}

impl SharedLimits {
    /// `single` is the store of a relay with a single database. Stop `tasks` only after the calls
    /// in flight have finished, because stopping gives up this relay's share of each limit.
    pub fn new(
        dispatcher: Arc<Dispatcher>,
        databases: SeenAddresses,
        privileges: Arc<PrivilegeCheck>,
        single: Option<&Store>,
        tasks: &Tasks,
    ) -> SharedLimits {
        SharedLimits {
            dispatcher,
            databases,
            privileges,
            tasks: tasks.clone(),
            stores: BTreeMap::from_iter(
                single.map(|store| (None, Arc::new(LimitStore::Single(store.admin.clone())))),
            ),
            started: BTreeMap::new(),
        }
    }

    /// Starts a task for each new limit, and gives the dispatcher the current values of all limits.
    pub fn apply(&mut self, config: &Config, limits: &BTreeMap<String, LimitConfig>) {
        let mut settings = BTreeMap::new();
        for (name, LimitConfig { rate, concurrency, outbox }) in limits {
            if !self.started.contains_key(name) {
                self.start(config, name, outbox.as_ref());
            }
            let uses_configured_outbox = self.started.get(name) == Some(&name_of(outbox.as_ref()));
            if !uses_configured_outbox {
                warn!("SIGHUP: a restart is needed for limits.{name}.outbox");
            }
            settings.insert(
                name.clone(),
                SharedLimit {
                    rate: rate.as_ref().map(|(rate, _text)| *rate),
                    concurrency: *concurrency,
                },
            );
        }
        self.dispatcher.set_limits(settings);
    }

    fn start(&mut self, config: &Config, name: &str, outbox: Option<&OutboxConfig>) {
        let outbox_name = name_of(outbox);
        if let Some(outbox) = outbox {
            self.stores.entry(outbox_name.clone()).or_insert_with(|| {
                LimitStore::named(config, outbox, self.databases.clone()).into()
            });
        }
        // The store is missing if a reload has switched from several outboxes to a single database,
        // which this relay has not opened.
        let Some(store) = self.stores.get(&outbox_name).cloned() else { return };
        self.started.insert(name.into(), outbox_name);
        self.privileges.add_limit(name, store.clone());
        let dispatcher = self.dispatcher.clone();
        let span = error_span!("limits", limit = name);
        let name = name.to_owned();
        self.tasks.start(|end| {
            async move { dispatcher.share_limit(&name, store, end).await }.instrument(span)
        });
    }
}

fn name_of(outbox: Option<&OutboxConfig>) -> OutboxName {
    outbox.map(|outbox| outbox.name.clone())
}
