//! Redis Streams, by redis-rs: a single server, the primary among several, the primary that sentinels name, or a
//! cluster.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use futures::future::select_ok;
use parking_lot::Mutex;
use redis::aio::MultiplexedConnection;
use redis::cluster::ClusterClient;
use redis::cluster_async::ClusterConnection;
use redis::io::AsyncDNSResolver;
use redis::io::tcp::TcpSettings;
use redis::{
    AsyncConnectionConfig, Client, ClientTlsConfig, Cmd, ConnectionAddr, ConnectionInfo, ErrorKind,
    IntoConnectionInfo as _, RedisConnectionInfo, RedisError, RedisFuture, TlsCertificates, Value, cmd,
};
use secrecy::{ExposeSecret as _, SecretString};

use crate::connection::{Connection, Pending, send_each};
use crate::message::{Outgoing, SendError};
use crate::options::{Protocol, RedisOptions, Server};
use crate::rejections::LOGIN_REFUSED;
use crate::route::Route;

/// Adds an entry unless its id is remembered. A script is not rolled back, so the id is written last: an id without its
/// entry would lose the message. Setting it with `XX` first finds it, and a missing right too.
const ADD_ONCE: &str = "\
if redis.call('set', KEYS[2], '', 'XX', 'KEEPTTL') then return 'duplicate' end
local entry = redis.call('xadd', KEYS[1], 'MAXLEN', '~', ARGV[2], '*', unpack(ARGV, 3))
redis.call('set', KEYS[2], '', 'PX', ARGV[1])
return entry";

/// A message follows this many redirections and changes of a cluster. Later tries are the relay's.
const CLUSTER_RETRIES: u32 = 3;

pub(super) struct Redis {
    dialer: Dialer,
    nodes: Nodes,
    is_lost: AtomicBool,
}

enum Nodes {
    Primary(Server, MultiplexedConnection),
    Cluster(ClusterConnection),
}

pub(super) async fn connect(route: &Route) -> Result<Redis, SendError> {
    let dialer = Dialer { route: Arc::new(route.clone()), denial: Arc::default() };
    let nodes = match &route.options.redis.sentinel {
        Some(name) => {
            let primary = dialer.ask_sentinels(name).await?;
            route.limited(dialer.open(primary.clone())).await.map_err(|error| error.at(primary))?
        }
        None => route.first(|server, _| dialer.open(server)).await?,
    };
    Ok(Redis { dialer, nodes, is_lost: AtomicBool::new(false) })
}

#[async_trait]
impl Connection for Redis {
    async fn send(&self, message: &Outgoing) -> Result<(), SendError> {
        let add = self.add(message)?;
        let reply = match &self.nodes {
            Nodes::Primary(_, connection) => add.query_async(&mut connection.clone()).await,
            Nodes::Cluster(connection) => add.query_async(&mut connection.clone()).await,
        };
        self.result(reply)
    }

    /// One pipeline, which is not a transaction: each command has its own reply. A cluster's client routes each
    /// message by itself.
    async fn send_all(&self, batch: &mut [Pending<'_>]) {
        let Nodes::Primary(_, connection) = &self.nodes else {
            return send_each(self, batch.iter_mut().collect()).await;
        };
        let (mut pipeline, mut sent) = (redis::Pipeline::with_capacity(batch.len()), vec![]);
        for pending in batch {
            match self.add(pending.message) {
                Ok(add) => {
                    pipeline.add_command(add);
                    sent.push(pending);
                }
                Err(error) => pending.result = Some(Err(error)),
            }
        }
        if sent.is_empty() {
            return;
        }
        match connection.clone().send_packed_commands(&pipeline, 0, sent.len()).await {
            Ok(replies) => {
                for (pending, reply) in sent.into_iter().zip(replies) {
                    pending.result = Some(self.result(reply.extract_error()));
                }
            }
            Err(error) => {
                let error = self.judge(&error);
                sent.into_iter().for_each(|pending| pending.result = Some(Err(error.clone())));
            }
        }
    }

    async fn check(&self) -> Result<(), SendError> {
        let (server, connection) = match &self.nodes {
            Nodes::Primary(server, connection) => (server, connection),
            Nodes::Cluster(connection) => {
                return cmd("HELLO")
                    .exec_async(&mut connection.clone())
                    .await
                    .map_err(|error| self.dialer.judge(error));
            }
        };
        if self.dialer.role(connection).await? != Role::Primary {
            return Err(SendError::Unavailable(format!("{server} has become a replica")));
        }
        // A primary that was replaced takes entries until it hears of that, and then forgets them.
        if let Some(name) = &self.dialer.route.options.redis.sentinel
            && let Ok(Ok(primary)) =
                tokio::time::timeout(self.dialer.route.response_limit() / 2, self.dialer.ask_sentinels(name)).await
            && primary != *server
        {
            return Err(SendError::Unavailable(format!("the sentinels have replaced {server}")));
        }
        Ok(())
    }

    fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Relaxed)
    }
}

/// Whether a reply is the ID of a new entry, or the script's word for a known message. A proxy may send others.
fn is_stored(reply: &Value) -> bool {
    let text = redis::from_redis_value_ref::<String>(reply).unwrap_or_default();
    let is_number = |part: &str| part.parse::<u64>().is_ok();
    text == "duplicate" || text.split_once('-').is_some_and(|(ms, sequence)| is_number(ms) && is_number(sequence))
}

impl Redis {
    fn result(&self, reply: Result<Value, RedisError>) -> Result<(), SendError> {
        match is_stored(&reply.map_err(|error| self.judge(&error))?) {
            true => Ok(()),
            false => Err(SendError::Unknown("the reply to XADD is not the ID of an entry".into())),
        }
    }

    fn add(&self, message: &Outgoing) -> Result<Cmd, SendError> {
        let (RedisOptions { length, remember, .. }, stream) = (&self.dialer.route.options.redis, &message.destination);
        let mut add = Cmd::new();
        match remember.as_millis() as u64 {
            0 => add.arg(("XADD", stream, "MAXLEN", "~", length, "*")),
            ms => add.arg(("EVAL", ADD_ONCE, 2, stream, self.memory_key(message)?, ms, length)),
        };
        for (name, value) in message.wire_headers(Protocol::Redis) {
            add.arg(&*name).arg(value);
        }
        add.arg("payload").arg(message.body());
        Ok(add)
    }

    /// The key under which an id is remembered. Its hash tag makes a cluster keep it beside the stream.
    fn memory_key(&self, Outgoing { destination: stream, id, .. }: &Outgoing) -> Result<String, SendError> {
        if matches!(self.nodes, Nodes::Primary(..)) || !stream.contains('}') {
            return Ok(format!("{{{stream}}}:outboxd:{id}"));
        }
        match stream.split_once('{').and_then(|(_, rest)| rest.split_once('}')) {
            Some((tag, _)) if !tag.is_empty() => Ok(format!("{{{tag}}}:{stream}:outboxd:{id}")),
            _ => Err(SendError::Refused(format!("stream {stream:?} has a brace that closes no hash tag; remove it"))),
        }
    }

    fn judge(&self, error: &RedisError) -> SendError {
        if matches!(error.code(), None | Some("READONLY" | "NOAUTH")) {
            self.is_lost.store(true, Ordering::Relaxed);
        }
        let why = error.to_string();
        match (error.code(), self.dialer.denial.lock().clone()) {
            // A right that a script lacks is an `ERR`.
            (Some("NOPERM" | "NOAUTH" | "WRONGTYPE" | "ERR"), _) => SendError::Denied(why),
            (None | Some("MOVED" | "ASK"), Some(denial)) => denial,
            (Some(code), _) => SendError::Unavailable(why).throttled_if(matches!(code, "OOM" | "BUSY")),
            (None, None) => SendError::Unknown(why),
        }
    }
}

/// Opens connections. It is the client's resolver too, so every node that a cluster or a sentinel names passes the guard.
#[derive(Clone)]
struct Dialer {
    route: Arc<Route>,
    /// The guard's last refusal. The client of a cluster does not pass it on.
    denial: Arc<Mutex<Option<SendError>>>,
}

#[derive(PartialEq, Eq)]
enum Role {
    Primary,
    Replica,
    Sentinel,
    ClusterNode,
}

impl Dialer {
    async fn open(&self, server: Server) -> Result<Nodes, SendError> {
        let (options, login) = (&self.route.options, self.route.options.current_login());
        let settings = credentials(login.user.as_ref(), login.password.as_ref()).set_db(options.redis.database.into());
        let node = self.node(&server, settings)?;
        let connection = self.dial(node.clone()).await?;
        match self.role(&connection).await? {
            Role::Primary => Ok(Nodes::Primary(server, connection)),
            Role::ClusterNode => {
                self.reach_a_primary(&server, &node, connection).await?;
                self.join_cluster(node).await
            }
            Role::Replica => Err(SendError::Unavailable("it is a replica; name the primary in url too".into())),
            Role::Sentinel => {
                Err(SendError::Denied("it is a sentinel; set sentinel to the name of the primary".into()))
            }
        }
    }

    async fn ask_sentinels(&self, name: &str) -> Result<Server, SendError> {
        let ask = |sentinel, _| async move {
            let login = self.route.options.current_login();
            let settings = credentials(login.sentinel_user.as_ref(), login.sentinel_password.as_ref());
            let mut connection = self.dial(self.node(&sentinel, settings)?).await?;
            let named = cmd("SENTINEL").arg(("GET-MASTER-ADDR-BY-NAME", name)).query_async(&mut connection).await;
            match named.map_err(|error| self.judge(error))? {
                Some((host, port)) => Ok(Server { host, port }),
                None => Err(SendError::Denied(format!("the sentinel has no primary named {name:?}"))),
            }
        };
        self.route.first(ask).await.map_err(|error| match error {
            SendError::Denied(why) if why.contains(LOGIN_REFUSED) => {
                SendError::Denied(format!("{why}; check sentinel_user and sentinel_password"))
            }
            error => error,
        })
    }

    fn node(&self, server: &Server, settings: RedisConnectionInfo) -> Result<ConnectionInfo, SendError> {
        let Server { host, port } = server.clone();
        let address = match self.route.options.tls {
            Some(_) => ConnectionAddr::TcpTls { host, port, insecure: false, tls_params: None },
            None => ConnectionAddr::Tcp(host, port),
        };
        let node = address.into_connection_info().map_err(|error| self.judge(error))?;
        Ok(node.set_redis_settings(settings).set_tcp_settings(TcpSettings::default().set_nodelay(true)))
    }

    async fn dial(&self, node: ConnectionInfo) -> Result<MultiplexedConnection, SendError> {
        let client = match self.certificates()? {
            Some(certificates) => Client::build_with_tls(node, certificates),
            None => Client::open(node),
        };
        let config = AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
        let (client, config) = (client.map_err(|error| self.judge(error))?, config.set_dns_resolver(self.clone()));
        client.get_multiplexed_async_connection_with_config(&config).await.map_err(|error| self.judge(error))
    }

    /// Asks by `HELLO`, which every user may send.
    async fn role(&self, connection: &MultiplexedConnection) -> Result<Role, SendError> {
        let hello = cmd("HELLO").query_async::<HashMap<String, Value>>(&mut connection.clone()).await;
        let hello = hello.map_err(|error| self.judge(error))?;
        let said = |field| hello.get(field).and_then(|value| redis::from_redis_value_ref::<String>(value).ok());
        Ok(match (said("mode").as_deref(), said("role").as_deref()) {
            (Some("cluster"), _) => Role::ClusterNode,
            (Some("sentinel"), _) => Role::Sentinel,
            (_, Some("replica")) => Role::Replica,
            _ => Role::Primary,
        })
    }

    /// Connects to one of a cluster's primaries by the address that it announces. The cluster's client is content with
    /// the node that it was given, and hides why it cannot reach the others.
    async fn reach_a_primary(
        &self,
        asked: &Server,
        node: &ConnectionInfo,
        mut connection: MultiplexedConnection,
    ) -> Result<(), SendError> {
        let slots = cmd("CLUSTER").arg("SLOTS").query_async::<Vec<Vec<Value>>>(&mut connection).await;
        let mut primaries: Vec<Server> =
            slots.map_err(|error| self.judge(error))?.iter().filter_map(|range| primary(range, asked)).collect();
        primaries.sort_by_key(Server::to_string);
        primaries.dedup();
        if primaries.is_empty() {
            return Err(SendError::Unavailable("the cluster has assigned no slots".into()));
        }
        let tries = primaries.iter().map(|primary| {
            Box::pin(async move {
                let dialed = self.dial(self.node(primary, node.redis_settings().clone())?).await;
                dialed.map_err(|error| error.at(format_args!("the cluster announces its node as {primary}")))
            })
        });
        select_ok(tries).await.map(drop)
    }

    async fn join_cluster(&self, node: ConnectionInfo) -> Result<Nodes, SendError> {
        let mut builder = ClusterClient::builder([node])
            .async_dns_resolver(self.clone())
            .tcp_settings(TcpSettings::default().set_nodelay(true))
            // A silent node must leave time for the others.
            .connection_timeout(self.route.response_limit() / 2)
            .response_timeout(self.route.options.timeout * 3 / 4)
            .retries(CLUSTER_RETRIES);
        if let Some(certificates) = self.certificates()? {
            builder = builder.certs(certificates);
        }
        let joined = builder.build().map_err(|error| self.judge(error))?.get_async_connection().await;
        let connection = joined.map_err(|error| self.judge(error))?;
        self.denial.lock().clone().map_or(Ok(Nodes::Cluster(connection)), Err)
    }

    fn certificates(&self) -> Result<Option<TlsCertificates>, SendError> {
        let identity =
            |(chain, key): (String, String)| ClientTlsConfig { client_cert: chain.into(), client_key: key.into() };
        Ok(self.route.tls()?.map(|tls| TlsCertificates {
            root_cert: Some(tls.authorities_pem.into()),
            client_tls: tls.identity_pem.map(identity),
        }))
    }

    fn judge(&self, error: RedisError) -> SendError {
        match (error.kind(), error.code()) {
            (ErrorKind::AuthenticationFailed, _) | (_, Some("NOAUTH" | "WRONGPASS" | "NOPERM")) => {
                SendError::Denied(format!("{LOGIN_REFUSED}: {error}"))
            }
            _ => self.denial.lock().clone().unwrap_or_else(|| SendError::Unavailable(error.to_string())),
        }
    }
}

impl AsyncDNSResolver for Dialer {
    fn resolve<'a, 'b: 'a>(
        &'a self,
        host: &'b str,
        port: u16,
    ) -> RedisFuture<'a, Box<dyn Iterator<Item = SocketAddr> + Send + 'a>> {
        Box::pin(async move {
            let found = self.route.addresses(&Server { host: host.into(), port }).await;
            if let Err(denial @ SendError::Denied(_)) = &found {
                *self.denial.lock() = Some(denial.clone());
            }
            Ok(Box::new(found.map_err(std::io::Error::other)?.into_iter()) as Box<dyn Iterator<Item = _> + Send>)
        })
    }
}

/// The primary in one range of `CLUSTER SLOTS`. A node without an address of its own has that of the node that was asked.
fn primary(range: &[Value], asked: &Server) -> Option<Server> {
    let [host, port, ..] = range.get(2)?.as_sequence()? else { return None };
    let host = redis::from_redis_value_ref::<String>(host).ok();
    let host = host.filter(|host| !matches!(host.as_str(), "" | "0.0.0.0" | "::"));
    Some(Server { host: host.unwrap_or_else(|| asked.host.clone()), port: redis::from_redis_value_ref(port).ok()? })
}

fn credentials(user: Option<&String>, password: Option<&SecretString>) -> RedisConnectionInfo {
    let mut settings = RedisConnectionInfo::default();
    if let Some(user) = user {
        settings = settings.set_username(user);
    }
    if let Some(password) = password {
        settings = settings.set_password(password.expose_secret());
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_entry_or_a_known_id_counts_as_stored() {
        let text = |text: &str| Value::BulkString(text.into());

        assert!([text("1700000000000-0"), text("duplicate")].iter().all(is_stored));
        for reply in [Value::Nil, Value::Okay, Value::SimpleString("QUEUED".into()), Value::Int(1), text(""), text("-")]
        {
            assert!(!is_stored(&reply), "{reply:?}");
        }
    }
}
