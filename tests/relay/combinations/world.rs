//! Performs a scenario's steps on an outbox with running relays, and records what was published,
//! cancelled, resent and received. `check.rs` examines that record afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::{Duration, Instant};

use outboxd_client::{NewMessage, Outbox, OutboxDatabase, PublishError, ReplaceKey};
use outboxd_fakes::Unaudited as _;
use outboxd_store::{
    MessageDetail, MessageFilter, NewEndpoint, Notify, Store, StoreOptions, new_endpoint_secret,
};
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::stage::{PATIENCE, RelayProcess, Stage};
use outboxd_test_support::{sql, wait_for};
use serde_json::{Value, json};
use sqlx::Connection;
use tokio::runtime::Runtime;
use uuid::Uuid;

use super::scenario::{Handler, Order, Plugin, Setup, Step, type_of, types_of_endpoint};

const BATCHES: &str = "import { jsonOf, post, setting } from 'outboxd';
export function handleBatch(messages) {
  const response = post(setting('url'), messages.map((message) => ({ ...jsonOf(message), id: message.id })));
  if (response.status !== 200) throw new Error(`status ${response.status}`);
}";
const FOLLOW_UPS: &str = "import { jsonOf, post, publish, setting } from 'outboxd';
export function handle(message) {
  const response = post(setting('url'), [{ ...jsonOf(message), id: message.id }]);
  if (response.status !== 200) throw new Error(`status ${response.status}`);
  publish('receipts', { event: jsonOf(message).event });
}";
const LEASE: Duration = Duration::from_secs(2);

/// A message that a producer published. Its payload contains its index in `World::events`.
#[derive(Debug)]
pub struct Event {
    pub key: String,
    /// `None` if it was rolled back.
    pub id: Option<Uuid>,
    pub is_poison: bool,
    pub expires: bool,
    pub has_max_wait: bool,
    pub cancellations: Vec<Cancellation>,
}

/// A cancel or a replace that covered an event.
#[derive(Debug)]
pub struct Cancellation {
    pub at: Instant,
    pub is_replace: bool,
    pub had_call_in_flight: bool,
}

/// One event in one request.
#[derive(Clone, Debug)]
pub struct Arrival {
    pub recipient: String,
    /// `None` for a tick.
    pub event: Option<usize>,
    pub payload: Value,
    pub id: String,
    pub at: Instant,
    pub is_accepted: bool,
}

#[derive(Default)]
struct Targets {
    failing: BTreeSet<String>,
    lagging: BTreeSet<String>,
    arrivals: Vec<Arrival>,
}

pub struct World {
    pub setup: Setup,
    pub events: Vec<Event>,
    /// When an operator started to send finished messages again, and whether delivered ones were
    /// among them.
    pub resends: Vec<(Instant, bool)>,
    /// When each redrive ran.
    pub redrives: Vec<Range<Instant>>,
    pub has_frozen: bool,
    pub has_purged: bool,
    pub has_had_canary: bool,
    endpoints: BTreeMap<String, String>,
    paused: BTreeSet<String>,
    versions: u32,
    journal: Vec<(Instant, String)>,
    targets: Arc<Mutex<Targets>>,
    relays: Vec<RelayProcess>,
    receiver: Receiver,
    store: Store,
    runtime: Runtime,
    stage: Stage,
}

enum Write<'a> {
    Publish(NewMessage),
    RollBack(NewMessage),
    Replace(ReplaceKey, NewMessage),
    Cancel(&'a str, &'a str),
    CancelId(Uuid),
}

impl World {
    pub fn start(stage: Stage, setup: &Setup) -> World {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let options = StoreOptions {
            url: stage.database.clone(),
            notify: Notify::PollOnly,
            ..StoreOptions::default()
        };
        let store = runtime.block_on(Store::connect(&options)).unwrap();
        stage.configure(if setup.deletes_delivered {
            "[retention]\ndelivered = \"0s\""
        } else {
            ""
        });
        if setup.is_disturbed {
            stage.lease(&format!("{}s", LEASE.as_secs()));
        }
        let receiver = Receiver::start();
        let targets = Arc::<Mutex<Targets>>::default();
        respond(&receiver, targets.clone());
        let mut world = World {
            setup: setup.clone(),
            events: Vec::new(),
            resends: Vec::new(),
            redrives: Vec::new(),
            has_frozen: false,
            has_purged: false,
            has_had_canary: false,
            endpoints: BTreeMap::new(),
            paused: BTreeSet::new(),
            versions: 0,
            journal: Vec::new(),
            targets,
            relays: Vec::new(),
            receiver,
            store,
            runtime,
            stage,
        };
        for plugin in &setup.plugins {
            world.install(plugin, false);
            if plugin.handler == Handler::Endpoints {
                plugin.recipients().into_iter().for_each(|recipient| world.add_endpoint(recipient));
            }
        }
        world.write(
            "receipts.toml",
            &format!("component = \"builtin:webhook\"\n{}", world.sends_to("receipts")),
        );
        world.write(
            "ticks.toml",
            &format!(
                "component = \"builtin:webhook\"\nschedule.cron = \"* * * * * *\"\n{}",
                world.sends_to("ticks")
            ),
        );
        setup.broken_manifest.into_iter().for_each(|text| world.write("shop.toml", text));
        world.relays = (0..setup.relays).map(|_| world.stage.relay()).collect();
        world
    }

    fn write(&self, file: &str, text: &str) {
        let draft = self.stage.path().join("draft");
        std::fs::write(&draft, text).unwrap();
        std::fs::rename(draft, self.stage.plugins().join(file)).unwrap();
    }

    fn sends_to(&self, recipient: &str) -> String {
        format!(
            "grants.hosts = [\"http://127.0.0.1:*\"]\nsettings.url = {:?}\n",
            self.receiver.url(&format!("/{recipient}"))
        )
    }

    fn install(&mut self, plugin: &Plugin, canary: bool) {
        let webhook = "component = \"builtin:webhook\"\n";
        let sends = self.sends_to(plugin.name);
        let (source, handler) = match plugin.handler {
            Handler::Webhook => (None, format!("{webhook}{sends}")),
            Handler::Batches => {
                (Some(BATCHES), format!("{sends}batch = {{ count = 3, wait = \"250ms\" }}\n"))
            }
            Handler::FollowUps => {
                (Some(FOLLOW_UPS), format!("{sends}grants.publish = [\"receipts\"]\n"))
            }
            Handler::Endpoints => (
                None,
                format!(
                    "{webhook}endpoints.tenant = \"{{header.tenant}}\"\ngrants.hosts = [\"http://127.0.0.1:*\"]\n"
                ),
            ),
        };
        let order = match plugin.order {
            Order::None => "",
            Order::Block => "ordered = true\norder_per_topic = true\non_dead = \"block\"",
            Order::Skip => "ordered = true\norder_per_topic = true\non_dead = \"skip\"",
            Order::PerKey => "limits.per_key = 2",
        };
        self.versions += 1;
        self.has_had_canary |= canary;
        let verb = if plugin.subscribes { "subscribe" } else { "topics" };
        let pattern = self.setup.pattern;
        let rollout = if canary { "rollout = { canary = 0.5, calls = 5 }" } else { "" };
        let version = format!("limits.deadline = \"{}ms\"", 10_000 + self.versions);
        let options = [
            self.setup.has_types.then(|| "event_type = \"{header.type}\"\n".into()),
            plugin.types.map(|types| format!("subscribe_types = {types:?}\n")),
            plugin.at_most_once.then(|| "retry.at_most_once = true\n".into()),
        ];
        let options = String::from_iter(options.into_iter().flatten());
        self.write(
            &format!("{}.toml", plugin.name),
            &format!("{verb} = [{pattern:?}]\n{handler}{order}\n{rollout}\n{version}\n{options}"),
        );
        source.into_iter().for_each(|source| self.write(&format!("{}.js", plugin.name), source));
    }

    fn add_endpoint(&mut self, recipient: String) {
        let url = self.receiver.url(&format!("/{recipient}"));
        let patterns = if self.setup.has_types {
            types_of_endpoint(&recipient)
        } else {
            &[self.setup.pattern]
        };
        let topics = patterns.iter().map(|pattern| pattern.to_string()).collect();
        let new = NewEndpoint {
            tenant: "acme".into(),
            url,
            topics,
            headers: BTreeMap::new(),
            secret: new_endpoint_secret(),
            config: None,
        };
        self.endpoints
            .insert(recipient, self.runtime.block_on(self.store.admin.add_endpoint(&new)).unwrap());
    }

    pub fn perform(&mut self, step: &Step) {
        self.journal
            .push((Instant::now(), format!("{step:?}, with {} events before", self.events.len())));
        let topic = self.setup.topic;
        match step {
            Step::Publish { key, expires } => {
                let message = self.next_event(key, |event| event.expires = *expires);
                self.publish(Write::Publish(if *expires {
                    message.expires(Duration::from_millis(300))
                } else {
                    message
                }));
            }
            Step::RollBack => {
                let message = self.next_event("k1", |_| {});
                self.publish(Write::RollBack(message));
            }
            Step::Poison => {
                let message = self
                    .next_event(&format!("p{}", self.events.len()), |event| event.is_poison = true);
                self.publish(Write::Publish(message));
            }
            Step::Replace { key, delay_ms, max_wait_ms } => {
                let earlier = self.events.len();
                let message =
                    self.next_event(key, |event| event.has_max_wait = max_wait_ms.is_some());
                let replace_key = max_wait_ms
                    .map(Duration::from_millis)
                    .into_iter()
                    .fold(ReplaceKey::new(*key), ReplaceKey::max_wait);
                self.publish(Write::Replace(
                    replace_key,
                    message.delay(Duration::from_millis(*delay_ms)),
                ));
                let in_flight = sql::number(
                    &self.stage.database,
                    "select count(*) from outbox where state = 'processing'",
                );
                self.record_cancellation(true, in_flight > 0, |number, event| {
                    number < earlier && event.key == *key
                });
            }
            Step::Cancel { key } => {
                let (_, in_flight) = self.transact(&Write::Cancel(topic, key));
                self.record_cancellation(false, in_flight > 0, |_, event| event.key == *key);
            }
            Step::CancelId { back } => {
                let Some(id) = self.events.iter().rev().nth(*back).and_then(|event| event.id)
                else {
                    return;
                };
                let (_, in_flight) = self.transact(&Write::CancelId(id));
                self.record_cancellation(false, in_flight > 0, |_, event| event.id == Some(id));
            }
            Step::Redrive => {
                let started = Instant::now();
                self.resend(false, &["redrive", "--all"]);
                self.redrives.push(started..Instant::now());
            }
            Step::Replay { recipient, missed } => self.replay(recipient, *missed),
            Step::TogglePause { plugin } => {
                let paused = match &self.setup.plugins[*plugin] {
                    Plugin { handler: Handler::Endpoints, name, .. }
                        if self.events.len().is_multiple_of(2) =>
                    {
                        format!("{name}/@endpoints")
                    }
                    Plugin { subscribes: true, name, .. } => format!("{name}/{topic}"),
                    _ => topic.into(),
                };
                let verb = if self.paused.remove(&paused) { "resume" } else { "pause" };
                self.stage.outboxd(&[verb, &paused]).ok();
                self.paused.extend((verb == "pause").then_some(paused));
            }
            Step::Purge => {
                self.stage.outboxd(&["purge", "--older-than", "0s"]).ok();
                self.has_purged = true;
            }
            Step::Reload { plugin, canary } => {
                self.install(&self.setup.plugins[*plugin].clone(), *canary)
            }
            Step::SetTarget { recipient, fails, lags } => {
                let Targets { failing, lagging, .. } = &mut *self.targets.lock().unwrap();
                for (set, is_member) in [(failing, fails), (lagging, lags)] {
                    set.remove(recipient);
                    set.extend(is_member.then(|| recipient.clone()));
                }
            }
            Step::KillRelay => {
                self.relays.remove(0).kill();
                self.relays.push(self.stage.relay());
            }
            Step::RestartRelay => {
                self.relays.remove(0).terminate();
                self.relays.push(self.stage.relay());
            }
            Step::FreezeRelay => {
                self.has_frozen = true;
                self.relays[0].signal(outboxd_test_support::process::SIGSTOP);
                sleep(LEASE + LEASE / 4);
                self.relays[0].signal(outboxd_test_support::process::SIGCONT);
            }
            Step::Wait { ms } => sleep(Duration::from_millis(*ms)),
        }
    }

    fn next_event(&mut self, key: &str, adjust: impl FnOnce(&mut Event)) -> NewMessage {
        let mut event = Event {
            key: key.into(),
            id: None,
            is_poison: false,
            expires: false,
            has_max_wait: false,
            cancellations: vec![],
        };
        adjust(&mut event);
        let payload = json!({ "event": self.events.len(), "poison": event.is_poison });
        let event_type = type_of(self.events.len());
        self.events.push(event);
        NewMessage::new(self.setup.topic, &payload)
            .key(key)
            .header("tenant", "acme")
            .header("type", event_type)
    }

    fn publish(&mut self, write: Write) {
        let (id, _) = self.transact(&write);
        self.events.last_mut().unwrap().id = id;
    }

    fn record_cancellation(
        &mut self,
        is_replace: bool,
        had_call_in_flight: bool,
        covers: impl Fn(usize, &Event) -> bool,
    ) {
        for (_, event) in
            self.events.iter_mut().enumerate().filter(|(number, event)| covers(*number, event))
        {
            event.cancellations.push(Cancellation {
                at: Instant::now(),
                is_replace,
                had_call_in_flight,
            });
        }
    }

    /// Starts over after a deadlock, as the manual tells producers to.
    fn transact(&self, write: &Write) -> (Option<Uuid>, u64) {
        let url = &self.stage.database;
        let attempt = || match url.split(':').next() {
            Some("sqlite") => self.runtime.block_on(transact::<sqlx::Sqlite>(url, write)),
            Some("mysql") => self.runtime.block_on(transact::<sqlx::MySql>(url, write)),
            _ => self.runtime.block_on(transact::<sqlx::Postgres>(url, write)),
        };
        let is_deadlock = |result: &Result<_, PublishError>| {
            result.as_ref().is_err_and(|error| error.to_string().contains("eadlock"))
        };
        std::iter::repeat_with(attempt)
            .take(5)
            .find(|result| !is_deadlock(result))
            .expect("one try has no deadlock")
            .unwrap()
    }

    fn replay(&mut self, recipient: &str, missed: bool) {
        let (plugin, _) = self.setup.recipients().find(|(_, name)| name == recipient).unwrap();
        let endpoint = self.endpoints.get(recipient).cloned();
        let mut args = match &endpoint {
            Some(id) => vec!["replay", "--endpoint", id],
            None if plugin.subscribes => vec!["replay", "--subscriber", recipient],
            None => return self.resend(true, &["replay", "--topic", self.setup.topic]),
        };
        args.push(if missed { "--missed" } else { "--all" });
        self.resend(!missed, &args);
    }

    fn resend(&mut self, repeats_deliveries: bool, args: &[&str]) {
        self.resends.push((Instant::now(), repeats_deliveries));
        self.stage.outboxd(&[args, &["--rate", "1000/s"]].concat()).ok();
    }

    /// Repairs the targets, resumes and redrives, and waits until only the copies for the broken
    /// plugin are left.
    pub fn finish(&mut self) -> Result<(), String> {
        self.journal.push((Instant::now(), "finish".into()));
        let mut targets = self.targets.lock().unwrap();
        (targets.failing, targets.lagging) = Default::default();
        drop(targets);
        std::mem::take(&mut self.paused)
            .iter()
            .for_each(|topic| drop(self.stage.outboxd(&["resume", topic]).ok()));
        let has_ended = wait_for(PATIENCE, || {
            // Only a redrive by ID includes those whose expiry has passed since. It fails if one is
            // cancelled meanwhile.
            let failed = self.rows().into_iter().filter(|row| {
                let is_poison =
                    row.payload.as_ref().is_some_and(|payload| payload.contains("\"poison\":true"));
                row.summary.state == "dead"
                    && !is_poison
                    && row.summary.reason.as_deref() != Some("expired")
            });
            let failed = Vec::from_iter(failed.map(|row| row.summary.id));
            if !failed.is_empty() {
                let started = Instant::now();
                self.resends.push((started, false));
                self.stage.outboxd(&Vec::from_iter(
                    ["redrive"].into_iter().chain(failed.iter().map(String::as_str)),
                ));
                self.redrives.push(started..Instant::now());
            }
            let waiting = format!(
                "select count(*) from outbox where topic not in ('ticks', 'shop/{}') and state <> 'delivered'
                    and (state <> 'dead' or (reason <> 'expired' and cast(payload as char(100)) not like '%true%'))",
                self.setup.topic
            );
            // Copies for the broken plugin never get the attempt that a maximum wait grants them,
            // so their `spared` records stay.
            let key = if self.stage.database.starts_with("mysql") { "`key`" } else { "key" };
            let records = format!(
                "select count(*) from outbox_control where topic <> '' and {key} not like '% spared'"
            );
            [records, waiting].iter().all(|count| sql::number(&self.stage.database, count) == 0)
        });
        if has_ended {
            Ok(())
        } else {
            Err("guarantee 5: messages or cancellations are left".into())
        }
    }

    fn is_for_broken_plugin(&self, row: &MessageDetail) -> bool {
        row.summary.topic == format!("shop/{}", self.setup.topic)
    }

    pub fn rows(&self) -> Vec<MessageDetail> {
        self.runtime.block_on(async {
            let mut rows = Vec::new();
            for listed in
                self.store.admin.list(&MessageFilter::default(), None, 2000).await.unwrap()
            {
                rows.extend(
                    self.store
                        .admin
                        .show(outboxd_core::MessageId(listed.id.parse().unwrap()))
                        .await
                        .unwrap(),
                );
            }
            rows
        })
    }

    pub fn arrivals(&self) -> Vec<Arrival> {
        self.targets.lock().unwrap().arrivals.clone()
    }

    /// The operations and requests in their order, the rows that are not delivered, and the end of
    /// the relays' logs.
    pub fn describe(&self) -> String {
        let arrivals = self.arrivals().into_iter().filter_map(|one| {
            Some((
                one.at,
                format!(
                    "    {} got {}: {}",
                    one.recipient,
                    one.event?,
                    if one.is_accepted { 200 } else { 500 }
                ),
            ))
        });
        let mut lines: Vec<_> = self.journal.iter().cloned().chain(arrivals).collect();
        lines.sort();
        let timeline = lines
            .iter()
            .map(|(at, line)| format!("{:>6} ms {line}", (*at - lines[0].0).as_millis()));
        let rows = self
            .rows()
            .into_iter()
            .filter(|row| row.summary.state != "delivered" && !self.is_for_broken_plugin(row));
        let rows = rows.map(|row| format!("{:?} {:?}", row.payload, row.summary));
        let logs = self
            .relays
            .iter()
            .flat_map(|relay| Vec::from_iter(relay.log().lines().rev().take(8).map(str::to_owned)));
        timeline.chain(rows).chain(logs).collect::<Vec<_>>().join("\n")
    }
}

/// Returns the ID of a committed message, and the number of messages in flight that a cancel found.
async fn transact<DB: OutboxDatabase>(
    url: &str,
    write: &Write<'_>,
) -> Result<(Option<Uuid>, u64), PublishError> {
    let mut connection = DB::Connection::connect(url).await?;
    let outbox = Outbox::default();
    let mut open = connection.begin().await?;
    let result = match write {
        Write::Publish(message) => {
            (Some(outboxd_client::publish(&mut open, &outbox, message.clone()).await?.id), 0)
        }
        Write::RollBack(message) => {
            outboxd_client::publish(&mut open, &outbox, message.clone()).await?;
            open.rollback().await?;
            return Ok((None, 0));
        }
        Write::Replace(key, message) => (
            Some(
                outboxd_client::replace(&mut open, &outbox, key.clone(), message.clone()).await?.id,
            ),
            0,
        ),
        Write::Cancel(topic, key) => {
            (None, outboxd_client::cancel(&mut open, &outbox, topic, key).await?.in_flight)
        }
        Write::CancelId(id) => {
            (None, outboxd_client::cancel_id(&mut open, &outbox, *id).await?.in_flight)
        }
    };
    open.commit().await?;
    // MySQL may hang up before TLS has been shut down.
    let _ = connection.close().await;
    Ok(result)
}

fn respond(receiver: &Receiver, targets: Arc<Mutex<Targets>>) {
    receiver.answer(move |request| {
        let recipient = request.path.trim_start_matches('/');
        let mut targets = targets.lock().unwrap();
        let payloads = request.json().as_array().cloned().unwrap_or_else(|| vec![request.json()]);
        let is_accepted = !targets.failing.contains(recipient)
            && payloads.iter().all(|payload| payload["poison"] != true);
        for payload in payloads {
            let id = payload["id"].as_str().unwrap_or_else(|| request.id()).to_owned();
            let event = payload["event"].as_u64().map(|number| number as usize);
            targets.arrivals.push(Arrival {
                recipient: recipient.into(),
                event,
                payload,
                id,
                at: request.at,
                is_accepted,
            });
        }
        let lag = Duration::from_millis(if targets.lagging.contains(recipient) { 200 } else { 0 });
        Answer::status(if is_accepted { 200 } else { 500 }).after(lag)
    });
}
