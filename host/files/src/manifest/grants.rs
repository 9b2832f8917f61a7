//! Parses a manifest's `[grants]`, and checks them against the global allowlist in `[sandbox]`.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use outboxd_base::toml_reader::Reader;
use outboxd_core::TopicPattern;
use outboxd_egress::BROKER_SUFFIX;
use outboxd_egress::{
    AddressGuard, CredentialGrant, EgressPolicy, HostPattern, ManifestName, TcpPeer, embedded_ipv4,
    is_public,
};

use super::credentials::{self, CredentialAllowlist};
use crate::limits::MEMORY_BYTES_MAX;

/// The manifest's `[grants]`: the destinations and secrets that one plugin may use. Empty by
/// default.
#[derive(Clone, Debug, Default)]
pub struct Grants {
    pub hosts: Vec<HostPattern>,
    /// The hosts that customer endpoints may have: `grants.endpoints.hosts`, or else
    /// `builtin:webhook`'s own, or else any public HTTPS host. Empty without `endpoints`.
    pub endpoint_hosts: Vec<HostPattern>,
    /// Private networks that the plugin may reach.
    pub private_networks: Vec<IpNet>,
    /// The peers for raw TCP connections.
    pub tcp: Vec<TcpPeer>,
    /// The destinations at each broker.
    pub brokers: BTreeMap<String, Vec<TopicPattern>>,
    /// The hosts that each secret may be sent to. A secret with none can only be used for signing.
    pub secrets: BTreeMap<String, Vec<HostPattern>>,
    pub credentials: Vec<Arc<CredentialGrant>>,
    /// For error messages: the manifest's name, and the private networks that it could grant.
    pub manifest: ManifestName,
    pub grantable_networks: Vec<IpNet>,
}

impl Grants {
    /// Returns whether requests may go to more than one origin, broker or customer endpoint.
    pub fn has_several_servers(&self) -> bool {
        let has_wildcard = self.hosts.iter().any(|host| !host.is_exact());
        has_wildcard || !self.endpoint_hosts.is_empty() || self.hosts.len() + self.brokers.len() > 1
    }
}

/// `[sandbox]` in outboxd.toml: the global allowlist and limits, which no manifest can exceed.
#[derive(Clone, Debug)]
pub struct Ceiling {
    /// Default: every host.
    pub hosts: Vec<HostPattern>,
    /// Default: none.
    pub private_networks: Vec<IpNet>,
    /// Default: none.
    pub tcp: Vec<TcpPeer>,
    /// Default: each credential may be granted for any exact origin.
    pub credentials: CredentialAllowlist,
    /// Bytes; default 256 MiB, which is also the maximum.
    pub memory: u64,
    /// Default 10 s.
    pub cpu: Duration,
    /// Default 5 min.
    pub deadline: Duration,
}

impl Default for Ceiling {
    fn default() -> Self {
        Ceiling {
            hosts: vec![HostPattern::everything()],
            private_networks: vec![],
            tcp: vec![],
            credentials: CredentialAllowlist::new(),
            memory: MEMORY_BYTES_MAX,
            cpu: Duration::from_secs(10),
            deadline: Duration::from_secs(300),
        }
    }
}

impl Ceiling {
    /// Checks that a manifest may grant these hosts.
    pub(crate) fn check_host(&self, pattern: &HostPattern) -> Result<(), String> {
        if pattern.is_everything() {
            return Err(
                "a bare \"*\" is allowed only in [sandbox] of outboxd.toml; write \"https://*\" for any public host"
                    .into(),
            );
        }
        if !self.hosts.iter().any(|allowed| allowed.covers(pattern)) {
            return Err(format!(
                "{pattern} is not allowed by [sandbox] hosts of outboxd.toml; to allow it, add \"{pattern}\" there and restart the relay"
            ));
        }
        // An IPv6 address can embed a private IPv4 address, so check those too.
        let addresses = pattern.literal().map(embedded_ipv4).unwrap_or_default();
        match addresses.into_iter().find(|ip| !is_public(*ip) && !self.is_in_private_networks(*ip))
        {
            Some(ip) => Err(format!(
                "{ip} is not a public address; to allow it, add \"{}\" to [sandbox] private_networks in outboxd.toml and restart the relay",
                IpNet::from(ip)
            )),
            None => Ok(()),
        }
    }

    /// Checks that a manifest may grant this network.
    pub(crate) fn check_network(&self, network: &IpNet) -> Result<(), String> {
        if self.private_networks.iter().any(|allowed| allowed.contains(network)) {
            return Ok(());
        }
        Err(format!(
            "{network} is not allowed by [sandbox] private_networks of outboxd.toml; to allow it, add \"{network}\" there and restart the relay"
        ))
    }

    /// Checks that a manifest may grant raw TCP to this peer.
    pub(crate) fn check_tcp(&self, peer: &TcpPeer) -> Result<(), String> {
        if self.tcp.contains(peer) {
            return Ok(());
        }
        Err(format!(
            "{peer} is not allowed by [sandbox] tcp of outboxd.toml; to allow it, add \"{peer}\" there"
        ))
    }

    fn is_in_private_networks(&self, ip: IpAddr) -> bool {
        self.private_networks.iter().any(|network| network.contains(&ip))
    }
}

impl Grants {
    /// Lists the destinations at brokers, as in `events/orders.*`.
    pub fn broker_destinations(&self) -> Vec<String> {
        let brokers = self.brokers.iter();
        brokers
            .flat_map(|(name, patterns)| {
                patterns.iter().map(move |pattern| format!("{name}/{pattern}"))
            })
            .collect()
    }

    /// Warns if `localhost` is granted without a loopback network, so that every connection to it
    /// is denied. It is not an error, because the plugin may never connect there.
    pub(super) fn localhost_warning(&self) -> Option<String> {
        let loopback = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];
        let has_loopback = |network: &IpNet| loopback.iter().any(|ip| network.contains(ip));
        if self.private_networks.iter().any(has_loopback) {
            return None;
        }
        let hosts = self.hosts.iter().map(ToString::to_string);
        let mut targets = hosts.chain(self.tcp.iter().map(ToString::to_string));
        let target =
            targets.find(|target| target.split(['/', ':']).any(|part| part == "localhost"))?;
        Some(format!(
            "cannot reach {target}; add \"127.0.0.0/8\" to private_networks in [grants], and in [sandbox] of outboxd.toml"
        ))
    }

    /// Returns the egress rules that can be checked before DNS resolution.
    pub fn policy(&self) -> EgressPolicy {
        let hosts = self.hosts.clone();
        let secrets = self.secrets.clone();
        let tcp = self.tcp.clone();
        let credentials = self.credentials.clone();
        let brokers = self.brokers.clone();
        let endpoint_hosts = self.endpoint_hosts.clone();
        EgressPolicy {
            hosts,
            endpoint_hosts,
            secrets,
            credentials,
            tcp,
            brokers,
            batches_have_runs: false,
            manifest: self.manifest.clone(),
        }
    }

    /// Returns the SSRF check for resolved addresses. An address that is granted literally needs no
    /// `private_networks` entry. `refused` are the relay's own listener and its database, which no
    /// grant can allow.
    pub fn guard(&self, refused: &[std::net::SocketAddr]) -> AddressGuard {
        let literals =
            self.hosts.iter().filter(|pattern| pattern.literal().is_some()).cloned().collect();
        AddressGuard {
            private_networks: self.private_networks.clone(),
            refused: refused.to_vec(),
            literals,
            manifest: self.manifest.clone(),
            grantable_networks: self.grantable_networks.clone(),
            ..AddressGuard::default()
        }
    }
}

/// Reads `[grants]`, and reports grants that `[sandbox]` does not allow.
pub(super) fn grants(reader: &Reader, sandbox: &Ceiling) -> Grants {
    let (hosts, private_networks) = http_targets(reader, sandbox);
    let mut tcp = vec![];
    for peer in peers(reader) {
        match sandbox.check_tcp(&peer) {
            Ok(()) => tcp.push(peer),
            Err(why) => reader.error("tcp", why),
        }
    }
    let secrets = secret_hosts(reader, &hosts);
    let manifest = ManifestName(reader.file().into());
    let grantable_networks = sandbox.private_networks.clone();
    let brokers = reader.lists("brokers").unwrap_or_default();
    let mut brokers: BTreeMap<_, _> = brokers
        .into_iter()
        .map(|(name, texts)| (name, destinations(reader, "brokers", &texts)))
        .collect();
    for (name, keys) in reader.lists("redis").unwrap_or_default() {
        brokers.insert(name + BROKER_SUFFIX, destinations(reader, "redis", &keys));
    }
    let credentials = credentials::grants(reader, &hosts, &sandbox.credentials);
    Grants {
        hosts,
        endpoint_hosts: vec![],
        private_networks,
        tcp,
        brokers,
        secrets,
        credentials,
        manifest,
        grantable_networks,
    }
}

/// Reads `secrets`: the hosts that each secret may be sent to, which must be among `granted_hosts`.
fn secret_hosts(
    reader: &Reader,
    granted_hosts: &[HostPattern],
) -> BTreeMap<String, Vec<HostPattern>> {
    let mut secrets = BTreeMap::new();
    for (name, texts) in reader.lists("secrets").unwrap_or_default() {
        let patterns = host_patterns(reader, "secrets", texts);
        for pattern in &patterns {
            // A bare `*` is not a valid grant, so it covers nothing.
            if !granted_hosts.iter().any(|host| !host.is_everything() && host.covers(pattern)) {
                reader.error(
                    "secrets",
                    format!("{name:?} is bound to {pattern}, which is not in grants.hosts"),
                );
            }
        }
        secrets.insert(name, patterns);
    }
    secrets
}

/// Reads `hosts` and `private_networks`.
pub(super) fn http_targets(reader: &Reader, sandbox: &Ceiling) -> (Vec<HostPattern>, Vec<IpNet>) {
    let private_networks = networks(reader, "private_networks");
    for network in &private_networks {
        if let Err(why) = sandbox.check_network(network) {
            reader.error("private_networks", why);
        }
    }
    // A host that is not allowed stays in the list. Its error rejects the manifest anyway, and
    // removing it would cause further errors for its secrets and credentials.
    let hosts = host_patterns(reader, "hosts", reader.strings("hosts").unwrap_or_default());
    for why in hosts.iter().filter_map(|pattern| sandbox.check_host(pattern).err()) {
        reader.error("hosts", why);
    }
    (hosts, private_networks)
}

fn host_patterns(reader: &Reader, key: &str, texts: Vec<String>) -> Vec<HostPattern> {
    let parse = |text: &String| HostPattern::parse(text).map_err(|why| reader.error(key, why)).ok();
    texts.iter().filter_map(parse).collect()
}

/// Parses a list of destinations at a broker, such as `orders` and `orders.*`.
pub fn destinations(reader: &Reader, key: &str, texts: &[String]) -> Vec<TopicPattern> {
    let report = |text| {
        reader
            .error(key, format!("{text:?} is not a destination such as \"orders\" or \"orders.*\""))
    };
    texts
        .iter()
        .filter_map(|text| TopicPattern::parse(text).map_err(|_| report(text)).ok())
        .collect()
}

/// Reads `tcp`, a list of peers such as `redis.internal:6379` and `10.0.0.7:4222`.
pub fn peers(reader: &Reader) -> Vec<TcpPeer> {
    let parse = |text: &String| TcpPeer::parse(text).map_err(|why| reader.error("tcp", why)).ok();
    reader.strings("tcp").unwrap_or_default().iter().filter_map(parse).collect()
}

/// Reads a list of networks, such as `10.0.0.0/8` and `fd00::/8`, or of single addresses.
pub fn networks(reader: &Reader, key: &str) -> Vec<IpNet> {
    let parse = |text: &String| {
        let network = text
            .parse::<IpNet>()
            .ok()
            .or_else(|| text.parse::<std::net::IpAddr>().ok().map(IpNet::from));
        if network.is_none() {
            reader.error(
                key,
                format!("{text:?} is not a network such as \"10.0.0.0/8\" or \"127.0.0.1\""),
            );
        }
        // Clear the bits after the prefix, so that `10.1.2.3/8` becomes `10.0.0.0/8`.
        network.map(|network| network.trunc())
    };
    reader.strings(key).unwrap_or_default().iter().filter_map(parse).collect()
}
