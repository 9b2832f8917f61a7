//! What `outboxd run --capture` passes on, and what it needs to know about the rest.

use std::collections::BTreeMap;

use outboxd_brokers::Protocol;

use crate::guard::destination::HostPattern;
use crate::guard::tcp_peer::TcpPeer;

#[derive(Clone, Default)]
pub struct Capture {
    pub passed_hosts: Vec<HostPattern>,
    pub passed_peers: Vec<TcpPeer>,
    /// The protocols of the captured brokers. The relay has clients only for the passed ones.
    pub protocols: BTreeMap<String, Protocol>,
}
