//! Decides how many messages to claim from each topic. Free concurrency is divided among plugins, and each plugin's
//! share among its due topics. An outbox that shares the plugins with others takes only its part.
//!
//! Each idle plugin has one slot reserved, so one plugin's hung calls cannot starve another. Lanes name topics, never
//! patterns, because `due_topics.sql` skips from topic to topic in the index.

use std::sync::Arc;
use std::time::Duration;

use outboxd_base::handler::{Handlers, Route};
use outboxd_core::{Admission, Lane, Order};
use outboxd_store::DueTopic;

use super::batches::BatchLoad;
use super::usage::{PluginSlots, PluginUsage, Standing, Usage};

/// A plugin with at least this concurrency keeps its last slot for an outbox that has no call in flight.
const SPARE_SLOT_FROM: usize = 4;

/// Which messages a claim may take, and how many.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Any message, but no more per plugin than its concurrency.
    Careful,
    /// As many as each plugin's throughput justifies, but only messages whose lease has never expired.
    Prefetch,
}

/// The lanes of the next claim.
#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    pub lanes: Vec<Lane>,
    /// The plugins of these lanes.
    pub grants: Vec<Grant>,
    /// Whether the claim prefetches, so that some messages will queue for a worker.
    pub ahead: bool,
    /// The time until a rate-limited plugin with due messages may start its next call.
    pub until_allowed: Option<Duration>,
    /// With several outboxes, the slots to set aside during the claim.
    pub reserves: Vec<PluginSlots>,
    /// With several outboxes, the plugins for which this one has to wait in line.
    pub wanted: Vec<Arc<str>>,
}

/// One plugin's part of a claim.
#[derive(Debug, PartialEq)]
pub struct Grant {
    pub plugin: Arc<str>,
    /// Its due topics, oldest due first. There may be more of them than slots.
    pub topics: Vec<(Arc<str>, Order)>,
    pub slots: usize,
    /// How many of the slots can start immediately.
    pub idle: usize,
    /// Its messages that are running or queued.
    pub held: usize,
}

impl Grant {
    /// Spreads `slots` over these of its topics, once the claim has `taken` of its messages.
    pub fn lanes(&self, topics: &[(Arc<str>, Order)], slots: usize, taken: usize) -> Vec<Lane> {
        let shares = share(slots, topics.len()).zip(share(self.idle.saturating_sub(taken).min(slots), topics.len()));
        let lanes = topics.iter().zip(shares).filter(|(_, (slots, _))| *slots > 0);
        lanes.map(|((topic, order), (slots, idle))| Lane { topic: topic.clone(), slots, idle, order: *order }).collect()
    }
}

/// Divides the free concurrency, at most `claims_max`, among the due topics. Plugins and their topics are served oldest
/// due first.
///
/// A plugin gets at most its own concurrency. One call is reserved for each idle plugin, so that hung calls cannot
/// starve it. A plugin that keeps exhausting its CPU gets nothing while it pauses. A saturated plugin may prefetch, and
/// a rate-limited plugin gets no more than its limit allows.
pub fn plan(due: &[DueTopic], handlers: &dyn Handlers, usage: &Usage, claims_max: usize, reach: Reach) -> Plan {
    let mut plan = Plan::default();
    if claims_max == 0 {
        return plan;
    }
    let mut demand: Vec<Demand> = Vec::new();
    for topic in due {
        let Some(route) = handlers.route(&topic.topic) else { continue };
        match demand.iter_mut().find(|demand| demand.route.plugin == route.plugin) {
            Some(demand) => demand.topics.push((&topic.topic, route.order)),
            None => {
                let standing = usage.standing(&route.plugin);
                let pauses = matches!(route.admission, Admission::Parked { .. });
                if !pauses && !standing.is_some_and(|standing| standing.is_behind) {
                    plan.until_allowed = plan.until_allowed.into_iter().chain(usage.until_allowed(&route)).min();
                }
                let (usage, allowed) = (usage.of(&route.plugin), usage.allowed(&route));
                let room = if pauses { 0 } else { route.concurrency.saturating_sub(usage.held()).min(allowed) };
                demand.push(Demand { topics: vec![(&topic.topic, route.order)], route, usage, room, standing });
            }
        }
    }

    let (mut free, mut room_ahead) = (usage.free().min(claims_max), usage.room_ahead());
    let busy = usage.plugins.values().filter(|plugin| plugin.held() > 0).count();
    let mut reserved = handlers.plugins().saturating_sub(busy);
    for demand in demand {
        let first = demand.usage.held() == 0;
        if first {
            reserved = reserved.saturating_sub(1);
        }
        let least = usize::from(first).min(free);
        let available = free.saturating_sub(reserved).max(least);
        let (granted, ahead) = match demand.batch_load(usage) {
            Some(load) => {
                let granted = demand.batch_room(load, available, reach).min(usage.allowed(&demand.route));
                free -= BatchLoad { held: load.held + granted, ..load }.calls() - load.calls();
                plan.ahead |= granted > demand.route.concurrency;
                (granted, 0)
            }
            None => {
                let granted = demand.own_room().min(available);
                free -= granted;
                (granted, demand.own_ahead(granted, demand.ahead(granted, reach).min(room_ahead)))
            }
        };
        room_ahead = room_ahead.saturating_sub(ahead);
        plan.ahead |= ahead > 0;
        demand.reserve_or_wait(granted + ahead, reach, &mut plan);
        if granted + ahead > 0 {
            let topics = demand.topics.iter().map(|(topic, order)| ((*topic).into(), *order)).collect();
            let (plugin, held) = (demand.route.plugin, demand.usage.held());
            let grant = Grant { plugin, topics, slots: granted + ahead, idle: granted, held };
            plan.lanes.extend(grant.lanes(&grant.topics, grant.slots, 0));
            plan.grants.push(grant);
        }
    }
    plan
}

struct Demand<'a> {
    route: Route,
    usage: PluginUsage,
    room: usize,
    topics: Vec<(&'a str, Order)>,
    standing: Option<Standing>,
}

impl Demand<'_> {
    /// Returns the plugin's load if it takes batches now. Its first claim is that of any plugin.
    fn batch_load(&self, usage: &Usage) -> Option<BatchLoad> {
        let load = usage.batches.get(&self.route.plugin).filter(|_| self.route.batch.is_some() && !self.pauses())?;
        Some(BatchLoad { concurrency: self.route.concurrency, ..*load })
    }

    /// Returns how many messages to claim if `calls` slots are free. One of several outboxes takes a batch at a time.
    fn batch_room(&self, load: BatchLoad, calls: usize, reach: Reach) -> usize {
        let most = match (self.standing, reach) {
            (Some(standing), _) if standing.is_behind => 0,
            (_, Reach::Careful) => self.route.concurrency,
            (Some(_), Reach::Prefetch) => load.per_call,
            (None, Reach::Prefetch) => usize::MAX,
        };
        load.room(calls).min(most)
    }

    /// Returns how many of the plugin's free slots this outbox may claim. It splits them with the outboxes that wait in
    /// line, and leaves one more share for a newcomer in case its claim hangs.
    fn own_room(&self) -> usize {
        match self.standing {
            None => self.room,
            Some(standing) if standing.is_behind => 0,
            Some(_) if self.is_fast() => self.room,
            Some(standing) => {
                let has_spare = self.route.concurrency >= SPARE_SLOT_FROM && standing.held > 0;
                let idle = self.route.concurrency.saturating_sub(self.usage.held());
                let room = self.room.min(idle.saturating_sub(usize::from(has_spare)));
                (room / (standing.others_waiting + 2)).max(room.min(1))
            }
        }
    }

    /// Returns this outbox's part of a prefetch. Outboxes with a backlog take turns, because large claims are cheaper.
    /// The others need no turn for a small claim, since a fast plugin gets to it soon.
    fn own_ahead(&self, granted: usize, ahead: usize) -> usize {
        match self.standing {
            None => ahead,
            Some(_) if !self.is_fast() => 0,
            Some(_) if !self.has_backlog() && self.usage.held() <= 2 * self.usage.ahead => {
                self.route.concurrency - granted
            }
            Some(standing) if standing.is_behind => 0,
            Some(_) => ahead.min(self.usage.ahead.div_ceil(2)),
        }
    }

    fn reserve_or_wait(&self, slots: usize, reach: Reach, plan: &mut Plan) {
        let Route { plugin, concurrency, rate, .. } = &self.route;
        if self.standing.is_none() || self.pauses() {
            return;
        }
        if slots > 0 {
            plan.reserves.push(PluginSlots { plugin: plugin.clone(), slots, concurrency: *concurrency, rate: *rate });
        }
        // A careful claim is too small to count as a backlog's turn.
        if slots == 0
            || (reach == Reach::Careful && (self.is_fast() || self.route.batch.is_some()) && self.has_backlog())
        {
            plan.wanted.push(plugin.clone());
        }
    }

    fn pauses(&self) -> bool {
        matches!(self.route.admission, Admission::Parked { .. })
    }

    fn is_fast(&self) -> bool {
        self.usage.ahead > 0 && !self.pauses() && self.route.rate.is_none()
    }

    fn has_backlog(&self) -> bool {
        self.standing.is_some_and(|standing| standing.last_claim >= self.route.concurrency)
    }

    fn ahead(&self, granted: usize, reach: Reach) -> usize {
        // No prefetching under a rate limit: a queued message would start later than the limiter counted it.
        if self.pauses() || self.route.rate.is_some() {
            return 0;
        }
        let ahead = self.usage.room_ahead(granted, self.route.concurrency);
        match reach {
            Reach::Prefetch => ahead,
            Reach::Careful => ahead.min(self.route.concurrency - granted),
        }
    }
}

/// Splits `slots` evenly among `topics`; the first topics get the remainder.
fn share(slots: usize, topics: usize) -> impl Iterator<Item = u32> {
    (0..topics)
        .map(move |index| u32::try_from(slots / topics + usize::from(index < slots % topics)).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use outboxd_core::{Order, Rate};

    use super::*;
    use crate::delivery::fakes::{Fakes, open, route};
    use crate::delivery::plugins::{Added, Plugins, Worker};

    /// A plugin's call in flight, until it is dropped.
    fn take(plugins: &Arc<Plugins<()>>, route: &Route) -> Worker<()> {
        match plugins.add((), 100, false, route) {
            Added::StartWorker((), worker) => worker,
            _ => panic!("the plugin {} is full", route.plugin),
        }
    }

    fn due(topics: &[&str]) -> Vec<DueTopic> {
        topics.iter().map(|topic| DueTopic { topic: (*topic).into(), oldest_due: Duration::ZERO }).collect()
    }

    fn planned(topics: &[&str], handlers: &Fakes, plugins: &Arc<Plugins<()>>) -> Vec<(String, u32)> {
        let plan = plan(&due(topics), handlers, &plugins.usage(), usize::MAX, Reach::Prefetch);
        plan.lanes.into_iter().map(|lane| (lane.topic.to_string(), lane.slots)).collect()
    }

    fn until_allowed(topics: &[&str], handlers: &Fakes, plugins: &Arc<Plugins<()>>) -> Option<Duration> {
        plan(&due(topics), handlers, &plugins.usage(), usize::MAX, Reach::Prefetch).until_allowed
    }

    #[test]
    fn a_plugins_calls_are_shared_among_its_due_topics_oldest_first() {
        let lanes = planned(&["shop.a", "shop.b", "shop.c"], &open(16, 1), &Plugins::new(64));

        assert_eq!(lanes, [("shop.a".into(), 6), ("shop.b".into(), 5), ("shop.c".into(), 5)]);
    }

    #[test]
    fn a_topic_without_a_plugin_is_not_claimed() {
        assert_eq!(planned(&["unrouted.a"], &open(16, 1), &Plugins::new(64)), []);
    }

    #[test]
    fn a_busy_plugin_leaves_a_call_for_each_idle_one() {
        let lanes = planned(&["busy.a"], &open(64, 4), &Plugins::new(8));

        assert_eq!(lanes, [("busy.a".into(), 5)]);
    }

    #[test]
    fn batches_are_claimed_whole_and_use_one_slot_each() {
        struct Batched;
        impl Handlers for Batched {
            fn route(&self, topic: &str) -> Option<Route> {
                let limits = outboxd_core::BatchLimits { count: 500, bytes: 1 << 20, wait: Duration::ZERO };
                Some(Route { batch: (topic == "rows").then_some(limits), ..open(4, 2).route(topic)? })
            }

            fn plugins(&self) -> usize {
                2
            }
        }
        let batches = [("rows".into(), BatchLoad { concurrency: 4, per_call: 500, held: 0 })].into();
        let usage = Usage { concurrency: 6, batches, ..Usage::default() };
        let slots = |reach| -> Vec<u32> {
            plan(&due(&["rows", "mail"]), &Batched, &usage, 96, reach).lanes.iter().map(|lane| lane.slots).collect()
        };

        assert_eq!(slots(Reach::Prefetch), [2000, 2]);
        assert_eq!(slots(Reach::Careful), [4, 4]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_plugin_without_a_call_gets_one_while_any_is_free() {
        let plugins = Plugins::new(4);
        let _held = [(); 3].map(|()| take(&plugins, &route("hung", 64)));

        assert_eq!(planned(&["hung.a", "shop.a"], &open(64, 9), &plugins), [("shop.a".into(), 1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_claimed_while_every_call_is_used() {
        let plugins = Plugins::new(2);
        let _held = [(); 2].map(|()| take(&plugins, &route("shop", 64)));

        assert_eq!(planned(&["shop.a"], &open(64, 1), &plugins), []);
    }

    #[test]
    fn a_quick_plugin_gets_messages_ahead_but_no_more_than_it_runs_at_once_in_a_careful_claim() {
        let quick = PluginUsage { running: 16, waiting: 0, ahead: 100 };
        let usage = Usage { concurrency: 64, plugins: [("quick".into(), quick)].into(), ..Usage::default() };
        let planned =
            |reach| Plan { grants: Vec::new(), ..plan(&due(&["quick.a"]), &open(16, 1), &usage, usize::MAX, reach) };
        let lanes = |slots| vec![Lane { topic: "quick.a".into(), slots, idle: 0, order: Order::None }];

        assert_eq!(planned(Reach::Prefetch), Plan { lanes: lanes(100), ahead: true, ..Plan::default() });
        assert_eq!(planned(Reach::Careful), Plan { lanes: lanes(16), ahead: true, ..Plan::default() });
    }

    #[tokio::test(start_paused = true)]
    async fn a_parked_plugin_gets_all_of_its_slots_unless_it_pauses() {
        let until = Instant::now() + Duration::from_secs(5);
        let parked = Fakes { admission: Admission::Parked { until }, ..open(16, 1) };
        let trial = Fakes { admission: Admission::Trial, ..open(16, 1) };
        let plugins = Plugins::new(64);

        assert_eq!(planned(&["shop.a"], &parked, &plugins), []);
        assert_eq!(planned(&["shop.a", "shop.b"], &trial, &plugins), [("shop.a".into(), 8), ("shop.b".into(), 8)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_plugin_with_a_rate_gets_no_more_calls_than_the_rate_allows() {
        let plugins = Plugins::new(64);
        let rated = Fakes { rate: Rate::per_second(30.0), ..open(16, 1) };
        assert_eq!(planned(&["shop.a"], &rated, &plugins), [("shop.a".into(), 3)]);

        let _begun = [(); 3].map(|()| take(&plugins, &rated.route("shop").expect("a route")));
        assert_eq!(planned(&["shop.a"], &rated, &plugins), []);
        assert_eq!(until_allowed(&["shop.a"], &rated, &plugins), Some(Duration::from_millis(34)));
        tokio::time::advance(Duration::from_millis(34)).await;

        assert_eq!(planned(&["shop.a"], &rated, &plugins), [("shop.a".into(), 1)]);
        assert_eq!(until_allowed(&["shop.a"], &rated, &plugins), None);
    }

    #[tokio::test(start_paused = true)]
    async fn nobody_waits_for_the_rate_of_a_plugin_that_has_nothing_due_or_is_parked() {
        let plugins = Plugins::new(64);
        let rated = Fakes { rate: Rate::per_second(1.0), ..open(16, 1) };
        let parked = Fakes { admission: Admission::Parked { until: Instant::now() }, ..rated };
        let _begun = take(&plugins, &rated.route("shop").expect("a route"));

        assert_eq!(until_allowed(&["mail.a"], &rated, &plugins), None);
        assert_eq!(until_allowed(&["shop.a"], &parked, &plugins), None);
        assert_eq!(until_allowed(&["shop.a"], &rated, &plugins), Some(Duration::from_secs(1)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_corrected_rate_holds_at_once() {
        let plugins = Plugins::new(64);
        let rated = |calls| Fakes { rate: Rate::per_second(calls), ..open(16, 1) };
        let _begun = take(&plugins, &rated(1.0 / 3600.0).route("shop").expect("a route"));
        assert_eq!(planned(&["shop.a"], &rated(1.0 / 3600.0), &plugins), []);

        assert_eq!(planned(&["shop.a"], &rated(30.0), &plugins), [("shop.a".into(), 3)]);
        assert_eq!(until_allowed(&["shop.a"], &rated(30.0), &plugins), None);
    }

    const NAMES: [&str; 4] = ["a", "b", "c", "d"];

    proptest::proptest! {
        /// Each plugin holds some messages already and may hold some ahead.
        #[test]
        fn never_more_than_the_free_calls_nor_than_a_plugin_may_hold(
            topics in proptest::collection::vec("[a-d]\\.[a-z]", 0..20),
            held in proptest::array::uniform4(0usize..60),
            ahead in proptest::array::uniform4(proptest::prop_oneof![proptest::strategy::Just(0usize), 1usize..600]),
            total in 0usize..40, concurrency in 0usize..20, count in 0usize..6, claims_max in 0usize..50,
            reach in proptest::sample::select(vec![Reach::Careful, Reach::Prefetch]),
        ) {
            let plugins: Vec<_> = NAMES
                .into_iter()
                .zip(held.into_iter().zip(ahead))
                .map(|(name, (held, ahead))| {
                    let running = held.min(concurrency);
                    (name, PluginUsage { running, waiting: held - running, ahead })
                })
                .collect();
            let holding = plugins.iter().filter(|(_, of)| of.held() > 0).map(|(name, of)| ((*name).into(), *of)).collect();
            let usage = Usage { concurrency: total, plugins: holding, ..Usage::default() };
            let mut topics: Vec<&str> = topics.iter().map(String::as_str).collect();
            topics.sort_unstable();
            topics.dedup();

            let plan = plan(&due(&topics), &open(concurrency, count), &usage, claims_max, reach);

            let (mut starts, mut waits) = (0, 0);
            for (name, of) in &plugins {
                let lanes = plan.lanes.iter().filter(|lane| lane.topic.starts_with(name));
                let claimed: usize = lanes.map(|lane| lane.slots as usize).sum();
                let granted = claimed.min(concurrency.saturating_sub(of.held()));
                (starts, waits) = (starts + granted, waits + claimed - granted);
                let may_hold = concurrency + usage.of(name).ahead;
                proptest::prop_assert!(claimed == 0 || of.held() + claimed <= may_hold);
                proptest::prop_assert!(reach == Reach::Prefetch || claimed <= concurrency);
            }
            proptest::prop_assert!(starts <= usage.free().min(claims_max));
            proptest::prop_assert!(waits <= usage.room_ahead());
            proptest::prop_assert_eq!(plan.ahead, waits > 0);
            proptest::prop_assert!(claims_max > 0 || plan.lanes.is_empty());
        }
    }
}
