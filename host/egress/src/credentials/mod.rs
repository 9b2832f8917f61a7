//! Named credentials, which the host applies to a plugin's requests. A plugin never receives one.
//!
//! ```text
//! options.rs       one entry of `[credentials]`
//! registry.rs      all credentials of a relay, by name
//! credential.rs    one credential: reads its files and fetches its tokens
//! token.rs         what is added to a request, and when it is due for a refresh
//! cache.rs         decides whether to use a token, refresh it or wait for one
//! replacements.rs  limits how often a 401 causes a new token to be fetched
//! client.rs        the HTTP client for token endpoints
//! oauth2.rs, google.rs, aws_roles.rs    the protocols that issue tokens
//! jwt.rs, certificate.rs, pem.rs        signed assertions, client certificates and their keys
//! ```
//!
//! `guard/credentials.rs` decides which credential a request gets, and `http/authenticate.rs`
//! applies it.
//!
//! A token is fetched in a task of its own, because the call that needed it may end first.
//! Refreshes start on demand, so an idle relay fetches nothing. Token requests use our own
//! connector and signer, because the libraries for this bring a second HTTP client that would need
//! its own proxy and TLS settings.
//!
//! If there is no token and the call fails, the host releases the message regardless of the guest's
//! outcome, because an SDK may turn any error into a `cancel`. The stored reason is `denied`.
//!
//! A fetched token is added only to the redactor of the instance that uses it. The process-wide
//! redactor never forgets a value, so it would grow with every token.

mod aws_roles;
mod cache;
pub(crate) mod certificate;
mod client;
pub(crate) mod credential;
pub(crate) mod fuzzing;
pub(crate) mod google;
pub(crate) mod jwt;
mod oauth2;
mod options;
mod pem;
mod registry;
pub(crate) mod replacements;
pub(crate) mod token;

pub use self::jwt::ALGORITHMS;
pub use self::options::{
    Assertion, AwsRole, ClientAuth, CredentialOptions, Endpoint, Google, GoogleAccount, Identity,
    Method, OAuth2,
};
pub use self::registry::{Credentials, Examined};
pub use self::token::AwsKeys;
