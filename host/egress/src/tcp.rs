//! Checks a plugin's raw TCP connections and DNS lookups against its `tcp` grant.
//!
//! A grant names a host and a port, but a guest connects to an IP address. So outboxd resolves
//! granted names for the guest, checks the addresses, and remembers them for this call. The guest
//! may then connect to those addresses, and to addresses that the grant names literally.
//!
//! Errors are also recorded in the call's state (`note`, `noted`, `remember`), so that its outcome
//! can show them even if the guest ignores them. `target_status` tracks whether the target has
//! failed, which decides whether the message's key is paused.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use http::Method;
use outboxd_core::Target;
use tokio_util::task::AbortOnDropHandle;

use super::call::error::EgressError;
use super::call::gateway::Transport;
use super::call::state::CallEgress;
use super::call::target_health::{PendingResponse, TcpAttempt, is_target_failure};
use super::guard::destination::Host;
use super::guard::tcp_peer::TcpPeer;
use super::http::connector::ADDRESSES_MAX;
use super::http::timeouts::{Timeouts, Waits};

/// A DNS lookup that runs in its own task. Dropping this aborts the task.
pub type Lookup = AbortOnDropHandle<Result<Vec<IpAddr>, EgressError>>;

impl CallEgress {
    pub fn grants_tcp(&self) -> bool {
        !self.gateway.policy.tcp.is_empty()
    }

    /// Checks that the plugin may open sockets at all.
    pub fn admit_socket(&self) -> Result<(), EgressError> {
        let why = if !self.grants_tcp() {
            "no TCP is granted; to allow it, add \"host:port\" to [grants] tcp of the plugin's manifest"
        } else if let Transport::Mock(_) = self.gateway.transport {
            "test cases can't mock TCP connections"
        } else {
            return Ok(());
        };
        Err(self.noted(EgressError::Denied(why.into())))
    }

    /// Starts resolving a granted name. Other names are never resolved, because the DNS query
    /// itself could leak data.
    pub fn look_up(&self, name: &str) -> Result<Lookup, EgressError> {
        self.admit_socket()?;
        let host = Host::parse(name).map_err(|why| self.noted(EgressError::Denied(why)))?;
        if let Host::Name(name) = &host {
            if !self.gateway.policy.tcp.iter().any(|peer| peer.is_named(name)) {
                return Err(self.noted(not_granted(name)));
            }
            self.check_tcp_is_passed(|peer| peer.is_named(name))
                .map_err(|error| self.noted(error))?;
            self.charge_request().map_err(|error| self.noted(error))?;
        }
        // Until `pending` ends, the target counts as failed, because the call may time out first.
        let call = self.clone();
        let pending = PendingResponse::new(&self.target_status);
        Ok(AbortOnDropHandle::new(tokio::spawn(async move {
            let found = call
                .resolve_and_check(host)
                .await
                .inspect_err(|error| call.note_connection(Err(error)));
            // `Unseen` adds nothing to the target's status. A failure was just noted, and a
            // successful lookup doesn't show that the target works.
            pending.end(Target::Unseen);
            found
        })))
    }

    /// Resolves a granted name, applies the same SSRF protection as for HTTP requests, and
    /// remembers the addresses.
    async fn resolve_and_check(&self, host: Host) -> Result<Vec<IpAddr>, EgressError> {
        let connector = &self.gateway.connector;
        let timeout =
            Waits::new(Timeouts::default(), self.deadline, self.call_deadline().at()).connect;
        let mut ips = connector.resolve(&host, timeout).await?;
        // An IP address is only checked when the guest connects to it.
        let Host::Name(name) = host else { return Ok(ips) };
        // The checks depend on the port, so an address must pass them for each granted port.
        for peer in self.gateway.policy.tcp.iter().filter(|peer| peer.is_named(&name)) {
            let found = ips.iter().map(|ip| SocketAddr::new(*ip, peer.port())).collect();
            let usable = connector.guard.usable(found, |address| connector.guard.check(address));
            let usable = usable.map_err(|why| EgressError::Denied(format!("{peer}: {why}")))?;
            ips = usable.iter().map(SocketAddr::ip).collect();
        }
        ips.truncate(ADDRESSES_MAX);
        for ip in &mut ips {
            *ip = ip.to_canonical();
        }
        self.resolved_names.lock().insert(name, ips.clone());
        Ok(ips)
    }

    /// Checks that this call may connect to `address`. The grant must contain either the address or
    /// a name that this call resolved to it.
    pub fn admit_connection(&self, address: SocketAddr) -> Result<(), EgressError> {
        let admitted = self.try_admit_connection(address).inspect_err(|error| self.note(error));
        // The call's transcript shows the connection as a request without headers or a status.
        let headers = None;
        let is_for_endpoint = false;
        let record =
            self.record_request(&Method::CONNECT, &address.to_string(), headers, is_for_endpoint);
        record.end(admitted.clone().map(|()| None));
        if admitted.is_ok() {
            // The connection counts as failed until it is open, because the call may end first.
            self.target_status.lock().note_tcp_attempt(TcpAttempt::Failed);
        } else {
            self.note_unsent(&record.method, &record.url, is_for_endpoint);
        }
        admitted
    }

    fn try_admit_connection(&self, address: SocketAddr) -> Result<(), EgressError> {
        self.admit_socket()?;
        let ip = address.ip().to_canonical();
        let guard = &self.gateway.connector.guard;
        let mut peers = self.gateway.policy.tcp.iter().filter(|peer| peer.port() == address.port());
        let checked = {
            let resolved_names = self.resolved_names.lock();
            let matches_address = |peer: &TcpPeer| match peer.host() {
                Host::Ip(literal) => literal.to_canonical() == ip,
                Host::Name(name) => resolved_names.get(name).is_some_and(|ips| ips.contains(&ip)),
            };
            let peer =
                peers.find(|peer| matches_address(peer)).ok_or_else(|| not_granted(address))?;
            self.check_tcp_is_passed(|passed| passed == peer)?;
            // An address that is granted literally doesn't have to be in a granted network too. It
            // only must not be the relay's own listener or its database.
            match peer.host() {
                Host::Ip(_) => guard.check_refused(address),
                Host::Name(_) => guard.check(address),
            }
        };
        checked.map_err(EgressError::Denied)?;
        self.charge_request()
    }

    /// Records that a granted connection was opened, or why the connection or its DNS lookup
    /// failed.
    pub fn note_connection(&self, result: Result<(), &EgressError>) {
        match result {
            Ok(()) => self.target_status.lock().note_tcp_attempt(TcpAttempt::Connected),
            Err(error) => {
                if is_target_failure(error) {
                    self.target_status.lock().note_tcp_attempt(TcpAttempt::Failed);
                }
                self.remember(error);
            }
        }
    }
}

fn not_granted(what: impl fmt::Display) -> EgressError {
    let what = outboxd_core::safe_text(&what.to_string(), 200);
    EgressError::Denied(format!(
        "TCP to {what} is not granted; to allow it, add \"host:port\" to [grants] tcp of the plugin's manifest"
    ))
}
