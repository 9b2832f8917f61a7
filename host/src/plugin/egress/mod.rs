//! The way out of the sandbox: one guard for `outboxd:plugin/http`, `wasi:http` and raw TCP.
//!
//! The guard has two pure parts: [`policy`] admits a request by its URL, [`addresses`] admits the addresses that its
//! name leads to. [`connector`] resolves a name once, and connects only to an admitted address.
//!
//! A version sends through its [`gateway`], which owns a [`pool`] of connections. [`call`] holds the budget of one call;
//! [`send`] admits a request under it for a [`round_trip`], [`hooks`] does so for `wasi:http`, [`tcp`] for raw connections,
//! [`broker_send`] for brokers. [`notes`] tells the outcome what was seen. [`aws`] signs a request that asks for it.
//!
//! Absent on purpose: redirects, proxies from the environment, decompression, HTTP/2.

mod addresses;
mod aws;
mod body;
mod broker_ids;
mod broker_script;
mod broker_send;
mod call;
mod connection;
mod connector;
mod destination;
mod early;
mod error;
mod exchanges;
pub(super) mod fuzzing;
mod gateway;
mod hooks;
mod last_response;
mod notes;
mod origin;
mod percent;
mod policy;
mod pool;
mod progress;
mod receipt;
mod round_trip;
mod script;
mod send;
mod sigv4;
mod stream;
mod target;
mod tcp;
mod tcp_peer;
mod tls;
mod upload;
mod url;
mod waits;
mod whole;

pub use addresses::{AddressGuard, faces, is_public};
pub(crate) use body::take;
pub(crate) use broker_ids::SendIds;
pub(crate) use broker_script::{BrokerScript, ScriptedConfirm};
pub(crate) use call::CallEgress;
pub(crate) use connector::{Connector, IDLE_CONNECTIONS_MAX, LOOK_UPS_MAX};
pub use connector::{Resolve, SystemResolver};
pub use destination::{Destination, Host, HostPattern, Scheme};
pub(crate) use error::EgressError;
pub(crate) use exchanges::Exchanges;
pub use exchanges::{BrokerSend, Exchange};
pub(crate) use gateway::Gateway;
pub(crate) use hooks::{BODY_CHUNK_BYTES, EgressHooks};
pub(crate) use origin::Asked;
pub use policy::{EgressPolicy, ManifestName};
pub(crate) use script::{Script, ScriptedReply, SentRequest};
pub(crate) use tcp::LookUp;
pub use tcp_peer::TcpPeer;
pub(crate) use tls::client_config;
pub use tls::{RootsBase, TlsRoots};
