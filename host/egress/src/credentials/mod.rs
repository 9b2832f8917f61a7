//! Named credentials, which the host applies to a plugin's requests. A plugin never receives one.
//!
//! ```text
//! options.rs      one entry of `[credentials]`
//! registry.rs     all credentials of a relay, by name
//! credential.rs   one credential: its current files, and its single fetch in flight
//! token.rs        what a request carries, and when it is due for a refresh
//! cache.rs        decides between using, refreshing and waiting
//! replacements.rs limits the fetches that 401s cause
//! client.rs       the HTTP client for token endpoints
//! oauth2.rs, google.rs, aws_roles.rs    the protocols that issue tokens
//! jwt.rs, certificate.rs, pem.rs        signed assertions, client certificates and their keys
//! ```
//!
//! `guard/credentials.rs` decides which credential a request gets, and `http/authenticate.rs` applies it.
//!
//! A fetch runs in a task of its own, because the call that started it may end first. Refreshes start on demand, so an
//! idle relay fetches nothing. Token requests use our own connector and signer, since the libraries for this bring a
//! second HTTP client that would need its own proxy and TLS settings.
//!
//! Without a token, the host releases the message however the guest fails, since an SDK may turn any error into a
//! cancel. The reason is `denied`, because older relays know no newer one. Fetched tokens join only the calling
//! instance's redactor: the process-wide one never forgets a value.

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
    Assertion, AwsRole, ClientAuth, CredentialOptions, Endpoint, Google, GoogleAccount, Identity, Method, OAuth2,
};
pub use self::registry::{Credentials, Examined};
pub use self::token::AwsKeys;
