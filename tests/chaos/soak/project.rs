//! The configuration, plugins and targets of the soak test.

use std::fs;
use std::time::Duration;

use outboxd_test_support::postgres::TestPostgres;
use outboxd_test_support::proxy::{Behavior, Proxy};
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::sql::execute;
use outboxd_test_support::stage::{RelayProcess, Stage};

use super::checker::{SLOW_CALL, is_slow};
use super::quota::MeteredTarget;

pub const TENANTS: usize = 9;
pub const TICK: Duration = Duration::from_secs(5);

pub const HANDLER: &str = "import { jsonOf, type Message, setting } from 'outboxd';

export async function handle(message: Message): Promise<void> {
  const order = jsonOf(message);
  if (order.bad) order.customer.name.trim();
  const response = await fetch(setting('url'), { method: 'POST', body: JSON.stringify(order) });
  if (!response.ok) throw new Error(`HTTP ${response.status}`);
}
";
/// Loads, and then throws for every message.
pub const BROKEN_HANDLER: &str = "export function handle(message) { message.order.id; }\n";

const LOOPBACK: &str =
    "grants = { hosts = ['http://127.0.0.1:*'], private_networks = ['127.0.0.0/8'] }";

pub struct Project {
    pub stage: Stage,
    pub steady: Receiver,
    /// The target that has an outage.
    pub unsteady: Receiver,
    pub metered: MeteredTarget,
    /// Between the relays and their database.
    _network: Proxy,
}

impl Project {
    pub fn new() -> Project {
        let stage = Stage::postgres();
        let network = Proxy::for_postgres(TestPostgres::shared().socket_folder());
        network.behave(Behavior::Delay(Duration::from_millis(2)));
        let database = network
            .postgres_url(stage.database.split(['/', '?']).nth(3).expect("the database's name"));
        let project = Project {
            stage,
            steady: receiver(),
            unsteady: receiver(),
            metered: MeteredTarget::start(),
            _network: network,
        };
        let Project { stage, steady, unsteady, metered, .. } = &project;
        let config = format!(
            "database = {database:?}\nplugins = 'plugins'\nadmin = '127.0.0.1:0'\n\
             endpoint_keys = []\nsandbox.private_networks = ['127.0.0.0/8']\n"
        );
        fs::write(stage.config(), config).expect("written");

        let sender = |topic: &str, target: &Receiver| {
            format!(
                "topics = [{topic:?}]\nsettings.url = {:?}\n{LOOPBACK}\n",
                target.url(&format!("/{topic}"))
            )
        };
        let webhook = |rest: &str| format!("component = 'builtin:webhook'\n{rest}");
        let schedule = format!("schedule.cron = '*/{} * * * * *'\n", TICK.as_secs());
        let endpoints = "subscribe = ['events']\nendpoints.tenant = '{header.tenant}'\n\
             grants.endpoints.hosts = ['http://127.0.0.1:*']\n";
        project.write("hooks.toml", &webhook(&sender("hooks", steady)));
        project.write("partner.toml", &webhook(&sender("partner", unsteady)));
        project.write("metered.toml", &webhook(&sender("metered", &metered.receiver)));
        project.write(
            "reports.toml",
            &webhook(&(sender("reports", steady) + "limits.deadline = '90s'\n")),
        );
        project.write("ticks.toml", &webhook(&(sender("ticks", steady) + &schedule)));
        project.write("customers.toml", &webhook(endpoints));
        project.write("orders.toml", &sender("orders", steady));
        project.deploy(HANDLER);
        for tenant in 0..TENANTS {
            let add = format!(
                "select outbox_endpoint_add('tenant-{tenant}', '{}', '{{events}}')",
                steady.url("/events")
            );
            execute(&stage.database, &add);
        }
        project
    }

    pub fn deploy(&self, handler: &str) {
        self.write("orders.ts", handler);
    }

    /// Returns once the relay has loaded the plugins.
    pub fn start_relay(&self) -> RelayProcess {
        let relay = self.stage.relay();
        relay.wait_for_log("delivering from");
        relay.wait_for_log("plugin orders");
        relay
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.stage.plugins().join(name), text).expect("written");
    }
}

/// Takes 50 ms, except for slow reports, and fails on bad payloads in the way that causes the most
/// retries.
fn receiver() -> Receiver {
    let receiver = Receiver::start();
    receiver.answer(|request| {
        let payload = request.json();
        let is_slow = request.path == "/reports"
            && payload["number"].as_u64().is_some_and(|number| is_slow(number as usize));
        let call = if is_slow { SLOW_CALL } else { Duration::from_millis(50) };
        Answer::status(if payload["bad"] == true { 500 } else { 200 }).after(call)
    });
    receiver
}
