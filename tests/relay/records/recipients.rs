//! Filters and actions agree with a simple model: an event has a topic, a key and a tenant, and
//! each recipient has a state.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use outboxd_test_support::http::{get, post};
use outboxd_test_support::receiver::Answer;
use serde_json::json;

use super::*;

crate::on_every_database! {
    filters_and_actions_agree_with_the_model,
}

const TOPICS: [&str; 3] = ["orders.created", "orders.paid", "invoices"];
const KEYS: [&str; 3] = ["k1", "k2", "k3"];
const TENANTS: [&str; 2] = ["acme", "globex"];
const PLUGINS: [&str; 4] = ["billing", "crm", "hooks", "warehouse"];
const STATES: [(&str, u16); 3] = [("delivered", 200), ("dead", 422), ("pending", 500)];
const EVENTS: usize = 12;

#[derive(Clone, Debug)]
struct Event {
    id: String,
    n: usize,
    topic: &'static str,
    key: &'static str,
    tenant: &'static str,
}

#[derive(Clone, Debug)]
struct Recipient {
    event: Event,
    plugin: &'static str,
    endpoint: Option<String>,
    state: &'static str,
}

type Terms = BTreeMap<&'static str, String>;

/// The ID of the event, the plugin, and the endpoint.
type Name = (String, String, Option<String>);

impl Recipient {
    fn name(&self) -> Name {
        (self.event.id.clone(), self.plugin.into(), self.endpoint.clone())
    }

    fn matches(&self, terms: &Terms) -> bool {
        terms.iter().all(|(name, value)| match *name {
            "topic" => self.event.topic == value,
            "key" => self.event.key == value,
            "header" => *value == format!("tenant={}", self.event.tenant),
            "text" => *value == format!("payload.n={}", self.event.n),
            "state" => self.state == value,
            "cause" => STATES[1..]
                .iter()
                .any(|(state, status)| self.state == *state && value[..3] == status.to_string()),
            "plugin" => self.plugin == value,
            "tenant" => self.endpoint.is_some() && self.event.tenant == value,
            _ => self.endpoint.as_ref() == Some(value),
        })
    }
}

struct Model {
    stage: Stage,
    target: Receiver,
    rng: Rng,
    endpoints: Vec<(&'static str, &'static str, String)>,
    recipients: Vec<Recipient>,
}

impl Model {
    /// Delivers events whose payloads tell each recipient how to respond.
    fn new(stage: Stage) -> Model {
        let target = Receiver::start();
        target.answer(|request| {
            Answer::status(request.json()[&request.path[1..]].as_u64().unwrap() as u16)
        });
        for plugin in PLUGINS {
            let routing = match plugin {
                "billing" => "topics = ['invoices']",
                _ => "subscribe = ['orders.*']",
            };
            let destination = match plugin {
                "hooks" => "endpoints.tenant = '{header.tenant}'".into(),
                _ => format!("settings.url = '{}'", target.url(&format!("/{plugin}"))),
            };
            // A probe would change a recipient's state, but a final attempt is never early. With
            // jitter, it could be due within seconds.
            let failures = "settings.on_4xx = 'cancel'\nretry = { base = '1h', max = '1h', jitter = 0.0, max_attempts = 2 }";
            let manifest = format!("{WEBHOOK}{LOOPBACK}{routing}\n{destination}\n{failures}");
            write(&stage, &format!("plugins/{plugin}.toml"), &manifest);
        }
        let endpoints =
            Vec::from([("acme", "a"), ("acme", "b"), ("globex", "c")].map(|(tenant, path)| {
                let added =
                    run(&stage, &format!("endpoints add {tenant} {}/{path}", target.url("")));
                (tenant, path, added.split_whitespace().nth(1).unwrap().to_owned())
            }));
        let mut model =
            Model { stage, target, rng: Rng::with_seed(1), endpoints, recipients: Vec::new() };
        (0..EVENTS).for_each(|n| model.publish(n));
        run(&model.stage, "run --once");
        model
    }

    fn publish(&mut self, n: usize) {
        let [topic, key, tenant] =
            [&TOPICS[..], &KEYS, &TENANTS].map(|values| *self.rng.choice(values).unwrap());
        let own = self.endpoints.iter().filter(|(owner, ..)| *owner == tenant);
        let mut places = vec![("crm", "crm", None), ("warehouse", "warehouse", None)];
        places.extend(own.map(|(_, path, id)| ("hooks", *path, Some(id.clone()))));
        if topic == "invoices" {
            places = vec![("billing", "billing", None)];
        }
        let states = Vec::from_iter(places.iter().map(|_| self.rng.choice(STATES).unwrap()));
        let mut payload = json!({ "n": n });
        places
            .iter()
            .zip(&states)
            .for_each(|((_, path, _), (_, status))| payload[path] = json!(status));
        let id = run(
            &self.stage,
            &format!("publish {topic} --key {key} --header tenant={tenant} --payload {payload}"),
        );
        for ((plugin, _, endpoint), (state, _)) in places.into_iter().zip(states) {
            let event = Event { id: id.clone(), n, topic, key, tenant };
            self.recipients.push(Recipient { event, plugin, endpoint, state });
        }
    }

    /// Draws up to three of the filters `names`, which one of the recipients in `state` matches.
    fn draw(&mut self, names: &[&'static str], state: Option<&str>) -> Terms {
        let candidates = Vec::from_iter(
            self.recipients.iter().filter(|one| state.is_none_or(|is| one.state == is)),
        );
        let one = self.rng.choice(candidates).unwrap();
        let status = if one.state == "dead" { 422 } else { 500 };
        let count = self.rng.usize(1..=3);
        let terms = self.rng.choose_multiple(names, count).into_iter().map(|name| {
            let value = match *name {
                "topic" => one.event.topic.into(),
                "key" => one.event.key.into(),
                "header" => format!("tenant={}", one.event.tenant),
                "text" => format!("payload.n={}", one.event.n),
                "state" => one.state.into(),
                "cause" => format!("{status} from {}", self.target.address()),
                "plugin" => one.plugin.into(),
                "tenant" => one.event.tenant.into(),
                _ => one.endpoint.clone().unwrap_or_else(|| self.endpoints[0].2.clone()),
            };
            (*name, value)
        });
        terms.collect()
    }

    fn select(&self, terms: &Terms, state: Option<&str>) -> BTreeSet<Name> {
        let is_selected =
            |one: &&Recipient| one.matches(terms) && state.is_none_or(|state| one.state == state);
        self.recipients.iter().filter(is_selected).map(Recipient::name).collect()
    }

    fn outboxd(&self, command: &str, terms: &Terms) -> String {
        let flags = Vec::from_iter(terms.iter().map(|(name, value)| format!("--{name}={value}")));
        self.stage
            .outboxd(&Vec::from_iter(command.split(' ').chain(flags.iter().map(String::as_str))))
            .ok()
    }

    fn rows(&self, terms: &Terms) -> Vec<Value> {
        serde_json::from_str(&self.outboxd("ls --json --limit 200", terms)).unwrap()
    }

    /// Checks that a dry run counts the `expected` recipients.
    #[track_caller]
    fn assert_counts(&self, command: &str, terms: &Terms, expected: &BTreeSet<Name>) {
        let said = self.outboxd(&format!("{command} --dry-run"), terms);
        let count = said.split(' ').find_map(|word| word.parse::<usize>().ok());
        assert_eq!(count, Some(expected.len()), "{command} {terms:?}: {said}");
    }

    /// Changes the model, and checks that the outbox has done the same. Without a `state`, they
    /// were deleted.
    #[track_caller]
    fn assert_changed(&mut self, names: &BTreeSet<Name>, state: Option<&'static str>) {
        self.recipients.retain_mut(|one| match (names.contains(&one.name()), state) {
            (true, Some(state)) => {
                one.state = state;
                true
            }
            (is_named, _) => !is_named,
        });
        let rows = self.rows(&Terms::from([("state", "delivered,dead,pending".into())]));
        let found = rows.iter().filter_map(|row| {
            let is_discarded = row["state"] == "dead" && row["reason"] == "discarded";
            Some((name_of(row)?, if is_discarded { "discarded" } else { row["state"].as_str()? }))
        });
        let expected = self.recipients.iter().map(|one| (one.name(), one.state));
        assert_eq!(BTreeMap::from_iter(found), BTreeMap::from_iter(expected));
    }
}

/// Returns nothing for a row that was only routed.
fn name_of(row: &Value) -> Option<Name> {
    let text = |value: &Value| value.as_str().map(String::from);
    let copy = &row["copy"];
    match (row["topic"] == "invoices", text(&copy["plugin"]), text(&copy["endpoint"])) {
        (true, ..) => Some((text(&row["id"])?, "billing".into(), None)),
        (_, Some(plugin), None) if plugin == "hooks" => None,
        (_, plugin, endpoint) => Some((text(&copy["event_id"])?, plugin?, endpoint)),
    }
}

fn body(response: &str) -> Value {
    serde_json::from_str(response.lines().last().unwrap()).expect(response)
}

const FILTERS: [&str; 9] =
    ["topic", "key", "header", "plugin", "tenant", "endpoint", "text", "cause", "state"];

fn filters_and_actions_agree_with_the_model(stage: Stage) {
    let mut model = Model::new(stage);
    model.assert_changed(&BTreeSet::new(), None);
    let relay = model.stage.relay_with(&["--admin", "127.0.0.1:0"]);
    for _ in 0..60 {
        let terms = model.draw(&FILTERS, None);
        check_the_api(&model, &relay.admin(), &terms);
    }
    relay.terminate();

    for (command, state) in [("redrive", "dead"), ("messages retry-now", "pending")] {
        for _ in 0..4 {
            let terms = model.draw(&FILTERS[..8], Some(state));
            model.assert_counts(command, &terms, &model.select(&terms, Some(state)));
        }
    }
    for _ in 0..6 {
        // With `--endpoint`, a replay also sends what that endpoint has missed.
        let terms = model.draw(&FILTERS[..5], Some("delivered"));
        model.assert_counts(
            "replay --include-recipients",
            &terms,
            &model.select(&terms, Some("delivered")),
        );
    }

    let terms = model.draw(&FILTERS[..8], Some("pending"));
    let waiting = model.select(&terms, Some("pending"));
    model.outboxd("messages discard --include-recipients", &terms);
    model.assert_changed(&waiting, Some("discarded"));

    let is_dead_copy = |one: &&Recipient| one.state == "dead" && one.plugin != "billing";
    let event = model.recipients.iter().find(is_dead_copy).unwrap().event.clone();
    let dead =
        model.select(&Terms::from([("text", format!("payload.n={}", event.n))]), Some("dead"));
    run(&model.stage, &format!("redrive {}", event.id));
    model.assert_changed(&dead, Some("pending"));

    let terms = model.draw(&FILTERS[..7], Some("dead"));
    let dead = model.select(&terms, Some("dead"));
    model.outboxd("redrive", &terms);
    model.assert_changed(&dead, Some("pending"));

    for names in [&["endpoint"][..], &["plugin"], &["key", "topic"]] {
        let terms = model.draw(names, None);
        let erased = model.select(&terms, None);
        model.outboxd("purge --include-waiting --yes", &terms);
        model.assert_changed(&erased, None);
    }
}

fn check_the_api(model: &Model, admin: &str, terms: &Terms) {
    let query = Vec::from_iter(
        terms.iter().map(|(name, value)| format!("{name}={}", value.replace(' ', "+"))),
    );
    let found = body(&get(admin, &format!("/api/search?limit=200&{}", query.join("&"))));
    let rows = found["messages"].as_array().unwrap();
    let mut listed = BTreeSet::from_iter(rows.iter().filter_map(name_of));
    if !terms.keys().any(|name| ["plugin", "tenant", "endpoint", "state", "cause"].contains(name)) {
        // The row of an event stands for its delivered copies.
        let delivered = model.select(&Terms::new(), Some("delivered")).into_iter();
        listed.extend(delivered.filter(|(event, ..)| rows.iter().any(|row| row["id"] == **event)));
    }
    assert_eq!(listed, model.select(terms, None), "{terms:?}");
    assert_eq!(found["count"], rows.len(), "{terms:?}");
    if terms.contains_key("state") {
        return;
    }
    for (action, state) in [("redrive", "dead"), ("retry-now", "pending"), ("discard", "pending")] {
        let request =
            json!({ "where": terms, "dry_run": true, "include_recipients": action == "discard" });
        let counted = body(&post(admin, &format!("/api/messages/actions/{action}"), &request));
        assert_eq!(
            counted["count"],
            model.select(terms, Some(state)).len(),
            "{action} {terms:?}: {counted}"
        );
    }
}

#[test]
fn discard_and_replay_by_key_leave_out_recipients_by_default_and_say_so() {
    let stage = Stage::any();
    let target = Receiver::start();
    target.answer(|request| Answer::status(if request.path == "/a" { 500 } else { 200 }));
    super::events::hooks(&stage, &target, &["/a", "/b"], "");
    let manifest = std::fs::read_to_string(stage.plugins().join("hooks.toml")).unwrap();
    write(
        &stage,
        "plugins/hooks.toml",
        &manifest.replace("max_attempts = 1", "base = '1h'\nretry.max = '1h'"),
    );
    run(&stage, "publish orders --key ann --header tenant=acme --payload {}");
    run(&stage, "run --once");

    let discard = stage.outboxd(&["messages", "discard", "--key", "ann"]);
    let replay = stage.outboxd(&["replay", "--key", "ann"]);

    assert_contains(&discard.stderr, &["leaving out 1 message for acme; add --include-recipients"]);
    assert_contains(&replay.stderr, &["for hooks; ", "--include-recipients"]);
    assert_eq!([discard.ok(), replay.ok()], ["discarded: 0\n", "no messages to replay\n"]);
    assert_contains(&run(&stage, "ls"), &["1 of 2 delivered, 1 failing"]);
}
