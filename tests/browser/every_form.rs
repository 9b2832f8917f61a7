//! Takes every form through bad input, a double click, a reload, Back and a stale second tab, with
//! two relays behind one address. Add each new form to [`FORMS`].

use std::collections::BTreeSet;

use outboxd_test_support::browser::Browser;
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::sql::number;
use outboxd_test_support::stage::{PATIENCE, Stage};
use outboxd_test_support::{guests, wait_for};
use serde_json::json;

use super::load_balancer::LoadBalancer;
use super::relay;

const CANCEL: &str = r#"{"do": "cancel"}"#;
const SUCCEED: &str = r#"{"do": "succeed"}"#;
const HOOKS: &str = "component = 'builtin:webhook'\nsubscribe = ['orders.*']
endpoints = { tenant = '{header.tenant}', formats = ['standard'] }\ngrants.hosts = ['http://127.0.0.1:*']
retry = { base = '1h', max = '1h' }";

/// One form. In its strings, `{id}` is what `arrange` returned.
struct Form {
    route: &'static str,
    arrange: fn(&World) -> String,
    page: &'static str,
    /// What to tick on that page, and then what to press to reach the form.
    tick: Option<&'static str>,
    leads_to_form: Option<&'static str>,
    typed: &'static [(&'static str, &'static str)],
    /// Each of these is typed instead of the field's good value, and must be rejected.
    mistyped: &'static [(&'static str, &'static str)],
    says: &'static str,
    /// The actions of the entries that it adds to the audit log.
    audit: &'static [&'static str],
    /// Whether the database shows the effect of exactly one submission.
    is_done: fn(&World, &str) -> bool,
    /// Whether Back loads a page on which the form is a new request, as a second replay is.
    is_offered_again: bool,
    /// What the second tab says. `None` if nothing that it shows can be out of date.
    stale: Option<&'static str>,
}

const PLAIN: Form = Form {
    route: "",
    arrange: |_| String::new(),
    page: "/",
    tick: None,
    leads_to_form: None,
    typed: &[],
    mistyped: &[],
    says: "",
    audit: &[],
    is_done: |_, _| false,
    is_offered_again: false,
    stale: Some("Nothing was changed"),
};

const FORMS: &[Form] = &[
    Form {
        route: "/do/messages/redrive",
        arrange: |world| world.finished(CANCEL, "dead"),
        page: "/messages?state=dead",
        tick: Some("[value='{id}']"),
        says: "Redriven: 1.",
        audit: &["redrive"],
        is_done: |world, id| world.has_ended(id, "dead", 2),
        is_offered_again: true,
        ..PLAIN
    },
    Form {
        route: "/do/messages/stop-redrive",
        arrange: |world| {
            let id = world.stage.publish("stopped", "{}");
            world.run(&["messages", "discard", &id]);
            world.run(&["redrive", &id]);
            id
        },
        page: "/confirm/stop-redrive?topic=stopped",
        says: "Stopped: 1.",
        audit: &["stop-redrive"],
        is_done: |world, id| world.has_ended(id, "dead", 0),
        ..PLAIN
    },
    Form {
        route: "/do/messages/retry-now",
        arrange: |world| world.run(&["publish", "verbs", "--delay", "1h", "--payload", SUCCEED]),
        page: "/messages/{id}",
        says: "Due now: 1.",
        audit: &["retry-now"],
        is_done: |world, id| world.has_ended(id, "delivered", 1),
        ..PLAIN
    },
    Form {
        route: "/do/messages/discard",
        arrange: |world| world.stage.publish_lines("unwanted", &["1".into(), "2".into()]).remove(1),
        page: "/messages?topic=unwanted",
        tick: Some("[value='{id}']"),
        leads_to_form: Some("[formaction$='/confirm/discard']"),
        says: "Discarded: 1.",
        audit: &["discard"],
        is_done: |world, id| {
            world.has_ended(id, "dead", 0)
                && world.count("outbox where topic = 'unwanted' and state = 'pending'") == 1
        },
        ..PLAIN
    },
    Form {
        route: "/do/replay",
        arrange: |world| world.finished(SUCCEED, "delivered"),
        page: "/messages?state=delivered",
        tick: Some("[value='{id}']"),
        leads_to_form: Some("[formaction$='/confirm/replay']"),
        says: "Replayed: 1.",
        audit: &["replay"],
        is_done: |world, id| world.has_ended(id, "delivered", 2),
        is_offered_again: true,
        ..PLAIN
    },
    Form {
        route: "/do/repair",
        arrange: |world| world.finished(CANCEL, "dead"),
        page: "/confirm/repair?id={id}",
        typed: &[("payload", SUCCEED)],
        mistyped: &[("payload", "</textarea>{")],
        says: "The payload is corrected",
        audit: &["repair"],
        is_done: |world, id| world.has_ended(id, "delivered", 2),
        ..PLAIN
    },
    Form {
        route: "/do/topics/pause",
        arrange: |world| world.stage.publish("queue", SUCCEED),
        page: "/plugins/queue",
        says: "The topic is paused",
        audit: &["pause"],
        is_done: |world, _| world.is_queue_paused(),
        stale: Some("The topic was already paused."),
        ..PLAIN
    },
    Form {
        route: "/do/topics/resume",
        page: "/plugins/queue",
        says: "The topic is resumed.",
        audit: &["resume"],
        is_done: |world, _| !world.is_queue_paused(),
        stale: Some("The topic was not paused."),
        ..PLAIN
    },
    Form {
        route: "/do/plugins/pause",
        page: "/plugins/queue",
        says: "The plugin is paused",
        audit: &["pause"],
        is_done: |world, _| world.is_queue_paused(),
        stale: Some("The plugin was already paused."),
        ..PLAIN
    },
    Form {
        route: "/do/plugins/resume",
        page: "/plugins/queue",
        says: "The plugin is resumed.",
        audit: &["resume"],
        is_done: |world, _| !world.is_queue_paused(),
        stale: Some("The plugin was not paused."),
        ..PLAIN
    },
    Form {
        route: "/do/keys/skip",
        arrange: |world| {
            let payloads = [CANCEL, CANCEL, SUCCEED].map(String::from);
            let mut ids = world.stage.publish_lines_of_key("queue", "k", &payloads);
            world.stage.wait_until(&ids[0], "dead");
            ids.remove(1)
        },
        page: "/keys?state=blocked",
        tick: Some(".rows [type=checkbox]"),
        leads_to_form: Some("[formaction$='/confirm/skip']"),
        says: "The key is unblocked.",
        audit: &["skip"],
        is_done: |world, second| {
            world.has_ended(second, "dead", 1)
                && world.count(&format!("outbox_keys where head = '{second}'")) == 1
        },
        stale: Some("Nothing was skipped"),
        ..PLAIN
    },
    Form {
        route: "/do/keys/resume-key",
        arrange: |world| {
            world.target.answer(|_| Answer::status(503).header("retry-after", "3600"));
            let id = world.endpoint("throttled");
            world.publish_order("throttled");
            assert!(wait_for(PATIENCE, || world.is_key_paused(&id)));
            world.target.answer(|_| Answer::status(200));
            id
        },
        page: "/keys?state=paused",
        tick: Some(".rows [type=checkbox]"),
        says: "The key is resumed.",
        audit: &["resume-key"],
        is_done: |world, id| !world.is_key_paused(id),
        stale: Some("Nothing was resumed"),
        ..PLAIN
    },
    Form {
        route: "/do/endpoints/add",
        page: "/endpoints",
        typed: &[
            ("tenant", "added "),
            ("url", "https://a.example/"),
            ("header_name", "x-key"),
            ("header_value", "a"),
        ],
        mistyped: &[
            ("tenant", " "),
            ("url", "a.example"),
            ("topics", "a*b"),
            ("header_name", "x key"),
            ("secret", "short"),
        ],
        says: "whsec_",
        audit: &["add-endpoint"],
        is_done: |world, _| world.count("outbox_endpoints where tenant = 'added'") == 1,
        stale: None,
        ..PLAIN
    },
    Form {
        route: "/do/endpoints/update",
        arrange: |world| world.endpoint("edited"),
        page: "/endpoints/{id}",
        leads_to_form: Some("[href*='/confirm/endpoints/update']"),
        typed: &[("url", "https://b.example/")],
        mistyped: &[("url", "b.example"), ("header_name", "x: y")],
        says: "The endpoint is updated.",
        audit: &["update-endpoint"],
        is_done: |world, id| world.endpoint_has(id, "url = 'https://b.example/' and revision = 2"),
        ..PLAIN
    },
    Form {
        route: "/do/endpoints/configure",
        arrange: |world| world.endpoint("configured"),
        page: "/endpoints/{id}",
        leads_to_form: Some("[href*='/confirm/endpoints/configure']"),
        typed: &[("filter", r#"{"payload.region": ["eu"]}"#), ("format", "standard")],
        mistyped: &[
            ("filter", "region=eu"),
            ("filter", r#"{"region": "eu"}"#),
            ("format", "teams"),
        ],
        says: "The endpoint is updated.",
        audit: &["update-endpoint"],
        is_done: |world, id| {
            world.endpoint_has(id, "config ->> 'format' = 'standard' and revision = 2")
        },
        ..PLAIN
    },
    Form {
        route: "/do/endpoints/rotate",
        arrange: |world| {
            let id = world.endpoint("rotated");
            let known =
                format!("update outbox_endpoints set secret = 'first-secret' where id = '{id}'");
            outboxd_test_support::sql::execute(&world.stage.database, &known);
            id
        },
        page: "/endpoints/{id}",
        leads_to_form: Some("[href*='/confirm/endpoints/rotate']"),
        mistyped: &[("grace", "a day"), ("grace", "99d"), ("secret", "first-secret")],
        says: "whsec_",
        audit: &["rotate-endpoint"],
        is_done: |world, id| world.endpoint_has(id, "previous_secret = 'first-secret'"),
        is_offered_again: true,
        ..PLAIN
    },
    Form {
        route: "/do/endpoints/disable",
        arrange: |world| world.endpoint("disabled"),
        page: "/endpoints/{id}",
        says: "The endpoint is disabled.",
        audit: &["disable-endpoint"],
        is_done: |world, id| world.endpoint_has(id, "state = 'disabled'"),
        ..PLAIN
    },
    Form {
        route: "/do/endpoints/enable",
        arrange: |world| world.disabled_endpoint("enabled"),
        page: "/endpoints/{id}",
        says: "The endpoint is enabled.",
        audit: &["enable-endpoint"],
        is_done: |world, id| world.endpoint_has(id, "state = 'enabled'"),
        ..PLAIN
    },
    Form {
        route: "/do/endpoints/resend",
        arrange: |world| {
            let id = world.disabled_endpoint("missed");
            world.publish_order("missed");
            world.wait_for_webhook(&id, "dead");
            id
        },
        page: "/endpoints/{id}",
        says: "Messages to resend: 1.",
        audit: &["enable-endpoint", "replay"],
        is_done: |world, _| world.requests_to("missed") == 1,
        ..PLAIN
    },
    Form {
        route: "/do/endpoints/resend-one",
        arrange: |world| {
            let id = world.endpoint("resent");
            world.publish_order("resent");
            world.wait_for_webhook(&id, "delivered");
            id
        },
        page: "/endpoints/{id}",
        says: "The webhook will be sent again.",
        audit: &["replay"],
        is_done: |world, id| {
            world.requests_to("resent") == 2 && world.webhooks(id, "delivered") == 1
        },
        is_offered_again: true,
        ..PLAIN
    },
    Form {
        route: "/do/endpoints/test",
        arrange: |world| world.endpoint("tested"),
        page: "/endpoints/{id}",
        says: "The test event is published.",
        audit: &["test-endpoint"],
        is_done: |world, _| world.requests_to("tested") == 1,
        is_offered_again: true,
        stale: None,
        ..PLAIN
    },
    Form {
        route: "/do/endpoints/delete",
        arrange: |world| world.endpoint("deleted"),
        page: "/endpoints/{id}",
        leads_to_form: Some("[href*='/confirm/endpoints/delete']"),
        says: "The endpoint is deleted.",
        audit: &["delete-endpoint"],
        is_done: |world, _| world.count("outbox_endpoints where tenant = 'deleted'") == 0,
        ..PLAIN
    },
];

pub struct World {
    pub stage: Stage,
    pub target: Receiver,
}

impl World {
    pub fn new(stage: Stage) -> World {
        stage.install_verbs("");
        stage.install("queue", &guests::guest("verbs"), "topics = ['queue']\nordered = true");
        std::fs::write(stage.plugins().join("hooks.toml"), HOOKS).expect("written");
        World { stage, target: Receiver::start() }
    }

    pub fn run(&self, args: &[&str]) -> String {
        self.stage.outboxd(args).ok().trim().into()
    }

    pub fn finished(&self, payload: &str, state: &str) -> String {
        let id = self.stage.publish("verbs", payload);
        self.stage.wait_until(&id, state);
        id
    }

    pub fn endpoint(&self, tenant: &str) -> String {
        let added = self.run(&[
            "endpoints",
            "add",
            tenant,
            &self.target.url(&format!("/{tenant}")),
            "--json",
        ]);
        let added: serde_json::Value = serde_json::from_str(&added).expect("JSON");
        added["id"].as_str().expect("an ID").into()
    }

    fn disabled_endpoint(&self, tenant: &str) -> String {
        let id = self.endpoint(tenant);
        self.run(&["endpoints", "disable", &id]);
        id
    }

    pub fn publish_order(&self, tenant: &str) {
        self.run(&[
            "publish",
            "orders.paid",
            "--header",
            &format!("tenant={tenant}"),
            "--payload",
            "{}",
        ]);
    }

    fn count(&self, rows: &str) -> i64 {
        number(&self.stage.database, &format!("select count(*) from {rows}"))
    }

    fn has_ended(&self, id: &str, state: &str, attempts: usize) -> bool {
        let message = self.stage.show(id);
        // A message that was claimed behind a failure is released without a call.
        let history = message["history"].as_array().into_iter().flatten();
        let calls = history.filter(|entry| entry["result"] != "released");
        message["state"] == state && calls.count() == attempts
    }

    fn is_queue_paused(&self) -> bool {
        self.count("outbox_control where topic = 'queue' and paused_at is not null") == 1
    }

    fn is_key_paused(&self, key: &str) -> bool {
        self.run(&["keys", "--state", "paused", "--json"]).contains(key)
    }

    fn endpoint_has(&self, id: &str, condition: &str) -> bool {
        self.count(&format!("outbox_endpoints where id = '{id}' and {condition}")) == 1
    }

    fn webhooks(&self, endpoint: &str, state: &str) -> i64 {
        self.count(&format!("outbox where key = '{endpoint}' and state = '{state}'"))
    }

    fn wait_for_webhook(&self, endpoint: &str, state: &str) {
        assert!(wait_for(PATIENCE, || self.webhooks(endpoint, state) == 1), "no {state} webhook");
    }

    fn requests_to(&self, tenant: &str) -> usize {
        self.target.received().iter().filter(|request| request.path == format!("/{tenant}")).count()
    }

    /// Counts the audit log's entries that changed something: all, and those of each action.
    fn audited(&self, actions: &[&str]) -> (i64, Vec<i64>) {
        let entries = "outbox_interventions where changed > 0 and via = 'page'";
        let of_action = |action| self.count(&format!("{entries} and action = '{action}'"));
        (self.count(entries), actions.iter().map(of_action).collect())
    }
}

impl Form {
    fn button(&self) -> String {
        let route = self.route;
        format!("[formaction$='{route}'], [action$='{route}'] button:not([formaction])")
    }

    /// Opens the form, and fills it in.
    fn open(&self, browser: &mut Browser, site: &str, id: &str) {
        let fill = |text: &str| text.replace("{id}", id);
        // A relay counts messages and notices another's pause only every few seconds.
        let first = self.tick.or(self.leads_to_form).map_or(self.button(), fill);
        let is_ready = wait_for(PATIENCE, || {
            browser.open(&format!("{site}{}", fill(self.page)));
            has(browser, &first)
        });
        assert!(is_ready, "{}: no {first} in {}", self.route, browser.text());
        if let Some(css) = self.tick {
            browser.evaluate(&format!("document.querySelector({}).click()", json!(fill(css))));
        }
        if let Some(css) = self.leads_to_form {
            browser.press(css);
        }
        for (name, value) in self.typed {
            browser.evaluate(&format!("{}.value = {}", field(name), json!(value)));
        }
    }

    fn check(&self, world: &World, balancer: &LoadBalancer, [tab, second_tab]: &mut [Browser; 2]) {
        let route = self.route;
        let button = self.button();
        let id = (self.arrange)(world);
        let before = world.audited(self.audit);
        let once =
            (before.0 + self.audit.len() as i64, before.1.iter().map(|count| count + 1).collect());
        let assert_says = |browser: &mut Browser, text: &str, step: &str| {
            assert!(browser.text().contains(text), "{route}, {step}: {}", browser.text());
        };
        let assert_done_once = |step: &str| {
            assert!(wait_for(PATIENCE, || (self.is_done)(world, &id)), "{route}, {step}");
            assert_eq!(world.audited(self.audit), once, "{route}, {step}");
        };

        for (name, value) in self.mistyped {
            self.open(tab, &balancer.site, &id);
            tab.evaluate(&format!("{}.value = {}", field(name), json!(value)));
            tab.press(&button);
            assert!(
                has(tab, &format!("[name={name}] + .mistake")),
                "{route}, {name}: {}",
                tab.text()
            );
            let others = self.typed.iter().filter(|(other, _)| other != name);
            for (name, value) in others.chain([&(*name, *value)]) {
                assert_eq!(tab.evaluate(&format!("{}.value", field(name))), *value, "{route}");
            }
            assert_eq!(world.audited(self.audit), before, "{route}, {name}");
        }

        self.open(second_tab, &balancer.site, &id);
        self.open(tab, &balancer.site, &id);
        balancer.double_click(tab, &button);
        assert_says(tab, self.says, "double click");
        assert_says(tab, "took effect only the first time", "double click");
        assert_done_once("double click");

        tab.navigate_by(|tab| drop(tab.call("Page.reload", json!({}))));
        assert_says(tab, self.says, "reload");
        assert_done_once("reload");

        tab.back();
        if !self.is_offered_again && has(tab, &format!(":is({button}):enabled")) {
            tab.press(&button);
        }
        assert_done_once("Back");

        second_tab.press(&button);
        match self.stale {
            Some(text) => {
                assert_says(second_tab, text, "second tab");
                assert_done_once("second tab");
            }
            None => assert_eq!(world.audited(&[]).0, once.0 + 1, "{route} in a second tab"),
        }
    }
}

pub fn has(browser: &mut Browser, css: &str) -> bool {
    browser.evaluate(&format!("document.querySelector({}) !== null", json!(css))) == true
}

fn field(name: &str) -> String {
    format!("document.querySelector('[method=post] [name={name}]')")
}

fn without_script(mut browser: Browser) -> Browser {
    browser.call("Network.enable", json!({}));
    browser.call("Network.setBlockedURLs", json!({ "urls": ["*/page.js"] }));
    browser
}

fn every_form_takes_effect_once(stage: Stage, tab: Browser) {
    let world = World::new(stage);
    let relays = [(); 2].map(|()| relay(&world.stage).0);
    let balancer = LoadBalancer::start(relays.each_ref().map(|relay| relay.admin()));
    // Like a tab in the background, the second one doesn't refresh itself.
    let mut tabs = [tab, without_script(Browser::start())];
    let only = std::env::var("OUTBOXD_FORMS").unwrap_or_default();
    for form in FORMS.iter().filter(|form| only.split(',').any(|part| form.route.contains(part))) {
        form.check(&world, &balancer, &mut tabs);
    }
}

#[test]
fn every_form_takes_effect_once_on_sqlite() {
    every_form_takes_effect_once(Stage::sqlite(), Browser::start());
}

#[test]
fn every_form_takes_effect_once_without_script_on_postgres() {
    every_form_takes_effect_once(Stage::postgres(), without_script(Browser::start()));
}

#[test]
fn the_table_has_every_route_that_changes_something() {
    let router = include_str!("../../host/admin/src/ui/mod.rs");
    let routes =
        router.split(".route(").skip(1).map(|route| route.split_once(',').expect("a path"));
    let posts = routes
        .filter(|(_, handler)| handler.trim().starts_with("action(") || handler.contains("post("));
    // These only ask a question, or make a dry run.
    let harmless = ["/try", "/confirm/{action}", "/confirm/replay", "/confirm/skip"];

    let paths = BTreeSet::from_iter(posts.map(|(path, _)| path.trim().trim_matches('"')));

    assert_eq!(paths, FORMS.iter().map(|form| form.route).chain(harmless).collect());
}
