//! Healthy targets that take time, and the plugins that send to them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use outboxd_brokers::Protocol;
use outboxd_test_support::daemon::Daemon;
use outboxd_test_support::proxy::{Behavior, Proxy};
use outboxd_test_support::receiver::{Answer, Receiver};
use outboxd_test_support::tools::tool;
use parking_lot::Mutex;

use crate::servers::TestBroker;

const EMAIL_SECONDS: u64 = 2;
/// The default of `connections`.
const EMAIL_CONNECTIONS: usize = 4;
/// The slots of a plain queue on each relay.
pub const SLOTS: usize = 16;

#[derive(Clone, Copy, Debug)]
pub enum Target {
    /// Each path has this many workers, and queues further requests.
    Receiver {
        ms: u64,
        workers: usize,
    },
    /// A round trip takes `ms`.
    Broker {
        protocol: Protocol,
        ms: u64,
    },
    Mail,
}

pub enum RunningTarget {
    Receiver(Receiver),
    Broker { broker: TestBroker, proxy: Arc<Proxy>, destination: String },
    Mail(Daemon),
}

impl Target {
    /// Returns how many calls per second plain queues on these relays would finish.
    pub fn calls_per_second(self, relays: usize) -> f64 {
        let (calls, ms) = match self {
            Target::Receiver { ms, workers } => (workers.min(SLOTS * relays), ms),
            Target::Broker { ms, .. } => (SLOTS * relays, ms),
            Target::Mail => (EMAIL_CONNECTIONS * relays, 1000 * EMAIL_SECONDS),
        };
        1000.0 * calls as f64 / ms as f64
    }

    pub fn start(self) -> RunningTarget {
        match self {
            Target::Receiver { ms, workers } => {
                RunningTarget::Receiver(receiver(Duration::from_millis(ms), workers))
            }
            Target::Broker { protocol, ms } => {
                let broker = TestBroker::shared(protocol);
                let proxy = broker.proxy();
                proxy.behave(Behavior::Latency(Duration::from_millis(ms)));
                RunningTarget::Broker { destination: broker.destination(), broker, proxy }
            }
            Target::Mail => {
                let python = tool("aiosmtpd").join("bin/python");
                let options = format!("tls=none auth=none seconds={EMAIL_SECONDS}");
                let server =
                    Daemon::new(python, &format!("-W ignore server.py {{port}} {options}"));
                let script = include_str!("../mail/server.py");
                RunningTarget::Mail(server.file("server.py", script).started())
            }
        }
    }
}

fn receiver(work: Duration, workers: usize) -> Receiver {
    let receiver = Receiver::start();
    let free_at_by_path = Mutex::new(HashMap::new());
    receiver.answer(move |request| {
        let mut free_at_by_path = free_at_by_path.lock();
        let free_at =
            free_at_by_path.entry(request.path.clone()).or_insert(vec![request.at; workers]);
        let worker = free_at.iter_mut().min().expect("a worker");
        *worker = request.at.max(*worker) + work;
        Answer::status(200).after(*worker - request.at)
    });
    receiver
}

impl RunningTarget {
    /// Returns the URL of the broker or the mail server.
    pub fn broker_url(&self) -> Option<String> {
        match self {
            RunningTarget::Receiver(_) => None,
            RunningTarget::Broker { broker, proxy, .. } => Some(broker.url_at(proxy.port())),
            RunningTarget::Mail(server) => Some(format!("smtp://127.0.0.1:{}", server.port)),
        }
    }

    /// Returns how many messages have arrived.
    pub fn count(&self) -> usize {
        match self {
            RunningTarget::Receiver(receiver) => {
                let requests = receiver.received().into_iter();
                requests.map(|request| request.json().as_array().map_or(1, Vec::len)).sum()
            }
            RunningTarget::Broker { broker, destination, .. } => broker.read(destination).len(),
            RunningTarget::Mail(server) => server.output().matches("\"sender\"").count(),
        }
    }
}
