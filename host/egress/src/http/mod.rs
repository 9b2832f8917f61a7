//! Outgoing HTTP/1.1. A request passes through these steps:
//!
//! 1. [`url`] parses the guest's URL, and fills in its secrets.
//! 2. [`send`] *admits* the request: it checks the grants and the budget, and fills in the secrets
//!    of the headers. It then waits for pacing, and later records the result.
//! 3. [`round_trip`] adds signatures and credentials, and sends the request on a [`connection`].
//! 4. The connection comes from the [`pool`], or else from the [`connector`], which resolves the
//!    host name once and connects only to an allowed address.
//! 5. [`body`] passes the response's body to the guest, within its limits.

pub(crate) mod authenticate;
pub(crate) mod aws;
pub(crate) mod body;
pub(crate) mod buffered;
pub(crate) mod certificate_pools;
pub(crate) mod compression;
pub(crate) mod connection;
pub(crate) mod connector;
pub(crate) mod dns;
pub(crate) mod early_response;
pub(crate) mod endpoint;
pub(crate) mod failure;
pub(crate) mod idle;
pub(crate) mod percent;
pub(crate) mod placeholders;
pub(crate) mod pool;
pub(crate) mod progress;
pub(crate) mod proxy;
pub(crate) mod receipt;
mod recorded_body;
pub(crate) mod resend;
pub(crate) mod round_trip;
pub(crate) mod send;
pub(crate) mod signature;
pub(crate) mod socket;
pub(crate) mod stream;
pub(crate) mod timeouts;
pub(crate) mod tls;
pub(crate) mod unfilled;
pub(crate) mod upload;
pub(crate) mod url;
pub(crate) mod verifier;
