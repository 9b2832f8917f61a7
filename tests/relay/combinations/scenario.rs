//! Generates a scenario from a seed: a random configuration (`Setup`) and random operations
//! (`Step`).

use fastrand::Rng;

const SOME_TYPES: &[&str] = &["order.paid", "order.s*"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    None,
    Block,
    Skip,
    PerKey,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handler {
    Webhook,
    Batches,
    /// Publishes a follow-up for each event.
    FollowUps,
    /// Delivers to the endpoints `NAME-1` and `NAME-2`.
    Endpoints,
}

#[derive(Clone, Debug)]
pub struct Plugin {
    pub name: &'static str,
    pub subscribes: bool,
    pub handler: Handler,
    pub order: Order,
    /// Its `subscribe_types`.
    pub types: Option<&'static [&'static str]>,
    pub at_most_once: bool,
}

/// Returns the type of the event with this number.
pub fn type_of(event: usize) -> &'static str {
    ["order.created", "order.paid", "order.shipped"][event % 3]
}

/// Returns the patterns of an endpoint, if the events have types.
pub fn types_of_endpoint(recipient: &str) -> &'static [&'static str] {
    if recipient.ends_with("-1") { &["order.*"] } else { &["order.created", "order.paid"] }
}

impl Plugin {
    /// The paths that it sends to.
    pub fn recipients(&self) -> Vec<String> {
        match self.handler {
            Handler::Endpoints => vec![format!("{}-1", self.name), format!("{}-2", self.name)],
            _ => vec![self.name.into()],
        }
    }
}

#[derive(Clone, Debug)]
pub struct Setup {
    pub topic: &'static str,
    pub pattern: &'static str,
    pub plugins: Vec<Plugin>,
    /// The text of `shop.toml`, which never loads.
    pub broken_manifest: Option<&'static str>,
    pub relays: usize,
    pub deletes_delivered: bool,
    /// Whether relays are killed and frozen.
    pub is_disturbed: bool,
    /// Whether the manifests have `event_type`.
    pub has_types: bool,
}

#[derive(Clone, Debug)]
pub enum Step {
    Publish {
        key: &'static str,
        expires: bool,
    },
    RollBack,
    /// An event that every target rejects.
    Poison,
    Replace {
        key: &'static str,
        delay_ms: u64,
        max_wait_ms: Option<u64>,
    },
    Cancel {
        key: &'static str,
    },
    /// Cancels the event that was published this many events ago.
    CancelId {
        back: usize,
    },
    Redrive,
    Replay {
        recipient: String,
        missed: bool,
    },
    TogglePause {
        plugin: usize,
    },
    Purge,
    Reload {
        plugin: usize,
        canary: bool,
    },
    SetTarget {
        recipient: String,
        fails: bool,
        lags: bool,
    },
    KillRelay,
    RestartRelay,
    FreezeRelay,
    Wait {
        ms: u64,
    },
}

pub struct Scenario {
    pub setup: Setup,
    pub steps: Vec<Step>,
}

impl Scenario {
    pub fn draw(seed: u64, may_disturb: bool) -> Scenario {
        let rng = &mut Rng::with_seed(seed);
        let setup = Setup::draw(rng, may_disturb).with_options(&mut Rng::with_seed(!seed));
        let steps = (0..60).map(|_| Step::draw(rng, &setup)).collect();
        Scenario { setup, steps }
    }

    /// Ordered recipients of different types, one of them with `at_most_once`. Three relays are
    /// killed and restarted.
    pub fn of_event_types(seed: u64) -> Scenario {
        let rng = &mut Rng::with_seed(seed);
        let ordered = |name, handler, types, at_most_once| Plugin {
            name,
            subscribes: true,
            handler,
            order: Order::Block,
            types,
            at_most_once,
        };
        let plugins = vec![
            ordered("crm", Handler::Endpoints, None, false),
            ordered("lake", Handler::Webhook, Some(SOME_TYPES), true),
        ];
        let setup = Setup {
            plugins,
            broken_manifest: None,
            relays: 3,
            has_types: true,
            ..Setup::draw(rng, false)
        };
        let mut steps = Vec::new();
        for fault in [Step::KillRelay, Step::RestartRelay, Step::KillRelay] {
            steps.extend((0..8).map(|_| Step::draw(rng, &setup)));
            steps.extend(
                (0..8).map(|_| Step::Publish { key: pick(rng, &["k3", "k4"]), expires: false }),
            );
            steps.push(fault);
        }
        Scenario { setup: Setup { is_disturbed: true, ..setup }, steps }
    }
}

fn pick<T: Clone>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())].clone()
}

impl Setup {
    fn draw(rng: &mut Rng, may_disturb: bool) -> Setup {
        let (topic, pattern) = pick(rng, &[("orders.paid", "orders.*"), ("shop/orders", "shop/*")]);
        let subscribes = rng.u8(..4) > 0;
        let handlers = [
            &[Handler::Webhook, Handler::Endpoints, Handler::Endpoints, Handler::FollowUps][..],
            &[Handler::Webhook, Handler::Batches],
        ];
        let plugin = |(name, handlers): (&'static str, &[Handler])| {
            let handler = if !subscribes && rng.u8(..4) == 0 {
                Handler::Batches
            } else {
                pick(rng, handlers)
            };
            Plugin {
                name,
                subscribes,
                handler,
                order: pick(rng, &[Order::None, Order::Block, Order::Skip, Order::PerKey]),
                types: None,
                at_most_once: false,
            }
        };
        let plugins = ["crm", "lake"]
            .into_iter()
            .zip(handlers)
            .take(1 + usize::from(subscribes))
            .map(plugin)
            .collect();
        let broken = [
            None,
            Some("subscribe = ["),
            Some("component = \"builtin:print\"\nsubscribe = [\"shop/*\"]"),
        ];
        let broken_manifest = pick(rng, &broken).filter(|_| subscribes);
        let relays = rng.usize(1..=2);
        let deletes_delivered = rng.u8(..4) == 0;
        let is_disturbed = rng.u8(..5) == 0;
        Setup {
            topic,
            pattern,
            plugins,
            broken_manifest,
            relays,
            deletes_delivered,
            is_disturbed: is_disturbed && may_disturb,
            has_types: false,
        }
    }

    fn with_options(mut self, rng: &mut Rng) -> Setup {
        self.has_types = rng.bool();
        self.relays += usize::from(self.is_disturbed);
        for plugin in &mut self.plugins {
            plugin.types =
                (self.has_types && plugin.subscribes && rng.bool()).then_some(SOME_TYPES);
            plugin.at_most_once = plugin.handler != Handler::Batches && rng.u8(..3) == 0;
        }
        self
    }

    /// Returns whether a recipient has asked for the type of an event.
    pub fn wants(&self, plugin: &Plugin, recipient: &str, event: usize) -> bool {
        let matches = |patterns: &[&str]| {
            patterns.iter().any(|one| type_of(event).starts_with(one.trim_end_matches('*')))
        };
        let filters_endpoints = self.has_types && plugin.handler == Handler::Endpoints;
        plugin.types.is_none_or(matches)
            && (!filters_endpoints || matches(types_of_endpoint(recipient)))
    }

    pub fn recipients(&self) -> impl Iterator<Item = (&Plugin, String)> {
        self.plugins.iter().flat_map(|plugin| {
            plugin.recipients().into_iter().map(move |recipient| (plugin, recipient))
        })
    }
}

impl Step {
    fn draw(rng: &mut Rng, setup: &Setup) -> Step {
        let recipient =
            pick(rng, &Vec::from_iter(setup.recipients().map(|(_, recipient)| recipient)));
        let plugin = rng.usize(..setup.plugins.len());
        // A dead letter would block all of an endpoint's events, as the manifest asks.
        let takes_poison = !setup
            .plugins
            .iter()
            .any(|one| one.handler == Handler::Endpoints && one.order == Order::Block);
        match rng.u8(..100) {
            0..20 => Step::Publish { key: pick(rng, &["k1", "k2"]), expires: rng.u8(..6) == 0 },
            20..40 => {
                let (delay_ms, max_wait_ms) = pick(
                    rng,
                    &[(0, None), (0, None), (100, None), (100, Some(0)), (100, Some(150))],
                );
                Step::Replace { key: pick(rng, &["r1", "r2"]), delay_ms, max_wait_ms }
            }
            40..46 => Step::Cancel { key: pick(rng, &["k1", "k2", "r1"]) },
            46..49 => Step::CancelId { back: rng.usize(..3) },
            49..51 => Step::RollBack,
            51..53 if takes_poison => Step::Poison,
            53..56 => Step::Redrive,
            56..59 => Step::Replay { recipient, missed: rng.bool() },
            59..63 => Step::TogglePause { plugin },
            63 => Step::Purge,
            64..66 => {
                Step::Reload { plugin, canary: rng.bool() && !setup.plugins[plugin].at_most_once }
            }
            66..76 => Step::SetTarget { recipient, fails: rng.bool(), lags: rng.bool() },
            76..78 if setup.is_disturbed => {
                pick(rng, &[Step::KillRelay, Step::RestartRelay, Step::FreezeRelay])
            }
            _ => Step::Wait { ms: pick(rng, &[20, 60, 250]) },
        }
    }
}
