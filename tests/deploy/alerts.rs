//! Takes the metrics of real relays through the shipped rules, with their real times. All
//! situations run side by side, each as its own job.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use outboxd_test_support::guests;
use outboxd_test_support::http::get;
use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::sql::execute;
use outboxd_test_support::stage::{RelayProcess, Stage};

use crate::prometheus::Prometheus;

const LIMIT: Duration = Duration::from_secs(15 * 60);
/// Each situation gets a message this often.
const STEP: Duration = Duration::from_secs(10);
const ENDPOINTS: &str = "endpoints.tenant = '{key}'";

/// A name, more lines for the manifest of the plugin `orders`, and what happens in each step.
type Situation = (&'static str, &'static str, fn(&mut Site, u32));

#[rustfmt::skip]
const HARMLESS: [Situation; 11] = [
    ("a deploy", "", |site, step| if step % 30 == 5 { site.restart() }),
    ("a pause", "", |site, step| if step == 0 { site.run("pause --plugin orders") }),
    ("a draining backlog", "limits.rate = '1/s'", |site, step| if step == 0 { site.publish("orders", "acme", 2000) }),
    ("a departed customer", ENDPOINTS, |site, _| site.respond(410)),
    ("the only active customer is down", ENDPOINTS, |site, _| site.respond(500)),
    ("a blocked ordered endpoint", "ordered = true\nendpoints.tenant = '{key}'", |site, _| site.respond(422)),
    ("an outage of three minutes", "", |site, step| site.respond(if step < 18 { 503 } else { 200 })),
    ("half of the messages are bad", "", |site, _| site.reject_half()),
    ("unhandled dead-letter events", "retry = { max_attempts = 1, dead_letter_topic = 'dead' }", |site, _| site.reject_half()),
    ("a broken new version", "", |site, step| if step == 0 { site.write_manifest("mistake") }),
    ("one of two relays is down", "", |site, step| if step == 0 { site.add_relay() } else if step == 9 { site.relays[0].signal(9) }),
];

#[rustfmt::skip]
const STOPS: [Situation; 11] = [
    ("the vendor fails every request", "", |site, _| site.respond(500)),
    ("the vendor is unreachable", "", |site, step| if step == 0 { site.receiver.stop() }),
    ("every message becomes a dead letter", "retry.max_attempts = 1", |site, _| site.respond(400)),
    ("an ordered stream is stuck", "ordered = true", |site, _| site.respond(500)),
    ("more arrives than is sent", "limits.rate = '6/m'", |site, _| site.publish("orders", "acme", 20)),
    ("all customers are unreachable", ENDPOINTS, |site, _| { site.respond(502); site.publish("orders", "globex", 1) }),
    ("a topic has no plugin", "", |site, _| site.publish("welcome", "acme", 1)),
    ("a plugin crashes", "", |site, _| site.publish("verbs", "acme", 1)),
    ("the database is down", "", |site, step| if step == 0 { site.server.take().unwrap().kill() }),
    ("the relays may not write", "", |site, step| if step == 0 { site.refuse_updates() }),
    ("all relays are gone", "", |site, step| if step == 6 { site.relays.clear() }),
];

struct Site {
    relays: Vec<RelayProcess>,
    stage: Stage,
    receiver: Receiver,
    server: Option<TestPostgres>,
    /// When each page was first seen, by its labels.
    pages: BTreeMap<String, Duration>,
}

impl Site {
    /// Every site has the default retry policy, an old dead letter and 300 other topics.
    fn start(manifest: &str, relays: usize) -> Site {
        let server = TestPostgres::start();
        let stage = Stage::on(server.database());
        stage.replace_setting("max_attempts = 3\nbase = \"50ms\"\nmax = \"200ms\"", "");
        stage.replace_setting("poll_interval = \"200ms\"", "");
        stage.install("verbs", &guests::guest("verbs"), "");
        execute(
            &stage.database,
            "insert into outbox (topic, payload, state, delivered_at) select 'a' || n, '1', 'delivered', now() from generate_series(1, 300) n;
             insert into outbox (topic, payload, state, reason, dead_at) values ('orders', '1', 'dead', 'cancelled', now() - interval '30 days')",
        );
        let mut site = Site {
            relays: vec![],
            stage,
            receiver: Receiver::start(),
            server: Some(server),
            pages: BTreeMap::new(),
        };
        let url = site.receiver.url("/");
        let has_endpoints = manifest.contains(ENDPOINTS);
        let target = if has_endpoints { String::new() } else { format!("settings.url = '{url}'") };
        site.write_manifest(&format!(
            "component = 'builtin:webhook'\ngrants.hosts = ['{}']\n{target}\n{manifest}",
            site.receiver.url("")
        ));
        for tenant in ["acme", "globex"].iter().filter(|_| has_endpoints) {
            site.run(&format!("endpoints add {tenant} {url}"));
        }
        (0..relays).for_each(|_| site.add_relay());
        site
    }

    fn write_manifest(&self, text: &str) {
        std::fs::write(self.stage.plugins().join("orders.toml"), text).unwrap();
    }

    fn run(&self, command: &str) {
        self.stage.outboxd(&Vec::from_iter(command.split(' '))).ok();
    }

    fn add_relay(&mut self) {
        self.relays.push(self.stage.relay_with(&["--admin", "127.0.0.1:0"]));
    }

    fn restart(&mut self) {
        self.relays.remove(0).terminate();
        self.add_relay();
    }

    fn respond(&self, status: u16) {
        self.receiver.answer(move |_| Answer::status(status));
    }

    fn reject_half(&self) {
        self.receiver.answer(|request| {
            Answer::status(if request.id().chars().last() < Some('8') { 500 } else { 200 })
        });
    }

    fn refuse_updates(&self) {
        execute(
            &self.stage.database,
            "create function refuse() returns trigger language plpgsql as $$ begin raise 'no' using errcode = 'io_error'; end $$;
             create trigger refuse before update on outbox for each row execute function refuse()",
        );
    }

    /// The payload makes the plugin `verbs` crash.
    fn publish(&self, topic: &str, key: &str, count: u32) {
        let rows = format!(
            r#"select '{topic}', '{key}', '{{"do": "trap"}}' from generate_series(1, {count})"#
        );
        execute(&self.stage.database, &format!("insert into outbox (topic, key, payload) {rows}"));
    }
}

#[test]
#[ignore = "takes 17 minutes; tests/long alerts"]
fn each_stop_pages_once_within_15_minutes_and_nothing_harmless_does() {
    // Each comes with its number of relays, and of pages.
    let situations =
        HARMLESS.map(|harmless| (harmless, 1, 0)).into_iter().chain(STOPS.map(|stop| (stop, 3, 1)));
    let mut sites = Vec::from_iter(situations.map(|((name, manifest, act), relays, pages)| {
        (name, act, pages, Site::start(manifest, relays))
    }));
    let prometheus = Prometheus::start();
    let start = Instant::now();

    for step in (0..).take_while(|_| start.elapsed() < LIMIT) {
        let firing = prometheus.firing();
        for (name, act, _, site) in &mut sites {
            act(site, step);
            prometheus.scrape(name, &site.relays);
            if site.server.is_some() {
                site.publish("orders", "acme", 1);
            }
            for labels in firing
                .iter()
                .filter(|labels| labels["job"] == *name && labels["severity"] == "page")
            {
                site.pages.entry(labels.to_string()).or_insert(start.elapsed());
            }
        }
        std::thread::sleep((STEP * (step + 1)).saturating_sub(start.elapsed()));
    }

    let mut wrong = Vec::new();
    for (name, _, pages, site) in &sites {
        let problems = site.relays.last().map(|relay| get(&relay.admin(), "/api/problems"));
        println!(
            "{name}: {:.0?}\n  {}",
            site.pages,
            problems.unwrap_or_default().lines().last().unwrap_or_default()
        );
        if site.pages.len() != *pages {
            wrong.push(name);
        }
    }
    assert!(wrong.is_empty(), "{wrong:?}");
}
