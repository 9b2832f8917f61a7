//! Allowlists and SSRF protection: decides where a plugin may connect. Nothing here does I/O.
//!
//! A request is checked twice. First [`policy`] checks its URL against the manifest's grants. Then
//! [`addresses`] checks the IP addresses that its host name resolves to. `outboxd_base::ip` decides
//! which addresses are public, for brokers too.
//!
//! [`destination`] and [`tcp_peer`] parse URLs and grants, and [`credentials`] chooses the
//! credential for a request.

pub(crate) mod addresses;
pub(crate) mod credentials;
pub(crate) mod destination;
pub(crate) mod policy;
pub(crate) mod tcp_peer;
