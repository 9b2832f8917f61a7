//! The Redis client, built on redis-rs. It connects to a single server, the primary among
//! several, the primary that sentinels name, or a cluster.
//!
//! A [`Route`] has the broker's settings and its SSRF check. In a [`BrokerError`], `Denied` needs
//! an operator, `Refused` blames the message, `Unavailable` means that the message was not stored,
//! and `Unknown` means that it may have been.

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
    IntoConnectionInfo as _, RedisConnectionInfo, RedisError, RedisFuture, TlsCertificates, Value,
    cmd,
};
use secrecy::{ExposeSecret as _, SecretString};

use super::redis_scripts;
use crate::connection::{Connection, Pending, send_each};
use crate::error::BrokerError;
use crate::message::Outgoing;
use crate::options::Server;
use crate::route::Route;

/// How often the cluster client retries a message after a redirection or a change of the cluster.
/// Further retries are left to the relay.
const CLUSTER_RETRIES: u32 = 3;

pub(super) struct Redis {
    connector: Connector,
    nodes: Nodes,
    is_lost: AtomicBool,
}

enum Nodes {
    Primary(Server, MultiplexedConnection),
    Cluster(ClusterConnection),
}

pub(super) async fn connect(route: &Route) -> Result<Redis, BrokerError> {
    let connector = Connector { route: Arc::new(route.clone()), ssrf_denial: Arc::default() };
    let nodes = match &route.options.redis.sentinel {
        Some(name) => {
            let primary = connector.ask_sentinels(name).await?;
            // `limited` adds a timeout.
            route
                .within_limit(connector.open(primary.clone()))
                .await
                .map_err(|error| error.at(primary))?
        }
        // Use the first server that is a primary or a node of a cluster.
        None => route.connect_first(|server, _| connector.open(server)).await?,
    };
    Ok(Redis { connector, nodes, is_lost: AtomicBool::new(false) })
}

#[async_trait]
impl Connection for Redis {
    async fn send(&self, message: &Outgoing) -> Result<(), BrokerError> {
        let add = self.command_for(message)?;
        let reply = match &self.nodes {
            Nodes::Primary(_, connection) => add.query_async(&mut connection.clone()).await,
            Nodes::Cluster(connection) => add.query_async(&mut connection.clone()).await,
        };
        self.classify_reply(message, reply)
    }

    /// Sends the messages in one pipeline. That is not a transaction, so each command has its own
    /// reply. On a cluster, each message is sent and routed separately.
    async fn send_all(&self, batch: &mut [Pending<'_>]) {
        let Nodes::Primary(_, connection) = &self.nodes else {
            return send_each(self, batch.iter_mut().collect()).await;
        };
        let mut pipeline = redis::Pipeline::with_capacity(batch.len());
        let mut sent = vec![];
        for pending in batch {
            match self.command_for(pending.message) {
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
        // Skip no replies, and read one for each command.
        match connection.clone().send_packed_commands(&pipeline, 0, sent.len()).await {
            Ok(replies) => {
                for (pending, reply) in sent.into_iter().zip(replies) {
                    pending.result =
                        Some(self.classify_reply(pending.message, reply.extract_error()));
                }
            }
            Err(error) => {
                let error = self.classify_send_error(&error);
                for pending in sent {
                    pending.result = Some(Err(error.clone()));
                }
            }
        }
    }

    async fn check(&self) -> Result<(), BrokerError> {
        let (server, connection) = match &self.nodes {
            Nodes::Primary(server, connection) => (server, connection),
            Nodes::Cluster(connection) => {
                return cmd("HELLO")
                    .arg(2)
                    .exec_async(&mut connection.clone())
                    .await
                    .map_err(|error| self.connector.classify_error(error));
            }
        };
        if self.connector.role(connection).await? != Role::Primary {
            return Err(BrokerError::Unavailable(format!("{server} has become a replica")));
        }
        // After a failover, the old primary accepts entries until it learns that it was replaced,
        // and then discards them. So ask the sentinels too, but don't fail if they are unavailable.
        if let Some(name) = &self.connector.route.options.redis.sentinel
            && let Ok(Ok(primary)) = tokio::time::timeout(
                self.connector.route.response_limit() / 2,
                self.connector.ask_sentinels(name),
            )
            .await
            && primary != *server
        {
            return Err(BrokerError::Unavailable(format!("the sentinels have replaced {server}")));
        }
        Ok(())
    }

    fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Relaxed)
    }
}

impl Redis {
    fn classify_reply(
        &self,
        message: &Outgoing,
        reply: Result<Value, RedisError>,
    ) -> Result<(), BrokerError> {
        redis_scripts::result_of(message, &reply.map_err(|error| self.classify_send_error(&error))?)
    }

    fn command_for(&self, message: &Outgoing) -> Result<Cmd, BrokerError> {
        let is_cluster = matches!(self.nodes, Nodes::Cluster(_));
        redis_scripts::command_for(message, &self.connector.route.options.redis, is_cluster)
    }

    /// Classifies the error of a send. If it shows that the connection is unusable, this marks it
    /// as lost.
    fn classify_send_error(&self, error: &RedisError) -> BrokerError {
        // An error without a code comes from the client or the network, not from the server.
        if matches!(error.code(), None | Some("READONLY" | "NOAUTH")) {
            self.is_lost.store(true, Ordering::Relaxed);
        }
        let why = error.to_string();
        match (error.code(), self.connector.ssrf_denial.lock().clone()) {
            // Inside a script, a missing privilege is reported as `ERR`.
            (Some("NOPERM" | "NOAUTH" | "WRONGTYPE" | "ERR"), _) => BrokerError::Denied(why),
            // The node that has the stream is unreachable, probably because of SSRF protection.
            (None | Some("MOVED" | "ASK"), Some(ssrf_denial)) => ssrf_denial,
            // A server that is out of memory or busy with a script counts as throttling.
            (Some(code), _) => match code {
                "OOM" | "BUSY" => BrokerError::Throttled(why),
                _ => BrokerError::Unavailable(why),
            },
            (None, None) => BrokerError::Unknown(why),
        }
    }
}

/// Opens connections. It is also the client's DNS resolver, so that SSRF protection checks every
/// node that a cluster or a sentinel names.
#[derive(Clone)]
struct Connector {
    route: Arc<Route>,
    /// The last address that SSRF protection denied, as an error. It is kept here because the
    /// cluster client does not pass it on.
    ssrf_denial: Arc<Mutex<Option<BrokerError>>>,
}

#[derive(PartialEq, Eq)]
enum Role {
    Primary,
    Replica,
    Sentinel,
    ClusterNode,
}

impl Connector {
    /// Connects to a primary, or to the whole cluster if `server` is one of its nodes.
    async fn open(&self, server: Server) -> Result<Nodes, BrokerError> {
        let options = &self.route.options;
        let login = self.route.options.current_login();
        let settings = credentials(login.user.as_ref(), login.password.as_ref())
            .set_db(options.redis.database.into());
        let node = self.connection_info(&server, settings)?;
        let connection = self.connect_to(node.clone()).await?;
        match self.role(&connection).await? {
            Role::Primary => Ok(Nodes::Primary(server, connection)),
            Role::ClusterNode => {
                self.check_cluster_reachable(&server, &node, connection).await?;
                self.join_cluster(node).await
            }
            Role::Replica => {
                Err(BrokerError::Unavailable("it is a replica; name the primary in url too".into()))
            }
            Role::Sentinel => Err(BrokerError::Denied(
                "it is a sentinel; set sentinel to the name of the primary".into(),
            )),
        }
    }

    /// Returns the primary of this name, according to the first sentinel that responds.
    async fn ask_sentinels(&self, name: &str) -> Result<Server, BrokerError> {
        let ask = |sentinel, _| async move {
            let login = self.route.options.current_login();
            let settings =
                credentials(login.sentinel_user.as_ref(), login.sentinel_password.as_ref());
            let mut connection =
                self.connect_to(self.connection_info(&sentinel, settings)?).await?;
            let address = cmd("SENTINEL")
                .arg(("GET-MASTER-ADDR-BY-NAME", name))
                .query_async(&mut connection)
                .await;
            match address.map_err(|error| self.classify_error(error))? {
                Some((host, port)) => Ok(Server { host, port }),
                None => {
                    Err(BrokerError::Denied(format!("the sentinel has no primary named {name:?}")))
                }
            }
        };
        self.route.connect_first(ask).await.map_err(|error| match error {
            BrokerError::LoginRejected(why) => BrokerError::LoginRejected(format!(
                "{why}; check sentinel_user and sentinel_password"
            )),
            error => error,
        })
    }

    fn connection_info(
        &self,
        server: &Server,
        settings: RedisConnectionInfo,
    ) -> Result<ConnectionInfo, BrokerError> {
        let Server { host, port } = server.clone();
        let address = match self.route.options.tls {
            Some(_) => ConnectionAddr::TcpTls { host, port, insecure: false, tls_params: None },
            None => ConnectionAddr::Tcp(host, port),
        };
        let node = address.into_connection_info().map_err(|error| self.classify_error(error))?;
        Ok(node
            .set_redis_settings(settings)
            .set_tcp_settings(TcpSettings::default().set_nodelay(true)))
    }

    async fn connect_to(&self, node: ConnectionInfo) -> Result<MultiplexedConnection, BrokerError> {
        let client = match self.certificates()? {
            Some(certificates) => Client::build_with_tls(node, certificates),
            None => Client::open(node),
        };
        let config =
            AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
        let client = client.map_err(|error| self.classify_error(error))?;
        let config = config.set_dns_resolver(self.clone());
        client
            .get_multiplexed_async_connection_with_config(&config)
            .await
            .map_err(|error| self.classify_error(error))
    }

    /// Asks a server for its role with `HELLO`, which every user may send. Redis 6.0 requires the
    /// protocol's version.
    async fn role(&self, connection: &MultiplexedConnection) -> Result<Role, BrokerError> {
        let hello = cmd("HELLO")
            .arg(2)
            .query_async::<HashMap<String, Value>>(&mut connection.clone())
            .await;
        let hello = hello.map_err(|error| self.classify_error(error))?;
        let text_of = |field| {
            hello.get(field).and_then(|value| redis::from_redis_value_ref::<String>(value).ok())
        };
        Ok(match (text_of("mode").as_deref(), text_of("role").as_deref()) {
            (Some("cluster"), _) => Role::ClusterNode,
            (Some("sentinel"), _) => Role::Sentinel,
            (_, Some("replica")) => Role::Replica,
            _ => Role::Primary,
        })
    }

    /// Checks that at least one of a cluster's primaries can be reached at the address that it
    /// announces. The cluster client succeeds with only the node that it was given, and hides why
    /// it cannot reach the others.
    async fn check_cluster_reachable(
        &self,
        asked: &Server,
        node: &ConnectionInfo,
        mut connection: MultiplexedConnection,
    ) -> Result<(), BrokerError> {
        let reply =
            cmd("CLUSTER").arg("SLOTS").query_async::<Vec<Vec<Value>>>(&mut connection).await;
        let slot_ranges = reply.map_err(|error| self.classify_error(error))?;
        let mut primaries: Vec<Server> =
            slot_ranges.iter().filter_map(|range| primary_of_range(range, asked)).collect();
        primaries.sort_by_key(Server::to_string);
        primaries.dedup();
        if primaries.is_empty() {
            return Err(BrokerError::Unavailable("the cluster has assigned no slots".into()));
        }
        let attempts = primaries.iter().map(|primary| {
            Box::pin(async move {
                let connected = self
                    .connect_to(self.connection_info(primary, node.redis_settings().clone())?)
                    .await;
                connected.map_err(|error| {
                    error.at(format_args!("the cluster announces its node as {primary}"))
                })
            })
        });
        select_ok(attempts).await.map(drop)
    }

    async fn join_cluster(&self, node: ConnectionInfo) -> Result<Nodes, BrokerError> {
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
        let joined = builder
            .build()
            .map_err(|error| self.classify_error(error))?
            .get_async_connection()
            .await;
        let connection = joined.map_err(|error| self.classify_error(error))?;
        // The client joins even if it can't reach some nodes, so check whether one of them was
        // denied.
        match self.ssrf_denial.lock().clone() {
            Some(ssrf_denial) => Err(ssrf_denial),
            None => Ok(Nodes::Cluster(connection)),
        }
    }

    fn certificates(&self) -> Result<Option<TlsCertificates>, BrokerError> {
        let identity = |(chain, key): (String, String)| ClientTlsConfig {
            client_cert: chain.into(),
            client_key: key.into(),
        };
        Ok(self.route.tls()?.map(|tls| TlsCertificates {
            root_cert: Some(tls.authorities_pem.into()),
            client_tls: tls.identity_pem.map(identity),
        }))
    }

    /// Classifies an error from connecting or from a check.
    fn classify_error(&self, error: RedisError) -> BrokerError {
        match (error.kind(), error.code()) {
            (ErrorKind::AuthenticationFailed, _) | (_, Some("NOAUTH" | "WRONGPASS" | "NOPERM")) => {
                BrokerError::login_refused(error)
            }
            _ => self
                .ssrf_denial
                .lock()
                .clone()
                .unwrap_or_else(|| BrokerError::Unavailable(error.to_string())),
        }
    }
}

impl AsyncDNSResolver for Connector {
    fn resolve<'a, 'b: 'a>(
        &'a self,
        host: &'b str,
        port: u16,
    ) -> RedisFuture<'a, Box<dyn Iterator<Item = SocketAddr> + Send + 'a>> {
        Box::pin(async move {
            let found = self.route.resolve(&Server { host: host.into(), port }).await;
            if let Err(ssrf_denial @ BrokerError::Denied(_)) = &found {
                *self.ssrf_denial.lock() = Some(ssrf_denial.clone());
            }
            Ok(Box::new(found.map_err(std::io::Error::other)?.into_iter())
                as Box<dyn Iterator<Item = _> + Send>)
        })
    }
}

/// Returns the primary of one range of `CLUSTER SLOTS`. If that has no host, it is on the host of
/// the node that was asked.
fn primary_of_range(range: &[Value], asked: &Server) -> Option<Server> {
    // A range has its first slot, its last slot, its primary, and then its replicas.
    let [host, port, ..] = range.get(2)?.as_sequence()? else { return None };
    let host = redis::from_redis_value_ref::<String>(host).ok();
    let host = host.filter(|host| !matches!(host.as_str(), "" | "0.0.0.0" | "::"));
    Some(Server {
        host: host.unwrap_or_else(|| asked.host.clone()),
        port: redis::from_redis_value_ref(port).ok()?,
    })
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
